//! Carries datagrams from the sending node, through the simulated network, to the receivers'
//! sockets.
//!
//! On the way, the world looks into each datagram. It records for the checkers what the sender has
//! promised or confirmed, and fires *triggers*, which are faults that wait for a certain frame. It
//! also keeps some datagrams to replay them later, and can send garbage.
//!
//! The world records in `losses` each datagram that a fault has dropped. From that, a checker knows
//! which nodes were connected, and so should have kept quorum.
//!
//! A *ballot* is a proposed view, and `index` is always the index of a host.

use cman_node::{Destination, Lane};
use cman_types::Instant;
use core::{cell::Cell, time::Duration};
use std::{collections::VecDeque, rc::Rc};

use super::{ScheduledEvent, World};
use crate::{
    clock::{Real, nanos},
    cluster::address,
    coverage::CoveragePoint,
    frame_inspector::{DatagramContent, FrameKind, inspect},
    host::{Datagram, ProposalStage},
    triggers::{FiredTrigger, TriggerPoint, TriggeredFault},
};

/// Old datagrams that can be replayed.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    /// A random sample of all datagrams.
    recorded: Vec<Rc<Datagram>>,
    /// The number of datagrams that have been sent.
    seen: u64,
    /// The datagrams with which nodes introduced themselves just after their start.
    first_datagrams: VecDeque<Rc<Datagram>>,
}

/// The size of the random sample.
const RECORDED_MAX: usize = 256;

/// One in this number of datagrams enters the sample.
const RECORD_EVERY: u64 = 7;

/// The most datagrams that `first_datagrams` keeps.
const FIRST_DATAGRAMS_MAX: usize = 256;

/// For this long after the start of a node, its datagrams go into `first_datagrams`.
const FIRST_DATAGRAMS_AGE: Duration = Duration::from_millis(300);

/// The nanoseconds between two replayed first datagrams, which let the receivers answer each.
const FIRST_DATAGRAMS_STEP: usize = 500_000;

/// The source port of the daemon's companion process. It only has to differ from the daemon's.
const COMPANION_PORT: u16 = 40_000;

/// Probabilities, in parts per million.
const ONE_IN_TWO: u64 = 500_000;
const ONE_IN_FIVE: u64 = 200_000;

/// Random garbage is shorter than this number of bytes.
const GARBAGE_LENGTH_LIMIT: u64 = 200;

impl World {
    /// Sends the pending datagrams of a host's node.
    pub(super) fn send_all(&mut self, index: usize) {
        let mut fault = None;
        let mut control_datagrams = 0;
        while let Some(running) = &mut self.hosts[index].running {
            let Some(transmit) = running.node.poll_transmit() else {
                break;
            };
            self.digest.datagram(self.now, index, &transmit.bytes);
            self.script_datagram(index, &transmit);

            let content = inspect(&transmit.bytes);
            // A checker limits how much a node sends. Data datagrams do not count, because their
            // number depends on the load. Some control frames also grow with the load, so a frame
            // that is split over several datagrams counts only once.
            control_datagrams += u64::from(transmit.lane == Lane::Control && !content.continues);
            self.note_sent(index, &content);
            if content.has_part {
                self.note_part(index, &transmit.bytes);
            }

            let fired = self.triggers.sent(index, &content);
            // The fault is applied only after the whole batch has been sent.
            let loses_half = fired.is_some_and(|fired| fired.half);
            fault = fault.or(fired);

            // A cluster may have several redundant networks, its links. Each gets its own copy.
            let links = 0..self.hosts[index].cluster.links;
            for link in links.filter(|link| transmit.links.contains(*link)) {
                let datagram = Rc::new(Datagram {
                    host: Some(index),
                    sent_at: self.now,
                    link,
                    from: transmit.lane.address_of(self.hosts[index].address),
                    lane: transmit.lane,
                    multicast: transmit.to == Destination::Multicast,
                    from_control_port: matches!(transmit.to, Destination::DataPort(_)),
                    bytes: transmit.bytes.clone(),
                    content: content.clone(),
                    reached: Cell::new(0),
                });
                self.hosts[index].sent.add(&datagram);
                self.record(&datagram);
                self.dispatch(
                    index,
                    transmit.to,
                    &datagram,
                    loses_half || self.triggers.halves(index),
                );
            }
        }

        self.triggers.batch_over();
        self.check_send_rate(index, control_datagrams);
        if let Some(fired) = fault {
            self.apply_trigger(index, fired);
        }
    }

