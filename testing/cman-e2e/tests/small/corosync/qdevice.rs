//! The quorum device of corosync, unmodified: `corosync-qdevice` on each node, and `corosync-qnetd`
//! on a machine that the nodes reach independently of each other.

use super::BOUND;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    binaries, c_programs,
    cluster::{Cluster, Forbidden, ids},
    conf::Conf,
    lab::Lab,
};
use std::{
    fs::File,
    process::{Child, Command, Stdio},
};

/// Both programs have files with fixed names in `/run`.
const SERVER: &str = "mount -t tmpfs tmpfs /run && mkdir /run/corosync-qnetd && \
                      exec corosync-qnetd -f -s off";
const DEVICE: &str = "mount -t tmpfs tmpfs /run && mkdir /run/corosync-qdevice && \
                      exec corosync-qdevice -f -d";

/// A program that ends when this is dropped.
struct Daemon(Child);

impl Daemon {
    /// The program of the device ends if the daemon of its node does not answer yet.
    fn device(cluster: &Cluster, node: usize) -> Result<Self> {
        cluster.wait_until("the daemon answers", BOUND, |cluster| {
            Ok(cluster.node(node)?.status().is_ok())
        })?;
        Self::start(cluster, node, DEVICE)
    }

    fn start(cluster: &Cluster, node: usize, script: &str) -> Result<Self> {
        let log = cluster.lab().directory().join(format!("device-{node}.log"));
        let log = File::options().create(true).append(true).open(log)?;
        let mut command: Command = cluster.lab().command(node, "unshare");
        command
            .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .args(["sh", "-c", script]);
        command.env("CMAN_RUN_DIR", cluster.node(node)?.run_dir());
        command.env("LD_LIBRARY_PATH", c_programs::libraries()?.join("lib"));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(Self).with_context(|| format!("cannot start {script:?}"))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// These nodes, and the server on one more machine. No daemon of the cluster runs yet.
fn with_server(mut conf: Conf, algorithm: &str) -> Result<(Cluster, Daemon)> {
    let nodes = conf.nodes;
    let host = Lab::address(nodes + 1);
    conf.more =
        format!("<quorumd model=\"net\" host=\"{host}\" algorithm=\"{algorithm}\" tls=\"off\"/>\n");
    let cluster = Cluster::in_lab(Lab::new(nodes + 1)?, &conf.to_xml(), &binaries::programs()?)?;
    let server = Daemon::start(&cluster, nodes + 1, SERVER)?;
    Ok((cluster, server))
}

fn wait_for_votes(cluster: &Cluster, nodes: &[usize], votes: u32) -> Result<()> {
    cluster
        .wait_until(&format!("{votes} votes on {nodes:?}"), BOUND * 2, |cluster| {
            let mut statuses = cluster.statuses(nodes).into_iter();
            Ok(statuses
                .all(|status| status.is_ok_and(|it| it.quorum.quorate && it.quorum.votes == votes)))
        })
        .map(drop)
}

/// One of two nodes starts alone, loses the other one without losing quorum, and starts its device
/// again meanwhile.
#[test]
fn one_of_two_nodes_goes_on_without_a_pause() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2), "ffsplit")?;
    cluster.node_mut(1)?.start()?;
    let first = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    expect_words(&cluster.node(2)?.tool_prints(&["status"])?, &["start `corosync-qdevice`"])?;
    let second = Daemon::device(&cluster, 2)?;
    wait_for_votes(&cluster, &[1, 2], 3)?;
    // Without power, a machine closes no connection: the server notices it late.
    cluster.lab_mut().partition(&[&[1, 3], &[2]])?;
    cluster.kill_together(&[2])?;
    drop(second);
    wait_for_votes(&cluster, &[1], 2)?;
    let log = cluster.node(1)?.log();
    ensure!(!log.contains("quorum lost"), "node 1 lost quorum: {log}");
    drop(first);
    let _again = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// The first view of a node that starts alone takes longer than the library waits by itself.
#[test]
fn the_device_waits_for_the_first_view_of_a_long_token() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2).token(15_000), "ffsplit")?;
    cluster.node_mut(1)?.start()?;
    let _device = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// The last node keeps only the server, the others only each other. They notice later than the
/// server that they have lost it.
fn the_last_node_goes_on(mut conf: Conf, algorithm: &str, votes: u32) -> Result<()> {
    "wait_for_all=\"1\"".clone_into(&mut conf.cman);
    let nodes: Vec<usize> = (1..=conf.nodes).collect();
    let (last, others) = (conf.nodes, &nodes[..conf.nodes - 1]);
    let (mut cluster, _server) = with_server(conf, algorithm)?;
    nodes.iter().try_for_each(|&node| cluster.node_mut(node)?.start())?;
    let devices = nodes.iter().map(|&node| Daemon::device(&cluster, node));
    let _devices = devices.collect::<Result<Vec<_>>>()?;
    wait_for_votes(&cluster, &nodes, votes)?;
    cluster.lab_mut().partition(&[others, &[last, last + 1]])?;
    cluster.wait_until("the last node acts with the device", BOUND, |cluster| {
        let acts_alone = cluster.node(last)?.status()?.is_formed(&ids(&[last]));
        let other_acts = acts_alone && cluster.node(1)?.status()?.quorum.quorate;
        ensure!(!other_acts, Forbidden("both parts act"));
        Ok(acts_alone)
    })?;
    let log = cluster.node(last)?.log();
    ensure!(!log.contains("quorum lost"), "it lost quorum: {log}");
    cluster.lab_mut().heal()?;
    wait_for_votes(&cluster, &nodes, votes)
}

#[test]
fn one_of_two_parts_has_quorum() -> Result<()> {
    the_last_node_goes_on(Conf::new(3), "lms", 5)
}

#[test]
fn a_node_whose_cable_is_pulled_stops_first() -> Result<()> {
    the_last_node_goes_on(Conf::new(2), "ffsplit", 3)
}
