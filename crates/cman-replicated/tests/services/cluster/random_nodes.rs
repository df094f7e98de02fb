//! Common parts of the random tests: nodes that die and return, partitions, the sessions of
//! clients, and the seeds.

use crate::cluster::{Answer, Cluster};
use std::{collections::BTreeMap, env, panic};

const STEPS: u32 = 2_000;
/// After so many steps all faults end for once.
const SETTLES: u32 = 700;

/// A cluster in which nodes and clients come and go at random.
pub(crate) struct RandomNodes {
    pub(crate) cluster: Cluster,
    /// How many nodes there are, dead or alive.
    pub(crate) nodes: u32,
    /// How many clients a node has at most.
    slots: u64,
    /// The present session of each slot of each node.
    sessions: BTreeMap<(u32, u64), u64>,
    next_session: u64,
}

impl RandomNodes {
    /// From two nodes to `most`.
    pub(crate) fn new(seed: u64, most: u32, slots: u64) -> Self {
        let mut cluster = Cluster::new(seed);
        cluster.lossy = true;
        cluster.gated = cluster.prng.chance(500_000);
        let nodes = 2 + cluster.prng.below(u64::from(most) - 1) as u32;
        (1..=nodes).for_each(|id| cluster.start(id));
        Self { cluster, nodes, slots, sessions: BTreeMap::new(), next_session: 1 }
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.cluster.prng.below(bound)
    }

    pub(crate) fn alive(&self) -> Vec<u32> {
        self.cluster.nodes.keys().copied().collect()
    }

    pub(crate) fn some_node(&mut self) -> u32 {
        let alive = self.alive();
        alive[self.below(alive.len() as u64) as usize]
    }

    /// All nodes fall into sides, each with its coordinator first. Each of them is to become a
    /// view; now and then one is not among them and stays where it is.
    pub(crate) fn sides(&mut self, most: u64) -> Vec<Vec<u32>> {
        let count = 1 + self.below(most);
        let mut sides = vec![Vec::new(); count as usize];
        for id in self.alive() {
            sides[self.below(count) as usize].push(id);
        }
        sides.retain(|side| !side.is_empty() && self.below(8) > 0);
        for side in &mut sides {
            let first = self.below(side.len() as u64) as usize;
            side.swap(0, first);
        }
        sides
    }

    /// One node dies, unless it is the last; which.
    pub(crate) fn die(&mut self) -> Option<u32> {
        if self.cluster.nodes.len() < 2 {
            return None;
        }
        let node = self.some_node();
        self.cluster.crash(node);
        self.sessions.retain(|(id, _), _| *id != node);
        Some(node)
    }

    /// A dead node returns, if there is one.
    pub(crate) fn start(&mut self) {
        if let Some(id) = (1..=self.nodes).find(|id| !self.cluster.nodes.contains_key(id)) {
            self.cluster.start(id);
        }
    }

    /// Some node sends, or delivers a few messages.
    pub(crate) fn pass_messages(&mut self) {
        let node = self.some_node();
        if self.below(12) < 5 {
            self.cluster.send(node);
        } else {
            for _ in 0..=self.below(6) {
                self.cluster.deliver(node);
            }
        }
    }

    /// A client of some node, perhaps a new one: the node and the session.
    pub(crate) fn some_client(&mut self) -> (u32, u64) {
        let node = self.some_node();
        let slot = self.below(self.slots);
        let fresh = self.next_session;
        let session = *self.sessions.entry((node, slot)).or_insert(fresh);
        self.next_session += u64::from(session == fresh);
        (node, session)
    }

    pub(crate) fn close(&mut self, node: u32, session: u64) {
        self.sessions.retain(|_, of| *of != session);
        self.cluster.close(node, session);
    }

    /// The events that clients received from other services than groups since the last call, with
    /// their nodes.
    pub(crate) fn answers(&mut self) -> Vec<(u32, Answer)> {
        let mut all = Vec::new();
        for id in self.alive() {
            all.extend(self.cluster.answers(id).into_iter().map(|answer| (id, answer)));
        }
        all
    }

    /// All clients: their nodes and sessions.
    pub(crate) fn clients(&self) -> Vec<(u32, u64)> {
        self.sessions.iter().map(|((node, _), session)| (*node, *session)).collect()
    }
}

/// Goes through a run; at its end, and now and then before, it settles.
pub(crate) fn play<Run>(run: &mut Run, step: fn(&mut Run), settle: fn(&mut Run)) {
    for at in 1..=STEPS {
        step(run);
        if at % SETTLES == 0 {
            settle(run);
        }
    }
    settle(run);
}

/// The same seeds each time. `proven` is given what the runs return, and fails if that is too
/// little to prove anything.
pub(crate) fn fixed_seeds<Reached>(run: fn(u64) -> Reached, proven: fn(Vec<Reached>)) {
    proven(run_all(1..=60, run));
}

/// New seeds; or the one of `SERVICES_SEED`, or as many as `SERVICES_SEEDS` requires. They have to
/// reach nothing, because a few of them may miss a rare case by chance.
pub(crate) fn fresh_seeds<Reached>(run: fn(u64) -> Reached) {
    let number = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    if let Some(seed) = number("SERVICES_SEED") {
        run(seed);
        return;
    }
    // `cargo xtask test` takes it from the commit.
    let first = number("PROPTEST_RNG_SEED").unwrap_or(1 << 32);
    let count = number("SERVICES_SEEDS").unwrap_or(20).max(1);
    run_all((0..count).map(|at| first.wrapping_add(at)), run);
}

fn run_all<Reached>(seeds: impl Iterator<Item = u64>, run: fn(u64) -> Reached) -> Vec<Reached> {
    let run_one = |seed| {
        panic::catch_unwind(|| run(seed))
            .unwrap_or_else(|_| panic!("seed {seed} fails; repeat with SERVICES_SEED={seed}"))
    };
    seeds.map(run_one).collect()
}
