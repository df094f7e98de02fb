//! `mutants`: deliberate faults, each of which the simulator must catch.
//!
//! A checker that cannot fail proves nothing. Each file `testing/mutants/NAME.patch` breaks one
//! rule of the protocol. This task applies it to a copy of the sources, builds the simulator from
//! them, and runs the scenarios that the patch names, then seeds, then seeds with permanent faults.
//! A failure that also occurs without the mutant does not count. A mutant that survives, does not
//! apply or does not build is an error.
//!
//! Two things keep this fast. The file `testing/mutants/caught.txt` contains the seeds that caught
//! mutants last, which are tried before others. And the profile `mutants` compiles quickly: most of
//! the time is spent on building.
//!
//! With `--model` the model of view changes must catch the mutants whose patch names a start.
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
    /// The start from which the model of view changes must catch it, if it can.
    model: Option<String>,
    /// The files that it changes.
    files: Vec<PathBuf>,
}

/// The result of a mutant.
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
    /// A seed with random faults, whose nodes send no messages.
    Silent(u32),
    /// A seed with random faults.
    Seed(u32),
    /// A seed with a permanent fault.
    Permanent(u32),
    /// A seed whose nodes start with different files.
    Files(u32),
    /// A seed of a whole deployment with services.
    Services(u32),
    /// A scenario with this name.
    Scenario(String),
    /// The model of view changes.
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

/// Runs the mutants and prints a table.
pub(crate) fn run(options: &Options) -> Result<()> {
    packages::ensure(&[("git", "git")])?;
    let mut all = all()?;
    all.retain(|mutant| !options.model || mutant.model.is_some());
    if options.only_seeds {
        all.iter_mut().for_each(|mutant| mutant.scenarios.clear());
    }
    if let Some(selection) = options.subset.resolve()? {
        all.retain(|mutant| selection.contains(&mutant.name));
        if all.is_empty() {
            println!("the options select no mutant, so there is nothing to run");
            return Ok(());
        }
    }
    let mutants = chosen(all, &options.names)?;
    if options.rebase {
        return rebase::run(&mutants);
    }

    let mut last = LastCatches::read()?;
    let copy = SourceCopy::create(options.model)?;
    let width = |of: fn(&Mutant) -> &str| mutants.iter().map(|m| of(m).len()).max().unwrap_or(0);
    let (name, rule) = (width(|mutant| &mutant.name), width(|mutant| &mutant.rule));
    println!("\n{:<name$}  {:<rule$}  {:<24}  checker", "mutant", "rule", "caught at");
    let (mut caught, mut uncaught) = (Vec::new(), 0);
    for mutant in &mutants {
        let start = Instant::now();
        let first = last.of(&mutant.name).filter(|_| !options.search);
        let outcome = copy.run(mutant, options.seeds, first)?;
        let (at, by) = outcome.columns(mutant);
        let seconds = start.elapsed().as_secs();
        println!("{:<name$}  {:<rule$}  {at:<24}  {by} ({seconds} s)", mutant.name, mutant.rule);
        match outcome {
            Outcome::Caught(catch) => {
                last.update(&mutant.name, &catch.at)?;
                caught.push(catch.at);
            }
            _ => uncaught += 1,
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

/// The numbers of mutants by the kind of catch, and the seeds that this took.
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

/// All mutants, by name.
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
/// `# scenario: ...` (names, or `NAME/SEED`), and a description.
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
    let (rule, caught_by) = (header("rule")?, header("caught-by")?);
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
