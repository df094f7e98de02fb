//! The proposer of a view, R-80m.

use cman_types::{Instant, MemberId, ViewId};
use cman_wire::{
    Frame,
    frame::{FlushReply, Install, InstallPending, MembershipReason, Plan, Propose, RecoveryStatus},
};
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

use super::{
    merge_conflict::members_to_exclude,
    plan::{build_plan, holders, pending_installs, split_plan},
};
use crate::{
    engine::Engine,
    event::To,
    state::{
        ballots::{
            ExcludedLeases, Frozen, MembershipChanges, PendingView, ProposalDraft, Proposer, Role,
            sort_and_dedup,
        },
        phase::Phase,
    },
};

/// Up to this number of members, frames of the ballot also go by unicast to the new members, in
/// case multicast does not pass.
const UNICAST_MEMBERS_MAX: usize = 64;

impl Engine {
    /// Proposes the current view without some of its members.
    pub(crate) fn propose_without(
        &mut self,
        now: Instant,
        excluded: &BTreeSet<MemberId>,
        changes: MembershipChanges,
    ) {
        let Some(view) = &self.view else { return };
        let members = view.members.iter().filter(|m| !excluded.contains(&m.id)).copied().collect();
        self.start_ballot(now, ProposalDraft { members, changes, ..ProposalDraft::default() });
    }

    /// Starts a view change, unless this node waits for silent members instead.
    pub(crate) fn start_ballot(&mut self, now: Instant, mut draft: ProposalDraft) {
        let me = self.cfg.me;
        if !draft.members.iter().any(|member| member.id == me.id) {
            draft.members.push(me);
        }
        sort_and_dedup(&mut draft.members);
        let view = self.view.as_ref();
        self.detection.ended.retain(|id| view.is_some_and(|view| view.contains(id)));
        draft.stopped.extend(&draft.released);
        let known = |id: &&MemberId| !draft.stopped.contains(id);
        let ended: Vec<MemberId> = self.detection.ended.iter().filter(known).copied().collect();
        draft.stopped.extend(ended);
        if !self.holds_back_ballot(now, &draft) {
            self.propose(now, draft);
        }
    }

    /// a new epoch, a promise to itself, and a proposal to all.
    fn propose(&mut self, now: Instant, draft: ProposalDraft) {
        let me = self.cfg.me;
        let ballot = ViewId { epoch: self.durable.epoch_seen.next(), coordinator: me.id };
        self.observe_epoch(ballot.epoch);
        debug_assert!(
            self.ballots.promised.is_none_or(|promised| ballot.epoch > promised.epoch),
            "the epochs of a node's promises grow"
        );
        self.ballots.promised = Some(ballot);
        self.admission.merge_protection.end_ballot();
        self.freeze_stream();
        let propose = Propose {
            ballot,
            wire_version: self.common_wire_version(&draft.members, &draft.departing),
            wire_max: self.by_wire_max(&draft.members),
            config: self.cfg.id,
            quorate: self.is_quorate(now),
            members: draft.members,
            departing: draft.departing,
            removing: draft.removing,
            stopped: draft.stopped,
            vote_change: draft.vote_change,
            configuration: draft.configuration,
            changes: draft.changes.0,
        };
        debug!("proposes view {} with {:?}", ballot.epoch, propose.nodes());
        let own = self.make_flush_reply(now, &propose);
        self.note_kills(now, &propose);
        let proposer = Proposer {
            flushes: BTreeMap::from([(me.id, own)]),
            committing: BTreeMap::new(),
            plan: None,
            recovered: BTreeSet::new(),
            missing: BTreeMap::new(),
            resend_at: now + self.resend_after(),
            deadline: now + self.cfg.timing.flush_timeout(),
            retry_at: None,
            unanswered: None,
            refused: BTreeSet::new(),
            leave_out_at: None,
            excluded_leases: ExcludedLeases {
                replied_at: BTreeMap::from([(me.id, now)]),
                released: draft.released,
                ..ExcludedLeases::default()
            },
        };
        self.multicast(&propose, &Frame::Propose(propose.clone()));
        self.admission.join_requests.clear();
        self.phase = Phase::Frozen(Frozen {
            propose,
            since: now,
            planned: None,
            progress: now,
            role: Role::Proposer(Box::new(proposer)),
        });
        self.advance(now);
    }

