//! The vote state that this node stores, and when a change of it is complete,
//! and whether this node abstains for lack of it.

use crate::{engine::Engine, state::ballots::ActiveBallot};
use cman_quorum::VoteAgreement;
use cman_types::{Instant, NodeId, NodeSet, View, VoteState, VoteVersion};
use cman_wire::frame::{Plan, Propose};
use tracing::debug;

impl Engine {
    /// Nodes that are not configured any more, but whose votes an incomplete change may need.
    pub fn removed_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let voters = self.durable.vote_state.voters();
        voters.filter(|&node| !self.cfg.is_configured(node))
    }

    /// Whether this node has no vote, because it may have lost its state.
    #[must_use]
    pub fn abstains(&self) -> bool {
        self.durable.abstains || self.votes.agreement.abstaining.contains(self.me().node)
    }

    /// Whether the last view rests on a declaration that the other nodes are off.
    #[must_use]
    pub const fn has_declaration(&self) -> bool {
        self.votes.agreement.vote_state.declaration.is_some()
    }

    /// The ballot that made that declaration.
    #[must_use]
    pub fn declared_in(&self) -> Option<VoteVersion> {
        self.votes.agreement.vote_state.declared_in()
    }

    /// Whether a node was added to the running cluster, and has not joined since.
    #[must_use]
    pub fn has_never_joined(&self, node: NodeId) -> bool {
        self.votes.agreement.vote_state.never_joined.contains(node)
    }

    /// Stores whether this node may have lost a vote state.
    pub(crate) fn set_abstains(&mut self, abstains: bool) {
        if core::mem::replace(&mut self.durable.abstains, abstains) != abstains {
            self.store();
        }
    }

    /// Whether a node belongs to the cluster: it is configured, or its votes may be needed.
    pub(crate) fn takes_part(&self, node: NodeId) -> bool {
        self.belongs(&self.durable.vote_state, node)
    }

    fn belongs(&self, vote_state: &VoteState, node: NodeId) -> bool {
        self.cfg.is_configured(node) || vote_state.voters().any(|voter| voter == node)
    }

    /// This node leaves if it does not belong to the cluster by this vote state (CF-04).
    pub(crate) fn leave_if_removed(&mut self, now: Instant, vote_state: &VoteState) {
        if !self.belongs(vote_state, self.me().node) {
            self.request_departure(now, self.me(), false, None);
        }
    }

    /// Takes over the votes that the members of a new view agreed on.
    pub(crate) fn agree_on_votes(
        &mut self,
        now: Instant,
        plan: &Plan,
        view: &View,
        departed: &NodeSet,
    ) {
        // A departure, or a member's report, may complete a change before this view begins.
        let before = &self.votes.agreement.vote_state.majorities;
        if self.installed.count > 0 && plan.vote_state.majorities != *before {
            self.votes.lease.promise_to_all(now, &self.cfg.timing);
        }
        let members: NodeSet = view.nodes().collect();
        let (vote_state, had_quorum) = (plan.vote_state.clone(), plan.had_quorum);
        self.learn_vote_state(&vote_state);
        self.votes.rules = self.cfg.rules.with_overrides(&vote_state.overrides);
        let (departed, abstaining) = (departed.clone(), plan.abstaining.clone());
        self.votes.agreement =
            VoteAgreement { members, departed, vote_state, abstaining, had_quorum };
    }

    /// Counts the votes of a new view. The lease runs on if its members can have quorum. Nothing
    /// follows from a view of another configuration, because this node cannot count its votes.
    pub(crate) fn install_votes(&mut self, now: Instant, has_other_config: bool) {
        let VoteAgreement { members, vote_state, abstaining, .. } = &self.votes.agreement;
        let all_here = !has_other_config && self.cfg.rules.covers_all_leases(vote_state, members);
        if !has_other_config && !abstaining.contains(self.me().node) {
            self.set_abstains(false);
        }
        self.votes.has_given_up = has_other_config;
        self.count_votes(now);
        let eligible = self.votes.count.eligible;
        self.votes.agreement.had_quorum |= eligible;
        self.votes.lease.enter_view(now, eligible, all_here);
        self.votes.grants.forget_grants(now);
    }

    /// Stores a vote state if it is newer than the present one. A removed node keeps the last one
    /// that names it: the others may crash before they store theirs, and need its vote again.
    pub(crate) fn learn_vote_state(&mut self, vote_state: &VoteState) {
        let merged = self.durable.vote_state.merged(vote_state);
        if merged != self.durable.vote_state && self.belongs(&merged, self.me().node) {
            // The declaration was the only record that this node has lost its state.
            let is_lost = self.durable.vote_state.without_declaration().is_none();
            self.durable.abstains |= is_lost && merged.declaration.is_none();
            self.durable.vote_state = merged;
            self.store();
        }
    }

    /// Whether the next incarnation of this node would find the vote state of this view.
    pub(crate) fn are_votes_stored(&self) -> bool {
        self.durable.votes_stored >= self.votes.agreement.vote_state.version
    }

    /// Whether this node may confirm a ballot with this vote state: it is on disk. If the disk does
    /// not answer, the view change goes on after half a token, because a member with a broken disk
    /// must not stop the others. But then it cannot give up its votes: after a restart it would
    /// count them again.
    pub(crate) fn may_confirm_votes(
        &self,
        now: Instant,
        ballot: &ActiveBallot,
        vote_state: &VoteState,
    ) -> bool {
        if self.departs_as_grant(&ballot.propose, vote_state) && !self.may_grant(now) {
            return false;
        }
        let waited =
            now.since(ballot.planned_at.unwrap_or(now)) >= self.cfg.timing.vote_store_wait();
        let next = ballot.propose.configuration.and_then(|id| self.config_updates.stored(id));
        let is_removed = next.is_some_and(|next| !next.is_configured(self.me().node));
        let gives_up_votes = is_removed || ballot.propose.removing.contains(self.me().node);
        self.durable.votes_stored >= vote_state.version || (waited && !gives_up_votes)
    }

    /// Whether the proposer counts the departure of this node as its grant by an earlier count
    /// . A node that has just started may still owe that to another side.
    fn departs_as_grant(&self, propose: &Propose, vote_state: &VoteState) -> bool {
        let me = self.me().node;
        propose.departing.contains(me)
            && self.cfg.rules.after_departure(vote_state, &[me].into_iter().collect())
                != *vote_state
    }

    /// A majority by each earlier way to count votes has installed this view, so only the present
    /// way counts from now on. A view that needs no earlier majority must wait for the leases that
    /// rest on one. R-147.
    pub(crate) fn complete_vote_change(&mut self, now: Instant) {
        let votes = &mut self.votes;
        if !votes.count.eligible || votes.count.is_change_complete() {
            return;
        }
        debug!("counts votes in the new way alone: a majority by the old way knows of it");
        votes.count.majorities.truncate(1);
        let vote_state = self.cfg.rules.complete(&votes.agreement.vote_state);
        votes.agreement.vote_state = vote_state.clone();
        self.votes.lease.promise_to_all(now, &self.cfg.timing);
        self.learn_vote_state(&vote_state);
        self.leave_if_removed(now, &vote_state);
    }
}
