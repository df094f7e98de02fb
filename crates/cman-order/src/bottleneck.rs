//! Finds the member that keeps slowing this sender down, so that the operator can be told.

use crate::waits::Waits;
use cman_types::Instant;
use core::time::Duration;

/// The queueing delay from which a path can be the bottleneck.
const QUEUEING_MIN: Duration = Duration::from_millis(3);

/// Its queue must be this many times as long as that of any other path. If all paths look alike,
/// the sender is simply using the network to the full.
const CONTRAST: u32 = 4;

/// A member is named when it has been the bottleneck for this long.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// A longer interruption ends the suspicion.
const INTERRUPTION_MAX: Duration = Duration::from_millis(500);

/// The member with the longest queue, if one stands out.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Bottleneck(Option<Suspect>);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Suspect {
    member: u16,
    since: Instant,
    seen_at: Instant,
}

impl Bottleneck {
    /// Compares the paths after the sender has had to wait for its window.
    pub(crate) fn observe(&mut self, now: Instant, waits: &Waits) {
        let longest = waits.average_queueing().max_by_key(|(_, queueing)| *queueing);
        let Some((member, longest)) = longest else { return };
        let mut others = waits.average_queueing().filter(|(other, _)| *other != member);
        if longest < QUEUEING_MIN || others.any(|(_, queueing)| queueing * CONTRAST > longest) {
            return;
        }
        let same = self.suspect(now).filter(|suspect| suspect.member == member);
        let since = same.map_or(now, |suspect| suspect.since);
        self.0 = Some(Suspect { member, since, seen_at: now });
    }

    /// The member that has been the bottleneck for a while, and still is.
    pub(crate) fn member(&self, now: Instant) -> Option<u16> {
        let suspect = self.suspect(now)?;
        (suspect.seen_at - suspect.since >= REPORT_AFTER).then_some(suspect.member)
    }

    fn suspect(&self, now: Instant) -> Option<Suspect> {
        self.0.filter(|suspect| now - suspect.seen_at <= INTERRUPTION_MAX)
    }
}
