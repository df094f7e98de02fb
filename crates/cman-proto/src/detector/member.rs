//! A member's side of failure detection.
//!
//! A *hub* is a node that sends heartbeats. Normally that is only the coordinator. A member replies
//! to each hub, and its reply is usually a *grant*: a promise to support the hub's leases for a
//! while. A later heartbeat *echoes* the reply, and renews the member's lease. The member's
//! *contact* is the time at which it sent the newest reply that the coordinator has echoed, so it
//! proves that the path works in both directions.
//!
//! As the contact gets older, the member takes three steps:
//!
//! 1. It asks other members to *relay* its frames, in case only the direct path is broken.
//! 2. It acts as hub itself, so that the leases do not expire. All members are *deputies* of the
//!    coordinator, and take their turns in order of rank until one of them acts.
//! 3. After the token timeout, the acting deputy proposes a view without the coordinator. A member
//!    that gets no such proposal becomes a candidate, and looks for a new view.

use cman_types::{Instant, MemberId, NodeSet, View};
use cman_wire::{
    Frame,
    frame::{Heartbeat, HeartbeatReply, Stopped, ViewSuperseded},
};

use core::time::Duration;
use tracing::debug;

use super::heartbeat::echoed;
use crate::{
    engine::Engine,
    event::{Notice, Via},
    state::{
        detection::Heartbeats,
        hub::Hub,
        monitor::{CoordinatorMonitor, HubState, Reception, seniority},
        phase::Phase,
    },
};

/// After the first deputy, so many act at intervals of `deputy_step`.
const DEPUTIES_SLOW: u32 = 3;
/// After those, so many act at intervals of `deputy_step_quick`.
const DEPUTIES_QUICK: u32 = 12;

impl Engine {
    /// Begins the heartbeats of a new view. If `lost_coordinator` is given and is not in that view,
    /// this node refuses its proposals for a while.
    pub(crate) fn start_heartbeats(
        &mut self,
        now: Instant,
        view: &View,
        lost_coordinator: Option<MemberId>,
    ) {
        let silent = &mut self.detection.silent_hubs;
        if let Some(lost) = lost_coordinator {
            silent.insert(lost.node, now + self.cfg.timing.silent_coordinator_refused());
        }
        silent.retain(|&node, _| view.member_of_node(node).is_none());

        let hub = (view.id.coordinator == self.me()).then(|| Hub::new(now, self.me(), view, false));
        let mut monitor = CoordinatorMonitor::new(now, self.me(), view);
        monitor.contact = now.before(self.overdue_renewal(now));
        monitor.reply_delay = self.random_reply_delay();
        monitor.next_reply = now + monitor.reply_delay;
        self.detection.heartbeats = Some(Heartbeats { hub, monitor });
    }

    /// Marks the coordinator as late from the start. This is for a view that was installed at
    /// another node's request, to complete an interrupted view change. Its coordinator took no part
    /// in that, and may be dead or in another view by now.
    pub(crate) fn start_without_contact(&mut self, now: Instant) {
        let lost = now.before(self.cfg.timing.late());
        if let Some(heartbeats) = self.heartbeats_mut() {
            heartbeats.monitor.contact = lost;
        }
    }

    /// By how much to backdate the contact when a view is installed.
    ///
    /// An install does not renew the lease. If the new coordinator died at once and its silence
    /// counted from the install, an old lease could expire before a deputy acts. So the contact is
    /// backdated by as much as the lease falls short of a freshly renewed one. The upper limit
    /// leaves a healthy coordinator time for its first echo.
    fn overdue_renewal(&self, now: Instant) -> Duration {
        let timing = &self.cfg.timing;
        let left = self.votes.lease.end().since(now);
        if left.is_zero() {
            return Duration::ZERO;
        }
        timing.lease_after_install().saturating_sub(left).min(timing.deputy_advance_max())
    }

    /// How long after a heartbeat to reply: between 4/8 and 7/8 of the heartbeat interval. The
    /// replies of the members are then spread out, and still arrive before the next heartbeat.
    fn random_reply_delay(&mut self) -> Duration {
        let timing = self.cfg.timing;
        let spread = u64::try_from(timing.reply_delay_spread().as_nanos()).unwrap_or(0);
        timing.reply_delay_min() + Duration::from_nanos(self.prng.below(spread))
    }

