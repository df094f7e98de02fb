//! `cargo xtask mutants` checks that the simulator detects deliberate faults.
//!
//! The simulator's *checkers* watch the invariants of a simulated cluster, and a checker that
//! cannot fail proves nothing. So each file `testing/mutants/NAME.patch`, a *mutant*, breaks one
//! rule of the protocol. This task applies it to a copy of the sources, and builds the simulator
//! from them. It runs the *scenarios* (fixed sequences of faults) that the patch names, and then
//! *seeds* (runs whose faults are derived from one number). The mutant is *caught* when a run fails
//! that succeeds without it. A mutant that survives, does not apply or does not build is an error.
//!
//! Two things keep this fast. The seed that last caught a mutant is stored, and is tried before
//! other seeds. And the cargo profile `mutants` compiles quickly, because most of the time is spent
//! on building.
//!
//! With `--model`, the model checker for changes of membership runs instead of the simulator.
//! [`selection`] decides which mutants run before a release, and [`rebase`] repairs patches after
//! the code around them has changed.

mod by_model;
mod last_catches;
mod rebase;
mod selection;
mod source_copy;

use crate::{packages, repository};
use anyhow::{Context, Result, ensure};
use last_catches::LastCatches;
use selection::Subset;
use source_copy::SourceCopy;
use std::{fmt, fs, path::PathBuf, time::Instant};

/// The directory with the patches.
const PATCHES: &str = "testing/mutants";

/// The arguments of `cargo xtask mutants`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only these, by name; all if none is given
    names: Vec<String>,
    #[command(flatten)]
    subset: Subset,
    /// How many seeds a mutant may survive
    #[arg(long, default_value_t = 500)]
    seeds: u32,
    /// Only the mutants that the model of view changes has to catch, and only by that
    #[arg(long)]
    model: bool,
    /// Begin with seed 0 instead of the seed that caught a mutant last
    #[arg(long)]
    search: bool,
    /// Skip the scenarios, to see whether random faults find the mutants
    #[arg(long, conflicts_with = "model")]
    only_seeds: bool,
    /// Run nothing, but fit the patches that no longer apply to the sources
    #[arg(long)]
    rebase: bool,
}

/// A deliberate fault.
#[derive(Debug, PartialEq, Eq)]
struct Mutant {
    name: String,
    /// The rule that it breaks.
    rule: String,
    /// The checker that should fail.
    caught_by: String,
    /// Scenarios that are likely to fail, which is faster than a search for a seed.
    scenarios: Vec<String>,
    /// The initial state from which the model checker must catch it, if it can.
    model: Option<String>,
    /// The files that it changes.
    files: Vec<PathBuf>,
}

/// The result of running a mutant.
#[derive(Debug)]
enum Outcome {
    /// A checker failed.
    Caught(Catch),
    /// No checker failed.
    Survived,
    /// The patch does not apply, or the sources do not build with it.
    Unusable(String),
}

/// A failure that a mutant caused.
#[derive(Debug, PartialEq, Eq)]
struct Catch {
    at: CaughtAt,
    /// The checker that failed.
    by: String,
}

/// The run in which a mutant was caught.
#[derive(Debug, Clone, PartialEq, Eq)]
enum CaughtAt {
    /// A seed with random faults, in which no application sends messages.
    Silent(u32),
    /// A seed with random faults.
    Seed(u32),
    /// A seed with a permanent fault.
    Permanent(u32),
    /// A seed whose nodes start with different configuration files.
    Files(u32),
    /// A seed of a whole deployment with services.
    Services(u32),
    /// A scenario with this name.
    Scenario(String),
    /// The model checker.
    Model,
}

impl fmt::Display for CaughtAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Silent(seed) => format!("silent seed {seed}"),
            Self::Seed(seed) => format!("seed {seed}"),
            Self::Permanent(seed) => format!("permanent seed {seed}"),
            Self::Services(seed) => format!("services seed {seed}"),
            Self::Files(seed) => format!("files seed {seed}"),
            Self::Scenario(name) => format!("scenario {name}"),
            Self::Model => "model".to_owned(),
        };
        f.pad(&text)
    }
}

/// Selects the mutants, and runs or rebases them.
pub(crate) fn run(options: &Options) -> Result<()> {
    packages::ensure(&[("git", "git")])?;
    let mut candidates = all()?;
    if options.model {
        candidates.retain(|mutant| mutant.model.is_some());
    }
    if options.only_seeds {
        for mutant in &mut candidates {
            mutant.scenarios.clear();
        }
    }
    if let Some(selection) = options.subset.resolve()? {
        candidates.retain(|mutant| selection.contains(&mutant.name));
        if candidates.is_empty() {
            println!("the options select no mutant, so there is nothing to run");
            return Ok(());
        }
    }

    let mutants = chosen(candidates, &options.names)?;
    if options.rebase { rebase::run(&mutants) } else { run_mutants(&mutants, options) }
}

