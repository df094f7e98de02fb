//! What the randomized tests share: a cluster with random faults and clients, the loop that drives
//! a run, and the choice of seeds.
//!
//! A run takes random steps, such as a crash, a partition, a request or the delivery of a message.
//! From time to time it *settles*: all faults end and all messages are delivered, so that the test
//! can check the outcome.

use super::{Answer, Cluster, HALF};
use std::{collections::BTreeMap, env, panic};

const STEPS_PER_RUN: u32 = 2_000;
const STEPS_BETWEEN_SETTLING: u32 = 700;

/// A cluster in which nodes and clients come and go at random.
pub(crate) struct RandomNodes {
    pub(crate) cluster: Cluster,
    /// How many nodes there are, dead or alive.
    pub(crate) nodes: u32,
    /// Each node has this many slots for clients.
    clients_per_node: u64,
    /// The session in each occupied slot, by node and slot.
    sessions: BTreeMap<(u32, u64), u64>,
    next_session: u64,
}

impl RandomNodes {
    /// Starts between 2 and `nodes_max` nodes, which have no view yet.
    pub(crate) fn new(seed: u64, nodes_max: u32, clients_per_node: u64) -> Self {
        let mut cluster = Cluster::new(seed);
        cluster.loses_messages = true;
        cluster.sends_only_snapshots_in_sync = cluster.prng.chance(HALF);

        let nodes = 2 + cluster.prng.below(u64::from(nodes_max) - 1) as u32;
        for id in 1..=nodes {
            cluster.start(id);
        }
        Self { cluster, nodes, clients_per_node, sessions: BTreeMap::new(), next_session: 1 }
    }

    /// Returns a random number below `bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.cluster.prng.below(bound)
    }

    pub(crate) fn alive(&self) -> Vec<u32> {
        self.cluster.nodes.keys().copied().collect()
    }

    pub(crate) fn pick_node(&mut self) -> u32 {
        let alive = self.alive();
        alive[self.below(alive.len() as u64) as usize]
    }

    /// Splits the running nodes into at most `sides_max` sides, for the caller to install as views.
    pub(crate) fn partition(&mut self, sides_max: u64) -> Vec<Vec<u32>> {
        let count = 1 + self.below(sides_max);
        let mut sides = vec![Vec::new(); count as usize];
        for id in self.alive() {
            sides[self.below(count) as usize].push(id);
        }

        // One side in eight is left out, so that its nodes stay in their old views.
        sides.retain(|side| !side.is_empty() && self.below(8) > 0);

        // The first node of a side becomes its coordinator.
        for side in &mut sides {
            let coordinator = self.below(side.len() as u64) as usize;
            side.swap(0, coordinator);
        }
        sides
    }

    /// Kills a random node and returns its id, unless only one node is running.
    pub(crate) fn crash_one(&mut self) -> Option<u32> {
        if self.cluster.nodes.len() < 2 {
            return None;
        }
        let node = self.pick_node();
        self.cluster.crash(node);
        self.sessions.retain(|(id, _), _| *id != node);
        Some(node)
    }

    /// Restarts a dead node, if there is one.
    pub(crate) fn restart_one(&mut self) {
        if let Some(id) = (1..=self.nodes).find(|id| !self.cluster.nodes.contains_key(id)) {
            self.cluster.start(id);
        }
    }

    /// Lets a random node either send one message, or deliver up to six.
    pub(crate) fn pass_messages(&mut self) {
        let node = self.pick_node();
        // It sends in 5 of 12 cases.
        if self.below(12) < 5 {
            self.cluster.send(node);
        } else {
            for _ in 0..=self.below(6) {
                self.cluster.deliver(node);
            }
        }
    }

    /// Picks a random slot of a random node, and connects a new client if the slot is free. Returns
    /// the node and the session.
    pub(crate) fn pick_client(&mut self) -> (u32, u64) {
        let node = self.pick_node();
        let slot = self.below(self.clients_per_node);
        let fresh = self.next_session;
        let session = *self.sessions.entry((node, slot)).or_insert(fresh);
        // The fresh number is used up only if the slot was free.
        self.next_session += u64::from(session == fresh);
        (node, session)
    }

    pub(crate) fn close(&mut self, node: u32, session: u64) {
        self.sessions.retain(|_, other| *other != session);
        self.cluster.close(node, session);
    }

    /// Takes the events that clients have received, except for those of groups, each with its node.
    pub(crate) fn answers(&mut self) -> Vec<(u32, Answer)> {
        let mut all = Vec::new();
        for id in self.alive() {
            all.extend(self.cluster.answers(id).into_iter().map(|answer| (id, answer)));
        }
        all
    }

    /// Returns the node and the session of each connected client.
    pub(crate) fn clients(&self) -> Vec<(u32, u64)> {
        self.sessions.iter().map(|((node, _), session)| (*node, *session)).collect()
    }
}

/// Takes all steps of a run, and settles it at intervals and at the end.
pub(crate) fn drive<Run>(run: &mut Run, step: fn(&mut Run), settle: fn(&mut Run)) {
    for step_number in 1..=STEPS_PER_RUN {
        step(run);
        if step_number % STEPS_BETWEEN_SETTLING == 0 {
            settle(run);
        }
    }
    settle(run);
}

/// Runs a fixed set of seeds. Each run returns what it has exercised, and `check_coverage` fails if
/// the runs together have exercised too little to prove anything.
pub(crate) fn fixed_seeds<Coverage>(run: fn(u64) -> Coverage, check_coverage: fn(Vec<Coverage>)) {
    check_coverage(run_all(1..=60, run));
}

/// Runs seeds that change from commit to commit. Their coverage is not checked, because a few seeds
/// may miss a rare case by chance.
///
/// Set `SERVICES_SEED` to repeat one seed, or `SERVICES_SEEDS` to choose how many are run.
pub(crate) fn fresh_seeds<Coverage>(run: fn(u64) -> Coverage) {
    let env_number = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    if let Some(seed) = env_number("SERVICES_SEED") {
        run(seed);
        return;
    }

    // `cargo xtask test` derives this variable from the commit. The default lies far above the
    // fixed seeds.
    let first = env_number("PROPTEST_RNG_SEED").unwrap_or(1 << 32);
    let count = env_number("SERVICES_SEEDS").unwrap_or(20).max(1);
    run_all((0..count).map(|offset| first.wrapping_add(offset)), run);
}

fn run_all<Coverage>(seeds: impl Iterator<Item = u64>, run: fn(u64) -> Coverage) -> Vec<Coverage> {
    let run_one = |seed| {
        panic::catch_unwind(|| run(seed))
            .unwrap_or_else(|_| panic!("seed {seed} fails; repeat with SERVICES_SEED={seed}"))
    };
    seeds.map(run_one).collect()
}