    /// When this node must act again as hub or member.
    pub(crate) fn heartbeats_due(&self, now: Instant) -> Instant {
        let Some(heartbeats) = self.heartbeats() else { return Instant::FAR };
        let hub = heartbeats.hub.as_ref().map_or(Instant::FAR, |hub| self.hub_due(hub));
        if self.sends_coordinator_heartbeats() {
            hub
        } else {
            hub.min(self.monitor_due(now, heartbeats))
        }
    }

    fn monitor_due(&self, now: Instant, heartbeats: &Heartbeats) -> Instant {
        let monitor = &heartbeats.monitor;
        let timing = &self.cfg.timing;

        // A check can be overdue and still have no effect, for example while another deputy acts.
        // It is then repeated after a short pause. The pause counts from the last timeout rather
        // than from `now`, or a steady stream of frames would postpone the check for ever.
        let soon = self.clock.last_timeout + timing.recheck_pause();
        let relay_at = (monitor.contact + timing.late()).max(monitor.next_relay_request);
        let mut due = monitor.next_reply.min(relay_at);
        if heartbeats.hub.is_none()
            && let Some(turn) = self.deputy_turn(now, monitor)
        {
            due = due.min(turn.max(soon));
        }
        if !self.is_working() {
            return due;
        }
        let stall = &self.detection.stall;
        let lost = monitor.contact + stall.silence_limit(now, timing);
        due.min(lost.max(stall.removals_paused_until()).max(soon))
    }

    /// When this node should begin to act for a coordinator that stays silent.
    ///
    /// The first few deputies are far enough apart for each to receive the heartbeats of the one
    /// before. The later ones matter only if about half of the cluster dies at once, and follow
    /// each other more quickly. All remaining ranks share the last turn.
    fn deputy_turn(&self, now: Instant, monitor: &CoordinatorMonitor) -> Option<Instant> {
        let timing = &self.cfg.timing;
        let rank = monitor.deputy_rank?;
        let slow = rank.min(DEPUTIES_SLOW);
        let quick = (rank - slow).min(DEPUTIES_QUICK);
        let first = monitor.contact + timing.deputy_after();
        let by_rank = first + timing.deputy_step() * slow + timing.deputy_step_quick() * quick;
        if rank > DEPUTIES_SLOW + DEPUTIES_QUICK || !self.is_quorate(now) {
            return Some(by_rank);
        }

        // The earlier deputies may still be in contact, and then never act. So this node does not
        // wait for its turn if its lease would expire first. The ranks that share the last turn
        // have returned above, because all members of a large view could otherwise begin at once.
        let by_lease = self.votes.lease.end().before(timing.deputy_lease_margin());
        Some(by_lease.clamp(first, by_rank))
    }

    /// Replies to heartbeats, and checks whether the coordinator is in contact. R-12.
    pub(crate) fn tick_member(&mut self, now: Instant) {
        self.reply_or_act(now);
        let Some(coordinator) = self.coordinator().filter(|_| !self.coordinates()) else { return };
        let Some(heartbeats) = self.heartbeats() else { return };
        let silent = now.since(heartbeats.monitor.contact);
        let stall = &self.detection.stall;
        if silent >= stall.silence_limit(now, &self.cfg.timing)
            && now >= stall.removals_paused_until()
        {
            self.on_coordinator_silent(now, coordinator, silent);
        }
    }

