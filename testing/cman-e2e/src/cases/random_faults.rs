//! Injects random faults into a cluster: crashes, pauses, cuts, partitions and packet loss.
//!
//! The events of all daemons are recorded, and checked against the safety invariants, such as that
//! two separate groups never have quorum at once. After the faults, the cluster must form again.

use super::{Scale, coordinator_as_seen_by};
use crate::{
    binaries,
    cluster::{Cluster, now_ns},
    events::EventStream,
    figure::Figure,
    history::{self, DaemonRun},
    watch::ms_between,
};
use anyhow::{Context, Result};
use cman_types::Prng;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const NODES: usize = 5;

/// How long the cluster may take to form. The rejoin of a node that came and went too often is
/// delayed by a minute, and two nodes that delay each other need a little more.
const FORMING_MAX: Duration = Duration::from_secs(150);

/// How long a daemon may take to answer after its start.
const ANSWER_MAX: Duration = Duration::from_secs(20);

/// A daemon process whose events are recorded.
struct WatchedRun {
    run: DaemonRun,
    stream: EventStream,
}

/// The cluster under test.
struct RandomFaults {
    cluster: Cluster,
    random: Prng,
    /// The token timeout, after which a silent node counts as dead. Waits are scaled by it.
    token: Duration,
    /// All daemon processes so far. The running one of a node is the last of that node.
    runs: Vec<WatchedRun>,
    /// How many faults have been drawn.
    faults: usize,
}

/// Injects faults that are drawn from `seed` for `length`, and then repairs everything.
pub fn run(scale: &Scale, seed: u64, length: Duration) -> Result<Vec<Figure>> {
    let all: Vec<_> = (1..=NODES).collect();
    let mut cluster = binaries::cluster(&scale.conf(NODES))?;
    cluster.start_all()?;
    cluster.wait_formed(&all, FORMING_MAX)?;

    let random = Prng::new(seed);
    let token = Duration::from_millis(scale.token());
    let mut test = RandomFaults { cluster, random, token, runs: Vec::new(), faults: 0 };
    for &number in &all {
        test.watch(number)?;
    }

    let end = Instant::now() + length;
    while Instant::now() < end {
        test.inject_fault()?;
        let pause = test.random.below(u64::try_from(token.as_millis())?);
        sleep(Duration::from_millis(pause));
    }

    let healing = now_ns();
    test.cluster.lab_mut().heal()?;
    for &number in &all {
        test.start(number)?;
    }
    let formed = test.cluster.wait_formed(&all, FORMING_MAX);

    let runs = test.runs()?;
    // The invariants are checked first, because a violation may explain why no cluster formed.
    // A paused daemon counts as having quorum until its lease expires.
    let lease = token * 3 / 4;
    history::check(&runs, u64::try_from(lease.as_nanos())?)
        .with_context(|| format!("seed {seed}\n{}", test.cluster.log_tails()))?;
    formed.with_context(|| format!("seed {seed}"))?;

    let views = runs.iter().flat_map(|run| &run.events).filter(|event| event.members().is_some());
    Ok(vec![
        Figure::information("random faults: faults", test.faults as f64, "faults"),
        Figure::information("random faults: starts of daemons", runs.len() as f64, "starts"),
        Figure::information("random faults: reported views", views.count() as f64, "views"),
        Figure::information(
            "random faults: one view after",
            ms_between(healing, now_ns()) / 1e3,
            "s",
        ),
    ])
}

impl RandomFaults {
    /// Injects or repairs one random fault.
    fn inject_fault(&mut self) -> Result<()> {
        self.faults += 1;
        let a = self.random_node();
        let b = self.random_node();
        match self.random.below(10) {
            0 => self.kill(a),
            1 => self.kill(coordinator_as_seen_by(&self.cluster, a).unwrap_or(b)),
            2 | 3 => self.start(a),
            4 => self.pause_for_a_while(a),
            5 if a != b => self.cluster.lab_mut().one_way(a, b),
            6 if a != b => self.cluster.lab_mut().cut(a, b),
            7 => self.partition(),
            8 => {
                let percent = self.random.below(40) as f64;
                self.cluster.lab_mut().loss_all(percent)
            }
            _ => self.cluster.lab_mut().heal(),
        }
    }

    fn random_node(&mut self) -> usize {
        self.random.index(NODES) + 1
    }

    fn partition(&mut self) -> Result<()> {
        let (here, there) = super::draw_sides(&mut self.random, NODES);
        self.cluster.lab_mut().partition(&[&here, &there])
    }

    fn running(&mut self, number: usize) -> Option<&mut WatchedRun> {
        let node = u32::try_from(number).ok()?;
        self.runs
            .iter_mut()
            .rfind(|watched| watched.run.node == node && watched.run.ended.is_none())
    }

    fn kill(&mut self, number: usize) -> Result<()> {
        if self.running(number).is_none() {
            return Ok(());
        }
        self.cluster.node_mut(number)?.kill()?;
        if let Some(watched) = self.running(number) {
            watched.run.ended = Some(now_ns());
        }
        Ok(())
    }

    fn start(&mut self, number: usize) -> Result<()> {
        if self.running(number).is_some() {
            return Ok(());
        }
        self.cluster.node_mut(number)?.start()?;
        self.watch(number)
    }

    /// Waits until a new daemon answers, and starts to record its events.
    fn watch(&mut self, number: usize) -> Result<()> {
        self.cluster.wait_until(&format!("an answer of node {number}"), ANSWER_MAX, |cluster| {
            Ok(cluster.node(number)?.status().is_ok())
        })?;
        let stream = self.cluster.node(number)?.events()?;
        let run = DaemonRun { node: u32::try_from(number)?, ..DaemonRun::default() };
        self.runs.push(WatchedRun { run, stream });
        Ok(())
    }

    /// Pauses a daemon for less than two token timeouts.
    fn pause_for_a_while(&mut self, number: usize) -> Result<()> {
        if self.running(number).is_none() {
            return Ok(());
        }
        let length = self.token.mul_f64(self.random.below(20) as f64 / 10.0);
        self.cluster.node(number)?.pause()?;
        let stopped = now_ns();
        sleep(length);
        self.cluster.node(number)?.resume()?;
        let resumed = now_ns();
        if let Some(watched) = self.running(number) {
            watched.run.stops.push((stopped, resumed));
        }
        Ok(())
    }

    /// The events of all daemon processes.
    fn runs(&self) -> Result<Vec<DaemonRun>> {
        let reported = self.runs.iter().map(|watched| {
            Ok(DaemonRun { events: watched.stream.events()?, ..watched.run.clone() })
        });
        reported.collect()
    }
}
