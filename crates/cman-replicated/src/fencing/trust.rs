//! Decides how far the members trust what they have stored about absent nodes (FR-19).
//!
//! Each member keeps a *memory* on its disk, with a record of every node. A record that says that a
//! node is *off*, because it was fenced or left cleanly, saves a fencing after a reboot. But that
//! node may have come back and begun to write while this member was down.
//!
//! A returning node begins to write only after a quorum has stored that it is back (FR-18). So the
//! records are up to date if every quorum since they were written has included one of the present
//! members. There are two ways to prove that:
//!
//! - The members are a majority, which overlaps every quorum.
//! - They are a majority together with the *witness*, a tie-breaker outside the cluster, and no
//!   absent node can have had the witness's vote. The witness votes only for the nodes that the
//!   last entry of its log *names*. A *streak* is a series of entries in which no name is ever
//!   added.
//!
//! As an example of the second way, n2 of a pair is fenced, and the witness then names only n1. n1
//! stores the id of the streak with its memory, and reboots. If the witness is still in the same
//! streak, n2 has not been named again, and cannot have had quorum. So n2 is still off.
//!
//! Both proofs count only the members whose memory is *complete*, that is, was not lost or damaged.
//! The members decide anew after each *sync*, in which nodes that meet merge their states.

use super::{Absence, Memory, MemoryOperation};
use crate::{ReplicatedState, message::Message};
use cman_types::{Epoch, NodeId, NodeSet};
use cman_wire::choice;

/// The questions about quorum that the decision depends on.
pub trait Votes {
    /// Whether these nodes have a node in common with every quorum that can have existed.
    fn is_majority(&self, nodes: &NodeSet) -> bool;
    /// Whether the cluster has a witness, and these nodes are a majority with it.
    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool;
    /// Whether any quorum must have included one of these nodes. Nodes that an operator has
    /// declared to be off in an earlier view are assumed not to have voted.
    fn is_indispensable(&self, nodes: &NodeSet) -> bool;
    /// The id of the witness's streak (W-20), if its last entry names exactly the members.
    fn witness_streak(&self) -> Option<u64>;
}

/// Which parts of the stored records are certainly up to date (FR-19).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Trust {
    /// An absent node may have done anything since the records were written.
    Nothing,
    /// An absent node may be writing again. But if its guard has promised to stop its programs when
    /// it loses quorum, that promise still holds.
    Guards,
    /// An absent node cannot have begun new work, so a node that is stored as off is still off.
    All,
}

choice!(Trust { 0 = Nothing, 1 = Guards, 2 = All });

/// The facts with which this node can prove that its memory is up to date.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Evidence {
    /// Whether the memory has everything that this node has ever acknowledged as stored.
    pub(super) is_complete: bool,
    /// The last streak during which the memory is known to have been up to date.
    streak: Option<u64>,
    /// The nodes that the witness has certainly stopped naming during `streak`.
    left_out: NodeSet,
    /// The streak that the witness reports now.
    present_streak: Option<u64>,
    /// The last view in which this node has proposed a [`Trust`].
    proposed_in: Epoch,
}

impl Evidence {
    /// The evidence of a memory that was just read from the disk, together with `stored_streak`.
    pub(super) fn restored(memory: &Memory, stored_streak: Option<u64>) -> Self {
        Self {
            is_complete: memory.is_complete,
            streak: if memory.is_complete { stored_streak } else { None },
            // `streak_to_store` stores a streak only if all these nodes are left out.
            left_out: memory.nodes_off().collect(),
            ..Self::default()
        }
    }

    /// The streak to write to the disk together with this memory.
    ///
    /// Suppose that n2 has just left, and that the witness still names it. n2 could then come back
    /// and get the vote within the same streak, so that streak would prove nothing. So a streak is
    /// stored only if it leaves out every node that the memory has as off.
    pub(super) fn streak_to_store(&self, memory: &Memory) -> Option<u64> {
        let are_all_left_out = memory.nodes_off().all(|node| self.left_out.contains(node));
        if are_all_left_out { self.streak } else { None }
    }

    /// Notes the streak that the witness reports now, and returns whether it has changed.
    pub(super) fn on_streak(&mut self, streak: Option<u64>) -> bool {
        let has_changed = self.present_streak != streak;
        self.present_streak = streak;
        has_changed
    }

