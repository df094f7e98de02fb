//! Gives all members of a new view the same replicated state.
//!
//! A *class* is a set of members that have the same state, because they were synchronized once and
//! have delivered the same messages since. If a view consists of one class, there is nothing to do.
//! Otherwise its members run a *sync*: each multicasts a *snapshot* of its own part of the state.
//! When the last snapshot is delivered, all members adopt all of them. That happens at the same
//! position in the order of messages everywhere, so the view is then one class (G-22).
//!
//! Other messages that are delivered during a sync are held back until its end. If the view ends
//! first, no snapshot is adopted.
//!
//! For example, n3 joins n1 and n2, but n2 dies before it has sent its snapshot. The next view of
//! n1 and n3 has no new member. Yet the two are still in different classes, so they sync again.

use crate::{
    message::{AllSnapshots, Snapshots},
    output::{Outbox, Output, ViewInfo},
};
use bytes::Bytes;
use cman_types::{Instant, MemberId, NodeId, NodeSet, View, ViewId};
use core::time::Duration;

/// Tracks which members are synchronized with this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Sync {
    me: MemberId,
    /// The time within which a member must send its snapshot.
    pub(crate) timeout: Duration,
    /// The members of the view, sorted.
    members: Vec<MemberId>,
    /// The members of this node's class (G-20), sorted: all members, unless a sync is in progress.
    synced: Vec<MemberId>,
    /// The sync in progress, if any.
    pub(crate) round: Option<SyncRound>,
}

/// A sync in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct SyncRound {
    pub(crate) view: ViewId,
    pub(crate) snapshots: AllSnapshots,
    /// The other messages that have been delivered meanwhile, in order, with their senders (G-23).
    pub(crate) held: Vec<(MemberId, Bytes)>,
    /// When the view's coordinator asks for the eviction of the members whose snapshots are
    /// missing.
    deadline: Instant,
    /// Whether this node has asked for such an eviction.
    is_evicting: bool,
}

impl Sync {
    pub(crate) fn new(me: MemberId, timeout: Duration) -> Self {
        Self { me, timeout, members: Vec::new(), synced: vec![me], round: None }
    }

    /// Whether the next `view` leaves out a member of the present one, whatever its class.
    pub(crate) fn has_member_missing_from(&self, view: &View) -> bool {
        self.members.iter().any(|member| !view.contains(member))
    }

    /// Whether the next `view` leaves out a member whose snapshots were never adopted here.
    pub(crate) fn has_unsynced_member_missing_from(&self, view: &View) -> bool {
        self.members.iter().any(|member| !view.contains(member) && !self.is_synced(member))
    }

    /// Whether a member of the present view does not enter the next one together with this node.
    pub(crate) fn has_member_that_went_apart(&self, next: &ViewInfo<'_>) -> bool {
        let stays = |member: &MemberId| {
            *member == self.me
                || (next.transitional.contains(&member.node) && next.view.contains(member))
        };
        !self.members.iter().all(stays)
    }

    /// Reduces this node's class to the members that have entered the new view together with it.
    /// Any other member may have delivered different messages meanwhile (G-20).
    ///
    /// Returns the nodes that remain in the class, and whether it has lost any.
    pub(crate) fn on_view(&mut self, info: &ViewInfo<'_>) -> (NodeSet, bool) {
        self.members = info.view.ids().collect();

        let from_same_view: NodeSet = info.transitional.iter().copied().collect();
        let size_before = self.synced.len();
        self.synced.retain(|member| {
            *member == self.me
                || (from_same_view.contains(member.node) && info.view.contains(member))
        });

        let kept = self.synced.iter().map(|member| member.node).collect();
        let any_lost = self.synced.len() < size_before;
        (kept, any_lost)
    }

    /// Starts a sync, unless the view consists of one class, and returns whether it did. All
    /// members come to the same decision (G-20).
    pub(crate) fn start_if_needed(&mut self, now: Instant, view: ViewId) -> bool {
        let is_needed = self.synced != self.members;
        self.round = is_needed.then(|| SyncRound {
            view,
            snapshots: AllSnapshots::new(),
            held: Vec::new(),
            deadline: now + self.timeout,
            is_evicting: false,
        });
        is_needed
    }

    /// Adds the snapshots of a member. Once those of all members have arrived, ends the sync and
    /// returns it (G-22).
    pub(crate) fn on_snapshots(
        &mut self,
        sender: MemberId,
        snapshots: Snapshots,
        out: &mut Outbox,
    ) -> Option<SyncRound> {
        let round = self.round.as_mut()?;
        // A snapshot of an earlier view may have waited in the sender's queue until now (G-21).
        if snapshots.view != round.view || self.members.binary_search(&sender).is_err() {
            return None;
        }

        round.snapshots.entry(sender.node).or_insert(snapshots);
        // An eviction takes some time, so it can still be called off.
        if round.is_evicting {
            out.push(Output::Spare { node: sender.node });
        }

        if round.snapshots.len() < self.members.len() {
            return None;
        }
        self.synced.clone_from(&self.members);
        self.round.take()
    }

    /// Holds back an operation until the end of the sync in progress (G-23).
    pub(crate) fn hold(&mut self, sender: MemberId, payload: Bytes) {
        if let Some(round) = &mut self.round {
            round.held.push((sender, payload));
        }
    }

    /// On the coordinator, asks for the eviction of the members whose snapshots are overdue. This
    /// is repeated after each further timeout (G-24).
    pub(crate) fn on_timeout(&mut self, now: Instant, out: &mut Outbox) {
        if now < self.due() {
            return;
        }
        let Some(round) = &mut self.round else { return };
        round.deadline = now + self.timeout;

        // If not even this node's own snapshot has been delivered, delivery as a whole is stalled,
        // and a missing snapshot says nothing about its sender.
        if round.snapshots.contains_key(&self.me.node) {
            let nodes = self.members.iter().map(|member| member.node);
            let silent = nodes.filter(|node| !round.snapshots.contains_key(node));
            out.push(Output::Evict { nodes: silent.collect() });
            round.is_evicting = true;
        }
    }

    /// The deadline of the sync in progress. Only the coordinator has one.
    pub(crate) fn due(&self) -> Instant {
        match &self.round {
            Some(round) if round.view.coordinator == self.me => round.deadline,
            _ => Instant::FAR,
        }
    }

    /// Whether the member is in this node's class.
    pub(crate) fn is_synced(&self, member: &MemberId) -> bool {
        self.synced.binary_search(member).is_ok()
    }

    /// Whether the node is a member of the view, and in this node's class.
    pub(crate) fn is_synced_member(&self, node: NodeId) -> bool {
        let is_among = |members: &[MemberId]| {
            members.binary_search_by_key(&node, |member| member.node).is_ok()
        };
        is_among(&self.members) && is_among(&self.synced)
    }
}
