//! The option `last_man_standing`, which lets a cluster shrink without losing quorum.
//!
//! Five nodes need three votes for quorum. If two of them stay away for long enough, their votes
//! are no longer expected. The remaining three then need only two votes, and survive one more
//! failure. The absent nodes are treated as if they had left and given up their votes, so their
//! votes count again when they return.

use cman_types::{Instant, NodeSet};
use cman_wire::frame::Propose;
use tracing::debug;

use crate::{engine::Engine, state::ballots::ProposalDraft};

impl Engine {
    /// As coordinator, proposes to stop expecting the votes of the absent nodes, once the members
    /// have stayed the same for the configured time.
    pub(crate) fn tick_last_man_standing(&mut self, now: Instant) {
        let rules = &self.cfg.rules;
        let Some(window) = rules.options.last_man_standing else { return };
        let has_enough_votes = self.votes.count.eligible;
        let is_stable = now.since(self.installed.members_since) >= window;
        if !self.coordinates() || rules.two_node || !has_enough_votes || !is_stable {
            return;
        }
        // Some absent nodes may be running, and only be kept apart because their programs hold
        // conflicting state. Votes never change while there are such nodes.
        if !self.disallowed(now).is_empty() {
            return;
        }

        let Some(view) = &self.view else { return };
        let configured = rules.votes.keys().copied();
        let absent = configured.filter(|&node| view.member_of_node(node).is_none());
        let removing: NodeSet =
            absent.filter(|&node| !self.removed_nodes().contains(node)).collect();
        if !removing.is_empty() {
            debug!("wants to expect the votes of {removing:?} no longer: absent for {window:?}");
            self.change_votes(now, ProposalDraft { removing, ..ProposalDraft::default() });
        }
    }
}

/// Returns the nodes whose votes a proposal removes because they are absent, as opposed to members
/// that give up their votes as they leave.
pub(crate) fn removed_absent(propose: &Propose) -> NodeSet {
    propose.removing.iter().filter(|&node| !propose.departing.contains(node)).collect()
}
