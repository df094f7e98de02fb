//! Decides how far the members trust what they have stored about absent nodes (FR-19).
//!
//! A node begins to write only after a quorum has stored that it is back (FR-18). So the stored
//! records are up to date if every quorum since they were written has included one of the present
//! members. A majority proves that, and so does a witness that has named no absent node since.

use super::{Memory, MemoryOperation};
use crate::{ReplicatedState, message::Message};
use cman_types::{Epoch, NodeId, NodeSet};
use cman_wire::choice;

/// How the votes of the view count.
pub trait Votes {
    /// Whether these nodes have a node in common with every quorum that can have existed.
    fn is_majority(&self, nodes: &NodeSet) -> bool;
    /// Whether the cluster has a witness, and these nodes are a majority with it.
    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool;
    /// Whether the other nodes could not have had quorum without these. Nodes that were declared
    /// off in an earlier view do not count.
    fn is_indispensable(&self, nodes: &NodeSet) -> bool;
    /// The streak of the witness's log (W-20), while its last record names exactly the members.
    fn witness_streak(&self) -> Option<u64>;
}

/// Which parts of the stored records are certainly up to date (FR-19).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Trust {
    /// An absent node may have done anything since the records were written.
    Nothing,
    /// An absent node may be writing again, but the promise of its guard still holds.
    Guards,
    /// An absent node cannot have begun new work, so *fenced* and *left* hold as well.
    All,
}

choice!(Trust { 0 = Nothing, 1 = Guards, 2 = All });

/// What this node can show about its own memory.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Evidence {
    /// See [`super::Memory::is_complete`].
    pub(super) is_complete: bool,
    /// A streak of the witness during which the memory was up to date.
    streak: Option<u64>,
    /// The nodes that the witness certainly no longer names in that streak. It may name any other.
    left_out: NodeSet,
    /// The streak that the witness reports now.
    present_streak: Option<u64>,
    /// The last view in which this node has proposed a [`Trust`].
    proposed_in: Epoch,
}

impl Evidence {
    /// The evidence of a memory that was just read from the disk, together with this streak.
    pub(super) fn restored(memory: &Memory, streak: Option<u64>) -> Self {
        Self {
            is_complete: memory.is_complete,
            streak: streak.filter(|_| memory.is_complete),
            // The streak would not have been stored if the witness had still named one of these.
            left_out: memory.nodes_off().collect(),
            ..Self::default()
        }
    }

    /// The streak to write with this memory. There is none while the witness may still name a node
    /// that the memory has as off, because that node could get the vote again in the same streak.
    pub(super) fn streak_to_store(&self, memory: &Memory) -> Option<u64> {
        self.streak.filter(|_| memory.nodes_off().all(|node| self.left_out.contains(node)))
    }

    /// Notes the present streak, and returns whether it has changed.
    pub(super) fn on_streak(&mut self, streak: Option<u64>) -> bool {
        core::mem::replace(&mut self.present_streak, streak) != streak
    }

    fn is_streak_unbroken(&self) -> bool {
        self.streak.is_some() && self.streak == self.present_streak
    }
}

impl ReplicatedState {
    /// Whether the decision on trust may still turn *fenced* or *left* nodes into *lost* ones. No
    /// lock is granted while this is true.
    pub(crate) fn awaits_trust(&self) -> bool {
        let stored = &self.fencing.state.stored;
        self.has_memory() && stored.trust.is_none() && !stored.incomplete_members.is_empty()
    }

    /// Whether the memories prove that an unknown node has never begun any work.
    #[must_use]
    pub fn has_never_worked(&self, node: NodeId) -> bool {
        let state = &self.fencing.state;
        state.stored.trust == Some(Trust::All)
            && state.period_of(node) == 0
            && !state.live.absent.contains_key(&node)
    }

    /// Takes the next step in a synced view with quorum.
    pub(super) fn advance_trust(&mut self, view: Epoch, votes: &impl Votes) {
        if self.fencing.state.stored.trust.is_some() {
            self.renew_evidence(votes);
        } else if self.persistence.evidence.proposed_in != view {
            // Members gain quorum at different moments, so the decision is a message, which all
            // apply at the same point of the stream.
            self.persistence.evidence.proposed_in = view;
            let trust = self.justified_trust(votes);
            self.out.multicast(&Message::Memory(MemoryOperation::Trust { epoch: view, trust }));
        }
    }

    fn is_off(&self, node: NodeId) -> bool {
        self.fencing.state.live.absent.get(&node).is_some_and(super::Absence::is_off)
    }

    fn justified_trust(&self, votes: &impl Votes) -> Trust {
        let complete = self.member_nodes().without(&self.fencing.state.stored.incomplete_members);
        let has_witness = votes.is_majority_with_witness(&complete);
        let has_missed_no_vote = has_witness && self.persistence.evidence.is_streak_unbroken();
        if votes.is_majority(&complete) || has_missed_no_vote {
            Trust::All
        } else if has_witness || votes.is_indispensable(&complete) {
            // The witness may have voted for an absent node in between, or that node was declared
            // off without being fenced. But a member that has lost its memory has seen nothing
            // that these did not see, so the live state stands.
            Trust::Guards
        } else {
            Trust::Nothing
        }
    }

    /// This node now has the state of a quorum, with all doubtful parts erased. Whatever it had
    /// lost or missed before no longer matters.
    fn renew_evidence(&mut self, votes: &impl Votes) {
        // The live state is not erased. Without a majority, it may date from before the streak.
        let members = self.member_nodes();
        let may_be_stale = |node| self.is_off(node) && !self.fencing.guard_waits.has_observed(node);
        let is_current =
            votes.is_majority(&members) || !self.locks.working_nodes().any(may_be_stale);
        let mut renewed = Evidence { is_complete: true, ..self.persistence.evidence.clone() };
        if renewed.present_streak.is_some() && (is_current || renewed.is_streak_unbroken()) {
            renewed.streak = renewed.present_streak;
            let known: NodeSet = self.fencing.state.node_records().into_keys().collect();
            renewed.left_out = known.without(&members);
        }
        if renewed != self.persistence.evidence {
            self.persistence.evidence = renewed;
            self.persistence.schedule_write();
        }
    }
}
