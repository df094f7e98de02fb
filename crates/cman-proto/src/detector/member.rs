//! A member's side of failure detection: it replies to heartbeats, and reacts when they fail.
//!
//! A *hub* is a node that sends heartbeats. Normally that is only the coordinator. A member's reply
//! is usually a *grant*: a promise to support the hub for a while. With the grants of a majority,
//! the hub can give *leases*, which are permissions to act until a certain time. A later heartbeat
//! *echoes* the reply, and thereby renews the member's lease.
//!
//! A heartbeat alone does not show that the coordinator can receive. So a member measures the
//! coordinator's silence from its *contact*: the time at which it sent the newest reply that the
//! coordinator has echoed. As the contact gets older, the member takes three steps:
//!
//! 1. It asks other members to *relay* its frames, in case only the direct path is broken.
//! 2. Unless another member does so first, it *acts as deputy*: it becomes a hub itself, so that
//!    the leases do not expire.
//! 3. After the token timeout, the acting deputy proposes a view without the coordinator. A member
//!    that gets no such proposal gives up its view, and looks for a new one.

use cman_types::{Instant, MemberId, View};
use cman_wire::{
    Frame,
    frame::{Heartbeat, HeartbeatReply},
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
        monitor::{CoordinatorMonitor, HubState, Reception},
    },
};

/// What this node has learned from one heartbeat.
struct Receipt {
    /// Whether it was the first heartbeat of its hub in this view.
    is_first: bool,
    /// When this node sent the reply that the heartbeat echoes, if it echoes one.
    echoed_reply_sent_at: Option<Instant>,
    /// Whether the hub gets this node's replies late, or only through relays.
    reception: Reception,
    /// When this node last replied to that hub.
    last_replied_at: Instant,
}

impl Engine {
    // --- the start of a view --------------------------------------------------------------

    /// Begins the heartbeats of a new view. `lost_coordinator` is the previous coordinator, if it
    /// was evicted as unreachable or too slow. That node may well fail again, so its proposals are
    /// refused for a while, or until it is a member again.
    pub(crate) fn start_heartbeats(
        &mut self,
        now: Instant,
        view: &View,
        lost_coordinator: Option<MemberId>,
    ) {
        let refused = &mut self.detection.silent_hubs;
        if let Some(lost) = lost_coordinator {
            refused.insert(lost.node, now + self.cfg.timing.silent_coordinator_refused());
        }
        refused.retain(|&node, _| view.member_of_node(node).is_none());

        let is_coordinator = view.id.coordinator == self.me();
        let acts_as_deputy = false;
        let hub = is_coordinator.then(|| Hub::new(now, self.me(), view, acts_as_deputy));
        let mut monitor = CoordinatorMonitor::new(now, self.me(), view);
        monitor.contact = now.before(self.initial_contact_age(now));
        monitor.reply_delay = self.random_reply_delay();
        monitor.next_reply = now + monitor.reply_delay;
        self.detection.heartbeats = Some(Heartbeats { hub, monitor });
    }

    /// Treats the coordinator as late from the start. This is for a view whose installation was
    /// interrupted, and is now completed without its coordinator. That node may be dead or in
    /// another view by now.
    pub(crate) fn start_without_contact(&mut self, now: Instant) {
        let late = now.before(self.cfg.timing.late());
        if let Some(heartbeats) = self.heartbeats_mut() {
            heartbeats.monitor.contact = late;
        }
    }

