//! Divides the tests into *suites*: groups that run in one call of nextest, because they need the
//! same environment and tolerate the same parallelism.
//!
//! A suite is defined by a filter expression of nextest. The tests with real daemons are in the
//! package `cman-e2e`, which has three test programs. Those in `small` can run side by side, those
//! in `alone` need an idle host, and those in `machines` boot containers with systemd.

use super::{nextest, second_attempt};
use crate::{
    machines,
    packages::{self, Need},
    repository::cargo_with,
    runner::Runner,
};
use anyhow::{Result, ensure};
use std::{collections::BTreeSet, process::Command};

/// A group of tests that run together.
#[derive(Debug)]
pub(super) struct Suite {
    pub(super) name: &'static str,
    filter: &'static str,
    /// Whether the tests are marked as ignored, which keeps them out of `cargo test`.
    is_ignored: bool,
    /// How many tests run at the same time.
    threads: &'static str,
    /// The command that runs a test of this suite again.
    repeat_command: &'static str,
}

const REPEAT_BASIC: &str = "cargo xtask test NAME";
const REPEAT_FURTHER: &str = "cargo xtask test --rest NAME";

/// The filter for the tests with daemons that wait for a minute or more.
macro_rules! slow_clusters {
    () => {
        "test(/^(witness|maintenance|recovery|paths|permanent_fault|random_faults)::\
         |everything_breaks|returns_after_a_minute/)"
    };
}

pub(super) const SLOW_CLUSTERS: Suite = Suite {
    name: "slow tests with real daemons",
    filter: concat!("(binary(small) - test(/::long::/)) & ", slow_clusters!()),
    is_ignored: false,
    threads: "16",
    repeat_command: REPEAT_FURTHER,
};

pub(super) const LONG_SCENARIOS: Suite = Suite {
    name: "the longest scenarios, and the tests of xtask that need root or further programs",
    filter: "(binary(scenarios) - test(/^thousand-/)) | package(xtask)",
    is_ignored: true,
    threads: "2",
    repeat_command: REPEAT_FURTHER,
};

pub(super) const WITHOUT_DAEMONS: Suite = Suite {
    name: "unit tests, property tests and scenarios",
    filter: "not (package(cman-e2e) | package(cman-model))",
    is_ignored: false,
    threads: "6",
    repeat_command: REPEAT_BASIC,
};

/// There are many more threads than processors, because these tests mostly wait.
pub(super) const SIDE_BY_SIDE: Suite = Suite {
    name: "tests with real daemons",
    filter: concat!(
        "(package(cman-e2e) - kind(test)) | (binary(small) - test(/^other_programs::|::long::/) - ",
        slow_clusters!(),
        ")"
    ),
    is_ignored: false,
    threads: "12",
    repeat_command: REPEAT_BASIC,
};

pub(super) const ALONE: Suite = Suite {
    name: "tests with real daemons that run alone",
    filter: "binary(alone) - test(/^measured::/)",
    is_ignored: false,
    threads: "1",
    repeat_command: REPEAT_FURTHER,
};

pub(super) const OTHER_PROGRAMS: Suite = Suite {
    name: "the package on machines, and the programs of others",
    // The tests that are subtracted here form the suite `FURTHER_BUILDS`.
    filter: "(binary(machines) - test(/^(upgrade::from_|compatibility::)/) \
             - test(/^(formats|portable|from_source)::/)) \
             | test(/^other_programs::/)",
    is_ignored: false,
    threads: machines::TESTS_AT_ONCE,
    repeat_command: REPEAT_FURTHER,
};

pub(super) const MODELS: Suite = Suite {
    name: "models",
    filter: "package(cman-model)",
    is_ignored: false,
    threads: "2",
    repeat_command: REPEAT_FURTHER,
};

pub(super) const LONG: Suite = Suite {
    name: "measurements and long waits with real daemons",
    filter: "(binary(alone) & test(/^measured::/)) | (binary(small) & test(/::long::/))",
    is_ignored: false,
    threads: "1",
    repeat_command: "cargo xtask test --long NAME",
};

/// These tests need other releases or further package formats. The commands of the release checks
/// build those, and then run their part of this suite.
const FURTHER_BUILDS: Suite = Suite {
    name: "tests on machines that need further builds",
    filter: "binary(machines) \
             & test(/^(upgrade::from_|(compatibility|formats|portable|from_source)::)/)",
    is_ignored: false,
    threads: machines::TESTS_AT_ONCE,
    repeat_command: "cargo xtask release-checks upgrades packages",
};

/// All suites. CI runs them except for the last two.
pub(super) const ALL: [Suite; 9] = [
    WITHOUT_DAEMONS,
    SIDE_BY_SIDE,
    SLOW_CLUSTERS,
    LONG_SCENARIOS,
    MODELS,
    ALONE,
    OTHER_PROGRAMS,
    LONG,
    FURTHER_BUILDS,
];

