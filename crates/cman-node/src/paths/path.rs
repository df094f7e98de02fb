//! Judges one *path*, the way to one node over one network link, by the replies to probes.
//!
//! There are three kinds of probes, and all have unique numbers:
//!
//! - Regular probes show whether the path works, how much it loses, and its round-trip time. Such a
//!   probe counts as lost if it has no reply when the next one is sent.
//! - Size probes search for the largest datagram that passes. See [`SizeSearch`].
//! - Multicast probes show whether the node also receives multicasts on this link.

use super::size_search::{SizeLimit, SizeSearch};
use cman_types::{Instant, RoundTrip};
use core::time::Duration;
use std::collections::VecDeque;

/// A path no longer works when this many probes in a row are lost.
const LOST_IN_A_ROW_FAILED: u32 = 3;
/// A path is *suspect* when this many probes in a row are lost. Messages then travel on all links
///
const LOST_IN_A_ROW_SUSPECT: u32 = 2;

/// The loss rate is measured over this many probes, one for each bit of `Path::history`.
const HISTORY_LENGTH: u32 = u32::BITS;
/// A path is *lossy* if more than this many of them were lost.
const LOST_MAX: u32 = 4;
/// A path is *clean* if at most this many of them were lost, and it carries datagrams of full size.
/// Messages return only to a clean path.
const CLEAN_LOST_MAX: u32 = 1;

/// This many unanswered probes are remembered, because a late reply still shows the round trip.
const AWAITED_MAX: usize = 16;

/// The state of a path, for tools.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathStatus {
    pub link: u8,
    /// Whether probes are answered.
    pub works: bool,
    /// When it began or ceased to work.
    pub since: Instant,
    /// The time from a probe to its answer; `None` without an answer yet.
    pub latency: Option<Duration>,
    /// How much that time varies.
    pub jitter: Duration,
    /// The percentage of the recent probes that had no answer.
    pub loss_percent: u8,
    /// The largest datagram that passes, in bytes without the headers of IP and UDP. It is 0 while
    /// unknown.
    pub size_max: u16,
    /// Whether it loses many datagrams.
    pub is_lossy: bool,
    /// Whether it loses datagrams because of their size.
    pub is_narrow: bool,
    /// Whether it carries multicasts; `None` while that is unknown.
    pub multicast: Option<bool>,
    /// Whether messages travel on it.
    pub carries_messages: bool,
}

impl PathStatus {
    /// Whether the path has failed. A new path that has lost no probe yet neither works nor is
    /// down.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        !self.works && self.loss_percent > 0
    }
}

#[derive(Debug)]
pub(super) struct Path {
    works: bool,
    /// When `works` last changed.
    since: Instant,

    // Regular probes.
    /// The number and the send time of each probe since the last answered one.
    awaited: VecDeque<(u64, Instant)>,
    probed_at: Option<Instant>,
    /// One bit for each recent probe, which is set if it was answered. The lowest is the newest.
    history: u32,
    /// How many bits of `history` are in use.
    history_length: u32,
    lost_in_a_row: u32,
    /// Since when the path has been clean, if it is.
    clean_since: Option<Instant>,
    round_trip: Option<RoundTrip>,

    sizes: SizeSearch,

    // Multicast probes.
    /// The number of the last one, until it is answered.
    awaited_multicast: Option<u64>,
    multicasts_lost_in_a_row: u32,
    /// `None` while this is unknown.
    carries_multicast: Option<bool>,
}

