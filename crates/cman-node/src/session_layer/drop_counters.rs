//! Counts dropped datagrams by reason, and summarizes them for the operator in a *notice*, which is
//! a log message.
//!
//! Some causes never go away, such as another cluster on the same network. So a notice is written
//! only if a cause is new or has not been reported for an hour. It then lists the drops of all
//! causes since the previous notice.

use super::repeated::ReportLimiter;
use crate::output::Rejected;
use cman_types::Instant;
use cman_wire::HEADER_VERSION;
use core::{fmt::Write, net::SocketAddr, time::Duration};
use std::borrow::Cow;

/// The minimum time between two notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Networks duplicate a datagram now and then, so fewer replays than this are not reported.
const REPORTED_REPLAYS_MIN: u64 = 100;

/// Why a datagram was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DropReason {
    /// The datagram fails authentication with our key, or only one side uses encryption.
    Unauthenticated,
    /// The counter was seen before, or the datagram was sent to another node.
    Replayed,
    /// The datagram is not of this protocol, or is malformed.
    Malformed,
    /// The datagram is of a cluster with another name.
    ForeignCluster,
    /// The datagram has this version of the header, which this release cannot read.
    OtherVersion(u8),
}

impl DropReason {
    const COUNT: usize = 5;

    const fn index(self) -> usize {
        match self {
            Self::Unauthenticated => 0,
            Self::Replayed => 1,
            Self::Malformed => 2,
            Self::ForeignCluster => 3,
            Self::OtherVersion(_) => 4,
        }
    }

    /// Returns the most likely explanation, for the operator.
    fn meaning(self) -> Cow<'static, str> {
        let text = match self {
            Self::Unauthenticated => {
                "not sealed with this cluster's key, or from a node that is not configured here \
                 (key mismatch, or a cluster without encryption on the same port)"
            }
            Self::Replayed => {
                "seen before, too old, or meant for another node (this node read them late because \
                 it was stopped or overloaded, the network repeats datagrams, or someone replays \
                 them)"
            }
            Self::Malformed => "not of cman (another program uses the same port)",
            Self::ForeignCluster => {
                "of a cluster with another name (it shares port and multicast address; give it \
                 another port or cluster id to avoid the extra traffic)"
            }
            Self::OtherVersion(theirs) => {
                return format!(
                    "from another release of cman, with version {theirs} of the datagrams; this \
                     node has version {HEADER_VERSION} (install the same release on all nodes)"
                )
                .into();
            }
        };
        text.into()
    }
}

/// The drops of one cause since the last notice.
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    /// The reason for the latest drop, or `None` if there was no drop.
    reason: Option<DropReason>,
    count: u64,
    last_source: Option<SocketAddr>,
    several_sources: bool,
    /// Whether the cause is new, or is due to be reported again.
    needs_notice: bool,
}

/// The arrays are indexed by [`DropReason::index`].
#[derive(Debug, Default)]
pub(super) struct DropCounters {
    totals: [u64; DropReason::COUNT],
    recent: [Recent; DropReason::COUNT],
    limiters: [ReportLimiter; DropReason::COUNT],
    /// The earliest time of the next notice.
    next_notice: Instant,
    now: Instant,
}

impl DropCounters {
    pub(super) const fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    pub(super) fn count(&mut self, reason: DropReason, source: SocketAddr) {
        let index = reason.index();
        if let Some(total) = self.totals.get_mut(index) {
            *total += 1;
        }
        if let Some(recent) = self.recent.get_mut(index) {
            recent.reason = Some(reason);
            recent.count += 1;
            recent.several_sources |= recent.last_source.is_some_and(|last| last != source);
            recent.last_source = Some(source);
            let limiter = self.limiters.get_mut(index);
            // `observe` records the drop, and says whether its cause is due to be reported.
            recent.needs_notice |= limiter.is_some_and(|limiter| limiter.observe(self.now));
        }
    }

    pub(super) const fn counts(&self) -> Rejected {
        let [unauthenticated, replayed, malformed, foreign_cluster, other_version] = self.totals;
        // `Rejected` has no separate counter for other versions.
        let malformed = malformed + other_version;
        Rejected { unauthenticated, replayed, malformed, foreign_cluster }
    }

    /// Returns when the next notice is due, or `None` if there is nothing to report.
    pub(super) fn next_notice_at(&self) -> Option<Instant> {
        self.reportable().any(|(_, recent)| recent.needs_notice).then_some(self.next_notice)
    }

    pub(super) fn poll_notice(&mut self) -> Option<String> {
        if self.next_notice_at().is_none_or(|due| due > self.now) {
            return None;
        }

        let mut text = String::from("refused datagrams since the last such notice:");
        for (number, (reason, recent)) in self.reportable().enumerate() {
            let separator = if number == 0 { "" } else { ";" };
            let from = recent.last_source.map(|source| source.to_string()).unwrap_or_default();
            let others = if recent.several_sources { " and others" } else { "" };
            let Recent { count, .. } = recent;
            let meaning = reason.meaning();
            // Writing to a string cannot fail.
            let _ = write!(text, "{separator} {count} from {from}{others}: {meaning}");
        }

        self.recent = Default::default();
        self.next_notice = self.now + NOTICE_INTERVAL;
        Some(text)
    }

    /// Returns the causes that have enough recent drops to be listed in a notice.
    fn reportable(&self) -> impl Iterator<Item = (DropReason, &Recent)> {
        let occurred = self.recent.iter().filter_map(|recent| Some((recent.reason?, recent)));
        occurred.filter(|(reason, recent)| {
            let minimum = if *reason == DropReason::Replayed { REPORTED_REPLAYS_MIN } else { 1 };
            recent.count >= minimum
        })
    }
}
