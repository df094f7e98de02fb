//! The command line of the simulator, which runs whole clusters in simulated time.
//!
//! A *seed* determines a run with random faults, and a *scenario* is a fixed sequence of faults.
//! The function of each subcommand returns `Ok(true)` if all checks passed, `Ok(false)` if one
//! failed, and `Err` with a message if it could not run.

use clap::{Parser, Subcommand};
use cman_sim::{
    columns::print_line,
    coverage::CoveragePoint,
    digest,
    faults::FaultKind,
    random_run::RunOptions,
    replay,
    runner::{self, Batch, RunKind, Summary},
    scale, scenarios, schedules, text,
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    io::{self, IsTerminal},
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The run of one seed makes a million small allocations. This allocator makes them in half the
/// time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A formatted line on standard output.
macro_rules! print_text {
    ($($text:tt)*) => { print_line(&format!($($text)*)) };
}

/// Deterministic simulation of whole clusters.
#[derive(Debug, Parser)]
#[command(name = "cman-sim", version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Random clusters and faults drawn from seeds; stops at the first broken invariant.
    Run(RunArgs),
    /// One scenario by its name.
    Scenario(ScenarioArgs),
    /// Print the digests of the scenarios and of random runs. A change that must not alter any
    /// behaviour leaves the output exactly as it was.
    Digests {
        /// How many seeds of each kind of random run.
        #[arg(long, default_value_t = 100)]
        seeds: u64,
        /// Leave out the named scenarios.
        #[arg(long)]
        no_scenarios: bool,
    },
    /// Play a text scenario from any file, and print it with the output of its commands. That
    /// replaces the output in the file, and is not compared with it.
    Play {
        /// The file, in the format of `testing/cman-sim/scenarios`.
        file: PathBuf,
    },
    /// Names of scenarios and kinds of faults.
    List,
    /// Run a recording of `cmand --record` again and compare every output with the recorded one.
    Replay {
        /// The recording.
        file: PathBuf,
        /// Only print the records, one a line.
        #[arg(long, conflicts_with_all = ["json", "verbose"])]
        list: bool,
        /// Print why the node did what it did, with the time since the first record.
        #[arg(long, conflicts_with = "json")]
        verbose: bool,
        /// One JSON object instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Large clusters: work per second of an ordinary member and of the coordinator.
    Scale {
        /// Numbers of nodes.
        #[arg(long, value_delimiter = ',', default_values_t = [100, 1000])]
        nodes: Vec<usize>,
        /// One JSON object instead of text.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, clap::Args)]
struct ScenarioArgs {
    /// The name; see `list`.
    name: String,
    /// Print the column log.
    #[arg(long)]
    verbose: bool,
    /// The seed that decides chance.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// One JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Also print the digest of the run.
    #[arg(long, conflicts_with = "json")]
    digest: bool,
}

#[derive(Debug, clap::Args)]
struct RunArgs {
    /// How many seeds.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of nodes; drawn from each seed if not given (2 to 9).
    #[arg(long)]
    nodes: Option<usize>,
    /// Only faults of this kind, only this schedule (`mixed-files`), `services`, `disk-witness`,
    /// `drbd`, `postgresql`, or `permanent` for faults that never end; see `list`.
    #[arg(long)]
    only: Option<String>,
    /// Nodes send no messages: views and quorum alone, more than twice as fast.
    #[arg(long)]
    silent: bool,
    /// Threads.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Go on after a failure.
    #[arg(long)]
    keep_going: bool,
    /// Print the column log of every event (use it with one seed).
    #[arg(long)]
    verbose: bool,
    /// Include all frames in that log, also heartbeats.
    #[arg(long, requires = "verbose")]
    frames: bool,
    /// One JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Also print the digest of each seed: see the command `digests`.
    #[arg(long, conflicts_with_all = ["json", "verbose"])]
    digest: bool,
}

fn main() -> ExitCode {
    cman_sim::decisions::install();
    let outcome = match Args::parse().command {
        Command::Run(args) => run(&args),
        Command::Scenario(args) => scenario(&args),
        Command::Digests { seeds, no_scenarios } => {
            digest::print_all(seeds, !no_scenarios);
            Ok(true)
        }
        Command::Play { file } => play(&file).map_err(|why| format!("{}: {why}", file.display())),
        Command::List => {
            list();
            Ok(true)
        }
        Command::Replay { file, list: true, .. } => replay::list(&file),
        Command::Replay { file, json, verbose, .. } => replay::report(&file, json, verbose),
        Command::Scale { nodes, json } => {
            scale::report(&nodes, json).map_err(|violation| violation.to_string())
        }
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(message) => {
            eprintln!("cman-sim: {message}");
            ExitCode::FAILURE
        }
    }
}

/// Parses the value of `--only`.
/// Besides the kinds of faults, it can name a *schedule*: a prepared sequence of faults.
fn kind_of(only: Option<&str>) -> Result<RunKind, String> {
    match only {
        None => Ok(RunKind::RandomFaults(None)),
        Some("services") => Ok(RunKind::Services),
        Some("disk-witness") => Ok(RunKind::DiskWitness),
        Some("drbd") => Ok(RunKind::Drbd),
        Some("postgresql") => Ok(RunKind::Postgresql),
        Some("permanent") => Ok(RunKind::PermanentFault),
        Some(name) => {
            let schedule = schedules::ALL.into_iter().find(|schedule| schedule.name == name);
            FaultKind::named(name)
                .map(|kind| RunKind::RandomFaults(Some(kind)))
                .or_else(|| schedule.map(RunKind::Schedule))
                .ok_or_else(|| {
                    format!("no kind of fault or schedule is called {name}; try: cman-sim list")
                })
        }
    }
}

fn run(args: &RunArgs) -> Result<bool, String> {
    let run = kind_of(args.only.as_deref())?;
    if args.nodes.is_some_and(|nodes| !(1..=64).contains(&nodes)) {
        return Err("--nodes takes 1 to 64; for more see: cman-sim scale".to_owned());
    }
    if args.verbose {
        return run_verbosely(args, run);
    }

    let batch = Batch {
        from: args.from,
        seeds: args.seeds,
        nodes: args.nodes,
        silent: args.silent,
        run,
        jobs: args.jobs,
        keep_going: args.keep_going,
        progress: !args.json && io::stderr().is_terminal(),
    };
    let summary = runner::run(&batch);
    let missed = missed_coverage(args, run, &summary);

    if args.json {
        print_line(&as_json(args, &summary).to_string());
    } else {
        if args.digest {
            for (seed, digest) in &summary.digests {
                print_text!("{seed} {digest}");
            }
        }
        print_summary(args, &summary);
        for (point, count, minimum) in &missed {
            print_text!("NOT REACHED: {}: {count}, at least {minimum} expected", point.text());
        }
    }
    Ok(summary.failures.is_empty() && missed.is_empty())
}

/// The situations that the batch reached too rarely, each with its count and its minimum. The
/// minimums apply only to batches that are large enough, and that have clusters of all sizes.
fn missed_coverage(
    args: &RunArgs,
    run: RunKind,
    summary: &Summary,
) -> Vec<(CoveragePoint, u64, u64)> {
    let is_representative = args.seeds >= 1000 && args.nodes.is_none();
    if is_representative {
        summary.coverage.missed(run, summary.seeds, args.silent)
    } else {
        Vec::new()
    }
}

/// Runs the seeds one after the other, and prints their logs.
fn run_verbosely(args: &RunArgs, run: RunKind) -> Result<bool, String> {
    let mut all_passed = true;
    for seed in args.from..args.from + args.seeds {
        let options = RunOptions {
            seed,
            nodes: args.nodes,
            live: true,
            log: true,
            frames: args.frames,
            silent: args.silent,
            ..RunOptions::default()
        };
        let outcome = runner::run_seed(run, &options);

        match outcome.check {
            Ok(()) => print_text!("seed {seed}: nothing broken"),
            Err(violation) => {
                print_text!("seed {seed}: BROKEN {violation}");
                all_passed = false;
            }
        }
    }
    Ok(all_passed)
}

/// The command that repeats a failed seed with its log.
fn replay_command(args: &RunArgs, seed: u64, nodes: usize) -> String {
    let only = args.only.as_ref().map_or(String::new(), |only| format!(" --only {only}"));
    let silent = if args.silent { " --silent" } else { "" };
    format!("cargo xtask sim --seeds 1 --from {seed} --nodes {nodes}{only}{silent} --verbose")
}

fn print_summary(args: &RunArgs, summary: &Summary) {
    if let Some(first) = summary.failures.first() {
        for line in &first.tail {
            print_line(line);
        }
        print_line("");
    }
    for failure in &summary.failures {
        print_text!("seed {}: BROKEN {}", failure.seed, failure.violation);
        print_text!("    again: {}", replay_command(args, failure.seed, failure.nodes));
    }

    print_line(summary.coverage.to_string().trim_end());
    for (invariant, count) in failures_by_invariant(summary) {
        print_text!("{count:>12}  BROKEN {invariant}");
    }
    print_text!(
        "{} seeds, {} failed, {} simulated hours in {:.1} s",
        summary.seeds,
        summary.failures.len(),
        summary.simulated.as_secs() / 3600,
        summary.took.as_secs_f64()
    );
}

fn failures_by_invariant(summary: &Summary) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for failure in &summary.failures {
        *counts.entry(failure.violation.invariant).or_insert(0) += 1;
    }
    counts
}

fn as_json(args: &RunArgs, summary: &Summary) -> serde_json::Value {
    let failures: Vec<_> = summary
        .failures
        .iter()
        .map(|failure| {
            json!({
                "seed": failure.seed,
                "nodes": failure.nodes,
                "invariant": failure.violation.invariant,
                "at_ns": failure.violation.at,
                "concerned": failure.violation.nodes.iter().map(|id| id.get()).collect::<Vec<_>>(),
                "what": failure.violation.what,
                "replay": replay_command(args, failure.seed, failure.nodes),
            })
        })
        .collect();
    let coverage: serde_json::Map<_, _> = CoveragePoint::ALL
        .iter()
        .map(|point| (point.text().to_owned(), json!(summary.coverage.count(*point))))
        .collect();
    json!({
        "seeds": summary.seeds,
        "failures": failures,
        "reach": coverage,
        "simulated_seconds": summary.simulated.as_secs(),
        "seconds": summary.took.as_secs_f64(),
    })
}

fn scenario(args: &ScenarioArgs) -> Result<bool, String> {
    let ScenarioArgs { name, seed, .. } = args;
    let Some(scenario) = scenarios::named(name) else {
        return Err(format!("no scenario is called {name}; try: cman-sim list"));
    };
    let outcome = scenarios::run(&scenario, *seed, args.verbose);
    if args.digest {
        print_text!("{name} {}", outcome.digest);
    }
    if args.json {
        let broken = outcome.check.as_ref().err().map(ToString::to_string);
        print_text!("{}", json!({ "scenario": name, "seed": seed, "broken": broken }));
        return Ok(broken.is_none());
    }
    match outcome.check {
        Ok(()) => {
            print_text!("{name}: nothing broken");
            Ok(true)
        }
        Err(violation) => {
            for line in &outcome.tail {
                print_line(line);
            }
            print_text!("{name}: BROKEN {violation}");
            Ok(false)
        }
    }
}

fn play(file: &Path) -> Result<bool, String> {
    let content = fs::read_to_string(file).map_err(|error| error.to_string())?;
    let without_byte_order_mark = content.trim_start_matches('\u{feff}');
    let played = text::play(&text::File::parse(without_byte_order_mark)?)?.to_text();
    print_line(played.trim_end());
    Ok(true)
}

fn list() {
    print_line("scenarios:");
    for scenario in scenarios::all() {
        print_text!("  {:<40} {}", scenario.name, scenario.text);
    }

    print_line("kinds of faults (--only):");
    for kind in FaultKind::ALL {
        print_text!("  {:<40} {}", kind.name(), kind.text());
    }
    print_text!("  {:<40} faults that never end, to count views", "permanent");
    print_text!("  {:<40} services with fencing, a tie-breaker and an operator", "services");
    print_text!("  {:<40} the same, always with a witness on a disk", "disk-witness");
    print_text!("  {:<40} the same, with a service whose data DRBD mirrors", "drbd");
    print_text!("  {:<40} the same, with a replicated PostgreSQL", "postgresql");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_args(extra_args: &[&str]) -> RunArgs {
        let line = [&["cman-sim", "run"], extra_args].concat();
        match Args::parse_from(line).command {
            Command::Run(args) => args,
            other => panic!("not `run`: {other:?}"),
        }
    }

    /// The coverage points that a batch with these arguments would miss if it reached none at all.
    fn missed_by(extra_args: &[&str]) -> Vec<CoveragePoint> {
        let args = run_args(extra_args);
        let summary = Summary { seeds: args.seeds, ..Summary::default() };
        let run = kind_of(args.only.as_deref()).unwrap();
        missed_coverage(&args, run, &summary).into_iter().map(|(point, ..)| point).collect()
    }

    #[test]
    fn silent_runs_must_reach_all_coverage_points_except_those_of_messages() {
        let silent = missed_by(&["--silent", "--seeds", "20000"]);
        assert!(
            silent.contains(&CoveragePoint::Commits) && !silent.contains(&CoveragePoint::Messages)
        );
        assert!(missed_by(&["--seeds", "1000"]).contains(&CoveragePoint::Messages));
    }

    #[test]
    fn small_or_restricted_batches_have_no_coverage_minimums() {
        for extra_args in [&["--seeds", "30"][..], &["--nodes", "3"], &["--only", "permanent"]] {
            assert_eq!(missed_by(extra_args), [], "{extra_args:?}");
        }
    }
}
