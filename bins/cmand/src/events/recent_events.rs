//! Keeps the latest events of the cluster in memory, within limits on their number and their size.
//! Commands such as `cman_tool history` show them.

use bytes::Bytes;
use cman_ipc::{Event, event::JobChange};
use std::collections::{BTreeMap, VecDeque};

const EVENTS_MAX: usize = 1000;
/// The starts and ends of jobs have this much room of their own, so that they displace nothing
/// else.
const RUN_EVENTS_MAX: usize = 400;
/// The limit for all events together. The daemon's memory is locked in RAM, and an event that lists
/// a thousand members is long.
const BYTES_MAX: usize = 1 << 20;

/// With which other events an event competes for room.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Cluster,
    /// A service or a job has changed or failed. One that keeps failing must not displace the
    /// events about fencing, so these get at most half of a full history.
    Work,
    /// The job with this name has started or ended.
    Run(String),
}

impl Kind {
    pub(crate) fn of(event: &Event) -> Self {
        match event {
            Event::Job(job) if job.change != JobChange::Lost => Self::Run(job.name.clone()),
            Event::Job(_) | Event::Service(_) | Event::Interruption(_) => Self::Work,
            _ => Self::Cluster,
        }
    }
}

/// Encoded events, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentEvents {
    frames: VecDeque<(Bytes, Kind)>,
    bytes: usize,
}

impl RecentEvents {
    /// Adds an event. Older ones are removed if there are too many.
    pub(crate) fn push(&mut self, frame: Bytes, kind: Kind) {
        self.bytes += frame.len();
        self.frames.push_back((frame, kind));
        while let Some((removed, _)) =
            self.index_to_remove().and_then(|index| self.frames.remove(index))
        {
            self.bytes -= removed.len();
        }
    }

    fn index_to_remove(&self) -> Option<usize> {
        let kinds = || self.frames.iter().map(|(_, kind)| kind);
        let mut runs = BTreeMap::<&str, usize>::new();
        for kind in kinds() {
            if let Kind::Run(name) = kind {
                *runs.entry(name).or_default() += 1;
            }
        }
        let run_count: usize = runs.values().sum();

        if run_count > RUN_EVENTS_MAX {
            // A job that runs every minute must not displace one that runs every night.
            let most = runs.values().max()?;
            kinds().position(|kind| matches!(kind, Kind::Run(name) if runs[name.as_str()] == *most))
        } else if self.frames.len() - run_count <= EVENTS_MAX && self.bytes <= BYTES_MAX {
            None
        } else if kinds().filter(|kind| **kind == Kind::Work).count() > EVENTS_MAX / 2 {
            kinds().position(|kind| *kind == Kind::Work)
        } else {
            Some(kinds().position(|kind| !matches!(kind, Kind::Run(_))).unwrap_or(0))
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

    const OF_SERVICE: Kind = Kind::Work;
    const OF_CLUSTER: Kind = Kind::Cluster;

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

    #[test]
    fn a_frequent_job_displaces_neither_a_failover_nor_a_rare_job() {
        let mut events = RecentEvents::default();
        events.push(Bytes::from_static(b"failover"), OF_SERVICE);
        events.push(Bytes::from_static(b"nightly"), Kind::Run("backup".into()));

        for _ in 0..2 * EVENTS_MAX {
            events.push(Bytes::from_static(b"often"), Kind::Run("poll".into()));
        }

        let kept = events.frames();
        assert_eq!(kept[..2], [&b"failover"[..], b"nightly"]);
        assert_eq!(kept.len(), 1 + RUN_EVENTS_MAX);
    }
}
