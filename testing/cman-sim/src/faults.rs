//! The kinds of faults, and how a fault of each kind is drawn and injected.

use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::time::Duration;

use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    coverage::CoveragePoint,
    disk::{DiskMode, USUAL_LATENCY},
    host::Host,
    network::Quality,
    triggers::{TriggerPoint, TriggeredFault},
    world::{World, action::Action},
};

macro_rules! kinds {
    ($($kind:ident, $name:literal, $text:literal;)+) => {
        /// A kind of fault.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum FaultKind {
            $(#[doc = $text] $kind,)+
        }

        impl FaultKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// Its name on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),+ }
            }

            /// A description for people.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self { $(Self::$kind => $text),+ }
            }
        }
    };
}

kinds! {
    Crash, "crash", "a node crashes and comes back, soon or late, with its state or without";
    Daemon, "daemon", "a daemon is killed, its machine reports it, and it comes back";
    CrashTogether, "crash-together", "the coordinator crashes together with other nodes";
    CrashHalf, "crash-half", "half of the cluster crashes at once";
    Lonely, "lonely", "a node restarts alone, its wall clock stepped back";
    Stall, "stall", "a node processes nothing for a while";
    OneWay, "one-way", "one direction of a path is cut";
    TwoWay, "two-way", "both directions of a path are cut";
    Node, "node", "a node receives nothing, its datagrams arrive nowhere, or both";
    Partition, "partition", "the cluster falls into parts";
    Loss, "loss", "datagrams are lost";
    Duplicate, "duplicate", "datagrams arrive twice";
    Late, "late", "datagrams are late and overtaken";
    Size, "size", "large datagrams are lost on the way to a node, from it, or both";
    DataPort, "data-port", "a firewall blocks the data port of a node";
    Multicast, "multicast", "multicast is blocked while unicast works";
    Disk, "disk", "a disk is slow, fails or hangs";
    Leave, "leave", "a node leaves cleanly";
    Remove, "remove", "a node leaves and gives up its votes";
    Kill, "kill", "an administrator kills a node";
    Votes, "votes", "an administrator changes the votes of a node";
    Expected, "expected", "an administrator changes what is expected";
    Proposer, "proposer", "a proposer is hit by a fault during a view change";
    TwiceInARow, "twice", "a proposer is hit by a fault, and the next one as well";
    Replay, "replay", "old datagrams are replayed";
    Garbage, "garbage", "datagrams of garbage";
    Drift, "drift", "a clock changes its rate";
}

impl FaultKind {
    /// Whether it changes votes. Few runs draw such a kind, because fewer checks apply afterwards.
    #[must_use]
    pub const fn is_of_votes(self) -> bool {
        matches!(self, Self::Votes | Self::Expected)
    }

    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }
}

/// Draws and does faults.
#[derive(Debug)]
pub struct Faults {
    prng: Prng,
    token: Duration,
}

impl Faults {
    /// Faults whose durations scale with the token.
    #[must_use]
    pub fn new(seed: u64, token: Duration) -> Self {
        Self { prng: Prng::new(seed), token }
    }

    /// Between `from` and `to` hundredths of the token.
    fn span(&mut self, from: u64, to: u64) -> Duration {
        let hundredths = from + self.prng.below(to - from);
        let fine = self.prng.below(nanos(self.token) / 100);
        Duration::from_nanos(nanos(self.token) / 100 * hundredths + fine)
    }

    /// One in `of`.
    fn one_in(&mut self, of: u64) -> bool {
        self.prng.below(of) == 0
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        let at = usize::try_from(self.prng.below(from.len() as u64)).ok()?;
        from.get(at).copied()
    }

    /// A living node: the coordinator of the largest view, the next in line, or any.
    fn victim(&mut self, world: &World) -> Option<usize> {
        match self.prng.below(10) {
            0..=3 => coordinator(world).or_else(|| self.pick(&world.living())),
            4..=5 => deputy(world).or_else(|| self.pick(&world.living())),
            _ => self.pick(&world.living()),
        }
    }

    fn any_two(&mut self, world: &World) -> Option<(usize, usize)> {
        let all: Vec<usize> = (0..world.hosts.len()).collect();
        let first = self.victim(world)?;
        let others: Vec<usize> = all.into_iter().filter(|&host| host != first).collect();
        let second = self.pick(&others)?;
        Some(if self.one_in(2) { (first, second) } else { (second, first) })
    }

