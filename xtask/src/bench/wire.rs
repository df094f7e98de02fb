//! Measures the network and the kernel without any cluster, as a reference for the benchmarks.
//!
//! The C program `wire` sends plain UDP datagrams between the network namespaces of a *lab*. It can
//! also act as a *bare daemon*, which forwards messages as a cluster daemon would, but has no
//! protocol.

use super::{
    programs::Programs,
    system::worst_value,
    task::{Task, gather},
};
use crate::interrupt::Interrupt;
use anyhow::Result;
use cman_e2e::lab::Lab;
use std::time::Duration;

/// The number of bare daemons.
pub(crate) const BARE_NODES: usize = 3;

/// The size of a full datagram of cman.
const DATAGRAM_BYTES: &str = "1400";

/// The size of a datagram whose round trip is measured.
const PING_BYTES: &str = "64";
const PING_COUNT: &str = "5000";

/// How long a measurement may take.
const TIMEOUT: Duration = Duration::from_secs(20);

/// How long receivers get to start.
const HEAD_START: Duration = Duration::from_millis(200);

/// The capacity of the network of a lab.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wire {
    /// Multicast datagrams a second at the slowest receiver.
    pub(crate) multicast: f64,
    /// Median round trip, in microseconds.
    pub(crate) p50_us: f64,
    /// The 99th percentile of the round trip, in microseconds.
    pub(crate) p99_us: f64,
}

/// Lets one node multicast to the others for `seconds`, and then measures round trips.
pub(crate) fn measure(
    nodes: usize,
    seconds: u32,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<Wire> {
    let lab = Lab::new(nodes)?;
    let start = |node, verb, words: &[&str]| start_on(&lab, node, programs, verb, words);

    let mut tasks = Vec::new();
    for node in 2..=nodes {
        tasks.push(start(node, "receive", &[DATAGRAM_BYTES])?);
    }
    interrupt.wait(HEAD_START);
    let sender = start(1, "send", &[DATAGRAM_BYTES, &seconds.to_string()])?;
    let received = gather(tasks, TIMEOUT, interrupt)?;
    gather(vec![sender], TIMEOUT, interrupt)?;

    let echo = start(2, "echo", &[])?;
    interrupt.wait(HEAD_START);
    let trips = gather(
        vec![start(1, "ping", &[&Lab::address(2), PING_BYTES, PING_COUNT])?],
        TIMEOUT,
        interrupt,
    )?;
    drop(echo);
    Ok(Wire {
        multicast: worst_value(&received, "per_second", f64::min)?,
        p50_us: worst_value(&trips, "p50_us", f64::max)?,
        p99_us: worst_value(&trips, "p99_us", f64::max)?,
    })
}

/// The median latency, in microseconds, of three daemons that only forward messages, without
/// protocol and encryption.
pub(crate) fn bare_daemons(
    rate: u32,
    count: u32,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<f64> {
    let lab = Lab::new(BARE_NODES)?;
    let start = |node, role| {
        start_on(&lab, node, programs, "bare", &[role, &rate.to_string(), &count.to_string()])
    };
    let mut tasks = vec![start(2, "coordinator")?, start(3, "receiver")?];
    interrupt.wait(HEAD_START);
    tasks.push(start(1, "sender")?);
    median_latency(tasks, rate, count, interrupt)
}

fn start_on(
    lab: &Lab,
    node: usize,
    programs: &Programs,
    verb: &str,
    words: &[&str],
) -> Result<Task> {
    let mut command = lab.command(node, &programs.wire);
    command.arg(verb).arg(Lab::address(node)).args(words);
    Task::start(format!("node {node}: wire {verb}"), &mut command)
}

/// The median at the slowest of these receivers of `count` messages.
fn median_latency(tasks: Vec<Task>, rate: u32, count: u32, interrupt: &Interrupt) -> Result<f64> {
    let reports = gather(tasks, TIMEOUT + Duration::from_secs((count / rate).into()), interrupt)?;
    worst_value(&reports, "p50_us", f64::max)
}
