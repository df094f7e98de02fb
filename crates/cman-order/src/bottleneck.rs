//! Finds the member that keeps slowing this sender down, so that the operator can be told.
//!
//! Senders go only as fast as the slowest member. If n3 has a slow link, datagrams queue up in
//! front of it, and the round trip to n3 grows while those to the others stay short. A member whose
//! queueing delay stands out like that becomes the *suspect*, and is reported if it stays so.

use crate::waits::Waits;
use cman_types::Instant;
use core::time::Duration;

/// A path with less queueing delay than this is never the bottleneck.
const QUEUEING_MIN: Duration = Duration::from_millis(3);

/// The suspect's queueing delay must be this many times that of any other member. If all look
/// alike, the sender is simply using the network to the full.
const CONTRAST: u32 = 4;

/// A member is named when it has been the bottleneck for this long.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// A suspect is forgotten when it has not stood out for this long.
const INTERRUPTION_MAX: Duration = Duration::from_millis(500);

/// The member with the longest queue, if one stands out.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Bottleneck(Option<Suspect>);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Suspect {
    member: u16,
    /// When the member first stood out, and when it last did.
    since: Instant,
    seen_at: Instant,
}

impl Bottleneck {
    /// Compares the members. Call it when the sender has had to wait for acknowledgements.
    pub(crate) fn observe(&mut self, now: Instant, waits: &Waits) {
        let longest = waits.average_queueing().max_by_key(|(_, queueing)| *queueing);
        let Some((member, longest)) = longest else { return };
        let mut others = waits.average_queueing().filter(|(other, _)| *other != member);
        let is_another_similar = others.any(|(_, queueing)| queueing * CONTRAST > longest);
        if longest < QUEUEING_MIN || is_another_similar {
            return;
        }

        let since = match self.suspect(now) {
            Some(suspect) if suspect.member == member => suspect.since,
            _ => now,
        };
        self.0 = Some(Suspect { member, since, seen_at: now });
    }

    /// The member that has been the bottleneck for a while, and still is.
    pub(crate) fn member(&self, now: Instant) -> Option<u16> {
        let suspect = self.suspect(now)?;
        let has_lasted = suspect.seen_at - suspect.since >= REPORT_AFTER;
        if has_lasted { Some(suspect.member) } else { None }
    }

    fn suspect(&self, now: Instant) -> Option<Suspect> {
        self.0.filter(|suspect| now - suspect.seen_at <= INTERRUPTION_MAX)
    }
}
