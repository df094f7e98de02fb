//! Messages from all nodes during random faults drawn from a seed: no message is lost, repeated,
//! forged or silently dropped, and members that stay together receive the same sequence.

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

/// How many nodes are in it.
const NODES: usize = 5;

/// Bound for forming: the rejoin of a node that came and went too often is delayed by a minute, and
/// two nodes that delay each other need a little more.
const WHOLE_MAX: Duration = Duration::from_secs(150);

/// The load of a member: enough that some message is always in transit.
const LOAD: Load = Load { rate: 50, size: None };

/// How long it lasts where a release is judged.
pub const LONG: Duration = Duration::from_secs(600);

/// The kinds of faults.
#[derive(Clone, Copy)]
enum Fault {
    Loss(f64),
    OneWay,
    Partition,
    Killed,
    CoordinatorKilled,
    Stopped,
    LinkDown,
}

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
    /// Kinds of faults that are still due in this round.
    left: Vec<Fault>,
    token: Duration,
    /// Log of the faults, with the time since the beginning.
    diary: Vec<String>,
    began: Instant,
}

/// `length` of faults drawn from `seed`, and longer until each kind has come as often; then
/// healing.
pub fn soak(scale: &Scale, seed: u64, length: Duration) -> Result<Vec<Figure>> {
    let all: Vec<_> = (1..=NODES).collect();
    let mut cluster = binaries::cluster(&scale.conf(NODES))?;
    cluster.start_all()?;
    cluster.wait_formed(&all, WHOLE_MAX)?;
    let members = Members::start(&cluster, LOAD, seed, WHOLE_MAX)?;
    let (random, token) = (Prng::new(seed), Duration::from_millis(scale.token()));
    let (left, diary, began) = (Vec::new(), Vec::new(), Instant::now());
    let mut soak = Soak { cluster, random, left, token, diary, began };
    while soak.began.elapsed() < length || !soak.left.is_empty() {
        soak.fault()?;
    }
    soak.heal(&all)?;
    let faults = soak.diary.len();
    let outcome = soak.cluster.wait_formed(&all, WHOLE_MAX).map(drop);
    let outcome = outcome.and_then(|()| members.wait_together(&soak.cluster, WHOLE_MAX));
    let sessions = outcome.and_then(|_| members.settle(&soak.cluster, WHOLE_MAX));
    let diary = soak.diary.join("\n");
    let sessions = sessions.with_context(|| format!("after\n{diary}"))?;
    let checked = check(&sessions).with_context(|| format!("after\n{diary}"))?;
    ensure!(checked.pairs > 0, "no two members stayed together, after\n{diary}");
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
    /// One fault, from its begin to its end. Each kind occurs before any occurs again.
    fn fault(&mut self) -> Result<()> {
        if self.left.is_empty() {
            self.left.extend(FAULTS);
        }
        let fault = self.left.swap_remove(self.random.index(self.left.len()));
        let length = self.token.mul_f64(0.2 + self.random.below(40) as f64 / 10.0);
        let a = self.random.index(NODES) + 1;
        // Another one than `a`.
        let b = (a + self.random.index(NODES - 1)) % NODES + 1;
        match fault {
            Fault::Loss(percent) => {
                let what = format!("loss {percent} %");
                self.broken(&what, length, |cluster| cluster.lab_mut().loss_all(percent))
            }
            Fault::OneWay => {
                let what = format!("{b} receives nothing from {a}");
                self.broken(&what, length, |cluster| cluster.lab_mut().one_way(a, b))
            }
            Fault::Partition => {
                let (here, there) = super::draw_sides(&mut self.random, NODES);
                let what = format!("{here:?} apart from {there:?}");
                self.broken(&what, length, |c| c.lab_mut().partition(&[&here, &there]))
            }
            Fault::Killed => self.killed(a, length),
            Fault::CoordinatorKilled => {
                let coordinator = coordinator_as_seen_by(&self.cluster, a).unwrap_or(b);
                self.killed(coordinator, length)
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

    fn broken(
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

    fn killed(&mut self, number: usize, length: Duration) -> Result<()> {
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
        self.diary.push(format!("{:8.3} s: {what}", self.began.elapsed().as_secs_f64()));
    }
}