    /// Replies if that is due, requests relays, and acts for a coordinator that fell silent.
    pub(super) fn reply_or_act(&mut self, now: Instant) {
        let me = self.me();
        let timing = self.cfg.timing;
        let coordinator = self.coordinator().filter(|_| !self.sends_coordinator_heartbeats());
        let Some(coordinator) = coordinator else {
            self.tick_own_grant(now);
            return;
        };
        let Some(heartbeats) = self.heartbeats() else { return };
        let monitor = &heartbeats.monitor;
        let silent = now.since(monitor.contact);
        let reply_due = now >= monitor.next_reply || self.grant_due(now, coordinator);
        let reported_late = monitor.hubs.get(&coordinator).is_some_and(|hub| hub.reception.late);
        let needs_relay = silent >= timing.late() || reported_late;
        let request_relay = needs_relay && now >= monitor.next_relay_request;

        if reply_due {
            self.reply_to_hubs(now, coordinator);
        }

        if request_relay {
            if let Some(heartbeats) = self.heartbeats_mut() {
                if now.since(heartbeats.monitor.relay_needed_at) > timing.base_token {
                    debug!(
                        "asks for a relay to coordinator {}: no contact since {silent:?}",
                        coordinator.node
                    );
                }
                heartbeats.monitor.next_relay_request = now + timing.heartbeat_interval;
                heartbeats.monitor.relay_needed_at = now;
                heartbeats.monitor.troubled_at.insert(me.node, now);
            }
            self.request_relay(coordinator);
        }

        let paused = self.detection.stall.suspicion_paused(now);
        if self.hub().is_none() && !paused && self.must_act(now) {
            self.start_acting(now);
        }
    }

    /// A node may not grant for a while after its start. If the coordinator's own grant is all that
    /// a quorum lacked, it hands out leases as soon as that wait is over.
    fn tick_own_grant(&mut self, now: Instant) {
        let has_lease = self.votes.grants.lease_end() > now;
        if self.sends_coordinator_heartbeats() && !has_lease && self.may_grant(now) {
            self.update_lease(now);
            if self.votes.grants.lease_end() > now {
                self.send_heartbeat(now);
            }
        }
    }

    /// Whether this node's wait after its start is over, and some hub has had no reply since. That
    /// hub may need the grant for a quorum, so the reply is sent early.
    fn grant_due(&self, now: Instant, coordinator: MemberId) -> bool {
        let wait = self.votes.lease.wait_until();
        now >= wait && self.hubs(now, coordinator).any(|(_, hub)| hub.replied_at < wait)
    }

    /// Whether this node is the next deputy to act. R-90.
    fn must_act(&self, now: Instant) -> bool {
        let turn = self.heartbeats().and_then(|state| self.deputy_turn(now, &state.monitor));
        turn.is_some_and(|turn| now >= turn) && !self.other_deputy_acts(now, self.cfg.timing.late())
    }

    /// Whether heartbeats of an acting deputy arrived lately.
    fn other_deputy_acts(&self, now: Instant, within: Duration) -> bool {
        let coordinator = self.coordinator();
        let hubs = self.heartbeats().into_iter().flat_map(|heartbeats| &heartbeats.monitor.hubs);
        let mut deputies = hubs.filter(|(id, _)| Some(**id) != coordinator);
        deputies.any(|(_, hub)| now.since(hub.received) <= within)
    }

    /// There has been no contact for the token timeout. An acting deputy proposes a view without
    /// the coordinator. Other members wait a little for that proposal, and then give up the view.
    fn on_coordinator_silent(&mut self, now: Instant, coordinator: MemberId, silent: Duration) {
        let timing = self.cfg.timing;
        if self.propose_as_acting_hub(now, silent) {
            return;
        }
        let limit =
            self.detection.stall.silence_limit(now, &timing) + timing.deputy_proposal_wait();
        if silent < limit && self.other_deputy_acts(now, timing.deputy_timeout()) {
            return debug!("no contact since {silent:?}: waits for the proposal of the deputy");
        }

        self.notice(now, coordinator.node, Notice::CoordinatorLost(coordinator.node));
        self.detection
            .silent_hubs
            .insert(coordinator.node, now + timing.silent_coordinator_refused());
        self.become_candidate(now, timing.listen_after_loss(), "the coordinator does not answer");
    }

    /// The hubs that get replies of this node: the coordinator, and deputies that act for it.
    fn hubs(
        &self,
        now: Instant,
        coordinator: MemberId,
    ) -> impl Iterator<Item = (MemberId, &HubState)> {
        let limit = now.before(self.cfg.timing.deputy_timeout());
        let hubs = self.heartbeats().into_iter().flat_map(|heartbeats| &heartbeats.monitor.hubs);
        hubs.map(|(&id, hub)| (id, hub))
            .filter(move |(id, hub)| *id == coordinator || hub.received >= limit)
    }

