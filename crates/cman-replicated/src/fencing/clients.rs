//! Handles the fencing requests of this node's clients.
//!
//! A client such as the *fence service*, `cman fence automatic`, first *claims* a lost node, so
//! that no other client fences it at the same time. It then runs a fence agent, and reports success
//! or failure. The report names the *period* that the victim had at the claim. A node gets a new
//! period when it rejoins, so a late report cannot be taken for the fencing of a later loss.
//!
//! Each request goes through three steps:
//!
//! 1. [`Fencing::on_client`] multicasts it.
//! 2. [`Fencing::on_operation`] applies it to the shared state, on every member.
//! 3. [`Fencing::answer`] replies to the client, on the member that sent it.
//!
//! The shared state records only which *member* has a claim. This module tracks which of its
//! clients that is, and gives the claim up when the client disconnects or hangs.

use super::{
    AGENT_MAX, Absence, CLAIM_TIMEOUT, FenceError, FenceEvent, FenceRequest, FenceStep, Mark,
    Snapshot, guard_waits::GuardWaits, state_machine::SharedState,
};
use crate::{
    ClientEvent,
    message::{AllSnapshots, FenceOperation, Message},
    output::{Outbox, Session, ViewInfo},
};
use bytes::Bytes;
use cman_ipc::fencing::CheckResult;
use cman_types::{Instant, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

/// A node that was really switched off drops out of the view after one *token timeout* of silence.
/// If it is still running after this many of them, it has survived its fencing (FR-03).
const SURVIVAL_TOKENS: u32 = 2;

/// A client whose claim or report expires unless the client repeats it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Client {
    session: Session,
    expires: Instant,
}

/// The claim of one of this node's clients.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct LocalClaim {
    client: Client,
    /// The period of the victim when the claim was granted.
    period: u64,
    /// An expired claim is kept, because a late report of its client must name the right period.
    is_given_up: bool,
}

impl LocalClaim {
    const fn new(client: Client, period: u64) -> Self {
        Self { client, period, is_given_up: false }
    }
}

/// When this node reports that it has survived its own fencing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum SurvivalTimer {
    Off,
    /// The report of the fencing was just delivered. The timer starts at the next call of
    /// [`Fencing::on_timeout`], which is due at once, and which is given the token timeout.
    Starting,
    Until(Instant),
}

/// What a delivered step means for the client that sent it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StepKind {
    Claim,
    /// The client reports that its agent has succeeded or failed.
    EndOfAttempt,
    /// A node's guard withdraws its promise to stop the node's programs when quorum is lost.
    GuardWithdrawal,
    Other,
}

impl StepKind {
    const fn of(step: &FenceStep) -> Self {
        match step {
            FenceStep::Start { .. } => Self::Claim,
            FenceStep::Done { .. } | FenceStep::Failed { .. } => Self::EndOfAttempt,
            FenceStep::Guarded { guard: None } => Self::GuardWithdrawal,
            _ => Self::Other,
        }
    }
}

/// The shared fencing state, and what only this node keeps beside it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fencing {
    pub(super) me: NodeId,
    pub(super) state: SharedState,
    /// The waits for the *guards* of absent nodes. A guard is a program that has promised to stop
    /// its node's work within a known time after a loss of quorum.
    pub(crate) guard_waits: GuardWaits,
    /// Whether this node was *unfenced*, that is, given access to the shared storage, since its
    /// daemon started, and still has that access (FR-15).
    pub(super) is_unfenced: bool,
    /// The present time, which the owner sets before each input.
    pub(crate) now: Instant,
    /// The answers to guards that have withdrawn their promise. Each is held back until the other
    /// members have stored the withdrawal on their disks (FR-18).
    withdrawals: Vec<(Session, FenceEvent)>,
    /// The clients whose request is not delivered yet, by the number of its operation.
    pending: BTreeMap<u64, Client>,
    /// The nodes that clients of this node are fencing.
    claims: BTreeMap<NodeId, LocalClaim>,
    /// The fence service of this node, and its last report.
    service: Option<(Client, Bytes)>,
    survival_timer: SurvivalTimer,
    /// The number of the last operation that this node sent.
    sent: u64,
}