    /// Sends a frame to all members of a ballot: by multicast, by unicast to those outside the
    /// present view, and through relays.
    fn multicast(&mut self, propose: &Propose, frame: &Frame) {
        let me = self.me();
        let others: Vec<MemberId> =
            propose.members.iter().map(|m| m.id).filter(|&id| id != me).collect();
        if others.is_empty() {
            return;
        }
        let new_members: Vec<MemberId> =
            others.iter().filter(|id| !self.is_member(id)).copied().collect();
        self.push(To::All, frame.clone());
        if others.len() <= UNICAST_MEMBERS_MAX {
            for id in new_members {
                self.push(To::Member(id), frame.clone());
            }
        }
        for id in others {
            self.send_relayed(id, frame);
        }
    }

    /// The members stay with a ballot that has to wait, as long as its proposal is repeated.
    pub(crate) fn repeat_proposal(&mut self, ballot: ViewId) {
        if let Some((propose, ..)) = self.proposing(ballot) {
            let propose = propose.clone();
            self.multicast(&propose, &Frame::Propose(propose.clone()));
        }
    }

    pub(crate) fn on_flush_reply(&mut self, now: Instant, from: MemberId, flush: FlushReply) {
        self.observe_epoch(flush.epoch_seen);
        // The answer of a slow member may come when the ballot has been repeated.
        if let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &mut self.phase
            && let Some(unanswered) = &mut proposer.unanswered
        {
            unanswered.by.remove(&from);
        }
        let Some((propose, progress, proposer)) = self.proposing(flush.ballot) else { return };
        if proposer.plan.is_some() || !propose.names(&from) {
            return;
        }
        if let Some(requested) = proposer.committing.get(&from) {
            if flush.origin != Some(requested.view) {
                return;
            }
            proposer.committing.remove(&from);
        }
        let newer = proposer.flushes.get(&from).is_none_or(|old| flush.origin >= old.origin);
        if newer {
            // A repeated reply describes the same moment.
            if proposer.flushes.get(&from) != Some(&flush) {
                proposer.excluded_leases.replied_at.insert(from, now);
            }
            proposer.flushes.insert(from, flush);
        }
        *progress = now;
        if proposer.refused.is_empty() {
            self.advance(now);
        } else {
            self.propose_without_refusing(now);
        }
    }

    /// The proposal, the time of the last progress, and the proposer's state, if this node is the
    /// proposer of this ballot.
    pub(crate) fn proposing(
        &mut self,
        ballot: ViewId,
    ) -> Option<(&Propose, &mut Instant, &mut Proposer)> {
        match &mut self.phase {
            Phase::Frozen(Frozen { propose, progress, role: Role::Proposer(proposer), .. })
                if propose.ballot == ballot =>
            {
                Some((&*propose, progress, proposer))
            }
            _ => None,
        }
    }

