//! Measures how an overload affects the other users of a cluster.
//!
//! Programs *flood* a process group with more messages than a link, a reader or the processors can
//! take. Meanwhile, *bystanders* use another group and locks, and measure how long they have to
//! wait. The same C program, `cpg_overload`, has both roles in the groups, on cman and on corosync.
//!
//! All nodes are *healthy*, except for one that a case cuts off on purpose.

mod case;
mod lock_user;

pub use case::Case;

use crate::{
    cluster::{Cluster, now_ns},
    corosync::Corosync,
    cost::peak_resident_mib,
    lab::Lab,
    node::Node,
    poll::{self, Interval},
    watch::Watch,
};
use anyhow::{Context, Result, anyhow, ensure};
use lock_user::LockUser;
use serde::Deserialize;
use std::{
    path::Path,
    process::{Child, Command, Stdio},
    thread::{self, sleep},
    time::{Duration, Instant},
};

/// How long a node may be silent before it counts as dead, in both systems.
const TOKEN_MS: u64 = 1800;

/// The limit for waits whose length is not measured.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

const BYTES_PER_MEGABIT: f64 = 125_000.0;

/// What an overload has done to the healthy nodes. Each figure is that of the worst node.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// How often any of them has lost its quorum or a lock, or has seen another one leave.
    pub losses: usize,
    /// The longest wait of a bystander for its own message.
    pub message_wait_ms: f64,
    /// The longest wait for a free lock. corosync has no locks.
    pub lock_wait_ms: Option<f64>,
    /// The peak memory of a daemon.
    pub memory_mib: f64,
    /// The rate at which the flood was received.
    pub kilobytes_per_second: f64,
    /// The slowest link, if links are limited.
    pub link: Option<LinkUse>,
}

/// How well the slowest links were used. Payload and overhead are their averages.
#[derive(Clone, Copy, Debug)]
pub struct LinkUse {
    /// All traffic on the busiest link, in percent of its capacity during the flood.
    pub busy_percent: f64,
    /// The payload of the flood, in percent of the link's capacity.
    pub payload_percent: f64,
    /// Everything else on the link, such as headers and repairs, in percent of that payload.
    pub overhead_percent: f64,
}

/// Starts the daemons of a cluster that has the [configuration](Case::configuration) of the case,
/// and overloads it. `program` returns the command for `cpg_overload` on a node.
pub fn on_cman(
    cluster: &mut Cluster,
    case: Case,
    span: Duration,
    program: impl Fn(&Node) -> Command,
) -> Result<Outcome> {
    let all = Vec::from_iter(1..=case.nodes());
    let healthy = case.healthy_nodes();
    cluster.start_all()?;
    cluster.wait_formed(&all, STEP_TIMEOUT)?;

    let lock_users = healthy.iter().map(|&node| LockUser::start(cluster.node(node)?));
    let lock_users: Vec<_> = lock_users.collect::<Result<_>>()?;
    let watch = Watch::start(cluster, &healthy)?;
    let since = now_ns();
    let daemons: Vec<_> = cluster.nodes().filter_map(Node::pid).collect();
    let commands = cluster.nodes().map(|node| [program(node), program(node)]).collect();

    let threads = lock_users.into_iter().map(|user| thread::spawn(move || user.run(span)));
    let threads: Vec<_> = threads.collect();
    let mut outcome = run(cluster.lab_mut(), case, span, commands, &daemons)?;

    let mut lock_wait = Duration::ZERO;
    for thread in threads {
        let report = thread.join().map_err(|_| anyhow!("a user of locks has panicked"))??;
        lock_wait = lock_wait.max(report.longest_wait);
        outcome.losses += usize::from(report.has_lost_lock);
    }
    outcome.lock_wait_ms = Some(lock_wait.as_secs_f64() * 1e3);

    for &node in &healthy {
        // The only view (list of members) that is not a loss is the one without the node that was
        // cut off.
        let expected = watch.when_in_view(node, &crate::cluster::ids(&healthy), since)?;
        let expected_views = usize::from(healthy != all && expected.is_some());
        outcome.losses += watch.views(node, since)?.len() - expected_views;
        outcome.losses += usize::from(watch.when_inquorate(node, since)?.is_some());
    }
    Ok(outcome)
}

/// Forms a cluster of corosync, and overloads it with `cpg_overload` at this path.
pub fn on_corosync(case: Case, span: Duration, program: &Path) -> Result<Outcome> {
    let all = Vec::from_iter(1..=case.nodes());
    let mut corosync = Corosync::new(case.nodes())?;
    corosync.set_token(TOKEN_MS)?;
    for &node in &all {
        corosync.start(node)?;
    }
    corosync.wait(&all, 0)?;

    let since = now_ns();
    let daemons = corosync.pids();
    let both = |&node| Ok([corosync.client(node, program)?, corosync.client(node, program)?]);
    let commands = all.iter().map(both).collect::<Result<_>>()?;
    let outcome = run(corosync.lab_mut(), case, span, commands, &daemons)?;
    Ok(Outcome { losses: corosync.losses(&case.healthy_nodes(), since), ..outcome })
}

