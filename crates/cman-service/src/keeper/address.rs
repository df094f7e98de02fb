//! When the addresses of a holder are renewed and announced.

use super::Action;
use cman_types::Instant;
use core::time::Duration;

/// An address is added with a lifetime of 2 s, so that the kernel removes it if the keeper dies.
/// The keeper therefore has to renew it continually (KP-02).
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// When the neighbours are told about a new address. They may miss a single announcement (KP-03).
const ANNOUNCEMENTS_MS: [u64; 5] = [0, 100, 200, 1000, 2500];

#[derive(Debug)]
pub(super) struct AddressTimers {
    renew_at: Instant,
    announced_from: Instant,
    announcements_sent: usize,
}

impl AddressTimers {
    /// Addresses that are to be added and announced now.
    pub(super) const fn new(now: Instant) -> Self {
        Self { renew_at: now, announced_from: now, announcements_sent: 0 }
    }

    pub(super) fn next_announcement(&self) -> Option<Instant> {
        let after = ANNOUNCEMENTS_MS.get(self.announcements_sent)?;
        Some(self.announced_from + Duration::from_millis(*after))
    }

    pub(super) fn advance(&mut self, now: Instant, actions: &mut Vec<Action>) {
        if now >= self.renew_at {
            self.renew_at = now + RENEWAL_INTERVAL;
            actions.push(Action::PutAddress);
        }
        if self.next_announcement().is_some_and(|at| now >= at) {
            self.announcements_sent += 1;
            actions.push(Action::Announce);
        }
    }
}