    /// Sends the *last will* of a daemon that has died. That is a datagram which the daemon has
    /// prepared, so that its companion process can report the death to the other nodes.
    pub fn send_last_will(&mut self, index: usize) {
        let Some(will) = self.hosts[index].last_will.take() else { return };
        let mut from = self.hosts[index].address;
        from.set_port(COMPANION_PORT);
        let datagram = Rc::new(Datagram {
            host: Some(index),
            sent_at: self.now,
            link: 0,
            from,
            lane: Lane::Control,
            multicast: false,
            from_control_port: false,
            content: inspect(&will.bytes),
            bytes: will.bytes,
            reached: Cell::new(0),
        });
        self.record(&datagram);
        let loses_half = false;
        for to in will.to {
            self.dispatch(index, Destination::Unicast(to), &datagram, loses_half);
        }
    }

    fn check_send_rate(&mut self, index: usize, count: u64) {
        if count > 0 {
            let host = &self.hosts[index];
            let token = nanos(host.cluster.token);
            let node = host.node;
            let check = self.work.sends(self.now, token, index, node, count);
            self.note_check(check);
        }
    }

    /// Puts a datagram on the network. With `loses_half`, each receiver gets it only with a
    /// probability of one half.
    fn dispatch(
        &mut self,
        from: usize,
        to: Destination,
        datagram: &Rc<Datagram>,
        loses_half: bool,
    ) {
        let at_switch = match self.network.cables.get_mut(&from) {
            Some(cable) => cable.outgoing.carry(self.now, datagram.bytes.len()),
            None => Some(self.now),
        };
        // The queue of a slow cable is full. The cluster has caused that by sending too much, so it
        // is not recorded in `losses`, where it would excuse a loss of quorum.
        let Some(at_switch) = at_switch else { return };

        match to {
            Destination::Multicast => {
                for to in 0..self.hosts.len() {
                    let is_sent = (to != from || self.options.loopback)
                        && !(loses_half && self.prng.chance(ONE_IN_TWO));
                    if is_sent {
                        self.send_on_path(at_switch, from, to, datagram);
                    } else if loses_half {
                        self.losses.record(self.now, from, to);
                    }
                }
            }
            Destination::Unicast(target) | Destination::DataPort(target) => {
                let to = self.host_at(target);
                if let Some(to) = to
                    && !(loses_half && self.prng.chance(ONE_IN_TWO))
                {
                    self.send_on_path(at_switch, from, to, datagram);
                }
            }
        }
    }

    /// The host with this control address. The last two bytes of a host's IP address are its index
    /// plus 1.
    fn host_at(&self, target: core::net::SocketAddr) -> Option<usize> {
        let core::net::IpAddr::V4(ip) = target.ip() else {
            return None;
        };
        let [.., high, low] = ip.octets();
        let index = usize::from(u16::from_be_bytes([high, low])).checked_sub(1)?;
        (index < self.hosts.len() && address(index) == target).then_some(index)
    }

    /// Applies the faults of the path from one host to another, and schedules the arrival of each
    /// copy that gets through. `at_switch` is the time at which the datagram has left the sender's
    /// cable.
    fn send_on_path(&mut self, at_switch: Real, from: usize, to: usize, datagram: &Rc<Datagram>) {
        let now = self.now;
        let data_ports = &mut self.network.data;
        let Datagram { multicast, from_control_port, .. } = **datagram;
        if datagram.lane == Lane::Data
            && !data_ports.carry(now, (from, to), multicast, from_control_port)
        {
            self.losses.record(now, from, to);
            return;
        }
        if self.is_withheld(from, to, datagram) {
            self.losses.record(now, from, to);
            return;
        }

        let mut extra_delay = 0;
        if let Some((host, longest)) = self.late_hellos
            && host == from
            && datagram.content.kinds.has(FrameKind::Hello)
            && self.prng.chance(ONE_IN_TWO)
        {
            extra_delay = self.prng.below(nanos(longest));
        }

        let Datagram { link, bytes, .. } = &**datagram;
        // These are the delays of the datagram and of a possible duplicate. `None` does not arrive.
        let copies = self.network.carry(*link, (from, to), multicast, bytes.len());

        // For the checkers, a datagram that is very late disturbs the path as much as a lost one.
        let tolerated_delay = nanos(self.hosts[from].cluster.heartbeat_interval()) / 4;
        if copies[0].is_none_or(|delay| delay + extra_delay > tolerated_delay) {
            self.losses.record(self.now, from, to);
        }

        for delay in copies.into_iter().flatten() {
            let delay = delay + extra_delay;
            let datagram = Rc::clone(datagram);
            let event = if self.network.cables.contains_key(&to) {
                ScheduledEvent::ReachPort { host: to, datagram }
            } else {
                ScheduledEvent::Arrive { host: to, datagram }
            };
            self.queue.push(at_switch + delay, event);
        }
    }

