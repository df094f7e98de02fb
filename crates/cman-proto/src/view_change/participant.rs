//! The participants of a view change.

use cman_types::{Instant, MemberId, NodeId, NodeSet, ViewId};
use cman_wire::{
    Frame,
    frame::{
        FlushReply, HelloKind, Install, InstallPending, MembershipReason, Nack, NackReason, Plan,
        Propose, RecoveryPlan, RecoveryStatus,
    },
};
use core::time::Duration;
use std::collections::BTreeMap;
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Event, Notice, VotesKeptReason},
    state::{
        admission::ReceivedHello,
        ballots::{Frozen, PendingView, Role},
        phase::Phase,
    },
};

impl Engine {
    pub(crate) fn on_propose(&mut self, now: Instant, from: MemberId, propose: Propose) {
        let ballot = propose.ballot;
        if ballot.coordinator != from {
            return;
        }
        // Its hellos must not name this epoch meanwhile: a late one would count as new.
        if !propose.quorate && now < self.admission.listens_until {
            return debug!("answers node {} later: other nodes may have quorum", from.node);
        }
        self.observe_epoch(ballot.epoch);
        let me = self.me();
        let Some(named) = propose.members.iter().find(|m| m.id.node == me.node) else { return };
        let supported = self.supports_version_of(&propose);
        // The proposer may know this node by a hello from before it switched to another
        // configuration.
        let counts_alike = propose.config == self.cfg.id;
        if named.id != me || !supported || !counts_alike {
            self.send_nack(from, ballot, NackReason::NotAddressed);
            return;
        }
        if self.ballots.promised == Some(ballot) {
            self.repeat_flush_reply(now, from, ballot);
            return;
        }
        let higher = self.ballots.promised.is_none_or(|promised| ballot > promised);
        if !higher || ballot.epoch <= self.view_epoch() {
            self.send_nack(from, ballot, NackReason::Superseded);
        } else if self.rejects_silent_coordinator(now, from)
            || self.would_split_view(now, from, &propose)
        {
            self.send_nack(from, ballot, NackReason::ProposerDelayed);
        } else if self.would_leave_majority(now, from, &propose) {
            debug!("does not answer node {}: it may just not receive the others", from.node);
        } else if !propose.quorate && self.leaves_quorum_to_others(now) {
            self.send_nack(from, ballot, NackReason::QuorumElsewhere);
        } else {
            self.freeze(now, from, propose);
        }
    }

    fn send_nack(&mut self, to: MemberId, ballot: ViewId, reason: NackReason) {
        debug!("rejects view {} of node {}: {reason:?}", ballot.epoch, to.node);
        let nack = Nack { ballot, epoch_seen: self.durable.epoch_seen, reason };
        self.send(to, Frame::Nack(nack));
    }

    /// Whether the proposer was a coordinator that fell silent lately. It is refused while there is
    /// another node to follow, unless R-116 judges it.
    fn rejects_silent_coordinator(&self, now: Instant, proposer: MemberId) -> bool {
        let timing = &self.cfg.timing;
        if self.detection.silent_hubs.get(&proposer.node).is_none_or(|&until| until <= now) {
            return false;
        }
        match &self.phase {
            Phase::InView => {
                let Some(heartbeats) = self.heartbeats() else { return false };
                let other = self.coordinator().is_some_and(|id| id != proposer);
                let in_contact = now.since(heartbeats.monitor.contact) < timing.overdue();
                other && (in_contact || self.coordinates())
            }
            Phase::Candidate(candidate) => {
                let is_recent = now.since(candidate.since) < timing.silent_coordinator_refused();
                let limit = now.before(timing.other_proposer_window());
                let mut hellos = self.admission.hellos.values();
                let has_other = hellos.any(|h| h.from != proposer && h.at >= limit);
                // The members that still wait follow a coordinator that receives them again, so
                // a refusal would evict this node.
                is_recent
                    && has_other
                    && !self.shares_quorum_with(now, &proposer)
                    && !self.welcomes_back(now, proposer)
            }
            Phase::Frozen(_) | Phase::Ended => false,
        }
    }

