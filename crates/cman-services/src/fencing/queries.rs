//! What a node knows about fencing.

use super::{
    Fate, FenceRecord, FenceWork, GuardPromise, NodeFencing, Presence, Snapshot, Standing,
};
use crate::Services;
use cman_types::NodeId;

impl Services {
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
        present.get(&node).map_or_else(|| absent.get(&node)?.guard, |member| member.guard)
    }

    /// What the members do about a node that has to be fenced.
    #[must_use]
    pub fn open_fencing(&self, node: NodeId) -> Option<&FenceWork> {
        self.fencing_state().absent.get(&node)?.work()
    }

    /// The last failure of the open fencing of a node, also while another attempt runs.
    #[must_use]
    pub fn fencing_failure(&self, node: NodeId) -> Option<&FenceWork> {
        let absence = self.fencing_state().absent.get(&node)?;
        absence.work().and(absence.failure.as_ref())
    }

    /// The nodes that have to be fenced.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceWork)> {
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
        let standing = match absence.map(|absence| &absence.fate) {
            _ if member.is_some() => Standing::Member,
            None => Standing::Unknown,
            Some(Fate::Open(_)) => Standing::Lost,
            Some(Fate::Fenced) => Standing::Fenced,
            Some(Fate::Left) => Standing::Left,
        };
        NodeFencing {
            node,
            standing,
            period: self.fencing.state.period_of(node),
            incarnation: member.or_else(|| absence?.last).map_or(0, |it| it.incarnation.0),
            is_claimed: absence.is_some_and(|absence| absence.claimant().is_some()),
            is_fenced_member: present.get(&node).is_some_and(|member| member.mark.is_some()),
            is_restarting: false,
            is_awaited: standing == Standing::Lost,
            guard_ms: self.guard_of(node).map(|guard| guard.within_ms),
        }
    }
}