    fn is_streak_unbroken(&self) -> bool {
        self.streak.is_some() && self.streak == self.present_streak
    }
}

impl ReplicatedState {
    /// Whether locks have to wait for the decision on [`Trust`]. If a member has lost its memory,
    /// the decision may be that nodes which count as off now have to be fenced again.
    pub(crate) fn awaits_trust(&self) -> bool {
        let stored = &self.fencing.state.stored;
        stored.trust.is_none() && !stored.incomplete_members.is_empty()
    }

    /// Whether the memories prove that a node has never begun any work: they are fully trusted, and
    /// do not show that it has ever been a member.
    #[must_use]
    pub fn has_never_worked(&self, node: NodeId) -> bool {
        let state = &self.fencing.state;
        let was_never_member = state.period_of(node) == 0;
        state.stored.trust == Some(Trust::All)
            && was_never_member
            && !state.live.absent.contains_key(&node)
    }

    /// Proposes a decision if there is none yet, and otherwise keeps the evidence up to date. Call
    /// it only after the sync, while this node has quorum.
    pub(super) fn advance_trust(&mut self, view: Epoch, votes: &impl Votes) {
        let is_decided = self.fencing.state.stored.trust.is_some();
        if is_decided {
            self.renew_evidence(votes);
        } else if self.persistence.evidence.proposed_in != view {
            // Members gain quorum at different moments, but must all apply the same decision at the
            // same point. So each sends a proposal, and the first one that is delivered decides.
            self.persistence.evidence.proposed_in = view;
            let trust = self.justified_trust(votes);
            self.out.multicast(&Message::Memory(MemoryOperation::Trust { epoch: view, trust }));
        }
    }

    fn justified_trust(&self, votes: &impl Votes) -> Trust {
        let complete = self.member_nodes().without(&self.fencing.state.stored.incomplete_members);
        let is_majority_with_witness = votes.is_majority_with_witness(&complete);
        let is_proven_by_streak =
            is_majority_with_witness && self.persistence.evidence.is_streak_unbroken();

        if votes.is_majority(&complete) || is_proven_by_streak {
            Trust::All
        } else if is_majority_with_witness || votes.is_indispensable(&complete) {
            // An absent node may be writing: the witness may have voted for it, or an operator may
            // have declared it off without fencing it. So `Trust::All` is not justified.
            //
            // But a member that has lost its memory cannot have been in a quorum without one of the
            // `complete` members, so it has forgotten nothing that only it saw. Unlike with
            // `Trust::Nothing`, the nodes that the running daemons have as off therefore need not
            // be fenced again.
            Trust::Guards
        } else {
            Trust::Nothing
        }
    }

    /// Updates the evidence after the decision. This node now has the records of a quorum, with all
    /// doubtful parts erased. So its memory is complete, whatever it had lost before.
    fn renew_evidence(&mut self, votes: &impl Votes) {
        let members = self.member_nodes();
        let mut renewed = Evidence { is_complete: true, ..self.persistence.evidence.clone() };

        // The decision erases only stored records. This daemon may itself still believe that n2 is
        // off, although n2 came back while this node had no quorum. A new streak must not vouch for
        // such a belief. The belief is sound if this node has had quorum ever since n2 went off
        // (`has_observed`), or if the members are a majority, one of which would have seen n2
        // return. Nodes that only vote never write, so only the working nodes matter.
        let may_be_stale = |node| self.is_off(node) && !self.fencing.guard_waits.has_observed(node);
        let is_current =
            votes.is_majority(&members) || !self.locks.working_nodes().any(may_be_stale);

        if renewed.present_streak.is_some() && (is_current || renewed.is_streak_unbroken()) {
            renewed.streak = renewed.present_streak;
            // The witness reports a streak only while it names exactly the members.
            let known: NodeSet = self.fencing.state.node_records().into_keys().collect();
            renewed.left_out = known.without(&members);
        }

        if renewed != self.persistence.evidence {
            self.persistence.evidence = renewed;
            self.persistence.schedule_write();
        }
    }

    fn is_off(&self, node: NodeId) -> bool {
        self.fencing.state.live.absent.get(&node).is_some_and(Absence::is_off)
    }
}