/// Prints one row of a table for each mutant, and fails unless all are caught.
fn run_mutants(mutants: &[Mutant], options: &Options) -> Result<()> {
    let mut last_catches = LastCatches::read()?;
    let copy = SourceCopy::create(options.model)?;

    let name_width = mutants.iter().map(|mutant| mutant.name.len()).max().unwrap_or(0);
    let rule_width = mutants.iter().map(|mutant| mutant.rule.len()).max().unwrap_or(0);
    let print_row = |name: &str, rule: &str, at: &str, checker: &str| {
        println!("{name:<name_width$}  {rule:<rule_width$}  {at:<24}  {checker}");
    };
    println!();
    print_row("mutant", "rule", "caught at", "checker");

    let mut caught = Vec::new();
    let mut uncaught = 0;
    for mutant in mutants {
        let start = Instant::now();
        let last_catch = if options.search { None } else { last_catches.of(&mutant.name) };
        let outcome = copy.run(mutant, options.seeds, last_catch)?;
        let (at, by) = outcome.columns(mutant);
        let seconds = start.elapsed().as_secs();
        print_row(&mutant.name, &mutant.rule, &at, &format!("{by} ({seconds} s)"));

        if let Outcome::Caught(catch) = outcome {
            last_catches.update(&mutant.name, &catch.at)?;
            caught.push(catch.at);
        } else {
            uncaught += 1;
        }
    }

    println!("\n{}", totals(&caught, uncaught, options.seeds));
    ensure!(uncaught == 0, "{uncaught} of {} mutants were not caught as they must", mutants.len());
    Ok(())
}

impl Outcome {
    /// The last two columns of the table.
    fn columns(&self, mutant: &Mutant) -> (String, String) {
        match self {
            Self::Caught(Catch { at, by }) => (at.to_string(), by.clone()),
            Self::Survived => {
                ("SURVIVED".to_owned(), format!("{} should have failed", mutant.caught_by))
            }
            Self::Unusable(reason) => ("UNUSABLE".to_owned(), reason.clone()),
        }
    }
}

/// Returns the summary: how many mutants each kind of run has caught, and how many seeds that took.
fn totals(caught: &[CaughtAt], uncaught: usize, seeds: u32) -> String {
    let seed = |at: &CaughtAt| match at {
        CaughtAt::Silent(seed)
        | CaughtAt::Seed(seed)
        | CaughtAt::Permanent(seed)
        | CaughtAt::Services(seed) => Some(*seed),
        CaughtAt::Files(_) | CaughtAt::Scenario(_) | CaughtAt::Model => None,
    };
    let count = |which: fn(&CaughtAt) -> bool| caught.iter().filter(|&at| which(at)).count();
    let by_model = count(|at| matches!(at, CaughtAt::Model));
    if by_model > 0 {
        return format!("{by_model} mutants caught by the model, {uncaught} not caught");
    }

    // Seeds are tried from 0 upwards, so a catch at seed n has taken n + 1 seeds.
    let mut sorted: Vec<u32> = caught.iter().filter_map(seed).map(|seed| seed + 1).collect();
    sorted.sort_unstable();
    let median = sorted.get(sorted.len() / 2).copied().unwrap_or(0);
    format!(
        "{} mutants: {} caught by seeds with random faults, {} by seeds with a permanent fault, {} \
         by seeds with different files, {} by scenarios, {uncaught} not caught\n\
         seeds needed: {median} in the median, {} at most, {seeds} allowed",
        caught.len() + uncaught,
        count(|at| matches!(at, CaughtAt::Silent(_) | CaughtAt::Seed(_) | CaughtAt::Services(_))),
        count(|at| matches!(at, CaughtAt::Permanent(_))),
        count(|at| matches!(at, CaughtAt::Files(_))),
        count(|at| matches!(at, CaughtAt::Scenario(_))),
        sorted.last().copied().unwrap_or(0),
    )
}

/// Reads all mutants, sorted by name.
fn all() -> Result<Vec<Mutant>> {
    let directory = repository::root().join(PATCHES);
    let listed = fs::read_dir(&directory).with_context(|| format!("no mutants in {PATCHES}"))?;
    let mut mutants = Vec::new();
    for entry in listed {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "patch") {
            let text = fs::read_to_string(&path)?;
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            mutants.push(parse(&name, &text)?);
        }
    }
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(mutants)
}

