//! The latest events, for `cman_tool history` and others.

use bytes::Bytes;
use std::collections::VecDeque;

const EVENTS_MAX: usize = 1000;
/// The limit for all events together. Their memory is locked, and a view event of a thousand nodes
/// is long.
const BYTES_MAX: usize = 1 << 20;

/// Encoded events, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentEvents {
    /// Each with whether it is about a service.
    frames: VecDeque<(Bytes, bool)>,
    bytes: usize,
}

impl RecentEvents {
    /// Adds an event. The oldest ones are removed if there are too many. A service that keeps
    /// crashing must not displace the fencings, so services get at most half of a full history.
    pub(crate) fn push(&mut self, frame: Bytes, is_of_service: bool) {
        self.bytes += frame.len();
        self.frames.push_back((frame, is_of_service));
        while self.frames.len() > EVENTS_MAX || self.bytes > BYTES_MAX {
            let mut of_services = self.frames.iter().enumerate().filter(|(_, frame)| frame.1);
            let first = of_services.next().filter(|_| of_services.count() >= EVENTS_MAX / 2);
            let index = first.map_or(0, |(index, _)| index);
            let Some((oldest, _)) = self.frames.remove(index) else { return };
            self.bytes -= oldest.len();
        }
    }

    /// All stored events, oldest first.
    pub(crate) fn frames(&self) -> Vec<Bytes> {
        self.frames.iter().map(|(frame, _)| frame.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(events: &RecentEvents) -> (usize, usize) {
        (events.frames().len(), events.frames().iter().map(Bytes::len).sum())
    }

    #[test]
    fn latest_thousand_events_are_kept_in_order() {
        let mut events = RecentEvents::default();
        for number in 0_u32..1500 {
            events.push(number.to_le_bytes().to_vec().into(), false);
        }
        assert_eq!(kept(&events), (1000, 4000));
        assert_eq!(events.frames()[0], 500_u32.to_le_bytes().as_slice());
        assert_eq!(events.frames()[999], 1499_u32.to_le_bytes().as_slice());
    }

    #[test]
    fn a_service_that_keeps_crashing_displaces_no_fencing() {
        let mut events = RecentEvents::default();
        events.push(Bytes::from_static(b"fenced"), false);
        (0..3000).for_each(|_| events.push(Bytes::from_static(b"crash"), true));
        assert_eq!((events.frames().len(), &*events.frames()[0]), (1000, &b"fenced"[..]));
    }

    #[test]
    fn long_events_stay_within_the_memory_limit() {
        let mut events = RecentEvents::default();
        let long = Bytes::from(vec![7; 300 << 10]);
        (0..5).for_each(|_| events.push(long.clone(), false));
        assert_eq!(kept(&events), (3, 900 << 10));
        events.push(Bytes::from_static(b"short"), false);
        assert_eq!(kept(&events).0, 4);
        events.push(Bytes::from(vec![7; BYTES_MAX]), false);
        assert_eq!(kept(&events), (1, BYTES_MAX));
    }
}