    /// A datagram enters the queue of the switch port that leads to a host.
    pub(super) fn reach_port(&mut self, host: usize, datagram: Rc<Datagram>) {
        let arrival = match self.network.cables.get_mut(&host) {
            Some(cable) => cable.incoming.carry(self.now, datagram.bytes.len()),
            None => Some(self.now),
        };
        if let Some(arrival) = arrival {
            self.queue.push(arrival, ScheduledEvent::Arrive { host, datagram });
        }
    }

    /// A datagram reaches the socket of a host.
    pub(super) fn arrive(&mut self, index: usize, datagram: &Rc<Datagram>) {
        if !self.hosts[index].is_alive() {
            return;
        }

        let fired = self.triggers.arrives(index, &datagram.content, self.hosts[index].proposing);
        if let Some(fired) = fired {
            self.apply_trigger(index, fired);
            if !self.hosts[index].is_alive() {
                return;
            }
        }
        let host = &mut self.hosts[index];
        if !host.inbox.push(Rc::clone(datagram)) {
            self.coverage.count_one(CoveragePoint::Dropped);
            if let Some(from) = datagram.host {
                self.losses.record(self.now, from, index);
            }
            return;
        }

        // A checker verifies that a node claims to have heard another one only with evidence. A
        // duplicate is no evidence, except for a node that has restarted since the datagram was
        // sent, and so cannot recognise it as a duplicate.
        let started_at = host.running.as_ref().map_or(0, |running| running.started_at);
        if datagram.first_at(index) || datagram.sent_at < started_at {
            let local = host.clock.local(self.now);
            note_evidence(host, &datagram.content, local);
        }

        if !self.is_stalled(index) {
            self.work.input(index);
            self.wake(index);
        }
    }

    /// A host sends a part of a frame that is split over several datagrams. The frame counts as
    /// sent with its last part.
    fn note_part(&mut self, index: usize, bytes: &[u8]) {
        let running = self.hosts[index].running.as_mut();
        if let Some(content) = running.and_then(|running| running.long_frames.add(bytes)) {
            self.note_sent(index, &content);
        }
    }

    /// Records in the history what a host commits itself to with a datagram. It may *grant* its
    /// support for a lease, send a heartbeat as a *hub* (the coordinator or a stand-in), confirm
    /// the plan of a ballot, or *promise* to take part in a ballot by answering its proposal with a
    /// flush reply.
    fn note_sent(&mut self, index: usize, content: &DatagramContent) {
        let Some(me) = self.hosts[index].me() else {
            return;
        };
        if content.grants {
            self.history.granted.insert(me, self.now);
        }
        if content.hub {
            self.history.spoke_as_hub.insert(me, self.now);
        }
        if let Some(ballot) = content.confirms {
            self.history.confirm(self.now, me, ballot);
        }
        if let Some(flush) = &content.flush {
            self.view_ends.add_reply(me, flush);
            self.history.promise(me, flush.ballot);
            if let Some(origin) = flush.origin {
                self.history.note_origin(origin);
            }
        }
        if let Some(running) = &mut self.hosts[index].running {
            running.has_rejected |= content.kinds.has(FrameKind::Reject);
        }

        self.note_own_ballot(index);
        self.note_stage(index, content);
        self.count_sent(content);
        self.log_sent(index, content);
    }

    /// Counts the rare kinds of frames in the coverage table.
    fn count_sent(&mut self, content: &DatagramContent) {
        for (kind, point) in [
            (FrameKind::ActingHeartbeat, CoveragePoint::ActingBeats),
            (FrameKind::Nack, CoveragePoint::Nacks),
            (FrameKind::NackDelayed, CoveragePoint::Holds),
            (FrameKind::RejoinDelayed, CoveragePoint::Holds),
            (FrameKind::Reject, CoveragePoint::Refusals),
            (FrameKind::InstallPending, CoveragePoint::Commits),
        ] {
            if content.kinds.has(kind) {
                self.coverage.count_one(point);
            }
        }
        self.coverage.add(CoveragePoint::Relays, content.relayed.len() as u64);
    }

