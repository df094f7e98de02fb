//! Votes that an administrator changes while the cluster runs.

use cman_types::{ExpectedVotes, NodeId, NodeSet, VoteChange, VoteOverrides, VoteState};
use core::fmt;

use crate::votes::{ViewVotes, VoteAgreement, VoteRules};

/// The largest number of votes of a node, and of expected votes.
pub const VOTES_MAX: u32 = 2_147_483_647;

/// Why a vote change is refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum VoteChangeError {
    /// The number is not from 1 to [`VOTES_MAX`].
    Range(u32),
    /// The node is not configured.
    NotConfigured(NodeId),
    /// The node is not a member of the view.
    NotMember(NodeId),
    /// Quorum would need more votes than are present.
    TooHigh {
        /// Votes that quorum would need.
        needed: u32,
        /// Votes that are present.
        present: u32,
    },
    /// Quorum would need less than half of the present votes.
    TooLow {
        /// Votes that quorum would need.
        needed: u32,
        /// Votes that are present.
        present: u32,
    },
    /// The nodes that a new configuration adds would be a majority without the others.
    NewMajority {
        /// Votes of the new nodes.
        new: u32,
        /// Votes of all nodes.
        total: u32,
    },
    /// The view has no quorum: nodes elsewhere may act by the old votes.
    NotQuorate,
    /// The view has quorum only with a quorum device, which stores no change: absent nodes could
    /// get its votes later, and act by the old count.
    NeedsDevice,
    /// The view has quorum only with the witness, and a configuration would change how votes count.
    NeedsWitness {
        /// Votes of the members.
        present: u32,
    },
    /// The view has quorum only with the witness, whose vote would pause for other times (W-07).
    WitnessTimes,
    /// A maintenance would extend the token of a cluster with a quorum device (CF-16).
    LongTokenWithDevice,
    /// The view could have quorum at the time of the request, and cannot any more.
    QuorumLost,
    /// Disallowed nodes are present: their state must not be merged with ours.
    Disallowed,
    /// This node is in no view.
    NoView,
    /// The coordinator could not start the change in time.
    NotInTime,
}

impl fmt::Display for VoteChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(votes) => write!(f, "{votes} votes are not from 1 to {VOTES_MAX}"),
            Self::NotConfigured(node) => write!(f, "there is no node {node} in the configuration"),
            Self::NotMember(node) => write!(f, "node {node} is not a member of the cluster now"),
            Self::TooHigh { needed, present } => {
                write!(
                    f,
                    "quorum would take {needed} votes, and {present} are here: start more nodes \
                     first"
                )
            }
            Self::TooLow { needed, present } => {
                write!(f, "quorum would take {needed} votes, less than half of the {present} here")
            }
            Self::NewMajority { new, total } => write!(
                f,
                "the new nodes would have {new} of {total} votes, a majority without the others: \
                 add fewer nodes, start them, and then add the rest"
            ),
            Self::NotQuorate => f.write_str(
                "without quorum no votes of nodes are changed, because others may act by the old \
                 ones",
            ),
            Self::NeedsDevice => f.write_str(
                "quorum rests on the quorum device, which may later vote for absent nodes that do \
                 not know the change",
            ),
            Self::NeedsWitness { present } => write!(
                f,
                "quorum rests on the witness, so the nodes, their votes and the witness must stay: \
                 start the absent nodes, or use `cman node replace` or `cman node remove`; to \
                 remove several that are off for good, run `cman quorum expect {present}` first"
            ),
            Self::LongTokenWithDevice => f.write_str(
                "a quorum device does not wait for the long token of a maintenance: replace it \
                 with `cman witness add`, or use `cman maintenance begin --service`",
            ),
            Self::WitnessTimes => f.write_str(
                "quorum rests on the witness, and another token or poll would interrupt its vote: \
                 start or replace the absent nodes first",
            ),
            Self::QuorumLost => f.write_str(
                "quorum was lost meanwhile, and not all was changed: see `cman status`, and \
                 ask again once there is quorum",
            ),
            Self::Disallowed => {
                f.write_str("there are disallowed nodes: nothing is changed while they are there")
            }
            Self::NoView => f.write_str("this node is in no view yet"),
            Self::NotInTime => f.write_str(
                "not all was changed in time, because some member is late, was lost a moment ago, \
                 or has not stored the last change: see `cman status`, and ask again",
            ),
        }
    }
}

impl core::error::Error for VoteChangeError {}

