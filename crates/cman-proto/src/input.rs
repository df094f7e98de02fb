//! The inputs of the engine: frames, timeouts, and what the caller reports.
//!
//! Each input begins with [`Engine::begin_input`], and ends with [`Engine::end_input`], which sets
//! the next timeout. If an input comes long after that timeout, the node has *stalled*: it was kept
//! from running, and must not blame the other nodes for the silence.

use cman_types::{Epoch, Instant, MemberId, VoteVersion};
use cman_wire::Frame;
use core::{net::SocketAddr, time::Duration};
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Notice, Via},
    state::phase::Phase,
};

/// How far the epoch in a frame may exceed the highest one seen so far. Epochs number the views and
/// never decrease, so one absurd value could use them all up. They start from the wall clock in
/// seconds, and this limit of about 2,000 years allows for any wrongly set clock.
const EPOCH_LEAP: u64 = 1 << 36;

impl Engine {
    /// A frame arrived from an authenticated incarnation of a node.
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: MemberId,
        address: SocketAddr,
        via: Via,
        frame: Frame,
    ) {
        self.begin_input(now);
        if !matches!(via, Via::Relay(_)) {
            self.addresses.insert(from, address);
        }
        self.dispatch(now, from, via, frame);
        self.end_input(now);
    }

    /// The sockets are empty, so no more frames are left over from a stall.
    pub fn handle_drained(&mut self, now: Instant) {
        self.begin_input(now);
        self.detection.stall.drained();
        self.end_input(now);
    }

    /// Does everything that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.begin_input(now);
        self.clock.last_timeout = now;
        match &self.phase {
            Phase::Candidate(_) => self.tick_candidate(now),
            Phase::InView => {
                self.tick_member(now);
                self.tick_hub(now);
                self.tick_join_requests(now);
            }
            Phase::Frozen(_) => self.tick_frozen(now),
            Phase::Ended => {}
        }
        if !self.is_working() {
            self.tick_lease_renewal(now);
        }

        self.tick_requests(now);
        self.count_device(now);
        self.tick_config_changes(now);
        self.tick_last_man_standing(now);
        self.detection.relay_routes.expire(now.before(self.cfg.timing.base_token));
        self.tick_stream(now);
        self.end_input(now);
    }

    /// The state file now holds this version of the vote state, which says how votes are counted.
    /// The file also holds a ceiling for the epochs, but nothing waits for that to be written.
    pub fn handle_stored(&mut self, now: Instant, votes: VoteVersion) {
        self.begin_input(now);
        self.durable.votes_stored = self.durable.votes_stored.max(votes);
        self.end_input(now);
    }

    /// Before every input: notices that this node did not run in time.
    pub(crate) fn begin_input(&mut self, now: Instant) {
        let last_input = self.clock.last_input;
        let due = self.clock.next_timeout;
        debug_assert!(now >= last_input, "time never goes back");
        if let Some(late) = self.detection.stall.observe(now, last_input, due, &self.cfg.timing) {
            self.clock.next_timeout = now;
            self.after_stall(now, late);
        }
    }

    /// Moves the times from which silence is measured forward by the length of the stall.
    fn after_stall(&mut self, now: Instant, late: Duration) {
        self.notice(now, self.me().node, Notice::Stalled(late));
        self.admission.forgive_all(now);
        let shift = |at: &mut Instant| *at = (*at + late).min(now);
        self.detection.after_stall(now, shift);
        match &mut self.phase {
            Phase::Frozen(frozen) => frozen.after_stall(late, shift),
            Phase::Candidate(candidate) => shift(&mut candidate.since),
            Phase::InView | Phase::Ended => {}
        }
    }

    /// After every input: sets the next timeout.
    pub(crate) fn end_input(&mut self, now: Instant) {
        self.clock.last_input = now;
        self.drain_stream();
        self.check_recovered(now);
        self.announce_ballot_to_device();

        let due = match &self.phase {
            Phase::Candidate(candidate) => candidate.next_hello.min(candidate.next_check),
            Phase::InView => {
                // After its start, a node may not support leases for a while. Wake up when it may.
                let wait = self.votes.lease.wait_until();
                let grant = if wait > now { wait } else { Instant::FAR };
                grant.min(self.admission.join_requests.due())
            }
            Phase::Frozen(frozen) => frozen.next_timeout(&self.cfg.timing),
            Phase::Ended => Instant::FAR,
        };
        let requests = self.requests_due().min(self.votes.device.due(now));
        let due = due.min(self.heartbeats_due(now));
        self.clock.next_timeout = due.min(requests).min(self.messages.due(now)).max(now);
        self.assert_invariants(now);
    }

    /// Passes a frame to its handler, if the sender is known and the epoch is plausible.
    pub(crate) fn dispatch(&mut self, now: Instant, from: MemberId, via: Via, frame: Frame) {
        // A clone, a second machine with this node's id, may tell this one to stop. Anything
        // else from it is ignored.
        let passes_clone_check = from.node != self.me().node || matches!(frame, Frame::Reject(_));

        // Frames are accepted from configured nodes. They are also accepted from a member that was
        // deleted from the configuration, which must still be able to leave (CF-04). From any other
        // node, only three kinds are accepted, which may reveal a conflicting configuration
        //
        let is_accepted = self.takes_part(from.node)
            || self.is_member(&from)
            || matches!(frame, Frame::Hello(_) | Frame::Configuration(_) | Frame::Reject(_));
        let newest = frame.highest_epoch();
        let epoch_max = Epoch::MAX.min(self.durable.epoch_seen.plus(EPOCH_LEAP));
        if matches!(self.phase, Phase::Ended) || !(is_accepted && passes_clone_check) {
            return;
        }
        if newest > epoch_max {
            return debug!("ignores a frame of node {}: epoch {newest} is implausible", from.node);
        }

        match frame {
            Frame::Heartbeat(heartbeat) => self.on_heartbeat(now, from, via, &heartbeat),
            Frame::HeartbeatReply(reply) => self.on_heartbeat_reply(now, from, via, &reply),
            Frame::RelayRequest(request) => self.on_relay_request(now, from, &request),
            Frame::RelayOffer(offer) => self.on_relay_offer(now, from, &offer),
            Frame::Relay(relay) => self.on_relay(now, from, via, relay),
            Frame::Hello(hello) => self.on_hello(now, from, via, hello),
            Frame::Probe(probe) => self.on_probe(now, from, &probe),
            Frame::ProbeAck(ack) => self.on_probe_ack(now, from, &ack),
            Frame::DataProbe(probe) => self.on_data_probe(now, from, probe),
            Frame::Reject(reject) => self.on_reject(now, from, &reject),
            Frame::Propose(propose) => self.on_propose(now, from, propose),
            Frame::FlushReply(reply) => self.on_flush_reply(now, from, *reply),
            Frame::Nack(nack) => self.on_nack(now, from, &nack),
            Frame::InstallPending(install) => self.on_install_pending(now, from, &install),
            Frame::RecoveryPlan(plan) => self.on_recovery_plan(now, from, &plan),
            Frame::RecoveryStatus(status) => self.on_recovery_status(now, from, &status),
            Frame::Install(install) => self.on_install(now, from, &install),
            Frame::ViewSuperseded(newer) => self.on_view_superseded(now, from, &newer),
            Frame::Leave(leave) => self.on_leave(now, from, &leave),
            Frame::Stopped(stopped) => self.on_lease_released(now, from, &stopped),
            Frame::Configuration(config) => self.on_configuration(now, from, config),
            Frame::ConfigurationReply(reply) => self.on_configuration_reply(now, from, reply),
            Frame::ChangeVotes(request) => self.on_change_votes(now, from, &request),
            // The session layer in front of the engine answers these.
            Frame::Challenge(_) | Frame::ChallengeResponse(_) => {}
            Frame::Data(_) | Frame::Sequence(_) | Frame::RepairRequest(_) | Frame::Ack(_) => {
                self.on_stream_frame(now, from, &frame);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, in_view, member};
    use cman_wire::frame::Probe;

    /// Returns the highest epoch that a node in a view of epoch 1 has noted, after another node has
    /// sent it a frame with `epoch`.
    fn highest_after(epoch: u64) -> Epoch {
        let now = Instant::ZERO + TOKEN;
        let sender = member(2);
        // Node 1, in a view of two of the four nodes.
        let mut engine = in_view(now, 1, 2, 4);
        let probe = Probe { nonce: 1, epoch_seen: Epoch(epoch), want_members: false };
        engine.handle_frame(now, sender.id, sender.address, Via::Unicast, Frame::Probe(probe));
        engine.durable.epoch_seen
    }

    /// The limit lies 2^36 above the highest epoch so far.
    #[test]
    fn absurd_epochs_are_ignored_but_clocks_may_be_decades_apart() {
        for epoch in [u64::MAX, u64::MAX - 20, Epoch::MAX.0 + 1, Epoch::MAX.0, 1 << 40] {
            assert_eq!(highest_after(epoch), Epoch(1));
        }

        // A clock that is about 500 years ahead.
        assert_eq!(highest_after(1 << 34), Epoch(1 << 34));
    }
}
