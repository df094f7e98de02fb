//! Lets administrators change the votes of a node, or the expected votes, while the cluster runs
//!
//!
//! The node that gets the command asks the coordinator, which proposes a view (a *ballot*) with the
//! same members and the new votes. The asking node watches the views to learn the outcome.
//!
//! A view is *eligible* if it has enough votes for quorum. Some of them may come from a quorum
//! device, such as the *witness*, which breaks ties. If the members are not a majority by
//! themselves, setting the expected votes has a special meaning. It is a *declaration*: the
//! administrator vouches that the absent nodes are off, and the members get quorum without them
//! . Much of this file keeps an ordinary change from turning into a declaration by accident.

use cman_quorum::{BallotVoteChanges, ClusterConfig, VoteAgreement, VoteChangeError};
use cman_types::{ConfigId, Epoch, Instant, MemberId, NodeSet, ViewId, VoteChange};
use cman_wire::{Frame, frame::ChangeVotes};
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    event::Event,
    state::{
        ballots::ProposalDraft,
        requests::{Wanted, WantedVotes},
    },
};

impl Engine {
    /// Requests a change of votes. [`Event::VoteChangeDone`] with this ticket reports the outcome,
    /// normally within eight token timeouts.
    pub fn request_vote_change(&mut self, now: Instant, ticket: u64, change: VoteChange) {
        let views_before = self.installed.count;
        // The state of the view at the time of the request tells what the administrator means. If
        // the members have enough votes without the witness, it is an ordinary change, which must
        // not be carried out as a declaration later. Otherwise, setting the expected votes is a
        // *deliberate* declaration. The request stores this flag as `eligible`.
        let is_ordinary =
            self.is_eligible_without_witness() && self.awaited_members(now).is_empty();

        // A node that has lost quorum keeps its old view for a while, in case the silent members
        // return. A declaration says that they will not.
        if !is_ordinary && matches!(change, VoteChange::Expected { .. }) {
            self.cancel_silence_wait(now);
        }

        let wanted =
            Wanted::Votes(WantedVotes { ticket, change, views_before, eligible: is_ordinary });
        self.request(now, wanted, now + self.vote_change_timeout());
        self.handle_timeout(now);
    }

    /// How long a request may take. The coordinator may first have to evict a member, and to wait
    /// for that member's lease to expire.
    pub(crate) fn vote_change_timeout(&self) -> Duration {
        self.cfg.timing.vote_change_timeout()
    }

    /// Counts the votes that the view has and needs.
    pub(crate) fn count_votes(&mut self, now: Instant) {
        let votes = &mut self.votes;
        votes.count = self.cfg.rules.evaluate(&votes.agreement, votes.device.counted(now));
        // A node that is leaving, or has another configuration than its view, gets no quorum in it.
        votes.count.eligible &= !votes.has_given_up;
    }

    /// Returns how the present view counts votes, or `None` if this node has no working view.
    pub(crate) fn current_agreement(&self) -> Option<&VoteAgreement> {
        (self.view.is_some() && self.is_working()).then_some(&self.votes.agreement)
    }

    /// Reports the outcome of a request if it has one, and returns whether it has.
    pub(crate) fn settle_vote_change(
        &mut self,
        now: Instant,
        request: &WantedVotes,
        has_timed_out: bool,
    ) -> bool {
        let Some(result) = self.vote_change_outcome(now, request, has_timed_out) else {
            return false;
        };
        self.emit(Event::VoteChangeDone { ticket: request.ticket, result });
        true
    }

