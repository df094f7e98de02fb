//! The scenarios: which messages are sent and which faults happen, and what must hold in the end.
//!
//! Each scenario takes a seed. Nodes are identified by their index in `World::nodes`. A *safe*
//! message is one that is delivered only when all members have received it.

use crate::{MS, Net, Node, Random, US, World};
use cman_types::Instant;
use core::time::Duration;

/// No member may store more than the 64 MiB that it keeps for a slow member, and what is in flight.
const HELD_BYTES_MAX: usize = 100 << 20;

/// Each period of random traffic has at most one message that is longer than this.
const HUGE_MESSAGE_BYTES: usize = 512 << 10;

/// How many of 100 messages are sent as safe.
#[derive(Clone, Copy)]
struct SafePercent(u64);

const SOME_SAFE: SafePercent = SafePercent(20);
const NONE_SAFE: SafePercent = SafePercent(0);

impl World {
    fn new(seed: u64, nodes: usize) -> Self {
        let mut random = Random::new(seed);
        // The payload of a tiny, an ordinary and a jumbo frame. A repeated value is more likely.
        let room = random.pick(&[200, 1300, 1300, 8900]);
        Self {
            now: Instant::ZERO,
            random,
            net: Net::new(),
            nodes: (0..nodes).map(|_| Node::new()).collect(),
            views: Vec::new(),
            room,
            held_max: 0,
        }
    }

    fn alive(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|id| self.nodes[*id].stream.is_some()).collect()
    }

    /// Most messages are small, and a few need many frames.
    fn random_size(&mut self, may_be_huge: bool) -> usize {
        match self.random.below(100) {
            0..60 => self.random.below(150),
            60..85 => self.random.below(2000),
            85..99 => self.random.below(20_000),
            _ if may_be_huge => self.random.below(2 << 20),
            _ => self.random.below(100_000),
        }
    }

    /// Lets random nodes send for the time `span`, with pauses of up to `pause_max`.
    fn random_traffic(&mut self, span: Duration, pause_max: Duration, safe: SafePercent) {
        let end = self.now + span;
        let mut has_sent_huge = false;
        while self.now < end {
            self.run_for_up_to(pause_max);

            let alive = self.alive();
            let sender = self.random.pick(&alive);
            let burst = if self.random.percent(10) { 30 } else { 1 };
            for _ in 0..burst {
                let size = self.random_size(!has_sent_huge);
                has_sent_huge |= size > HUGE_MESSAGE_BYTES;
                let is_safe = self.random.percent(safe.0);
                self.send_message(sender, size, is_safe);
            }
        }
    }

    /// Whether the network is empty, and no node has anything left to send or to deliver.
    fn is_idle(&self) -> bool {
        self.net.due() == Instant::FAR && self.nodes.iter().all(|node| self.is_node_idle(node))
    }

    fn is_node_idle(&self, node: &Node) -> bool {
        let Some(stream) = &node.stream else { return true };
        let has_timer = stream.due() != Instant::FAR || node.wake != Instant::FAR;
        if has_timer || !stream.queue().is_empty() {
            return false;
        }

        // It must have delivered as much as every other living member of its view.
        let logs = &self.views[node.view].logs;
        self.nodes
            .iter()
            .filter(|other| other.stream.is_some() && other.view == node.view)
            .all(|other| logs[other.me].items.len() == logs[node.me].items.len())
    }

    /// Waits for the cluster to become idle, and makes the final checks.
    fn finish(&mut self, within: Duration) {
        let end = self.now + within;
        let is_idle = self.run_until(end, Self::is_idle);

        // Each node has delivered all its own messages, stores nothing, and has never received an
        // invalid frame.
        for (id, node) in self.nodes.iter().enumerate() {
            let Some(stream) = &node.stream else { continue };
            let stats = stream.stats();
            let due = stream.due();
            assert!(is_idle, "liveness: node {id} at {:?}, due {due:?}: {stats:?}", self.now);
            assert_eq!(node.own_delivered, node.accepted.len(), "P3: node {id}");
            assert_eq!((stats.held_bytes, stats.refused), (0, 0), "node {id}");
            assert!(!node.was_refused, "R-45m: the queue of node {id} never reopened");
        }

        // The living members of each current view have delivered the same messages.
        for id in self.alive() {
            let view = &self.views[self.nodes[id].view];
            let living = view.members.iter().filter(|member| self.nodes[**member].stream.is_some());
            let logs: Vec<_> =
                living.map(|member| &view.logs[view.index_of(*member)].items).collect();
            assert!(logs.windows(2).all(|pair| pair[0] == pair[1]), "P2: at the end");
        }

        for view in &self.views {
            view.check_safe();
        }
        assert!(self.held_max <= HELD_BYTES_MAX, "{} bytes held", self.held_max);
    }

    /// Replaces the network's faults by a new random set, and sometimes pauses a node.
    fn choose_faults(&mut self) {
        self.net.loss_percent = self.random.pick(&[0, 1, 5, 20]);
        self.net.duplicate_percent = self.random.pick(&[0, 0, 5, 20]);
        self.net.late_percent = self.random.pick(&[0, 0, 1, 20]);
        self.net.delay = self.random.pick(&[20 * US, 200 * US, 2 * MS]);

        self.net.cuts.clear();
        let count = self.nodes.len();
        for _ in 0..self.random.below(3) {
            let cut = (self.random.below(count), self.random.below(count));
            self.net.cuts.insert(cut);
        }

        if self.random.percent(20) {
            let id = self.random.below(count);
            self.nodes[id].paused_until = self.now + self.random.up_to(300 * MS);
        }
    }

    /// Splits the cluster into up to three random partitions, each of which then forms a view.
    fn partition(&mut self) {
        let sides = self.random.pick(&[1, 1, 2, 2, 3]);
        let mut groups = vec![Vec::new(); sides];
        for id in self.alive() {
            let side = self.random.below(sides);
            groups[side].push(id);
        }
        for (side, group) in groups.iter().enumerate() {
            for other in groups.iter().skip(side + 1).flatten() {
                for id in group {
                    self.net.cuts.insert((*id, *other));
                    self.net.cuts.insert((*other, *id));
                }
            }
        }

        // The nodes go on sending until they notice the split, and one of them may crash.
        let unnoticed = self.random.up_to(30 * MS);
        self.random_traffic(unnoticed, MS, SOME_SAFE);
        let alive = self.alive();
        let crash = if self.random.percent(20) && alive.len() > 2 {
            Some(self.random.pick(&alive))
        } else {
            None
        };

        // To end the old view, the members of a group fetch lost messages from each other. So heal
        // any earlier cuts within a group.
        let within_groups: Vec<_> = groups.iter().flat_map(|group| pairs(group)).collect();
        self.net.cuts.retain(|cut| !within_groups.contains(cut));
        self.change(&groups, crash);
    }
}

