//! A cluster of corosync, with which the benchmarks compare cman.
//!
//! It has corosync's default timeouts, and uses knet with aes256 and sha256. The loads come from
//! the C program `cpg_load`.

use super::{
    plan::{Load, PACED_SIZE, Senders},
    programs::Programs,
    system::{Client, FAILOVER_TIMEOUT, FORMATION_TIMEOUT, System},
    task::wait,
};
use crate::interrupt::Interrupt;
use anyhow::Result;
use cman_e2e::{cluster::now_ns, corosync::Corosync, lab::Lab, watch::ms_between};
use std::{path::PathBuf, process::Command};

/// A running cluster.
#[derive(Debug)]
pub(crate) struct CorosyncCluster {
    corosync: Corosync,
    nodes: usize,
    cpg_load: PathBuf,
}

impl CorosyncCluster {
    /// Returns the time after `since` by which each of these nodes had reported exactly them as the
    /// members, or `None` if one has not yet.
    fn agreed_at(&self, members: &[usize], since: u64) -> Option<u64> {
        let times = members.iter().map(|&node| self.corosync.when(node, members, since));
        times.collect::<Option<Vec<_>>>()?.into_iter().max()
    }
}

impl System for CorosyncCluster {
    fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<Self> {
        let corosync = Corosync::new(nodes)?;
        let mut cluster = Self { corosync, nodes, cpg_load: programs.cpg_load.clone() };
        let start = now_ns();
        let all: Vec<_> = (1..=nodes).collect();
        for &node in &all {
            cluster.corosync.start(node)?;
        }
        wait("cluster of corosync", FORMATION_TIMEOUT, interrupt, || {
            Ok(cluster.agreed_at(&all, start))
        })?;
        Ok(cluster)
    }

    fn clients(&self, group: &str, load: Load) -> Result<Vec<Client>> {
        let client = |node| {
            let command = self.corosync.client(node, &self.cpg_load)?;
            Ok(client(command, (node, 1), self.nodes, group, load))
        };
        (1..=self.nodes).map(client).collect()
    }

    fn daemons(&self) -> Vec<u32> {
        self.corosync.pids()
    }

    fn lab_mut(&mut self) -> &mut Lab {
        self.corosync.lab_mut()
    }

    fn kill_last(&mut self, interrupt: &Interrupt) -> Result<f64> {
        let survivors: Vec<_> = (1..self.nodes).collect();
        let killed = now_ns();
        self.corosync.kill(self.nodes);
        let noticed = wait("new membership", FAILOVER_TIMEOUT, interrupt, || {
            Ok(self.agreed_at(&survivors, killed))
        })?;
        Ok(ms_between(killed, noticed))
    }
}

/// Adds the arguments for one node's part in a load to `command`, which starts `cpg_load`. If only
/// one node sends, that is `sender`.
pub(crate) fn client(
    mut command: Command,
    (node, sender): (usize, usize),
    nodes: usize,
    group: &str,
    load: Load,
) -> Client {
    let (all_send, words) = match load {
        Load::Flood { size, senders, seconds } => {
            (senders == Senders::All, format!("{size} flood {seconds}"))
        }
        Load::Pace { rate, messages } => (false, format!("{PACED_SIZE} {rate} {messages}")),
        Load::SendAndWait { seconds } => (false, format!("{PACED_SIZE} wait {seconds}")),
    };
    let senders = if all_send { nodes } else { 1 };
    let sends = if all_send || node == sender { "yes" } else { "no" };
    let words = format!("{group} {nodes} {senders} {words} {sends}");
    command.args(words.split(' '));
    Client { name: format!("node {node}: cpg_load {words}"), command }
}