/// Programs that only some tests need: each with its Debian package, and a filter for those tests.
const OPTIONAL: &[(Need, &str)] = &[
    (("ping", "iputils-ping"), "binary(small) & test(/^lab::/)"),
    (("valgrind", "valgrind"), "test(/valgrind/)"),
    (("strace", "strace"), "binary(small) & test(/^guard::|a_slow_disk_leaves/)"),
    (("ethtool", "ethtool"), "binary(small) & test(/small_mtu|^links::/)"),
];

/// Tests that need real root rather than the root of a user namespace, each with the reason.
pub(super) const NEED_ROOT: &[(&str, &str)] = &[
    ("bad_input::no_permission", "it needs root to change users"),
    ("failure::the_coordinator_of_five_with_the_shortest_token", "it needs real-time priority"),
];

/// Installs the programs that only some tests need.
pub(super) fn install_optional() -> Result<()> {
    packages::ensure(&OPTIONAL.iter().map(|(need, _)| *need).collect::<Vec<_>>())
}

impl Suite {
    /// Lists the tests of this suite.
    pub(super) fn tests(&self) -> Result<BTreeSet<nextest::Test>> {
        nextest::list(self.filter, if self.is_ignored { "only" } else { "default" })
    }

    /// Runs the selected tests of this suite.
    pub(super) fn run(&self, runner: &mut Runner, selection: &Selection) -> Result<()> {
        self.run_with(runner, selection, Ok)
    }

    /// Like [`Self::run`], but lets `prepare` change the command, for example to add variables.
    pub(super) fn run_with(
        &self,
        runner: &mut Runner,
        selection: &Selection,
        prepare: impl Fn(Command) -> Result<Command>,
    ) -> Result<()> {
        let filters = selection.filters.iter().map(|filter| format!(" & ({filter})"));
        let filter = format!("({}){}", self.filter, filters.collect::<String>());
        let attempt = |filter: &str| {
            let mut tests = nextest::command(&selection.crates);
            tests.args(["--filterset", filter, "--test-threads", self.threads]);
            tests.args(selection.excluded_crates.iter().flat_map(|name| ["--exclude", name]));
            if self.is_ignored {
                tests.args(["--run-ignored", "only"]);
            }
            if selection.name.is_some() || !selection.crates.is_empty() {
                tests.args(["--no-tests=pass", "--"]).args(&selection.name);
            }
            nextest::run(prepare(tests)?)
        };

        runner.tests(self.name, self.repeat_command, || {
            let mut results = attempt(&filter)?;
            if let Some(timed_out) = second_attempt::filter(&results) {
                println!("\nThe tests that timed out get a second attempt.");
                let second_attempts = attempt(&format!("{filter} & ({timed_out})"))?;
                second_attempt::merge(&mut results, second_attempts);
            }
            Ok(results)
        })
    }
}

/// Which tests of each suite run.
#[derive(Clone, Default, Debug)]
pub(super) struct Selection {
    name: Option<String>,
    /// Only the tests of these crates are built. An empty list means all crates.
    crates: Vec<String>,
    /// The tests of these crates are not built.
    excluded_crates: &'static [&'static str],
    /// Further filter expressions, all of which a test has to match.
    filters: Vec<String>,
}

impl Selection {
    /// The tests whose names contain this text, or all.
    pub(super) fn named(name: Option<&str>) -> Self {
        Self { name: name.map(str::to_owned), ..Self::default() }
    }

    /// The tests of these crates, or all.
    pub(super) fn of_crates(crates: &[String]) -> Result<Self> {
        let listed = cargo_with(&["tree", "--workspace", "--depth", "0"]).output()?;
        ensure!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
        let listed = String::from_utf8_lossy(&listed.stdout);
        let all: Vec<_> =
            listed.lines().filter_map(|line| line.split_whitespace().next()).collect();
        for name in crates {
            ensure!(
                all.contains(&name.as_str()),
                "there is no crate {name}, only {}",
                all.join(", ")
            );
        }
        Ok(Self { crates: crates.to_vec(), ..Self::default() })
    }

    /// Builds only the tests of [`WITHOUT_DAEMONS`].
    pub(super) const fn build_only_without_daemons(&mut self) {
        self.excluded_crates = &["cman-e2e", "cman-model"];
    }

    /// Installs the programs that single tests need, or leaves those tests out.
    pub(super) fn leave_out_unavailable(&mut self, runner: &mut Runner) {
        if !packages::installed("minio") {
            let why = "it needs the program minio, such as that of minio-server in conda-forge";
            self.leave_out(runner, "minio", why);
        }

        let Err(why) = install_optional() else { return };
        let mut programs = Vec::new();
        for ((program, _package), tests) in OPTIONAL {
            if !packages::installed(program) {
                programs.push(*program);
                self.filters.push(format!("not ({tests})"));
            }
        }
        runner.leave_out(&format!("the tests with {}", programs.join(", ")), &format!("{why:#}"));
    }

    /// Leaves out the tests that cannot run in a user namespace.
    pub(super) fn leave_out_root(&mut self, runner: &mut Runner) {
        for (test, why) in NEED_ROOT {
            self.leave_out(runner, test, why);
        }
    }

    fn leave_out(&mut self, runner: &mut Runner, test: &str, why: &str) {
        self.filters.push(format!("not test({test})"));
        runner.leave_out(test, why);
    }
}
