//! Votes and expected votes that administrators change while the cluster runs.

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
    /// at the latest when no vote change was installed for eight tokens.
    pub fn request_vote_change(&mut self, now: Instant, ticket: u64, change: VoteChange) {
        let views_before = self.installed.count;
        let eligible = self.is_eligible_without_witness() && self.awaited_members(now).is_empty();
        if !eligible && matches!(change, VoteChange::Expected { .. }) {
            self.cancel_silence_wait(now);
        }
        let wanted = Wanted::Votes(WantedVotes { ticket, change, views_before, eligible });
        self.request(now, wanted, now + self.vote_change_timeout());
        self.handle_timeout(now);
    }

    /// How long the coordinator may be busy otherwise: longer than an eviction, and the wait for a
    /// lease that the evicted member may hold.
    pub(crate) fn vote_change_timeout(&self) -> Duration {
        self.cfg.timing.vote_change_timeout()
    }

    /// Counts the votes that the view has and needs.
    pub(crate) fn count_votes(&mut self, now: Instant) {
        let votes = &mut self.votes;
        votes.count = self.cfg.rules.evaluate(&votes.agreement, votes.device.counted(now));
        votes.count.eligible &= !votes.has_given_up;
    }

    /// What the members of the present view agreed on, if it works.
    pub(crate) fn current_agreement(&self) -> Option<&VoteAgreement> {
        (self.view.is_some() && self.is_working()).then_some(&self.votes.agreement)
    }

    /// Reports the outcome of a request if it has one, and returns whether it has.
    pub(crate) fn settle_vote_change(
        &mut self,
        now: Instant,
        request: &WantedVotes,
        is_late: bool,
    ) -> bool {
        let Some(result) = self.vote_change_outcome(now, request, is_late) else { return false };
        self.emit(Event::VoteChangeDone { ticket: request.ticket, result });
        true
    }

    /// The outcome of a request; `None` while it is open.
    fn vote_change_outcome(
        &self,
        now: Instant,
        request: &WantedVotes,
        is_late: bool,
    ) -> Option<Result<(), VoteChangeError>> {
        if !self.awaited_members(now).is_empty() {
            return match request.change {
                _ if request.eligible => Some(Err(VoteChangeError::QuorumLost)),
                VoteChange::Votes { .. } => Some(Err(VoteChangeError::NotQuorate)),
                VoteChange::Expected { .. } => None,
            };
        }
        let Some(agreement) = self.current_agreement() else {
            return self.view.is_none().then_some(Err(VoteChangeError::NoView));
        };
        let eligible = self.votes.count.eligible;
        let has_new_view = self.installed.count > request.views_before;
        let in_force = self.cfg.rules.is_in_force(agreement, request.change);
        if has_new_view && in_force {
            return Some(Ok(()));
        }
        if request.eligible && !self.is_eligible_without_witness() {
            return Some(Err(VoteChangeError::QuorumLost));
        }
        match self.check_vote_change(now, agreement, request.change) {
            Err(error) => Some(Err(error)),
            Ok(()) if in_force && eligible => Some(Ok(())),
            Ok(()) => is_late.then_some(Err(VoteChangeError::NotInTime)),
        }
    }

    /// In any other view, expected votes declare that the absent nodes are off.
    fn is_eligible_without_witness(&self) -> bool {
        self.votes.count.eligible && !self.rests_on_witness()
    }

    /// Nothing changes while nodes are present whose state must not be merged with ours (R-80m).
    pub(crate) fn check_none_disallowed(&self, now: Instant) -> Result<(), VoteChangeError> {
        if self.disallowed(now).is_empty() { Ok(()) } else { Err(VoteChangeError::Disallowed) }
    }

    /// Votes do not change in a view that is eligible by its device alone: the ballot would take
    /// the change for a declaration that no other node acts, which nobody has made.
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

    fn check_vote_change(
        &self,
        now: Instant,
        agreement: &VoteAgreement,
        change: VoteChange,
    ) -> Result<(), VoteChangeError> {
        self.check_none_disallowed(now)?;
        let checked = self.cfg.rules.check_change(agreement, change);
        // Only expected votes pass that check without a majority. They are a declaration.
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

    /// Accepts only requests from this view: an older request may have been revoked since. R-155.
    pub(crate) fn on_change_votes(&mut self, now: Instant, from: MemberId, request: &ChangeVotes) {
        if self.is_member(&from) && self.is_my_view(request.view) && self.coordinates() {
            self.start_vote_change(now, request.change);
        }
    }

    /// Starts a ballot for the requested change. If that is not possible now, nothing happens, and
    /// the request is repeated. R-155.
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

    /// Starts a ballot with the same members that changes how votes count, unless quorum could be
    /// lost by it: a view that can have quorum must have it certainly, and no member may have to be
    /// excluded. Returns whether it started. R-158.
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

    /// The coordinator starts a ballot that only raises the epoch, at least to `lowest`, unless it
    /// might have to exclude a member. Returns whether it started (LK-02, LK-14).
    pub fn renew_view(&mut self, now: Instant, lowest: Epoch) -> bool {
        if !self.coordinates() || !self.is_quorate(now) || !self.receives_all_members(now) {
            return false;
        }
        let members = self.view.iter().flat_map(|view| view.members.clone()).collect();
        let draft = ProposalDraft { members, ..ProposalDraft::default() };
        let starts = self.keeps_quorum(now, &draft);
        if starts {
            self.observe_epoch(Epoch(lowest.0.saturating_sub(1)));
            self.start_ballot(now, draft);
            self.end_input(now);
        }
        starts
    }

    /// What a ballot changes about votes.
    pub(crate) fn vote_changes_of(
        &self,
        departing: &NodeSet,
        removing: &NodeSet,
        vote_change: Option<VoteChange>,
        configuration: Option<ConfigId>,
    ) -> BallotVoteChanges {
        let next = configuration.and_then(|id| self.config_updates.stored(id));
        let next = next.filter(|next| !self.keeps_vote_state(next));
        BallotVoteChanges {
            departing: departing.clone(),
            removing: removing.clone(),
            vote_change,
            from_eligible_view: self.cfg.rules.is_eligible_without_device(&self.votes.agreement),
            next_rules: next.map(|update| update.rules.clone()),
            changes_device_times: next.is_some_and(|next| self.changes_device_times(next)),
        }
    }

    /// Whether the members cannot change votes, and need not in order to switch to `next` (CF-13).
    pub(crate) fn keeps_vote_state(&self, next: &ClusterConfig) -> bool {
        self.cfg.may_coexist_with(next, self.has_foreign_device())
            && self.cfg.rules.check_switch(&next.rules, &self.votes.agreement).is_err()
    }

    fn may_change_votes(&self, now: Instant, draft: &ProposalDraft) -> bool {
        let count = &self.votes.count;
        // Members that need a device cannot complete a change.
        let next = draft.configuration.and_then(|id| self.config_updates.stored(id));
        let need_not_wait =
            self.rests_on_witness() || next.is_some_and(|it| self.keeps_vote_state(it));
        let is_certain = !count.eligible
            || (self.is_quorate(now) && (count.is_change_complete() || need_not_wait));
        is_certain && self.receives_all_members(now)
    }

    fn receives_all_members(&self, now: Instant) -> bool {
        let limit = now.before(self.cfg.timing.overdue());
        let late = self.hub().is_some_and(|hub| hub.silent_since(limit).next().is_some());
        !late && !self.detection.stall.suspicion_paused(now)
    }
}