    /// Injects one fault of the kind. Returns false if no host qualifies.
    pub fn inject(&mut self, world: &mut World, kind: FaultKind) -> bool {
        self.try_inject(world, kind).is_some()
    }

    fn try_inject(&mut self, world: &mut World, kind: FaultKind) -> Option<()> {
        match kind {
            FaultKind::Crash => {
                let victim = self.victim(world)?;
                world.crash(victim);
                self.restart_later(world, victim);
            }
            FaultKind::Daemon => self.kill_daemons(world)?,
            FaultKind::CrashTogether => self.crash_together(world)?,
            FaultKind::CrashHalf => self.crash_half(world)?,
            FaultKind::Lonely => self.restart_alone(world)?,
            FaultKind::Stall => {
                let victim = self.victim(world)?;
                let span = self.span(20, 400);
                world.stall(victim, span);
            }
            FaultKind::OneWay => {
                let path = self.any_two(world)?;
                let span = self.span(20, 600);
                world.cut_for(span, vec![path]);
            }
            FaultKind::TwoWay => {
                let (a, b) = self.any_two(world)?;
                let span = self.span(20, 600);
                world.cut_for(span, vec![(a, b), (b, a)]);
            }
            FaultKind::Node => {
                let victim = self.victim(world)?;
                let (out, into) = self.pick(&[(true, false), (false, true), (true, true)])?;
                let paths = world.paths_of(victim, out, into);
                let span = self.span(20, 500);
                world.cut_for(span, paths);
            }
            FaultKind::Partition => self.partition(world),
            FaultKind::Size => self.limit_size(world)?,
            FaultKind::DataPort => {
                let (victim, span) = (self.victim(world)?, self.span(50, 1500));
                world.close_data_port_for(span, victim);
            }
            FaultKind::Loss => self.loss(world)?,
            FaultKind::Duplicate | FaultKind::Late | FaultKind::Multicast => {
                self.disturb(world, kind)?
            }
            FaultKind::Disk => self.disk(world)?,
            FaultKind::Leave | FaultKind::Remove => {
                let victim = self.victim(world)?;
                world.command(victim, Command::Leave { remove: kind == FaultKind::Remove }).ok()?;
                let after = self.span(100, 1000);
                world.later(after, Action::Start(victim));
            }
            FaultKind::Kill => self.kill(world)?,
            FaultKind::Votes | FaultKind::Expected => self.change_votes(world, kind)?,
            FaultKind::Proposer => self.proposer(world, 1)?,
            FaultKind::TwiceInARow => self.proposer(world, 2)?,
            FaultKind::Replay => {
                let count = 5 + self.prng.below(60);
                world.replay(count);
            }
            FaultKind::Garbage => {
                let count = 5 + self.prng.below(60);
                world.garbage(count);
            }
            FaultKind::Drift => {
                let victim = self.victim(world)?;
                let rate = PERFECT - ERROR_MAX + self.prng.below(2 * ERROR_MAX);
                world.apply(Action::Rate(victim, rate));
            }
        }
        world.coverage.count_one(CoveragePoint::Faults);
        Some(())
    }

    fn limit_size(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let (out, into) = self.pick(&[(true, false), (false, true), (true, true)])?;
        let limit = 400 + usize::try_from(self.prng.below(1000)).unwrap_or(0);
        let paths = world.paths_of(victim, out, into);
        let span = self.span(50, 1500);
        world.limit_size_for(span, paths, limit);
        Some(())
    }

    /// Changes the quality of the network, or blocks multicast.
    fn disturb(&mut self, world: &mut World, kind: FaultKind) -> Option<()> {
        let base = world.options.quality;
        match kind {
            FaultKind::Duplicate => {
                let duplicate = 50_000 + self.prng.below(250_000);
                self.change_network(world, Quality { duplicate, ..base });
            }
            FaultKind::Late => {
                let late = 20_000 + self.prng.below(60_000);
                let late_max = self.token * 6 / 10;
                let jitter = Duration::from_micros(self.prng.below(40_000));
                self.change_network(world, Quality { late, late_max, jitter, ..base });
            }
            _ => {
                let one = self.victim(world)?;
                let all: Vec<usize> = (0..world.hosts.len()).collect();
                let span = self.span(50, 800);
                world.cut_multicast_for(span, if self.one_in(2) { all } else { vec![one] });
            }
        }
        Some(())
    }

