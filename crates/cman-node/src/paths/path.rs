//! The state of one path.

use super::size_search::{SizeLimit, SizeSearch};
use cman_types::{Instant, RoundTrip};
use core::time::Duration;
use std::collections::VecDeque;

/// A path stopped to work when so many probes in a row have no answer.
const UNANSWERED_MAX: u32 = 3;
/// Until then, messages travel on all links after so many.
const UNANSWERED_SUSPECT: u32 = 2;
/// A path is lossy when more of its last 32 probes had no answer.
const LOST_MAX: u32 = 4;
/// Messages return to a path when it has lost at most so many of them.
const CLEAN_LOST_MAX: u32 = 1;

/// The answers to so many probes are awaited. Late ones show that the round trip has grown.
const AWAITED_MAX: usize = 16;

/// The state of a path, for tools.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathStatus {
    /// The link.
    pub link: u8,
    /// Whether probes are answered.
    pub works: bool,
    /// When it began to work, or stopped.
    pub since: Instant,
    /// The time from a probe to its answer; `None` without an answer yet.
    pub latency: Option<Duration>,
    /// How much that time varies.
    pub jitter: Duration,
    /// How many of the last probes had no answer.
    pub loss_percent: u8,
    /// The largest datagram that passes, in bytes without the headers of IP and UDP.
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
    /// Whether the path stopped to work, or never did. It is unknown at first.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        !self.works && self.loss_percent > 0
    }
}

#[derive(Debug)]
pub(super) struct Path {
    works: bool,
    since: Instant,
    /// The probes since the last answered one, and when they were sent.
    awaited: VecDeque<(u64, Instant)>,
    probed_at: Option<Instant>,
    /// One bit for each of the last 32 probes that were due for an answer: whether there was one.
    answers: u32,
    /// How many of these bits are valid.
    counted: u32,
    unanswered: u32,
    /// Since when it has lost hardly anything.
    clean_since: Option<Instant>,
    round_trip: Option<RoundTrip>,
    sizes: SizeSearch,
    /// The last multicast probe, if it is not answered yet.
    multicast_probe: Option<u64>,
    /// How many of them in a row were not answered.
    multicasts_lost: u32,
    carries_multicast: Option<bool>,
}

