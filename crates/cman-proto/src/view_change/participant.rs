//! A participant: a node that has accepted another node's proposal of a view (a *ballot*).
//!
//! The participant has stopped the messages of its old view, and has told the proposer which of
//! them it holds. From there it goes through three stages:
//!
//! 1. It waits for the proposer's *plan*, which says with which messages the old view ends.
//! 2. It fetches the messages that it lacks, and regularly reports how many are still missing.
//! 3. It *confirms* the plan by reporting that none are missing, and repeats that report until the
//!    engine installs the view.
//!
//! If the ballot makes no progress for too long, the proposer has probably died, and the
//! participant gives up.

use cman_quorum::Timing;
use cman_types::Instant;
use cman_wire::{
    Frame,
    frame::{FlushReply, Plan, Propose, RecoveryStatus},
};

use super::role::Action;
use crate::state::ballots::{ActiveBallot, PendingView};

/// This node's part in a ballot of another node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Participant {
    pub ballot: ActiveBallot,
    /// The reply to the proposal. It is kept so that it can be repeated unchanged: a long reply
    /// takes several datagrams, and the proposer can combine those of identical copies.
    reply: Box<FlushReply>,
    plan: Option<Plan>,
    has_confirmed: bool,
    /// When the next report to the proposer is due. There are no reports before the plan.
    report_at: Instant,
}

impl Participant {
    /// A participant that accepts `propose` now, and answers it with `reply`.
    pub(super) fn new(now: Instant, propose: Propose, reply: Box<FlushReply>) -> Self {
        Self {
            ballot: ActiveBallot::new(now, propose),
            reply,
            plan: None,
            has_confirmed: false,
            report_at: Instant::FAR,
        }
    }

    /// Replaces the reply to the proposal. That is necessary when this node has installed an
    /// earlier view at the proposer's request, because the reply describes its last view.
    pub(super) fn replace_reply(&mut self, reply: FlushReply) {
        *self.reply = reply;
    }

    /// The proposer asks for the reply again, so the first one may have been lost.
    pub(super) fn repeat_reply(&mut self, now: Instant, timing: &Timing) -> Vec<Action> {
        let mut actions = Vec::new();

        // A proposal can arrive twice at once, by multicast and by unicast. Only a later copy
        // suggests that the path to the proposer is broken. The reply is then also sent through
        // *relays*, other members that forward it.
        if now.since(self.ballot.since) >= timing.resend() / 2 {
            actions.push(self.add_relays_to_proposer());
        }

        // A proposer that has sent its plan has the reply already.
        if self.plan.is_none() {
            self.ballot.progress_at = now;
            let reply = Frame::FlushReply(self.reply.clone());
            actions.push(Action::Send(self.ballot.proposer(), reply));
        }
        actions
    }

    /// The plan has arrived, perhaps not for the first time. Each copy is answered.
    pub(super) fn on_plan(&mut self, now: Instant, timing: &Timing, plan: &Plan) -> Vec<Action> {
        self.ballot.progress_at = now;

        let mut actions = Vec::new();
        if self.plan.is_none() {
            self.plan = Some(plan.clone());
            self.ballot.planned_at = Some(now);
            actions.push(Action::BeginRecovery(plan.clone()));
        }
        actions.extend(self.report(now, timing));
        actions
    }

    /// The plan, if it has arrived and this node has not confirmed it yet.
    pub(crate) fn unconfirmed_plan(&self) -> Option<&Plan> {
        if self.has_confirmed { None } else { self.plan.as_ref() }
    }

    /// Confirms the plan, once the engine has all that the plan requires. The proposer may then
    /// install the view at any moment, so this node has to remember the ballot even if it accepts
    /// a higher one. `pending` are the ballots that it remembers already.
    pub(super) fn confirm(
        &mut self,
        now: Instant,
        timing: &Timing,
        pending: &[PendingView],
    ) -> Vec<Action> {
        let Some(plan) = self.plan.clone() else { return Vec::new() };
        self.has_confirmed = true;
        self.ballot.progress_at = now;

        let mut actions = Vec::new();
        if !pending.iter().any(|view| view.propose.ballot == self.ballot.id()) {
            let propose = self.ballot.propose.clone();
            actions.push(Action::KeepPending(Box::new(PendingView { propose, plan })));
        }
        actions.extend(self.report(now, timing));
        actions
    }

    /// When [`Self::on_timeout`] has to be called next.
    pub(crate) fn next_timeout(&self, timing: &Timing) -> Instant {
        self.report_at.min(self.ballot.progress_at + timing.frozen_timeout())
    }

    pub(super) fn on_timeout(&mut self, now: Instant, timing: &Timing) -> Vec<Action> {
        if now.since(self.ballot.progress_at) >= timing.frozen_timeout() {
            let why = "the proposer makes no progress";
            return vec![Action::BecomeCandidate { listen: timing.listen_after_giving_up(), why }];
        }
        if now >= self.report_at { self.report(now, timing) } else { Vec::new() }
    }

    /// Tells the proposer how far the recovery has come, and schedules the next report.
    fn report(&mut self, now: Instant, timing: &Timing) -> Vec<Action> {
        self.report_at = now + timing.resend();

        let mut actions = Vec::new();
        // The proposer may have installed the view already, and its announcement may have been lost
        // on a broken path. If this report reaches it through a relay, its answer returns the same
        // way.
        if now.since(self.ballot.progress_at) >= timing.install_patience() {
            actions.push(self.add_relays_to_proposer());
        }

        if self.has_confirmed {
            let status = RecoveryStatus { ballot: self.ballot.id(), missing: 0 };
            actions.push(Action::Send(self.ballot.proposer(), Frame::RecoveryStatus(status)));
        } else {
            actions.push(Action::ReportMissing(self.ballot.id()));
        }
        actions
    }

    fn add_relays_to_proposer(&self) -> Action {
        let candidates = self.ballot.members().collect();
        Action::AddRelays { to: self.ballot.proposer(), candidates }
    }
}