    /// Returns the outcome of a request, or `None` while it is still open.
    fn vote_change_outcome(
        &self,
        now: Instant,
        request: &WantedVotes,
        has_timed_out: bool,
    ) -> Option<Result<(), VoteChangeError>> {
        // This node has lost quorum, and is still waiting for silent members to return.
        if !self.awaited_members(now).is_empty() {
            // An ordinary change (`request.eligible`) fails. Only a deliberate declaration can
            // still succeed.
            return match request.change {
                _ if request.eligible => Some(Err(VoteChangeError::QuorumLost)),
                VoteChange::Votes { .. } => Some(Err(VoteChangeError::NotQuorate)),
                VoteChange::Expected { .. } => None,
            };
        }
        let Some(agreement) = self.current_agreement() else {
            // If the node has had a view, the request stays open until it has the next one.
            return self.view.is_none().then_some(Err(VoteChangeError::NoView));
        };

        let is_eligible_now = self.votes.count.eligible;
        let has_new_view = self.installed.count > request.views_before;
        let in_force = self.cfg.rules.is_in_force(agreement, request.change);
        if has_new_view && in_force {
            return Some(Ok(()));
        }
        // If the majority was lost since the request, the change would now be a declaration.
        if request.eligible && !self.is_eligible_without_witness() {
            return Some(Err(VoteChangeError::QuorumLost));
        }
        match self.check_vote_change(now, agreement, request.change) {
            Err(error) => Some(Err(error)),
            // The votes are as requested already, so no ballot is needed.
            Ok(()) if in_force && is_eligible_now => Some(Ok(())),
            Ok(()) => has_timed_out.then_some(Err(VoteChangeError::NotInTime)),
        }
    }

    fn is_eligible_without_witness(&self) -> bool {
        self.votes.count.eligible && !self.rests_on_witness()
    }

    /// Refuses a change while nodes are running that may not rejoin, because their programs hold
    /// state that conflicts with this side's (R-80m).
    pub(crate) fn check_none_disallowed(&self, now: Instant) -> Result<(), VoteChangeError> {
        if self.disallowed(now).is_empty() { Ok(()) } else { Err(VoteChangeError::Disallowed) }
    }

    /// Refuses a change if the view is eligible only thanks to a quorum device. The members are not
    /// a majority then, so the ballot would treat the change as a declaration. Switches of
    /// the configuration use this check too.
    pub(crate) fn check_own_votes(&self, agreement: &VoteAgreement) -> Result<(), VoteChangeError> {
        if self.rests_on_witness() {
            let present = self.cfg.rules.evaluate(agreement, 0).present;
            return Err(VoteChangeError::NeedsWitness { present });
        }
        if self.votes.count.eligible && !self.cfg.rules.is_eligible_without_device(agreement) {
            return Err(VoteChangeError::NeedsDevice);
        }
        Ok(())
    }

    /// Makes all checks for a requested change of votes. These include [`Self::check_own_votes`],
    /// with one exception: members that rely on the witness may make a declaration. R-157 allows
    /// that with no other quorum device.
    fn check_vote_change(
        &self,
        now: Instant,
        agreement: &VoteAgreement,
        change: VoteChange,
    ) -> Result<(), VoteChangeError> {
        self.check_none_disallowed(now)?;
        let checked = self.cfg.rules.check_change(agreement, change);
        // Suppose that n1 has quorum with the witness, and n2 is lost for good. n1 is no majority,
        // so `check_change` passes only a change of the expected votes, which is a declaration
        // . It is no accident: `vote_change_outcome` fails a request that was made as an
        // ordinary change.
        if checked.is_ok() && self.rests_on_witness() {
            return Ok(());
        }
        self.check_own_votes(agreement).and(checked)
    }

    pub(crate) fn send_vote_change(&mut self, now: Instant, view: ViewId, change: VoteChange) {
        if self.coordinates() {
            self.start_vote_change(now, change);
        } else {
            self.send(view.coordinator, Frame::ChangeVotes(ChangeVotes { view, change }));
        }
    }

    /// Handles a member's request. It must name the present view, because a delayed request from an
    /// earlier one could undo a later change.
    pub(crate) fn on_change_votes(&mut self, now: Instant, from: MemberId, request: &ChangeVotes) {
        if self.is_member(&from) && self.is_my_view(request.view) && self.coordinates() {
            self.start_vote_change(now, request.change);
        }
    }

    /// Starts a ballot for the requested change. If that is not possible now, nothing happens, and
    /// the requesting node asks again.
    fn start_vote_change(&mut self, now: Instant, requested: VoteChange) {
        let Some(agreement) = self.current_agreement() else { return };
        let in_force =
            self.votes.count.eligible && self.cfg.rules.is_in_force(agreement, requested);
        let refused = self.check_vote_change(now, agreement, requested).is_err();
        if in_force || refused {
            debug!("does not change votes: in force already: {in_force}, refused: {refused}");
            return;
        }
        let vote_change = Some(requested);
        self.change_votes(now, ProposalDraft { vote_change, ..ProposalDraft::default() });
    }

