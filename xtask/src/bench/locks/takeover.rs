//! Measures how long cman, keepalived or etcd takes to move work to another node after a fault.
//!
//! The *work* is either an IP address, or a command that runs under a lock. The *holder* is the
//! node that has it. A *watcher* process on each node prints a line when the work starts there.
//! Each *round* causes one fault in a new cluster.

use super::daemons::{self, Daemons, NODES, System, TIMEOUT, service_address};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, anyhow, ensure};
use cman_e2e::{command::run, node::Programs};
use rustix::process::Signal;
use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::{Duration, Instant},
};

/// The rounds of one fault mostly wait, so this many run side by side.
const PARALLEL_MAX: usize = 5;

/// The time for the waiting nodes to queue up.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The time between the faults of parallel rounds. It makes them hit at different points between
/// two heartbeats.
const STAGGER: Duration = Duration::from_millis(670);

/// The command that runs under the lock. It is hard to end: it ignores SIGTERM, and starts a
/// process in another session.
///
/// All its processes keep the named pipe `$0` open, so the watcher sees its end when the last one
/// has died. They also hold a file lock that all nodes share, because they run on one kernel. If
/// that lock is taken at the start, the old command still runs, and `overlap` goes into the pipe.
const STUBBORN_COMMAND: &str = r#"trap '' TERM; exec 8> "$0" 9>> witness
    if flock --nonblock 9; then echo alone; else echo overlap; fi >&8
    setsid sleep 600 & sleep 600"#;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    Address,
    Command,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Fault {
    Move,
    Stop,
    Kill,
    Power,
    Partition,
    Freeze,
}

impl Fault {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Stop => "the daemon stops in order",
            Self::Kill => "the daemon is killed",
            Self::Power => "power cut",
            Self::Partition => "partition",
            Self::Freeze => "the daemon is frozen",
        }
    }
}

/// The result of one fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// From the fault until the successor starts.
    pub(super) takeover: Duration,
    /// From the end of the old command until the successor starts, if the old command has ended.
    pub(super) gap: Option<Duration>,
    /// Whether the old work still ran when the successor started.
    pub(super) overlaps: bool,
}

/// A node, a time, and the line that its watcher has printed then. `None` means that the watcher's
/// output has ended. If the work is a command, that happens when the command ends.
type Report = (usize, Instant, Option<String>);

/// A cluster in which one node has the work, and the others wait for it.
struct Contest {
    daemons: Daemons,
    work: Work,
    holder: usize,
    reports: Receiver<Report>,
    /// The process id of each node's watcher, through which its network namespace can be inspected.
    watchers: Vec<u32>,
}

/// Causes a fault in `rounds` new clusters. The holder varies, so that it is the coordinator or
/// leader of the cluster in some rounds.
pub(super) fn measure(
    system: System,
    work: Work,
    fault: Fault,
    rounds: u16,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<Vec<Round>> {
    let holders: Vec<_> = NODES.into_iter().rev().cycle().take(rounds.into()).collect();
    let mut results = Vec::new();
    for holders in holders.chunks(PARALLEL_MAX) {
        // Create all clusters, then measure all, then remove all. Creating or removing one would
        // disturb the measurement of another.
        let mut contests =
            in_parallel(holders, |holder| Contest::new(system, work, *holder, programs))?;
        interrupt.check()?;
        results.extend(in_parallel(contests.iter_mut().zip(0..), |(contest, index)| {
            interrupt.wait(SETTLE_TIME + STAGGER * index);
            interrupt.check()?;
            let context = format!("{system:?}, {}", fault.title());
            contest
                .measure_takeover(fault)
                .with_context(|| format!("{context}\n{}", contest.daemons.cluster.log_tails()))
        })?);
        in_parallel(contests, |_removed| Ok(()))?;
    }
    Ok(results)
}

fn in_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a round panicked"))?)
            .collect()
    })
}

impl Contest {
    fn new(system: System, work: Work, holder: usize, programs: &Programs) -> Result<Self> {
        let daemons = Daemons::start(system, usize::from(work == Work::Address), holder, programs)?;
        let (sender, reports) = channel();
        let mut contest = Self { daemons, work, holder, reports, watchers: Vec::new() };
        for node in NODES {
            contest.start_watcher(node, sender.clone())?;
        }

        // The holder asks first, and the others only when it has the work.
        contest.request(system, holder)?;
        match work {
            Work::Command => {
                contest.reports.recv_timeout(TIMEOUT).context("no command starts")?;
            }
            Work::Address => {
                let cluster = &contest.daemons.cluster;
                cluster.wait_until("the holder has the address", TIMEOUT, |_| {
                    contest.only_holder_has_address()
                })?;
            }
        }
        for node in NODES {
            if node != holder {
                contest.request(system, node)?;
            }
        }
        Ok(contest)
    }

