//! Tracks missing order records and requests them. R-51o, R-52o.

use crate::{
    backoff::{Backoff, Schedule},
    peers::Peers,
    store::Store,
    waits::Waits,
};
use cman_types::{Instant, Prng};
use core::time::Duration;

/// The requests for order records of one member. The coordinator needs none, as it creates the
/// records.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RecordRequests {
    /// The member to ask first: the sender of the last new records.
    helper: u16,
    /// The member that was asked last.
    last_helper: u16,
    /// Runs while records are missing in front of known ones.
    gap: Backoff,
    /// Runs while this node holds units without a record.
    unordered: Backoff,
    /// How many requests were sent since the last new records.
    tries: u32,
}

impl RecordRequests {
    pub(crate) fn new(coordinator: u16, longest: Duration) -> Self {
        Self {
            helper: coordinator,
            last_helper: coordinator,
            gap: Backoff::new(longest),
            unordered: Backoff::new(longest),
            tries: 0,
        }
    }

    /// Records that new records arrived from member `from`.
    pub(crate) fn on_records(&mut self, from: u16) {
        self.helper = from;
        self.gap.stop();
        self.unordered.stop();
        self.tries = 0;
    }

    /// The member to ask now, and the range of sequence numbers.
    pub(crate) fn wanted(
        &mut self,
        now: Instant,
        store: &Store,
        peers: &Peers,
        prng: &mut Prng,
        waits: &Waits,
    ) -> Option<(u16, (u64, u64))> {
        let missing_to = store.records().missing_to();
        if store.has_unordered() && missing_to.is_none() {
            self.unordered.start(now, || waits.order(now));
        } else {
            self.unordered.stop();
        }
        let first = store.records().end() + 1;
        let last = match missing_to {
            Some(last) => {
                // The wait after the first request is two steps.
                let step = || waits.response(self.helper) / 2;
                self.gap.start(now, || Schedule { first: waits.reorder(), step: step() });
                self.gap.is_due(now).then_some(last)?
            }
            None => {
                self.gap.stop();
                self.unordered.is_due(now).then_some(u64::MAX)?
            }
        };
        if self.tries > 0 && self.helper == self.last_helper {
            self.helper = peers.instead_of(self.last_helper, self.tries, prng);
        }
        self.tries = self.tries.saturating_add(1);
        self.last_helper = peers.or_another(self.helper, prng);
        Some((self.last_helper, (first, last)))
    }

    /// When [`Self::wanted`] has something to do.
    pub(crate) fn due(&self) -> Instant {
        // The request for a gap also returns the records of unordered units.
        if self.gap.due() < Instant::FAR { self.gap.due() } else { self.unordered.due() }
    }
}