    /// A dead node will start again; until then its disk and wall clock may suffer.
    fn restart_later(&mut self, world: &mut World, dead: usize) {
        let host = &mut world.hosts[dead];
        match self.prng.below(8) {
            // Without an agreed configuration, a node could not tell that it has lost something.
            0 if host.config_agreed && self.one_in(2) => host.disk.lose(),
            0 => host.disk.damage(),
            // The guarantees exclude an older copy of a changed vote state.
            _ if world.votes.may_differ(&host.cluster) => {}
            1 => host.disk.roll_back(1 + usize::try_from(self.prng.below(12)).unwrap_or(0)),
            2 => host.disk.roll_back(1),
            _ => {}
        }
        match self.prng.below(8) {
            0 => host.wall_behind_ms += 1 + self.prng.below(3_600_000),
            1 => host.wall_behind_ms = 0,
            _ => {}
        }
        let after = match self.prng.below(4) {
            0 => {
                world.coverage.count_one(CoveragePoint::FastRestarts);
                self.span(0, 8)
            }
            1 | 2 => self.span(8, 200),
            _ => self.span(200, 600),
        };
        world.later(after, Action::Start(dead));
    }

    /// Often two in a row: the second one during the view change.
    fn kill_daemons(&mut self, world: &mut World) -> Option<()> {
        for _ in 0..=self.prng.below(2) {
            let victim = self.victim(world)?;
            world.kill_daemon(victim);
            self.restart_later(world, victim);
        }
        Some(())
    }

    fn crash_together(&mut self, world: &mut World) -> Option<()> {
        let first = coordinator(world)?;
        let mut others: Vec<usize> = world.living();
        others.retain(|&host| host != first);
        let second = if self.one_in(2) { deputy(world)? } else { self.pick(&others)? };
        let victims = [first, second];
        world.crash_together(&victims);
        victims.into_iter().for_each(|dead| self.restart_later(world, dead));
        Some(())
    }

    fn crash_half(&mut self, world: &mut World) -> Option<()> {
        let mut living = world.living();
        let mut victims = Vec::new();
        while victims.len() < living.len() {
            let victim = self.pick(&living)?;
            living.retain(|&host| host != victim);
            victims.push(victim);
        }
        world.crash_together(&victims);
        victims.into_iter().for_each(|dead| self.restart_later(world, dead));
        Some(())
    }

    /// Epochs must grow even for a node that reaches no other node and whose wall clock is behind.
    fn restart_alone(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let span = self.span(300, 500);
        let paths = world.paths_of(victim, true, true);
        world.cut_for(span, paths);
        world.crash(victim);
        world.hosts[victim].forget_promises();
        world.hosts[victim].wall_behind_ms += 3_600_000 + self.prng.below(3_600_000);
        let after = self.span(5, 60);
        world.later(after, Action::Start(victim));
        Some(())
    }

    fn partition(&mut self, world: &mut World) {
        let hosts = world.hosts.len();
        let parts = if self.one_in(4) { 3 } else { 2 };
        let sides: Vec<usize> =
            (0..hosts).map(|_| usize::try_from(self.prng.below(parts)).unwrap_or(0)).collect();
        let mut paths = world.paths_between(&sides);
        match self.prng.below(6) {
            // One way only: the second side receives from the first, but not the reverse.
            0 => paths.retain(|&(from, to)| sides.get(from) < sides.get(to)),
            // One host still reaches both sides.
            1 => {
                let bridge = world.draw_host();
                paths.retain(|&(from, to)| from != bridge && to != bridge);
            }
            // Not quite everything is cut.
            2 => paths.retain(|_| !self.one_in(4)),
            _ => {}
        }
        world.coverage.count_one(CoveragePoint::Partitions);
        let span = self.span(50, 600);
        world.cut_for(span, paths);
    }

    fn loss(&mut self, world: &mut World) -> Option<()> {
        let per_million = 50_000 + self.prng.below(350_000);
        if self.one_in(2) {
            let base = world.options.quality;
            self.change_network(world, Quality { loss: per_million, ..base });
        } else {
            let victim = self.victim(world)?;
            let paths = world.paths_of(victim, self.one_in(2), true);
            let span = self.span(50, 800);
            world.lose_for(span, paths, u32::try_from(per_million).unwrap_or(0));
        }
        Some(())
    }

