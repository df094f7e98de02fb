//! A cluster of cman for the benchmarks, with one daemon in each network namespace.
//!
//! Its loads come from `cpg_load`, the C program that also measures corosync, here with cman's
//! `libcpg`. They can also come from `cman_bench`, which uses the Rust client.

use super::{
    corosync,
    plan::{Load, PACED_SIZE, Senders},
    programs::Programs,
    system::{Client, FAILOVER_TIMEOUT, FORMATION_TIMEOUT, System},
    task::wait,
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::{
    cases::coordinator_as_seen_by,
    cluster::{Cluster, ids, now_ns},
    command::system_path,
    conf::Conf,
    lab::Lab,
    node::Node,
    watch::{Watch, ms_between},
};
use std::{process::Command, time::Duration};

/// Receivers run at least this much longer than the senders, so that the last messages arrive even
/// at a client that has started late. Larger clusters get one second for each node.
const LINGER_SECONDS_MIN: usize = 8;

/// How long one wait for the cluster lasts, before Ctrl-C is checked again.
const FORMATION_POLL: Duration = Duration::from_millis(500);

/// A running cluster.
#[derive(Debug)]
pub(crate) struct CmanCluster {
    cluster: Cluster,
    programs: Programs,
}

impl CmanCluster {
    /// Forms a cluster with other settings than the defaults.
    pub(crate) fn with_conf(
        conf: &Conf,
        programs: &Programs,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        let mut cluster = Cluster::in_lab(Lab::new(conf.nodes)?, &conf.to_xml(), &programs.cman)?;
        cluster.start_all()?;
        let all: Vec<_> = (1..=conf.nodes).collect();
        wait("cluster of cman", FORMATION_TIMEOUT, interrupt, || {
            Ok(cluster.wait_formed(&all, FORMATION_POLL).ok())
        })?;
        Ok(Self { cluster, programs: programs.clone() })
    }

    /// Follows the events of these nodes.
    pub(crate) fn watch(&self, nodes: &[usize]) -> Result<Watch> {
        Watch::start(&self.cluster, nodes)
    }

    /// Like [`System::clients`], but with `cman_bench` in place of `cpg_load`.
    pub(crate) fn rust_clients(&self, group: &str, load: Load) -> Result<Vec<Client>> {
        let nodes = self.cluster.lab().nodes();
        let (send, receive) =
            arguments(load, nodes).context("cman_bench cannot wait for each message")?;
        let sender = self.sender(load)?;
        let of_node = |node: &Node| {
            let sends = node.number() == sender || all_send(load);
            client(node, group, nodes, if sends { &send } else { &receive })
        };
        Ok(self.cluster.nodes().map(of_node).collect())
    }

    /// Chooses the node that sends, if only one does. The coordinator, which orders the messages,
    /// delivers its own ones sooner. That would flatter a load that depends on latency, so another
    /// node sends such a load.
    fn sender(&self, load: Load) -> Result<usize> {
        let is_timed = !matches!(load, Load::Flood { .. });
        Ok(if is_timed && coordinator_as_seen_by(&self.cluster, 1)? == 1 { 2 } else { 1 })
    }
}

impl System for CmanCluster {
    fn form(nodes: usize, programs: &Programs, interrupt: &Interrupt) -> Result<Self> {
        Self::with_conf(&Conf::new(nodes), programs, interrupt)
    }

    fn clients(&self, group: &str, load: Load) -> Result<Vec<Client>> {
        let nodes = self.cluster.lab().nodes();
        let sender = self.sender(load)?;
        let Programs { cpg_load, libraries, .. } = &self.programs;
        let client = |node: &Node| {
            let mut command = Command::new(cpg_load);
            command.env("LD_LIBRARY_PATH", libraries).env("CMAN_RUN_DIR", node.run_dir());
            corosync::client(command, (node.number(), sender), nodes, group, load)
        };
        Ok(self.cluster.nodes().map(client).collect())
    }

    fn daemons(&self) -> Vec<u32> {
        self.cluster.nodes().filter_map(Node::pid).collect()
    }

    fn lab_mut(&mut self) -> &mut Lab {
        self.cluster.lab_mut()
    }

    fn kill_last(&mut self, interrupt: &Interrupt) -> Result<f64> {
        let last = self.cluster.lab().nodes();
        let survivors: Vec<_> = (1..last).collect();
        let members = ids(&survivors);
        let watch = self.watch(&survivors)?;
        let killed = now_ns();
        self.cluster.node_mut(last)?.kill()?;

        let noticed = wait("new membership", FAILOVER_TIMEOUT, interrupt, || {
            let mut latest = 0;
            for &survivor in &survivors {
                let at = watch.when_in_view(survivor, &members, killed)?;
                let Some(at) = at else { return Ok(None) };
                latest = latest.max(at);
            }
            Ok(Some(latest))
        })?;
        Ok(ms_between(killed, noticed))
    }
}

const fn all_send(load: Load) -> bool {
    matches!(load, Load::Flood { senders: Senders::All, .. })
}

/// The arguments of `cman_bench` for a sender and for a receiver, if it can create this load.
fn arguments(load: Load, nodes: usize) -> Option<(String, String)> {
    match load {
        Load::Flood { size, seconds, .. } => {
            let linger = nodes.max(LINGER_SECONDS_MIN);
            let mut send = format!("send --size {size} --seconds {seconds}");
            if all_send(load) {
                // Without this option, a member would end as soon as its own messages have arrived,
                // and miss those of the others.
                send += &format!(" --stay {linger}");
            }
            Some((send, format!("receive --seconds {}", seconds as usize + linger)))
        }
        Load::Pace { rate, messages } => Some((
            format!("send --size {PACED_SIZE} --rate {rate} --count {messages}"),
            format!("receive --count {messages}"),
        )),
        Load::SendAndWait { .. } => None,
    }
}

fn client(node: &Node, group: &str, members: usize, words: &str) -> Client {
    let mut command = Command::new(node.program("cman_bench"));
    command.env_clear().env("PATH", system_path());
    command.args(words.split(' ')).arg("--run-dir").arg(node.run_dir());
    command.args(["--group", group, "--members", &members.to_string()]);
    Client { name: format!("node {}: cman_bench {words}", node.number()), command }
}