/// Keeps the mutants with these names, or all if no name is given.
fn chosen(mut mutants: Vec<Mutant>, names: &[String]) -> Result<Vec<Mutant>> {
    for name in names {
        ensure!(mutants.iter().any(|mutant| mutant.name == *name), "no mutant is called {name}");
    }
    if !names.is_empty() {
        mutants.retain(|mutant| names.contains(&mutant.name));
    }
    ensure!(!mutants.is_empty(), "there are no mutants in {PATCHES}");
    Ok(mutants)
}

/// Reads the header of a patch: lines `# rule: ...` and `# caught-by: ...`, optional lines
/// `# scenario: ...` (names, or `NAME/SEED`) and `# model: ...`, and a description.
fn parse(name: &str, text: &str) -> Result<Mutant> {
    let header = |key: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(&format!("# {key}: ")));
        let value =
            value.with_context(|| format!("{PATCHES}/{name}.patch has no `# {key}: ` line"));
        value.map(str::to_owned)
    };
    let changed = text.lines().filter_map(|line| line.strip_prefix("+++ b/"));
    let files: Vec<_> = changed.map(|file| PathBuf::from(file.trim_end())).collect();
    ensure!(!files.is_empty(), "{PATCHES}/{name}.patch changes no file");

    let rule = header("rule")?;
    let caught_by = header("caught-by")?;
    let named = text.lines().filter_map(|line| line.strip_prefix("# scenario: "));
    let scenarios = named.flat_map(str::split_whitespace).map(str::to_owned).collect();
    let model = header("model").ok();
    Ok(Mutant { name: name.to_owned(), rule, caught_by, scenarios, model, files })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATCH: &str = "# rule: R-85\n# caught-by: quorum\nNo wait.\n\ndiff --git a/x.rs b/x.rs\n\
                         --- a/x.rs\n+++ b/x.rs\n@@ -1 +1 @@\n-a\n+b\n";

    #[test]
    fn reads_the_header_of_a_patch() {
        let mutant = parse("no-wait", PATCH).unwrap();
        assert_eq!((mutant.rule.as_str(), mutant.caught_by.as_str()), ("R-85", "quorum"));
        assert_eq!(mutant.files, [PathBuf::from("x.rs")]);

        let named = PATCH.replace("No wait.", "# scenario: short-phase two-hubs\nNo wait.");
        assert_eq!(parse("x", &named).unwrap().scenarios, ["short-phase", "two-hubs"]);

        let modelled = PATCH.replace("No wait.", "# model: member dead\nNo wait.");
        assert_eq!(parse("x", &modelled).unwrap().model.as_deref(), Some("member dead"));

        let error = parse("no-wait", &PATCH.replace("# rule", "rule")).unwrap_err();
        assert!(error.to_string().contains("no `# rule: ` line"), "{error}");
    }

    #[test]
    fn the_overview_has_each_mutant() {
        let page = fs::read_to_string(repository::root().join(PATCHES).join("README.md")).unwrap();
        let (_, table) = page.split_once("| checker | mutants | unit test |").unwrap();
        let mut listed: Vec<&str> = table
            .lines()
            .filter_map(|row| row.split('|').nth(2))
            .flat_map(|names| names.split(','))
            .map(str::trim)
            .filter(|name| !name.is_empty() && *name != "---")
            .collect();
        listed.sort_unstable();
        let all = all().unwrap();
        assert_eq!(listed, all.iter().map(|mutant| mutant.name.as_str()).collect::<Vec<_>>());
    }

    #[test]
    fn each_patch_fits_the_code() {
        for Mutant { name, .. } in all().unwrap() {
            let patch = repository::root().join(PATCHES).join(format!("{name}.patch"));
            let advice = "run `cargo xtask mutants --rebase`";
            assert!(rebase::applies(&patch).unwrap(), "{name} does not apply: {advice}");
        }
    }

    #[test]
    fn counts_catches_by_kind() {
        let scenario = CaughtAt::Scenario("x".to_owned());
        let text = totals(&[CaughtAt::Permanent(99), scenario, CaughtAt::Seed(4)], 2, 500);
        assert!(text.starts_with("5 mutants: 1 caught by seeds"), "{text}");
        assert!(text.contains("1 by scenarios, 2 not caught"), "{text}");
        assert!(text.ends_with("100 at most, 500 allowed"), "{text}");

        let text = totals(&[CaughtAt::Model, CaughtAt::Model], 1, 500);
        assert_eq!(text, "2 mutants caught by the model, 1 not caught");
    }

    #[test]
    fn only_known_mutants_can_be_chosen() {
        let mutants = || vec![parse("one", PATCH).unwrap(), parse("two", PATCH).unwrap()];
        assert_eq!(chosen(mutants(), &["two".into()]).unwrap().len(), 1);
        assert_eq!(chosen(mutants(), &[]).unwrap().len(), 2);
        assert!(chosen(mutants(), &["three".into()]).is_err());
        assert!(chosen(Vec::new(), &[]).is_err());
    }
}