    /// Continues the view change as far as the answers allow.
    pub(crate) fn advance(&mut self, now: Instant) {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return;
        };
        let members = propose.members.len();
        if proposer.plan.is_none() {
            if proposer.flushes.len() < members || !proposer.committing.is_empty() {
                return;
            }
            let waits = self.install_earlier_views(now)
                || self.exclude_merge_conflicts(now)
                || self.wait_for_excluded_leases(now)
                || self.wait_for_device(now);
            if !waits {
                self.make_plan(now);
            }
        } else if proposer.recovered.len() == members {
            self.decide(now);
        }
    }

    /// members that are one view behind others install that view first. Returns whether there
    /// are any; the proposer waits for their new replies then.
    fn install_earlier_views(&mut self, now: Instant) -> bool {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return false;
        };
        let ballot = propose.ballot;
        let pending = &self.ballots.pending;
        let behind = pending_installs(self.me(), &proposer.flushes, pending, &propose.members);
        let Some(&(_, view)) = behind.members.first() else { return false };
        let order = |&(member, view): &(MemberId, ViewId)| {
            (member, InstallPending { ballot, view, holders: holders(&proposer.flushes, view) })
        };
        let orders: Vec<_> = behind.members.iter().map(order).collect();
        if !behind.is_decided && self.excludes_members(view) && self.wait_for_one_lease(now) {
            return true;
        }
        let deadline = now + self.cfg.timing.flush_timeout();
        for (member, install) in orders {
            let epoch = install.view.epoch;
            debug!("node {} has to install view {epoch} first: others have", member.node);
            if member == self.me() {
                self.install_own_pending(now, &install);
                continue;
            }
            if let Some((_, _, proposer)) = self.proposing(ballot) {
                proposer.deadline = deadline;
                proposer.committing.insert(member, install.clone());
                proposer.flushes.remove(&member);
            }
            self.send(member, Frame::InstallPending(install));
        }
        self.advance(now);
        true
    }

    /// The proposer itself is one view behind.
    fn install_own_pending(&mut self, now: Instant, install: &InstallPending) {
        if !self.install_pending(now, install) {
            return;
        }
        let me = self.me();
        let Phase::Frozen(frozen) = &self.phase else { return };
        let own = self.make_flush_reply(now, &frozen.propose);
        if let Some((_, _, proposer)) = self.proposing(own.ballot) {
            proposer.excluded_leases.replied_at.insert(me, now);
            proposer.flushes.insert(me, own);
        }
    }

    /// R-80m: only one of several dirty partitions stays in the ballot. Returns whether members
    /// were excluded.
    fn exclude_merge_conflicts(&mut self, now: Instant) -> bool {
        let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &self.phase else {
            return false;
        };
        let votes = |node| self.votes.rules.votes_of(node);
        let excluded = members_to_exclude(self.me(), &proposer.flushes, votes);
        if !excluded.is_empty() {
            debug!("programs of {excluded:?} carry state that does not fit to that of the others");
            self.propose_again(now, &excluded, MembershipReason::Parted);
        }
        !excluded.is_empty()
    }

    /// All members replied: decides how the last views end, and asks the members for what they
    /// lack.
    fn make_plan(&mut self, now: Instant) {
        let timeout = self.cfg.timing.token;
        let Phase::Frozen(Frozen { propose, .. }) = &self.phase else { return };
        if propose.config != self.cfg.id {
            debug!("proposes again: an earlier view has switched the configuration meanwhile");
            return self.propose_again(now, &BTreeSet::new(), MembershipReason::Parted);
        }
        let Propose { departing, removing, vote_change, configuration, .. } = propose;
        let changes = self.vote_changes_of(departing, removing, *vote_change, *configuration);
        let Phase::Frozen(frozen) = &mut self.phase else { return };
        let Role::Proposer(proposer) = &mut frozen.role else { return };
        let ballot = frozen.propose.ballot;
        debug!("all members answered view {}: asks them for missing messages", ballot.epoch);
        let plan = build_plan(&self.cfg.rules, ballot, &changes, &proposer.flushes);
        proposer.plan = Some(plan.clone());
        proposer.deadline = now + timeout;
        frozen.planned = Some(now);
        frozen.progress = now;
        let propose = frozen.propose.clone();
        self.multicast_plan(&propose, &plan);
        self.learn_vote_state(&plan.vote_state);
        self.recover_stream(now, &plan);
        self.check_recovered(now);
    }

    fn multicast_plan(&mut self, propose: &Propose, plan: &Plan) {
        for recover in split_plan(propose.ballot, plan) {
            self.multicast(propose, &Frame::RecoveryPlan(recover));
        }
    }

    /// The proposer itself holds all messages of the plan.
    pub(super) fn confirm_own(&mut self, now: Instant) {
        let me = self.me();
        let Phase::Frozen(Frozen { propose, progress, role: Role::Proposer(proposer), .. }) =
            &mut self.phase
        else {
            return;
        };
        let Some(plan) = proposer.plan.clone() else { return };
        proposer.recovered.insert(me);
        *progress = now;
        self.ballots.pending.push(PendingView { propose: propose.clone(), plan });
        self.advance(now);
    }

    pub(crate) fn on_recovery_status(
        &mut self,
        now: Instant,
        from: MemberId,
        status: &RecoveryStatus,
    ) {
        if let Some((propose, progress, proposer)) = self.proposing(status.ballot) {
            if proposer.plan.is_none() || !propose.names(&from) {
                return;
            }
            *progress = now;
            if status.missing == 0 {
                proposer.recovered.insert(from);
                self.advance(now);
            } else {
                self.wait_for_recovery(now, from, status.missing);
            }
            return;
        }
        if self.view.as_ref().is_none_or(|view| view.id != status.ballot) {
            return;
        }
        self.record_sign(now, &from);
        let pause = self.resend_after();
        if self.ballots.late_installs.allows(now, from.node, pause) {
            // The member did not receive the installation.
            self.send(from, Frame::Install(Install { ballot: status.ballot }));
        }
    }

    /// A member lacks messages. While their number falls, the member gets more time, up to four
    /// tokens. The plan is sent again, so that the other members wait too.
    fn wait_for_recovery(&mut self, now: Instant, from: MemberId, missing: u32) {
        let timing = self.cfg.timing;
        let Phase::Frozen(Frozen { propose, planned, role: Role::Proposer(proposer), .. }) =
            &mut self.phase
        else {
            return;
        };
        let fewest = proposer.missing.entry(from).or_insert(u32::MAX);
        let latest = planned.unwrap_or(now) + timing.recovery_timeout_max();
        let soon = (now + timing.recovery_margin()).min(latest);
        if missing >= *fewest || proposer.deadline >= soon {
            *fewest = missing.min(*fewest);
            return;
        }
        *fewest = missing;
        debug!("node {} gets more time: it lacks only {missing} units now", from.node);
        proposer.deadline = (now + timing.token).min(latest);
        let Some(plan) = proposer.plan.clone() else { return };
        let propose = propose.clone();
        self.multicast_plan(&propose, &plan);
    }

    /// All members hold all messages: the view is decided.
    fn decide(&mut self, now: Instant) {
        let Phase::Frozen(frozen) = &self.phase else { return };
        let Role::Proposer(proposer) = &frozen.role else { return };
        let Some(mut plan) = proposer.plan.clone() else { return };
        let propose = frozen.propose.clone();
        // Under an earlier version, a rival change may outrank what the departing nodes stored.
        if plan.vote_state.version == propose.ballot.into() {
            plan.vote_state = self.cfg.rules.after_departure(&plan.vote_state, &propose.departing);
        }
        let planned = frozen.planned.unwrap_or(now);
        let (flush, recover) = (planned.since(frozen.since), now.since(planned));
        let dirty: Vec<MemberId> =
            proposer.flushes.iter().filter(|(_, flush)| flush.dirty).map(|(&id, _)| id).collect();
        self.install(now, &propose, &plan, flush, recover);
        self.admission.merge_protection.end_ballot();
        self.record_dirty(&dirty);
        self.multicast(&propose, &Frame::Install(Install { ballot: propose.ballot }));
    }

    /// The replies show which members are dirty before the first heartbeat replies do.
    fn record_dirty(&mut self, dirty: &[MemberId]) {
        let Some(hub) = self.hub_mut() else { return };
        for id in dirty {
            if let Some(member) = hub.members.get_mut(id) {
                member.dirty = true;
            }
        }
    }
}
