//! Keeps track of how votes are counted, so that the rule can change safely.
//!
//! The *vote state* records everything besides the configuration that affects the count, such as
//! nodes that have given up their votes. Each node stores it on disk. It changes only with a
//! *ballot*, which is a proposed view.
//!
//! Suppose that n4 and n5 are deleted from a cluster of five. {n1, n2} is a majority by the new
//! rule, and {n3, n4, n5} by the old one, so a split in the middle of the change could give both
//! quorum. As in Raft's joint consensus, quorum therefore needs a majority by both rules at first.
//! The change is *complete*, and the old rule is dropped, when a majority by each has stored it.
//!
//! A node that may have lost its stored state *abstains*: it can be a member, but has no vote. A
//! *lease* is a node's permission to act, and a *grant* is a member's support for such leases.

use crate::{
    engine::Engine,
    state::{ballots::ActiveBallot, requests::Departure},
};
use cman_quorum::VoteAgreement;
use cman_types::{Instant, NodeId, NodeSet, View, VoteState, VoteVersion};
use cman_wire::frame::{Plan, Propose};
use tracing::debug;

impl Engine {
    /// Returns the nodes that were deleted from the configuration, but whose votes are still needed
    /// until that change is complete.
    pub fn removed_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let voters = self.durable.vote_state.voters();
        voters.filter(|&node| !self.cfg.is_configured(node))
    }

    /// Whether this node has no vote, because it may have lost its state.
    #[must_use]
    pub fn abstains(&self) -> bool {
        self.durable.abstains || self.votes.agreement.abstaining.contains(self.me().node)
    }

    /// Whether the last view relies on an administrator's declaration that the absent nodes are off
    ///
    #[must_use]
    pub const fn has_declaration(&self) -> bool {
        self.votes.agreement.vote_state.declaration.is_some()
    }

    /// Returns the ballot that made the declaration, if there is one.
    #[must_use]
    pub fn declared_in(&self) -> Option<VoteVersion> {
        self.votes.agreement.vote_state.declared_in()
    }

    /// Whether a node was added to the running cluster, and has not joined since.
    #[must_use]
    pub fn has_never_joined(&self, node: NodeId) -> bool {
        self.votes.agreement.vote_state.never_joined.contains(node)
    }

    pub(crate) fn set_abstains(&mut self, abstains: bool) {
        if self.durable.abstains != abstains {
            self.durable.abstains = abstains;
            self.store();
        }
    }

    /// Whether a node belongs to the cluster: it is configured, or its votes are still needed.
    pub(crate) fn takes_part(&self, node: NodeId) -> bool {
        self.belongs(&self.durable.vote_state, node)
    }

    fn belongs(&self, vote_state: &VoteState, node: NodeId) -> bool {
        self.cfg.is_configured(node) || vote_state.voters().any(|voter| voter == node)
    }

    /// Leaves the cluster if this node was deleted, and its votes are no longer needed (CF-04).
    pub(crate) fn leave_if_removed(&mut self, now: Instant, vote_state: &VoteState) {
        if !self.belongs(vote_state, self.me().node) {
            self.request_departure(now, Departure { member: self.me(), remove: false, kill: None });
        }
    }

    /// Adopts the vote state on which the members of a new view have agreed in `plan`.
    pub(crate) fn agree_on_votes(
        &mut self,
        now: Instant,
        plan: &Plan,
        view: &View,
        departed: &NodeSet,
    ) {
        // `majorities` lists the rules. The new view may lack an old rule that the last view had,
        // because a departure or a member's report has completed the change. Leases that were given
        // by that rule still run, so whenever the rules differ, this node must assume that any node
        // holds one.
        let previous_majorities = &self.votes.agreement.vote_state.majorities;
        if self.installed.count > 0 && plan.vote_state.majorities != *previous_majorities {
            self.votes.lease.promise_to_all(now, &self.cfg.timing);
        }

        let vote_state = plan.vote_state.clone();
        self.learn_vote_state(&vote_state);
        self.votes.rules = self.cfg.rules.with_overrides(&vote_state.overrides);
        self.votes.agreement = VoteAgreement {
            members: view.nodes().collect(),
            departed: departed.clone(),
            vote_state,
            abstaining: plan.abstaining.clone(),
            had_quorum: plan.had_quorum,
        };
    }

    /// Counts the votes of a new view, and keeps the lease if they are enough for quorum.
    ///
    /// If the view has another configuration than this node, the node cannot count its votes. It
    /// then has no quorum in that view, and draws no other conclusion from it either.
    pub(crate) fn install_votes(&mut self, now: Instant, has_other_config: bool) {
        let VoteAgreement { members, vote_state, abstaining, .. } = &self.votes.agreement;
        // If no node outside the view can hold a lease, there are no old leases to wait for.
        let covers_all_leases =
            !has_other_config && self.cfg.rules.covers_all_leases(vote_state, members);
        // If the ballot has given this node its vote back, that is stored too.
        if !has_other_config && !abstaining.contains(self.me().node) {
            self.set_abstains(false);
        }

        self.votes.has_given_up = has_other_config;
        self.count_votes(now);
        let eligible = self.votes.count.eligible;
        self.votes.agreement.had_quorum |= eligible;

        self.votes.lease.enter_view(now, eligible, covers_all_leases);
        self.votes.grants.forget_grants(now);
    }

    /// Stores a vote state if it is newer than the present one.
    ///
    /// A deleted node does not store the state that drops it. The others may crash before they have
    /// stored that state themselves, and would then need its vote again.
    pub(crate) fn learn_vote_state(&mut self, vote_state: &VoteState) {
        let merged = self.durable.vote_state.merged(vote_state);
        if merged != self.durable.vote_state && self.belongs(&merged, self.me().node) {
            // An administrator's declaration that absent nodes are off replaces the vote state only
            // for a while. If it ends and this node does not know the state from before it, the
            // node has in effect lost its state.
            let lacks_earlier_state = self.durable.vote_state.without_declaration().is_none();
            if lacks_earlier_state && merged.declaration.is_none() {
                self.durable.abstains = true;
            }
            self.durable.vote_state = merged;
            self.store();
        }
    }

    /// Whether the vote state of this view has reached the disk, and would survive a restart.
    pub(crate) fn are_votes_stored(&self) -> bool {
        self.durable.votes_stored >= self.votes.agreement.vote_state.version
    }

    /// Whether this node may confirm a ballot with this vote state. Normally the state has to be on
    /// disk first.
    pub(crate) fn may_confirm_votes(
        &self,
        now: Instant,
        ballot: &ActiveBallot,
        vote_state: &VoteState,
    ) -> bool {
        // A node that has just restarted must not grant yet, because another partition may still
        // rely on a grant from before the restart.
        if self.confirmation_counts_as_grant(&ballot.propose, vote_state) && !self.may_grant(now) {
            return false;
        }
        if self.durable.votes_stored >= vote_state.version {
            return true;
        }

        // A member with a broken disk must not stop the others, so it confirms anyway after a
        // while. But it must not give up its votes that way, as it would use them after a restart.
        let waited = now.since(ballot.planned_at.unwrap_or(now));
        let next = ballot.propose.configuration.and_then(|id| self.config_updates.stored(id));
        let is_deleted = next.is_some_and(|next| !next.is_configured(self.me().node));
        let gives_up_votes = is_deleted || ballot.propose.removing.contains(self.me().node);
        waited >= self.cfg.timing.vote_store_wait() && !gives_up_votes
    }

    /// Whether this node leaves with the ballot, and gives up votes that an old rule counts. Having
    /// left, it cannot grant in the new view, so the proposer counts its confirmation instead
    ///
    fn confirmation_counts_as_grant(&self, propose: &Propose, vote_state: &VoteState) -> bool {
        let me = self.me().node;
        // `after_departure` changes the state only if it deducts this node's votes from an old
        // rule.
        propose.departing.contains(me)
            && self.cfg.rules.after_departure(vote_state, &[me].into_iter().collect())
                != *vote_state
    }

    /// Drops the old rules for counting votes, now that a majority by each of them has stored the
    /// change.
    pub(crate) fn complete_vote_change(&mut self, now: Instant) {
        let votes = &mut self.votes;
        if !votes.count.eligible || votes.count.is_change_complete() {
            return;
        }
        debug!("counts votes in the new way alone: a majority by the old way knows of it");

        // The first entry is the new rule.
        votes.count.majorities.truncate(1);
        let vote_state = self.cfg.rules.complete(&votes.agreement.vote_state);
        votes.agreement.vote_state = vote_state.clone();

        // Leases that were given by an old rule still run, and later views must wait for them.
        self.votes.lease.promise_to_all(now, &self.cfg.timing);
        self.learn_vote_state(&vote_state);
        self.leave_if_removed(now, &vote_state);
    }
}
