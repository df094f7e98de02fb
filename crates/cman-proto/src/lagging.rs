//! Evicts members that are alive but hold up the delivery of messages (R-56o, R-128, R-129, G-24).
//!
//! Heartbeats and messages use different UDP ports, so a member can answer every heartbeat and
//! still block the messages of the whole view. Such a member is *lagging*.
//!
//! Suppose, though, that a firewall blocks the data port of the coordinator itself. To the
//! coordinator, it looks as if the others were lagging. So before it evicts anyone, it runs a
//! *reception test*: it sends probes to the members' data ports. If enough of them answer, it
//! evicts the lagging members. Otherwise it takes the blame, and gives up the view.

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::{
    FULL_SIZE, Frame,
    frame::{DataProbe, MembershipReason},
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use crate::{
    engine::Engine,
    event::To,
    state::{ballots::MembershipChanges, hub::ReceptionTest, messages::StreamState},
};

/// How many rounds of probes the coordinator sends before it gives up.
const PROBES_MAX: u32 = 12;

impl Engine {
    /// After a view change, each member sends a *snapshot*, a copy of its replicated state. This
    /// marks the members as lagging whose snapshot is overdue (G-24). They are recorded in the
    /// *hub*, which holds what the coordinator knows about its members.
    pub fn evict_unsynced(&mut self, now: Instant, nodes: &NodeSet) {
        // If this node was just kept from running, the snapshots may be unread in its socket
        // . Nothing is lost by returning, because the caller repeats its request.
        if !self.coordinates() || self.detection.stall.suspicion_paused(now) {
            return;
        }

        // A *safe* message is not delivered until all members have it, and blocks those behind it.
        // The snapshot may be among those, and then the member that lacks the safe message is at
        // fault rather than the snapshot's sender (R-56o).
        if self.messages.stream_mut().is_some_and(|stream| stream.waits_for_stability()) {
            return debug!("does not evict {nodes:?}: their state may wait behind a safe message");
        }

        debug!("the state of the services of {nodes:?} did not arrive in time");
        if let Some(hub) = self.hub_mut() {
            hub.unsynced = nodes.clone();
            hub.check_at = now;
        }
        self.end_input(now);
    }

    /// The snapshot of this member has arrived after all.
    pub fn spare_synced(&mut self, node: NodeId) {
        if let Some(hub) = self.hub_mut() {
            hub.unsynced.remove(node);
        }
    }

    /// A member has answered a probe of the reception test.
    pub(crate) fn on_member_heard(&mut self, now: Instant, from: MemberId, nonce: u64) {
        let Some(hub) = self.hub_mut() else { return };
        if let Some(test) = hub.reception_test.as_mut().filter(|test| test.nonce == nonce) {
            test.unheard.remove(&from);
            hub.check_at = now;
        }
    }

    /// Begins or advances the reception test while members lag, and acts on its result.
    pub(crate) fn evict_lagging(&mut self, now: Instant) {
        let test = self.hub_mut().and_then(|hub| hub.reception_test.take());
        let lagging = self.lagging_members(now);
        if lagging.is_empty() || !self.coordinates() {
            return;
        }

        // If too many members lag to be evicted, no test is needed: this node is the one to go.
        if self.outweigh_this_node(&lagging) {
            debug!("messages are held up by most members: {lagging:?}");
            return self.give_up_without_data_path(now, &lagging);
        }

        // The test is passed once the cluster could do without both the lagging members and those
        // that have not answered.
        let mut test = test.unwrap_or_else(|| self.begin_reception_test(now, &lagging));
        let lagging_or_unheard = &test.unheard | &lagging;
        if !test.passed && !self.outweigh_this_node(&lagging_or_unheard) {
            // This node's own port may have been blocked until a moment ago. The lagging members
            // get some time to catch up, in case that was the cause.
            test.passed = true;
            test.due = now + self.cfg.timing.reception_grace();
        }

        if test.passed && now >= test.due {
            return self.evict_as_lagging(now, &lagging);
        }
        if now >= test.due {
            if test.probes == PROBES_MAX {
                return self.give_up_without_data_path(now, &lagging_or_unheard);
            }
            self.send_reception_probes(now, &mut test);
        }
        if let Some(hub) = self.hub_mut() {
            hub.reception_test = Some(test);
        }
    }

    fn begin_reception_test(
        &mut self,
        now: Instant,
        lagging: &BTreeSet<MemberId>,
    ) -> ReceptionTest {
        debug!("messages are held up by {lagging:?}");
        let unheard = self.hub().iter().flat_map(|hub| hub.members.keys().copied()).collect();
        ReceptionTest { nonce: self.prng.next_u64(), unheard, probes: 0, passed: false, due: now }
    }

    fn send_reception_probes(&mut self, now: Instant, test: &mut ReceptionTest) {
        test.probes += 1;
        test.due = now + self.cfg.timing.reception_probe_interval();
        let probe = DataProbe::both_ways(test.nonce, FULL_SIZE);
        for &id in &test.unheard {
            self.push(To::Member(id), Frame::DataProbe(probe));
        }
    }

    /// The members that are too far behind in receiving messages (R-56o), whose own messages do not
    /// reach this node, or whose snapshot is late (G-24).
    fn lagging_members(&self, now: Instant) -> BTreeSet<MemberId> {
        let (Some(hub), StreamState::Open(stream)) = (self.hub(), &self.messages.stream) else {
            return BTreeSet::new();
        };
        let behind = stream.lagging(now).into_iter().filter_map(|index| self.id_at(index));
        let unsynced =
            hub.unsynced.iter().filter_map(|node| self.view.as_ref()?.member_of_node(node));
        behind.chain(self.unordered_members(now)).chain(unsynced.map(|member| member.id)).collect()
    }

    /// The coordinator numbers each message that it receives. Returns the members which report that
    /// their messages get no numbers, and so do not reach it. The list is empty until one of them
    /// has reported that for a token timeout.
    fn unordered_members(&self, now: Instant) -> Vec<MemberId> {
        let members = self.hub().into_iter().flat_map(|hub| &hub.members);
        let reporting: Vec<_> =
            members.filter_map(|(&id, member)| Some((id, member.unordered_since?))).collect();
        if reporting.iter().all(|(_, since)| now.since(*since) < self.cfg.timing.token) {
            return Vec::new();
        }
        reporting.into_iter().map(|(id, _)| id).collect()
    }

    /// Whether it is better for this node to go than for the `evicted` members. That is so if they
    /// have more votes than the rest, or if quorum survives the loss of this node but not theirs.
    fn outweigh_this_node(&self, evicted: &BTreeSet<MemberId>) -> bool {
        let without = |is_gone: &dyn Fn(&MemberId) -> bool| -> NodeSet {
            let members = self.view.iter().flat_map(|view| view.ids());
            members.filter(|id| !is_gone(id)).map(|id| id.node).collect()
        };
        let staying = without(&|id| evicted.contains(id));
        let others = without(&|id| *id == self.me());

        let rules = &self.votes.rules;
        let count = &self.votes.count;
        let suffice = |nodes| count.is_majority(nodes, count.device);
        rules.sum(evicted.iter().map(|id| id.node)) > rules.sum(staying.iter())
            || !suffice(&staying) && suffice(&others)
    }

    fn evict_as_lagging(&mut self, now: Instant, evicted: &BTreeSet<MemberId>) {
        let mut changes = MembershipChanges::default();
        for id in evicted {
            changes.add(id.node, MembershipReason::Lagging, self.me().node, Duration::ZERO);
        }
        self.propose_without(now, evicted, changes);
    }
}
