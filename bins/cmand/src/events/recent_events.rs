//! Keeps the latest events of the cluster in memory, within limits on their number and their size.
//! Commands such as `cman_tool history` show them.

use bytes::Bytes;
use std::collections::VecDeque;

const EVENTS_MAX: usize = 1000;
/// The limit for all events together. The daemon's memory is locked in RAM, and an event that lists
/// a thousand members is long.
const BYTES_MAX: usize = 1 << 20;

/// Encoded events, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentEvents {
    /// Each event, and whether it is about a service.
    frames: VecDeque<(Bytes, bool)>,
    bytes: usize,
}

impl RecentEvents {
    /// Adds an event. The oldest ones are removed if there are too many. A service that keeps
    /// crashing must not displace the events about fencing, so events about services get at most
    /// half of a full history.
    pub(crate) fn push(&mut self, frame: Bytes, is_of_service: bool) {
        self.bytes += frame.len();
        self.frames.push_back((frame, is_of_service));
        while self.frames.len() > EVENTS_MAX || self.bytes > BYTES_MAX {
            let Some((removed, _)) = self.frames.remove(self.index_to_remove()) else { return };
            self.bytes -= removed.len();
        }
    }

    /// The oldest event about a service if services have more than their half, or else the oldest
    /// event of all.
    fn index_to_remove(&self) -> usize {
        let service_events = self.frames.iter().filter(|(_, is_of_service)| *is_of_service);
        if service_events.count() <= EVENTS_MAX / 2 {
            return 0;
        }
        self.frames.iter().position(|(_, is_of_service)| *is_of_service).unwrap_or(0)
    }

    /// All stored events, oldest first.
    pub(crate) fn frames(&self) -> Vec<Bytes> {
        self.frames.iter().map(|(frame, _)| frame.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_SERVICE: bool = true;
    const OF_CLUSTER: bool = false;

    /// The number of events, and their total size.
    fn kept(events: &RecentEvents) -> (usize, usize) {
        (events.frames().len(), events.frames().iter().map(Bytes::len).sum())
    }

    #[test]
    fn latest_thousand_events_are_kept_in_order() {
        let mut events = RecentEvents::default();
        for number in 0_u32..1500 {
            events.push(number.to_le_bytes().to_vec().into(), OF_CLUSTER);
        }
        assert_eq!(kept(&events), (1000, 4000));
        assert_eq!(events.frames()[0], 500_u32.to_le_bytes().as_slice());
        assert_eq!(events.frames()[999], 1499_u32.to_le_bytes().as_slice());
    }

    #[test]
    fn a_service_that_keeps_crashing_displaces_no_fencing() {
        let mut events = RecentEvents::default();
        events.push(Bytes::from_static(b"fenced"), OF_CLUSTER);
        for _ in 0..3000 {
            events.push(Bytes::from_static(b"crash"), OF_SERVICE);
        }
        assert_eq!((events.frames().len(), &*events.frames()[0]), (1000, &b"fenced"[..]));
    }

    #[test]
    fn long_events_stay_within_the_memory_limit() {
        let mut events = RecentEvents::default();
        // Three events of 300 KiB fit into the limit of 1 MiB.
        let long = Bytes::from(vec![7; 300 << 10]);
        for _ in 0..5 {
            events.push(long.clone(), OF_CLUSTER);
        }
        assert_eq!(kept(&events), (3, 900 << 10));

        events.push(Bytes::from_static(b"short"), OF_CLUSTER);
        assert_eq!(kept(&events).0, 4);

        events.push(Bytes::from(vec![7; BYTES_MAX]), OF_CLUSTER);
        assert_eq!(kept(&events), (1, BYTES_MAX));
    }
}