    /// How old the contact is taken to be when a view has just been installed.
    ///
    /// An install does not renew the lease. If the new coordinator died at once and its silence
    /// counted from the install, an old lease could expire before a deputy acts. So the contact is
    /// backdated by as much as the lease falls short of a freshly renewed one. The upper limit
    /// leaves a healthy coordinator time for its first echo.
    fn initial_contact_age(&self, now: Instant) -> Duration {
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

    // --- timers ---------------------------------------------------------------------------

    /// The next timeout of this node, as hub or as member.
    pub(crate) fn heartbeats_due(&self, now: Instant) -> Instant {
        let Some(heartbeats) = self.heartbeats() else { return Instant::FAR };
        let hub_due = heartbeats.hub.as_ref().map_or(Instant::FAR, |hub| self.hub_due(hub));
        if self.sends_coordinator_heartbeats() {
            hub_due
        } else {
            hub_due.min(self.member_due(now, heartbeats))
        }
    }

    /// The time of the next reply, or of the next of the three steps against a silent coordinator.
    fn member_due(&self, now: Instant, heartbeats: &Heartbeats) -> Instant {
        let monitor = &heartbeats.monitor;
        let timing = &self.cfg.timing;

        let relay_at = (monitor.contact + timing.late()).max(monitor.next_relay_request);
        let mut due = monitor.next_reply.min(relay_at);

        // The other two steps can be overdue and still not be taken, for example while another
        // deputy acts. They are then checked again after a short pause. The pause counts from the
        // last timeout, because a steady stream of frames would otherwise postpone it for ever.
        let recheck_at = self.clock.last_timeout + timing.recheck_pause();
        if heartbeats.hub.is_none()
            && let Some(act_at) = self.deputy_start(now, monitor)
        {
            due = due.min(act_at.max(recheck_at));
        }
        if self.is_working() {
            let stall = &self.detection.stall;
            let dead_at = monitor.contact + stall.silence_limit(now, timing);
            due = due.min(dead_at.max(stall.removals_paused_until()).max(recheck_at));
        }
        due
    }

    /// Does what is due at a member of a working view, which is one with no view change under way.
    pub(crate) fn tick_member(&mut self, now: Instant) {
        self.reply_or_act(now);
        if self.coordinates() {
            return;
        }
        let Some(coordinator) = self.coordinator() else { return };
        let Some(heartbeats) = self.heartbeats() else { return };

        // If this node was itself kept from running, it is more patient for a while.
        let stall = &self.detection.stall;
        let silence = now.since(heartbeats.monitor.contact);
        let is_dead = silence >= stall.silence_limit(now, &self.cfg.timing);
        if is_dead && now >= stall.removals_paused_until() {
            self.on_coordinator_silent(now, coordinator, silence);
        }
    }

    /// Does what keeps the leases alive: replies, requests relays, and acts for a silent
    /// coordinator. Unlike the rest of [`Self::tick_member`], this goes on during a view change.
    pub(super) fn reply_or_act(&mut self, now: Instant) {
        let coordinator = match self.coordinator() {
            Some(coordinator) if !self.sends_coordinator_heartbeats() => coordinator,
            _ => return self.tick_own_grant(now),
        };
        let Some(heartbeats) = self.heartbeats() else { return };
        let monitor = &heartbeats.monitor;

        let is_reply_due = now >= monitor.next_reply || self.is_first_grant_due(now, coordinator);
        let silence = now.since(monitor.contact);
        let reported_late = monitor.hubs.get(&coordinator).is_some_and(|hub| hub.reception.late);
        let needs_relay = silence >= self.cfg.timing.late() || reported_late;
        let is_relay_request_due = needs_relay && now >= monitor.next_relay_request;

        if is_reply_due {
            self.reply_to_hubs(now, coordinator);
        }
        if is_relay_request_due {
            self.request_relay_to_coordinator(now, coordinator, silence);
        }

        let may_suspect = !self.detection.stall.suspicion_paused(now);
        if self.hub().is_none() && may_suspect && self.must_act(now) {
            self.start_acting(now);
        }
    }

    /// After its start, a node has to wait before it may grant. If that node is the
    /// coordinator, its own grant may be all that a quorum lacks. It then hands out leases as soon
    /// as the wait is over.
    fn tick_own_grant(&mut self, now: Instant) {
        let has_lease = self.votes.grants.lease_end() > now;
        if self.sends_coordinator_heartbeats() && !has_lease && self.may_grant(now) {
            self.update_lease(now);
            if self.votes.grants.lease_end() > now {
                self.send_heartbeat(now);
            }
        }
    }

    /// Whether a member's wait after its start is over, and some hub has had no reply since. That
    /// hub may need the grant for a quorum, so the reply is sent early.
    fn is_first_grant_due(&self, now: Instant, coordinator: MemberId) -> bool {
        let wait_end = self.votes.lease.wait_until();
        let mut hubs = self.active_hubs(now, coordinator);
        now >= wait_end && hubs.any(|(_, hub)| hub.replied_at < wait_end)
    }

    /// There has been no contact for the token timeout. An acting deputy proposes a view without
    /// the coordinator. Other members wait a little for that proposal, and then give up the view.
    fn on_coordinator_silent(&mut self, now: Instant, coordinator: MemberId, silent: Duration) {
        let timing = self.cfg.timing;
        if self.propose_as_acting_hub(now, silent) {
            return;
        }

        let wait_limit =
            self.detection.stall.silence_limit(now, &timing) + timing.deputy_proposal_wait();
        if silent < wait_limit && self.other_deputy_acts(now, timing.deputy_timeout()) {
            return debug!("no contact since {silent:?}: waits for the proposal of the deputy");
        }

        self.notice(now, coordinator.node, Notice::CoordinatorLost(coordinator.node));
        let refused_until = now + timing.silent_coordinator_refused();
        self.detection.silent_hubs.insert(coordinator.node, refused_until);
        self.become_candidate(now, timing.listen_after_loss(), "the coordinator does not answer");
    }

    // --- sending replies ------------------------------------------------------------------

    /// The coordinator, if it has sent a heartbeat in this view, and the deputies that still send
    /// some.
    fn active_hubs(
        &self,
        now: Instant,
        coordinator: MemberId,
    ) -> impl Iterator<Item = (MemberId, &HubState)> {
        let limit = now.before(self.cfg.timing.deputy_timeout());
        let hubs = self.heartbeats().into_iter().flat_map(|heartbeats| &heartbeats.monitor.hubs);
        hubs.map(|(&id, hub)| (id, hub))
            .filter(move |(id, hub)| *id == coordinator || hub.received >= limit)
    }

    /// Replies to the coordinator and to all acting deputies, and schedules the next replies.
    fn reply_to_hubs(&mut self, now: Instant, coordinator: MemberId) {
        let timing = self.cfg.timing;
        let urgent = self.is_lease_low(now);

        // Stop using relays once the direct path has worked for a token timeout. The coordinator's
        // routes back to this node then expire too, because no frames come through them.
        let needed_at = self.heartbeats().map_or(now, |state| state.monitor.relay_needed_at);
        if now.since(needed_at) > timing.base_token {
            self.detection.relay_routes.remove(&coordinator);
        }

        self.send_heartbeat_reply(now, coordinator, urgent);
        let Some(heartbeats) = self.heartbeats_mut() else { return };
        heartbeats.monitor.next_reply =
            now + if urgent { timing.urgent_interval() } else { timing.heartbeat_interval };

        let hubs = self.active_hubs(now, coordinator).map(|(id, _)| id);
        let deputies: Vec<MemberId> = hubs.filter(|&id| id != coordinator).collect();
        for deputy in deputies {
            self.send_heartbeat_reply(now, deputy, urgent);
        }
    }

    /// Sends a reply to one hub, with a grant if this node may give one. The reply also says
    /// whether multicast arrives. An `urgent` reply asks the hub to answer at once.
    pub(super) fn send_heartbeat_reply(&mut self, now: Instant, hub: MemberId, urgent: bool) {
        let Some(view) = self.view.as_ref().map(|view| view.id) else { return };

        // A proposed view that leaves out this hub has to wait for the hub's lease to end.
        if !self.renews_with(&hub) {
            return debug!("does not reply to node {}: a ballot leaves it out", hub.node);
        }

        let may_grant = self.may_grant(now);
        if !may_grant {
            let left = self.votes.lease.wait_until().since(now);
            debug!("grants nothing: another side may have quorum, or an old promise for {left:?}");
        }

        let mut reply = HeartbeatReply {
            view,
            heartbeat: 0,
            repeat: 0,
            grant: false,
            urgent,
            multicast_received: false,
            unicast_received: false,
            stall: self.own_stall_delay(now),
            dirty: self.admission.merge_protection.dirty,
            unordered: self.is_working() && self.is_ordering_stalled(now),
            votes_stored: self.are_votes_stored(),
            excludes: self.excluded_by_ballots(),
        };

        // A grant counts from the heartbeat that it answers. So until the first heartbeat of this
        // hub has arrived, the reply is only a sign of life.
        let timing = self.cfg.timing;
        let Some(heartbeats) = &mut self.detection.heartbeats else { return };
        if let Some(state) = heartbeats.monitor.hubs.get_mut(&hub) {
            (reply.heartbeat, reply.repeat) = state.record_reply(now);

            let is_recent = |at: Instant| now.since(at) <= timing.multicast_window();
            reply.multicast_received = state.multicast.is_some_and(is_recent);
            reply.unicast_received = state.unicast.is_some_and(is_recent);

            if may_grant {
                reply.grant = true;
                self.votes.lease.promise(hub, state.received, &timing);
            }
        }
        self.send(hub, Frame::HeartbeatReply(reply));
    }

    // --- receiving heartbeats -------------------------------------------------------------

    /// Handles a heartbeat of any view.
    pub(crate) fn on_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        heartbeat: &Heartbeat,
    ) {
        let view = heartbeat.view;
        if self.install_by_heartbeat(now, from, view) {
            // This node had missed the announcement of that view, and has installed it now.
            self.on_own_view_heartbeat(now, from, via, heartbeat);
        } else if self.is_heartbeat_view(view) {
            // The coordinator ignores its deputies. And no node takes a lease from a hub that is
            // left out by a proposed view which the node has accepted.
            if !self.sends_coordinator_heartbeats() && self.renews_with(&from) {
                self.on_own_view_heartbeat(now, from, via, heartbeat);
            }
        } else if view.epoch > self.view_epoch() {
            self.observe_epoch(view.epoch);
            if self.is_working() && !heartbeat.acting {
                self.on_newer_view(now, from);
            }
        } else if self.coordinates() && !heartbeat.acting && view.epoch < self.view_epoch() {
            // Another coordinator has not noticed that its view was replaced.
            self.send_view_superseded(now, from);
        }
    }