    /// Starts the watcher of a node, and a thread that passes its lines on as reports.
    fn start_watcher(&mut self, node: usize, sender: Sender<Report>) -> Result<()> {
        let mut watcher = match self.work {
            Work::Address => {
                let mut ip = self.daemons.command(node, "ip")?;
                ip.args(["-oneline", "monitor", "address"]);
                ip
            }
            Work::Command => {
                let pipe = self.daemons.file(&format!("pipe{node}"));
                let mut cat = self.daemons.command(node, "cat")?;
                run("mkfifo", &[&pipe.to_string_lossy()])?;
                cat.arg(pipe);
                cat
            }
        };
        let watcher = self.daemons.spawn(watcher.stdout(Stdio::piped()))?;
        self.watchers.push(watcher.id());

        let lines = BufReader::new(watcher.stdout.take().context("no output")?).lines();
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                sender.send((node, Instant::now(), Some(line)))?;
            }
            sender.send((node, Instant::now(), None))
        });
        Ok(())
    }

    /// Lets a node compete for the work. keepalived does so from its start.
    fn request(&mut self, system: System, node: usize) -> Result<()> {
        match (self.work, system) {
            (Work::Command, _) => {
                let mut command: Command = self.daemons.command_under_lock(node)?;
                self.daemons
                    .spawn(command.args(["sh", "-c", STUBBORN_COMMAND, &format!("pipe{node}")]))
                    .map(drop)
            }
            (Work::Address, System::Cman) => self.daemons.start_keeper(node).map(drop),
            (Work::Address, _) => Ok(()),
        }
    }

    fn only_holder_has_address(&self) -> Result<bool> {
        let mut is_as_expected = true;
        for node in NODES {
            is_as_expected &= self.has_address(node)? == (node == self.holder);
        }
        Ok(is_as_expected)
    }

    /// Reads the node's routing table from `/proc`. That takes only microseconds, so it can see a
    /// short overlap.
    fn has_address(&self, node: usize) -> Result<bool> {
        let routes = fs::read_to_string(format!("/proc/{}/net/fib_trie", self.watchers[node - 1]))?;
        Ok(routes.contains(&format!("-- {}\n", service_address(0))))
    }

    /// Causes a fault, and returns the time just before it.
    fn cause(&mut self, fault: Fault) -> Result<Instant> {
        let holder = self.holder;
        let daemon = self.daemons.daemon_processes(holder)?;
        let all = self.daemons.cluster.lab().processes(holder)?;
        let others: Vec<_> = NODES.into_iter().filter(|node| *node != holder).collect();
        let mut mover = self.daemons.cman_command(holder, "cman")?;

        let before = Instant::now();
        match fault {
            Fault::Move => {
                self.daemons.spawn(mover.args(["service", "move", "s0"]))?;
            }
            Fault::Stop => daemons::signal(&daemon[..1], Signal::TERM),
            Fault::Freeze => daemons::signal(&daemon, Signal::STOP),
            Fault::Partition => self.daemons.cluster.lab_mut().partition(&[&[holder], &others])?,
            // Stop all victims first, so that none can react to the death of another one.
            Fault::Kill | Fault::Power => {
                let victims = if fault == Fault::Kill { daemon } else { all };
                daemons::signal(&victims, Signal::STOP);
                daemons::signal(&victims, Signal::KILL);
            }
        }
        Ok(before)
    }

    fn measure_takeover(&mut self, fault: Fault) -> Result<Round> {
        let address = format!(" {}/", service_address(0));
        let work = self.work;
        let is_start = |line: &str| {
            work == Work::Command || line.contains(&address) && !line.starts_with("Deleted")
        };
        let is_early = |(node, _, line): Report| {
            node != self.holder && line.is_some_and(|line| is_start(&line))
        };
        ensure!(!self.reports.try_iter().any(is_early), "another node started before the fault");

        let before = self.cause(fault)?;
        let mut ended = None;
        let (started, line) = loop {
            let left = TIMEOUT.saturating_sub(before.elapsed());
            match self.reports.recv_timeout(left).context("no successor starts")? {
                (node, at, None) if node == self.holder => ended = Some(at),
                (node, at, Some(line)) if node != self.holder && is_start(&line) => {
                    break (at, line);
                }
                _ => {}
            }
        };

        let overlaps = match work {
            Work::Command => line == "overlap",
            // A simulated power cut only kills processes, so the address stays in the namespace.
            Work::Address => fault != Fault::Power && self.has_address(self.holder)?,
        };
        let gap = ended.map(|ended| started.saturating_duration_since(ended));
        Ok(Round { takeover: started.duration_since(before), gap, overlaps })
    }
}
