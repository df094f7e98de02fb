//! Limits the rate at which a node repeats the gratuitous ARP announcements for the IP addresses of
//! its services (KP-03).
//!
//! A switch with ARP inspection shuts down a port that sends too many ARP requests: Cisco's default
//! is 15 a second. So all services of a node share one queue.

use cman_config::ServiceAddress;
use cman_types::Instant;
use core::time::Duration;
use std::collections::VecDeque;

/// The time between two announcements. It leaves room for the ARP requests of the kernel and of the
/// daemon.
const PAUSE: Duration = Duration::from_millis(300);

/// The addresses that are waiting to be announced again.
#[derive(Debug, Default)]
pub struct Repetitions {
    queue: VecDeque<ServiceAddress>,
    next_at: Instant,
}

impl Repetitions {
    /// Queues an address. One that is already waiting keeps its place.
    pub fn add(&mut self, address: &ServiceAddress) {
        if !self.queue.contains(address) {
            self.queue.push_back(address.clone());
        }
    }

    /// Forgets an address that has left this node.
    pub fn remove(&mut self, address: &ServiceAddress) {
        self.queue.retain(|waiting| waiting != address);
    }

    /// The address to announce now, if any.
    pub fn take_due(&mut self, now: Instant) -> Option<ServiceAddress> {
        if now < self.next_at {
            return None;
        }
        let address = self.queue.pop_front()?;
        self.next_at = now + PAUSE;
        Some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All addresses are queued again every 10 ms, but each is announced once, in order (KP-03).
    #[test]
    fn many_addresses_take_turns_at_a_fixed_rate() {
        let address =
            |host| ServiceAddress { ip: [10, 0, 0, host].into(), prefix: None, interface: None };
        let addresses: Vec<_> = (1..=20).map(address).collect();
        let mut repetitions = Repetitions::default();

        // Six seconds are just enough for 20 announcements, however often they are queued.
        let mut sent = Vec::new();
        for ms in (0..6000).step_by(10) {
            for address in &addresses {
                repetitions.add(address);
            }
            sent.extend(repetitions.take_due(Instant::ZERO + Duration::from_millis(ms)));
        }
        assert_eq!(sent, addresses);
    }
}
