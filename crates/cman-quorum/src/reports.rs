//! What the members of a ballot know about votes, taken together.

use cman_types::{NodeId, NodeSet, VoteState, VoteVersion};
use std::collections::BTreeMap;

/// What one member reports about votes.
#[derive(Clone, Copy, Debug)]
pub struct VoteReport<'a> {
    /// The state that it has stored.
    pub vote_state: &'a VoteState,
    /// Whether it may have lost a newer state.
    pub abstains: bool,
    /// The declaration on which the last view of this incarnation rests.
    pub declaration: Option<VoteVersion>,
}

/// The reports of all members of a ballot.
#[derive(Clone, Debug, Default)]
pub struct KnownVotes {
    /// The members, including the departing ones.
    pub nodes: NodeSet,
    /// Those that may have lost a newer state.
    pub abstaining: NodeSet,
    /// The newest state that counts.
    pub newest: VoteState,
    /// Whether a member has stored a declaration that has ended. Its version may be the highest.
    pub has_ended_declaration: bool,
}

impl KnownVotes {
    /// A state that rests on a declaration counts only if a member has installed a view with that
    /// declaration. Otherwise the state before it counts.
    #[must_use]
    pub fn of(reports: &BTreeMap<NodeId, VoteReport<'_>>) -> Self {
        let holds = |ballot| reports.values().any(|report| report.declaration == Some(ballot));
        let mut known = Self { nodes: reports.keys().copied().collect(), ..Self::default() };
        for (&node, &VoteReport { vote_state, abstains, .. }) in reports {
            let has_ended = vote_state.declared_in().is_some_and(|ballot| !holds(ballot));
            let state = if has_ended { vote_state.without_declaration() } else { Some(vote_state) };
            known.has_ended_declaration |= has_ended;
            if abstains || state.is_none() {
                known.abstaining.insert(node);
            }
            if let Some(state) = state.filter(|state| **state != known.newest) {
                known.newest = known.newest.merged(state);
            }
        }
        if known.newest.declaration.is_none() {
            // An outdated state may outrank a declaration, whose epoch no majority has seen.
            let is_lost =
                |report: &VoteReport<'_>| report.vote_state.without_declaration().is_none();
            let lost = reports.iter().filter(|(_, report)| is_lost(report));
            known.abstaining.extend(lost.map(|(&node, _)| node));
        }
        known
    }

    /// The members that do not abstain.
    #[must_use]
    pub fn voting(&self) -> NodeSet {
        self.nodes.without(&self.abstaining)
    }
}
