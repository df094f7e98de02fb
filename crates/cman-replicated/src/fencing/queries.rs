//! What a node knows about fencing.

use super::{
    Fate, FenceProgress, FenceRecord, GuardPromise, NodeFencing, Presence, Snapshot, Standing,
};
use crate::ReplicatedState;
use cman_types::{NodeId, lock::LockName};

impl ReplicatedState {
    const fn fencing_state(&self) -> &Snapshot {
        &self.fencing.state.known
    }

    /// The last reported fencing of a node.
    #[must_use]
    pub fn fenced(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fencing_state().records.get(&node)
    }

    /// The last reported fencings of all nodes.
    pub fn all_fenced(&self) -> impl Iterator<Item = (NodeId, &FenceRecord)> {
        self.fencing_state().records.iter().map(|(node, record)| (*node, record))
    }

    /// What is known about a member. Of a lost node, only the guard that it had is known.
    #[must_use]
    pub fn presence(&self, node: NodeId) -> Presence {
        let present = self.fencing_state().present.get(&node).cloned();
        present.unwrap_or_else(|| Presence { guard: self.guard_of(node), ..Presence::default() })
    }

    fn guard_of(&self, node: NodeId) -> Option<GuardPromise> {
        let Snapshot { present, absent, .. } = self.fencing_state();
        let recalled = || self.fencing.state.recalled.guard(node);
        let lost = || absent.get(&node).map_or_else(recalled, |absence| absence.guard);
        present.get(&node).map_or_else(lost, |member| member.guard)
    }

    /// The fenced work that may run on machines that are no members (FR-16).
    #[must_use]
    pub fn writers(&self) -> Vec<(NodeId, LockName)> {
        let state = &self.fencing.state;
        let absent =
            state.works.open().filter(|(id, it)| it.is_former || state.member(*id).is_none());
        absent.flat_map(|(id, it)| it.holdings.keys().map(move |name| (id, name.clone()))).collect()
    }

    /// Whether the present machine of a node may be writing, be it a member or not.
    #[must_use]
    pub fn may_write(&self, node: NodeId) -> bool {
        self.fencing.state.works.open().any(|(its, work)| its == node && !work.is_former)
    }

    /// The node ids of the machines that may be writing, and whose id another one has taken.
    pub fn replaced_writers(&self) -> impl Iterator<Item = NodeId> {
        self.fencing.state.works.open().filter(|(_, work)| work.is_former).map(|(node, _)| node)
    }

    /// Whether this node is without its storage (FR-15).
    pub(crate) fn lacks_storage(&self) -> bool {
        let me = self.fencing.me;
        let is_cut = self.presence(me).mark.is_some() && !self.fencing.state.is_fenced_by_guard(me);
        is_cut || self.locks.rules().unfencing.contains(me) && !self.fencing.is_unfenced
    }

    /// Whether this node must not unfence itself, because old work would write again (FR-15).
    fn stays_fenced(&self) -> bool {
        self.locks.rules().unfencing.contains(self.fencing.me) && self.locks.has_work_left_over()
    }

    /// What the members do about a node that has to be fenced.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceProgress> {
        self.fencing_state().absent.get(&node)?.work()
    }

    /// The last failure of the open fencing of a node, also while another attempt runs.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceProgress> {
        let absence = self.fencing_state().absent.get(&node)?;
        absence.work().and(absence.failure.as_ref())
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceProgress)> {
        let absent = self.fencing_state().absent.iter();
        absent.filter_map(|(node, absence)| Some((*node, absence.work()?)))
    }

    /// Whether the unknown nodes were named since the cluster started (FR-08).
    #[must_use]
    pub const fn is_fencing_settled(&self) -> bool {
        self.fencing_state().is_settled
    }

    /// The state of a node, as far as it follows from this service alone.
    #[must_use]
    pub fn fencing_of(&self, node: NodeId) -> NodeFencing {
        let Snapshot { present, absent, .. } = self.fencing_state();
        let (member, absence) = (self.fencing.state.member(node), absent.get(&node));
        let (is_me, waits) = (node == self.fencing.me, self.fencing.guard_waits.waits_for(node));
        let is_marked = present.get(&node).is_some_and(|member| member.mark.is_some());
        let is_new =
            is_me && self.locks.rules().fenceable.contains(node) && self.is_join_unstored();
        let standing = match absence.map(|absence| &absence.fate) {
            _ if member.is_some() => Standing::Member,
            None => Standing::Unknown,
            Some(Fate::Open(_)) => Standing::Lost,
            Some(Fate::Fenced) if waits => Standing::Lost,
            Some(Fate::Fenced) => Standing::Fenced,
            Some(Fate::Left) => Standing::Left,
        };
        NodeFencing {
            node,
            standing,
            period: self.fencing.state.period_of(node),
            incarnation: member.or_else(|| absence?.last).map_or(0, |it| it.incarnation.0),
            is_claimed: waits || absence.is_some_and(|absence| absence.claimant().is_some()),
            is_fenced_member: is_marked || is_me && self.stays_fenced(),
            is_restarting: false,
            is_awaited: standing == Standing::Lost || waits || is_new,
            guard_ms: self.guard_of(node).map(|guard| guard.within_ms),
        }
    }
}
