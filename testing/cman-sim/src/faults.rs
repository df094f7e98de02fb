//! The faults of a random run: their kinds, and how a fault of each kind is drawn and injected.
//!
//! Most faults are temporary: injecting one also schedules its end. Victims are often the
//! *coordinator*, which proposed the current view, or its *deputy*, which would take over from it,
//! because their faults are the hardest for the protocol. Durations are drawn in percent of the
//! *token timeout*, after which a silent node counts as dead.

use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::{ops::Range, time::Duration};

use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    coverage::CoveragePoint,
    disk::{DiskMode, USUAL_LATENCY},
    host::Host,
    network::Quality,
    triggers::{TriggerPoint, TriggeredFault},
    world::{
        World,
        action::{Action, Paths},
    },
};

const HOUR_MS: u64 = 3_600_000;

macro_rules! fault_kinds {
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

fault_kinds! {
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
    /// Whether this fault changes votes. Few runs draw such a kind, because the simulator then no
    /// longer knows the votes for sure, and fewer checks apply.
    #[must_use]
    pub const fn changes_votes(self) -> bool {
        matches!(self, Self::Votes | Self::Expected)
    }

    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }
}

/// Draws random faults, and injects them into a world.
#[derive(Debug)]
pub struct Faults {
    prng: Prng,
    token: Duration,
}

impl Faults {
    /// The durations of all faults will be proportional to `token`, the time in which a dead node
    /// is detected.
    #[must_use]
    pub fn new(seed: u64, token: Duration) -> Self {
        Self { prng: Prng::new(seed), token }
    }

    /// Draws a duration from a range that is given in percent of the token timeout.
    fn percent_of_token(&mut self, range: Range<u64>) -> Duration {
        let one_percent = nanos(self.token) / 100;
        let percent = range.start + self.prng.below(range.end - range.start);
        let fraction = self.prng.below(one_percent);
        Duration::from_nanos(one_percent * percent + fraction)
    }

    /// Returns true with a probability of 1 in `n`.
    fn one_in(&mut self, n: u64) -> bool {
        self.prng.below(n) == 0
    }

    /// Draws a host with a running node: in 40 % of the cases the coordinator, in 20 % its deputy,
    /// and otherwise any.
    fn victim(&mut self, world: &World) -> Option<usize> {
        match self.prng.below(10) {
            0..=3 => coordinator(world).or_else(|| self.prng.choose(&world.running_hosts())),
            4..=5 => deputy(world).or_else(|| self.prng.choose(&world.running_hosts())),
            _ => self.prng.choose(&world.running_hosts()),
        }
    }

    /// Draws a network path (sender, receiver) between a victim and any other host.
    fn draw_path(&mut self, world: &World) -> Option<(usize, usize)> {
        let all: Vec<usize> = (0..world.hosts.len()).collect();
        let first = self.victim(world)?;
        let others: Vec<usize> = all.into_iter().filter(|&host| host != first).collect();
        let second = self.prng.choose(&others)?;
        Some(if self.one_in(2) { (first, second) } else { (second, first) })
    }