    /// Whether the ballot would take this node out of a better view. A node with quorum
    /// follows no node of another view, because of two sides the one with quorum proposes. If both
    /// have quorum, the preferred one does.
    fn would_split_view(&self, now: Instant, proposer: MemberId, propose: &Propose) -> bool {
        if self.is_member(&proposer) {
            return false;
        }
        if self.is_quorate(now) && !self.has_quorum_elsewhere(now, &proposer) {
            return true;
        }
        self.is_working()
            && self.has_contact(now)
            && self.coordinator().is_some_and(|id| !propose.names(&id))
    }

    /// Whether a member proposes a view without others that it may just not receive: it takes the
    /// smaller part along, or what this node observes shows that the fault is the proposer's. With
    /// quorum, this node answers only when that has changed: the proposal is repeated.
    fn would_leave_majority(&self, now: Instant, proposer: MemberId, propose: &Propose) -> bool {
        self.shares_quorum_with(now, &proposer)
            && (self.is_at_fault(now, proposer, propose) || self.takes_smaller_part(propose))
    }

    /// Whether this node has quorum by a view that the other one has not left.
    fn shares_quorum_with(&self, now: Instant, id: &MemberId) -> bool {
        self.is_member(id) && self.is_quorate(now) && !self.has_quorum_elsewhere(now, id)
    }

    /// If the coordinator and a member leave each other out, each may be the one that loses
    /// datagrams. The coordinator is if half of the members have trouble with it.
    fn is_at_fault(&self, now: Instant, proposer: MemberId, propose: &Propose) -> bool {
        let (Some(view), Some(heartbeats)) = (&self.view, self.heartbeats()) else {
            return self.coordinator() == Some(proposer);
        };
        let (monitor, timing) = (&heartbeats.monitor, &self.cfg.timing);
        let named = named_or_stopped(propose);
        let troubled = monitor.troubled_since(now.before(timing.base_token)).count();
        let is_common = troubled * 2 >= view.members.len();
        if proposer == view.id.coordinator {
            let lagging =
                propose.changes.iter().filter(|it| it.reason == MembershipReason::Lagging);
            let asking = monitor.troubled_since(now.before(timing.doubt_window()));
            let mut living = asking.chain(lagging.map(|change| change.node));
            !self.has_contact(now) || is_common && living.any(|node| !named.contains(node))
        } else {
            !matches!(self.phase, Phase::Candidate(_))
                && !named.contains(view.id.coordinator.node)
                && !has_asked_to_leave(propose, view.id.coordinator.node)
                && self.has_contact(now)
                && !is_common
        }
    }

    /// Whether the coordinator has received this node lately.
    fn has_contact(&self, now: Instant) -> bool {
        let limit = now.before(self.cfg.timing.late());
        self.heartbeats().is_some_and(|heartbeats| heartbeats.monitor.contact > limit)
    }

    /// Whether a node has quorum, too, and not in the view of this one. A candidate may still have
    /// the lease of a view that works without it.
    fn has_quorum_elsewhere(&self, now: Instant, id: &MemberId) -> bool {
        let received = self.admission.hellos.get(&id.node).filter(|hello| hello.from == *id);
        let Some(ReceivedHello { hello, at, .. }) = received else { return false };
        let is_apart = match hello.kind {
            HelloKind::Coordinator => hello.view != self.view.as_ref().map(|view| view.id),
            HelloKind::Candidate | HelloKind::Member | HelloKind::Other(_) => !self.is_working(),
        };
        hello.quorate && is_apart && now.since(*at) <= self.hello_window()
    }

