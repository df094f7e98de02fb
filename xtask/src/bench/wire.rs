//! The network and the kernel by themselves.

use super::{
    programs::Programs,
    system::extreme,
    task::{Task, gather},
};
use crate::interrupt::Interrupt;
use anyhow::Result;
use cman_e2e::lab::Lab;
use std::time::Duration;

/// The number of bare daemons.
pub(crate) const BARE_NODES: usize = 3;

/// Bytes of a datagram of ours that is full.
const DATAGRAM: &str = "1400";

/// Bytes of a datagram whose round trip is measured, and how many.
const PING: [&str; 2] = ["64", "5000"];

/// How long a measurement may take.
const BOUND: Duration = Duration::from_secs(20);

/// How long receivers get to start.
const HEAD_START: Duration = Duration::from_millis(200);

/// The capacity of the network of a lab.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wire {
    /// Multicast datagrams a second at the slowest receiver.
    pub(crate) multicast: f64,
    /// Median round trip, in microseconds.
    pub(crate) p50_us: f64,
    /// 99 of 100 round trips do not exceed it, in microseconds.
    pub(crate) p99_us: f64,
}

/// Measures it with so many nodes, of which one sends for so many seconds.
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
        tasks.push(start(node, "receive", &[DATAGRAM])?);
    }
    interrupt.wait(HEAD_START);
    let sender = start(1, "send", &[DATAGRAM, &seconds.to_string()])?;
    let received = gather(tasks, BOUND, interrupt)?;
    gather(vec![sender], BOUND, interrupt)?;

    let echo = start(2, "echo", &[])?;
    interrupt.wait(HEAD_START);
    let [size, count] = PING;
    let trips =
        gather(vec![start(1, "ping", &[&Lab::address(2), size, count])?], BOUND, interrupt)?;
    drop(echo);
    Ok(Wire {
        multicast: extreme(&received, "per_second", f64::min)?,
        p50_us: extreme(&trips, "p50_us", f64::max)?,
        p99_us: extreme(&trips, "p99_us", f64::max)?,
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
    let reports = gather(tasks, BOUND + Duration::from_secs((count / rate).into()), interrupt)?;
    extreme(&reports, "p50_us", f64::max)
}
