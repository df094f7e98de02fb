//! Injects random faults into a cluster for a long time, while all nodes send messages to a group.
//!
//! No message may be lost, repeated, altered or silently dropped, and members that stay together
//! must receive the same sequence.

use super::{Scale, coordinator_as_seen_by};
use crate::{
    binaries,
    cluster::Cluster,
    figure::Figure,
    ordered::{Load, Members, check, check::percentile_us},
};
use anyhow::{Context, Result, ensure};
use cman_types::Prng;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const NODES: usize = 5;

/// How long the cluster may take to form. The rejoin of a node that came and went too often is
/// delayed by a minute, and two nodes that delay each other need a little more.
const FORMING_MAX: Duration = Duration::from_secs(150);

/// What each node sends. It is enough that some message is always in transit.
const LOAD: Load = Load { rate: 50, size: None };

/// The length of the full measurement.
pub const LONG: Duration = Duration::from_secs(600);

/// The kinds of faults.
#[derive(Clone, Copy)]
enum Fault {
    /// This percentage of all packets is dropped.
    Loss(f64),
    OneWay,
    Partition,
    Killed,
    CoordinatorKilled,
    Stopped,
    LinkDown,
}

/// Each round injects all of these once, in random order.
const FAULTS: [Fault; 8] = [
    Fault::Loss(10.0),
    Fault::Loss(30.0),
    Fault::OneWay,
    Fault::Partition,
    Fault::Killed,
    Fault::CoordinatorKilled,
    Fault::Stopped,
    Fault::LinkDown,
];

struct Soak {
    cluster: Cluster,
    random: Prng,
    /// The faults that are still due in this round.
    remaining: Vec<Fault>,
    /// The token timeout, after which a silent node counts as dead. Waits are scaled by it.
    token: Duration,
    /// Log of the faults, with the time since the beginning.
    fault_log: Vec<String>,
    began: Instant,
}

/// Injects faults that are drawn from `seed` for `length`, and then until the round is complete.
/// Afterwards it repairs everything, and checks the messages.
pub fn soak(scale: &Scale, seed: u64, length: Duration) -> Result<Vec<Figure>> {
    let all: Vec<_> = (1..=NODES).collect();
    let mut cluster = binaries::cluster(&scale.conf(NODES))?;
    cluster.start_all()?;
    cluster.wait_formed(&all, FORMING_MAX)?;
    let members = Members::start(&cluster, LOAD, seed, FORMING_MAX)?;

    let mut soak = Soak {
        cluster,
        random: Prng::new(seed),
        remaining: Vec::new(),
        token: Duration::from_millis(scale.token()),
        fault_log: Vec::new(),
        began: Instant::now(),
    };
    while soak.began.elapsed() < length || !soak.remaining.is_empty() {
        soak.fault()?;
    }
    soak.heal(&all)?;

    let faults = soak.fault_log.len();
    let outcome = soak.cluster.wait_formed(&all, FORMING_MAX);
    let outcome = outcome.and_then(|_| members.wait_together(&soak.cluster, FORMING_MAX));
    let sessions = outcome.and_then(|_| members.settle(&soak.cluster, FORMING_MAX));
    let fault_log = soak.fault_log.join("\n");
    let sessions = sessions.with_context(|| format!("after\n{fault_log}"))?;
    let checked = check(&sessions).with_context(|| format!("after\n{fault_log}"))?;
    ensure!(checked.pairs > 0, "no two members stayed together, after\n{fault_log}");

    Ok(vec![
        Figure::information("soak: faults", faults as f64, "faults"),
        Figure::information("soak: sessions of members", checked.sessions as f64, "sessions"),
        Figure::information("soak: messages sent", checked.sent as f64, "messages"),
        Figure::information("soak: messages seen", checked.received as f64, "messages"),
        Figure::information("soak: went together", checked.pairs as f64, "pairs"),
        Figure::information("soak: p50", percentile_us(&sessions, 500) as f64 / 1e3, "ms"),
    ])
}

impl Soak {
    /// Injects the next fault, waits for 0.2 to 4.1 token timeouts, and repairs it.
    fn fault(&mut self) -> Result<()> {
        if self.remaining.is_empty() {
            self.remaining.extend(FAULTS);
        }
        let fault = self.remaining.swap_remove(self.random.index(self.remaining.len()));
        let length = self.token.mul_f64(0.2 + self.random.below(40) as f64 / 10.0);
        let a = self.random.index(NODES) + 1;
        // This node differs from `a`.
        let b = (a + self.random.index(NODES - 1)) % NODES + 1;

        match fault {
            Fault::Loss(percent) => {
                let what = format!("loss {percent} %");
                self.with_network_fault(&what, length, |cluster| {
                    cluster.lab_mut().loss_all(percent)
                })
            }
            Fault::OneWay => {
                let what = format!("{b} receives nothing from {a}");
                self.with_network_fault(&what, length, |cluster| cluster.lab_mut().one_way(a, b))
            }
            Fault::Partition => {
                let (here, there) = super::draw_sides(&mut self.random, NODES);
                let what = format!("{here:?} apart from {there:?}");
                self.with_network_fault(&what, length, |cluster| {
                    cluster.lab_mut().partition(&[&here, &there])
                })
            }
            Fault::Killed => self.kill_and_restart(a, length),
            Fault::CoordinatorKilled => {
                let coordinator = coordinator_as_seen_by(&self.cluster, a).unwrap_or(b);
                self.kill_and_restart(coordinator, length)
            }
            Fault::Stopped => {
                self.note(&format!("{a} stopped for {length:?}"));
                self.cluster.node(a)?.pause()?;
                sleep(length);
                self.cluster.node(a)?.resume()
            }
            Fault::LinkDown => {
                self.note(&format!("link of {a} down for {length:?}"));
                self.cluster.lab().plug(a, false)?;
                sleep(length);
                self.cluster.lab().plug(a, true)
            }
        }?;

        // Sometimes the next fault begins at once, sometimes after the cluster has recovered.
        let pause = self.random.below(3) as f64;
        sleep(self.token.mul_f64(pause));
        Ok(())
    }

    fn with_network_fault(
        &mut self,
        what: &str,
        length: Duration,
        change: impl FnOnce(&mut Cluster) -> Result<()>,
    ) -> Result<()> {
        self.note(&format!("{what} for {length:?}"));
        change(&mut self.cluster)?;
        sleep(length);
        self.cluster.lab_mut().heal()
    }

    fn kill_and_restart(&mut self, number: usize, length: Duration) -> Result<()> {
        self.note(&format!("{number} killed, started after {length:?}"));
        self.cluster.node_mut(number)?.kill()?;
        sleep(length);
        self.cluster.node_mut(number)?.start()
    }

    fn heal(&mut self, all: &[usize]) -> Result<()> {
        self.note("healed");
        self.cluster.lab_mut().heal()?;
        for &number in all {
            let node = self.cluster.node_mut(number)?;
            if !node.is_running() {
                node.start()?;
            }
        }
        Ok(())
    }

    fn note(&mut self, what: &str) {
        self.fault_log.push(format!("{:8.3} s: {what}", self.began.elapsed().as_secs_f64()));
    }
}
