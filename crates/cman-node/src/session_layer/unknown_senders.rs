//! Keeps track of *unknown senders*, which have the cluster's key but may not join: either their
//! node id is not in the configuration, or it is this node's own.
//!
//! Each is sent a rejection, and reported to the operator in a *notice* in the log. Such a node
//! keeps sending, and its source address can be forged, so both are rate limited.

use super::repeated::ReportLimiter;
use cman_types::{Instant, MemberId, NodeId};
use core::{net::SocketAddr, time::Duration};
use std::collections::{BTreeMap, BTreeSet};

/// A sender that keeps sending is rejected again after this time.
const REJECTION_INTERVAL: Duration = Duration::from_secs(10);

/// The minimum time between two notices about the same kind of sender.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of remembered addresses. Senders at further addresses are ignored.
const REMEMBERED_ADDRESSES_MAX: usize = 64;

/// The maximum number of senders that one notice lists. The rest are only counted.
const LISTED_MAX: usize = 4;

/// Why a sender is not allowed to take part.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum UnknownSenderKind {
    /// Its node id is not in this node's configuration. It holds the cluster's key.
    NotConfigured,
    /// It uses this node's own id, has proved that it is alive, and holds the cluster's key.
    SameNodeId,
}

/// A sender that is not allowed to take part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnknownSender {
    /// The identity that it claims.
    pub id: MemberId,
    /// Its control address.
    pub address: SocketAddr,
    /// Why it is not allowed to take part.
    pub kind: UnknownSenderKind,
}

/// Unknown senders of one kind, to be reported in one log message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownSenderNotice {
    /// Why they are not allowed to take part.
    pub kind: UnknownSenderKind,
    /// The first few of them. This is never empty.
    pub named: Vec<UnknownSender>,
    /// How many more there are.
    pub others: usize,
}

/// An address from which an unknown sender has sent.
#[derive(Debug, Default)]
struct KnownAddress {
    /// When the last rejection for this address was queued, and for which run of a daemon.
    last_rejection: Option<(Instant, MemberId)>,
    notices: ReportLimiter,
}

impl KnownAddress {
    fn is_recent(&self, now: Instant) -> bool {
        self.last_rejection.is_some_and(|(at, _)| at + REJECTION_INTERVAL > now)
    }

    /// A daemon that has restarted has a new `id`, so it is rejected again without delay.
    fn has_recently_rejected(&self, now: Instant, id: &MemberId) -> bool {
        self.is_recent(now) && self.last_rejection.is_some_and(|(_, rejected)| rejected == *id)
    }
}

#[derive(Debug, Default)]
pub(super) struct UnknownSenders {
    known: BTreeMap<SocketAddr, KnownAddress>,
    /// The senders that are due a rejection. [`Self::take`] empties this list.
    to_reject: Vec<UnknownSender>,
    not_configured: Unreported,
    same_node_id: Unreported,
}

/// The senders of one kind that the next notice will report.
#[derive(Debug, Default)]
struct Unreported {
    named: Vec<UnknownSender>,
    others: usize,
    /// The earliest time of the next notice.
    next_notice: Instant,
}

impl UnknownSenders {
    /// Records a datagram from an unknown sender, and queues a rejection and a notice if due.
    pub(super) fn note(
        &mut self,
        now: Instant,
        id: MemberId,
        address: SocketAddr,
        kind: UnknownSenderKind,
    ) {
        // If the table is full, make room by forgetting the addresses that were not rejected
        // recently.
        if self.known.len() >= REMEMBERED_ADDRESSES_MAX && !self.known.contains_key(&address) {
            self.known.retain(|_, known| known.is_recent(now));
            if self.known.len() >= REMEMBERED_ADDRESSES_MAX {
                return;
            }
        }

        let sender = UnknownSender { id, address, kind };
        let known = self.known.entry(address).or_default();
        if !known.has_recently_rejected(now, &id) {
            known.last_rejection = Some((now, id));
            self.to_reject.push(sender);
        }
        let is_notice_due = known.notices.observe(now);
        if is_notice_due {
            match kind {
                UnknownSenderKind::NotConfigured => self.not_configured.add(sender),
                UnknownSenderKind::SameNodeId => self.same_node_id.add(sender),
            }
        }
    }

    /// Removes nodes from the pending notice that have been added to the configuration meanwhile.
    pub(super) fn forget_configured(&mut self, configured: &BTreeSet<NodeId>) {
        self.not_configured.named.retain(|sender| !configured.contains(&sender.id.node));
    }

    pub(super) fn take(&mut self) -> Vec<UnknownSender> {
        core::mem::take(&mut self.to_reject)
    }

    /// Returns when the next notice is due, or `None` if there is nothing to report.
    pub(super) fn next_notice_at(&self) -> Option<Instant> {
        [&self.not_configured, &self.same_node_id]
            .into_iter()
            .filter(|unreported| !unreported.named.is_empty())
            .map(|unreported| unreported.next_notice)
            .min()
    }

    pub(super) fn poll_notice(&mut self, now: Instant) -> Option<UnknownSenderNotice> {
        self.not_configured
            .take_notice_if_due(now)
            .or_else(|| self.same_node_id.take_notice_if_due(now))
    }
}

impl Unreported {
    fn add(&mut self, sender: UnknownSender) {
        if self.named.len() < LISTED_MAX {
            self.named.push(sender);
        } else {
            self.others += 1;
        }
    }

    fn take_notice_if_due(&mut self, now: Instant) -> Option<UnknownSenderNotice> {
        let kind = self.named.first()?.kind;
        if self.next_notice > now {
            return None;
        }

        self.next_notice = now + NOTICE_INTERVAL;
        let named = core::mem::take(&mut self.named);
        Some(UnknownSenderNotice { kind, named, others: core::mem::take(&mut self.others) })
    }
}