fn pairs(group: &[usize]) -> Vec<(usize, usize)> {
    group.iter().flat_map(|a| group.iter().map(|b| (*a, *b))).collect()
}

/// Up to six nodes go through four rounds of new faults, traffic and partitions, and then merge.
pub(crate) fn storm(seed: u64) {
    // The nodes are added afterwards, because the world's random generator chooses their number.
    let mut world = World::new(seed, 0);
    let count = 1 + world.random.below(6);
    world.nodes = (0..count).map(|_| Node::new()).collect();
    world.begin();

    for _ in 0..4 {
        world.choose_faults();
        let span = world.random.up_to(100 * MS);
        world.random_traffic(span, 2 * MS, SOME_SAFE);
        world.partition();
    }

    world.net.cuts.clear();
    let all = world.alive();
    world.change(&[all], None);
    world.random_traffic(20 * MS, MS, SOME_SAFE);
    world.finish(60_000 * MS);
}

/// Two to five nodes stay in one view, and lose 30 % of all frames.
pub(crate) fn lossy(seed: u64) {
    let mut world = World::new(seed, 2 + usize::try_from(seed % 4).unwrap());
    world.begin();
    world.net.loss_percent = 30;
    world.random_traffic(300 * MS, MS, SOME_SAFE);
    world.finish(60_000 * MS);
}

/// Three to five nodes stay in one view, while one direction between two of them is cut. Either end
/// of the cut may be the coordinator.
pub(crate) fn one_path_cut(seed: u64) {
    let mut world = World::new(seed, 3 + usize::try_from(seed % 3).unwrap());
    world.begin();
    world.random_traffic(50 * MS, MS, NONE_SAFE);

    let (from, to) = loop {
        let from = world.random.below(3);
        let to = world.random.below(3);
        if from != to {
            break (from, to);
        }
    };
    world.net.cuts.insert((from, to));
    world.random_traffic(500 * MS, MS, NONE_SAFE);

    // The repairs take a detour, but must finish well before the 4 s after which a member without
    // progress would be evicted.
    let end = world.now + 3000 * MS;
    let sent: usize = world.nodes.iter().map(|node| node.accepted.len()).sum();
    let has_arrived =
        world.run_until(end, |world| delivered_counts(world).all(|count| count == sent));
    let counts: Vec<_> = delivered_counts(&world).collect();
    assert!(has_arrived, "delivery waits for {from} to {to}: {sent} sent, {counts:?}");

    world.net.cuts.clear();
    world.finish(10_000 * MS);
}

/// How many messages each member has delivered in the first view.
fn delivered_counts(world: &World) -> impl Iterator<Item = usize> {
    world.views[0].logs.iter().map(|log| log.items.len())
}

/// One of four nodes stops receiving. The coordinator must report that node, and no other, as
/// *lagging*, which it does after 4 s without progress. The node is then evicted, and rejoins when
/// the network has healed.
pub(crate) fn deaf_member(seed: u64) {
    let mut world = World::new(seed, 4);
    world.begin();
    world.random_traffic(50 * MS, MS, NONE_SAFE);

    let coordinator = world.views[0].coordinator;
    let deaf = (coordinator + 1) % 4;
    for other in (0..4).filter(|other| *other != deaf) {
        world.net.cuts.insert((other, deaf));
    }
    let cut_at = world.now;

    loop {
        world.random_traffic(10 * MS, MS, SOME_SAFE);
        let stream = world.nodes[coordinator].stream.as_ref().unwrap();
        let lagging = stream.lagging(world.now);
        if !lagging.is_empty() {
            let members = &world.views[0].members;
            let lagging: Vec<_> =
                lagging.iter().map(|&index| members[usize::from(index)]).collect();
            assert_eq!(lagging, [deaf]);
            break;
        }
        assert!(world.now < cut_at + 6000 * MS, "R-56o: never evicted");
    }

    let others = (0..4).filter(|id| *id != deaf).collect();
    world.change(&[others, vec![deaf]], None);
    world.net.cuts.clear();
    world.change(&[vec![0, 1, 2, 3]], None);
    world.finish(10_000 * MS);
}
