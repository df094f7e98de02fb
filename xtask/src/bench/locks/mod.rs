//! `bench locks` compares cman's services with keepalived, and its locks with etcd.
//!
//! The main figure is the *takeover*. One node, the *holder*, has an IP address or runs a command
//! under a lock. It suffers a fault, and the time is measured until another node starts the same
//! work. An *overlap* means that the old work was still running then. The *gap* is the last part of
//! a takeover, from the end of the old command to the start of the new one. A round has no gap if
//! the old command has not ended.
//!
//! | module | content |
//! |---|---|
//! | [`daemons`] | three nodes with the daemons of one system |
//! | [`takeover`] | the time from a fault on the holder until its successor starts |
//! | [`cost`] | the time to take a free lock, and the processor time of an idle node |
//! | [`units`] | a cluster with as many systemd units as cman allows |

mod cost;
mod daemons;
mod takeover;
mod units;

use super::{
    machine::Machine,
    programs,
    table::{longest, print_row, spread, verdict},
};
use crate::{
    interrupt::Interrupt,
    packages::{self, Need},
};
use anyhow::{Result, ensure};
use cman_e2e::{cost::median, node::Programs};
use daemons::System;
use takeover::{Fault, Round, Work};

const NEEDS: &[Need] = &[
    ("keepalived", "keepalived"),
    ("etcd", "etcd-server"),
    ("etcdctl", "etcd-client"),
    ("curl", "curl"),
];

