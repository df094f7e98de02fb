//! A hub's side of failure detection.
//!
//! The *hub* is the node that sends heartbeats: the coordinator, or a *deputy*, a member that acts
//! for a silent coordinator. A member's reply is a sign of life, and usually also a *grant*, which
//! is a promise to support the hub for a while. If the grants add up to a quorum, the hub has a
//! lease. It passes the lease on to a member by *echoing* that member's reply in a heartbeat.
//!
//! The coordinator also evicts members that stay silent, and sends *hellos*, by which nodes outside
//! the view find it. A deputy does neither. It keeps the leases alive until the coordinator is
//! back, or until it proposes a view without the coordinator.

use cman_types::{Instant, MemberId};
use cman_wire::{
    Frame,
    frame::{HeartbeatReply, MembershipReason, ViewSuperseded},
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Notice, Via},
    state::{
        ballots::MembershipChanges,
        hub::{Hub, HubMember},
    },
};

impl Engine {
    /// The next timeout of the hub. Only the coordinator of a working view evicts and sends hellos.
    pub(crate) fn hub_due(&self, hub: &Hub) -> Instant {
        // The reception test is the check that precedes the eviction of members that hold up
        // messages. Evictions are paused for a moment after this node was kept from running.
        let test = hub.reception_test.as_ref().map_or(Instant::FAR, |test| test.due);
        let check = hub.check_at.min(test).max(self.detection.stall.removals_paused_until());
        let coordinates = self.is_working() && !hub.acting;
        hub.next_heartbeat.min(if coordinates { hub.next_hello.min(check) } else { Instant::FAR })
    }

    pub(crate) fn tick_hub(&mut self, now: Instant) {
        let Some(hub) = self.hub() else { return };
        let acting = hub.acting;
        let is_heartbeat_due = now >= hub.next_heartbeat;
        let is_hello_due = now >= hub.next_hello;
        let may_evict = !acting && now >= self.detection.stall.removals_paused_until();
        if may_evict && now >= hub.check_at {
            self.evict_silent(now);
        }
        if may_evict {
            self.evict_lagging(now);
        }

        // An eviction above may have ended the view, so the role is checked again.
        if is_heartbeat_due && self.hub().is_some() {
            self.send_heartbeat(now);
        }
        if is_hello_due && self.coordinates() {
            self.send_coordinator_hello(now);
        }
    }

    /// Proposes a view without the members that have been silent for the token timeout.
    /// Members that have been silent for nearly as long are left out too, so that nodes which die
    /// together cost only one view change.
    fn evict_silent(&mut self, now: Instant) {
        let silence_limit = self.detection.stall.silence_limit(now, &self.cfg.timing);

        // A member is nearly dead when it has been silent for as long as a lease lasts. That is
        // longer than any outage that the cluster tolerates, and is normally 3/4 of the
        // token timeout. If this node was recently kept from running, the silence limit is extended
        // by `own_delay`. This limit is then extended in proportion, by 3/4 of that delay.
        let own_delay = self.detection.stall.delay(now, &self.cfg.timing);
        let nearly_dead_after = self.cfg.timing.lease + own_delay * 3 / 4;
        let Some(hub) = self.hub_mut() else { return };
        let Some(oldest) = hub.members.values().map(|member| member.last_received).min() else {
            hub.check_at = Instant::FAR;
            return;
        };

        // If this node heard nobody for a while, the fault may have been its own, so silence counts
        // from the end of that gap. Such gaps may recur for ever, though, and a dead member must
        // still be evicted. So they can at most double the limit.
        let silent_since = hub.receives_since.clamp(oldest, oldest + silence_limit);
        if silent_since + silence_limit > now {
            hub.check_at = silent_since + silence_limit;
            return;
        }

        let limit = now.before(nearly_dead_after);
        let silence = |member: &HubMember| now.since(member.last_received);
        let silent: Vec<(MemberId, Duration)> =
            hub.silent_since(limit).map(|(&id, member)| (id, silence(member))).collect();
        let mut changes = MembershipChanges::default();
        for &(id, silence) in &silent {
            changes.add(id.node, MembershipReason::Silent, self.me().node, silence);
        }
        debug!("nothing came from these members for so long: {silent:?}");
        let excluded: BTreeSet<MemberId> = silent.into_iter().map(|(id, _)| id).collect();
        self.propose_without(now, &excluded, changes);
    }

    /// Records a sign of life of a member. If it is the first from any member for a while, the
    /// fault may have been at this node, so the silence of the others counts anew.
    pub(crate) fn record_sign(&mut self, now: Instant, from: &MemberId) {
        // This is earlier than `now` if the frame waited in the socket while this node did not run.
        let evidence = self.detection.stall.evidence_time(now);
        let timing = self.cfg.timing;
        let Some(hub) = self.hub_mut() else { return };
        let Some(member) = hub.members.get_mut(from) else { return };
        member.last_received = member.last_received.max(evidence);

        let before = core::mem::replace(&mut hub.last_received, now);
        if now.since(before) >= timing.late() {
            hub.receives_since = now;
            debug!("suspects no member for a moment: it received none for a while");
            self.detection.stall.pause_suspicion(now, &timing);
        }
    }

