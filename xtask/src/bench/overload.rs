//! Measures what happens when programs send more than a cluster can carry.
//!
//! `cman_e2e::overload` runs the cases, such as a slow link or a slow reader. This module turns
//! their outcomes into figures for the table of the benchmark, and sets the targets for cman.

use super::{figure::Target, programs::Programs, results::Measured};
use anyhow::Result;
use cman_e2e::{
    cluster::Cluster,
    lab::Lab,
    overload::{self, Case, Outcome},
};
use std::{process::Command, time::Duration};

/// One of the figures of each case; see [`Outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Aspect {
    Losses,
    MessageWait,
    LockWait,
    Rate,
    LinkBusy,
    LinkPayload,
    LinkOverhead,
    Memory,
}

impl Aspect {
    /// Its name in the table, and its unit.
    pub(crate) const fn label(self) -> (&'static str, &'static str) {
        match self {
            Self::Losses => ("lost members, quorum and locks", ""),
            Self::MessageWait => ("longest wait for a message", "ms"),
            Self::LockWait => ("longest wait for a free lock", "ms"),
            Self::Rate => ("rate of the flood", "kB/s"),
            Self::LinkBusy => ("use of the busiest link", "%"),
            Self::LinkPayload => ("payload on the slowest links", "%"),
            Self::LinkOverhead => ("headers and repairs on top", "%"),
            Self::Memory => ("peak memory of a daemon", "MiB"),
        }
    }

    /// Its target in a case.
    pub(crate) const fn target(self, case: Case) -> Option<Target> {
        match (self, case) {
            (Self::Losses, _) => Some(Target::AtMost(0.0)),
            // Long waits are unavoidable in these cases: no message can overtake a large one, and a
            // lost node is noticed only after a timeout.
            (Self::MessageWait | Self::LockWait, Case::LargeMessage | Case::CutOff) => None,
            (Self::MessageWait | Self::LockWait, _) => Some(Target::AtMost(500.0)),
            (Self::Rate | Self::LinkPayload, _) => None,
            (Self::LinkBusy, _) => Some(Target::AtLeast(70.0)),
            // Headers add 13.5 % to the payload, and retransmissions may add a fifth to that sum.
            (Self::LinkOverhead, _) => Some(Target::AtMost(36.0)),
            (Self::Memory, _) => Some(Target::AtMost(190.0)),
        }
    }
}

/// Overloads a new cluster. Returns the figures that exist for this system and case.
pub(super) fn measure(
    measured: Measured,
    case: Case,
    span: Duration,
    programs: &Programs,
) -> Result<Vec<(Aspect, f64)>> {
    let outcome = match measured {
        Measured::Corosync => overload::on_corosync(case, span, &programs.cpg_overload)?,
        _ => on_cman(case, span, programs)?,
    };
    let figures = [
        (Aspect::Losses, Some(outcome.losses as f64)),
        (Aspect::MessageWait, Some(outcome.message_wait_ms)),
        (Aspect::LockWait, outcome.lock_wait_ms),
        (Aspect::Rate, Some(outcome.kilobytes_per_second)),
        (Aspect::LinkBusy, outcome.link.map(|link| link.busy_percent)),
        (Aspect::LinkPayload, outcome.link.map(|link| link.payload_percent)),
        (Aspect::LinkOverhead, outcome.link.map(|link| link.overhead_percent)),
        (Aspect::Memory, Some(outcome.memory_mib)),
    ];
    Ok(figures.into_iter().filter_map(|(aspect, value)| Some((aspect, value?))).collect())
}

fn on_cman(case: Case, span: Duration, programs: &Programs) -> Result<Outcome> {
    let lab = Lab::new(case.nodes())?;
    let mut cluster = Cluster::in_lab(lab, &case.configuration(), &programs.cman)?;
    overload::on_cman(&mut cluster, case, span, |node| {
        let mut command = Command::new(&programs.cpg_overload);
        command.env("LD_LIBRARY_PATH", &programs.libraries).env("CMAN_RUN_DIR", node.run_dir());
        command
    })
}
