//! Builds the simulator with a mutant, and searches for a run in which it fails.
//!
//! A *mutant* is a patch that breaks a rule of the protocol on purpose. It is applied to a copy of
//! the sources, so that the checkout stays untouched. A run is either a *scenario*, which is a
//! fixed sequence of faults, or a *seed*, from which random faults are derived. The run *catches*
//! the mutant if it fails with the mutant and succeeds without it.

use super::{Catch, CaughtAt, Mutant, Outcome, PATCHES, by_model};
use crate::repository;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
};

/// The name of the cargo profile, and of its directory.
const PROFILE: &str = "mutants";

/// With how many seeds a scenario is tried. One would not do, because the seed decides the timing,
/// and any change of the protocol changes what a seed does.
const SCENARIO_SEEDS: u32 = 40;
/// Seeds with different configuration files are short, so this many times more of them are tried.
const FILE_SEEDS_FACTOR: u32 = 10;
/// The prefixes of the rules that only simulations with services and fencing exercise.
const DEPLOYMENT_RULES: [&str; 4] = ["FR-", "KP-", "LK-", "W-"];

/// A copy of the sources with a build directory that stays, so that each mutant compiles only what
/// it changes.
#[derive(Debug)]
pub(super) struct SourceCopy {
    pub(super) tree: PathBuf,
    build: PathBuf,
    /// The program that was built without any mutant.
    original: PathBuf,
    /// Whether the model checker runs instead of the simulator.
    model: bool,
}

impl SourceCopy {
    /// Copies the sources and builds the program without mutants.
    pub(super) fn create(model: bool) -> Result<Self> {
        let base = repository::target().join("mutants");
        let copy = Self {
            tree: base.join("tree"),
            build: base.join("build"),
            original: base.join("without-mutants"),
            model,
        };

        let files = repository::files()?;
        copy.remove_others(Path::new(""), &files.iter().map(PathBuf::as_path).collect())?;
        for file in &files {
            copy.restore(file)?;
        }

        println!("building {} without mutants first", copy.program());
        copy.build().map_err(anyhow::Error::msg).context("the sources do not build")?;
        fs::copy(copy.mutated(), &copy.original).context("cannot copy the program")?;
        Ok(copy)
    }

