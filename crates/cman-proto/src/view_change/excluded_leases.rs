//! Leases of members that a ballot excludes.
//!
//! A view that leaves out a living member must not have quorum while that member may still act. So
//! the proposer asks the member to give up its lease, or waits until it has expired, and only then
//! plans the new view. The remaining members keep quorum meanwhile: the heartbeats of the old view
//! go on among them (INV-MAJORITY).

use cman_types::{Instant, MemberId, NodeId, NodeSet, ViewId};
use cman_wire::{
    Frame,
    frame::{FlushReply, Propose, Stopped, ViewSuperseded},
};
use core::time::Duration;
use std::collections::BTreeMap;
use tracing::debug;

use super::plan::known_votes;
use crate::{
    engine::Engine,
    state::{
        ballots::{Frozen, Role},
        phase::Phase,
    },
};

impl Engine {
    /// Whether an excluded member may still hold a lease. Asks those of this node's view to give
    /// theirs up.
    pub(super) fn wait_for_excluded_leases(&mut self, now: Instant) -> bool {
        let Phase::Frozen(Frozen { propose, since, role: Role::Proposer(proposer), .. }) =
            &self.phase
        else {
            return false;
        };
        let (ballot, since) = (propose.ballot, *since);
        let (leases, excluded) = (&proposer.excluded_leases, self.excluded_holders());
        let until = self.excluded_leases_end(now, excluded.is_empty());
        let until = until.max(self.former_promise_end(now));
        let is_due = leases.until.is_none() || now >= proposer.resend_at;
        let resend_at = now + self.resend_after();
        let Some((_, _, proposer)) = self.proposing(ballot) else { return false };
        proposer.excluded_leases.until = until;
        if let Some(until) = until.filter(|_| is_due) {
            debug!("waits {:?} for the leases of {excluded:?}", until.since(now));
            proposer.resend_at = resend_at;
            self.ask_to_release(ballot, &excluded);
            // The members would not wait so long: the token was lowered, or this is a second wait.
            if until.since(since) > self.cfg.timing.token {
                self.repeat_proposal(ballot);
            }
        }
        until.is_some()
    }

    /// The members of this node's view that a ballot leaves out, and that may go on without it.
    fn left_out(&self, propose: &Propose) -> impl Iterator<Item = MemberId> {
        let members = propose.nodes();
        let ids = self.view.iter().flat_map(|view| view.ids());
        ids.filter(move |id| !members.contains(id.node) && !propose.stopped.contains(id))
    }

    /// Whether there are such members. A node without a view cannot know.
    pub(crate) fn leaves_out_members(&self, propose: &Propose) -> bool {
        self.view.is_none() || self.left_out(propose).next().is_some()
    }