    /// The whole network changes for a time.
    fn change_network(&mut self, world: &mut World, quality: Quality) {
        world.log_world(&format!("network: {quality:?}"));
        let span = self.span(50, 800);
        world.apply(Action::Quality(quality));
        world.later(span, Action::Quality(world.options.quality));
    }

    fn disk(&mut self, world: &mut World) -> Option<()> {
        if world.votes.may_differ(&world.cluster()) {
            return None; // The guarantees exclude nodes that lose their vote state (decision 16).
        }
        let victim = self.victim(world)?;
        let slow = self.span(50, 1500);
        let mode = self.pick(&[DiskMode::Works(slow), DiskMode::Fails, DiskMode::Hangs])?;
        let span = self.span(100, 1000);
        world.trouble_disk(span, victim, mode);
        Some(())
    }

    fn kill(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let node = world.hosts[victim].node;
        let mut others = world.living();
        others.retain(|&host| host != victim);
        let by = self.pick(&others)?;
        world.command(by, Command::Kill { node, because: String::new() }).ok()?;
        let after = self.span(300, 800);
        world.later(after, Action::Start(victim));
        Some(())
    }

    /// Requires quorum, and one change at a time, so that the request matches the current vote
    /// rules. Without quorum, lower expected votes would declare that the other nodes are off.
    fn change_votes(&mut self, world: &mut World, kind: FaultKind) -> Option<()> {
        let mut acting = world.living();
        acting.retain(|&host| world.hosts[host].claims_quorum(world.now));
        let by = self.pick(&acting)?;
        let cluster = world.cluster();
        let write_failed = |host: &Host| host.disk.mode() != DiskMode::Works(USUAL_LATENCY);
        if !world.changing_votes.is_empty() || world.hosts.iter().any(write_failed) {
            return None;
        }
        let small = |votes: u64| u32::try_from(votes).unwrap_or(0);
        let change = if kind == FaultKind::Votes {
            let &(node, votes) = cluster.votes.get(self.pick(&acting)?)?;
            let more = 1 + small(self.prng.below(u64::from(cluster.expected_votes())));
            let votes = if self.one_in(3) { votes.max(1) } else { votes + more };
            VoteChange::Votes { node, votes }
        } else {
            let more = small(self.prng.below(3));
            // A schedule may have given a node more votes.
            let host = &world.hosts[by];
            let status = host.running.as_ref()?.node.status(host.clock.local(world.now));
            let of_nodes: u32 = status.nodes.iter().map(|node| node.votes).sum();
            let of_members = status.votes.max(1);
            let lowers = self.one_in(2) && cluster.device_votes == 0;
            let votes = if lowers { of_members } else { cluster.expected_votes().max(of_nodes) };
            VoteChange::Expected { votes: votes + more }
        };
        world.command(by, Command::ChangeVotes { ticket: 1, change }).ok()
    }

    /// Arms a trigger, and makes a view change happen.
    fn proposer(&mut self, world: &mut World, times: u8) -> Option<()> {
        let point = self.pick(TriggerPoint::ALL.as_slice())?;
        let span = self.span(20, 400);
        let back_after = if self.one_in(4) { None } else { Some(self.span(4, 500)) };
        let fault = self.pick(&[
            TriggeredFault::Crash { back_after },
            TriggeredFault::Crash { back_after },
            TriggeredFault::Stall(span),
            TriggeredFault::CutOff(span),
            TriggeredFault::Mute(span),
            TriggeredFault::Deafen(span),
        ])?;
        world.arm(point, fault, times);
        let kind = self.pick(&[
            FaultKind::Crash,
            FaultKind::Crash,
            FaultKind::Leave,
            FaultKind::Partition,
        ])?;
        self.try_inject(world, kind)
    }
}

/// The coordinator of the largest installed view, if it runs.
#[must_use]
pub fn coordinator(world: &World) -> Option<usize> {
    let living = world.living().into_iter().filter(|&host| world.hosts[host].coordinates());
    living.max_by_key(|&host| world.hosts[host].view().map_or(0, |view| view.members.len()))
}

/// The living node with the lowest id besides the coordinator: next in line among equals.
#[must_use]
pub fn deputy(world: &World) -> Option<usize> {
    let first = coordinator(world)?;
    world.living().into_iter().find(|&host| host != first)
}
