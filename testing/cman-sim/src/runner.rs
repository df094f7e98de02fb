//! Runs a batch of seeds on several threads, and sums up their coverage and failures. Each seed is
//! one independent simulated run.

use core::{
    any::Any,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::mpsc,
    thread,
    time::Instant,
};

use crate::{
    coverage::Coverage,
    deployment,
    digest::Digest,
    faults::FaultKind,
    permanent_faults,
    random_run::{self, Outcome, RunOptions},
    schedules::Schedule,
    violation::Violation,
};

const SEEDS_PER_PROGRESS_LINE: u64 = 20;

/// The kind of run for each seed.
#[derive(Clone, Copy, Debug)]
pub enum RunKind {
    /// Temporary faults of many kinds, or only of the given kind: see [`random_run`].
    RandomFaults(Option<FaultKind>),
    /// One fixed sequence of faults in a random cluster, and no other faults.
    Schedule(Schedule),
    /// A fault that never ends: [`permanent_faults`].
    PermanentFault,
    /// Deployments, which are clusters with a real `cluster.conf`, services, fencing, a tie-breaker
    /// and an operator.
    Services,
    /// Deployments whose tie-breaker is a witness on a shared disk.
    DiskWitness,
    /// Deployments in which a service has its data on DRBD.
    Drbd,
    /// Deployments in which a service is a replicated PostgreSQL.
    Postgresql,
}

/// The seeds to run, and how.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    /// The first seed.
    pub from: u64,
    /// The number of consecutive seeds.
    pub seeds: u64,
    /// The number of nodes, if it is not to be drawn.
    pub nodes: Option<usize>,
    /// Whether nodes send no messages.
    pub silent: bool,
    pub run: RunKind,
    /// The number of threads.
    pub jobs: usize,
    /// Whether to go on after a failure.
    pub keep_going: bool,
    /// Whether to print a progress line.
    pub progress: bool,
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    pub seed: u64,
    /// How many nodes it has.
    pub nodes: usize,
    /// The broken invariant.
    pub violation: Violation,
    /// The last lines of its log. Only the lowest failed seed of a batch has them.
    pub tail: Vec<String>,
}

/// How a batch went.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Seeds that were run.
    pub seeds: u64,
    /// How often the runs reached each interesting situation.
    pub coverage: Coverage,
    /// Seeds that failed, the lowest first.
    pub failures: Vec<Failure>,
    /// Fingerprints of the runs, by seed.
    pub digests: BTreeMap<u64, Digest>,
    /// Simulated time of all of them.
    pub simulated: Duration,
    /// The real time that the batch took.
    pub took: Duration,
}

/// Runs one seed; a panic counts as a broken invariant.
#[must_use]
pub fn run_seed(run: RunKind, options: &RunOptions) -> Outcome {
    let (only, schedule) = match run {
        RunKind::RandomFaults(only) => (only, None),
        RunKind::Schedule(schedule) => (None, Some(schedule)),
        RunKind::PermanentFault
        | RunKind::Services
        | RunKind::DiskWitness
        | RunKind::Drbd
        | RunKind::Postgresql => (None, None),
    };
    let options = RunOptions { only, schedule, ..*options };

    let outcome = catch_unwind(AssertUnwindSafe(|| match run {
        RunKind::RandomFaults(_) | RunKind::Schedule(_) => random_run::run(&options),
        RunKind::PermanentFault => permanent_faults::run(&options),
        RunKind::Services | RunKind::DiskWitness => {
            let needs_disk_witness = matches!(run, RunKind::DiskWitness);
            deployment::run(&options, needs_disk_witness)
        }
        RunKind::Drbd => deployment::run_with_drbd(&options),
        RunKind::Postgresql => deployment::run_with_postgresql(&options),
    }));
    outcome.unwrap_or_else(|panic| Outcome {
        nodes: options.nodes.unwrap_or_else(|| random_run::draw_nodes(options.seed)),
        coverage: Coverage::default(),
        check: Err(Violation::new("no panic", &[], panic_text(panic.as_ref()))),
        tail: Vec::new(),
        simulated: 0,
        digest: Digest::default(),
    })
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a message".to_owned())
}

/// Runs a batch.
#[must_use]
pub fn run(batch: &Batch) -> Summary {
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let mut summary = Summary::default();

    thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        for _ in 0..batch.jobs.max(1) {
            let sender = sender.clone();
            let next = &next;
            let stop = &stop;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= batch.seeds {
                        return;
                    }
                    let seed = batch.from + number;
                    let options = RunOptions {
                        seed,
                        nodes: batch.nodes,
                        silent: batch.silent,
                        ..RunOptions::default()
                    };
                    if sender.send((seed, run_seed(batch.run, &options))).is_err() {
                        return;
                    }
                }
            });
        }

        // The loop below ends when the last thread has dropped its sender.
        drop(sender);
        for (seed, outcome) in receiver {
            add_outcome(&mut summary, seed, outcome);
            if !summary.failures.is_empty() && !batch.keep_going {
                stop.store(true, Ordering::Relaxed);
            }
            if batch.progress && summary.seeds.is_multiple_of(SEEDS_PER_PROGRESS_LINE) {
                print_progress(&summary, batch, began);
            }
        }
    });
    if batch.progress {
        // Erase the progress line.
        eprint!("\r{:70}\r", "");
    }

    summary.took = began.elapsed();
    summary.failures.sort_by_key(|failure| failure.seed);
    if let Some(failure) = summary.failures.first_mut() {
        failure.tail = rerun_with_log(batch, failure);
    }
    summary
}

fn add_outcome(summary: &mut Summary, seed: u64, outcome: Outcome) {
    summary.seeds += 1;
    summary.coverage.merge_run(&outcome.coverage);
    summary.digests.insert(seed, outcome.digest);
    summary.simulated += Duration::from_nanos(outcome.simulated);
    if let Err(violation) = outcome.check {
        let Outcome { nodes, tail, .. } = outcome;
        summary.failures.push(Failure { seed, nodes, violation, tail });
    }
}

/// Runs a failed seed again, and returns the end of its log. Batches run without the log, because
/// it is slow.
fn rerun_with_log(batch: &Batch, failure: &Failure) -> Vec<String> {
    let nodes = Some(failure.nodes);
    let silent = batch.silent;
    let options =
        RunOptions { seed: failure.seed, nodes, silent, log: true, ..RunOptions::default() };
    run_seed(batch.run, &options).tail
}

fn print_progress(summary: &Summary, batch: &Batch, began: Instant) {
    let seconds = began.elapsed().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = summary.seeds as f64 / seconds.max(0.001);
    eprint!(
        "\r{} of {} seeds, {rate:.0} a second, {} failed   ",
        summary.seeds,
        batch.seeds,
        summary.failures.len()
    );
}
