//! Limits the responses to members that ask for lost frames (R-51o).
//!
//! A member can ask for *units*, which are the payloads of data frames, and for *order records*,
//! which give the units their sequence numbers. One small request can ask for megabytes, so each
//! requester has a quota for every [`RESPONSE_PERIOD`].
//!
//! If several members ask for the same unit within a short time, its multicast was probably lost
//! for all of them. This module also detects that, so that the unit can be multicast again.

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

/// Requests are counted for at most this many units at a time, which bounds the memory.
const REQUEST_COUNTS_MAX: usize = 4096;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RepairResponses {
    /// How much of its quota each member has used.
    usage: Vec<Usage>,
    /// The recent requests for each (sender, unit number).
    request_counts: BTreeMap<(u16, u64), RequestCount>,
}

/// What one member has been sent in the period that began at `since`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Usage {
    since: Instant,
    units: u64,
    record_frames: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct RequestCount {
    since: Instant,
    requests: u8,
}

impl RepairResponses {
    pub(crate) fn new(now: Instant, members: usize) -> Self {
        let usage = Usage { since: now, units: 0, record_frames: 0 };
        Self { usage: vec![usage; members], request_counts: BTreeMap::new() }
    }

    /// Renews the quota of `requester` if its period has ended. Call this first for each request.
    pub(crate) fn on_request(&mut self, now: Instant, requester: u16) {
        if let Some(usage) = self.usage.get_mut(usize::from(requester))
            && now - usage.since >= RESPONSE_PERIOD
        {
            *usage = Usage { since: now, units: 0, record_frames: 0 };
        }
    }

    /// Whether `requester` may be sent another unit in this period. If so, the unit is counted.
    pub(crate) fn may_send_unit(&mut self, requester: u16) -> bool {
        let Some(usage) = self.usage.get_mut(usize::from(requester)) else { return false };
        if usage.units >= RESPONSE_UNITS_MAX {
            return false;
        }
        usage.units += 1;
        true
    }

    /// Counts a request for a unit, and returns whether the unit should now be multicast. That is
    /// the case at most once per [`MULTICAST_REPAIR_PERIOD`].
    pub(crate) fn is_widely_requested(&mut self, now: Instant, sender: u16, unit: u64) -> bool {
        let is_recent = |count: &RequestCount| now - count.since < MULTICAST_REPAIR_PERIOD;
        if self.request_counts.len() >= REQUEST_COUNTS_MAX {
            self.request_counts.retain(|_, count| is_recent(count));
        }
        if self.request_counts.len() >= REQUEST_COUNTS_MAX {
            return false;
        }

        let new_count = RequestCount { since: now, requests: 0 };
        let count = self.request_counts.entry((sender, unit)).or_insert(new_count);
        if !is_recent(count) {
            *count = new_count;
        }
        count.requests = count.requests.saturating_add(1);
        count.requests == MULTICAST_REPAIR_REQUESTS
    }

    /// Answers a request for the records of the sequence numbers `first` to `last`, as far as the
    /// quota allows. Returns the content of each frame to send: its first sequence number, and at
    /// most `runs_max` *runs*, each of which has the records for consecutive units of one sender.
    pub(crate) fn records(
        &mut self,
        requester: u16,
        (first, last): (u64, u64),
        runs_max: usize,
        store: &Store,
    ) -> Vec<(u64, Vec<Run>)> {
        let Some(usage) = self.usage.get_mut(usize::from(requester)) else { return Vec::new() };
        let frames_left = RESPONSE_FRAMES_MAX.saturating_sub(usage.record_frames);
        let records: Vec<_> =
            store.records().range(first, last).take(frames_left * runs_max).collect();

        let mut frames = Vec::new();
        for chunk in records.chunks(runs_max) {
            let Some(first_record) = chunk.first() else { continue };
            frames.push((first_record.first, chunk.iter().map(|record| record.run).collect()));
        }
        // If this member has none of the records, a frame without runs at least tells the requester
        // where the sequence ends.
        if frames.is_empty() && frames_left > 0 {
            frames.push((store.records().end() + 1, Vec::new()));
        }

        usage.record_frames += frames.len();
        frames
    }
}
