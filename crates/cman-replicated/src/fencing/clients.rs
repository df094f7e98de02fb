//! The requests of this node's clients, and what ends with them or after a time.

use super::{
    AGENT_MAX, CLAIM_TIMEOUT, FenceError, FenceEvent, FenceRequest, FenceStep, Mark, Snapshot,
    guard_waits::GuardWaits, state_machine::Replicated,
};
use crate::{
    ClientEvent,
    locks::LockRules,
    message::{AllSnapshots, FenceOperation, Message},
    output::{Outbox, Session, ViewInfo},
};
use bytes::Bytes;
use cman_ipc::fencing::CheckResult;
use cman_types::{Instant, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

/// A member has survived its fencing if it still runs after this many tokens (FR-03).
const SURVIVAL_TOKENS: u32 = 2;

/// A client that has to repeat its request in time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Holder {
    session: Session,
    expires: Instant,
}

/// The fencing service of one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fencing {
    pub(super) me: NodeId,
    pub(super) state: Replicated,
    pub(crate) guard_waits: GuardWaits,
    /// Whether this node was unfenced since its daemon started (FR-15).
    pub(super) is_unfenced: bool,
    /// The absent incarnations whose fencing any member has claimed since their loss.
    targets: BTreeMap<NodeId, MemberId>,
    /// The guards whose withdrawal was delivered, and is not stored yet (FR-18).
    withdrawals: Vec<(Session, FenceEvent)>,
    /// The clients that wait for the delivery of this node's operations.
    pending: BTreeMap<u64, Holder>,
    /// The nodes that clients of this node fence, and the periods in which they began.
    claims: BTreeMap<NodeId, (Holder, u64)>,
    /// The fence service of this node, and its last report.
    service: Option<(Holder, Bytes)>,
    /// When this node reports that it has survived its fencing. A delivery has no time, so it is
    /// [`Instant::ZERO`] until the next timeout.
    survives_at: Instant,
    /// The number of the last operation that this node sent.
    sent: u64,
}

