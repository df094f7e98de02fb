//! Scenarios with real daemons that measure whether cman meets its requirements.
//!
//! Each scenario returns *figures*: measured numbers with their limits. The tests run a short
//! version, and are generous with times. The program `measure` runs them at full length.
//!
//! This file has what the scenarios share. A *view* is a list of members that the nodes have agreed
//! on. Its *coordinator* is the node that proposed it, and the other members are *ordinary*. The
//! *token timeout* is how long a member may be silent before it counts as dead.
//!
//! | module | scenario |
//! |---|---|
//! | [`formation`] | daemons started together |
//! | [`failure`] | `kill -9` of members and coordinators |
//! | [`leave`] | clean leave, leave with `remove` |
//! | [`partition`] | partition and heal |
//! | [`paths`] | single paths cut or lossy |
//! | [`stalls`] | a paused daemon |
//! | [`permanent_fault`] | a fault that never stops |
//! | [`foreign_nodes`] | foreign datagrams, and nodes that must not join |
//! | [`flood`] | 100,000 foreign datagrams in a second |
//! | [`restart`] | `kill -9` and an immediate restart |
//! | [`random_faults`] | faults of every kind at random |
//! | [`soak`] | the same with messages from all nodes |
//! | [`key_rotation`] | new keys while messages flow |
//! | [`links`] | links that fail one after the other |
//! | [`lossy`] | messages with packet loss on every path |
//! | [`one_bad_path`] | a path cut one way while messages flow |
//! | [`slow`] | a paused daemon under load |
//! | [`hold_back`] | a paused daemon or client under high load |
//! | [`idle`] | the cost of an idle cluster |
//! | [`open_pages`] | the cost of open web pages |

pub mod failure;
pub mod flood;
pub mod foreign_nodes;
pub mod formation;
pub mod hold_back;
pub mod idle;
pub mod key_rotation;
pub mod leave;
pub mod links;
pub mod lossy;
pub mod one_bad_path;
pub mod open_pages;
pub mod partition;
pub mod paths;
pub mod permanent_fault;
pub mod random_faults;
pub mod restart;
pub mod slow;
pub mod soak;
pub mod stalls;

use crate::{
    binaries,
    cluster::{Cluster, ids, now_ns},
    conf::Conf,
    lease,
    watch::{Watch, ms_between},
};
use anyhow::{Context, Result};
use std::time::Duration;

/// The token timeout of a configuration that does not set one.
pub const TOKEN_DEFAULT_MS: u64 = 1800;

/// How long a cluster may take to form, where that time is not what is measured.
const FORMED_MAX: Duration = Duration::from_secs(60);

/// The longest delay before a node may rejoin, if it was lost soon after its last join.
const REJOIN_DELAY_MAX: Duration = Duration::from_secs(60);

/// The timing of a scenario, which is shorter in tests than in a full measurement.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// The token timeout in milliseconds, or `None` for the default.
    pub token_ms: Option<u64>,
    /// How long a fault lasts that the cluster must tolerate.
    pub fault: Duration,
    /// How often a partition is repeated.
    pub partitions: usize,
    /// Time between two partitions.
    pub between: Duration,
    /// How long an idle cluster is observed.
    pub idle: Duration,
}

impl Scale {
    /// The timing that the requirements state.
    #[must_use]
    pub fn full() -> Self {
        Self {
            token_ms: None,
            fault: Duration::from_secs(60),
            partitions: 3,
            between: Duration::from_secs(60),
            idle: Duration::from_secs(30),
        }
    }

    /// For tests that must finish soon.
    #[must_use]
    pub fn short() -> Self {
        Self {
            token_ms: Some(1000),
            fault: Duration::from_secs(10),
            partitions: 2,
            between: Duration::from_secs(4),
            idle: Duration::from_secs(10),
        }
    }

    /// Returns the token timeout in milliseconds.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token_ms.unwrap_or(TOKEN_DEFAULT_MS)
    }

    /// Returns a multiple of the token timeout.
    #[must_use]
    pub fn tokens(&self, multiple: f64) -> Duration {
        Duration::from_millis(self.token()).mul_f64(multiple)
    }

    /// A configuration of this many nodes.
    #[must_use]
    pub fn conf(&self, nodes: usize) -> Conf {
        let conf = Conf::new(nodes);
        match self.token_ms {
            Some(token_ms) => conf.token(token_ms),
            None => conf,
        }
    }
}

/// A cluster that has formed, and whose events are recorded.
#[derive(Debug)]
pub struct WatchedCluster {
    /// The event streams. This field comes first, so that they are dropped before the daemons.
    pub watch: Watch,
    /// The cluster.
    pub cluster: Cluster,
    /// The numbers of its nodes.
    pub all: Vec<usize>,
}

impl WatchedCluster {
    /// Starts a cluster of `nodes` nodes, and waits until it has formed.
    pub fn new(scale: &Scale, nodes: usize) -> Result<Self> {
        Self::of(&scale.conf(nodes))
    }

    /// Starts a cluster with this configuration, and waits until it has formed.
    pub fn of(conf: &Conf) -> Result<Self> {
        let all: Vec<_> = (1..=conf.nodes).collect();
        Self::started(binaries::cluster(conf)?, &all)
    }

