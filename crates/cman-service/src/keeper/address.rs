//! When the node that runs a service renews its IP addresses, and announces them to the neighbours
//! with a gratuitous ARP request or a neighbour advertisement.

use super::Action;
use cman_types::Instant;
use core::time::Duration;

/// An address is added with a lifetime of 2 s, so that the kernel removes it if the *keeper*, the
/// program that runs the services, dies. The keeper therefore has to renew it continually (KP-02).
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The times at which a new address is announced. The neighbours may miss a single announcement
/// (KP-03).
const ANNOUNCEMENTS_MS: [u64; 5] = [0, 100, 200, 1000, 2500];
/// How often the announcement is repeated afterwards. Another machine may have claimed the address
/// for a while, and the neighbours would otherwise keep sending to it until their cache expires.
const REMINDER_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct AddressTimers {
    renew_at: Instant,
    announced_from: Instant,
    announcements_sent: usize,
    remind_at: Instant,
}

impl AddressTimers {
    /// Addresses that are to be added and announced now.
    pub(super) const fn new(now: Instant) -> Self {
        Self { renew_at: now, announced_from: now, announcements_sent: 0, remind_at: now }
    }

    pub(super) fn next_announcement(&self) -> Instant {
        match ANNOUNCEMENTS_MS.get(self.announcements_sent) {
            Some(&after) => self.announced_from + Duration::from_millis(after),
            None => self.remind_at,
        }
    }

    pub(super) fn advance(&mut self, now: Instant, actions: &mut Vec<Action>) {
        if now >= self.renew_at {
            self.renew_at = now + RENEWAL_INTERVAL;
            actions.push(Action::PutAddress);
        }
        if now >= self.next_announcement() {
            self.announcements_sent = self.announcements_sent.saturating_add(1);
            self.remind_at = now + REMINDER_INTERVAL;
            actions.push(Action::Announce);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The periodic announcements count from the last one of the burst (KP-03).
    #[test]
    fn an_address_is_announced_in_a_burst_and_then_every_five_seconds() {
        let mut timers = AddressTimers::new(Instant::ZERO);
        let mut announced_at_ms = Vec::new();

        for ms in (0..20_000).step_by(100) {
            let mut actions = Vec::new();
            timers.advance(Instant::ZERO + Duration::from_millis(ms), &mut actions);
            if actions.contains(&Action::Announce) {
                announced_at_ms.push(ms);
            }
        }

        assert_eq!(announced_at_ms, [0, 100, 200, 1000, 2500, 7500, 12_500, 17_500]);
    }
}
