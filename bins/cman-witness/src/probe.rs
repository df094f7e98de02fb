//! Tests regularly that the witness's store still accepts writes (W-09).
//!
//! The witness is a log on shared storage, and a node takes over from its partner by appending a
//! record to it. That is rare, so a store that has become full or read-only would go unnoticed
//! until the worst moment. A *probe* therefore creates an object as a takeover would, reads it,
//! checks that it cannot be created twice, and deletes it.
//!
//! On a shared disk, a probe also checks that all nodes see the same disk. Each node reports a
//! *mark*, the number of its latest test write, and the others look for that mark on the disk
//! (DW-10).
//!
//! Several times below are multiples of `poll`, the witness's configured poll period.

use crate::store::{Store, random_name};
use cman_io::clock;
use cman_types::{Instant, NodeId};
use cman_witness_log::{Problem, ProblemKind};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(60);
/// The interval if the access keys do not permit deletion, so that each probe leaves an object
/// behind.
const INTERVAL_WITHOUT_DELETION: Duration = Duration::from_secs(600);
/// One failed probe may be a lost answer. This many in a row are a problem.
const FAILURES_MIN: u32 = 3;
/// While such a problem lasts, probes are this many poll periods apart.
const FAILING_POLLS: u32 = 10;
/// A probe counts as hanging after this many poll periods. All its requests to a bucket have timed
/// out by then.
const HANGING_POLLS: u32 = 15;
/// What a probe writes. It is as long as a record, because a full disk may still accept an empty
/// object.
pub(crate) const CONTENT: &[u8] = &[b'.'; 200];

/// What one probe has found.
pub(crate) struct Outcome {
    /// Why the test write has failed.
    pub(crate) failure: Option<Problem>,
    /// A problem that the store reports apart from the write, such as keys that expire soon.
    pub(crate) warning: Option<Problem>,
    is_deleted: bool,
    mark: Option<u64>,
}

/// Runs one probe, which blocks for as long as the store takes. `marks` are the marks that the
/// other members have reported.
pub(crate) fn run(store: &dyn Store, poll: Duration, marks: &[(NodeId, u64)]) -> Outcome {
    // If no name could be chosen, no object is left behind, which counts as deleted.
    let (failure, is_deleted) = match random_name().map(|random| format!("probe-{random}")) {
        Ok(name) => (write(store, &name, poll).err(), store.discard(&name)),
        Err(error) => (Some(error), true),
    };
    let mark = store.compare_marks(marks).unwrap_or_default();
    Outcome { failure, warning: store.warning(), is_deleted, mark }
}

fn write(store: &dyn Store, name: &str, poll: Duration) -> Result<(), Problem> {
    let start = clock::now();
    let created = store.create_sample(name, CONTENT);
    let took = clock::now().since(start);

    // As for a record, an error does not matter if the object is there afterwards.
    let found = store.has_sample(name, CONTENT);
    if found != Ok(true) {
        // Report the error of the creation, or else that of the read.
        let error = created.and(found).err();
        return Err(no_writes(
            error.as_ref().map_or("a new object is missing", |error| &error.text),
        ));
    }

    // The store must refuse to create the object again. Keys that may only create objects get an
    // error here, which is as good as a refusal.
    if store.create_sample(name, CONTENT) == Ok(true) {
        return Err(ProblemKind::NotExclusive.with(
            "has let an existing object be created again, so two nodes could both get its vote; \
             run `cman witness remove`",
        ));
    }
    // A vote lasts two poll periods, so such a write would use up most of it.
    if took > poll * 3 / 2 {
        return Err(ProblemKind::Slow.with(
            "is slow to write, so a takeover may interrupt quorum; raise `poll` in cluster.conf",
        ));
    }
    Ok(())
}

fn no_writes(why: &str) -> Problem {
    ProblemKind::NoWrites.with(format!("does not accept writes, so no node could take over: {why}"))
}

/// When to probe, and what the probes have shown.
#[derive(Default)]
pub(crate) struct Probes {
    running_since: Option<Instant>,
    /// The last outcome, and when it came.
    last: Option<(Outcome, Instant)>,
    /// How many probes in a row have failed.
    failures: u32,
}

impl Probes {
    pub(crate) fn is_due(&self, now: Instant, poll: Duration) -> bool {
        let pause = |outcome: &Outcome| match self.failures {
            // The log is blocked until the mark is found, so look for it again soon.
            0 if self.is_mark_missing() => poll * FAILING_POLLS,
            0 if outcome.is_deleted => INTERVAL,
            0 => INTERVAL_WITHOUT_DELETION,
            // Find out quickly whether the failure lasts.
            1..FAILURES_MIN => poll,
            _ => poll * FAILING_POLLS,
        };
        self.running_since.is_none()
            && self
                .last
                .as_ref()
                .is_none_or(|(outcome, ended_at)| now >= *ended_at + pause(outcome))
    }

    /// Whether the last probe did not find the mark of a member on the disk. The disk then refuses
    /// all access to the log, until a later probe finds the mark.
    pub(crate) fn is_mark_missing(&self) -> bool {
        let warning = self.last.as_ref().and_then(|(outcome, _)| outcome.warning.as_ref());
        warning.is_some_and(|warning| warning.kind == ProblemKind::NotExclusive)
    }

    /// Whether the last probe has shown that this node can write a record.
    pub(crate) fn can_write(&self) -> bool {
        let is_harmless = |problem: &Problem| !problem.kind.prevents_takeover();
        self.last.as_ref().is_some_and(|(outcome, _)| {
            outcome.failure.iter().chain(&outcome.warning).all(is_harmless)
        })
    }

    /// The mark of this node, as of the last probe. Only a disk has one.
    pub(crate) fn mark(&self) -> Option<u64> {
        self.last.as_ref()?.0.mark
    }

    pub(crate) const fn on_start(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    pub(crate) fn on_outcome(&mut self, now: Instant, outcome: Outcome) {
        self.failures = if outcome.failure.is_some() { self.failures.saturating_add(1) } else { 0 };
        self.running_since = None;
        self.last = Some((outcome, now));
    }

    /// The problem that the probes have revealed. The caller puts the URL of the store in front of
    /// its text.
    pub(crate) fn problem(&self, now: Instant, poll: Duration) -> Option<Problem> {
        if self.running_since.is_some_and(|at| now >= at + poll * HANGING_POLLS) {
            return Some(no_writes("a write hangs"));
        }
        let (Outcome { failure, warning, .. }, _) = self.last.as_ref()?;
        if self.failures >= FAILURES_MIN { failure.clone() } else { warning.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_hangs_or_fails_repeatedly_is_a_problem() {
        let mut probes = Probes::default();
        let now = Instant::ZERO;
        let poll = Duration::from_secs(1);

        // A probe that hangs is reported, and no second one starts beside it.
        probes.on_start(now);
        assert!(!probes.is_due(now + INTERVAL, poll));
        assert_eq!(probes.problem(now + INTERVAL, poll), Some(no_writes("a write hangs")));

        // Failed probes are reported only after several in a row.
        for _ in 0..FAILURES_MIN {
            assert_eq!(probes.problem(now, poll), None);
            let failure = Some(no_writes("full"));
            probes
                .on_outcome(now, Outcome { failure, warning: None, is_deleted: true, mark: None });
        }
        assert_eq!(probes.problem(now, poll), Some(no_writes("full")));
    }
}