    /// Starts only these nodes of a cluster, and waits until they have formed it.
    pub fn started(mut cluster: Cluster, numbers: &[usize]) -> Result<Self> {
        for &number in numbers {
            cluster.node_mut(number)?.start()?;
        }
        cluster.wait_formed(numbers, FORMED_MAX)?;
        Self::adopt(cluster, numbers)
    }

    /// Watches these nodes of a cluster that has formed.
    pub fn adopt(cluster: Cluster, numbers: &[usize]) -> Result<Self> {
        let watch = Watch::start(&cluster, numbers)?;
        Ok(Self { watch, cluster, all: numbers.to_vec() })
    }

    /// The number of the node that coordinates.
    pub fn coordinator(&self) -> Result<usize> {
        coordinator_as_seen_by(&self.cluster, self.all.first().copied().unwrap_or(1))
    }

    /// All nodes except these, ascending.
    #[must_use]
    pub fn others(&self, except: &[usize]) -> Vec<usize> {
        self.all.iter().copied().filter(|number| !except.contains(number)).collect()
    }

    /// All nodes except the coordinator, ascending.
    pub fn ordinary(&self) -> Result<Vec<usize>> {
        Ok(self.others(&[self.coordinator()?]))
    }

    /// Returns the nodes in the order in which they would become coordinator: the current one
    /// first, and then the others by the start of their daemon, oldest first. Ties go to the lower
    /// id.
    pub fn by_rank(&self) -> Result<Vec<usize>> {
        let coordinator = self.coordinator()?;
        let mut ranked = Vec::new();
        for &number in &self.all {
            let incarnation = self.cluster.node(number)?.status()?.raw["incarnation"].as_u64();
            ranked.push((number != coordinator, incarnation, number));
        }
        ranked.sort_unstable();
        Ok(ranked.into_iter().map(|(_, _, number)| number).collect())
    }

    /// Kills an ordinary member, and waits until the others have quorum in a view without it.
    pub fn lose_node(&mut self) -> Result<Loss> {
        let victim = self.ordinary()?.last().copied().context("there is one node only")?;
        let stayers = self.others(&[victim]);

        let since = now_ns();
        self.cluster.kill_together(&[victim])?;
        self.watch.wait_formed(&stayers, &stayers, since, FORMED_MAX)?;
        Ok(Loss { victim, stayers, since })
    }

    /// Measures whether the dead or paused nodes in `gone` lost their right to act in time. A node
    /// has that right until its *lease* expires, which must happen before the `others` take over.
    ///
    /// Returns the milliseconds from the moment at which the first of `others` had quorum in a view
    /// without `gone`, to the end of the last lease. The result must not be positive.
    pub fn lease_end_ms(&self, gone: &[usize], others: &[usize], since: u64) -> Result<f64> {
        let members = ids(others);
        let mut taken_over = None;
        for &number in others {
            let at = self.watch.when_formed(number, &members, since)?;
            taken_over = taken_over.into_iter().chain(at).min();
        }
        let taken_over = taken_over.ok_or_else(|| anyhow::anyhow!("nobody of {others:?} acts"))?;

        // A node without a lease publishes the deadline 0, which counts as `since`.
        let mut lease_end = since;
        for &number in gone {
            lease_end = lease_end.max(lease::deadline(self.cluster.node(number)?)?);
        }
        Ok(ms_between(taken_over, lease_end))
    }

    /// Starts killed daemons again and waits until all are one cluster again.
    pub fn restore(&mut self, numbers: &[usize]) -> Result<()> {
        for &number in numbers {
            self.cluster.node_mut(number)?.start()?;
        }
        self.cluster.wait_formed(&self.all, FORMED_MAX + REJOIN_DELAY_MAX)?;

        for &number in numbers {
            self.watch.remove(number);
        }
        let new_streams = Watch::start(&self.cluster, numbers)?;
        self.watch.adopt(new_streams);
        Ok(())
    }
}

/// The result of [`WatchedCluster::lose_node`].
#[derive(Debug)]
pub struct Loss {
    /// The node that was killed.
    pub victim: usize,
    /// The others, ascending.
    pub stayers: Vec<usize>,
    /// The time just before the kill, on the clock of the daemons' events.
    pub since: u64,
}

/// Returns the coordinator of the view that this node reports.
pub fn coordinator_as_seen_by(cluster: &Cluster, number: usize) -> Result<usize> {
    let view = cluster.node(number)?.status()?.view;
    let view = view.ok_or_else(|| anyhow::anyhow!("node {number} is in no view"))?;
    Ok(usize::try_from(view.coordinator)?)
}

/// Splits the nodes from 1 to `count` at random into two sides. Two neighbouring numbers are put on
/// different sides, so that neither side is empty.
fn draw_sides(prng: &mut cman_types::Prng, count: usize) -> (Vec<usize>, Vec<usize>) {
    let offset = prng.index(count);
    (1..=count).partition(|number| match (number + offset) % count {
        0 => true,
        1 => false,
        _ => prng.below(2) == 0,
    })
}
