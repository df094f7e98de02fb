//! Runs the same commands against the last release and against this build, and compares the output
//! that `docs/manual/releases.md` calls stable. `cargo xtask machines compatibility` runs this.
//!
//! Each output is reduced to *facts*: named values that must not change, such as a JSON field or
//! the exit code. The commands run in a series of *states* of the cluster, such as "healthy" or "no
//! quorum".

use crate::{
    installed_from,
    stable_output::{
        Facts,
        Format::{self, Classic, Json, Metrics, Sentences, Tables, Verdict},
        changed,
    },
    wait_for_members,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    conf::Conf,
    machines::{Machines, PACKAGE, RELEASE},
    timeout::TIMEOUT,
};
use std::process::Stdio;

/// A difference from the last release that `docs/manual/releases.md` announces.
struct Intended {
    reason: &'static str,
    /// The states of the cluster in which it may appear.
    states: &'static [&'static str],
    /// The ends of the names of the facts that differ.
    facts: &'static [&'static str],
}

/// The test also fails for an entry whose difference does not appear. So the list has to be emptied
/// after each release.
const INTENDED: &[Intended] = &[
    Intended {
        reason: "the wire version has risen",
        // Every state begins with this.
        states: &[""],
        facts: &[".protocol_version"],
    },
    Intended {
        reason: "a node without quorum cannot tell since when the others are lost",
        states: &["no quorum"],
        facts: &[".since"],
    },
    Intended {
        reason: "the vote of a silent node no longer counts",
        states: &["no quorum"],
        facts: &[".weak_point.nodes"],
    },
];

/// The commands that run in every state, each with the format of its output, which decides what
/// facts are taken from it. They change nothing.
const QUERIES: &[(Format, &str)] = &[
    (Json, "cman config explain --json"),
    (Classic, "cman_tool status"),
    (Classic, "cman_tool nodes -a"),
    (Classic, "cman_tool nodes -F id,name,type,addr,votes"),
    (Classic, "cman_tool version"),
    (Classic, "ccs_tool lsnode"),
    (Classic, "ccs_tool lsfence"),
    (Classic, "ccs_tool query /cluster/@name"),
    (Verdict, "cman status"),
    (Verdict, "cman check"),
    (Verdict, "cman_tool check"),
    (Tables, "cman node list"),
    (Tables, "cman service list"),
    (Json, "cman status --json"),
    (Json, "cman node show --json"),
    (Json, "cman node list --json"),
    (Json, "cman service list --json"),
    (Json, "cman service show web --json"),
    (Json, "cman lock list --json"),
    (Json, "cman fence list --json"),
    (Json, "cman config check --json"),
    (Json, "cman version --json"),
    (Json, "curl --silent http://127.0.0.1:8405/now"),
    (Metrics, "cman metrics"),
    (Metrics, "cman_tool metrics"),
    (Sentences, "cman config explain --without n1"),
    (Sentences, "cman_tool wait --quorum --timeout 1"),
];

/// Commands that fail in a healthy cluster, and whose exit codes scripts may test.
const FAILURES: [&str; 6] = [
    "cman no-such-command",
    "cman node remove n3",
    "cman run job -- sh -c 'exit 7'",
    "cman_tool kill -n unknown",
    "ccs_tool delnode unknown",
    "fence_node unknown",
];

/// The time after which a silent node counts as dead. It is long enough that a busy host does not
/// make a node seem late, which would change what `cman status` reports.
const TOKEN_MS: u64 = 6000;

/// A cluster, and the facts that its commands have printed so far.
struct Recording {
    machines: Machines,
    /// Each name has the form `state: command: fact`.
    facts: Facts,
}

impl Recording {
    /// Runs a command on n1, and records its exit code and its stable output.
    fn run(&mut self, state: &str, format: Format, command: &str) -> Result<()> {
        let output = self.machines.command(1, command)?.stdin(Stdio::null()).output()?;
        let mut facts =
            format.facts(&String::from_utf8_lossy(&output.stdout)).with_context(|| {
                format!("{state}: cannot read the result of `{command}`: {output:?}")
            })?;

        // Commands in these states must succeed. A mistyped one would fail in the same way with
        // both packages, and prove nothing.
        if matches!(state, "change" | "running job" | "running service") {
            let has_output = matches!(format, Sentences) || !facts.is_empty();
            ensure!(output.status.success() && has_output, "{state}: `{command}`: {output:?}");
        }

        facts.insert("exit code".to_owned(), output.status.to_string());
        for (name, value) in facts {
            self.facts.insert(format!("{state}: {command}: {name}"), value);
        }
        Ok(())
    }

    /// Records a command that changes the cluster.
    fn change(&mut self, command: &str) -> Result<()> {
        self.run("change", Json, &format!("{command} --json"))
    }

    /// Waits until the cluster has reached a state, and records all queries. The state is
    /// recognized by a line of `cman metrics`, whose name and value match `cman_` followed by
    /// `pattern`.
    fn observe(&mut self, state: &str, pattern: &str) -> Result<()> {
        self.machines.repeat(1, &format!("cman metrics | grep '^cman_{pattern}'"), TIMEOUT)?;
        // The web server caches its answer, which could still describe the previous state.
        self.machines.run(1, "systemctl reset-failed; systemctl restart cman-web")?;
        self.machines.repeat(1, "curl --silent http://127.0.0.1:8405/now", TIMEOUT)?;
        for (format, command) in QUERIES {
            self.run(state, *format, command)?;
        }
        Ok(())
    }
}