    /// Whether the members of this node's view that are in the ballot, or have stopped for it, have
    /// fewer votes than the others, and no majority, also with the quorum device.
    fn takes_smaller_part(&self, propose: &Propose) -> bool {
        let Some(view) = &self.view else { return false };
        let named = named_or_stopped(propose);
        let taken: NodeSet = view.nodes().filter(|&node| named.contains(node)).collect();
        // The device may still decide for the ballot.
        let device = self.votes.device.possible_votes();
        let suffices = self.votes.count.is_majority(&taken, device);
        let all: NodeSet = view.nodes().collect();
        !suffices && self.votes.rules.compare_part(&taken, &all, self.removed_nodes()).is_lt()
    }

    /// Accepts the proposal. From now on this node sends, accepts and delivers nothing in the old
    /// view.
    fn freeze(&mut self, now: Instant, from: MemberId, propose: Propose) {
        debug!("answers the proposal of view {} by node {}", propose.ballot.epoch, from.node);
        self.ballots.promised = Some(propose.ballot);
        self.admission.merge_protection.end_ballot();
        self.freeze_stream();
        self.observe_epoch(propose.ballot.epoch);
        self.learn_members(&propose);
        self.emit(Event::VerifiedMembers(propose.members.clone()));
        let answer = Box::new(self.make_flush_reply(now, &propose));
        self.drop_lease_if_departing(&propose);
        self.note_kills(now, &propose);
        self.admission.join_requests.clear();
        self.phase = Phase::Frozen(Frozen {
            propose,
            since: now,
            planned: None,
            progress: now,
            role: Role::Participant {
                answer: answer.clone(),
                plan: None,
                recovered: false,
                resend_at: Instant::FAR,
            },
        });
        self.send(from, Frame::FlushReply(answer));
    }

    fn learn_members(&mut self, propose: &Propose) {
        for member in propose.members.iter().filter(|member| member.address.port() != 0) {
            self.addresses.entry(member.id).or_insert(member.address);
        }
        self.learn_wire_versions(propose);
    }

    /// A plan exists only when nobody outside of the new view holds a lease. So a leaving
    /// node drops its lease when it accepts the ballot, in which it still takes part.
    fn drop_lease_if_departing(&mut self, propose: &Propose) {
        if propose.departing.contains(self.me().node) {
            self.give_up_lease();
        }
    }

    /// A repeated proposal of the promised ballot gets the same reply. The first one may not
    /// have arrived.
    fn repeat_flush_reply(&mut self, now: Instant, from: MemberId, ballot: ViewId) {
        let Phase::Frozen(frozen) = &self.phase else { return };
        if now.since(frozen.since) >= self.resend_after() / 2 {
            let others = frozen.propose.members.iter().map(|member| member.id).collect();
            self.relay_in_ballot(now, from, others);
        }
        let Phase::Frozen(frozen) = &mut self.phase else { return };
        let Role::Participant { answer, .. } = &frozen.role else { return };
        if frozen.propose.ballot == ballot && frozen.planned.is_none() {
            frozen.progress = now;
            let answer = answer.clone();
            self.send(from, Frame::FlushReply(answer));
        }
    }

    /// This node's state at the freeze: messages, votes, leases and promises.
    pub(super) fn make_flush_reply(&self, now: Instant, propose: &Propose) -> FlushReply {
        let named = propose.nodes();
        let (member_index, holdings) = self.holdings();
        let lost = |id: &MemberId| !propose.stopped.contains(id) && !named.contains(id.node);
        let known = self.votes.lease.promises_left(now).map(|(hub, left)| (hub.node, left));
        let mut promises: BTreeMap<NodeId, Duration> = known.collect();
        let unknown = self.votes.lease.unknown_promise_left(now);
        if !unknown.is_zero() {
            // Any member of this node's view may have a lease by them.
            let outside = self.view.iter().flat_map(|view| view.nodes());
            for node in outside.filter(|&node| !named.contains(node)) {
                let left = promises.entry(node).or_default();
                *left = unknown.max(*left);
            }
        }
        FlushReply {
            ballot: propose.ballot,
            origin: self.view.as_ref().map(|view| view.id),
            pending: self
                .ballots
                .pending
                .iter()
                .filter(|pending| !pending.propose.departing.contains(self.me().node))
                .map(|pending| pending.propose.ballot)
                .collect(),
            epoch_seen: self.durable.epoch_seen,
            vote_state: self.durable.vote_state.clone(),
            abstains: self.durable.abstains,
            declaration: self.votes.agreement.vote_state.declared_in(),
            had_quorum: self.votes.agreement.had_quorum,
            dirty: self.admission.merge_protection.dirty,
            given_leases: self.votes.grants.outstanding_leases(now, lost),
            promises: promises.into_iter().collect(),
            grants_after: self.votes.lease.wait_until().since(now),
            acts_early: self.may_act_early(),
            member_index,
            holdings,
        }
    }