    /// Records a member's reply and its grant, and renews the lease.
    pub(crate) fn on_heartbeat_reply(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        reply: &HeartbeatReply,
    ) {
        // The reply counts only at a hub of the same view, and only if this node has accepted no
        // proposal that leaves the sender out.
        if !self.is_heartbeat_view(reply.view) || self.hub().is_none() || !self.renews_with(&from) {
            if self.coordinates() && reply.view.epoch < self.view_epoch() {
                self.send_view_superseded(now, from);
            }
            return;
        }

        self.record_sign(now, &from);
        let evidence = self.detection.stall.evidence_time(now);
        let timing = self.cfg.timing;
        let Some(hub) = self.hub_mut() else { return };

        // Suppose that n2 has accepted a proposal that leaves out n3, and the proposer is waiting
        // for n3's lease to end. This hub may know nothing of that proposal, so n2's replies say
        // that they exclude n3. Echoing n3's reply would renew its lease with n2's grant.
        if hub.members.values().any(|member| member.excludes.contains(from.node)) {
            return;
        }

        let Some(member) = hub.members.get_mut(&from) else { return };
        let lost_multicast = member.record_reply(now, evidence, via, reply, timing.base_token);
        // A member marks its reply as urgent if its lease is about to expire.
        let answer_now =
            reply.urgent && now.since(member.urgent_answered_at) >= timing.urgent_answer_pause();
        if answer_now {
            member.urgent_answered_at = now;
        }
        hub.withhold_echoes(&reply.excludes);
        if lost_multicast {
            self.notice(now, from.node, Notice::MulticastLost(from.node));
        }

        let had_lease = self.votes.grants.lease_end() > now;
        let granted = reply.grant.then_some(reply.heartbeat);
        let votes = &mut self.votes;
        votes.grants.record_reply(now, from, granted, &votes.count, &timing);
        self.update_lease(now);

        // If this grant has completed a quorum, all members get their leases at once.
        if self.votes.grants.lease_end() > now && !had_lease {
            self.send_heartbeat(now);
        } else if answer_now {
            self.repeat_heartbeat(now, from);
        }
        if let Some(sent_at) = self.votes.grants.granted_at(&from) {
            self.on_member_answer(now, sent_at);
        }
    }

    /// Tells a node that its view has been replaced, which it has missed. The answers are
    /// throttled, because each of its frames may arrive directly and through two relays, and each
    /// answer would take all three routes too.
    pub(super) fn send_view_superseded(&mut self, now: Instant, to: MemberId) {
        let pause = self.resend_after();
        if !self.ballots.ended_views.allows(now, to.node, pause) {
            return;
        }
        if let Some(view) = &self.view {
            let newer = ViewSuperseded { view: view.id, members: view.nodes().collect() };
            self.send(to, Frame::ViewSuperseded(newer));
        }
    }

    /// A deputy that lost contact with the coordinator acts as hub in the same view (R-90,
    /// INV-SURVIVAL).
    pub(super) fn start_acting(&mut self, now: Instant) {
        let Some(view) = self.view.clone() else { return };
        let me = self.me();
        let coordinator = view.id.coordinator;
        let acting = true;
        let mut hub = Hub::new(now, me, &view, acting);
        hub.members.remove(&coordinator);

        // This node may have acted before, and still hold grants from then. The new `Hub` does not
        // know which members those grants exclude, so they must not be used.
        self.votes.grants.forget_grants(now);
        self.notice(now, coordinator.node, Notice::ActingAsHub(coordinator.node));
        if let Some(heartbeats) = self.heartbeats_mut() {
            heartbeats.hub = Some(hub);
        }
        self.send_heartbeat(now);
    }

    /// Proposes a view of the members that have lately replied to this acting deputy.
    /// `silent` is how long the coordinator has been silent. Returns whether this node is an acting
    /// deputy, even if it puts the proposal off.
    pub(super) fn propose_as_acting_hub(&mut self, now: Instant, silent: Duration) -> bool {
        let limit = now.before(self.cfg.timing.deputy_reply_window());
        let Some(hub) = self.hub().filter(|hub| hub.acting) else { return false };

        // It has only just begun to act, and the members have had no time to reply.
        if now.since(hub.since) < self.cfg.timing.heartbeat_interval {
            return true;
        }

        // A deputy that hears nobody may be the one that is cut off. It proposes itself alone,
        // which does not disturb the other members.
        let receives = now.since(hub.last_received) < self.cfg.timing.late();
        let replied = |member: &HubMember| {
            receives && member.newest_reply.is_some() && member.last_received >= limit
        };
        let silent_members: Vec<MemberId> =
            hub.members.iter().filter(|(_, member)| !replied(member)).map(|(&id, _)| id).collect();
        let Some(coordinator) = self.coordinator() else { return false };

        let mut changes = MembershipChanges::default();
        let mut excluded = BTreeSet::new();
        for id in core::iter::once(coordinator).chain(silent_members) {
            changes.add(id.node, MembershipReason::Silent, self.me().node, silent);
            excluded.insert(id);
        }
        self.propose_without(now, &excluded, changes);
        true
    }
}

