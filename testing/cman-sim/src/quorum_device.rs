//! A quorum device that votes for one part of the cluster at a time, as `corosync-qnetd` does
//!
//!
//! Its server reaches hosts also while the network between them is cut. It may vote for any ring,
//! change its decision at any time, and waits for no node to give up an earlier vote. A program
//! that loses the server repeats its last answer until it notices that. In half of the runs the
//! programs date their votes, and then they may take any time to notice it.

use cman_node::Command;
use cman_types::{Instant, NodeId, Prng, ViewId};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    world::World,
};

/// Its `quorum_dev_poll`.
pub const PERIOD: Duration = Duration::from_millis(500);

/// How long `corosync-qdevice` needs at most to notice that it has lost its server.
const NOTICED_WITHIN: Duration = Duration::from_millis(800);

/// The server, and the programs on all nodes.
#[derive(Debug)]
pub struct QuorumDevice {
    prng: Prng,
    chosen: Option<ViewId>,
    decides_at: Real,
    programs: BTreeMap<NodeId, Program>,
    /// Whether it answers only when all programs that it reaches report one ring. The real server
    /// does so if nodes have crashed in a quiet network.
    pub is_patient: bool,
    /// Whether the programs report when the server confirmed a vote.
    pub is_dated: bool,
}

/// The program of the device on one node.
#[derive(Debug)]
struct Program {
    /// The ring that its node reported last: it may still be a ballot.
    ring: ViewId,
    /// The answer of the server for that ring.
    answer: Option<bool>,
    /// When it last reached the server, by the clock of its host.
    confirmed_at: Instant,
    /// If it has lost the server: when it notices that, and when it is connected again.
    lost: Option<(Real, Real)>,
}

impl QuorumDevice {
    /// A device that has not voted yet. Each program takes its votes from the file of its host.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let (prng, programs) = (Prng::new(seed ^ 0x6465_7669_6365), BTreeMap::new());
        let is_dated = Prng::new(seed ^ 0x0064_6174_6564).below(2) == 0;
        Self { prng, chosen: None, decides_at: 0, programs, is_patient: false, is_dated }
    }

    /// A node reports its ring, or the one that a ballot would begin.
    pub fn report(&mut self, node: NodeId, ring: ViewId) {
        let started = Program { ring, answer: None, confirmed_at: Instant::ZERO, lost: None };
        let program = self.programs.entry(node).or_insert(started);
        if program.ring != ring {
            (program.ring, program.answer) = (ring, None);
        }
    }

    /// A node has ended.
    pub fn forget(&mut self, node: NodeId) {
        self.programs.remove(&node);
    }

    /// The program of a node loses the server. It notices that at one time, and is back at another.
    pub fn disconnect(&mut self, node: NodeId, noticed_at: Real, back_at: Real) {
        if let Some(program) = self.programs.get_mut(&node) {
            program.lost.get_or_insert((noticed_at, back_at));
        }
    }

    /// One program in four loses the server, for up to a few tokens.
    pub fn disconnect_some(&mut self, now: Real, token: Duration) {
        let noticed_within = if self.is_dated { PERIOD * 6 + token * 2 } else { NOTICED_WITHIN };
        for node in self.programs.keys().copied().collect::<Vec<_>>() {
            if self.prng.below(4) == 0 {
                let noticed_at = now + self.prng.below(nanos(noticed_within));
                let back_at = noticed_at + self.prng.below(nanos(token * 3));
                self.disconnect(node, noticed_at, back_at);
            }
        }
    }

    /// All programs reach the server.
    pub fn heal(&mut self) {
        self.programs.values_mut().for_each(|program| program.lost = None);
    }

    /// The server chooses among the rings of the programs that it reaches. Most decisions last long
    /// enough for the vote to count.
    fn decide(&mut self, now: Real, token: Duration) {
        let connected = self.programs.values().filter(|program| program.lost.is_none());
        let rings: BTreeSet<ViewId> = connected.map(|program| program.ring).collect();
        if self.is_patient {
            self.chosen = rings.first().copied().filter(|_| rings.len() == 1);
        } else if now >= self.decides_at || self.chosen.is_none_or(|ring| !rings.contains(&ring)) {
            let at = self.prng.below(rings.len().max(1) as u64);
            self.chosen = rings.into_iter().nth(usize::try_from(at).unwrap_or(0));
            self.decides_at = now + self.prng.below(nanos(PERIOD * 2 + token) * 3);
        }
    }

    /// The poll that the program of a node sends now, which is `local` on its clock. It sends none
    /// while it waits for the server.
    fn next_poll(&mut self, now: Real, local: Instant, node: NodeId) -> Option<Command> {
        let program = self.programs.get_mut(&node)?;
        if program.lost.is_none() {
            program.confirmed_at = local;
        }
        match program.lost {
            None if self.chosen.is_none() => {}
            None => program.answer = Some(self.chosen == Some(program.ring)),
            Some((noticed_at, _)) if now < noticed_at => {}
            Some((_, back_at)) => {
                program.answer = Some(false);
                program.lost.take_if(|_| now >= back_at);
            }
        }
        let Program { ring, confirmed_at, .. } = *program;
        Some(match program.answer? {
            true if self.is_dated => Command::DevicePollDated { ring, confirmed_at },
            available => Command::DevicePoll { available, ring: Some(ring) },
        })
    }
}

/// The program of the device on this host polls it.
pub fn poll(world: &mut World, index: usize) {
    let host = &world.hosts[index];
    let Some(device) = &mut world.quorum_device else { return };
    device.decide(world.now, host.cluster.token);
    let Some(poll) = device.next_poll(world.now, host.clock.local(world.now), host.node) else {
        return;
    };
    let available = !matches!(poll, Command::DevicePoll { available: false, .. });
    let register =
        Command::DeviceRegister { name: b"disk".to_vec(), votes: host.cluster.device_votes };
    // A stalled node answers nothing.
    _ = world.command(index, register);
    if world.command(index, poll).is_ok() && available {
        world.coverage.count_one(CoveragePoint::DeviceVotes);
    }
}

/// Whether the program repeats this command all the time. The log shows only its effects.
#[must_use]
pub const fn is_periodic(command: &Command) -> bool {
    matches!(
        command,
        Command::DeviceRegister { .. }
            | Command::DevicePoll { .. }
            | Command::DevicePollDated { .. }
            | Command::WitnessVote { .. }
    )
}
