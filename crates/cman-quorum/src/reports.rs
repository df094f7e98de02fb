//! Finds the newest vote state among the members of a *ballot*, which is a proposed view.
//!
//! Each node keeps a [`VoteState`] on disk, which records how the votes have been changed at run
//! time. Every member of a ballot reports its own, and normally the highest version wins. There are
//! two complications:
//!
//! - A node that has lost its state may have forgotten a change. It *abstains*, which means that
//!   its votes do not count.
//! - A state may be based on a *declaration*: a minority was allowed to continue, because an
//!   administrator declared that the other nodes were off. Once all daemons of that minority have
//!   stopped, nobody knows which nodes have run since. So the declaration ends, and the state from
//!   before it applies again. A node that does not know that state abstains.

use cman_types::{NodeId, NodeSet, VoteState, VoteVersion};
use std::collections::BTreeMap;

/// What one member of a ballot reports about votes.
#[derive(Clone, Copy, Debug)]
pub struct VoteReport<'a> {
    /// The state that the member has on disk.
    pub vote_state: &'a VoteState,
    /// Whether the member may have lost a newer state.
    pub abstains: bool,
    /// The declaration on which the member's last view was based, if any. This is kept only in
    /// memory, so a daemon that has just started reports `None`.
    pub declaration: Option<VoteVersion>,
}

/// The combined reports of all members of a ballot.
#[derive(Clone, Debug, Default)]
pub struct KnownVotes {
    /// All members, including those that take part only in order to leave the cluster.
    pub nodes: NodeSet,
    /// The members whose votes do not count, because they may have lost a newer state.
    pub abstaining: NodeSet,
    /// The newest state that is still valid.
    pub newest: VoteState,
    /// Whether some member has a state on disk whose declaration has ended. That state is ignored,
    /// although its version may be higher than that of `newest`.
    pub has_ended_declaration: bool,
}

impl KnownVotes {
    /// Combines the reports of all members.
    #[must_use]
    pub fn of(reports: &BTreeMap<NodeId, VoteReport<'_>>) -> Self {
        let mut known = Self { nodes: reports.keys().copied().collect(), ..Self::default() };

        for (&node, report) in reports {
            let stored = report.vote_state;
            let valid_state = if declaration_has_ended(stored, reports) {
                known.has_ended_declaration = true;
                stored.without_declaration()
            } else {
                Some(stored)
            };

            if report.abstains || valid_state.is_none() {
                known.abstaining.insert(node);
            }
            // `merged` picks the newer of the two states.
            if let Some(state) = valid_state
                && *state != known.newest
            {
                known.newest = known.newest.merged(state);
            }
        }

        // A declaration can also be outranked. Suppose that n1 runs on a declaration, and that n2
        // returns with a state that has a higher version and no declaration. That state wins, which
        // ends the declaration for n1 too. So n1 abstains unless it knows the state from before.
        if known.newest.declaration.is_none() {
            for (&node, report) in reports {
                let has_state_to_fall_back_on = report.vote_state.without_declaration().is_some();
                if !has_state_to_fall_back_on {
                    known.abstaining.insert(node);
                }
            }
        }
        known
    }

    /// The members that do not abstain.
    #[must_use]
    pub fn voting(&self) -> NodeSet {
        self.nodes.without(&self.abstaining)
    }
}

/// Whether `state` is based on a declaration that no member has in memory any more.
fn declaration_has_ended(state: &VoteState, reports: &BTreeMap<NodeId, VoteReport<'_>>) -> bool {
    let Some(declaration) = state.declared_in() else { return false };
    !reports.values().any(|report| report.declaration == Some(declaration))
}
