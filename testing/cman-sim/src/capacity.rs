//! Cables with a limited rate. Each host has one cable to a switch, with a finite queue at either
//! end. All of a host's traffic shares the cable, so a full queue also drops heartbeats.

use core::time::Duration;

use crate::clock::{Real, nanos};

/// The headers of Ethernet, IP and UDP.
const HEADER_BYTES: u64 = 42;

/// How long one byte takes at 1 Mbit/s.
const NANOS_PER_BYTE_AT_ONE_MEGABIT: u64 = 8_000;

/// What a cable can carry in each direction.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The rate in Mbit/s.
    pub megabits: u64,
    /// How long a datagram may wait. One that would wait longer is dropped.
    pub queue: Duration,
}

/// The cable between a host and the switch.
#[derive(Clone, Debug)]
pub struct Cable {
    /// From the host to the switch. A multicast passes here only once.
    pub outgoing: Direction,
    /// From the switch to the host.
    pub incoming: Direction,
}

/// One direction of a cable, with its drop-tail queue.
#[derive(Clone, Debug)]
pub struct Direction {
    capacity: Capacity,
    /// The simulated time, in nanoseconds, at which the last queued datagram has been transmitted.
    busy_until: Real,
    /// The bytes that were not dropped, including headers.
    pub carried_bytes: u64,
}

impl Cable {
    /// An idle cable.
    #[must_use]
    pub fn new(capacity: Capacity) -> Self {
        let idle = Direction { capacity, busy_until: 0, carried_bytes: 0 };
        Self { outgoing: idle.clone(), incoming: idle }
    }
}

impl Direction {
    /// Queues a datagram. Returns when it reaches the other end, or `None` if the queue is full.
    pub fn carry(&mut self, now: Real, payload_bytes: usize) -> Option<Real> {
        let bytes = payload_bytes as u64 + HEADER_BYTES;
        let transmission_time = bytes * NANOS_PER_BYTE_AT_ONE_MEGABIT / self.capacity.megabits;
        let arrival = self.busy_until.max(now) + transmission_time;
        if arrival - now > nanos(self.capacity.queue) {
            return None;
        }

        self.busy_until = arrival;
        self.carried_bytes += bytes;
        Some(arrival)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_wait_for_each_other_until_the_queue_is_full() {
        const MS: u64 = 1_000_000;
        let mut cable = Cable::new(Capacity { megabits: 8, queue: Duration::from_millis(2) });

        // With its headers each datagram has 1000 bytes, which take 1 ms at this rate.
        let arrivals = [0, 0, 0, MS].map(|now| cable.outgoing.carry(now, 958));

        // The third would arrive after 3 ms, but the queue allows only 2 ms.
        assert_eq!(arrivals, [Some(MS), Some(2 * MS), None, Some(3 * MS)]);
        assert_eq!(cable.outgoing.carried_bytes, 3000);
    }
}