/// Runs a bystander and a member of the flooded group on each node, with that node's two
/// `commands`. `daemons` are the pids whose memory is measured. The caller adds the losses.
fn run(
    lab: &mut Lab,
    case: Case,
    span: Duration,
    commands: Vec<[Command; 2]>,
    daemons: &[u32],
) -> Result<Outcome> {
    for node in 1..=case.nodes() {
        if let Some(megabits) = case.megabits(node) {
            lab.limit_rate(node, megabits)?;
        }
    }
    let carried_before = carried_bytes(lab, case)?;

    let start = |command, role: &str| {
        Running::start(command, &format!("{} {} {role}", case.nodes(), span.as_secs()))
    };
    let mut programs = Vec::new();
    for (node, [bystander, bulk]) in (1..).zip(commands) {
        programs.push((start(bystander, "bystander")?, start(bulk, &case.bulk_arguments(node))?));
    }
    let healthy = case.healthy_nodes();
    if case == Case::CutOff {
        sleep(span / 4);
        lab.partition(&[&healthy, &[case.nodes()]])?;
    }

    let deadline = Instant::now() + span + STEP_TIMEOUT;
    let floods = programs.iter_mut().take(healthy.len()).map(|(_, bulk)| bulk.finish(deadline));
    let floods: Vec<_> = floods.collect::<Result<_>>()?;
    let carried = carried_bytes(lab, case)?.into_iter().zip(carried_before);
    let carried: Vec<_> = carried.map(|(after, before)| (after - before) as f64).collect();
    let mut message_wait_ms = 0.0_f64;
    for (bystander, _) in programs.iter_mut().take(healthy.len()) {
        message_wait_ms = message_wait_ms.max(bystander.finish(deadline)?.longest_wait_ms);
    }

    let slowest = floods.into_iter().min_by(|a, b| a.rate().total_cmp(&b.rate()));
    let slowest = slowest.context("there is no healthy node")?;
    ensure!(slowest.bytes > 0.0, "a node has received nothing of the flood");
    let link = case.megabits(case.nodes()).map(|megabits| {
        let capacity = f64::from(megabits) * BYTES_PER_MEGABIT * slowest.seconds;
        let payload = slowest.bytes * link_share(case);
        let average = carried.iter().sum::<f64>() / carried.len() as f64;
        LinkUse {
            busy_percent: carried.iter().copied().fold(0.0, f64::max) / capacity * 100.0,
            payload_percent: payload / capacity * 100.0,
            overhead_percent: (average / payload - 1.0) * 100.0,
        }
    });

    let mut memory_mib = 0.0_f64;
    for &daemon in daemons {
        memory_mib = memory_mib.max(peak_resident_mib(daemon)?);
    }
    let kilobytes_per_second = slowest.rate() / 1e3;
    Ok(Outcome {
        losses: 0,
        message_wait_ms,
        lock_wait_ms: None,
        memory_mib,
        kilobytes_per_second,
        link,
    })
}

/// The bytes that have crossed each link that can be the bottleneck.
fn carried_bytes(lab: &Lab, case: Case) -> Result<Vec<u64>> {
    match case {
        Case::LargeMessage => Ok(vec![lab.traffic(1)?.bytes_sent]),
        Case::SlowPort => Ok(vec![lab.traffic(case.nodes())?.bytes_received]),
        _ => (1..=case.nodes()).map(|node| Ok(lab.traffic(node)?.bytes_received)).collect(),
    }
}

/// Returns how many bytes have to cross the bottleneck for each byte of the flood.
fn link_share(case: Case) -> f64 {
    let nodes = case.nodes() as f64;
    match case {
        // With unicast, the sender's link carries one copy for each other node.
        Case::LargeMessage => nodes - 1.0,
        Case::SlowPort => 1.0,
        // A node's own messages do not come in through its link.
        _ => (nodes - 1.0) / nodes,
    }
}

/// The output of `cpg_overload`.
#[derive(Deserialize)]
struct Report {
    bytes: f64,
    seconds: f64,
    longest_wait_ms: f64,
}

impl Report {
    /// Bytes per second.
    fn rate(&self) -> f64 {
        self.bytes / self.seconds.max(f64::EPSILON)
    }
}

/// A `cpg_overload` that is killed when this is dropped.
struct Running(Child);

impl Running {
    fn start(mut command: Command, arguments: &str) -> Result<Self> {
        command.args(arguments.split(' ')).stdin(Stdio::null()).stdout(Stdio::piped());
        Ok(Self(command.spawn().context("cannot start cpg_overload")?))
    }

    fn finish(&mut self, deadline: Instant) -> Result<Report> {
        let left = deadline.saturating_duration_since(Instant::now());
        let exit = poll::until_some(left, Interval::fixed_ms(5), || Ok(self.0.try_wait()?))?;
        ensure!(exit.is_some(), "cpg_overload has not ended in time");
        let output = self.0.stdout.take().context("the output was already read")?;
        serde_json::from_reader(output).context("cpg_overload has failed")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually ended by itself.
        _ = self.0.kill();
        _ = self.0.wait();
    }
}