    /// Handles a heartbeat of this node's view, from the coordinator or from an acting deputy.
    fn on_own_view_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        heartbeat: &Heartbeat,
    ) {
        let Some(view) = &self.view else { return };
        let Some(own_index) = view.index_of(&self.me()) else { return };
        let is_coordinator = from == view.id.coordinator;
        if !is_coordinator && !heartbeat.acting {
            return;
        }
        let Some(receipt) = self.record_heartbeat(now, from, via, heartbeat, own_index) else {
            return;
        };
        let timing = self.cfg.timing;

        // An echo renews the lease, counted from when the echoed reply was sent. The view
        // must have the votes for quorum. Otherwise the lease would be useless now, but would be
        // carried over into the next view and suddenly count there.
        if let Some(sent_at) = receipt.echoed_reply_sent_at
            && self.votes.count.eligible
        {
            self.votes.lease.extend_by_heartbeat(from, sent_at, heartbeat.lease_left, &timing);
        }
        // Enough members have stored the last change of the votes, so the old count can go.
        if heartbeat.vote_change_complete {
            self.complete_vote_change(now);
        }
        // The echo proves that the hub is on this node's side, which can shorten the wait for the
        // vote of a quorum device (W-19).
        if let Some(sent_at) = receipt.echoed_reply_sent_at {
            self.on_member_answer(now, sent_at);
        }

        self.stop_acting_if_replaced(now, from, is_coordinator);

        // The coordinator's routine heartbeats are answered by the reply timer. All others are
        // answered at once, unless this node has only just replied to that hub.
        let is_pressing = heartbeat.urgent || receipt.is_first;
        let pause =
            if is_pressing { timing.urgent_answer_pause() } else { timing.deputy_answer_pause() };
        if (is_pressing || !is_coordinator) && now.since(receipt.last_replied_at) >= pause {
            self.send_heartbeat_reply(now, from, self.is_lease_low(now));
        }
        if !is_coordinator && receipt.reception.late {
            self.request_relay_to_deputy(now, from);
        }
    }

    /// Updates this node's record of the hub `from`. `own_index` is this node's position in the
    /// view, by which it finds its echo in the heartbeat.
    fn record_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        heartbeat: &Heartbeat,
        own_index: usize,
    ) -> Option<Receipt> {
        let me = self.me().node;
        let late = self.cfg.timing.late();
        let is_coordinator = self.coordinator() == Some(from);
        let is_routine = is_coordinator && !heartbeat.urgent && !self.is_lease_low(now);
        // This is earlier than `now` if the frame waited in the socket while this node did not run.
        let arrived_at = self.detection.stall.evidence_time(now);

        let monitor = &mut self.heartbeats_mut()?.monitor;
        let is_first = !monitor.hubs.contains_key(&from);
        let hub = monitor.hubs.entry(from).or_insert_with(|| HubState::new(now));
        let sent_at = echoed(heartbeat, own_index).and_then(|id| hub.reply_times.sent_at(id));
        let is_newest = hub.record_heartbeat(now, via, heartbeat.number);
        let reception = Reception::of(me, heartbeat);
        hub.reception = reception;
        let last_replied_at = hub.replied_at;

        // Keep the reply timer in step with the coordinator, whose clock drifts against this one.
        // The reply would otherwise come to leave just before a heartbeat arrives, and its grant
        // would be two heartbeats old by the time of the next one.
        if is_newest && is_routine && monitor.next_reply > now {
            monitor.next_reply = now + monitor.reply_delay;
        }

        if is_coordinator {
            monitor.record_heartbeat(arrived_at, via, reception, sent_at);

            // Depending on a relay in either direction counts as trouble with the coordinator. If
            // many members have such trouble, the fault is the coordinator's.
            if reception.relayed || arrived_at.since(monitor.last_direct) >= late {
                monitor.troubled_at.insert(me, now);
            }
        }
        Some(Receipt { is_first, echoed_reply_sent_at: sent_at, reception, last_replied_at })
    }

    // --- requesting relays ----------------------------------------------------------------

    fn request_relay_to_coordinator(
        &mut self,
        now: Instant,
        coordinator: MemberId,
        silence: Duration,
    ) {
        let me = self.me().node;
        let timing = self.cfg.timing;
        if let Some(Heartbeats { monitor, .. }) = self.heartbeats_mut() {
            let is_new_trouble = now.since(monitor.relay_needed_at) > timing.base_token;
            if is_new_trouble {
                let node = coordinator.node;
                debug!("asks for a relay to coordinator {node}: no contact since {silence:?}");
            }
            monitor.next_relay_request = now + timing.heartbeat_interval;
            monitor.relay_needed_at = now;
            monitor.troubled_at.insert(me, now);
        }
        self.request_relay(coordinator);
    }

    /// Asks for a relay to an acting deputy that misses this node's replies, at most once per
    /// heartbeat interval.
    fn request_relay_to_deputy(&mut self, now: Instant, hub: MemberId) {
        let interval = self.cfg.timing.heartbeat_interval;
        let state = self.heartbeats_mut().and_then(|state| state.monitor.hubs.get_mut(&hub));
        if let Some(state) = state
            && now >= state.next_relay_request
        {
            state.next_relay_request = now + interval;
            self.request_relay(hub);
        }
    }
}
