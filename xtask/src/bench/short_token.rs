//! Measures cman with a short *token timeout*, which is how long a node may be silent before it
//! counts as dead.
//!
//! A short timeout makes failover fast, but an overloaded node may be taken for dead. So this
//! measures both the time to notice a death, and how often full load disturbs the membership.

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

/// The numbers of spinning processes that compete with the daemons, one for each measurement.
pub(super) const BUSY_PROCESSES: [usize; 2] = [0, 32];

const FLOOD: Load = Load::Flood { size: 1024, senders: Senders::All, seconds: 5 };

/// How long a new cluster is left alone, so that its start does not affect the measurement.
const SETTLE_TIME: Duration = Duration::from_secs(1);

fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<CmanCluster> {
    let cluster = CmanCluster::with_conf(&Conf::new(nodes).token(TOKEN_MS), programs, interrupt)?;
    interrupt.wait(SETTLE_TIME);
    Ok(cluster)
}

/// Milliseconds from the death of a machine to the new membership.
pub(super) fn failover(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<f64> {
    form(nodes, programs, interrupt)?.kill_last(interrupt)
}

/// Counts the changes of membership and of quorum that full load causes at the most affected node.
pub(super) fn disturbances(
    nodes: usize,
    busy: usize,
    programs: &Programs,
    interrupt: &Interrupt,
) -> Result<f64> {
    let cluster = form(nodes, programs, interrupt)?;
    let all: Vec<_> = (1..=nodes).collect();
    let watch = cluster.watch(&all)?;
    let since = now_ns();

    let spin =
        |_| Task::start("a busy process", Command::new("sh").args(["-c", "while :; do :; done"]));
    let spinning = (0..busy).map(spin).collect::<Result<Vec<_>>>()?;
    let delivered = system::run_load(cluster.rust_clients("flood", FLOOD)?, FLOOD, interrupt);
    drop(spinning);

    let changes = watch.most_changes(&all, since)?;
    match changes.views + changes.quorum {
        0 => delivered.map(|_| 0.0),
        // Members that were separated have received different messages, so a failure of the load is
        // expected, and is ignored.
        count => Ok(count as f64),
    }
}