/// Options of `bench locks`.
#[derive(Debug, clap::Args)]
pub(crate) struct Plan {
    /// What to measure
    #[arg(long, value_delimiter = ',', default_value = "address,command,free,idle,units")]
    rows: Vec<Rows>,
    /// The faults on the holder; by default all
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// How often each fault happens, each time in a new cluster
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

// In these help texts, "passes on" means a takeover, and "beside" means "compared with".
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Rows {
    /// An address passes on, beside keepalived
    Address,
    /// A command that ignores SIGTERM passes on, beside etcd
    Command,
    /// A free lock is taken and released, beside etcd
    Free,
    /// A node holds 1,000 locks and 50 services
    Idle,
    /// A machine with 256 units that ignore SIGTERM idles, and is cut off
    Units,
}

/// Measures and prints.
pub(crate) fn measure(plan: &Plan, interrupt: &Interrupt) -> Result<()> {
    if plan.rows.iter().any(|rows| !matches!(rows, Rows::Idle | Rows::Units)) {
        packages::ensure(NEEDS)?;
    }
    let programs = programs::build_ours(interrupt)?;
    print!("{}", Machine::now().text());

    let faults =
        if plan.faults.is_empty() { clap::ValueEnum::value_variants() } else { &plan.faults[..] };
    for rows in &plan.rows {
        // `peer` is the system with which cman is compared.
        let compare =
            |work, peer| compare_takeovers(work, peer, faults, plan.rounds, &programs, interrupt);
        match rows {
            Rows::Address => compare(Work::Address, System::Keepalived)?,
            Rows::Command => compare(Work::Command, System::Etcd)?,
            Rows::Free => cost::free_lock(&programs, interrupt)?,
            Rows::Units => units::measure(plan.rounds, interrupt)?,
            Rows::Idle => cost::idle(&programs, interrupt)?,
        }
    }
    Ok(())
}

/// Prints a table with a row for each fault. Fails if cman has an overlap.
fn compare_takeovers(
    work: Work,
    peer: System,
    faults: &[Fault],
    rounds: u16,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<()> {
    print_row(&format!("\n{work:?}, seconds"), "cman", &format!("{peer:?}"), "ratio", "goal");
    for &fault in faults {
        // Only an address can be moved on request, and only with cman.
        if fault == Fault::Move && work != Work::Address {
            continue;
        }
        let measure = |system| takeover::measure(system, work, fault, rounds, programs, interrupt);
        let ours = measure(System::Cman)?;
        let theirs = if fault == Fault::Move { Vec::new() } else { measure(peer)? };

        print_takeover(work, fault, &ours, &theirs);
        ensure!(overlaps(&ours) == 0, "cman had two holders");
    }
    Ok(())
}

fn seconds(rounds: &[Round]) -> Vec<f64> {
    rounds.iter().map(|round| round.takeover.as_secs_f64()).collect()
}

fn ratio(ours: &[Round], theirs: &[Round]) -> f64 {
    median(&seconds(theirs)) / median(&seconds(ours))
}

fn overlaps(rounds: &[Round]) -> usize {
    rounds.iter().filter(|round| round.overlaps).count()
}

fn gaps(rounds: &[Round]) -> Vec<f64> {
    rounds.iter().filter_map(|round| Some(round.gap?.as_secs_f64())).collect()
}

/// Returns the goal in words, and whether cman meets it without an overlap. A number is a limit in
/// seconds for every round. "Sooner" means that cman's median is below that of the other system.
fn goal(work: Work, fault: Fault, ours: &[Round], theirs: &[Round]) -> (&'static str, bool) {
    let slowest = longest(&seconds(ours));
    let ratio = ratio(ours, theirs);
    let (goal, is_met) = match (work, fault) {
        (Work::Address, Fault::Move | Fault::Stop) => ("0.1", slowest <= 0.1),
        (Work::Address, Fault::Kill) => ("0.2", slowest <= 0.2),
        (Work::Address, _) => ("3, and sooner", slowest <= 3.0 && ratio > 1.0),
        (Work::Command, Fault::Move | Fault::Stop) => {
            // The command ignores SIGTERM, so most of the takeover is the wait until it is killed.
            // Only the gap after that is limited to 0.1 s.
            ("0.1 after its end", longest(&gaps(ours)) <= 0.1)
        }
        (Work::Command, Fault::Kill) => ("3", slowest <= 3.0),
        (Work::Command, _) => ("5.3, and sooner", slowest <= 5.3 && ratio > 1.0),
    };
    (goal, is_met && overlaps(ours) == 0)
}

fn print_takeover(work: Work, fault: Fault, ours: &[Round], theirs: &[Round]) {
    let cell = |rounds: &[Round]| match overlaps(rounds) {
        0 => spread(&seconds(rounds)),
        count => format!("{}, {count} overlap", spread(&seconds(rounds))),
    };
    let ratio = ratio(ours, theirs);
    let ratio = if theirs.is_empty() { "-".to_owned() } else { format!("{ratio:.2}") };
    let (goal, is_met) = goal(work, fault, ours, theirs);
    print_row(fault.title(), &cell(ours), &cell(theirs), &ratio, &verdict(goal, is_met));
    if (work, fault) == (Work::Command, Fault::Stop) {
        print_row(
            "  from the end of the command",
            &spread(&gaps(ours)),
            &spread(&gaps(theirs)),
            "",
            "",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Rounds with these takeover times, without a gap or an overlap.
    fn rounds(milliseconds: &[u64]) -> Vec<Round> {
        let round =
            |ms: &u64| Round { takeover: Duration::from_millis(*ms), gap: None, overlaps: false };
        milliseconds.iter().map(round).collect()
    }

    fn overlapping_round(milliseconds: u64) -> Round {
        Round { takeover: Duration::from_millis(milliseconds), gap: None, overlaps: true }
    }

    #[test]
    fn one_slow_round_a_fast_peer_or_an_overlap_misses_the_goal() {
        // An overlap of the other system does not matter.
        let is_met = |ours: &[Round], peer_ms| {
            goal(Work::Command, Fault::Partition, ours, &[overlapping_round(peer_ms)]).1
        };
        assert!(is_met(&rounds(&[4000, 4400]), 9000));

        assert!(!is_met(&rounds(&[4000, 4000, 5400]), 20_000));
        assert!(!is_met(&rounds(&[4000, 4400]), 3900));
        assert!(!is_met(&[overlapping_round(4000)], 9000));
    }

    #[test]
    fn a_command_that_never_ended_misses_the_goal_for_a_stop() {
        // The takeover took only 10 ms, but the round has no gap to compare with the limit.
        assert!(!goal(Work::Command, Fault::Stop, &rounds(&[10]), &[]).1, "it never ended");
    }
}
