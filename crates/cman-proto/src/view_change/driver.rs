//! Connects the engine to the [`Proposer`] or [`Participant`] of the view change under way.
//!
//! Each handler looks up this node's role, passes it the frame or the timeout, and performs the
//! actions that it returns. A frame for a role or a ballot that this node no longer has is ignored.
//!
//! A *ballot* is one attempt to install a view. The members answer its proposal with a *flush
//! reply*, which describes their state. The proposer then sends a *plan*, which says with which
//! messages the old view ends. Each member fetches those, and *confirms*. When all have, the view
//! is installed.
//!
//! [`Participant`]: super::Participant

use cman_types::{Instant, MemberId, ViewId};
use cman_wire::{
    Frame,
    frame::{
        FlushReply, Install, InstallPending, MembershipReason, Nack, Propose, RecoveryPlan,
        RecoveryStatus, Stopped,
    },
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use super::{
    proposer::Proposer,
    role::{Action, LocalState},
};
use crate::{
    engine::Engine,
    event::{Notice, To, VotesKeptReason},
    state::phase::{Frozen, Phase},
};

/// A ballot with at most this many other members also sends its frames by unicast to the nodes that
/// are joining, because it is not known yet whether multicast reaches them.
const UNICAST_MEMBERS_MAX: usize = 64;

impl Engine {
    // --- inputs for the proposer ----------------------------------------------------------

    pub(crate) fn on_flush_reply(&mut self, now: Instant, from: MemberId, reply: FlushReply) {
        self.observe_epoch(reply.epoch_seen);
        self.drive_proposer(now, |proposer, local| proposer.on_flush_reply(local, from, reply));
    }

    pub(crate) fn on_nack(&mut self, now: Instant, from: MemberId, nack: &Nack) {
        self.observe_epoch(nack.epoch_seen);

        // A `Nack` is a refusal. The random delay keeps competing proposers from retrying in step.
        let resend_ns = u64::try_from(self.resend_after().as_nanos()).unwrap_or(u64::MAX);
        let jitter = Duration::from_nanos(self.prng.below(resend_ns));
        self.drive_proposer(now, |proposer, local| proposer.on_nack(local, from, nack, jitter));
    }

    pub(crate) fn on_lease_released(&mut self, now: Instant, from: MemberId, stopped: &Stopped) {
        self.drive_proposer(now, |proposer, local| {
            proposer.on_lease_released(local, from, stopped)
        });
    }

    pub(crate) fn on_recovery_status(
        &mut self,
        now: Instant,
        from: MemberId,
        status: &RecoveryStatus,
    ) {
        if let Some((proposer, local)) = self.as_proposer(now)
            && proposer.ballot.id() == status.ballot
        {
            let actions = proposer.on_recovery_status(&local, from, status.missing);
            self.perform(now, actions);
        } else if self.view.as_ref().is_some_and(|view| view.id == status.ballot) {
            self.repeat_install(now, from, status.ballot);
        }
    }

    /// A member still reports on a ballot that this node has installed, so it has missed the
    /// announcement of the view.
    fn repeat_install(&mut self, now: Instant, member: MemberId, ballot: ViewId) {
        // The member does not answer heartbeats of the new view yet, but the report shows that it
        // is alive.
        self.record_sign(now, &member);
        let pause = self.resend_after();
        if self.ballots.late_installs.allows(now, member.node, pause) {
            self.send(member, Frame::Install(Install { ballot }));
        }
    }

    /// Lets this node's own ballot, if it has one, take its next step.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.drive_proposer(now, Proposer::advance);
    }

    /// Replaces this node's own ballot, if it has one, by a ballot without the `excluded` members.
    pub(crate) fn propose_again(
        &mut self,
        now: Instant,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) {
        self.drive_proposer(now, |proposer, local| proposer.propose_again(local, excluded, reason));
    }

    // --- inputs for a participant ---------------------------------------------------------

    pub(super) fn repeat_flush_reply(&mut self, now: Instant, from: MemberId, ballot: ViewId) {
        let Some(participant) = self.phase.participant_in(ballot, from) else { return };
        let actions = participant.repeat_reply(now, &self.cfg.timing);
        self.perform(now, actions);
    }

    /// The proposer asks this node to install a view that it has confirmed earlier, and then to
    /// reply to the proposal again.
    pub(crate) fn on_install_pending(
        &mut self,
        now: Instant,
        from: MemberId,
        request: &InstallPending,
    ) {
        let Some(participant) = self.phase.participant_in(request.ballot, from) else { return };
        participant.ballot.progress_at = now;
        let propose = participant.ballot.propose.clone();

        // If the request is a repetition, the view is installed already, and the reply is current.
        if self.install_pending(now, request) {
            let reply = self.make_flush_reply(now, &propose);
            self.drop_lease_if_departing(&propose);
            if let Some(participant) = self.phase.participant_in(request.ballot, from) {
                participant.replace_reply(reply);
            }
        }
        self.repeat_flush_reply(now, from, request.ballot);
    }

    pub(crate) fn on_recovery_plan(&mut self, now: Instant, from: MemberId, frame: &RecoveryPlan) {
        // A plan has one *lineage* for each view from which members come, and a long plan is sent
        // as one frame per lineage. This node needs the one that lists it under its last view.
        let me = self.me().node;
        let last_view = self.view.as_ref().map(|view| view.id);
        let own_lineage = frame.plan.lineages.iter().find(|lineage| lineage.members.contains(me));
        if own_lineage.is_none_or(|lineage| lineage.origin != last_view) {
            return;
        }

        let Some(participant) = self.phase.participant_in(frame.ballot, from) else { return };
        let actions = participant.on_plan(now, &self.cfg.timing, &frame.plan);
        self.perform(now, actions);
    }

    // --- inputs for both roles ------------------------------------------------------------

    pub(crate) fn tick_frozen(&mut self, now: Instant) {
        let (Phase::Frozen(frozen), mut local) = self.phase_and_local_state(now) else { return };
        let actions = match frozen {
            Frozen::Proposer(proposer) => proposer.on_timeout(&mut local),
            Frozen::Participant(participant) => participant.on_timeout(now, local.timing),
        };
        self.perform(now, actions);
    }

    /// Confirms the plan of the ballot under way, if this node now has all its messages, and has
    /// stored how the plan counts votes.
    pub(crate) fn check_recovered(&mut self, now: Instant) {
        let Phase::Frozen(frozen) = &self.phase else { return };
        let Some(plan) = frozen.unconfirmed_plan() else { return };
        if self.missing() > 0 || !self.may_confirm_votes(now, frozen.ballot(), &plan.vote_state) {
            return;
        }

        if !frozen.is_proposer() {
            // This node cannot be in a view whose configuration it lacks. It does not confirm, so
            // the proposer will start another ballot without it.
            if !self.has_configs_of(frozen.propose()) {
                return;
            }
            if self.departs_with_unwanted_votes(frozen.propose()) {
                self.notice(now, self.me().node, Notice::VotesKept(VotesKeptReason::NoQuorum));
            }
        }
        self.confirm(now);
    }

    fn confirm(&mut self, now: Instant) {
        let (Phase::Frozen(frozen), local) = self.phase_and_local_state(now) else { return };
        let actions = match frozen {
            Frozen::Proposer(proposer) => proposer.confirm(&local),
            Frozen::Participant(participant) => {
                participant.confirm(now, local.timing, local.pending)
            }
        };
        self.perform(now, actions);
    }

    /// Whether this node runs the ballot's configuration, and has stored the one to which the
    /// ballot switches, if any.
    fn has_configs_of(&self, propose: &Propose) -> bool {
        let is_stored = |id| self.config_updates.stored(id).is_some();
        propose.config == self.cfg.id && propose.configuration.is_none_or(is_stored)
    }

    /// Whether this node has asked to give up its votes when it leaves, but the ballot lets it
    /// leave without removing them.
    fn departs_with_unwanted_votes(&self, propose: &Propose) -> bool {
        let me = self.me();
        let has_asked = self.departure_of(me).is_some_and(|departure| departure.remove);
        has_asked && propose.departing.contains(me.node) && !propose.removing.contains(me.node)
    }

    // --- calling the roles, and performing their actions ----------------------------------

    /// Borrows the phase, which holds the role, together with the facts that the role may read.
    pub(super) fn phase_and_local_state(&mut self, now: Instant) -> (&mut Phase, LocalState<'_>) {
        let heartbeats = self.detection.heartbeats.as_ref();
        let local = LocalState {
            now,
            me: self.me(),
            is_quorate: self.is_quorate(now),
            view: self.view.as_ref(),
            pending: &self.ballots.pending,
            config: self.cfg.id,
            timing: &self.cfg.timing,
            configured_rules: &self.cfg.rules,
            rules_in_force: &self.votes.rules,
            stall: &self.detection.stall,
            hub: heartbeats.and_then(|heartbeats| heartbeats.hub.as_ref()),
            prng: &mut self.prng,
        };
        (&mut self.phase, local)
    }

    pub(super) fn as_proposer(&mut self, now: Instant) -> Option<(&mut Proposer, LocalState<'_>)> {
        match self.phase_and_local_state(now) {
            (Phase::Frozen(Frozen::Proposer(proposer)), local) => Some((proposer, local)),
            _ => None,
        }
    }

    /// If this node is a proposer, calls `decide` and performs the actions that it returns.
    fn drive_proposer(
        &mut self,
        now: Instant,
        decide: impl FnOnce(&mut Proposer, &LocalState<'_>) -> Vec<Action>,
    ) {
        let Some((proposer, local)) = self.as_proposer(now) else { return };
        let actions = decide(proposer, &local);
        self.perform(now, actions);
    }

    pub(super) fn perform(&mut self, now: Instant, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Send(to, frame) => self.send(to, frame),
                Action::Multicast { members, frame } => self.multicast(&members, &frame),
                Action::AddRelays { to, candidates } => self.relay_in_ballot(now, to, candidates),

                Action::InstallEarlierView(member, request) => {
                    self.request_earlier_view(now, member, request);
                }
                Action::Advance => self.advance(now),
                Action::PreparePlan => self.prepare_plan(now),
                Action::BeginRecovery(plan) => {
                    self.learn_vote_state(&plan.vote_state);
                    self.recover_stream(now, &plan);
                }
                Action::ReportMissing(ballot) => {
                    // A report of 0 would be a confirmation, which needs more than the messages.
                    let status = RecoveryStatus { ballot, missing: self.missing().max(1) };
                    self.send(ballot.coordinator, Frame::RecoveryStatus(status));
                }
                Action::CheckRecovered => self.check_recovered(now),
                Action::KeepPending(view) => self.ballots.pending.push(*view),
                Action::Install(view) => self.install_own_ballot(now, &view),

                Action::StartBallot(draft) => self.start_ballot(now, *draft),
                Action::InheritUnanswered(unanswered) => {
                    if let Some((proposer, _)) = self.as_proposer(now) {
                        proposer.unanswered = Some(unanswered);
                    }
                }
                Action::DelayAdmission(node, delay) => {
                    self.admission.rejoin_backoff.pause(now, node, delay);
                }
                Action::CountFailure(node) => self.admission.rejoin_backoff.failed(now, node),
                Action::BecomeCandidate { listen, why } => self.become_candidate(now, listen, why),
                Action::GiveUpWithoutDataPath(members) => {
                    self.give_up_without_data_path(now, &members);
                }
            }
        }
    }

    /// Sends a frame to these members by multicast, by unicast if they are joining, and through any
    /// relays that are in use for them.
    fn multicast(&mut self, members: &[MemberId], frame: &Frame) {
        if members.is_empty() {
            return;
        }
        self.push(To::All, frame.clone());
        if members.len() <= UNICAST_MEMBERS_MAX {
            for &member in members {
                if !self.is_member(&member) {
                    self.push(To::Member(member), frame.clone());
                }
            }
        }
        for &member in members {
            self.send_relayed(member, frame);
        }
    }

    /// Asks a member of this node's ballot to install an earlier view, and to reply again. If that
    /// member is this node, it does both at once.
    fn request_earlier_view(&mut self, now: Instant, member: MemberId, request: InstallPending) {
        let epoch = request.view.epoch;
        debug!("node {} has to install view {epoch} first: others have", member.node);
        if member != self.me() {
            self.send(member, Frame::InstallPending(request));
            return;
        }

        if !self.install_pending(now, &request) {
            return;
        }
        let Some(propose) = self.phase.proposal() else { return };
        let reply = self.make_flush_reply(now, propose);
        if let Some((proposer, _)) = self.as_proposer(now) {
            proposer.replace_reply(now, member, reply);
        }
    }

    fn prepare_plan(&mut self, now: Instant) {
        let Some(propose) = self.phase.proposal() else { return };
        let Propose { departing, removing, vote_change, configuration, .. } = propose;
        let vote_changes = self.vote_changes_of(departing, removing, *vote_change, *configuration);
        let device_vote_at = self.awaited_device_vote(now, propose, &vote_changes);
        self.drive_proposer(now, |proposer, local| {
            proposer.prepare_plan(local, &vote_changes, device_vote_at)
        });
    }
}