    fn log_sent(&mut self, index: usize, content: &DatagramContent) {
        if !self.columns.is_on() {
            return;
        }
        let logs_all_frames = self.options.frames;
        let kinds: Vec<FrameKind> =
            content.kinds.iter().filter(|kind| logs_all_frames || !kind.is_frequent()).collect();
        if !kinds.is_empty() {
            let epoch = content.ballot.map(|ballot| ballot.epoch);
            self.log(index, || match epoch {
                Some(epoch) => format!("sends {kinds:?} e{epoch}"),
                None => format!("sends {kinds:?}"),
            });
        }
    }

    /// A proposer sends no confirmation of its own ballot, so the world asks its node whether it
    /// has confirmed.
    fn note_own_ballot(&mut self, index: usize) {
        let host = &self.hosts[index];
        let Some((ballot, ProposalStage::Recover)) = host.proposing else {
            return;
        };
        if host.running.as_ref().is_some_and(|running| running.node.has_confirmed(ballot)) {
            self.history.confirm_own(ballot);
        }
    }

    /// If the datagram belongs to a ballot that this host has proposed, records how far that ballot
    /// has come.
    fn note_stage(&mut self, index: usize, content: &DatagramContent) {
        let Some(ballot) = content.ballot else {
            return;
        };
        let host = &mut self.hosts[index];
        if host.me() != Some(ballot.coordinator) {
            return;
        }

        for (kind, stage) in [
            (FrameKind::Propose, ProposalStage::Flush),
            (FrameKind::RecoveryPlan, ProposalStage::Recover),
            (FrameKind::Install, ProposalStage::Install),
        ] {
            if !content.kinds.has(kind) {
                continue;
            }
            match stage {
                ProposalStage::Flush => self.history.promise(ballot.coordinator, ballot),
                ProposalStage::Recover => self.history.plan(ballot),
                ProposalStage::Install => {}
            }
            // A frame may be repeated, so only its first sending advances the stage.
            if host.proposing < Some((ballot, stage)) {
                host.proposing = Some((ballot, stage));
                if stage == ProposalStage::Recover {
                    let holes = self.view_ends.end(ballot, &content.view_ends);
                    self.coverage.add(CoveragePoint::Holes, holes);
                }
            }
        }
    }

    /// Applies the fault of a trigger that has fired to its host.
    fn apply_trigger(&mut self, index: usize, fired: FiredTrigger) {
        let fault = fired.fault;
        if fired.again {
            self.coverage.count_one(CoveragePoint::TwiceInARow);
        }
        self.log(index, || format!("is hit: {fault:?}"));
        match fault {
            TriggeredFault::Crash { back_after } => {
                self.crash(index);
                if let Some(after) = back_after {
                    self.later(after, super::Action::Start(index));
                }
            }
            TriggeredFault::Stall(span) => self.stall(index, span),
            TriggeredFault::CutOff(span)
            | TriggeredFault::Mute(span)
            | TriggeredFault::Deafen(span) => {
                let outgoing = !matches!(fault, TriggeredFault::Deafen(_));
                let incoming = !matches!(fault, TriggeredFault::Mute(_));
                self.cut_for(span, self.paths_of(index, outgoing, incoming));
            }
        }
    }

    /// Keeps some of the datagrams that are sent, for replays.
    fn record(&mut self, datagram: &Rc<Datagram>) {
        let running = datagram.host.and_then(|host| self.hosts[host].running.as_ref());
        let has_just_started = running
            .is_some_and(|running| self.now - running.started_at < nanos(FIRST_DATAGRAMS_AGE));
        let recorder = &mut self.recorder;
        if has_just_started {
            if recorder.first_datagrams.len() == FIRST_DATAGRAMS_MAX {
                recorder.first_datagrams.pop_front();
            }
            recorder.first_datagrams.push_back(Rc::clone(datagram));
        }

        recorder.seen += 1;
        if !recorder.seen.is_multiple_of(RECORD_EVERY) {
            return;
        }
        if recorder.recorded.len() < RECORDED_MAX {
            recorder.recorded.push(Rc::clone(datagram));
        } else {
            let at = usize::try_from(self.prng.below(RECORDED_MAX as u64)).unwrap_or(0);
            recorder.recorded[at] = Rc::clone(datagram);
        }
    }