    /// Draws the paths from a host, those to it, or both.
    fn draw_paths_of(&mut self, world: &World, host: usize) -> Option<Paths> {
        let (outgoing, incoming) =
            self.prng.choose(&[(true, false), (false, true), (true, true)])?;
        Some(world.paths_of(host, outgoing, incoming))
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
                let duration = self.percent_of_token(20..400);
                world.stall(victim, duration);
            }
            FaultKind::OneWay => {
                let path = self.draw_path(world)?;
                let duration = self.percent_of_token(20..600);
                world.cut_for(duration, vec![path]);
            }
            FaultKind::TwoWay => {
                let (a, b) = self.draw_path(world)?;
                let duration = self.percent_of_token(20..600);
                world.cut_for(duration, vec![(a, b), (b, a)]);
            }
            FaultKind::Node => {
                let victim = self.victim(world)?;
                let paths = self.draw_paths_of(world, victim)?;
                let duration = self.percent_of_token(20..500);
                world.cut_for(duration, paths);
            }
            FaultKind::Partition => self.partition(world),
            FaultKind::Size => self.limit_size(world)?,
            FaultKind::DataPort => {
                let victim = self.victim(world)?;
                let duration = self.percent_of_token(50..1500);
                world.close_data_port_for(duration, victim);
            }
            FaultKind::Loss => self.lose_datagrams(world)?,
            FaultKind::Duplicate => self.duplicate_datagrams(world),
            FaultKind::Late => self.delay_datagrams(world),
            FaultKind::Multicast => self.block_multicast(world)?,
            FaultKind::Disk => self.impair_disk(world)?,
            FaultKind::Leave | FaultKind::Remove => {
                let victim = self.victim(world)?;
                world.command(victim, Command::Leave { remove: kind == FaultKind::Remove }).ok()?;
                let after = self.percent_of_token(100..1000);
                world.later(after, Action::Start(victim));
            }
            FaultKind::Kill => self.kill(world)?,
            FaultKind::Votes | FaultKind::Expected => self.change_votes(world, kind)?,
            FaultKind::Proposer => self.hit_proposer(world, 1)?,
            FaultKind::TwiceInARow => self.hit_proposer(world, 2)?,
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
                // Any rate within the error that the protocol allows.
                let rate = PERFECT - ERROR_MAX + self.prng.below(2 * ERROR_MAX);
                world.apply(Action::Rate(victim, rate));
            }
        }
        world.coverage.count_one(CoveragePoint::Faults);
        Some(())
    }

    /// Simulates a small MTU on the paths of one host. The limit is between 400 bytes and 1400, the
    /// size of the largest datagrams.
    fn limit_size(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let paths = self.draw_paths_of(world, victim)?;
        let max_bytes = 400 + self.prng.index(1000);
        let duration = self.percent_of_token(50..1500);
        world.limit_size_for(duration, paths, max_bytes);
        Some(())
    }

    /// Makes 5 % to 30 % of all datagrams arrive twice.
    fn duplicate_datagrams(&mut self, world: &mut World) {
        let per_million = 50_000 + self.prng.below(250_000);
        self.change_network(world, Quality { duplicate: per_million, ..world.options.quality });
    }

    /// Delays 2 % to 8 % of all datagrams by up to 0.6 token timeouts, and adds jitter to all.
    fn delay_datagrams(&mut self, world: &mut World) {
        let per_million = 20_000 + self.prng.below(60_000);
        let late_max = self.token * 6 / 10;
        let jitter = Duration::from_micros(self.prng.below(40_000));
        self.change_network(
            world,
            Quality { late: per_million, late_max, jitter, ..world.options.quality },
        );
    }

    /// Blocks incoming multicast for a while, on one host or on all.
    fn block_multicast(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let duration = self.percent_of_token(50..800);
        let hosts = if self.one_in(2) { (0..world.hosts.len()).collect() } else { vec![victim] };
        world.cut_multicast_for(duration, hosts);
        Some(())
    }

    /// Schedules the restart of a dead node. Before that, its stored state may be lost, damaged or
    /// rolled back, and its wall clock may be stepped.
    fn restart_later(&mut self, world: &mut World, dead: usize) {
        let host = &mut world.hosts[dead];
        match self.prng.below(8) {
            // A node notices that its state is missing only if a cluster has agreed on its
            // configuration. Otherwise it would take itself for a new node. In that case the file
            // is damaged instead, which every node notices.
            0 if host.config_agreed && self.one_in(2) => host.disk.lose(),
            0 => host.disk.damage(),
            // Once votes have changed, an out-of-date copy of the state can cause a split brain.
            // So the state is then not rolled back. Users are warned of that in
            // `docs/manual/backup.md`, "Back up".
            _ if world.votes.may_differ(&host.cluster) => {}
            1 => host.disk.roll_back(1 + self.prng.index(12)),
            2 => host.disk.roll_back(1),
            _ => {}
        }
        match self.prng.below(8) {
            0 => host.wall_behind_ms += 1 + self.prng.below(HOUR_MS),
            1 => host.wall_behind_ms = 0,
            _ => {}
        }

        let after = match self.prng.below(4) {
            // Faster than a heartbeat, which is sent every twelfth of the token timeout.
            0 => {
                world.coverage.count_one(CoveragePoint::FastRestarts);
                self.percent_of_token(0..8)
            }
            1 | 2 => self.percent_of_token(8..200),
            _ => self.percent_of_token(200..600),
        };
        world.later(after, Action::Start(dead));
    }

    /// Kills one daemon, or two in a row, so that the second dies during the view change.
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
        let mut others: Vec<usize> = world.running_hosts();
        others.retain(|&host| host != first);
        let second = if self.one_in(2) { deputy(world)? } else { self.prng.choose(&others)? };
        let victims = [first, second];
        world.crash_together(&victims);
        for dead in victims {
            self.restart_later(world, dead);
        }
        Some(())
    }

    fn crash_half(&mut self, world: &mut World) -> Option<()> {
        let mut living = world.running_hosts();
        let mut victims = Vec::new();

        // Victims move from one list to the other until they are at least half.
        while victims.len() < living.len() {
            let victim = self.prng.choose(&living)?;
            living.retain(|&host| host != victim);
            victims.push(victim);
        }
        world.crash_together(&victims);
        for dead in victims {
            self.restart_later(world, dead);
        }
        Some(())
    }

    /// Reboots a host while it is cut off, with its wall clock one to two hours behind. The epochs
    /// (numbers) of its views must still grow, although neither other nodes nor the clock can tell
    /// it the last one.
    fn restart_alone(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let duration = self.percent_of_token(300..500);
        let outgoing = true;
        let incoming = true;
        let paths = world.paths_of(victim, outgoing, incoming);
        world.cut_for(duration, paths);
        world.crash(victim);

        world.hosts[victim].forget_promises();
        world.hosts[victim].wall_behind_ms += HOUR_MS + self.prng.below(HOUR_MS);
        let after = self.percent_of_token(5..60);
        world.later(after, Action::Start(victim));
        Some(())
    }

    fn partition(&mut self, world: &mut World) {
        let hosts = world.hosts.len();
        let parts = if self.one_in(4) { 3 } else { 2 };
        let sides: Vec<usize> = (0..hosts).map(|_| self.prng.index(parts)).collect();
        let mut paths = world.paths_between(&sides);
        match self.prng.below(6) {
            // One way only: the second side receives from the first, but not the reverse.
            0 => paths.retain(|&(from, to)| sides.get(from) < sides.get(to)),
            // One host still reaches both sides.
            1 => {
                let bridge = world.draw_host();
                paths.retain(|&(from, to)| from != bridge && to != bridge);
            }
            // A quarter of the paths between the sides still works.
            2 => paths.retain(|_| !self.one_in(4)),
            _ => {}
        }

        world.coverage.count_one(CoveragePoint::Partitions);
        let duration = self.percent_of_token(50..600);
        world.cut_for(duration, paths);
    }

    /// Loses 5 % to 40 % of the datagrams, in the whole network or on the paths of one host.
    fn lose_datagrams(&mut self, world: &mut World) -> Option<()> {
        let per_million = 50_000 + self.prng.below(350_000);
        if self.one_in(2) {
            let base = world.options.quality;
            self.change_network(world, Quality { loss: per_million, ..base });
        } else {
            let victim = self.victim(world)?;
            let outgoing = self.one_in(2);
            let incoming = true;
            let paths = world.paths_of(victim, outgoing, incoming);
            let duration = self.percent_of_token(50..800);
            world.lose_for(duration, paths, u32::try_from(per_million).unwrap_or(0));
        }
        Some(())
    }

    /// Changes the quality of the whole network for a while.
    fn change_network(&mut self, world: &mut World, quality: Quality) {
        world.log_world(&format!("network: {quality:?}"));
        let duration = self.percent_of_token(50..800);
        world.apply(Action::Quality(quality));
        world.later(duration, Action::Quality(world.options.quality));
    }

    fn impair_disk(&mut self, world: &mut World) -> Option<()> {
        // A failed write leaves an out-of-date state on the disk. Once votes may have changed, such
        // a state can cause a split brain, and the guarantees do not cover it (decision 16). The
        // manual warns of such a state only where it comes from a backup (`docs/manual/backup.md`,
        // "Back up").
        if world.votes.may_differ(&world.cluster()) {
            return None;
        }
        let victim = self.victim(world)?;
        let slow = self.percent_of_token(50..1500);
        let mode = self.prng.choose(&[DiskMode::Works(slow), DiskMode::Fails, DiskMode::Hangs])?;
        let duration = self.percent_of_token(100..1000);
        world.impair_disk_for(duration, victim, mode);
        Some(())
    }

    fn kill(&mut self, world: &mut World) -> Option<()> {
        let victim = self.victim(world)?;
        let node = world.hosts[victim].node;
        let mut others = world.running_hosts();
        others.retain(|&host| host != victim);
        let by = self.prng.choose(&others)?;
        world.command(by, Command::Kill { node, because: String::new() }).ok()?;
        let after = self.percent_of_token(300..800);
        world.later(after, Action::Start(victim));
        Some(())
    }

    /// Lets an administrator change votes. The command runs on a node with quorum, because without
    /// quorum, lowering the expected votes would declare that the other nodes are off. It runs only
    /// while all disks are healthy and no other change is in progress, so that it matches the
    /// current votes.
    fn change_votes(&mut self, world: &mut World, kind: FaultKind) -> Option<()> {
        let mut quorate_hosts = world.running_hosts();
        quorate_hosts.retain(|&host| world.hosts[host].claims_quorum(world.now));
        let requester = self.prng.choose(&quorate_hosts)?;
        let has_faulty_disk = |host: &Host| host.disk.mode() != DiskMode::Works(USUAL_LATENCY);
        if !world.changing_votes.is_empty() || world.hosts.iter().any(has_faulty_disk) {
            return None;
        }

        let change = if kind == FaultKind::Votes {
            self.draw_votes_of_node(world, &quorate_hosts)?
        } else {
            self.draw_expected_votes(world, requester)?
        };
        world.command(requester, Command::ChangeVotes { ticket: 1, change }).ok()
    }

    /// Gives the node on one of these hosts more votes, or its configured votes back.
    fn draw_votes_of_node(&mut self, world: &World, hosts: &[usize]) -> Option<VoteChange> {
        let cluster = world.cluster();
        let &(node, configured) = cluster.votes.get(self.prng.choose(hosts)?)?;
        let extra = 1 + self.votes_below(cluster.expected_votes());
        let votes = if self.one_in(3) { configured.max(1) } else { configured + extra };
        Some(VoteChange::Votes { node, votes })
    }

    /// Sets the expected votes to those of the members or those of all nodes, plus up to two.
    fn draw_expected_votes(&mut self, world: &World, requester: usize) -> Option<VoteChange> {
        let cluster = world.cluster();
        let extra = self.votes_below(3);

        // The nodes may have more votes than configured, because of an earlier change.
        let host = &world.hosts[requester];
        let status = host.running.as_ref()?.node.status(host.clock.local(world.now));
        let node_votes: u32 = status.nodes.iter().map(|node| node.votes).sum();
        let member_votes = status.votes.max(1);

        let lowers_to_members = self.one_in(2) && cluster.device_votes == 0;
        let votes =
            if lowers_to_members { member_votes } else { cluster.expected_votes().max(node_votes) };
        Some(VoteChange::Expected { votes: votes + extra })
    }

    fn votes_below(&mut self, bound: u32) -> u32 {
        u32::try_from(self.prng.below(bound.into())).unwrap_or(0)
    }

    /// Arms a trigger that hits the next `times` nodes that propose a view, and then injects a
    /// fault that causes a view change. Crashes are listed twice, to make them more likely.
    fn hit_proposer(&mut self, world: &mut World, times: u8) -> Option<()> {
        // The point is the step of the view change at which the fault strikes.
        let point = self.prng.choose(TriggerPoint::ALL.as_slice())?;
        let duration = self.percent_of_token(20..400);
        let back_after = if self.one_in(4) { None } else { Some(self.percent_of_token(4..500)) };
        let fault = self.prng.choose(&[
            TriggeredFault::Crash { back_after },
            TriggeredFault::Crash { back_after },
            TriggeredFault::Stall(duration),
            TriggeredFault::CutOff(duration),
            TriggeredFault::Mute(duration),
            TriggeredFault::Deafen(duration),
        ])?;
        world.arm(point, fault, times);

        let kind = self.prng.choose(&[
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
    let living = world.running_hosts().into_iter().filter(|&host| world.hosts[host].coordinates());
    living.max_by_key(|&host| world.hosts[host].view().map_or(0, |view| view.members.len()))
}

/// The running node with the lowest id besides the coordinator. This approximates the first deputy:
/// the protocol prefers the daemon that has run longest, and uses the id only to break a tie.
#[must_use]
pub fn deputy(world: &World) -> Option<usize> {
    let first = coordinator(world)?;
    world.running_hosts().into_iter().find(|&host| host != first)
}
