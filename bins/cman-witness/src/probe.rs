//! Writes as a takeover would (W-09). Records are rare, so a store that takes none would otherwise
//! go unnoticed until one is needed.

use crate::store::{Store, random_name};
use cman_io::clock;
use cman_types::{Instant, NodeId};
use cman_witness_log::{Problem, ProblemKind};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(60);
/// The interval if the keys may not delete, so that each probe leaves an object behind.
const INTERVAL_WITHOUT_DELETION: Duration = Duration::from_secs(600);
/// One failed probe may be a lost answer. So many in a row are a problem.
const FAILURES_MIN: u32 = 3;
/// The periods between two probes from then on.
const FAILING_POLLS: u32 = 10;
/// A probe hangs after so many periods. All its requests to a bucket have timed out by then.
const HANGING_POLLS: u32 = 15;
/// As long as a record: a full disk may still take an empty object.
pub(crate) const CONTENT: &[u8] = &[b'.'; 200];

/// What one probe has found.
pub(crate) struct Outcome {
    pub(crate) failure: Option<Problem>,
    pub(crate) warning: Option<Problem>,
    is_deleted: bool,
    mark: Option<u64>,
}

/// Blocks as the store does. `marks` are those that the other members have reported.
pub(crate) fn run(store: &dyn Store, poll: Duration, marks: &[(NodeId, u64)]) -> Outcome {
    let (failure, is_deleted) = match random_name().map(|it| format!("probe-{it}")) {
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
        let error = created.and(found).err();
        return Err(no_writes(error.as_ref().map_or("a new object is missing", |it| &it.text)));
    }
    // Keys that may only create get an error here, which is as good as a refusal.
    if store.create_sample(name, CONTENT) == Ok(true) {
        return Err(ProblemKind::NotExclusive.with(
            "has let an existing object be created again, so two nodes could both get its vote; \
             run `cman witness remove`",
        ));
    }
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
            0 if self.is_unshared() => poll * FAILING_POLLS,
            0 if outcome.is_deleted => INTERVAL,
            0 => INTERVAL_WITHOUT_DELETION,
            1..FAILURES_MIN => poll,
            _ => poll * FAILING_POLLS,
        };
        self.running_since.is_none()
            && self.last.as_ref().is_none_or(|(it, at)| now >= *at + pause(it))
    }

    /// Whether the last probe has missed the mark of a member. Only a further one can end that.
    pub(crate) fn is_unshared(&self) -> bool {
        let warning = self.last.as_ref().and_then(|(outcome, _)| outcome.warning.as_ref());
        warning.is_some_and(|it| it.kind == ProblemKind::NotExclusive)
    }

    /// Whether the last probe has shown that this node can write a record.
    pub(crate) fn can_write(&self) -> bool {
        let is_harmless = |problem: &Problem| !problem.kind.prevents_takeover();
        self.last.as_ref().is_some_and(|(outcome, _)| {
            outcome.failure.iter().chain(&outcome.warning).all(is_harmless)
        })
    }

    /// What the last probe has left on a disk.
    pub(crate) fn mark(&self) -> Option<u64> {
        self.last.as_ref()?.0.mark
    }

    pub(crate) const fn on_start(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    pub(crate) fn on_outcome(&mut self, now: Instant, outcome: Outcome) {
        self.failures = if outcome.failure.is_some() { self.failures.saturating_add(1) } else { 0 };
        (self.running_since, self.last) = (None, Some((outcome, now)));
    }

    /// The text lacks its subject, which is the store.
    pub(crate) fn problem(&self, now: Instant, poll: Duration) -> Option<Problem> {
        if self.running_since.is_some_and(|at| now >= at + poll * HANGING_POLLS) {
            return Some(no_writes("a write hangs"));
        }
        let (Outcome { failure, warning, .. }, _) = self.last.as_ref()?;
        failure.as_ref().filter(|_| self.failures >= FAILURES_MIN).or(warning.as_ref()).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_hangs_or_fails_repeatedly_is_a_problem() {
        let (mut probes, now, poll) = (Probes::default(), Instant::ZERO, Duration::from_secs(1));
        probes.on_start(now);
        assert!(!probes.is_due(now + INTERVAL, poll));
        assert_eq!(probes.problem(now + INTERVAL, poll), Some(no_writes("a write hangs")));
        for _ in 0..FAILURES_MIN {
            assert_eq!(probes.problem(now, poll), None);
            let failure = Some(no_writes("full"));
            probes
                .on_outcome(now, Outcome { failure, warning: None, is_deleted: true, mark: None });
        }
        assert_eq!(probes.problem(now, poll), Some(no_writes("full")));
    }
}
