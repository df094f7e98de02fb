//! Corosync with its defaults, knet with aes256 and sha256, under `cpg_load`.

use super::{
    plan::{Load, PACED_SIZE, Senders},
    programs::Programs,
    system::{Client, FORMED_MAX, NOTICED_MAX, System},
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
    /// The time since `since` at which the last of these nodes reported them as the members.
    fn when(&self, members: &[usize], since: u64) -> Option<u64> {
        let when = members.iter().map(|&node| self.corosync.when(node, members, since));
        when.collect::<Option<Vec<_>>>()?.into_iter().max()
    }
}

impl System for CorosyncCluster {
    fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<Self> {
        let corosync = Corosync::new(nodes)?;
        let mut theirs = Self { corosync, nodes, cpg_load: programs.cpg_load.clone() };
        let start = now_ns();
        let all: Vec<_> = (1..=nodes).collect();
        for &node in &all {
            theirs.corosync.start(node)?;
        }
        wait("cluster of corosync", FORMED_MAX, interrupt, || Ok(theirs.when(&all, start)))?;
        Ok(theirs)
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
        let noticed =
            wait("new membership", NOTICED_MAX, interrupt, || Ok(self.when(&survivors, killed)))?;
        Ok(ms_between(killed, noticed))
    }
}

/// The part of a node in a load: `cpg_load`, started by this command.
pub(crate) fn client(
    mut command: Command,
    (node, sender): (usize, usize),
    nodes: usize,
    group: &str,
    load: Load,
) -> Client {
    let (all, words) = match load {
        Load::Flood { size, senders, seconds } => {
            (senders == Senders::All, format!("{size} flood {seconds}"))
        }
        Load::Pace { rate, messages } => (false, format!("{PACED_SIZE} {rate} {messages}")),
        Load::InTurn { seconds } => (false, format!("{PACED_SIZE} wait {seconds}")),
    };
    let senders = if all { nodes } else { 1 };
    let sends = if all || node == sender { "yes" } else { "no" };
    let words = format!("{group} {nodes} {senders} {words} {sends}");
    command.args(words.split(' '));
    Client { name: format!("node {node}: cpg_load {words}"), command }
}
