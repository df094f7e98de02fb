//! The simulated network. It can lose, duplicate and delay frames, and paths in it can be cut.

use crate::{US, random::Random};
use cman_types::Instant;
use cman_wire::frame::Frame;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The most that is added to the delay of an ordinary frame.
const JITTER: Duration = Duration::from_micros(20);

/// The most that is added to the delay of a late frame.
const LATE_JITTER: Duration = Duration::from_millis(30);

/// A frame on its way between two nodes.
pub(crate) struct Flight {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) frame: Frame,
}

pub(crate) struct Net {
    /// The frames by their time of arrival. A serial number keeps equal times apart.
    flights: BTreeMap<(Instant, u64), Flight>,
    last_serial: u64,
    pub(crate) loss_percent: u64,
    pub(crate) duplicate_percent: u64,
    /// The share of frames that are late, so that others overtake them.
    pub(crate) late_percent: u64,
    pub(crate) delay: Duration,
    /// The paths (from, to) on which nothing arrives. The opposite direction is not affected.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
}

impl Net {
    pub(crate) fn new() -> Self {
        Self {
            flights: BTreeMap::new(),
            last_serial: 0,
            loss_percent: 0,
            duplicate_percent: 0,
            late_percent: 0,
            delay: 200 * US,
            cuts: BTreeSet::new(),
        }
    }

    pub(crate) fn send(&mut self, now: Instant, random: &mut Random, flight: Flight) {
        if self.cuts.contains(&(flight.from, flight.to)) || random.percent(self.loss_percent) {
            return;
        }
        if random.percent(self.duplicate_percent) {
            let Flight { from, to, ref frame } = flight;
            self.put(now, random, Flight { from, to, frame: frame.clone() });
        }
        self.put(now, random, flight);
    }

    fn put(&mut self, now: Instant, random: &mut Random, flight: Flight) {
        let jitter = if random.percent(self.late_percent) { LATE_JITTER } else { JITTER };
        let arrives_at = now + self.delay + random.up_to(jitter);
        self.last_serial += 1;
        self.flights.insert((arrives_at, self.last_serial), flight);
    }

    /// When the next frame arrives.
    pub(crate) fn due(&self) -> Instant {
        self.flights.first_key_value().map_or(Instant::FAR, |((at, _), _)| *at)
    }

    /// The next frame that has arrived.
    pub(crate) fn arrived(&mut self, now: Instant) -> Option<Flight> {
        let first = self.flights.first_entry().filter(|entry| entry.key().0 <= now)?;
        Some(first.remove())
    }
}