impl Fencing {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            state: SharedState::default(),
            guard_waits: GuardWaits::default(),
            is_unfenced: false,
            now: Instant::ZERO,
            withdrawals: Vec::new(),
            pending: BTreeMap::new(),
            claims: BTreeMap::new(),
            service: None,
            survival_timer: SurvivalTimer::Off,
            sent: 0,
        }
    }

    pub(crate) fn on_view(&mut self, now: Instant, info: &ViewInfo<'_>, is_merge: bool) {
        self.guard_waits.on_view(now, &self.state);
        self.state.on_view(info, is_merge);
    }

    pub(crate) fn assert_invariants(&self) {
        self.state.assert_invariants();
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        self.state.snapshot(self.me)
    }

    pub(crate) fn on_synced(&mut self, all: AllSnapshots) {
        self.state.on_synced(all);
        self.guard_waits.on_synced();
    }

    pub(crate) fn update_guard_waits(&mut self) {
        self.guard_waits.update(&self.state);
    }

    /// Answers the waiting guards. Call it when their withdrawals are stored.
    pub(crate) fn answer_withdrawals(&mut self, out: &mut Outbox) {
        for (session, event) in self.withdrawals.drain(..) {
            out.notify(Some(session), ClientEvent::Fence(event));
        }
    }

    /// Multicasts the request of a client, which is answered when the request is delivered (FR-02).
    /// A request that changes nothing for the other members is answered at once instead, so that a
    /// slow view change cannot delay it.
    pub(crate) fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: FenceRequest,
        out: &mut Outbox,
    ) -> Result<(), FenceError> {
        let FenceRequest { node, mut step } = request;
        let size = step.text_bytes();
        if size > AGENT_MAX {
            return Err(FenceError::AgentTooLong { size });
        }

        let client = Client { session, expires: now + CLAIM_TIMEOUT };
        if self.try_locally(client, node, &step) {
            out.notify(Some(session), ClientEvent::Fence(FenceEvent { node, result: Ok(()) }));
            return Ok(());
        }

        if let FenceStep::Done { period, .. } = &mut step {
            period.get_or_insert_with(|| self.default_period(node));
        }
        let number = self.send(node, step, out);
        self.pending.insert(number, client);
        Ok(())
    }

    /// Does the part of a request that concerns only this node. Returns whether that completes the
    /// request, so that it need not be multicast.
    fn try_locally(&mut self, client: Client, node: NodeId, step: &FenceStep) -> bool {
        let claim = self.claims.get(&node).copied();
        let own_claim = claim.filter(|claim| claim.client.session == client.session);

        match (step, own_claim) {
            // Repeating a claim only renews its timeout.
            (FenceStep::Start { .. }, Some(claim)) if self.has_claim(node) => {
                self.claims.insert(node, LocalClaim::new(client, claim.period));
                true
            }
            // A client without the claim has nothing to give up. Sending its failure would end the
            // claim of any other client of this node, because the members cannot tell them apart.
            (FenceStep::Failed { .. }, None) => true,
            // The fence service repeats its report, but the others need it only if it has changed.
            (FenceStep::Checked { service: Some(report) }, _) => {
                let previous = self.service.replace((client, report.clone()));
                previous.is_some_and(|(_, previous_report)| previous_report == *report)
            }
            _ => false,
        }
    }

    /// The period that a report of success is about, if the client does not name one. The claim of
    /// any client of this node counts, because a program may report on a second connection.
    fn default_period(&self, victim: NodeId) -> u64 {
        match self.claims.get(&victim) {
            Some(claim) => claim.period,
            None => self.state.period_of(victim),
        }
    }

    /// Whether the shared state says that this node has claimed `victim`.
    fn has_claim(&self, victim: NodeId) -> bool {
        let claimant = self.state.live.absent.get(&victim).and_then(Absence::claimant);
        claimant.is_some_and(|claimant| claimant.node == self.me)
    }

    /// Multicasts a step, and returns the number of its operation.
    fn send(&mut self, node: NodeId, step: FenceStep, out: &mut Outbox) -> u64 {
        // As soon as the client has its answer, a guard may exit, or a node may get its storage
        // back. No member may miss that, so these steps are sent as *safe* messages, which are
        // delivered only when all members have received them (FR-09, FR-03).
        let is_safe = matches!(step, FenceStep::Guarded { .. } | FenceStep::Unfenced);

        self.sent += 1;
        let operation = FenceOperation { number: self.sent, request: FenceRequest { node, step } };
        out.multicast_as(&Message::Fence(operation), is_safe);
        self.sent
    }

    /// Ends this node's claim. The empty text tells the members that no agent has failed.
    fn give_up(&mut self, victim: NodeId, out: &mut Outbox) {
        self.send(victim, FenceStep::Failed { problem: Bytes::new() }, out);
    }

    /// Ends the claims of a client that has disconnected. Fencings that it has already reported
    /// remain valid (FR-07).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        self.pending.retain(|_, client| client.session != session);
        self.withdrawals.retain(|(guard, _)| *guard != session);
        self.release(|client| client.session == session, out);
        self.claims.retain(|_, claim| claim.client.session != session);
    }

    /// Gives up the claims of the clients that have ended. If one of them is the fence service, it
    /// also tells the members that this node has no fence service any more.
    fn release(&mut self, has_ended: impl Fn(&Client) -> bool, out: &mut Outbox) {
        let mut ended = Vec::new();
        for (&node, claim) in &mut self.claims {
            if !claim.is_given_up && has_ended(&claim.client) {
                claim.is_given_up = true;
                ended.push(node);
            }
        }
        for node in ended {
            self.give_up(node, out);
        }

        if self.service.take_if(|(client, _)| has_ended(client)).is_some() {
            self.send(self.me, FenceStep::Checked { service: None }, out);
        }
    }

    /// The time of the next timeout.
    pub(crate) fn due(&self) -> Instant {
        let survival = match self.survival_timer {
            SurvivalTimer::Off => Instant::FAR,
            SurvivalTimer::Starting => Instant::ZERO,
            SurvivalTimer::Until(end) => end,
        };

        let mut due = survival.min(self.guard_waits.due());
        for claim in self.claims.values().filter(|claim| !claim.is_given_up) {
            due = due.min(claim.client.expires);
        }
        if let Some((client, _)) = &self.service {
            due = due.min(client.expires);
        }
        due
    }

    /// Ends the claims and reports that have expired, so that a client that hangs blocks no other
    /// (FR-07, FR-12). Also tells the members if this node has survived its own fencing (FR-03).
    pub(crate) fn on_timeout(&mut self, now: Instant, token_timeout: Duration, out: &mut Outbox) {
        self.release(|client| client.expires <= now, out);

        match self.survival_timer {
            SurvivalTimer::Starting => {
                self.survival_timer = SurvivalTimer::Until(now + token_timeout * SURVIVAL_TOKENS);
            }
            SurvivalTimer::Until(end) if end <= now => {
                self.survival_timer = SurvivalTimer::Off;
                self.send(self.me, FenceStep::Survived, out);
            }
            SurvivalTimer::Until(_) | SurvivalTimer::Off => {}
        }
    }

    /// Applies the request of a client of any member, and answers the client if it is here.
    pub(crate) fn on_operation(
        &mut self,
        sender: MemberId,
        operation: FenceOperation,
        out: &mut Outbox,
    ) {
        let FenceOperation { number, request: FenceRequest { node, step } } = operation;
        let kind = StepKind::of(&step);
        let is_about_me = node == self.me;
        if is_about_me && let Some(has_access) = reported_access(&step) {
            self.is_unfenced = has_access;
        }

        let mut result = self.state.apply(sender, node, step);
        // After an interruption of its quorum, this node waits again for the guard of a fenced
        // node. Its clients must not rely on the fencing meanwhile, so they are told that it is
        // still in progress (FR-14).
        if result == Err(FenceError::AlreadyFenced) && self.guard_waits.waits_for(node) {
            result = Err(FenceError::Running { by: self.me });
        }

        // If this node sees a report of its own fencing, it may be about to die. Should it still
        // run when the timer ends, it tells the members that the fencing has not worked (FR-03).
        let counts_as_fenced = self.state.mark_of(node) == Some(Mark::Fenced);
        if is_about_me && kind == StepKind::EndOfAttempt && counts_as_fenced {
            self.survival_timer = SurvivalTimer::Starting;
        }

        if sender.node == self.me {
            self.answer(number, kind, FenceEvent { node, result }, out);
        }
    }

    /// Completes an operation that this node has sent.
    fn answer(&mut self, number: u64, kind: StepKind, event: FenceEvent, out: &mut Outbox) {
        let node = event.node;
        let is_granted_claim = kind == StepKind::Claim && event.result.is_ok();
        let Some(client) = self.pending.remove(&number) else {
            // The client has disconnected, and its claim would block all others.
            if is_granted_claim {
                self.give_up(node, out);
            }
            return;
        };

        match kind {
            StepKind::Claim if is_granted_claim => {
                // The timeout starts only now, because the client could not repeat its claim while
                // it was waiting for this answer.
                let client = Client { expires: self.now + CLAIM_TIMEOUT, ..client };
                self.claims.insert(node, LocalClaim::new(client, self.state.period_of(node)));
            }
            // A report need not end the claim: it may be about an earlier period, for example.
            StepKind::EndOfAttempt if !self.has_claim(node) => {
                self.claims.remove(&node);
            }
            StepKind::GuardWithdrawal => {
                // The guard must keep running until its promise is gone from the disks of the
                // others, or they would rely on it after a reboot (FR-18).
                self.withdrawals.push((client.session, event));
                return;
            }
            _ => {}
        }
        out.notify(Some(client.session), ClientEvent::Fence(event));
    }
}

/// Whether the node that this step is about has access to the shared storage; `None` if the step
/// does not show that.
fn reported_access(step: &FenceStep) -> Option<bool> {
    match step {
        FenceStep::Checked { service: Some(report) } => match CheckResult::from_report(report) {
            result if result == CheckResult::cut_off() => Some(false),
            // A fence service reports this whenever it restarts, even if the node has its storage.
            // Believing it would stop the services that are running here.
            CheckResult::NotUnfenced(_) => None,
            // Any other report comes from a service that has got past the unfencing.
            _ => Some(true),
        },
        FenceStep::Unfenced => Some(true),
        _ => None,
    }
}
