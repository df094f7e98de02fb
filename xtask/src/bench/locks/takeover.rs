//! The time from a fault on the holder until its successor starts.

use super::site::{self, BOUND, NODES, Site, System, service_address};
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

/// The time between the faults of two rounds. It spreads them over the periods of the heartbeats.
const STAGGER: Duration = Duration::from_millis(670);

/// Ignores SIGTERM, and has a grandchild in another session. All its processes keep the pipe `$0`
/// open, and a lock of this machine's kernel.
const STUBBORN: &str = r#"trap '' TERM; exec 8> "$0" 9>> witness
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
    /// From the end of the old command until then, if it has ended.
    pub(super) gap: Option<Duration>,
    /// Whether the old work still ran then.
    pub(super) overlaps: bool,
}

/// A line about the work of a node; `None` when its command has ended.
type Report = (usize, Instant, Option<String>);

/// A cluster in which one node holds, and the others wait.
struct Stage {
    site: Site,
    work: Work,
    holder: usize,
    reports: Receiver<Report>,
    /// A process in the namespace of each node.
    watchers: Vec<u32>,
}

/// Plays a fault in new clusters. The holder changes, so that it is the coordinator in some.
pub(super) fn play(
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
        // No cluster is created or removed while another one is measured.
        let mut stages = side_by_side(holders, |it| Stage::new(system, work, *it, programs))?;
        interrupt.check()?;
        results.extend(side_by_side(stages.iter_mut().zip(0..), |(stage, index)| {
            interrupt.wait(SETTLE_TIME + STAGGER * index);
            interrupt.check()?;
            let context = format!("{system:?}, {}", fault.title());
            stage
                .play(fault)
                .with_context(|| format!("{context}\n{}", stage.site.cluster.log_tails()))
        })?);
        side_by_side(stages, |_removed| Ok(()))?;
    }
    Ok(results)
}

fn side_by_side<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a round panicked"))?).collect()
    })
}

impl Stage {
    fn new(system: System, work: Work, holder: usize, programs: &Programs) -> Result<Self> {
        let site = Site::start(system, usize::from(work == Work::Address), holder, programs)?;
        let (sender, reports) = channel();
        let mut stage = Self { site, work, holder, reports, watchers: Vec::new() };
        NODES.into_iter().try_for_each(|node| stage.watch(node, sender.clone()))?;
        stage.request(system, holder)?;
        match work {
            Work::Command => drop(stage.reports.recv_timeout(BOUND).context("no command starts")?),
            Work::Address => {
                let is_alone = |it: &usize| Ok(stage.has_address(*it)? == (*it == holder));
                let all = || NODES.iter().map(is_alone).collect::<Result<Vec<_>>>();
                stage
                    .site
                    .cluster
                    .wait_until("the holder has the address", BOUND, |_| Ok(all()? == [true; 3]))?;
            }
        }
        let mut others = NODES.into_iter().filter(|node| *node != holder);
        others.try_for_each(|node| stage.request(system, node))?;
        Ok(stage)
    }

    fn watch(&mut self, node: usize, sender: Sender<Report>) -> Result<()> {
        let pipe = self.site.file(&format!("pipe{node}"));
        let mut watcher = match self.work {
            Work::Address => self.site.command(node, "ip")?,
            Work::Command => self.site.command(node, "cat")?,
        };
        match self.work {
            Work::Address => watcher.args(["-oneline", "monitor", "address"]),
            Work::Command => {
                run("mkfifo", &[&pipe.to_string_lossy()]).map(|_| watcher.arg(pipe))?
            }
        };
        let watcher = self.site.spawn(watcher.stdout(Stdio::piped()))?;
        self.watchers.push(watcher.id());
        let lines = BufReader::new(watcher.stdout.take().context("no output")?).lines();
        let mut lines = lines.map_while(Result::ok).map(Some).chain([None]);
        thread::spawn(move || lines.try_for_each(|line| sender.send((node, Instant::now(), line))));
        Ok(())
    }

    fn request(&mut self, system: System, node: usize) -> Result<()> {
        match (self.work, system) {
            (Work::Command, _) => {
                let mut command: Command = self.site.locked(node)?;
                self.site
                    .spawn(command.args(["sh", "-c", STUBBORN, &format!("pipe{node}")]))
                    .map(drop)
            }
            (Work::Address, System::Cman) => self.site.start_keeper(node).map(drop),
            (Work::Address, _) => Ok(()),
        }
    }

    /// Takes microseconds, so that it also sees a short overlap.
    fn has_address(&self, node: usize) -> Result<bool> {
        let routes = fs::read_to_string(format!("/proc/{}/net/fib_trie", self.watchers[node - 1]))?;
        Ok(routes.contains(&format!("-- {}\n", service_address(0))))
    }

    /// Causes a fault, and returns the time just before it.
    fn cause(&mut self, fault: Fault) -> Result<Instant> {
        let holder = self.holder;
        let (daemon, all) = (self.site.daemon(holder)?, self.site.cluster.lab().processes(holder)?);
        let others: Vec<_> = NODES.into_iter().filter(|node| *node != holder).collect();
        let mut mover = self.site.ours(holder, "cman")?;
        let before = Instant::now();
        match fault {
            Fault::Move => drop(self.site.spawn(mover.args(["service", "move", "s0"]))?),
            Fault::Stop => site::signal(&daemon[..1], Signal::TERM),
            Fault::Freeze => site::signal(&daemon, Signal::STOP),
            Fault::Partition => self.site.cluster.lab_mut().partition(&[&[holder], &others])?,
            // All are stopped first, so that none reports the end of another one.
            Fault::Kill | Fault::Power => {
                let victims = if fault == Fault::Kill { daemon } else { all };
                site::signal(&victims, Signal::STOP);
                site::signal(&victims, Signal::KILL);
            }
        }
        Ok(before)
    }

    fn play(&mut self, fault: Fault) -> Result<Round> {
        let address = format!(" {}/", service_address(0));
        let work = self.work;
        let is_start = |line: &str| {
            work == Work::Command || line.contains(&address) && !line.starts_with("Deleted")
        };
        let is_early =
            |(node, _, line): Report| node != self.holder && line.is_some_and(|it| is_start(&it));
        ensure!(!self.reports.try_iter().any(is_early), "another node started before the fault");
        let before = self.cause(fault)?;
        let mut ended = None;
        let (started, line) = loop {
            let left = BOUND.saturating_sub(before.elapsed());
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
            // The namespace of a machine that is off keeps its addresses.
            Work::Address => fault != Fault::Power && self.has_address(self.holder)?,
        };
        let gap = ended.map(|ended| started.saturating_duration_since(ended));
        Ok(Round { takeover: started.duration_since(before), gap, overlaps })
    }
}