    /// Those that this node's own ballot leaves out, and that may hold a lease.
    pub(crate) fn excluded_holders(&self) -> Vec<MemberId> {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return Vec::new();
        };
        let released = &proposer.excluded_leases.released;
        self.left_out(propose).filter(|id| !released.contains(id)).collect()
    }

    /// Whether this node may act in the next view before a majority of its members has granted
    /// there: by a lease that runs on over the install, which may still begin while the heartbeats
    /// go on, or by the vote of its device.
    pub(super) fn may_act_early(&self) -> bool {
        let may_have_lease = self.votes.count.eligible && self.heartbeats().is_some();
        may_have_lease || self.votes.device.possible_votes() > 0
    }

    /// When the next promise of a former incarnation ends for which this node's ballot has to wait
    /// . Any node outside of the ballot may have a lease by it.
    fn former_promise_end(&self, now: Instant) -> Option<Instant> {
        let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &self.phase else {
            return None;
        };
        let running = proposer.flushes.iter().filter_map(|(id, reply)| {
            let since = proposer.excluded_leases.replied_at.get(id)?;
            let end = *since + self.cfg.timing.lengthened(reply.grants_after);
            (end > now).then_some((id.node, end))
        });
        let (promising, ends): (NodeSet, Vec<Instant>) = running.unzip();
        // Otherwise the view has no quorum before these members grant, and they wait.
        let acts_early = proposer.flushes.values().any(|reply| reply.acts_early);
        let end = ends.into_iter().min().filter(|_| acts_early)?;
        let (rules, known) = (&self.cfg.rules, known_votes(&proposer.flushes));
        // Each lease rests on a member of this majority, which has reported its promises by name.
        let is_reported = rules.is_majority(&known.newest, &known.voting().without(&promising));
        (!is_reported && !rules.covers_all_leases(&known.newest, &known.nodes)).then_some(end)
    }

    /// Asks them to give up their leases.
    pub(crate) fn ask_to_release(&mut self, ballot: ViewId, holders: &[MemberId]) {
        let Some((propose, ..)) = self.proposing(ballot) else { return };
        let superseded = ViewSuperseded { view: ballot, members: propose.nodes() };
        for &id in holders {
            self.send(id, Frame::ViewSuperseded(superseded.clone()));
        }
    }

    /// Whether a ballot that this node confirmed may leave out a member of an earlier view that
    /// lives.
    pub(super) fn excludes_members(&self, ballot: ViewId) -> bool {
        let mut pending = self.ballots.pending.iter();
        let pending = pending.find(|pending| pending.propose.ballot == ballot);
        let (Some(pending), Some(view)) = (pending, &self.view) else { return true };
        // The members of other views are not known here, and a split plan does not show them.
        let lineages = pending.plan.lineages.iter();
        let known = lineages.filter(|lineage| lineage.origin.is_none_or(|id| id == view.id));
        let known: NodeSet = known.flat_map(|lineage| lineage.members.iter()).collect();
        self.leaves_out_members(&pending.propose)
            || pending.propose.members.iter().any(|member| !known.contains(member.id.node))
    }

    /// Whether the members of this ballot answered less than a lease ago. Before they complete a
    /// view that may not be decided, every lease must have ended that rests on their earlier
    /// grants: a member of that view which never confirmed it may have renewed the leases of nodes
    /// that it excludes.
    pub(super) fn wait_for_one_lease(&mut self, now: Instant) -> bool {
        if self.wait_for_long_grants(now) {
            return true;
        }
        let lease = self.cfg.timing.lease;
        let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &mut self.phase else {
            return false;
        };
        let answered = proposer.excluded_leases.replied_at.values().max();
        let until = answered.map(|&at| at + lease).filter(|&until| until > now);
        if until.is_some() {
            debug!("completes an earlier view later: members that it excludes may have a lease");
        }
        proposer.excluded_leases.until = until;
        if let Some(until) = until {
            proposer.resend_at = until;
        }
        until.is_some()
    }

    /// Whether grants by an earlier, longer token still hold. This node may have missed that token,
    /// so the replies count too.
    fn wait_for_long_grants(&mut self, now: Instant) -> bool {
        let (timing, own) = (self.cfg.timing, self.long_leases_until());
        let resend_at = now + self.resend_after();
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &mut self.phase
        else {
            return false;
        };
        let reported = proposer.flushes.iter().filter_map(|(id, reply)| {
            let spans = reply.promises.iter().chain(&reply.given_leases).map(|&(_, left)| left);
            let left = spans.fold(reply.grants_after, Duration::max);
            let since = proposer.excluded_leases.replied_at.get(id)?;
            (left > timing.lease).then(|| *since + timing.lengthened(left))
        });
        let (until, ballot) = (reported.fold(own, Instant::max), propose.ballot);
        if until <= now {
            return false;
        }
        // The members would not wait so long by themselves.
        if proposer.excluded_leases.until.replace(until).is_none() || now >= proposer.resend_at {
            proposer.resend_at = resend_at;
            self.repeat_proposal(ballot);
        }
        true
    }

    /// When the last lease ends that an excluded member may hold; `None` if all are over.
    /// `all_released`: no member of this node's view has one.
    fn excluded_leases_end(&self, now: Instant, all_released: bool) -> Option<Instant> {
        let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &self.phase else {
            return None;
        };
        let leases = &proposer.excluded_leases;
        let own = self.view.as_ref().map(|view| view.id);
        let end = |(id, reply): (&MemberId, &FlushReply)| {
            let same_view = reply.origin == own;
            if same_view && all_released {
                return None;
            }
            let released =
                |node| same_view && leases.released.iter().any(|member| member.node == node);
            let left = longest_lease(&proposer.flushes, reply, released);
            let since = leases.replied_at.get(id).copied().unwrap_or(now);
            Some(since + self.cfg.timing.lengthened(left))
        };
        proposer.flushes.iter().filter_map(end).max().filter(|&end| end > now)
    }

    /// An excluded member confirmed that it gave up its lease. One that is behind may still install
    /// this node's view, and get another lease there.
    pub(crate) fn on_lease_released(&mut self, now: Instant, from: MemberId, stopped: &Stopped) {
        if stopped.view_epoch >= self.view_epoch()
            && let Some((_, _, proposer)) = self.proposing(stopped.ballot)
            && proposer.plan.is_none()
            && proposer.excluded_leases.until.is_some()
        {
            proposer.excluded_leases.released.insert(from);
            self.advance(now);
        }
    }
}

