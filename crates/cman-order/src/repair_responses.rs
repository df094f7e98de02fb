//! Responses to repair requests, limited in rate. R-51o.

use crate::{
    store::Store,
    stream_limits::{
        MULTICAST_REPAIR_PERIOD, MULTICAST_REPAIR_REQUESTS, RESPONSE_FRAMES_MAX, RESPONSE_PERIOD,
        RESPONSE_UNITS_MAX,
    },
};
use cman_types::Instant;
use cman_wire::frame::Run;
use std::collections::BTreeMap;

/// Most units for which requests are counted.
const REQUEST_COUNTS_MAX: usize = 4096;

/// Limits the responses to each member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RepairResponses {
    usage: Vec<Usage>,
    /// For each unit: when the first request came, and how many followed.
    request_counts: BTreeMap<(u16, u64), (Instant, u8)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Usage {
    since: Instant,
    units: u64,
    orders: usize,
}

impl RepairResponses {
    pub(crate) fn new(now: Instant, members: usize) -> Self {
        let usage = Usage { since: now, units: 0, orders: 0 };
        Self { usage: vec![usage; members], request_counts: BTreeMap::new() }
    }

    /// Each request of `to` calls this: it begins a new period if the last one has ended.
    pub(crate) fn on_request(&mut self, now: Instant, to: u16) {
        let usage = self.usage.get_mut(usize::from(to));
        if let Some(usage) = usage.filter(|usage| now - usage.since >= RESPONSE_PERIOD) {
            *usage = Usage { since: now, units: 0, orders: 0 };
        }
    }

    /// Whether `to` may receive another unit in this period. If so, the unit is counted.
    pub(crate) fn may_send_unit(&mut self, to: u16) -> bool {
        let usage =
            self.usage.get_mut(usize::from(to)).filter(|usage| usage.units < RESPONSE_UNITS_MAX);
        usage.map(|usage| usage.units += 1).is_some()
    }

    /// Counts a request for a unit. Returns whether it is the one after which the unit goes to all.
    pub(crate) fn is_widely_requested(&mut self, now: Instant, sender: u16, unit: u64) -> bool {
        if self.request_counts.len() >= REQUEST_COUNTS_MAX {
            self.request_counts.retain(|_, (since, _)| now - *since < MULTICAST_REPAIR_PERIOD);
        }
        if self.request_counts.len() >= REQUEST_COUNTS_MAX {
            return false;
        }
        let (since, times) = self.request_counts.entry((sender, unit)).or_insert((now, 0));
        if now - *since >= MULTICAST_REPAIR_PERIOD {
            (*since, *times) = (now, 0);
        }
        *times = times.saturating_add(1);
        *times == MULTICAST_REPAIR_REQUESTS
    }

    /// The stored order records of a range: for each frame the first sequence number and the runs.
    /// Without records the result is one empty frame, which announces the end of the sequence. It
    /// is empty if `to` has used up its limit.
    pub(crate) fn records(
        &mut self,
        to: u16,
        (first, last): (u64, u64),
        runs_max: usize,
        store: &Store,
    ) -> Vec<(u64, Vec<Run>)> {
        let Some(usage) = self.usage.get_mut(usize::from(to)) else { return Vec::new() };
        let left = RESPONSE_FRAMES_MAX.saturating_sub(usage.orders);
        let records: Vec<_> = store.records().range(first, last).take(left * runs_max).collect();
        let mut frames: Vec<_> = records
            .chunks(runs_max)
            .filter_map(|runs| {
                Some((runs.first()?.first, runs.iter().map(|ordered| ordered.run).collect()))
            })
            .collect();
        if frames.is_empty() && left > 0 {
            frames.push((store.records().end() + 1, Vec::new()));
        }
        usage.orders += frames.len();
        frames
    }
}
