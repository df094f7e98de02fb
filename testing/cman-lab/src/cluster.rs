//! A test cluster: a real daemon on each node of a [`Lab`], and functions that wait for its state.

use crate::{
    conf::Conf,
    lab::Lab,
    node::{Node, Programs},
    poll::{self, Interval},
    report::Status,
    timeout::TimedOut,
};
use anyhow::{Context, Result, bail, ensure};
use cman_client::{Connection, Socket, ipc::status::State};
use std::{
    fmt,
    time::{Duration, Instant},
};

/// How often a condition is checked. A check may start a process, so a long wait checks less often.
const POLL_INTERVAL: Interval = Interval::growing_ms(20, 200);

/// How many log lines of each node the message of a failure includes.
const TAIL_LINES: usize = 15;

/// An error with which a condition reports something that must never happen, and so ends the wait.
/// Any other error of a condition only means "not yet".
#[derive(Debug)]
pub struct Forbidden(pub &'static str);

impl fmt::Display for Forbidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for Forbidden {}

/// The nodes and their network. Fields are dropped in order, so the daemons end first.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    lab: Lab,
}

impl Cluster {
    /// Creates a lab, and gives each node its directories, the configuration and the same key. No
    /// daemon runs yet.
    pub fn new(conf: &Conf) -> Result<Self> {
        let lab = Lab::new(conf.nodes)?;
        Self::in_lab(lab, &conf.to_xml(), &Programs::find()?)
    }

    /// Like [`Self::new`], in an existing lab, with these programs and this text as `cluster.conf`.
    /// The text may name fewer nodes than the lab has, or more.
    pub fn in_lab(lab: Lab, conf: &str, programs: &Programs) -> Result<Self> {
        let nodes: Result<Vec<_>> =
            (1..=lab.nodes()).map(|number| Node::new(&lab, number, programs.clone())).collect();
        let nodes = nodes?;
        if let Some((first, others)) = nodes.split_first() {
            first.make_key()?;
            others.iter().try_for_each(|other| first.give_key(other))?;
        }
        nodes.iter().try_for_each(|node| node.configure_text(conf))?;
        Ok(Self { nodes, lab })
    }

    /// The network of the cluster.
    #[must_use]
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The network of the cluster, for causing faults.
    pub fn lab_mut(&mut self) -> &mut Lab {
        &mut self.lab
    }

    /// A node by its number, from 1.
    pub fn node(&self, number: usize) -> Result<&Node> {
        let at = number.checked_sub(1).and_then(|index| self.nodes.get(index));
        at.with_context(|| format!("this lab has no node {number}"))
    }

    /// A node by its number, from 1, to change it.
    pub fn node_mut(&mut self, number: usize) -> Result<&mut Node> {
        let at = number.checked_sub(1).and_then(|index| self.nodes.get_mut(index));
        at.with_context(|| format!("this lab has no node {number}"))
    }

    /// All nodes, ascending.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// All nodes, ascending, to change them.
    pub fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut()
    }

    /// Starts all daemons, without waiting for anything.
    pub fn start_all(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start)
    }

    /// Simulates that several machines die at once: see [`Node::kill`].
    pub fn kill_together(&mut self, numbers: &[usize]) -> Result<()> {
        for &number in numbers {
            self.node(number)?.kill_companion()?;
        }
        for &number in numbers {
            self.node(number)?.signal(rustix::process::Signal::KILL)?;
        }
        for &number in numbers {
            self.node_mut(number)?.wait_exit(Duration::from_secs(5))?;
        }
        Ok(())
    }

    /// The status of these nodes, queried in parallel; an error for a node that does not answer.
    pub fn statuses(&self, numbers: &[usize]) -> Vec<Result<Status>> {
        std::thread::scope(|scope| {
            let threads: Vec<_> = numbers
                .iter()
                .map(|&number| scope.spawn(move || self.node(number)?.status()))
                .collect();
            let answer = |thread: std::thread::ScopedJoinHandle<'_, _>| {
                thread.join().unwrap_or_else(|_| bail!("the query of a status panicked"))
            };
            threads.into_iter().map(answer).collect()
        })
    }

    /// Waits until `condition` holds and returns how long that took. After `bound`, the error
    /// names `what` was expected, the last error of the condition, and the last log lines.
    /// [`Forbidden`] ends the wait at once.
    pub fn wait_until(
        &self,
        what: &str,
        bound: Duration,
        mut condition: impl FnMut(&Self) -> Result<bool>,
    ) -> Result<Duration> {
        let start = Instant::now();
        let mut obstacle = String::new();
        let is_met = poll::until(bound, POLL_INTERVAL, || match condition(self) {
            Ok(is_met) => {
                obstacle.clear();
                Ok(is_met)
            }
            Err(error) if error.is::<Forbidden>() => {
                bail!("while waiting for {what}: {error:#}\n{}", self.log_tails())
            }
            Err(error) => {
                obstacle = format!(": {error:#}");
                Ok(false)
            }
        })?;

        if !is_met {
            let logs = self.log_tails();
            bail!(TimedOut(format!("not {what} within {bound:?}{obstacle}\n{logs}")));
        }
        Ok(start.elapsed())
    }

    /// Waits until each of these nodes is a quorate member of a view of exactly these nodes.
    pub fn wait_formed(&self, numbers: &[usize], bound: Duration) -> Result<Duration> {
        let members = ids(numbers);
        self.wait_until(&format!("one quorate view of {numbers:?}"), bound, |cluster| {
            for &number in numbers {
                // Nearly every test waits here, so ask the daemon directly and do not start a tool.
                let run_dir = cluster.node(number)?.run_dir();
                let status = Connection::open(&run_dir, Socket::Admin, "test")?.status()?;
                let state = status.state;
                let quorate = status.quorum.quorate;
                let view: Vec<u32> =
                    status.view.iter().flat_map(|view| &view.members).map(|id| id.get()).collect();
                ensure!(
                    state == State::Member && quorate && view == members,
                    "node {number} is {state}, quorate {quorate}, view {view:?}"
                );
            }
            Ok(true)
        })
    }

    /// Waits until the minority side of a partition has a view of its own. A minority would keep
    /// its silent members for a while, so it is told to remove them at once.
    pub fn remove_silent(&self, side: &[usize], bound: Duration) -> Result<()> {
        let first = self.node(*side.first().context("the side is empty")?)?;
        let is_apart = |status: Status| status.view.is_some_and(|view| view.members == ids(side));
        let waited = self.wait_until(&format!("a view of {side:?}"), bound, |cluster| {
            Connection::open(&first.run_dir(), Socket::Admin, "test")?.remove_silent_members()?;
            Ok(cluster.statuses(side).into_iter().all(|status| status.is_ok_and(is_apart)))
        });
        waited.map(drop)
    }

    /// The last log lines of every node.
    #[must_use]
    pub fn log_tails(&self) -> String {
        self.nodes.iter().map(|node| node.log_tail(TAIL_LINES)).collect()
    }
}

/// Converts node numbers to the type of node ids. The values are the same.
#[must_use]
pub fn ids(numbers: &[usize]) -> Vec<u32> {
    numbers.iter().filter_map(|&number| u32::try_from(number).ok()).collect()
}

/// Now, on the clock of the daemons' events, in nanoseconds.
#[must_use]
pub fn now_ns() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let seconds = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}