impl Fencing {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            state: Replicated::default(),
            guard_waits: GuardWaits::default(),
            is_unfenced: false,
            targets: BTreeMap::new(),
            withdrawals: Vec::new(),
            pending: BTreeMap::new(),
            claims: BTreeMap::new(),
            service: None,
            survives_at: Instant::FAR,
            sent: 0,
        }
    }

    pub(crate) fn on_view(
        &mut self,
        now: Instant,
        info: &ViewInfo<'_>,
        is_merge: bool,
        rules: &LockRules,
    ) {
        self.guard_waits.on_view(now, &self.state);
        self.state.on_view(info, is_merge);
        for member in info.view.ids() {
            // An agent may have taken its storage without a report (FR-15).
            let was_target = self.targets.remove(&member.node) == Some(member);
            if was_target && rules.unfencing.contains(member.node) && rules.pair.is_none() {
                self.state.known.present.entry(member.node).or_default().mark =
                    Some(Mark::Survived);
            }
        }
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
        let (node, size) = (request.node, request.step.text_bytes());
        if size > AGENT_MAX {
            return Err(FenceError::AgentTooLong { size });
        }
        let holder = Holder { session, expires: now + CLAIM_TIMEOUT };
        if self.handle_locally(holder, &mut request) {
            out.notify(Some(session), ClientEvent::Fence(FenceEvent { node, result: Ok(()) }));
        } else {
            self.pending.insert(self.sent + 1, holder);
            self.send(node, request.step, out);
        }
        Ok(())
    }

    /// Does the part of a request that concerns this node. Returns whether that is all.
    fn handle_locally(&mut self, holder: Holder, request: &mut FenceRequest) -> bool {
        let node = request.node;
        let claim = self.claims.get(&node).copied();
        let own = claim.filter(|(it, _)| it.session == holder.session).map(|(_, period)| period);
        match (&mut request.step, own) {
            (FenceStep::Start { .. }, Some(period)) if self.has_claim(node) => {
                self.claims.insert(node, (holder, period));
                true
            }
            // The claim may have passed to another client of this node.
            (FenceStep::Failed { .. }, None) => true,
            (FenceStep::Done { period, .. }, _) => {
                // Programs that name no period may report on another connection than their claim.
                let claimed = claim.map(|(_, period)| period);
                *period = period.or(claimed).or(Some(self.state.period_of(node)));
                false
            }
            (FenceStep::Checked { service: Some(problem) }, _) => {
                let before = self.service.replace((holder, problem.clone()));
                before.is_some_and(|(_, before)| before == *problem)
            }
            _ => false,
        }
    }

    /// Whether the members know of a claim of this node.
    fn has_claim(&self, node: NodeId) -> bool {
        let claimant = self.state.known.absent.get(&node).and_then(|it| it.claimant());
        claimant.is_some_and(|by| by.node == self.me)
    }

    fn send(&mut self, node: NodeId, step: FenceStep, out: &mut Outbox) {
        self.sent += 1;
        // A guard ends, or a node gets access, as soon as this is delivered (FR-09, FR-03).
        let safe = matches!(step, FenceStep::Guarded { .. } | FenceStep::Unfenced);
        let request = FenceRequest { node, step };
        out.multicast_as(&Message::Fence(FenceOperation { number: self.sent, request }), safe);
    }

    fn give_up(&mut self, node: NodeId, out: &mut Outbox) {
        self.send(node, FenceStep::Failed { problem: Bytes::new() }, out);
    }

    /// A report remains valid when its client is gone, but its claims end (FR-07).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        self.pending.retain(|_, holder| holder.session != session);
        self.withdrawals.retain(|(its, _)| *its != session);
        self.release(|holder| holder.session == session, out);
        self.claims.retain(|_, (holder, _)| holder.session != session);
    }

    /// Ends what these clients hold. The period of a claim stays for a report that comes late.
    fn release(&mut self, has_ended: impl Fn(&Holder) -> bool, out: &mut Outbox) {
        let mut ended = Vec::new();
        for (node, (holder, _)) in self.claims.iter_mut().filter(|(_, (it, _))| has_ended(it)) {
            if core::mem::replace(&mut holder.expires, Instant::FAR) != Instant::FAR {
                ended.push(*node);
            }
        }
        ended.into_iter().for_each(|node| self.give_up(node, out));
        if self.service.take_if(|(holder, _)| has_ended(holder)).is_some() {
            self.send(self.me, FenceStep::Checked { service: None }, out);
        }
    }

    pub(crate) fn due(&self) -> Instant {
        let claims = self.claims.values().map(|(holder, _)| holder.expires);
        let service = self.service.iter().map(|(holder, _)| holder.expires);
        claims.chain(service).fold(self.survives_at.min(self.guard_waits.due()), Instant::min)
    }

    /// Ends claims that were not renewed (FR-07, FR-12), and the mark of this node (FR-03).
    pub(crate) fn on_timeout(&mut self, now: Instant, token: Duration, out: &mut Outbox) {
        self.release(|holder| holder.expires <= now, out);
        if self.survives_at == Instant::ZERO {
            self.survives_at = now + token * SURVIVAL_TOKENS;
        } else if self.survives_at <= now {
            self.survives_at = Instant::FAR;
            self.send(self.me, FenceStep::Survived, out);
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
        let starts = matches!(step, FenceStep::Start { .. });
        let ends = matches!(step, FenceStep::Done { .. } | FenceStep::Failed { .. });
        let withdraws = step == FenceStep::Guarded { guard: None };
        self.is_unfenced |= node == self.me && reports_access(&step);
        if step == FenceStep::Unfenced {
            self.targets.remove(&node);
        }
        let result = self.state.apply(sender, node, step).map_err(|error| match error {
            FenceError::AlreadyFenced if self.guard_waits.waits_for(node) => {
                FenceError::Running { by: self.me }
            }
            error => error,
        });
        if starts && result.is_ok() {
            let last = self.state.known.absent.get(&node).and_then(|absence| absence.last);
            self.targets.extend(last.map(|member| (node, member)));
        }
        let mark = self.state.known.present.get(&node).and_then(|presence| presence.mark);
        if ends && node == self.me && mark == Some(Mark::Fenced) {
            self.survives_at = Instant::ZERO;
        }
        if sender.node != self.me {
            return;
        }
        let (client, started) = (self.pending.remove(&number), starts && result.is_ok());
        match client {
            Some(it) if started => _ = self.claims.insert(node, (it, self.state.period_of(node))),
            Some(_) if ends && !self.has_claim(node) => _ = self.claims.remove(&node),
            // The client that wanted to fence the node is gone.
            None if started => self.give_up(node, out),
            _ => {}
        }
        let session = client.map(|holder| holder.session);
        let event = FenceEvent { node, result };
        match session {
            Some(session) if withdraws => self.withdrawals.push((session, event)),
            _ => out.notify(session, ClientEvent::Fence(event)),
        }
    }
}

/// Whether the node of this step has its storage.
fn reports_access(step: &FenceStep) -> bool {
    match step {
        FenceStep::Checked { service: Some(it) } => !CheckResult::from_report(it).needs_unfencing(),
        step => *step == FenceStep::Unfenced,
    }
}
