//! Functions that measure the requirements.
//!
//! The tests run them for a short time and with tolerance. The program `measure` runs them at full
//! length and compares the results with the limits.
//!
//! | module | requirements |
//! |---|---|
//! | [`formation`] | daemons started together |
//! | [`failure`] | `kill -9` of members and coordinators |
//! | [`leave`] | clean leave, leave with `remove` |
//! | [`partition`] | partition and heal |
//! | [`paths`] | single paths cut or lossy |
//! | [`stalls`] | a stopped daemon |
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
//! | [`slow`] | a stopped daemon under load |
//! | [`hold_back`] | a stopped daemon or client under high load |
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

/// `token` where a configuration names none.
pub const TOKEN_DEFAULT_MS: u64 = 1800;

/// How long a cluster that is only the stage of something else may take to form.
const FORMED_MAX: Duration = Duration::from_secs(60);

/// How a row is played.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// `totem token` in milliseconds, if not the default.
    pub token_ms: Option<u64>,
    /// How long a fault lasts that must change nothing.
    pub fault: Duration,
    /// How often a partition is repeated.
    pub partitions: usize,
    /// Time between two partitions.
    pub between: Duration,
    /// How long an idle cluster is observed.
    pub idle: Duration,
}

impl Scale {
    /// As the table has it.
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

    /// The token of the cluster in milliseconds.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token_ms.unwrap_or(TOKEN_DEFAULT_MS)
    }

    /// A multiple of the token.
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

/// A cluster that has formed and is steady, and is watched.
#[derive(Debug)]
pub struct WatchedCluster {
    /// Event streams. They end before the daemons do.
    pub watch: Watch,
    /// The cluster.
    pub cluster: Cluster,
    /// The numbers of its nodes.
    pub all: Vec<usize>,
}

impl WatchedCluster {
    /// A cluster of `nodes` nodes.
    pub fn new(scale: &Scale, nodes: usize) -> Result<Self> {
        Self::of(&scale.conf(nodes))
    }

    /// A cluster as configured.
    pub fn of(conf: &Conf) -> Result<Self> {
        let all: Vec<_> = (1..=conf.nodes).collect();
        Self::started(binaries::cluster(conf)?, &all)
    }

    /// Starts these nodes of a cluster; the others are left alone.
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

    /// Nodes that do not coordinate, ascending.
    pub fn ordinary(&self) -> Result<Vec<usize>> {
        Ok(self.others(&[self.coordinator()?]))
    }

    /// The order in which the nodes would become coordinator: the present one, then those that have
    /// run longest, with equal ones in the order of their ids.
    pub fn by_rank(&self) -> Result<Vec<usize>> {
        let coordinator = self.coordinator()?;
        let mut ranked = Vec::new();
        for &number in &self.all {
            let born = self.cluster.node(number)?.status()?.raw["incarnation"].as_u64();
            ranked.push((number != coordinator, born, number));
        }
        ranked.sort_unstable();
        Ok(ranked.into_iter().map(|(_, _, number)| number).collect())
    }

    /// Kills the daemon of a node that does not coordinate, and waits until the others act without
    /// it.
    pub fn lose_node(&mut self) -> Result<Loss> {
        let victim = self.ordinary()?.last().copied().context("there is one node only")?;
        let (stayers, since) = (self.others(&[victim]), now_ns());
        self.cluster.kill_together(&[victim])?;
        self.watch.wait_formed(&stayers, &stayers, since, FORMED_MAX)?;
        Ok(Loss { victim, stayers, since })
    }

    /// How many milliseconds after the first of `others` acts in a view without `gone` the longest
    /// lease ends that `gone` publish, dead or stopped as they may be. Must not be positive.
    pub fn lease_end_ms(&self, gone: &[usize], others: &[usize], since: u64) -> Result<f64> {
        let members = ids(others);
        let mut acting = None;
        for &number in others {
            let at = self.watch.when_formed(number, &members, since)?;
            acting = acting.into_iter().chain(at).min();
        }
        let acting = acting.ok_or_else(|| anyhow::anyhow!("nobody of {others:?} acts"))?;
        // If the page forbids acting, it has done so since then at the latest.
        let mut last = since;
        for &number in gone {
            last = last.max(lease::deadline(self.cluster.node(number)?)?);
        }
        Ok(ms_between(acting, last))
    }

    /// Starts killed daemons again and waits until all are one cluster again.
    pub fn restore(&mut self, numbers: &[usize]) -> Result<()> {
        for &number in numbers {
            self.cluster.node_mut(number)?.start()?;
        }
        // The rejoin of a node that was lost soon after its join is delayed by up to a minute.
        self.cluster.wait_formed(&self.all, FORMED_MAX + Duration::from_secs(60))?;
        for &number in numbers {
            self.watch.remove(number);
        }
        let again = Watch::start(&self.cluster, numbers)?;
        self.watch.adopt(again);
        Ok(())
    }
}

/// A node was killed.
#[derive(Debug)]
pub struct Loss {
    /// Its number.
    pub victim: usize,
    /// The others, ascending.
    pub stayers: Vec<usize>,
    /// The moment before, on the clock of the daemons' events.
    pub since: u64,
}

/// The coordinator that this node names.
pub fn coordinator_as_seen_by(cluster: &Cluster, number: usize) -> Result<usize> {
    let view = cluster.node(number)?.status()?.view;
    let view = view.ok_or_else(|| anyhow::anyhow!("node {number} is in no view"))?;
    Ok(usize::try_from(view.coordinator)?)
}

/// Splits the numbers from 1 to `count` into two sides, neither of which is empty.
fn draw_sides(prng: &mut cman_types::Prng, count: usize) -> (Vec<usize>, Vec<usize>) {
    let turn = prng.index(count);
    (1..=count).partition(|number| match (number + turn) % count {
        0 => true,
        1 => false,
        _ => prng.below(2) == 0,
    })
}
