//! Lets an administrator change votes while the cluster runs.
//!
//! The administrator can set the votes of one node, or the *expected votes*, of which a quorum
//! needs more than half. The configuration stays as it is. The differences from it are kept as
//! [`VoteOverrides`] in the [`VoteState`], which all members store.
//!
//! A *removed* node has left the cluster and given up its votes, so they are not expected until it
//! returns. The expected votes that an administrator sets and sees never include removed nodes.
//!
//! A *view* is the list of members on which the nodes have agreed. A *quorum device* is a voter
//! that is not a node, such as a shared disk.

mod error;

use cman_types::{ExpectedVotes, NodeSet, VoteChange, VoteOverrides, VoteState};

use crate::votes::{NO_DEVICE, ViewVotes, VoteAgreement, VoteRules};

pub use error::VoteChangeError;

/// The limit for the votes of one node, and for the expected votes.
pub const VOTES_MAX: u32 = 2_147_483_647;

impl VoteRules {
    /// Returns these rules as administrators have changed them.
    ///
    /// When a node gains votes, the expected votes rise to cover them, since two partitions could
    /// otherwise both have quorum. When a node loses votes, the expected votes do not fall below
    /// the value that was configured or set.
    #[must_use]
    pub fn with_overrides(&self, overrides: &VoteOverrides) -> Self {
        let mut rules = self.clone();
        for (node, votes) in &mut rules.votes {
            if let Some(changed) = overrides.votes.get(node) {
                *votes = *changed;
            }
        }

        // An administrator's value is stored together with the sum of all votes at that moment, so
        // that votes which were gained later can be expected in addition.
        let total = rules.total();
        if let Some(expected) = overrides.expected {
            let gained_since_set = total.saturating_sub(expected.total);
            rules.expected_votes = expected.votes.saturating_add(gained_since_set);
        } else if total > self.total() {
            rules.expected_votes = self.expected_votes.max(total);
        }
        rules
    }

    /// Returns the vote state after `members` have made the change.
    #[must_use]
    pub fn apply(&self, before: &VoteState, members: &NodeSet, change: VoteChange) -> VoteState {
        let mut state = before.clone();
        match change {
            VoteChange::Votes { node, votes } => {
                let is_as_configured = self.votes_of(node) == votes;
                if is_as_configured {
                    state.overrides.votes.remove(&node);
                } else {
                    state.overrides.votes.insert(node, votes);
                }
            }
            VoteChange::Expected { votes } => self.set_expected_votes(&mut state, members, votes),
        }
        state
    }

    fn set_expected_votes(&self, state: &mut VoteState, members: &NodeSet, requested: u32) {
        let rules = self.with_overrides(&state.overrides);
        let voters: NodeSet = self.nodes().filter(|&node| !state.removed.contains(node)).collect();

        // Suppose that three of five nodes lower the expected votes to 3, so that two are a quorum.
        // The two absent nodes would be a quorum as well. So they become *uncounted*, and have no
        // votes until they rejoin. With `two_node`, quorum needs one vote whatever is expected.
        let quorum_of = |expected_votes: u32| expected_votes / 2 + 1;
        let all_votes = rules.sum(voters.iter());
        let lowers_quorum = !self.two_node && quorum_of(requested) < quorum_of(all_votes);
        state.overrides.uncounted =
            if lowers_quorum { voters.without(members) } else { NodeSet::new() };

        // Like the configured value, the stored one includes the votes of removed nodes. Those are
        // deducted again whenever votes are counted, for as long as those nodes stay away.
        let votes = requested.saturating_add(rules.sum(state.removed.iter()));
        state.overrides.expected = Some(ExpectedVotes { votes, total: rules.total() });
    }

    /// Whether a view already counts votes as the change requests.
    #[must_use]
    pub fn is_in_force(&self, agreement: &VoteAgreement, change: VoteChange) -> bool {
        let VoteAgreement { members, vote_state, abstaining, .. } = agreement;
        let rules = self.with_overrides(&vote_state.overrides);
        match change {
            VoteChange::Votes { node, votes } => rules.votes_of(node) == votes,
            VoteChange::Expected { votes } => {
                // Setting the same number again can still have an effect. Nodes that have failed
                // since may become uncounted. And members that *abstain* from voting, because they
                // have lost their vote state, get their votes back.
                let if_set_again = self.apply(vote_state, members, change);
                rules.expected_without(&vote_state.removed) == votes
                    && self.majority(vote_state) == self.majority(&if_set_again)
                    && abstaining.is_empty()
            }
        }
    }

    /// Returns the change that makes the cluster expect the `device` votes of a quorum device,
    /// which count only as far as they are expected.
    ///
    /// Returns `None` if they all count already, or if no change would help, as with `two_node`.
    #[must_use]
    pub fn expecting_device(&self, vote_state: &VoteState, device: u32) -> Option<VoteChange> {
        let device_counts_fully = |state| self.majority(state).device_votes(device) == device;
        if device_counts_fully(vote_state) {
            return None;
        }

        let rules = self.with_overrides(&vote_state.overrides);
        let node_votes = rules.total().saturating_sub(rules.sum(vote_state.removed.iter()));
        let change = VoteChange::Expected { votes: node_votes.saturating_add(device) };

        // `apply` needs the members only for a change that lowers quorum, which this one does not.
        let after = self.apply(vote_state, &NodeSet::new(), change);
        if device_counts_fully(&after) { Some(change) } else { None }
    }

    /// Checks whether a view may make the change. Quorum devices are left out, because each
    /// member sees only its own, and all members must come to the same answer.
    ///
    /// # Errors
    /// A change is refused if quorum would then need more votes than are present, because the
    /// cluster would stop. It is also refused if quorum would need fewer than half of them, as can
    /// happen with `two_node`, where it always needs one vote. The votes of a node can be changed
    /// only if it is a member, and the view has enough votes for quorum.
    pub fn check_change(
        &self,
        agreement: &VoteAgreement,
        change: VoteChange,
    ) -> Result<(), VoteChangeError> {
        let (VoteChange::Votes { votes, .. } | VoteChange::Expected { votes }) = change;
        if !(1..=VOTES_MAX).contains(&votes) {
            return Err(VoteChangeError::Range(votes));
        }

        // The expected votes may be set without quorum, because that is how a minority recovers.
        if let VoteChange::Votes { node, .. } = change {
            if !self.votes.contains_key(&node) {
                return Err(VoteChangeError::NotConfigured(node));
            }
            if !agreement.members.contains(node) {
                return Err(VoteChangeError::NotMember(node));
            }
            if !self.is_eligible_without_device(agreement) {
                return Err(VoteChangeError::NotQuorate);
            }
        }

        // Members that abstain get a new vote state with this change, and then vote again.
        let vote_state = self.apply(&agreement.vote_state, &agreement.members, change);
        let after = VoteAgreement { vote_state, abstaining: NodeSet::new(), ..agreement.clone() };
        let ViewVotes { needed, present, .. } = self.evaluate(&after, NO_DEVICE);
        if needed > present {
            Err(VoteChangeError::TooHigh { needed, present })
        } else if needed < present / 2 {
            Err(VoteChangeError::TooLow { needed, present })
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests;