impl Path {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            works: false,
            since: now,
            awaited: VecDeque::new(),
            probed_at: None,
            history: 0,
            history_length: 0,
            lost_in_a_row: 0,
            clean_since: None,
            round_trip: None,
            sizes: SizeSearch::new(),
            awaited_multicast: None,
            multicasts_lost_in_a_row: 0,
            carries_multicast: None,
        }
    }

    /// Whether the last regular probe has had enough time for its reply. Without this wait, a long
    /// path would seem to lose every probe. `round_trip_max` is the longest round trip with which
    /// the cluster's timeouts work.
    pub(super) fn may_probe(&self, now: Instant, round_trip_max: Duration) -> bool {
        let Some(probed_at) = self.probed_at else { return true };

        let timeout = match self.round_trip {
            None => round_trip_max,
            Some(round_trip) => {
                // If either node stalls once, the estimated timeout becomes far too long, and would
                // slow the probes down. So it is capped. On a path that really is long, the cap is
                // twice the shortest round trip, which a stall cannot inflate.
                let cap = round_trip_max.max(round_trip.least * 2);
                round_trip.timeout().min(cap)
            }
        };
        now.since(probed_at) >= timeout
    }

    /// Records that a regular probe is sent.
    pub(super) fn probe(&mut self, now: Instant, number: u64) {
        let is_last_lost = !self.awaited.is_empty();
        if is_last_lost {
            self.record(now, Outcome::Lost);
            if self.lost_in_a_row >= LOST_IN_A_ROW_FAILED {
                self.set_works(now, false);
            }
        }

        if self.awaited.len() == AWAITED_MAX {
            self.awaited.pop_front();
        }
        self.awaited.push_back((number, now));
        self.probed_at = Some(now);
    }

    /// If a size probe is due, records that it is sent with this number, and returns its size.
    pub(super) fn probe_size(&mut self, number: u64) -> Option<u16> {
        if self.works { self.sizes.next(number) } else { None }
    }

    /// Records that a multicast probe is sent.
    pub(super) fn probe_multicast(&mut self, number: u64) {
        let is_last_lost = self.awaited_multicast.is_some();
        if is_last_lost {
            self.multicasts_lost_in_a_row += 1;
            if self.multicasts_lost_in_a_row >= LOST_IN_A_ROW_FAILED {
                self.carries_multicast = Some(false);
            }
        }
        self.awaited_multicast = Some(number);
    }

    /// Handles the reply to a probe of any kind. `is_padded` says that the reply is as large as the
    /// size probe that it answers.
    pub(super) fn on_reply(&mut self, now: Instant, number: u64, is_padded: bool) {
        if self.awaited_multicast == Some(number) {
            self.awaited_multicast = None;
            self.multicasts_lost_in_a_row = 0;
            self.carries_multicast = Some(true);
            return;
        }
        // Numbers are unique, so at most one of these two recognizes the reply.
        self.sizes.on_reply(number, is_padded);
        self.on_regular_reply(now, number);
    }

    fn on_regular_reply(&mut self, now: Instant, number: u64) {
        let Some(index) = self.awaited.iter().position(|(awaited, _)| *awaited == number) else {
            return;
        };
        let is_first_reply = self.round_trip.is_none();
        // A reply is late if a newer probe has been sent already.
        let is_late = index + 1 < self.awaited.len();

        // Stop waiting for this probe, and for all older ones.
        if let Some((_, sent_at)) = self.awaited.drain(..=index).next_back() {
            self.round_trip = Some(RoundTrip::with_sample(self.round_trip, now.since(sent_at)));
        }

        if is_late {
            if !is_first_reply {
                // The probe has been counted as lost, and stays so.
                return;
            }
            // Until now the round trip was unknown, so the probes were given up too early. Their
            // losses are forgotten.
            self.history = 0;
            self.history_length = 0;
        }
        self.record(now, Outcome::Answered);
        self.set_works(now, true);
    }

    fn record(&mut self, now: Instant, outcome: Outcome) {
        let is_answered = outcome == Outcome::Answered;
        self.history = self.history << 1 | u32::from(is_answered);
        self.history_length = (self.history_length + 1).min(HISTORY_LENGTH);
        self.lost_in_a_row = if is_answered { 0 } else { self.lost_in_a_row + 1 };

        if self.lost() <= CLEAN_LOST_MAX && self.carries_full_size() {
            self.clean_since.get_or_insert(now);
        } else {
            self.clean_since = None;
        }
    }

    fn set_works(&mut self, now: Instant, works: bool) {
        if self.works == works {
            return;
        }
        self.works = works;
        self.since = now;
        if !works {
            // Regular probes may be padded to the size that was found. Perhaps only that size no
            // longer passes, so forget it and search again.
            self.sizes = SizeSearch::new();
        }
    }

    /// Whether the path is fit to carry messages.
    pub(super) fn is_good(&self) -> bool {
        self.works && !self.is_lossy() && self.carries_full_size()
    }

    pub(super) fn is_clean_for(&self, now: Instant, time: Duration) -> bool {
        self.clean_since.is_some_and(|since| now.since(since) >= time)
    }

    pub(super) const fn is_suspect(&self) -> bool {
        self.lost_in_a_row >= LOST_IN_A_ROW_SUSPECT
    }

    const fn is_lossy(&self) -> bool {
        self.lost() > LOST_MAX
    }

    /// How many of the recent probes were lost.
    const fn lost(&self) -> u32 {
        self.history_length - self.history.count_ones()
    }

    fn carries_full_size(&self) -> bool {
        self.sizes.carries_full_size() == Some(true)
    }

    /// Whether the path carries unicasts, but no multicasts.
    pub(super) fn lacks_multicast(&self) -> bool {
        self.works && self.carries_multicast == Some(false)
    }

    /// The largest datagram that is known to pass, or 0 if there is none yet.
    pub(super) const fn size_max(&self) -> u16 {
        self.sizes.found()
    }

    /// The largest datagram that passes, if the path works but is known to drop larger ones.
    pub(super) const fn size_limit(&self) -> Option<SizeLimit> {
        if self.works { self.sizes.limit() } else { None }
    }

    pub(super) fn status(&self, link: u8, carries_messages: bool) -> PathStatus {
        let loss_percent = self.lost() * 100 / self.history_length.max(1);
        // The search begins with a small size, which would look like a limit if it were shown.
        let is_size_known = self.sizes.carries_full_size().is_some();

        PathStatus {
            link,
            works: self.works,
            since: self.since,
            latency: self.round_trip.map(|round_trip| round_trip.smoothed),
            jitter: self.round_trip.map_or(Duration::ZERO, |round_trip| round_trip.variation),
            loss_percent: u8::try_from(loss_percent).unwrap_or(100),
            size_max: if is_size_known { self.size_max() } else { 0 },
            is_lossy: self.is_lossy(),
            is_narrow: self.sizes.carries_full_size() == Some(false),
            multicast: self.carries_multicast,
            carries_messages: carries_messages && self.works,
        }
    }
}

/// What became of a regular probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Answered,
    Lost,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_that_were_given_up_before_the_first_answer_are_no_loss() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut path = Path::new(at(0));
        for number in 0..4 {
            path.probe(at(number * 150), number);
        }

        // The reply to probe 0 arrives only after three more have been sent.
        let is_padded = false;
        path.on_reply(at(500), 0, is_padded);

        let link = 0;
        let carries_messages = true;
        let status = path.status(link, carries_messages);
        assert!(status.works);
        assert_eq!(status.loss_percent, 0);
        assert_eq!(status.latency, Some(Duration::from_millis(500)));
    }
}