    /// Removes files that an earlier run copied and that the repository no longer contains.
    fn remove_others(&self, directory: &Path, keep: &BTreeSet<&Path>) -> Result<()> {
        let Ok(entries) = fs::read_dir(self.tree.join(directory)) else { return Ok(()) };
        for entry in entries {
            let entry = entry?;
            let file = directory.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                self.remove_others(&file, keep)?;
            } else if !keep.contains(file.as_path()) {
                fs::remove_file(entry.path())?;
            }
        }
        // The directory of a removed crate must not look like a crate.
        let _ = fs::remove_dir(self.tree.join(directory));
        Ok(())
    }

    /// Restores the original content of a file. An unchanged file keeps its modification time, so
    /// that cargo does not compile it again.
    fn restore(&self, file: &Path) -> Result<()> {
        let from = repository::root().join(file);
        let to = self.tree.join(file);
        let original =
            fs::read(&from).with_context(|| format!("cannot read {}", from.display()))?;
        if fs::read(&to).is_ok_and(|copied| copied == original) {
            return Ok(());
        }
        fs::create_dir_all(to.parent().unwrap_or(&self.tree))?;
        fs::copy(&from, &to).map(drop).with_context(|| format!("cannot write {}", to.display()))
    }

    /// Applies a mutant, builds the program, runs it until it fails, and restores the sources.
    /// The seed of `last_catch` is tried before all other seeds.
    pub(super) fn run(
        &self,
        mutant: &Mutant,
        seeds: u32,
        last_catch: Option<&CaughtAt>,
    ) -> Result<Outcome> {
        let outcome = match self.apply(mutant).and_then(|()| self.build()) {
            Err(reason) => Outcome::Unusable(reason),
            Ok(()) if self.model => by_model::run(self, mutant)?,
            Ok(()) => self.simulate(mutant, seeds, last_catch)?,
        };
        for file in &mutant.files {
            self.restore(file)?;
        }
        Ok(outcome)
    }

    fn apply(&self, mutant: &Mutant) -> Result<(), String> {
        let patch = repository::root().join(PATCHES).join(format!("{}.patch", mutant.name));
        let mut git = Command::new("git");
        git.arg("apply").arg(patch).current_dir(&self.tree);
        // The copy is inside the repository, but git must not treat it as a part of it.
        git.env("GIT_CEILING_DIRECTORIES", self.tree.parent().unwrap_or(&self.tree));
        succeed(&mut git, "the patch does not apply")
    }

    fn build(&self) -> Result<(), String> {
        let mut cargo = repository::cargo();
        cargo.args(["build", "--quiet", "--profile", PROFILE, "--package", self.program()]);
        cargo.current_dir(&self.tree).env("CARGO_TARGET_DIR", &self.build);
        // A mutant changes a few lines. CI environments usually turn incremental builds off, which
        // would make each mutant take about five times as long.
        cargo.env("CARGO_INCREMENTAL", "1");
        succeed(&mut cargo, "it does not build")
    }

    /// The name of both the package and its program.
    const fn program(&self) -> &'static str {
        if self.model { "cman-model" } else { "cman-sim" }
    }

    /// The program that was built last.
    pub(super) fn mutated(&self) -> PathBuf {
        self.build.join(PROFILE).join(self.program())
    }

    /// Runs the simulator until it fails in a run that succeeds without the mutant.
    fn simulate(
        &self,
        mutant: &Mutant,
        seeds: u32,
        last_catch: Option<&CaughtAt>,
    ) -> Result<Outcome> {
        if let Some(catch) = self.run_scenarios(mutant)? {
            return Ok(Outcome::Caught(catch));
        }

        let mut searches = Vec::new();
        if let Some((seed, runs)) = last_catch.and_then(SeedRuns::of_catch) {
            searches.push((seed..seed + 1, runs));
        }
        if DEPLOYMENT_RULES.iter().any(|prefix| mutant.rule.starts_with(prefix)) {
            searches.push((0..seeds, SeedRuns::Services));
        }
        searches.push((0..seeds, SeedRuns::Silent));
        searches.push((0..seeds, SeedRuns::All));
        searches.push((0..seeds, SeedRuns::Permanent));
        searches.push((0..seeds.saturating_mul(FILE_SEEDS_FACTOR), SeedRuns::Files));

        for (seeds, runs) in searches {
            if let Some(catch) = self.run_seeds(seeds, runs)? {
                return Ok(Outcome::Caught(catch));
            }
        }
        Ok(Outcome::Survived)
    }

    /// Runs the scenarios that the patch names: first each with the seed that it gives, or else 1,
    /// and then all with further seeds.
    fn run_scenarios(&self, mutant: &Mutant) -> Result<Option<Catch>> {
        let named = mutant.scenarios.iter().map(|text| text.split_once('/').unwrap_or((text, "1")));
        let as_named = named.clone().map(|(name, seed)| (name, seed.to_owned()));
        let with_seed = |seed: u32| named.clone().map(move |(name, _)| (name, seed.to_string()));
        for (name, seed) in as_named.chain((2..=SCENARIO_SEEDS).flat_map(with_seed)) {
            let arguments = ["scenario", "--json", "--seed", &seed, name];
            let Some(report) = self.run_program(&self.mutated(), &arguments)? else { continue };
            if self.run_program(&self.original, &arguments)?.is_none() {
                let catch = scenario_catch(&report)
                    .context("the report of the simulator names no invariant")?;
                return Ok(Some(catch));
            }
        }
        Ok(None)
    }

    /// Returns the lowest of these seeds that fails with the mutant and succeeds without it.
    fn run_seeds(&self, seeds: Range<u32>, runs: SeedRuns) -> Result<Option<Catch>> {
        let mut from = seeds.start;
        while from < seeds.end {
            let Some(report) = self.simulate_seeds(&self.mutated(), from..seeds.end, runs)? else {
                return Ok(None);
            };
            let Failure { seed, by, entry } =
                first_failure(&report).context("the report of the simulator names no seed")?;
            self.replay(&entry, runs)?;

            let next = seed.saturating_add(1);
            if self.simulate_seeds(&self.original, seed..next, runs)?.is_none() {
                return Ok(Some(Catch { at: runs.caught_at(seed), by }));
            }
            from = next;
        }
        Ok(None)
    }

    /// Simulates a range of seeds. Returns the simulator's report if one of them fails.
    fn simulate_seeds(
        &self,
        simulator: &Path,
        seeds: Range<u32>,
        runs: SeedRuns,
    ) -> Result<Option<Value>> {
        let first = seeds.start.to_string();
        let count = seeds.len().to_string();
        let arguments = ["run", "--json", "--from", &first, "--seeds", &count];
        self.run_program(simulator, &[&arguments[..], runs.arguments()].concat())
    }

    /// Runs a seed again with the arguments that the report of the failure contains. The failure
    /// must be the same.
    fn replay(&self, failure: &Value, runs: SeedRuns) -> Result<()> {
        let text = |key: &str| failure.get(key).map(Value::to_string).unwrap_or_default();
        let seed = text("seed");
        let nodes = text("nodes");
        let one = ["run", "--json", "--seeds", "1", "--from", &seed, "--nodes", &nodes];
        let again = self.run_program(&self.mutated(), &[&one[..], runs.arguments()].concat())?;
        let again = again.as_ref().and_then(first_failure).map(|failure| failure.entry);
        ensure!(again.as_ref() == Some(failure), "seed {seed} fails differently when replayed");
        Ok(())
    }

    /// Runs a simulator once. Returns `None` if it succeeds, else the JSON object that it printed.
    /// If it printed none, an assertion in the mutant ended it: then the object contains the panic.
    fn run_program(&self, simulator: &Path, arguments: &[&str]) -> Result<Option<Value>> {
        let mut simulator = Command::new(simulator);
        simulator.args(arguments).current_dir(&self.tree);
        let output = simulator.output().context("cannot run the simulator")?;
        if output.status.success() {
            return Ok(None);
        }
        if let Ok(report) = serde_json::from_slice(&output.stdout) {
            return Ok(Some(report));
        }

        let errors = String::from_utf8_lossy(&output.stderr);
        let panic = errors.lines().find(|line| line.contains("panicked at"));
        let by = panic.with_context(|| format!("the simulator failed: {errors}"))?.trim();
        Ok(Some(json!({ "scenario": arguments.last(), "broken": by })))
    }
}

