//! What the benchmark needs from a cluster, whether it runs cman or corosync, and how it puts a
//! load on one.
//!
//! A load consists of a client program on each node. The clients join one process group and
//! exchange messages. At its end, each prints a JSON report with its counts, its rate or latency,
//! and a hash of the order in which it received the messages.

use super::{
    plan::Load,
    programs::Programs,
    task::{Task, gather},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, ensure};
use cman_e2e::lab::Lab;
use serde_json::Value;
use std::{process::Command, time::Duration};

/// How long a flood may take, start and end included, plus one second for each client.
const FLOOD_MAX: Duration = Duration::from_secs(30);

/// How much longer than its nominal duration a load with a fixed rate may take.
const PACE_SLACK: Duration = Duration::from_secs(20);

/// How long a cluster may take to form.
pub(crate) const FORMATION_TIMEOUT: Duration = Duration::from_secs(120);

/// How long the death of a node may take to be noticed by all.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// A running cluster of cman or of corosync.
pub(crate) trait System: Sized {
    /// Starts a cluster in new network namespaces, and waits until all nodes are members.
    fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<Self>;

    /// Returns the programs that make up this load. They must run at the same time, and join the
    /// process group `group`. Every system runs the same program, `cpg_load`, so that the figures
    /// compare the systems and not their clients.
    fn clients(&self, group: &str, load: Load) -> Result<Vec<Client>>;

    /// The process ids of its daemons.
    fn daemons(&self) -> Vec<u32>;

    /// The network namespaces of its nodes.
    fn lab_mut(&mut self) -> &mut Lab;

    /// Kills the daemon of the last node. Returns the milliseconds until all others had the new
    /// membership.
    fn kill_last(&mut self, interrupt: &Interrupt) -> Result<f64>;
}

/// A program of a load.
#[derive(Debug)]
pub(crate) struct Client {
    /// Its name in error messages.
    pub(crate) name: String,
    /// How it is started.
    pub(crate) command: Command,
}

/// Runs the clients of a load. For a load with a fixed rate, it returns the median and the 99th
/// percentile of the latency. Otherwise it returns the messages per second. Each value is that of
/// the worst client.
pub(crate) fn run_load(
    clients: Vec<Client>,
    load: Load,
    interrupt: &Interrupt,
) -> Result<Vec<f64>> {
    let mut tasks = Vec::new();
    for mut client in clients {
        tasks.push(Task::start(client.name, &mut client.command)?);
    }

    let timeout = match load {
        Load::Flood { .. } | Load::SendAndWait { .. } => {
            FLOOD_MAX + Duration::from_secs(tasks.len() as u64)
        }
        Load::Pace { rate, messages } => PACE_SLACK + Duration::from_secs((messages / rate).into()),
    };
    let reports = gather(tasks, timeout, interrupt)?;

    let sent = reports.iter().filter_map(|report| report.get("sent")?.as_u64()).sum();
    check_delivery(sent, &reports)?;
    match load {
        Load::Flood { .. } | Load::SendAndWait { .. } => {
            Ok(vec![worst_value(&reports, "per_second", f64::min)?])
        }
        Load::Pace { .. } => Ok(vec![
            worst_value(&reports, "p50_us", f64::max)?,
            worst_value(&reports, "p99_us", f64::max)?,
        ]),
    }
}

/// Fails unless every client has received all messages, in the same order.
fn check_delivery(sent: u64, reports: &[Value]) -> Result<()> {
    ensure!(sent > 0, "nothing was sent");

    let mut orders = Vec::new();
    for report in reports {
        let delivered = report.get("delivered").and_then(Value::as_u64);
        ensure!(
            delivered == Some(sent),
            "{sent} messages were sent, but one member did not receive them all. An overloaded \
             machine can cause this, by splitting the cluster for a moment. It reported: {report}"
        );
        orders.push(report.get("order_hash").and_then(Value::as_str).context("no order_hash")?);
    }
    ensure!(orders.windows(2).all(|two| two.first() == two.last()), "not one order: {orders:?}");
    Ok(())
}

/// Returns the worst value of a field among the reports. `worse` picks the worse of two values.
pub(super) fn worst_value(
    reports: &[Value],
    field: &str,
    worse: impl Fn(f64, f64) -> f64,
) -> Result<f64> {
    let values: Option<Vec<_>> = reports.iter().map(|report| report.get(field)?.as_f64()).collect();
    let worst = values.with_context(|| format!("a member reported no {field}"))?.into_iter();
    worst.reduce(worse).context("there is no member to compare")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn missing_or_reordered_messages_are_a_failure() {
        let complete = json!({"delivered": 5, "order_hash": "a"});
        let partial = json!({"delivered": 4, "order_hash": "a"});
        let reordered = json!({"delivered": 5, "order_hash": "b"});
        assert!(check_delivery(5, &[complete.clone(), complete.clone()]).is_ok());
        assert!(check_delivery(5, &[complete.clone(), partial]).is_err());
        assert!(check_delivery(5, &[complete, reordered]).is_err());
        assert!(check_delivery(0, &[]).is_err());
    }

    #[test]
    fn the_worst_counts() {
        let fast = json!({"per_second": 9.0});
        let slow = json!({"per_second": 4.0});
        let both = [fast, slow];
        assert!((worst_value(&both, "per_second", f64::min).unwrap() - 4.0).abs() < 1e-9);
        assert!(worst_value(&both, "p50_us", f64::max).is_err());
    }
}
