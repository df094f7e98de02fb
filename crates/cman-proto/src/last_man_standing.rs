//! The votes of nodes that stay away are no longer expected (`last_man_standing`, R-197).
//!
//! It is as if the absent nodes had left with `remove`. So they count again when they come back, by
//! the rules for that.

use cman_types::{Instant, NodeSet};
use cman_wire::frame::Propose;
use tracing::debug;

use crate::{engine::Engine, state::ballots::ProposalDraft};

impl Engine {
    /// The coordinator proposes to expect the votes of absent nodes no longer, when the members
    /// have been the same for long enough..
    pub(crate) fn tick_last_man_standing(&mut self, now: Instant) {
        let rules = &self.cfg.rules;
        let Some(window) = rules.options.last_man_standing else { return };
        let is_due = self.coordinates()
            && !rules.two_node
            && self.votes.count.eligible
            && now.since(self.installed.members_since) >= window;
        if !is_due || !self.disallowed(now).is_empty() {
            return;
        }
        let Some(view) = &self.view else { return };
        let is_expected = |node: &_| {
            view.member_of_node(*node).is_none() && !self.removed_nodes().contains(*node)
        };
        let removing: NodeSet = rules.votes.keys().copied().filter(is_expected).collect();
        if !removing.is_empty() {
            debug!("wants to expect the votes of {removing:?} no longer: absent for {window:?}");
            self.change_votes(now, ProposalDraft { removing, ..ProposalDraft::default() });
        }
    }
}

/// The nodes that the ballot removes although they are not its members.
pub(crate) fn removed_absent(propose: &Propose) -> NodeSet {
    propose.removing.iter().filter(|&node| !propose.departing.contains(node)).collect()
}
