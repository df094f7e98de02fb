//! Answers the questions that the daemon and the locks ask about fencing.
//!
//! An absent node is *lost* if it has to be fenced, *fenced* once that is done, *left* if it has
//! stopped cleanly, and *unknown* if no member has seen it since the cluster started. The fencing
//! of a lost node is called *open*. A *guard* is a program that stops the work of its own node when
//! that node loses quorum, so that the others can fence the node just by waiting.
//!
//! Most answers come straight from the state that all members share.
//! [`ReplicatedState::fencing_of`] adds the waits that only this node knows about.

use super::{
    AbsentState, FenceProgress, FenceRecord, GuardPromise, GuardWait, NodeFencing, Presence,
    Snapshot, Standing,
};
use crate::ReplicatedState;
use cman_types::{Instant, NodeId, lock::LockName};

const NANOS_PER_MILLI: u128 = 1_000_000;

impl ReplicatedState {
    const fn live_fencing(&self) -> &Snapshot {
        &self.fencing.state.live
    }

    /// The last reported fencing of a node.
    #[must_use]
    pub fn fenced(&self, node: NodeId) -> Option<&FenceRecord> {
        self.live_fencing().records.get(&node)
    }

    /// The last reported fencings of all nodes.
    pub fn all_fenced(&self) -> impl Iterator<Item = (NodeId, &FenceRecord)> {
        self.live_fencing().records.iter().map(|(node, record)| (*node, record))
    }

    /// What is known about a member. For an absent node, it has only the promise of its guard.
    #[must_use]
    pub fn presence(&self, node: NodeId) -> Presence {
        let present = self.live_fencing().present.get(&node).cloned();
        present.unwrap_or_else(|| Presence { guard: self.guard_of(node), ..Presence::default() })
    }

    /// The promise of a node's guard. For an unknown node, it comes from the members' disks.
    fn guard_of(&self, node: NodeId) -> Option<GuardPromise> {
        let Snapshot { present, absent, .. } = self.live_fencing();
        if let Some(presence) = present.get(&node) {
            presence.guard
        } else if let Some(absence) = absent.get(&node) {
            absence.guard
        } else {
            self.fencing.state.stored.trusted_guard(node)
        }
    }

    /// How long this node still has to wait for the guard of an absent node (FR-09). `None` if the
    /// guard has promised nothing. `is_quorate` says whether this node has quorum at `now`.
    #[must_use]
    pub fn guard_wait(&self, now: Instant, is_quorate: bool, node: NodeId) -> Option<GuardWait> {
        let state = &self.fencing.state;
        if state.member(node).is_some() {
            return None;
        }
        let guard = self.guard_of(node)?;

        // During a sync, another member may yet bring a longer promise or a later period.
        let left_ms = match self.fencing.guard_waits.end_of_promise(node, guard) {
            Some(end) if is_quorate && !self.is_syncing() => {
                end.since(now).as_nanos().div_ceil(NANOS_PER_MILLI).try_into().ok()?
            }
            _ => guard.within_ms,
        };
        Some(GuardWait { node, period: state.period_of(node), left_ms })
    }

    /// The locks under which absent machines may still be writing to shared storage (FR-16).
    ///
    /// This includes *former* machines, whose node id has since been given to a replacement. Such a
    /// machine is absent even while a node with its id is a member.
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

    /// Whether the machine that now has this node id may be writing, as a member or otherwise.
    #[must_use]
    pub fn may_write(&self, node: NodeId) -> bool {
        self.fencing.state.writers.active_nodes().any(|writer| writer == node)
    }

    /// The node ids of the former machines that may still be writing.
    pub fn replaced_writers(&self) -> impl Iterator<Item = NodeId> {
        self.fencing.state.writers.active().filter(|(_, held)| held.is_former).map(|(node, _)| node)
    }

    /// Whether this node has to assume that it is locked out of the shared storage (FR-15).
    pub(crate) fn lacks_storage(&self) -> bool {
        let me = self.fencing.me;
        let state = &self.fencing.state;

        // A member is *marked* if it was reported as fenced. This node is still running, so unless
        // its guard has merely stopped its programs, that fencing has taken its storage away.
        let is_cut_off = state.mark_of(me).is_some() && !state.is_fenced_by_guard(me);
        // Some nodes are configured to request access to the storage after each start of their
        // daemon, which is called *unfencing*.
        let awaits_unfencing = self.uses_unfencing() && !self.fencing.is_unfenced;

        is_cut_off || awaits_unfencing
    }

    /// Whether this node must not unfence itself yet. A service that has lost its lock may still be
    /// running here, and would write to the storage as soon as access is restored (FR-15).
    fn stays_fenced(&self) -> bool {
        self.uses_unfencing() && self.locks.has_work_left_over()
    }

    fn uses_unfencing(&self) -> bool {
        self.locks.rules().unfencing.contains(self.fencing.me)
    }

    /// How far the fencing of a node has got; `None` if the node is not lost.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceProgress> {
        self.live_fencing().absent.get(&node)?.progress()
    }

    /// The last failed attempt to fence a lost node, even if the next attempt is already running.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceProgress> {
        let absence = self.live_fencing().absent.get(&node)?;
        if absence.is_lost() { absence.failure.as_ref() } else { None }
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceProgress)> {
        let absent = self.live_fencing().absent.iter();
        absent.filter_map(|(node, absence)| Some((*node, absence.progress()?)))
    }

    /// Whether it was decided since the cluster started which unknown nodes to fence (FR-08).
    #[must_use]
    pub const fn is_fencing_settled(&self) -> bool {
        self.live_fencing().is_settled
    }

    /// The state of a node, as this node shows it to its clients.
    #[must_use]
    pub fn fencing_of(&self, node: NodeId) -> NodeFencing {
        let state = &self.fencing.state;
        let member = state.member(node);
        let absence = state.live.absent.get(&node);
        let is_me = node == self.fencing.me;
        let is_marked = state.mark_of(node).is_some();

        // After an interruption of its quorum, this node waits again for the guard of a fenced node
        // (FR-14). Meanwhile it shows that node as lost, so that programs wait. It also shows it as
        // claimed by a client, so that no other client starts a fence agent.
        let awaits_guard = self.fencing.guard_waits.waits_for(node);
        let has_claimant = absence.is_some_and(|absence| absence.claimant().is_some());

        // Programs must not write here until the others have stored that this node has joined. If
        // they rebooted before that, they would not know that they have to fence it (FR-18).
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
        let last_member = member.or_else(|| absence?.last);

        NodeFencing {
            node,
            standing,
            period: state.period_of(node),
            incarnation: last_member.map_or(0, |member| member.incarnation.0),
            is_claimed: awaits_guard || has_claimant,
            // Clients do not unfence a node that has this flag, which is what `stays_fenced` needs.
            is_fenced_member: is_marked || (is_me && self.stays_fenced()),
            // The replicated state cannot tell whether only the daemon has ended. The caller sets
            // it.
            is_restarting: false,
            is_awaited: standing == Standing::Lost || awaits_guard || awaits_disks,
            guard_ms: self.guard_of(node).map(|guard| guard.within_ms),
        }
    }
}