    /// Replies to the coordinator, and to deputies that act for it. R-114.
    fn reply_to_hubs(&mut self, now: Instant, coordinator: MemberId) {
        let timing = self.cfg.timing;
        let urgent = self.is_lease_low(now);
        let needed = self.heartbeats().map_or(now, |heartbeats| heartbeats.monitor.relay_needed_at);
        if now.since(needed) > timing.base_token {
            // The direct path works. The hub stops using its own relays to this node, too.
            self.detection.relay_routes.remove(&coordinator);
        }

        self.send_heartbeat_reply(now, coordinator, urgent);
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        heartbeats.monitor.next_reply =
            now + if urgent { timing.urgent_interval() } else { timing.heartbeat_interval };

        let others = self.hubs(now, coordinator).map(|(id, _)| id).filter(|&id| id != coordinator);
        for hub in others.collect::<Vec<_>>() {
            self.send_heartbeat_reply(now, hub, urgent);
        }
    }

    /// Sends a reply to one hub, with a grant if this node may give one. The reply also says
    /// whether multicast arrives. An `urgent` reply asks the hub to answer at once.
    pub(super) fn send_heartbeat_reply(&mut self, now: Instant, hub: MemberId, urgent: bool) {
        let Some(view) = self.view.as_ref().map(|view| view.id) else { return };
        if !self.renews_with(&hub) {
            return debug!("does not reply to node {}: a ballot leaves it out", hub.node);
        }

        let may_grant = self.may_grant(now);
        let excludes = self.excluded_by_ballots();
        let timing = self.cfg.timing;
        let stall = self.own_stall_delay(now);
        if !may_grant {
            let left = self.votes.lease.wait_until().since(now);
            debug!("grants nothing: another side may have quorum, or an old promise for {left:?}");
        }
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        let state = heartbeats.monitor.hubs.get_mut(&hub);
        let ((heartbeat, repeat), received, multicast, unicast) = match state {
            Some(hub) => (hub.record_reply(now), Some(hub.received), hub.multicast, hub.unicast),
            None => ((0, 0), None, None, None),
        };

        // A grant counts from the heartbeat that it answers, so there is none before the first one.
        let grant = may_grant && received.is_some();
        if may_grant && let Some(received) = received {
            self.votes.lease.promise(hub, received, &timing);
        }

        let lately = |at: Instant| now.since(at) <= timing.multicast_window();
        let reply = HeartbeatReply {
            view,
            heartbeat,
            repeat,
            grant,
            urgent,
            multicast_received: multicast.is_some_and(lately),
            unicast_received: unicast.is_some_and(lately),
            stall,
            dirty: self.admission.merge_protection.dirty,
            unordered: self.is_working() && self.is_ordering_stalled(now),
            votes_stored: self.are_votes_stored(),
            excludes,
        };
        self.send(hub, Frame::HeartbeatReply(reply));
    }

