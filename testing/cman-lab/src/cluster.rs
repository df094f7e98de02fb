//! A lab with a daemon on each node, and bounded waiting.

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

/// How often a condition is looked at. Asking can cost a process, so a long wait asks less often.
const POLL_INTERVAL: Interval = Interval::growing_ms(20, 200);

/// Log lines of each node that a failure shows.
const TAIL_LINES: usize = 15;

/// What must not happen at any moment. Other errors of a condition only mean "not yet".
#[derive(Debug)]
pub struct Forbidden(pub &'static str);

impl fmt::Display for Forbidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for Forbidden {}

/// Nodes in a lab. Dropped in the order of the fields: daemons first, their network after.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    lab: Lab,
}

impl Cluster {
    /// A lab with directories, configuration and one key, and no daemon running yet.
    pub fn new(conf: &Conf) -> Result<Self> {
        let lab = Lab::new(conf.nodes)?;
        Self::in_lab(lab, &conf.to_xml(), &Programs::find()?)
    }

    /// Starts in an existing lab, with these programs and this text as `cluster.conf`. The text may
    /// name fewer nodes than the lab has, or more.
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

    /// The lab, to look at.
    #[must_use]
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The lab, to break things.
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

    /// Several machines die, as near to one moment as signals go.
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
            let threads: Vec<_> =
                numbers.iter().map(|&n| scope.spawn(move || self.node(n)?.status())).collect();
            let answer = |thread: std::thread::ScopedJoinHandle<'_, _>| {
                thread.join().unwrap_or_else(|_| bail!("the query of a status panicked"))
            };
            threads.into_iter().map(answer).collect()
        })
    }

    /// Waits until `condition` holds and returns how long that took. An error names `what` was
    /// expected, the last obstacle, and the last log lines of the daemons. [`Forbidden`] ends the
    /// wait at once.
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
                // Nearly every test waits here, and a `cman_tool` for each look would be costly.
                let run_dir = cluster.node(number)?.run_dir();
                let status = Connection::open(&run_dir, Socket::Admin, "test")?.status()?;
                let (state, quorate) = (status.state, status.quorum.quorate);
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

    /// Waits until a side without quorum is in a view of its own, and cuts its wait for the silent
    /// members short.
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

/// Node numbers as the product's node ids.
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