    /// Starts a ballot with the present members and the changes in `draft`, unless that could
    /// interrupt quorum at the moment. Returns whether it has started.
    pub(crate) fn change_votes(&mut self, now: Instant, mut draft: ProposalDraft) -> bool {
        draft.members = self.view.iter().flat_map(|view| view.members.clone()).collect();
        let starts = self.may_change_votes(now, &draft) && self.keeps_quorum(now, &draft);
        if starts {
            self.start_ballot(now, draft);
        } else {
            debug!("changes votes later: a member is late, or the last change is not complete");
        }
        starts
    }

    /// As coordinator, starts a ballot that changes nothing but the view's number, its epoch, which
    /// becomes at least `lowest`. Locks need this, because their fencing tokens contain the epoch
    /// (LK-02, LK-14). Returns `false` if the ballot could interrupt quorum or evict a member.
    pub fn renew_view(&mut self, now: Instant, lowest: Epoch) -> bool {
        if !self.coordinates() || !self.is_quorate(now) || !self.receives_all_members(now) {
            return false;
        }
        let members = self.view.iter().flat_map(|view| view.members.clone()).collect();
        let draft = ProposalDraft { members, ..ProposalDraft::default() };
        let starts = self.keeps_quorum(now, &draft);
        if starts {
            // A ballot gets the epoch after the highest one seen.
            self.observe_epoch(Epoch(lowest.0.saturating_sub(1)));
            self.start_ballot(now, draft);
            self.end_input(now);
        }
        starts
    }

    /// Collects all effects that a ballot has on the votes. `removing` are the nodes that give up
    /// their votes, and `configuration` is the one to which the ballot switches.
    pub(crate) fn vote_changes_of(
        &self,
        departing: &NodeSet,
        removing: &NodeSet,
        vote_change: Option<VoteChange>,
        configuration: Option<ConfigId>,
    ) -> BallotVoteChanges {
        let next = configuration.and_then(|id| self.config_updates.stored(id));
        // A switch that keeps the vote state has no effect on the votes.
        let next = next.filter(|next| !self.keeps_vote_state(next));
        BallotVoteChanges {
            departing: departing.clone(),
            removing: removing.clone(),
            vote_change,
            from_eligible_view: self.cfg.rules.is_eligible_without_device(&self.votes.agreement),
            next_rules: next.map(|next| next.rules.clone()),
            changes_device_times: next.is_some_and(|next| self.changes_device_times(next)),
        }
    }

    /// Whether the members switch to the configuration `next` without changing the *vote state*,
    /// which is what the nodes store about removed nodes and changed votes.
    ///
    /// An ordinary switch changes the vote state, and needs a majority of the nodes. Fewer members,
    /// such as a survivor with the witness, may still switch if they leave the vote state alone
    /// (CF-13). So this is true if the absent nodes can safely keep the old configuration
    /// (`may_coexist_with`), and an ordinary switch would be refused (`check_switch`).
    pub(crate) fn keeps_vote_state(&self, next: &ClusterConfig) -> bool {
        self.cfg.may_coexist_with(next, self.has_foreign_device())
            && self.cfg.rules.check_switch(&next.rules, &self.votes.agreement).is_err()
    }

    fn may_change_votes(&self, now: Instant, draft: &ProposalDraft) -> bool {
        if !self.receives_all_members(now) {
            return false;
        }
        // A view that is not eligible has no quorum to lose.
        if !self.votes.count.eligible {
            return true;
        }

        // The previous change must normally be complete, which means that a majority by the votes
        // from before that change has stored it. Members that are not a majority by themselves
        // would wait for that for ever.
        let next = draft.configuration.and_then(|id| self.config_updates.stored(id));
        let need_not_wait =
            self.rests_on_witness() || next.is_some_and(|next| self.keeps_vote_state(next));
        self.is_quorate(now) && (self.votes.count.is_change_complete() || need_not_wait)
    }

    /// Whether all members are replying to the heartbeats, so that a ballot would not evict any.
    /// Just after this node was kept from running, it cannot tell.
    fn receives_all_members(&self, now: Instant) -> bool {
        let cutoff = now.before(self.cfg.timing.overdue());
        let is_any_late = self.hub().is_some_and(|hub| hub.silent_since(cutoff).next().is_some());
        !is_any_late && !self.detection.stall.suspicion_paused(now)
    }
}
