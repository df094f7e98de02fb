//! Counts dropped datagrams by cause and reports them to the operator from time to time.

use super::repeated::Repeated;
use crate::output::Rejected;
use cman_types::Instant;
use cman_wire::HEADER_VERSION;
use core::{fmt::Write, net::SocketAddr, time::Duration};
use std::borrow::Cow;

/// Least time between two notices. A cause that persists is reported much more rarely.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Repeated datagrams between two notices that are worth reporting. Networks repeat some.
const REPORTED_REPLAYS_MIN: u64 = 100;

/// Why a datagram was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DropReason {
    /// The datagram does not open with our key, or only one side uses encryption.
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
    const fn index(self) -> usize {
        match self {
            Self::Unauthenticated => 0,
            Self::Replayed => 1,
            Self::Malformed => 2,
            Self::ForeignCluster => 3,
            Self::OtherVersion(_) => 4,
        }
    }

    /// The most likely meaning, for the operator.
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
    reason: Option<DropReason>,
    count: u64,
    source: Option<SocketAddr>,
    several_sources: bool,
    /// Whether the operator should learn of it.
    is_news: bool,
}

#[derive(Debug, Default)]
pub(super) struct DropCounters {
    counts: [u64; 5],
    recent: [Recent; 5],
    causes: [Repeated; 5],
    /// The earliest time of the next notice.
    next_notice: Instant,
    now: Instant,
}

impl DropCounters {
    pub(super) const fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    pub(super) fn count(&mut self, refusal: DropReason, source: SocketAddr) {
        let index = refusal.index();
        if let Some(count) = self.counts.get_mut(index) {
            *count += 1;
        }
        if let Some(recent) = self.recent.get_mut(index) {
            recent.reason = Some(refusal);
            recent.count += 1;
            recent.several_sources |= recent.source.is_some_and(|before| before != source);
            recent.source = Some(source);
            let cause = self.causes.get_mut(index);
            recent.is_news |= cause.is_some_and(|cause| cause.is_due(self.now));
        }
    }

    pub(super) const fn counts(&self) -> Rejected {
        let [unauthenticated, replayed, malformed, foreign_cluster, other_version] = self.counts;
        let malformed = malformed + other_version;
        Rejected { unauthenticated, replayed, malformed, foreign_cluster }
    }

    /// When the next notice is due; `None` if there is nothing to report.
    pub(super) fn due(&self) -> Option<Instant> {
        self.reportable().any(|(_, recent)| recent.is_news).then_some(self.next_notice)
    }

    pub(super) fn poll_notice(&mut self) -> Option<String> {
        if self.due().is_none_or(|due| due > self.now) {
            return None;
        }
        let mut text = String::from("refused datagrams since the last such notice:");
        for (number, (refusal, recent)) in self.reportable().enumerate() {
            let separator = if number == 0 { "" } else { ";" };
            let from = recent.source.map(|source| source.to_string()).unwrap_or_default();
            let others = if recent.several_sources { " and others" } else { "" };
            let Recent { count, .. } = recent;
            let meaning = refusal.meaning();
            // Writing to a string cannot fail.
            let _ = write!(text, "{separator} {count} from {from}{others}: {meaning}");
        }
        self.recent = Default::default();
        self.next_notice = self.now + NOTICE_INTERVAL;
        Some(text)
    }

    fn reportable(&self) -> impl Iterator<Item = (DropReason, &Recent)> {
        let known = self.recent.iter().filter_map(|recent| Some((recent.reason?, recent)));
        known.filter(|(refusal, recent)| {
            let least = if *refusal == DropReason::Replayed { REPORTED_REPLAYS_MIN } else { 1 };
            recent.count >= least
        })
    }
}