/// How long the leases last that an excluded member may hold, according to the reply of one member:
/// those that this member granted as hub, unless they were `released`, and those that another hub
/// may have granted with its promise, unless that hub reports them itself.
fn longest_lease(
    replies: &BTreeMap<MemberId, FlushReply>,
    reply: &FlushReply,
    released: impl Fn(NodeId) -> bool,
) -> Duration {
    // A promise names only a node, and a hub that has restarted since knows nothing of its leases.
    // The member's last view shows that the incarnation in the ballot is the one that it knew.
    let coordinator = reply.origin.map(|origin| origin.coordinator);
    let reports_itself = |hub: NodeId| {
        replies.iter().any(|(member, other)| {
            member.node == hub && (other.origin == reply.origin || coordinator == Some(*member))
        })
    };
    let given = reply.given_leases.iter().filter(|(node, _)| !released(*node));
    let promised = reply.promises.iter().filter(|(hub, _)| !reports_itself(*hub));
    given.chain(promised).map(|&(_, left)| left).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::Event,
        state::ballots::{PendingView, ProposalDraft},
        test_engine::{TOKEN, in_view, member, proposal},
    };
    use cman_types::{Epoch, Incarnation};
    use cman_wire::frame::{InstallPending, MembershipReason, Plan, ViewEnd};
    use std::collections::BTreeSet;

    ///
    #[test]
    fn members_that_a_split_plan_does_not_show_may_come_from_another_view() {
        let lineage = |origin, numbers: &[u32]| ViewEnd {
            origin,
            members: numbers.iter().map(|&number| member(number).id.node).collect(),
            stable: 0,
            sequence: Vec::new(),
        };
        for (shows_newcomer, waits) in [(true, false), (false, true)] {
            let mut engine = in_view(Instant::ZERO + TOKEN, 2, 2, 4);
            let mut lineages = vec![lineage(engine.view.as_ref().map(|view| view.id), &[1, 2])];
            lineages.extend(shows_newcomer.then(|| lineage(None, &[3])));
            let (propose, plan) = (proposal(&engine, 2, 3), Plan { lineages, ..Plan::default() });
            let ballot = propose.ballot;
            engine.ballots.pending.push(PendingView { propose, plan });
            assert_eq!(engine.excludes_members(ballot), waits);
        }
    }

    ///
    #[test]
    fn a_lease_outlasts_a_completed_view_only_if_a_majority_holds_that() {
        let now = Instant::ZERO + TOKEN;
        for (last, holders, keeps) in [(4, 3, true), (4, 2, false), (5, 2, true)] {
            let mut engine = in_view(now, 2, 5, 5);
            engine.votes.lease.extend_to(now + TOKEN / 2);
            let propose = proposal(&engine, 2, last);
            let holders = proposal(&engine, 2, holders).nodes();
            let ballot = proposal(&engine, 3, 4).ballot;
            let install = InstallPending { ballot, view: propose.ballot, holders };
            engine.ballots.pending.push(PendingView { propose, plan: Plan::default() });
            assert!(engine.install_pending(now, &install));
            assert_eq!(engine.is_quorate(now), keeps, "{last} members, {install:?}");
        }
    }

    /// the members would give up a ballot whose two waits together last longer than a token.
    #[test]
    fn a_proposer_that_has_waited_before_repeats_its_proposal() {
        let start = Instant::ZERO + TOKEN;
        for (waited, repeats) in [(Duration::ZERO, false), (TOKEN * 3 / 4, true)] {
            let (mut engine, now) = (in_view(start, 1, 3, 3), start + waited);
            let members = vec![member(1), member(2)];
            engine.start_ballot(start, ProposalDraft { members, ..ProposalDraft::default() });
            let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &mut engine.phase
            else {
                panic!("the node proposes");
            };
            let own = proposer.flushes.get_mut(&member(1).id).unwrap();
            own.given_leases = vec![(member(3).id.node, TOKEN * 3 / 4)];
            proposer.excluded_leases.replied_at.insert(member(1).id, now);
            while engine.poll_event().is_some() {}
            assert!(engine.wait_for_excluded_leases(now));
            let is_proposal = |event| matches!(event, Event::Send { frame: Frame::Propose(_), .. });
            assert_eq!(core::iter::from_fn(|| engine.poll_event()).any(is_proposal), repeats);
        }
    }

    ///
    #[test]
    fn a_promise_to_a_coordinator_that_has_moved_on_is_awaited_only_after_its_restart() {
        let now = Instant::ZERO + TOKEN;
        let engine = in_view(now, 3, 3, 3);
        let mut returning = engine.make_flush_reply(now, &proposal(&engine, 1, 3));
        let old_view = returning.origin.unwrap();
        let hub = old_view.coordinator;
        let later_view = ViewId { epoch: Epoch(old_view.epoch.0 + 1), ..old_view };
        let hubs_reply = FlushReply { origin: Some(later_view), ..returning.clone() };
        returning.promises = vec![(hub.node, TOKEN)];

        let restarted = MemberId { incarnation: Incarnation(hub.incarnation.0 + 1), ..hub };
        for (in_ballot, wait) in [(hub, Duration::ZERO), (restarted, TOKEN)] {
            let replies = BTreeMap::from([(in_ballot, hubs_reply.clone())]);
            assert_eq!(longest_lease(&replies, &returning, |_| false), wait);
        }
    }

    ///
    #[test]
    fn a_retry_asks_released_members_again() {
        let now = Instant::ZERO + TOKEN;
        let mut engine = in_view(now, 1, 4, 4);
        engine.detection.view_demand.device_votes = 1;
        let stopped = |engine: &Engine| match &engine.phase {
            Phase::Frozen(frozen) => frozen.propose.stopped.clone(),
            _ => panic!("the node proposes"),
        };
        let draft = ProposalDraft {
            members: vec![member(1), member(2)],
            stopped: vec![member(3).id],
            released: BTreeSet::from([member(4).id]),
            ..ProposalDraft::default()
        };
        engine.start_ballot(now, draft);
        assert_eq!(stopped(&engine), [member(3).id, member(4).id]);
        engine.propose_again(now, &BTreeSet::new(), MembershipReason::Unresponsive);
        assert_eq!(stopped(&engine), [member(3).id]);
    }

    ///
    #[test]
    fn an_undecided_view_waits_for_the_grants_of_a_longer_token() {
        let (start, long, none) = (Instant::ZERO + TOKEN, TOKEN * 10, Duration::ZERO);
        for (own, reported, waits) in [(none, none, false), (long, none, true), (none, long, true)]
        {
            let mut engine = in_view(start, 1, 3, 3);
            engine.detection.stall.await_long_leases(start + own);
            let members = vec![member(1), member(2)];
            engine.start_ballot(start, ProposalDraft { members, ..ProposalDraft::default() });
            let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &mut engine.phase
            else {
                panic!("the node proposes");
            };
            let reply = proposer.flushes.get_mut(&member(1).id).unwrap();
            reply.promises = vec![(member(3).id.node, reported)];
            proposer.excluded_leases.replied_at.insert(member(1).id, start);
            assert_eq!(engine.wait_for_one_lease(start + TOKEN * 9), waits);
            assert!(!engine.wait_for_one_lease(start + long + TOKEN));
        }
    }
}