    /// Handles a heartbeat of any view. It may stand in for a lost `Install`, belong to this node's
    /// view, or show that one of the two nodes is in a view that has been replaced.
    pub(crate) fn on_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        heartbeat: &Heartbeat,
    ) {
        let view = heartbeat.view;
        if self.install_by_heartbeat(now, from, view) {
            self.on_own_view_heartbeat(now, from, via, heartbeat);
        } else if self.is_heartbeat_view(view) {
            if !self.sends_coordinator_heartbeats() && self.renews_with(&from) {
                self.on_own_view_heartbeat(now, from, via, heartbeat);
            }
        } else if view.epoch > self.view_epoch() {
            self.observe_epoch(view.epoch);
            if self.is_working() && !heartbeat.acting {
                self.on_newer_view(now, from);
            }
        } else if self.coordinates() && !heartbeat.acting && view.epoch < self.view_epoch() {
            self.send_view_superseded(now, from);
        }
    }

    /// `from` coordinates a newer view than this node's, which may mean that this view has ended
    /// . But `from` may merely have been cut off and formed a view of its own, and that must
    /// not cost the others their quorum. So:
    ///
    /// - A coordinator with quorum stays. It decides later, when a hello tells it who is in the
    ///   newer view.
    /// - A member reacts only if `from` is its own coordinator. Even then it stays if it has quorum
    ///   and a deputy is acting.
    fn on_newer_view(&mut self, now: Instant, from: MemberId) {
        let quorate = self.is_quorate(now);
        let give_up = if self.coordinates() {
            !quorate && self.is_member(&from)
        } else {
            let timeout = self.cfg.timing.deputy_timeout();
            let deputy = self.acts_as_hub() || self.other_deputy_acts(now, timeout);
            self.coordinator() == Some(from) && !(quorate && deputy)
        };
        if give_up {
            let why = "a member of this view is in a newer one";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        } else if self.is_member(&from) {
            debug!("stays in its view: node {} may have continued alone", from.node);
        }
    }

    /// A hub of this view sent a heartbeat.
    fn on_own_view_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        heartbeat: &Heartbeat,
    ) {
        let me = self.me();
        let timing = self.cfg.timing;
        let evidence = self.detection.stall.evidence_time(now);
        let Some((view_id, index)) =
            self.view.as_ref().and_then(|view| Some((view.id, view.index_of(&me)?)))
        else {
            return;
        };
        let is_coordinator = from == view_id.coordinator;
        if !is_coordinator && !heartbeat.acting {
            return;
        }

        let keeps_pace = is_coordinator && !heartbeat.urgent && !self.is_lease_low(now);
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        let monitor = &mut heartbeats.monitor;
        let is_first = !monitor.hubs.contains_key(&from);
        let hub = monitor.hubs.entry(from).or_insert_with(|| HubState::new(now));
        let echoed = echoed(heartbeat, index).and_then(|id| hub.reply_times.sent_at(id));
        if hub.record_heartbeat(now, via, heartbeat.number) {
            // The clocks of two nodes drift apart. Without this, the reply would soon leave just
            // before the coordinator's heartbeat, and the grant in it would be two heartbeats old
            // when the next one comes.
            if keeps_pace && monitor.next_reply > now {
                monitor.next_reply = now + monitor.reply_delay;
            }
        }

        // The heartbeat also says whether the hub gets this node's replies, and by which path.
        let reception = Reception::of(me.node, heartbeat);
        hub.reception = reception;
        let replied_at = hub.replied_at;
        if is_coordinator {
            monitor.record_heartbeat(evidence, via, reception, echoed);
            if reception.relayed || evidence.since(monitor.last_direct) >= timing.late() {
                monitor.troubled_at.insert(me.node, now);
            }
        }

        // An echo renews the lease, counted from when the echoed reply was sent. A view that lacks
        // the votes for quorum takes no lease, because that lease would be carried over into the
        // next view and suddenly count there.
        if let Some(echoed) = echoed.filter(|_| self.votes.count.eligible) {
            self.votes.lease.extend_by_heartbeat(from, echoed, heartbeat.lease_left, &timing);
        }
        if heartbeat.vote_change_complete {
            self.complete_vote_change(now);
        }
        if let Some(sent_at) = echoed {
            self.on_member_answer(now, sent_at);
        }

        self.stop_acting(now, from, is_coordinator);

        // The coordinator's routine heartbeats are answered by the reply timer. All others are
        // answered at once, unless this node has only just replied to that hub.
        let pause = if heartbeat.urgent || is_first {
            timing.urgent_answer_pause()
        } else {
            timing.deputy_answer_pause()
        };
        let needs_reply = is_first || heartbeat.urgent || !is_coordinator;
        if needs_reply && now.since(replied_at) >= pause {
            self.send_heartbeat_reply(now, from, self.is_lease_low(now));
        }
        if !is_coordinator && reception.late {
            self.request_relay_to_deputy(now, from);
        }
    }

    /// Asks for a relay to an acting deputy that misses this node's replies, at most once per
    /// heartbeat interval.
    fn request_relay_to_deputy(&mut self, now: Instant, hub: MemberId) {
        let interval = self.cfg.timing.heartbeat_interval;
        let state = self.heartbeats_mut().and_then(|state| state.monitor.hubs.get_mut(&hub));
        if let Some(state) = state.filter(|state| now >= state.next_relay_request) {
            state.next_relay_request = now + interval;
            self.request_relay(hub);
        }
    }

    /// The acting deputy stops to act when all members have contact with the coordinator again, or
    /// when a deputy of a lower rank acts. R-152.
    fn stop_acting(&mut self, now: Instant, from: MemberId, is_coordinator: bool) {
        let me = self.me();
        let in_contact = self.cfg.timing.late();
        let is_senior = seniority(&from) < seniority(&me);
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        if !heartbeats.hub.as_ref().is_some_and(|hub| hub.acting) {
            return;
        }

        // Under heavy loss, this node may get an echo by chance while the others get none. If it
        // stopped then, the next deputy would begin too late to save their leases.
        let monitor = &heartbeats.monitor;
        let coordinator_is_back = is_coordinator
            && now.since(monitor.contact) < in_contact
            && monitor.troubled_since(now.before(in_contact)).all(|node| node == me.node);
        if coordinator_is_back || (!is_coordinator && is_senior) {
            debug!("acts as hub no longer: node {} does", from.node);
            heartbeats.hub = None;
        }
    }

    /// `from` reports a newer view or ballot, which may have taken members of this node's view.
    ///
    /// Suppose that n1 and n2 propose a view without n3. They have to wait for n3's lease, so they
    /// send it this frame. n3 sees that most of its view has moved on, gives up its lease, and
    /// confirms that with `Stopped`, which ends their wait. If only a few members have moved
    /// on, a node with quorum ignores the frame.
    pub(crate) fn on_view_superseded(
        &mut self,
        now: Instant,
        from: MemberId,
        newer: &ViewSuperseded,
    ) {
        self.observe_epoch(newer.view.epoch);
        // If two ballots leave each other's proposer out, only the lower one gives way.
        let has_higher_ballot =
            matches!(&self.phase, Phase::Frozen(frozen) if frozen.propose().ballot > newer.view);
        let is_newer = newer.view.epoch > self.view_epoch() && !has_higher_ballot;
        let Some(view) = self.view.as_ref().filter(|_| is_newer) else { return };

        let me = self.me().node;
        let taken = view.nodes().filter(|&node| node != me && newer.members.contains(node));
        let taken: NodeSet = taken.collect();
        if taken.is_empty() && view.id.coordinator != from {
            return;
        }

        // The members that were taken are few if they are the smaller part, or if the rest can
        // still have quorum with the vote of a quorum device such as the witness.
        let rules = &self.votes.rules;
        let removed = self.removed_nodes();
        let is_minority = rules.compare_part(&taken, &view.nodes().collect(), removed).is_lt();
        let is_tie = !is_minority && self.goes_on_with_device(now, &taken);
        if is_tie && self.coordinates() && !newer.members.contains(me) {
            // The other half is already asking the witness. Waiting for its silence would give it a
            // head start of up to a token timeout (W-17).
            let parted = view.ids().filter(|id| taken.contains(id.node)).collect();
            return self.propose_without_parted(now, &parted, from.node);
        }

        let few = is_minority || is_tie;
        let gives_up_lease = !few && !newer.members.contains(me);
        if gives_up_lease {
            debug!("gives up its lease: most members continue in view {}", newer.view.epoch);
            self.votes.lease.drop_lease();
            self.detection.heartbeats = None;
            self.votes.device.forget_ring_vote();
            let stopped = Stopped { ballot: newer.view, view_epoch: self.view_epoch() };
            self.send(from, Frame::Stopped(stopped));
        }

        // A proposer that has given way also abandons its own ballot. A retry would have a higher
        // epoch, and would make the other proposer give up its lease too.
        let proposes = matches!(&self.phase, Phase::Frozen(frozen) if frozen.is_proposer());
        let stays = few && self.is_quorate(now);
        if (self.is_working() && !stays) || (proposes && gives_up_lease) {
            let why = "members of this view continue in a newer one";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        }
    }
}
