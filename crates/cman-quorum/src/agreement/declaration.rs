//! Lets a minority continue when an administrator declares that all other nodes are off.
//!
//! Suppose that three of five nodes are destroyed. The other two cannot change the votes, because
//! that needs a majority. So the administrator sets the expected votes to 2. This *declaration*
//! takes the place of the majority in the next *ballot*, which is a proposal of a new view.
//!
//! The administrator only knows that the other nodes are off *now*. So a declaration ends when all
//! daemons that know it have stopped, and the nodes then fall back on the vote state from before
//! it. That state is kept in [`Declaration::before`].
//!
//! A *count* ([`Majority`]) says how many votes each node has, and how many a quorum needs. A
//! quorum must satisfy every count that the vote state lists.

use cman_types::{
    Declaration, Majority, NodeSet, VoteChange, VoteState, VoteVersion, vote_state::MAJORITIES_MAX,
};

use super::{BallotVoteChanges, add_count};
use crate::{reports::KnownVotes, votes::VoteRules};

impl BallotVoteChanges {
    /// Whether the ballot is a declaration if its members turn out not to be a majority.
    ///
    /// An administrator who set the expected votes while the nodes had a majority has not said that
    /// any node is off, even if that majority is gone by the time of the ballot.
    pub(super) const fn may_declare(&self) -> bool {
        matches!(self.vote_change, Some(VoteChange::Expected { .. })) && !self.from_eligible_view
    }
}

/// Bases `next` on a declaration that `ballot` makes. `previous` is the state that it replaces.
pub(super) fn declare(next: &mut VoteState, ballot: VoteVersion, previous: &VoteState) {
    let before = previous.without_declaration().cloned();
    next.declaration = Some(Box::new(Declaration { ballot, before }));

    // The earlier counts protect against absent nodes that still use them, and those nodes are off.
    next.majorities.clear();
}

impl VoteRules {
    /// Removes the declaration from `next` if the members of the ballot can do without it.
    /// Otherwise drops the state from before the declaration, if it is no longer safe to fall back
    /// on.
    pub(super) fn review_declaration(
        &self,
        next: &mut VoteState,
        known: &KnownVotes,
        changes: &BallotVoteChanges,
    ) {
        let Some(declaration) = &mut next.declaration else { return };

        if let Some(joint) = self.joint_counts(declaration, &next.majorities, known) {
            next.majorities = joint;
            next.declaration = None;
            return;
        }
        if let Some(unanimous) = self.unanimous_count(known, changes) {
            add_count(&mut next.majorities, unanimous);
            next.declaration = None;
            return;
        }

        // The state from before the declaration is dropped in two cases. If the ballot switches to
        // a new configuration, that state no longer fits. And if a member has lost its stored state
        // (it *abstains*), that member may have known a newer one.
        if changes.next_rules.is_some() || !known.abstaining.is_empty() {
            declaration.before = None;
        }
    }

    /// If enough nodes have returned to be a majority by the state before the declaration, the
    /// ballot can be an ordinary change. Returns `counts` together with the counts of that state.
    fn joint_counts(
        &self,
        declaration: &Declaration,
        counts: &[Majority],
        known: &KnownVotes,
    ) -> Option<Vec<Majority>> {
        let before = declaration.before.as_ref()?;
        let counts_before = self.counts_if_majority(before, known)?;

        let mut joint = counts.to_vec();
        for count in counts_before {
            add_count(&mut joint, count);
        }

        // The caller still has to add the count that results from this ballot.
        let has_room_for_new_count = joint.len() < MAJORITIES_MAX;
        if has_room_for_new_count { Some(joint) } else { None }
    }

    /// If no configured node is absent, for example because the ballot deletes the absent ones from
    /// the configuration, there is nothing left to declare. Returns a count that needs every node.
    ///
    /// A mere majority would not do. Suppose that n1 and n2 have each continued alone at different
    /// times, each after a declaration of its own. Each has stored a state in which it is a quorum
    /// by itself, and would use that state again if it missed this change. So the change must stay
    /// incomplete until every node has stored it.
    fn unanimous_count(&self, known: &KnownVotes, changes: &BallotVoteChanges) -> Option<Majority> {
        // Only nodes that are in both the old and the new configuration are required. A node that
        // is just being added has never had a vote, so it cannot have a competing state.
        let next_nodes = self.rules_after(changes).nodes();
        let required: NodeSet = next_nodes.filter(|node| self.votes.contains_key(node)).collect();

        let staying = known.nodes.without(&changes.departing);
        if required.iter().any(|node| !staying.contains(node)) {
            return None;
        }

        let needed = u32::try_from(required.len()).unwrap_or(u32::MAX);
        let one_vote_each = required.iter().map(|node| (node, 1));
        Some(Majority::new(needed, one_vote_each))
    }
}