/// Takes a cluster through its states, with the package whose path is in the environment variable
/// `package`.
fn record(package: &str) -> Result<Facts> {
    let machines = installed_from(package, 3)?;
    machines.configure(&Conf::new(3).token(TOKEN_MS))?;
    // Without the attribute, a release with feature levels would make a change to raise the level.
    let add_level = "sed -i 's/<cluster /&feature_level=\"5\" /' /etc/cluster/cluster.conf";
    machines.run_on(&machines.all(), &format!("{add_level}; systemctl start cman"))?;
    wait_for_members(&machines, 3)?;
    let mut cluster = Recording { machines, facts: Facts::new() };

    cluster.change("cman config level 3")?;
    cluster.change("ccs_tool addfence apc fence_apc ip=10.77.0.99")?;
    cluster.observe("healthy", "health 0")?;
    cluster.run("running job", Tables, "cman run job -- cman lock list")?;
    cluster.run("running job", Json, "cman run job -- cman lock list --json")?;
    for command in FAILURES {
        cluster.run("healthy", Sentences, command)?;
    }

    cluster.change(
        "cman service add web --address 10.77.0.50 --nodes n1,n2 \
         --check 'test ! -e /root/broken' --check-interval 1",
    )?;
    cluster.observe("running service", "service_standby_nodes.* 1")?;

    cluster.change("cman maintenance begin --service web --for 10m")?;
    cluster.observe("maintenance", "maintenance 1")?;
    cluster.change("cman maintenance end")?;

    cluster.change("cman node drain n2")?;
    cluster.observe("drained standby", "service_standby_nodes.* 0")?;

    cluster.machines.run(1, "touch broken")?;
    cluster.observe("failing check", "service_unhealthy.* 1")?;

    cluster.change("cman service stop web")?;
    cluster.change("cman node resume n2")?;
    cluster.observe("stopped service", "health 0")?;

    cluster.machines.cut_power(3)?;
    // A node that has joined only a moment ago may not rejoin for a while.
    cluster.machines.repeat(1, "cman metrics | grep '^cman_member.*n3.* 0'", TIMEOUT)?;
    cluster.machines.repeat(1, r#"cman node show --json | grep -F '"hold_downs":[]'"#, TIMEOUT)?;
    cluster.observe("lost node", "member.*n3.* 0")?;

    cluster.machines.cut_power(2)?;
    cluster.machines.repeat(1, "cman metrics | grep '^cman_quorate 0'", TIMEOUT)?;
    cluster.observe("no quorum", "problem.*node-silent")?;

    cluster.machines.run(1, "systemctl stop cman")?;
    cluster.observe("no daemon", "up 0")?;
    Ok(cluster.facts)
}

/// Describes each difference that is not intended, and each intended one that is missing.
fn violations(old: &Facts, new: &Facts, intended: &[Intended]) -> Vec<String> {
    let mut unexplained = changed(old, new);
    let mut violations = Vec::new();
    for Intended { reason, states, facts } in intended {
        for fact in *facts {
            let count_before = unexplained.len();
            unexplained.retain(|name| {
                let is_in_state = states.iter().any(|state| name.starts_with(state));
                // An entry allows another value, but never the removal of a fact.
                !(is_in_state && name.ends_with(fact) && new.contains_key(*name))
            });
            if unexplained.len() == count_before {
                violations.push(format!("`{fact}` is listed, but has no new value ({reason})"));
            }
        }
    }

    for name in unexplained {
        let now = new.get(name).map_or("missing", String::as_str);
        violations.push(format!("{name} was `{}`, and is now `{now}`", old[name]));
    }
    violations
}

#[test]
fn the_stable_output_is_that_of_the_last_release() -> Result<()> {
    let old = record(RELEASE).context("with the last release")?;
    let new = record(PACKAGE).context("with this build")?;
    let violations = violations(&old, &new, INTENDED);
    ensure!(
        violations.is_empty(),
        "{}\nCorrect each difference, or list it in INTENDED and in CHANGELOG.md.",
        violations.join("\n")
    );
    Ok(())
}

#[test]
fn an_intended_difference_must_appear_and_only_in_its_states() {
    let intended = [Intended { reason: "a correction", states: &["lost"], facts: &["verdict"] }];
    let facts = |healthy: &str, lost: &str| {
        Facts::from([
            ("healthy: verdict".to_owned(), healthy.to_owned()),
            ("lost: verdict".to_owned(), lost.to_owned()),
        ])
    };
    let old = facts("OK", "OK");

    // The verdict changes only in the listed state.
    assert!(violations(&old, &facts("OK", "WARNING"), &intended).is_empty());
    // It changes in another state too.
    assert_eq!(
        violations(&old, &facts("WARNING", "WARNING"), &intended),
        ["healthy: verdict was `OK`, and is now `WARNING`"]
    );
    // It does not change at all.
    assert_eq!(
        violations(&old, &old, &intended),
        ["`verdict` is listed, but has no new value (a correction)"]
    );
}