    /// Replays `count` random old datagrams, each to a random host.
    pub fn replay(&mut self, count: u64) {
        for _ in 0..count {
            let length = self.recorder.recorded.len() as u64;
            let at = usize::try_from(self.prng.below(length)).unwrap_or(0);
            let Some(datagram) = self.recorder.recorded.get(at).map(Rc::clone) else {
                return;
            };
            let to = self.draw_host();
            let after = self.prng.below(nanos(Duration::from_millis(20)));
            self.queue.push(self.now + after, ScheduledEvent::Arrive { host: to, datagram });
            self.coverage.count_one(CoveragePoint::Replays);
        }
    }

    /// Replays to all hosts the first datagrams of daemons that have stopped since, in their
    /// original order.
    pub fn replay_first_datagrams(&mut self) {
        let living: Vec<_> = self.hosts.iter().map(crate::host::Host::me).collect();
        let is_from_stopped_node = |datagram: &&Rc<Datagram>| {
            datagram.content.sender.is_some() && !living.contains(&datagram.content.sender)
        };
        let datagrams: Vec<_> = self
            .recorder
            .first_datagrams
            .iter()
            .filter(is_from_stopped_node)
            .map(Rc::clone)
            .collect();
        for (at, datagram) in (self.now..).step_by(FIRST_DATAGRAMS_STEP).zip(datagrams) {
            for host in 0..self.hosts.len() {
                let datagram = Rc::clone(&datagram);
                self.queue.push(at, ScheduledEvent::Arrive { host, datagram });
                self.coverage.count_one(CoveragePoint::Replays);
            }
        }
    }

    /// Sends `count` invalid datagrams to random hosts. Each is random bytes, or a real datagram
    /// that has been damaged.
    pub fn garbage(&mut self, count: u64) {
        for _ in 0..count {
            let to = self.draw_host();
            let mut bytes = match self.recorder.recorded.last() {
                Some(datagram) if self.prng.chance(ONE_IN_TWO) => datagram.bytes.clone(),
                _ => (0..self.prng.below(GARBAGE_LENGTH_LIMIT)).map(|_| self.draw_byte()).collect(),
            };
            if let Ok(at) = usize::try_from(self.prng.below(bytes.len() as u64)) {
                // At least one bit changes, so the datagram is never valid.
                let flipped_bits = self.draw_byte() | 1;
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= flipped_bits;
                }
                if self.prng.chance(ONE_IN_FIVE) {
                    bytes.truncate(at);
                }
            }
            let from = address(self.draw_host());
            let multicast = self.prng.chance(ONE_IN_TWO);
            self.inject(to, from, multicast, bytes);
            self.coverage.count_one(CoveragePoint::Garbage);
        }
    }

    /// Lets a forged datagram, which no host has sent, reach a host now.
    pub fn inject(
        &mut self,
        to: usize,
        from: core::net::SocketAddr,
        multicast: bool,
        bytes: Vec<u8>,
    ) {
        let datagram = Rc::new(Datagram {
            host: None,
            sent_at: self.now,
            link: 0,
            from,
            lane: Lane::Control,
            multicast,
            from_control_port: false,
            bytes,
            content: DatagramContent::default(),
            reached: Cell::new(0),
        });
        self.queue.push(self.now, ScheduledEvent::Arrive { host: to, datagram });
    }

    /// Draws a random host.
    pub fn draw_host(&mut self) -> usize {
        usize::try_from(self.prng.below(self.hosts.len() as u64)).unwrap_or(0)
    }

    fn draw_byte(&mut self) -> u8 {
        u8::try_from(self.prng.below(256)).unwrap_or(0)
    }

    /// Arms a fault that waits for a frame.
    pub fn arm(&mut self, point: TriggerPoint, fault: TriggeredFault, times: u8) {
        self.triggers.arm(point, fault, times);
    }
}

/// Records that a host now has evidence that the sender of a datagram is alive, and so are the
/// nodes whose frames it relays.
fn note_evidence(host: &mut crate::host::Host, content: &DatagramContent, local: Instant) {
    let authors =
        content.sender.iter().map(|sender| sender.node).chain(content.relayed.iter().copied());
    for node in authors {
        host.last_evidence.insert(node, local);
    }
}
