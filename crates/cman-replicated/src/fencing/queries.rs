//! Questions of the daemon and of the locks about the fencing state.

use super::{
    AbsentState, FenceProgress, FenceRecord, GuardPromise, NodeFencing, Presence, Snapshot,
    Standing,
};
use crate::ReplicatedState;
use cman_types::{NodeId, lock::LockName};

impl ReplicatedState {
    const fn fencing_state(&self) -> &Snapshot {
        &self.fencing.state.live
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
        if let Some(presence) = present.get(&node) {
            presence.guard
        } else if let Some(absence) = absent.get(&node) {
            absence.guard
        } else {
            self.fencing.state.stored.trusted_guard(node)
        }
    }

    /// The locks under which machines outside of the view may still be writing (FR-16).
    #[must_use]
    pub fn writers(&self) -> Vec<(NodeId, LockName)> {
        let state = &self.fencing.state;
        let mut locks = Vec::new();
        for (node, held) in state.writers.active() {
            if held.is_former || state.member(node).is_none() {
                locks.extend(held.holdings.keys().map(|name| (node, name.clone())));
            }
        }
        locks
    }

    /// Whether the present machine of a node may be writing, be it a member or not.
    #[must_use]
    pub fn may_write(&self, node: NodeId) -> bool {
        self.fencing.state.writers.active_nodes().any(|writer| writer == node)
    }

    /// The node ids of the machines that may be writing, and whose id another one has taken.
    pub fn replaced_writers(&self) -> impl Iterator<Item = NodeId> {
        self.fencing.state.writers.active().filter(|(_, held)| held.is_former).map(|(node, _)| node)
    }

    /// Whether this node is without its storage (FR-15).
    pub(crate) fn lacks_storage(&self) -> bool {
        let me = self.fencing.me;
        let state = &self.fencing.state;
        // A guard only ends programs. Any other fencing that this node survived took its storage.
        let is_cut_off = state.mark_of(me).is_some() && !state.is_fenced_by_guard(me);
        let awaits_unfencing =
            self.locks.rules().unfencing.contains(me) && !self.fencing.is_unfenced;
        is_cut_off || awaits_unfencing
    }

    /// Whether this node must not unfence itself, because old work would write again (FR-15).
    fn stays_fenced(&self) -> bool {
        self.locks.rules().unfencing.contains(self.fencing.me) && self.locks.has_work_left_over()
    }

    /// What the members do about a node that has to be fenced.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceProgress> {
        self.fencing_state().absent.get(&node)?.progress()
    }

    /// The last failure of the open fencing of a node, also while another attempt runs.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceProgress> {
        let absence = self.fencing_state().absent.get(&node)?;
        absence.progress().and(absence.failure.as_ref())
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceProgress)> {
        let absent = self.fencing_state().absent.iter();
        absent.filter_map(|(node, absence)| Some((*node, absence.progress()?)))
    }

    /// Whether the unknown nodes were named since the cluster started (FR-08).
    #[must_use]
    pub const fn is_fencing_settled(&self) -> bool {
        self.fencing_state().is_settled
    }

    /// The state of a node, as far as it follows from this service alone.
    #[must_use]
    pub fn fencing_of(&self, node: NodeId) -> NodeFencing {
        let state = &self.fencing.state;
        let member = state.member(node);
        let absence = state.live.absent.get(&node);
        let is_me = node == self.fencing.me;
        let is_marked = state.mark_of(node).is_some();
        // While this node waits for its guard, a fenced node is shown as lost, so that programs
        // wait, and as claimed, so that no agent runs (FR-14).
        let awaits_guard = self.fencing.guard_waits.waits_for(node);
        // Programs must not write here while the others could forget this node's return (FR-18).
        let awaits_disks =
            is_me && self.locks.rules().fenceable.contains(node) && self.is_join_unstored();
        let standing = match absence.map(|absence| &absence.state) {
            _ if member.is_some() => Standing::Member,
            None => Standing::Unknown,
            Some(AbsentState::Lost(_)) => Standing::Lost,
            Some(AbsentState::Fenced) if awaits_guard => Standing::Lost,
            Some(AbsentState::Fenced) => Standing::Fenced,
            Some(AbsentState::Left) => Standing::Left,
        };
        NodeFencing {
            node,
            standing,
            period: state.period_of(node),
            incarnation: member.or_else(|| absence?.last).map_or(0, |id| id.incarnation.0),
            is_claimed: awaits_guard || absence.is_some_and(|absence| absence.claimant().is_some()),
            is_fenced_member: is_marked || (is_me && self.stays_fenced()),
            is_restarting: false,
            is_awaited: standing == Standing::Lost || awaits_guard || awaits_disks,
            guard_ms: self.guard_of(node).map(|guard| guard.within_ms),
        }
    }
}