    pub(crate) fn on_install_pending(
        &mut self,
        now: Instant,
        from: MemberId,
        install: &InstallPending,
    ) {
        let Some(frozen) = self.participating(from, install.ballot) else { return };
        frozen.progress = now;
        if self.install_pending(now, install) {
            self.renew_flush_reply(now);
        }
        self.repeat_flush_reply(now, from, install.ballot);
    }

    /// Another view was installed after the reply to the proposal.
    fn renew_flush_reply(&mut self, now: Instant) {
        let Phase::Frozen(frozen) = &self.phase else { return };
        let propose = frozen.propose.clone();
        let renewed = self.make_flush_reply(now, &propose);
        self.drop_lease_if_departing(&propose);
        let Phase::Frozen(frozen) = &mut self.phase else { return };
        if let Role::Participant { answer, .. } = &mut frozen.role {
            **answer = renewed;
        }
    }

    /// Installs a view that this node confirmed before, and continues with the ballot under way
    /// . Returns whether there was such a view.
    pub(super) fn install_pending(&mut self, now: Instant, install: &InstallPending) -> bool {
        let pending = self.take_pending(install.view);
        let Some(PendingView { mut propose, plan }) = pending else { return false };
        // The others may never have received that plan, and go on with the present configuration.
        let skipped = propose.configuration.take_if(|_| !self.is_ballot_of_majority());
        propose.config = skipped.unwrap_or(propose.config);
        if self.leaves_out_members(&propose) {
            // Members that have not confirmed this view may go on with those that it leaves out.
            if !self.votes.count.is_majority(&install.holders, self.votes.device.counted(now)) {
                self.votes.lease.drop_lease();
            }
            self.votes.device.forget_ring_vote();
        }
        let frozen = std::mem::replace(&mut self.phase, Phase::Ended);
        self.install(now, &propose, &plan, Duration::ZERO, Duration::ZERO);
        if let Phase::Frozen(frozen) = &frozen {
            // It may name later incarnations, which the install has taken for replaced.
            self.learn_members(&frozen.propose);
            if !frozen.propose.names(&install.view.coordinator) {
                self.start_without_contact(now);
            }
        }
        self.phase = frozen;
        self.freeze_stream();
        if self.has_other_config(&propose) {
            // The other members count votes in another way, and must get no heartbeats.
            self.detection.heartbeats = None;
        }
        true
    }

    /// Whether each quorum by the count of the last view has a member in the ballot under way.
    fn is_ballot_of_majority(&self) -> bool {
        let Phase::Frozen(frozen) = &self.phase else { return false };
        self.votes.count.is_majority(&frozen.propose.nodes(), 0)
    }

    fn take_pending(&mut self, ballot: ViewId) -> Option<PendingView> {
        let pending = &mut self.ballots.pending;
        let at = pending.iter().position(|pending| pending.propose.ballot == ballot)?;
        Some(pending.swap_remove(at))
    }

