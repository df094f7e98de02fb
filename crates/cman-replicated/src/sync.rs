//! Synchronizes the members of a view that come from different previous views. Each member sends a
//! snapshot of its own state. When all snapshots have been delivered, all members apply them at the
//! same position of the stream (G-22).
//!
//! One sync serves all services. Until it ends, other delivered messages are held back. If the view
//! ends first, nothing of the sync is applied.
//!
//! The members of a view fall into classes. The members of a class were synchronized once and have
//! delivered the same messages since. A view with a single class needs no sync.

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
    /// The time that a member has for its snapshot.
    pub(crate) time_max: Duration,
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
    /// The received snapshots.
    pub(crate) snapshots: AllSnapshots,
    /// The operations delivered meanwhile with their senders, in order (G-23).
    pub(crate) held: Vec<(MemberId, Bytes)>,
    /// When the coordinator names the members whose snapshots are missing.
    deadline: Instant,
    /// It has named them, so it has to say when their snapshots arrive.
    is_late: bool,
}

impl Sync {
    pub(crate) fn new(me: MemberId, time_max: Duration) -> Self {
        Self { me, time_max, members: Vec::new(), synced: vec![me], round: None }
    }

    /// Whether a view leaves out a member of the present one, also of another class.
    pub(crate) fn is_left_out_by(&self, view: &View) -> bool {
        self.members.iter().any(|member| !view.contains(member))
    }

    /// Keeps the members of the class that entered the new view together with this node (G-20).
    /// Returns their nodes, and whether the class lost any.
    pub(crate) fn on_view(&mut self, info: &ViewInfo<'_>) -> (NodeSet, bool) {
        self.members = info.view.ids().collect();
        let came: NodeSet = info.transitional.iter().copied().collect();
        let before = self.synced.len();
        self.synced
            .retain(|it| *it == self.me || (came.contains(it.node) && info.view.contains(it)));
        (self.synced.iter().map(|member| member.node).collect(), self.synced.len() < before)
    }

    /// Starts a sync, unless all members of the view are one class. All members agree on this
    /// (G-20). Returns whether it started.
    pub(crate) fn start(&mut self, now: Instant, view: ViewId) -> bool {
        let (snapshots, deadline) = (AllSnapshots::new(), now + self.time_max);
        let round = SyncRound { view, snapshots, held: Vec::new(), deadline, is_late: false };
        self.round = (self.synced != self.members).then_some(round);
        self.round.is_some()
    }

    /// Adds the snapshots of a member. Only the first message counts, and only if it belongs to
    /// this view (G-21). Ends the sync and returns it once all have arrived (G-22).
    pub(crate) fn on_snapshots(
        &mut self,
        sender: MemberId,
        new: Snapshots,
        out: &mut Outbox,
    ) -> Option<SyncRound> {
        let round = self.round.as_mut()?;
        if new.view != round.view || self.members.binary_search(&sender).is_err() {
            return None;
        }
        round.snapshots.entry(sender.node).or_insert(new);
        if round.is_late {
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

    /// At the deadline the coordinator names the members whose snapshots are missing, and repeats
    /// this after the same time. It names no member before its own snapshot was delivered, since
    /// until then the stream itself is stalled (G-24).
    pub(crate) fn on_timeout(&mut self, now: Instant, out: &mut Outbox) {
        if now < self.due() {
            return;
        }
        let Some(round) = &mut self.round else { return };
        round.deadline = now + self.time_max;
        if round.snapshots.contains_key(&self.me.node) {
            let nodes = self.members.iter().map(|member| member.node);
            let silent = nodes.filter(|node| !round.snapshots.contains_key(node));
            out.push(Output::Evict { nodes: silent.collect() });
            round.is_late = true;
        }
    }

    /// When the coordinator has to check the deadline.
    pub(crate) fn due(&self) -> Instant {
        let round = self.round.as_ref().filter(|round| round.view.coordinator == self.me);
        round.map_or(Instant::FAR, |round| round.deadline)
    }

    /// Whether the member is synchronized with this node.
    pub(crate) fn is_synced(&self, member: &MemberId) -> bool {
        self.synced.binary_search(member).is_ok()
    }

    /// Whether the node is a member of the view and synchronized with this one.
    pub(crate) fn is_synced_member(&self, node: NodeId) -> bool {
        let among = |members: &[MemberId]| {
            members.binary_search_by_key(&node, |member| member.node).is_ok()
        };
        among(&self.members) && among(&self.synced)
    }
}