impl Path {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            works: false,
            since: now,
            awaited: VecDeque::new(),
            probed_at: None,
            answers: 0,
            counted: 0,
            unanswered: 0,
            clean_since: None,
            round_trip: None,
            sizes: SizeSearch::new(),
            multicast_probe: None,
            multicasts_lost: 0,
            carries_multicast: None,
        }
    }

    /// The next multicast probe is sent. The last one counts as lost if it has no answer yet.
    pub(super) fn probe_multicast(&mut self, number: u64) {
        if self.multicast_probe.replace(number).is_some() {
            self.multicasts_lost += 1;
            if self.multicasts_lost >= UNANSWERED_MAX {
                self.carries_multicast = Some(false);
            }
        }
    }

    /// Whether it carries datagrams, but no multicasts.
    pub(super) fn lacks_multicast(&self) -> bool {
        self.works && self.carries_multicast == Some(false)
    }

    /// Whether the answers to the last probes have had their time. `longest`: the longest round
    /// trip that the token bears. A stall must not slow down the probes of a short path beyond it.
    pub(super) fn may_probe(&self, now: Instant, longest: Duration) -> bool {
        let limited = |it: RoundTrip| it.timeout().min(longest.max(it.least * 2));
        self.probed_at.is_none_or(|at| now.since(at) >= self.round_trip.map_or(longest, limited))
    }

    /// The next probe is sent. The last one counts as lost if it has no answer yet.
    pub(super) fn probe(&mut self, now: Instant, number: u64) {
        if !self.awaited.is_empty() {
            self.count(now, false);
            if self.unanswered >= UNANSWERED_MAX {
                self.set_works(now, false);
            }
        }
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.pop_front();
        }
        self.awaited.push_back((number, now));
        self.probed_at = Some(now);
    }

    /// The size of a further probe with this number, if one is due.
    pub(super) fn probe_size(&mut self, number: u64) -> Option<u16> {
        if self.works { self.sizes.next(number) } else { None }
    }

    /// An answer arrived. Unless it is the first, a late one only corrects the round trip.
    /// `returned`: it had the size of a probe of [`Self::probe_size`].
    pub(super) fn on_reply(&mut self, now: Instant, number: u64, returned: bool) {
        if self.multicast_probe.take_if(|last| *last == number).is_some() {
            (self.multicasts_lost, self.carries_multicast) = (0, Some(true));
            return;
        }
        self.sizes.on_reply(number, returned);
        let Some(at) = self.awaited.iter().position(|(it, _)| *it == number) else { return };
        let is_first = self.round_trip.is_none();
        if let Some((_, sent)) = self.awaited.drain(..=at).next_back() {
            self.round_trip = Some(RoundTrip::with_sample(self.round_trip, now.since(sent)));
        }
        if is_first && !self.awaited.is_empty() {
            // The round trip was unknown, so the probes until now were given up too early.
            (self.answers, self.counted) = (0, 0);
        }
        if is_first || self.awaited.is_empty() {
            self.count(now, true);
            self.set_works(now, true);
        }
    }

    fn count(&mut self, now: Instant, answered: bool) {
        self.answers = self.answers << 1 | u32::from(answered);
        self.counted = (self.counted + 1).min(u32::BITS);
        self.unanswered = if answered { 0 } else { self.unanswered + 1 };
        let is_clean = self.lost() <= CLEAN_LOST_MAX && self.carries_all();
        self.clean_since = self.clean_since.or(Some(now)).filter(|_| is_clean);
    }

    fn set_works(&mut self, now: Instant, works: bool) {
        if self.works != works {
            (self.works, self.since) = (works, now);
            if !works {
                // Perhaps only large datagrams are lost.
                self.sizes = SizeSearch::new();
            }
        }
    }

    /// Whether it has lost hardly anything for this time.
    pub(super) fn is_clean_for(&self, now: Instant, time: Duration) -> bool {
        self.clean_since.is_some_and(|since| now.since(since) >= time)
    }

    /// Whether the last probes have no answer, so that the path may have failed.
    pub(super) const fn is_late(&self) -> bool {
        self.unanswered >= UNANSWERED_SUSPECT
    }

    const fn lost(&self) -> u32 {
        self.counted - self.answers.count_ones()
    }

    const fn is_lossy(&self) -> bool {
        self.lost() > LOST_MAX
    }

    /// The largest datagram that passes; 0 while this is unknown.
    pub(super) const fn size_max(&self) -> u16 {
        self.sizes.found()
    }

    /// The largest datagram that passes, if it is known and larger ones are lost.
    pub(super) fn size_limit(&self) -> Option<SizeLimit> {
        self.sizes.limit().filter(|_| self.works)
    }

    fn carries_all(&self) -> bool {
        self.sizes.carries_all() == Some(true)
    }

    /// Whether it carries nearly all datagrams, whatever their size.
    pub(super) fn is_good(&self) -> bool {
        self.works && !self.is_lossy() && self.carries_all()
    }

    pub(super) fn status(&self, link: u8, carries_messages: bool) -> PathStatus {
        let percent = self.lost() * 100 / self.counted.max(1);
        PathStatus {
            link,
            works: self.works,
            since: self.since,
            latency: self.round_trip.map(|it| it.smoothed),
            jitter: self.round_trip.map_or(Duration::ZERO, |it| it.variation),
            loss_percent: u8::try_from(percent).unwrap_or(100),
            // The search begins with a small size.
            size_max: self.sizes.carries_all().map_or(0, |_| self.size_max()),
            is_lossy: self.is_lossy(),
            is_narrow: self.sizes.carries_all() == Some(false),
            multicast: self.carries_multicast,
            carries_messages: carries_messages && self.works,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_that_were_given_up_before_the_first_answer_are_no_loss() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut path = Path::new(at(0));
        (0..4).for_each(|number| path.probe(at(number * 150), number));
        path.on_reply(at(500), 0, false);
        let PathStatus { works, loss_percent, latency, .. } = path.status(0, true);
        assert_eq!((works, loss_percent, latency), (true, 0, Some(Duration::from_millis(500))));
    }
}