    pub(crate) fn on_recovery_plan(
        &mut self,
        now: Instant,
        from: MemberId,
        recover: &RecoveryPlan,
    ) {
        let me = self.me();
        let origin = self.view.as_ref().map(|view| view.id);
        let ours = recover.plan.lineages.iter().find(|lineage| lineage.members.contains(me.node));
        if ours.is_none_or(|lineage| lineage.origin != origin) {
            return;
        }
        let Some(frozen) = self.participating(from, recover.ballot) else { return };
        frozen.progress = now;
        frozen.planned.get_or_insert(now);
        let Role::Participant { plan, recovered, resend_at, .. } = &mut frozen.role else {
            return;
        };
        *resend_at = now;
        if plan.is_none() {
            *plan = Some(Box::new(recover.plan.clone()));
            *recovered = false;
            self.learn_vote_state(&recover.plan.vote_state);
            self.recover_stream(now, &recover.plan);
        }
        self.send_recovery_status(now);
    }

    /// Checks whether this node can confirm the ballot: the stream holds all messages of the plan,
    /// and the disk its vote state.
    pub(crate) fn check_recovered(&mut self, now: Instant) {
        let Phase::Frozen(frozen) = &self.phase else { return };
        let is_ready =
            |plan: &Plan| self.missing() == 0 && self.may_confirm_votes(now, &plan.vote_state);
        match &frozen.role {
            Role::Participant { plan: Some(plan), recovered: false, .. } if is_ready(plan) => {
                self.confirm(now);
            }
            Role::Proposer(proposer) => {
                let waits = !proposer.recovered.contains(&self.me());
                if waits && proposer.plan.as_ref().is_some_and(is_ready) {
                    self.confirm_own(now);
                }
            }
            Role::Participant { .. } => {}
        }
    }

    /// This node holds all messages of the plan. The ballot is pending until a view is installed
    ///
    fn confirm(&mut self, now: Instant) {
        let me = self.me();
        let Phase::Frozen(frozen) = &mut self.phase else { return };
        let propose = frozen.propose.clone();
        let cannot_switch = |id| self.config_updates.stored(id).is_none();
        if propose.config != self.cfg.id || propose.configuration.is_some_and(cannot_switch) {
            return; // The proposer goes on without this member or the switch.
        }
        let Role::Participant { plan: Some(plan), recovered, resend_at, .. } = &mut frozen.role
        else {
            return;
        };
        *recovered = true;
        *resend_at = now;
        frozen.progress = now;
        let plan = (**plan).clone();
        let departing = propose.departing.contains(me.node);
        let removes = self.departure_of(me).is_some_and(|departure| departure.remove);
        let keeps_votes = removes && !propose.removing.contains(me.node);
        if !self.has_confirmed(propose.ballot) {
            self.ballots.pending.push(PendingView { propose, plan });
        }
        if departing && keeps_votes {
            self.notice(now, me.node, Notice::VotesKept(VotesKeptReason::NoQuorum));
        }
        self.send_recovery_status(now);
    }

    /// Reports to the proposer that this node holds all messages, or how many it lacks.
    fn send_recovery_status(&mut self, now: Instant) {
        let again = now + self.resend_after();
        let (missing, patience) = (self.missing(), self.cfg.timing.install_patience());
        let Phase::Frozen(frozen) = &mut self.phase else { return };
        let Role::Participant { recovered, resend_at, .. } = &mut frozen.role else { return };
        if now < *resend_at {
            return;
        }
        *resend_at = again;
        let ballot = frozen.propose.ballot;
        let missing = if *recovered { 0 } else { missing.max(1) };
        if now.since(frozen.progress) >= patience {
            // The decision may be lost on a broken path. It returns through the relays.
            let others = frozen.propose.members.iter().map(|member| member.id).collect();
            self.relay_in_ballot(now, ballot.coordinator, others);
        }
        let status = RecoveryStatus { ballot, missing };
        self.send(ballot.coordinator, Frame::RecoveryStatus(status));
    }