/// What nodes do, and which faults occur, while seeds run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SeedRuns {
    /// No application sends messages. These runs are the fastest.
    Silent,
    /// The default: random faults, while applications send messages.
    All,
    /// Faults never end.
    Permanent,
    /// Nodes start with different configuration files.
    Files,
    /// Whole deployments, with services and fencing.
    Services,
}

impl SeedRuns {
    /// The inverse of [`Self::caught_at`].
    const fn of_catch(at: &CaughtAt) -> Option<(u32, Self)> {
        match at {
            CaughtAt::Silent(seed) => Some((*seed, Self::Silent)),
            CaughtAt::Seed(seed) => Some((*seed, Self::All)),
            CaughtAt::Permanent(seed) => Some((*seed, Self::Permanent)),
            CaughtAt::Services(seed) => Some((*seed, Self::Services)),
            CaughtAt::Files(seed) => Some((*seed, Self::Files)),
            CaughtAt::Scenario(_) | CaughtAt::Model => None,
        }
    }

    const fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Silent => &["--silent"],
            Self::All => &[],
            Self::Permanent => &["--only", "permanent"],
            Self::Services => &["--only", "services"],
            Self::Files => &["--only", "mixed-files", "--silent"],
        }
    }

    const fn caught_at(self, seed: u32) -> CaughtAt {
        match self {
            Self::Silent => CaughtAt::Silent(seed),
            Self::All => CaughtAt::Seed(seed),
            Self::Permanent => CaughtAt::Permanent(seed),
            Self::Services => CaughtAt::Services(seed),
            Self::Files => CaughtAt::Files(seed),
        }
    }
}

/// A seed that failed.
#[derive(Debug, PartialEq, Eq)]
struct Failure {
    seed: u32,
    /// The broken invariant.
    by: String,
    /// The complete entry of the report.
    entry: Value,
}

/// The lowest seed that failed, from the output of `cman-sim run --json`.
fn first_failure(report: &Value) -> Option<Failure> {
    let failures = report.get("failures")?.as_array()?;
    let failure =
        failures.iter().min_by_key(|failure| failure.get("seed").and_then(Value::as_u64))?;
    let seed = u32::try_from(failure.get("seed")?.as_u64()?).ok()?;
    let by = failure.get("invariant")?.as_str()?.to_owned();
    Some(Failure { seed, by, entry: failure.clone() })
}

/// The failure in the output of `cman-sim scenario --json`.
fn scenario_catch(report: &Value) -> Option<Catch> {
    let name = report.get("scenario")?.as_str()?;
    let by = report.get("broken")?.as_str()?;
    // The text has the form "INVARIANT at 9.4 s n1: ...", and only the invariant matters here.
    let by = by.split_once(" at ").map_or(by, |(invariant, _)| invariant);
    Some(Catch { at: CaughtAt::Scenario(name.to_owned()), by: by.to_owned() })
}

/// Runs a command. If it fails, returns the reason in one line.
fn succeed(command: &mut Command, failure_prefix: &str) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{failure_prefix}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let first = errors.lines().find(|line| line.starts_with("error")).or(errors.lines().next());
    Err(format!("{failure_prefix}: {}", first.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_lowest_seed() {
        let report = r#"{ "failures": [ { "seed": 9, "invariant": "b" },
                                        { "seed": 7, "invariant": "a" } ] }"#;
        let first = first_failure(&serde_json::from_str(report).unwrap()).unwrap();
        assert_eq!((first.seed, first.by.as_str()), (7, "a"));
        assert_eq!(first_failure(&json!({ "failures": [] })), None);
    }

    #[test]
    fn shortens_the_failure_of_a_scenario() {
        let report = json!({ "broken": "freshness at 9.4 s n1: late", "scenario": "x" });
        let catch = scenario_catch(&report).unwrap();
        assert_eq!((catch.at, catch.by.as_str()), (CaughtAt::Scenario("x".into()), "freshness"));
        assert_eq!(scenario_catch(&json!({ "broken": null, "scenario": "x" })), None);
    }
}
