//! Members that hold up messages. The coordinator evicts them, unless the fault is at its own data
//! port (R-56o, R-128, R-129, R-207, G-24).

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

/// The coordinator sends so many probes to a member, half a heartbeat interval apart.
const PROBES_MAX: u32 = 12;

impl Engine {
    /// The snapshots of these members did not arrive in time for the state transfer: they lag from
    /// now on (G-24).
    pub fn evict_unsynced(&mut self, now: Instant, nodes: &NodeSet) {
        // After a stall, frames of these members may still be unread. The services repeat
        // their request.
        if !self.coordinates() || self.detection.stall.suspicion_paused(now) {
            return;
        }
        // The snapshot of a member may be here, behind a safe message that waits for another one.
        // Then that other member is evicted (R-56o).
        if self.messages.stream_mut().is_some_and(|stream| stream.waits_for_stability()) {
            return debug!("does not evict {nodes:?}: their state may wait behind a safe message");
        }
        debug!("the state of the services of {nodes:?} did not arrive in time");
        if let Some(hub) = self.hub_mut() {
            (hub.unsynced, hub.check_at) = (nodes.clone(), now);
        }
        self.end_input(now);
    }

    /// The snapshot of this member has arrived after all.
    pub fn spare_synced(&mut self, node: NodeId) {
        if let Some(hub) = self.hub_mut() {
            hub.unsynced.remove(node);
        }
    }

    /// A member has answered a probe of the data lane.
    pub(crate) fn on_member_heard(&mut self, now: Instant, from: MemberId, nonce: u64) {
        let Some(hub) = self.hub_mut() else { return };
        if let Some(test) = hub.reception_test.as_mut().filter(|test| test.nonce == nonce) {
            test.unheard.remove(&from);
            hub.check_at = now;
        }
    }

    /// Evicts the members that hold up messages. It looks the same to a coordinator that receives
    /// none, so it probes the others first. If they do not answer, it gives up the view. R-207.
    pub(crate) fn evict_lagging(&mut self, now: Instant) {
        let test = self.hub_mut().and_then(|hub| hub.reception_test.take());
        let lagging = self.lagging_members(now);
        if lagging.is_empty() || !self.coordinates() {
            return;
        }
        if self.outweigh_this_node(&lagging) {
            debug!("messages are held up by most members: {lagging:?}");
            return self.give_up_without_data_path(now, &lagging);
        }
        let mut test = test.unwrap_or_else(|| self.begin_reception_test(now, &lagging));
        let missing = &test.unheard | &lagging;
        if !test.passed && !self.outweigh_this_node(&missing) {
            // If its port has just opened, the lagging members need this time to show it.
            (test.passed, test.due) = (true, now + self.cfg.timing.reception_grace());
        }
        if test.passed && now >= test.due {
            return self.evict_as_lagging(now, &lagging);
        }
        if now >= test.due {
            if test.probes == PROBES_MAX {
                return self.give_up_without_data_path(now, &missing);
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

    /// The members that are too far behind (R-56o), whose messages get no order, or whose
    /// snapshot is late (G-24).
    fn lagging_members(&self, now: Instant) -> BTreeSet<MemberId> {
        let (Some(hub), StreamState::Open(stream)) = (self.hub(), &self.messages.stream) else {
            return BTreeSet::new();
        };
        let behind = stream.lagging(now).into_iter().filter_map(|index| self.id_at(index));
        let unsynced =
            hub.unsynced.iter().filter_map(|node| self.view.as_ref()?.member_of_node(node));
        behind.chain(self.unordered_members(now)).chain(unsynced.map(|member| member.id)).collect()
    }

    /// The members that report that messages get no sequence numbers, if one has reported it for a
    /// token. Those messages do not reach this coordinator. R-129.
    fn unordered_members(&self, now: Instant) -> Vec<MemberId> {
        let members = self.hub().into_iter().flat_map(|hub| &hub.members);
        let reporting: Vec<_> =
            members.filter_map(|(&id, member)| Some((id, member.unordered_since?))).collect();
        let over = reporting.iter().any(|(_, since)| now.since(*since) >= self.cfg.timing.token);
        reporting.into_iter().filter(|_| over).map(|(id, _)| id).collect()
    }

    /// Whether the cluster loses less without this node than without these members: they have more
    /// votes than the others, or only they are needed for quorum.
    fn outweigh_this_node(&self, evicted: &BTreeSet<MemberId>) -> bool {
        let without = |is_gone: &dyn Fn(&MemberId) -> bool| -> NodeSet {
            let members = self.view.iter().flat_map(|view| view.ids());
            members.filter(|id| !is_gone(id)).map(|id| id.node).collect()
        };
        let (staying, others) =
            (without(&|id| evicted.contains(id)), without(&|id| *id == self.me()));
        let (rules, count) = (&self.votes.rules, &self.votes.count);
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