    /// The view change under way, if this node participates in this ballot of this proposer.
    fn participating(&mut self, from: MemberId, ballot: ViewId) -> Option<&mut Frozen> {
        match &mut self.phase {
            Phase::Frozen(frozen)
                if frozen.propose.ballot == ballot
                    && ballot.coordinator == from
                    && !frozen.proposing() =>
            {
                Some(frozen)
            }
            _ => None,
        }
    }

    /// The promised ballot is decided. R-27.
    pub(crate) fn on_install(&mut self, now: Instant, from: MemberId, install: &Install) {
        if install.ballot.coordinator == from {
            self.install_recovered(now, install.ballot);
        }
    }

    /// A heartbeat of the promised ballot's view, from any of its members, proves that it was
    /// installed. The coordinator may have stopped before this node received its decision.
    pub(crate) fn install_by_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        view: ViewId,
    ) -> bool {
        let mut pending = self.ballots.pending.iter().map(|pending| &pending.propose);
        pending.any(|propose| propose.ballot == view && propose.names(&from))
            && self.install_recovered(now, view)
    }

    /// Installs the promised ballot of another node, if this one has confirmed it. A candidate does
    /// so while it has quorum, because the members that have installed it may need its grants.
    fn install_recovered(&mut self, now: Instant, ballot: ViewId) -> bool {
        let (flush, recover) = match &self.phase {
            Phase::Frozen(frozen) => {
                let planned = frozen.planned.unwrap_or(now);
                (planned.since(frozen.since), now.since(planned))
            }
            Phase::Candidate(_) if self.is_quorate(now) => (Duration::ZERO, Duration::ZERO),
            _ => return false,
        };
        if self.ballots.promised != Some(ballot) || ballot.coordinator == self.me() {
            return false;
        }
        let Some(PendingView { propose, plan }) = self.take_pending(ballot) else { return false };
        if propose.departing.contains(self.me().node) {
            // This node delivers the last messages of its view like the others.
            self.close_stream(&plan);
            self.depart();
            return false;
        }
        self.install(now, &propose, &plan, flush, recover);
        self.admission.merge_protection.end_ballot();
        true
    }

    pub(crate) fn tick_frozen(&mut self, now: Instant) {
        let limit = self.cfg.timing.frozen_timeout();
        let Phase::Frozen(frozen) = &self.phase else { return };
        let stuck = now.since(frozen.progress) >= limit;
        match &frozen.role {
            Role::Proposer(_) => self.tick_proposer(now),
            Role::Participant { .. } if stuck => {
                let why = "the proposer makes no progress";
                self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
            }
            Role::Participant { plan: Some(_), .. } => self.send_recovery_status(now),
            Role::Participant { .. } => {}
        }
    }

    /// When a frozen node must act again.
    pub(crate) fn frozen_due(&self, frozen: &Frozen) -> Instant {
        match &frozen.role {
            Role::Proposer(proposer) => {
                let again = [proposer.retry_at, proposer.leave_out_at].into_iter().flatten().min();
                let deadline = match proposer.excluded_leases.until {
                    Some(until) if proposer.plan.is_none() => until,
                    _ => proposer.deadline,
                };
                let due = proposer.resend_at.min(deadline);
                again.map_or(due, |at| due.min(at))
            }
            Role::Participant { resend_at, .. } => {
                (*resend_at).min(frozen.progress + self.cfg.timing.frozen_timeout())
            }
        }
    }
}

/// The nodes that a ballot does not leave behind.
fn named_or_stopped(propose: &Propose) -> NodeSet {
    let members = propose.members.iter().map(|member| &member.id);
    members.chain(&propose.stopped).map(|id| id.node).collect()
}

/// A ballot that leaves out a departing node, because it did not answer, keeps its reason.
fn has_asked_to_leave(propose: &Propose, node: NodeId) -> bool {
    propose.changes.iter().any(|it| it.node == node && it.reason.is_requested())
}