impl HubMember {
    /// Records a reply, which proves that the member was running at the time `evidence`. Returns
    /// `true` once when multicast has failed to reach the member for a whole `token` timeout.
    fn record_reply(
        &mut self,
        now: Instant,
        evidence: Instant,
        via: Via,
        reply: &HeartbeatReply,
        token: Duration,
    ) -> bool {
        self.known_alive_at = self.known_alive_at.max(Some(evidence));
        if !matches!(via, Via::Relay(_)) {
            self.last_direct = self.last_direct.max(evidence);
        }

        // Replies can be reordered. The newest grant is the one that counts, so an older reply must
        // not lift its exclusions.
        let id = Some((reply.heartbeat, reply.repeat));
        if id >= self.newest_reply {
            self.newest_reply = id;
            self.excludes.clone_from(&reply.excludes);
        }
        self.is_echoed = true;
        self.stall = reply.stall;
        self.dirty |= reply.dirty;
        self.votes_stored |= reply.votes_stored;
        self.unordered_since = reply.unordered.then(|| self.unordered_since.unwrap_or(now));

        // A member that gets no heartbeats at all says nothing about multicast in particular.
        let any_received = reply.multicast_received || reply.unicast_received;
        self.multicast = any_received.then_some(reply.multicast_received);
        let unicast_only = self.multicast == Some(false);
        if !unicast_only {
            self.multicast_lost_since = None;
        }
        let lost_since = *self.multicast_lost_since.get_or_insert(now);
        let lost = unicast_only && now.since(lost_since) >= token;
        let is_new = lost && !self.multicast_lost;
        self.multicast_lost = lost;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, grant, in_view, member};

    fn now() -> Instant {
        Instant::ZERO + TOKEN
    }

    const NOBODY: &[u32] = &[];

    /// Passes the hub the answer of node `from` to the heartbeat of this number. It is a grant,
    /// which must not renew the leases of the nodes in `excludes`.
    fn reply(hub: &mut Engine, from: u32, heartbeat: u64, excludes: &[u32]) {
        hub.on_heartbeat_reply(now(), member(from).id, Via::Unicast, &grant(heartbeat, excludes));
    }

    /// Whether the next heartbeat gives node 3 a lease.
    fn renews_third(hub: &Engine) -> bool {
        let echo = hub.hub().unwrap().echo(&member(3).id, hub.votes.grants.newest_heartbeat());
        echo.age != cman_wire::frame::Echo::NONE && hub.votes.grants.lease_end() > now()
    }

    /// Node 1 is the hub of five nodes, and needs the grants of nodes 2 and 3 for quorum. Node 2
    /// first excludes node 3, and then stops doing so.
    #[test]
    fn a_grant_renews_no_member_that_it_excludes() {
        let mut hub = in_view(now(), 1, 5, 5);
        hub.send_heartbeat(now());
        reply(&mut hub, 3, 1, NOBODY);
        reply(&mut hub, 2, 1, &[3]);
        assert!(hub.is_quorate(now()));
        assert!(!renews_third(&hub), "its reply came before that grant");

        reply(&mut hub, 2, 2, NOBODY);
        reply(&mut hub, 3, 2, NOBODY);
        assert!(renews_third(&hub), "the ballot was given up");
    }

    /// Node 2's replies to the heartbeats 1 and 2 arrive in the wrong order.
    #[test]
    fn an_overtaken_reply_does_not_end_an_exclusion() {
        let mut hub = in_view(now(), 1, 3, 3);
        hub.send_heartbeat(now());
        hub.send_heartbeat(now());
        reply(&mut hub, 2, 2, &[3]);
        reply(&mut hub, 2, 1, NOBODY);
        reply(&mut hub, 3, 2, NOBODY);
        assert!(hub.is_quorate(now()) && !renews_third(&hub));
    }

    /// Node 2 acts for node 1 twice. The first time, nodes 4 and 5 grant but exclude node 3. The
    /// second time, their grants must not give node 3 a lease.
    #[test]
    fn a_deputy_that_acts_again_uses_no_earlier_grants() {
        let mut hub = in_view(now(), 2, 5, 5);
        hub.votes.lease.extend_to(now() + TOKEN / 10);
        hub.start_acting(now());
        reply(&mut hub, 4, 1, &[3]);
        reply(&mut hub, 5, 1, &[3]);
        assert!(hub.votes.grants.lease_end() > now());

        hub.start_acting(now());
        reply(&mut hub, 3, 1, NOBODY);
        assert!(!renews_third(&hub));
    }
}
