//! cman with a short token: how soon it notices a dead machine, and how much load it bears.

use super::{
    cman::CmanCluster,
    plan::{Load, Senders},
    programs::Programs,
    system::{self, System},
    task::Task,
};
use crate::interrupt::Interrupt;
use anyhow::Result;
use cman_e2e::{cluster::now_ns, conf::Conf};
use std::{process::Command, time::Duration};

pub(super) const TOKEN_MS: u64 = 300;

/// So many processes compete for the processors beside the messages.
pub(super) const BUSY_PROCESSES: [usize; 2] = [0, 32];

const FLOOD: Load = Load::Flood { size: 1024, senders: Senders::All, seconds: 5 };

/// The first heartbeats and the waits after the start are over then.
const REST: Duration = Duration::from_secs(1);

fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<CmanCluster> {
    let cluster = CmanCluster::with_conf(&Conf::new(nodes).token(TOKEN_MS), programs, interrupt)?;
    interrupt.wait(REST);
    Ok(cluster)
}

/// Milliseconds from the death of a machine to the new membership.
pub(super) fn failover(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<f64> {
    form(nodes, programs, interrupt)?.kill_last(interrupt)
}

/// The views and the changes of quorum that full load causes at the most affected node.
pub(super) fn disturbances(
    nodes: usize,
    busy: usize,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<f64> {
    let cluster = form(nodes, programs, interrupt)?;
    let all: Vec<_> = (1..=nodes).collect();
    let (watch, since) = (cluster.watch(&all)?, now_ns());
    let spin =
        |_| Task::start("a busy process", Command::new("sh").args(["-c", "while :; do :; done"]));
    let spinning = (0..busy).map(spin).collect::<Result<Vec<_>>>()?;
    let delivered = system::load(cluster.clients("flood", FLOOD)?, FLOOD, interrupt);
    drop(spinning);
    let changes = watch.most_changes(&all, since)?;
    match changes.views + changes.quorum {
        0 => delivered.map(|_| 0.0),
        // Members that were apart have seen different messages, so the load may have failed.
        count => Ok(count as f64),
    }
}
