//! Simulates a quorum device like `corosync-qnetd`: an external server that votes for one part of
//! the cluster at a time.
//!
//! The server votes for a *ring*, which is a series of consecutive views with the same members. On
//! each node, a program asks the server, and regularly passes the answer to its daemon in a *poll*.
//!
//! The simulated device is as unhelpful as the rules allow. The server reaches the hosts even while
//! the network between them is cut. It may vote for any ring and change its decision at any time,
//! without waiting for a node to give up an earlier vote. A program that loses its connection
//! repeats its last answer until it notices the loss. In half of the runs, the polls are *dated*:
//! they say when the server last confirmed the vote. The programs may then take much longer to
//! notice.

use cman_node::Command;
use cman_types::{Instant, NodeId, Prng, ViewId};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    world::World,
};

/// The interval of the polls, which `cluster.conf` calls `quorum_dev_poll`.
pub const PERIOD: Duration = Duration::from_millis(500);

/// How long `corosync-qdevice` needs at most to notice that it has lost its server.
const NOTICED_WITHIN: Duration = Duration::from_millis(800);

/// The server, and the programs on all nodes.
#[derive(Debug)]
pub struct QuorumDevice {
    prng: Prng,
    /// The ring for which the server votes.
    chosen: Option<ViewId>,
    /// When the server next chooses a ring.
    decides_at: Real,
    programs: BTreeMap<NodeId, Program>,
    /// Whether the server answers only once all connected programs report the same ring. The real
    /// server behaves like this if nodes have crashed in an otherwise healthy network.
    pub is_patient: bool,
    /// Whether the programs report when the server confirmed a vote.
    pub is_dated: bool,
}

/// The program of the device on one node.
#[derive(Debug)]
struct Program {
    /// The ring that its node reported last. It may be that of a view that is only proposed.
    ring: ViewId,
    /// Whether the server votes for that ring, or `None` if it has not answered yet.
    answer: Option<bool>,
    /// When it last reached the server, by the clock of its host.
    confirmed_at: Instant,
    /// If it has lost the server: when it notices that, and when it is connected again.
    lost: Option<(Real, Real)>,
}

impl QuorumDevice {
    /// A device that has not voted yet.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        // The constants spell "device" and "dated", and give each generator its own sequence.
        let prng = Prng::new(seed ^ 0x6465_7669_6365);
        let is_dated = Prng::new(seed ^ 0x0064_6174_6564).below(2) == 0;
        Self {
            prng,
            chosen: None,
            decides_at: 0,
            programs: BTreeMap::new(),
            is_patient: false,
            is_dated,
        }
    }

    /// A node tells its program of its current ring, or of the ring that a proposed view would
    /// begin.
    pub fn report(&mut self, node: NodeId, ring: ViewId) {
        let started = Program { ring, answer: None, confirmed_at: Instant::ZERO, lost: None };
        let program = self.programs.entry(node).or_insert(started);
        if program.ring != ring {
            program.ring = ring;
            program.answer = None;
        }
    }

    /// Ends the program of a node that has stopped.
    pub fn forget(&mut self, node: NodeId) {
        self.programs.remove(&node);
    }

    /// Cuts the program of a node off from the server, unless it is cut off already.
    pub fn disconnect(&mut self, node: NodeId, noticed_at: Real, back_at: Real) {
        if let Some(program) = self.programs.get_mut(&node) {
            program.lost.get_or_insert((noticed_at, back_at));
        }
    }

    /// Cuts about a quarter of the programs off from the server, for up to a few token timeouts.
    /// `token` is that timeout, after which a silent member counts as dead.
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
        for program in self.programs.values_mut() {
            program.lost = None;
        }
    }

    /// The server chooses among the rings of the programs that it reaches. Unless it is patient, it
    /// chooses at random, and again when its ring is gone or after a random time. That time is
    /// mostly long enough for the vote to count.
    fn decide(&mut self, now: Real, token: Duration) {
        let connected = self.programs.values().filter(|program| program.lost.is_none());
        let rings: BTreeSet<ViewId> = connected.map(|program| program.ring).collect();
        if self.is_patient {
            self.chosen = if rings.len() == 1 { rings.first().copied() } else { None };
        } else if now >= self.decides_at || self.chosen.is_none_or(|ring| !rings.contains(&ring)) {
            let index = self.prng.index(rings.len());
            self.chosen = rings.into_iter().nth(index);
            self.decides_at = now + self.prng.below(nanos(PERIOD * 2 + token) * 3);
        }
    }

    /// The poll that the program of a node sends now. `local` is the time on its host's clock. The
    /// program sends no poll until it has an answer for its ring.
    fn next_poll(&mut self, now: Real, local: Instant, node: NodeId) -> Option<Command> {
        let program = self.programs.get_mut(&node)?;
        if program.lost.is_none() {
            program.confirmed_at = local;
        }

        match program.lost {
            // The server has not decided yet.
            None if self.chosen.is_none() => {}
            None => program.answer = Some(self.chosen == Some(program.ring)),
            // The program has not noticed the loss yet, and repeats its last answer.
            Some((noticed_at, _)) if now < noticed_at => {}
            // It has noticed the loss, and reports no vote until it is connected again.
            Some((_, back_at)) => {
                program.answer = Some(false);
                if now >= back_at {
                    program.lost = None;
                }
            }
        }

        let Program { ring, confirmed_at, .. } = *program;
        Some(match program.answer? {
            true if self.is_dated => Command::DevicePollDated { ring, confirmed_at },
            available => Command::DevicePoll { available, ring: Some(ring) },
        })
    }
}

/// Lets the program on a host register the device with its daemon, and send its next poll.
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
    // This fails only while the node is stalled, and is repeated with the next poll.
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
