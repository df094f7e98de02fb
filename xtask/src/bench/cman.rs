//! Our cluster, with its defaults, under `cman_bench`.

use super::{
    corosync,
    plan::{Load, PACED_SIZE, Senders},
    programs::Programs,
    system::{Client, FORMED_MAX, NOTICED_MAX, System},
    task::wait,
};
use crate::interrupt::Interrupt;
use anyhow::Result;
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

/// Receivers run for this number of seconds after the senders, so that the last messages arrive,
/// also at a client that starts late on a machine with more clients than processors. Larger
/// clusters get one second for each node.
const REST_SECONDS_MIN: usize = 8;

/// How long one look at the whole cluster may take.
const LOOK_MAX: Duration = Duration::from_millis(500);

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
        wait("cluster of cman", FORMED_MAX, interrupt, || {
            Ok(cluster.wait_formed(&all, LOOK_MAX).ok())
        })?;
        Ok(Self { cluster, programs: programs.clone() })
    }

    /// Follows the events of these nodes.
    pub(crate) fn watch(&self, nodes: &[usize]) -> Result<Watch> {
        Watch::start(&self.cluster, nodes)
    }

    /// The load by `cpg_load`, the client for corosync, with our libraries.
    pub(crate) fn clients_of_library(&self, group: &str, load: Load) -> Result<Vec<Client>> {
        let (nodes, sender) = (self.cluster.lab().nodes(), self.sender(load)?);
        let Programs { cpg_load, libraries, .. } = &self.programs;
        let client = |node: &Node| {
            let mut command = Command::new(cpg_load);
            command.env("LD_LIBRARY_PATH", libraries).env("CMAN_RUN_DIR", node.run_dir());
            corosync::client(command, (node.number(), sender), nodes, group, load)
        };
        Ok(self.cluster.nodes().map(client).collect())
    }

    /// The only sender. Any node may be the coordinator, and its messages need one wake-up less.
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
        let Some((send, receive)) = arguments(load, self.cluster.lab().nodes()) else {
            return self.clients_of_library(group, load);
        };
        let (nodes, sender) = (self.cluster.lab().nodes(), self.sender(load)?);
        let of_node = |node: &Node| {
            let sends = node.number() == sender || is_all(load);
            client(node, group, nodes, if sends { &send } else { &receive })
        };
        Ok(self.cluster.nodes().map(of_node).collect())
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
        let noticed = wait("new membership", NOTICED_MAX, interrupt, || {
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

const fn is_all(load: Load) -> bool {
    matches!(load, Load::Flood { senders: Senders::All, .. })
}

/// The arguments of `cman_bench` for a sender and for a receiver; `None` for a load of `cpg_load`.
fn arguments(load: Load, nodes: usize) -> Option<(String, String)> {
    match load {
        Load::Flood { size, seconds, .. } => {
            let rest = nodes.max(REST_SECONDS_MIN);
            let mut send = format!("send --size {size} --seconds {seconds}");
            // Without this option a member ends when its own messages have arrived, and measures
            // nothing.
            send.extend(is_all(load).then(|| format!(" --stay {rest}")));
            Some((send, format!("receive --seconds {}", seconds as usize + rest)))
        }
        Load::Pace { rate, messages } => Some((
            format!("send --size {PACED_SIZE} --rate {rate} --count {messages}"),
            format!("receive --count {messages}"),
        )),
        Load::InTurn { .. } => None,
    }
}

fn client(node: &Node, group: &str, members: usize, words: &str) -> Client {
    let mut command = Command::new(node.program("cman_bench"));
    command.env_clear().env("PATH", system_path());
    command.args(words.split(' ')).arg("--run-dir").arg(node.run_dir());
    command.args(["--group", group, "--members", &members.to_string()]);
    Client { name: format!("node {}: cman_bench {words}", node.number()), command }
}