impl VoteRules {
    /// These rules with the votes that administrators changed.
    #[must_use]
    pub fn with_overrides(&self, overrides: &VoteOverrides) -> Self {
        let mut rules = self.clone();
        for (node, votes) in &mut rules.votes {
            if let Some(changed) = overrides.votes.get(node) {
                *votes = *changed;
            }
        }
        let total = rules.total();
        rules.expected_votes = match overrides.expected {
            Some(ExpectedVotes { votes, total: configured_total }) => {
                votes.saturating_add(total.saturating_sub(configured_total))
            }
            None => self.configured_expected(total),
        };
        rules
    }

    /// The configured expected votes, for nodes that have `total` votes together.
    fn configured_expected(&self, total: u32) -> u32 {
        if total > self.total() { self.expected_votes.max(total) } else { self.expected_votes }
    }

    /// Whether the votes of a view are already those that the change requests.
    #[must_use]
    pub fn is_in_force(&self, agreement: &VoteAgreement, change: VoteChange) -> bool {
        let VoteAgreement { members, vote_state, abstaining, .. } = agreement;
        let rules = self.with_overrides(&vote_state.overrides);
        match change {
            VoteChange::Votes { node, votes } => rules.votes_of(node) == votes,
            VoteChange::Expected { votes } => {
                let requested = self.majority(&self.apply(vote_state, members, change));
                rules.expected_without(&vote_state.removed) == votes
                    && self.majority(vote_state) == requested
                    && abstaining.is_empty()
            }
        }
    }

    /// The vote state after these members have made the change. The requested expected votes
    /// exclude removed nodes.
    #[must_use]
    pub fn apply(&self, before: &VoteState, members: &NodeSet, change: VoteChange) -> VoteState {
        let mut vote_state = before.clone();
        let overrides = &mut vote_state.overrides;
        match change {
            VoteChange::Votes { node, votes } if self.votes_of(node) == votes => {
                overrides.votes.remove(&node);
            }
            VoteChange::Votes { node, votes } => {
                overrides.votes.insert(node, votes);
            }
            VoteChange::Expected { votes } => {
                let rules = self.with_overrides(overrides);
                let nodes =
                    self.votes.keys().copied().collect::<NodeSet>().without(&before.removed);
                let lowers_quorum = votes / 2 < rules.sum(nodes.iter()) / 2 && !self.two_node;
                overrides.uncounted =
                    if lowers_quorum { nodes.without(members) } else { NodeSet::new() };
                let votes = votes.saturating_add(rules.sum(before.removed.iter()));
                overrides.expected = Some(ExpectedVotes { votes, total: rules.total() });
            }
        }
        vote_state
    }

    /// The change by which the cluster expects all votes of a quorum device. `None` if it does
    /// already, or if the device cannot count, as with `two_node`.
    #[must_use]
    pub fn expecting_device(&self, vote_state: &VoteState, device: u32) -> Option<VoteChange> {
        let counts = |state| self.majority(state).device_votes(device) == device;
        let rules = self.with_overrides(&vote_state.overrides);
        let of_nodes = rules.total().saturating_sub(rules.sum(vote_state.removed.iter()));
        let change = VoteChange::Expected { votes: of_nodes.saturating_add(device) };
        // It lowers nothing, so the members do not matter.
        let after = self.apply(vote_state, &NodeSet::new(), change);
        (!counts(vote_state) && counts(&after)).then_some(change)
    }

    /// Checks whether a view may make the change. Quorum devices do not count, because all
    /// members must come to the same answer.
    ///
    /// # Errors
    /// The change is not allowed in this view.
    pub fn check_change(
        &self,
        agreement: &VoteAgreement,
        change: VoteChange,
    ) -> Result<(), VoteChangeError> {
        let (VoteChange::Votes { votes, .. } | VoteChange::Expected { votes }) = change;
        if !(1..=VOTES_MAX).contains(&votes) {
            return Err(VoteChangeError::Range(votes));
        }
        if let VoteChange::Votes { node, .. } = change {
            if !self.votes.contains_key(&node) {
                return Err(VoteChangeError::NotConfigured(node));
            }
            if !agreement.members.contains(node) {
                return Err(VoteChangeError::NotMember(node));
            }
            if !self.evaluate(agreement, 0).eligible {
                return Err(VoteChangeError::NotQuorate);
            }
        }
        let vote_state = self.apply(&agreement.vote_state, &agreement.members, change);
        // The ballot admits the members that abstain.
        let after = VoteAgreement { vote_state, abstaining: NodeSet::new(), ..agreement.clone() };
        let ViewVotes { needed, present, .. } = self.evaluate(&after, 0);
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
