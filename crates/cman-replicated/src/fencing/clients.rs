//! The requests of this node's clients.
//!
//! A request is multicast, applied by all members, and answered when it is delivered here. The
//! shared state records only which *member* has a claim. This module tracks which of its clients
//! that is, and gives the claim up when the client disconnects or hangs.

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

/// A member has survived its fencing if it still runs after this many token timeouts (FR-03).
const SURVIVAL_TOKENS: u32 = 2;

/// A client that has to repeat its request in time.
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
    /// The fencing was just delivered. A delivery carries no time, so the timer starts at the next
    /// timeout, which is due at once.
    Starting,
    Until(Instant),
}

/// What a delivered step means for the client that sent it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StepKind {
    Claim,
    EndOfAttempt,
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
    pub(crate) guard_waits: GuardWaits,
    /// Whether this node was unfenced since its daemon started, and still has its storage (FR-15).
    pub(super) is_unfenced: bool,
    /// The time of the present input, which a delivered message does not carry.
    pub(crate) now: Instant,
    /// The guards whose withdrawal was delivered, and is not stored yet (FR-18).
    withdrawals: Vec<(Session, FenceEvent)>,
    /// The clients that wait for the delivery of this node's operations.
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

    pub(crate) fn answer_withdrawals(&mut self, out: &mut Outbox) {
        for (session, event) in self.withdrawals.drain(..) {
            out.notify(Some(session), ClientEvent::Fence(event));
        }
    }

    /// Sends a request; the client is answered when it was delivered (FR-02). A request that
    /// changes nothing for the others is answered at once, so it does not wait for a view change.
    pub(crate) fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        mut request: FenceRequest,
        out: &mut Outbox,
    ) -> Result<(), FenceError> {
        let node = request.node;
        let size = request.step.text_bytes();
        if size > AGENT_MAX {
            return Err(FenceError::AgentTooLong { size });
        }
        let client = Client { session, expires: now + CLAIM_TIMEOUT };
        if self.handle_locally(client, &mut request) {
            out.notify(Some(session), ClientEvent::Fence(FenceEvent { node, result: Ok(()) }));
        } else {
            self.pending.insert(self.sent + 1, client);
            self.send(node, request.step, out);
        }
        Ok(())
    }

    /// Does the part of a request that concerns this node. Returns whether that is all.
    fn handle_locally(&mut self, client: Client, request: &mut FenceRequest) -> bool {
        let node = request.node;
        let claim = self.claims.get(&node).copied();
        let own_claim = claim.filter(|claim| claim.client.session == client.session);
        match (&mut request.step, own_claim) {
            // Repeating a claim only renews its timeout.
            (FenceStep::Start { .. }, Some(claim)) if self.has_claim(node) => {
                self.claims.insert(node, LocalClaim::new(client, claim.period));
                true
            }
            // The claim may have passed to another client of this node.
            (FenceStep::Failed { .. }, None) => true,
            (FenceStep::Done { period, .. }, _) => {
                // Programs that name no period may report on another connection than their claim.
                let claimed = claim.map(|claim| claim.period);
                *period = period.or(claimed).or(Some(self.state.period_of(node)));
                false
            }
            (FenceStep::Checked { service: Some(problem) }, _) => {
                // The other members need the report only when it has changed.
                let before = self.service.replace((client, problem.clone()));
                before.is_some_and(|(_, before)| before == *problem)
            }
            _ => false,
        }
    }

    /// Whether the members know of a claim of this node.
    fn has_claim(&self, node: NodeId) -> bool {
        let claimant = self.state.live.absent.get(&node).and_then(Absence::claimant);
        claimant.is_some_and(|by| by.node == self.me)
    }

    fn send(&mut self, node: NodeId, step: FenceStep, out: &mut Outbox) {
        self.sent += 1;
        // A guard ends, or a node gets access, as soon as the client has its answer. So these steps
        // are delivered only when all members have received them (FR-09, FR-03).
        let safe = matches!(step, FenceStep::Guarded { .. } | FenceStep::Unfenced);
        let request = FenceRequest { node, step };
        out.multicast_as(&Message::Fence(FenceOperation { number: self.sent, request }), safe);
    }

    fn give_up(&mut self, node: NodeId, out: &mut Outbox) {
        self.send(node, FenceStep::Failed { problem: Bytes::new() }, out);
    }

    /// A report remains valid when its client is gone, but its claims end (FR-07).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        self.pending.retain(|_, client| client.session != session);
        self.withdrawals.retain(|(guard, _)| *guard != session);
        self.release(|client| client.session == session, out);
        self.claims.retain(|_, claim| claim.client.session != session);
    }

    /// Gives up the claims of these clients, and withdraws their report as a fence service.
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

    /// Ends what clients have not renewed, so that one that hangs blocks no other (FR-07, FR-12).
    /// Also reports when this node has outlived its own fencing (FR-03).
    pub(crate) fn on_timeout(&mut self, now: Instant, token: Duration, out: &mut Outbox) {
        self.release(|client| client.expires <= now, out);
        match self.survival_timer {
            SurvivalTimer::Starting => {
                self.survival_timer = SurvivalTimer::Until(now + token * SURVIVAL_TOKENS);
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
        if node == self.me
            && let Some(has_access) = reported_access(&step)
        {
            self.is_unfenced = has_access;
        }
        let result = self.state.apply(sender, node, step).map_err(|error| match error {
            // The client must not rely on that fencing before the guard has had its time (FR-14).
            FenceError::AlreadyFenced if self.guard_waits.waits_for(node) => {
                FenceError::Running { by: self.me }
            }
            error => error,
        });

        if kind == StepKind::EndOfAttempt
            && node == self.me
            && self.state.mark_of(node) == Some(Mark::Fenced)
        {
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
                // The client could not repeat its claim while it waited for this answer.
                let client = Client { expires: self.now + CLAIM_TIMEOUT, ..client };
                self.claims.insert(node, LocalClaim::new(client, self.state.period_of(node)));
            }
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

/// Whether the node of this step has its storage, if the step shows that.
fn reported_access(step: &FenceStep) -> Option<bool> {
    match step {
        FenceStep::Checked { service: Some(report) } => match CheckResult::from_report(report) {
            result if result == CheckResult::cut_off() => Some(false),
            // A fence service reports this after each restart, which must not stop any service.
            CheckResult::NotUnfenced(_) => None,
            _ => Some(true),
        },
        FenceStep::Unfenced => Some(true),
        _ => None,
    }
}
