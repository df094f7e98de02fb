//! Tests cman with corosync's quorum device, unmodified.
//!
//! The server `corosync-qnetd` runs on a machine of its own, and decides which side of a split gets
//! its votes. On each node, `corosync-qdevice` talks to the server and reports the result to the
//! daemon. With the algorithm `ffsplit` the device has one vote. With `lms` (last man standing) it
//! has one vote less than the cluster has nodes.
//!
//! The *token* timeout is how long a member may be silent before it counts as dead.

use super::BOUND;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    binaries, c_programs,
    cluster::{Cluster, Forbidden, ids, now_ns},
    conf::Conf,
    lab::Lab,
    witness::{Kind, WitnessCluster},
};
use std::{
    fs::File,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Duration,
};

/// Both programs use fixed file names in `/run`, so each gets a private `/run`.
const SERVER: &str = "mount -t tmpfs tmpfs /run && mkdir /run/corosync-qnetd && \
                      exec corosync-qnetd -f -s off";
const DEVICE: &str = "mount -t tmpfs tmpfs /run && mkdir /run/corosync-qdevice && \
                      exec corosync-qdevice -f -d";

/// A program that ends when this is dropped.
struct Daemon(Child);

impl Daemon {
    /// Starts `corosync-qdevice` on a node. It waits for the node's daemon first, because the
    /// program would exit without it.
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

/// Configures the nodes for the device, and starts the server on one more machine. It does not
/// start the nodes.
fn with_server(mut conf: Conf, algorithm: &str) -> Result<(Cluster, Daemon)> {
    let nodes = conf.nodes;
    let host = Lab::address(nodes + 1);
    conf.more =
        format!("<quorumd model=\"net\" host=\"{host}\" algorithm=\"{algorithm}\" tls=\"off\"/>\n");
    let cluster = Cluster::in_lab(Lab::new(nodes + 1)?, &conf.to_xml(), &binaries::programs()?)?;
    let server = Daemon::start(&cluster, nodes + 1, SERVER)?;
    Ok((cluster, server))
}

/// Waits until each of these nodes has quorum, and counts this many votes.
fn wait_for_votes(cluster: &Cluster, nodes: &[usize], votes: u32) -> Result<()> {
    let has_votes = |cluster: &Cluster| {
        Ok(cluster.statuses(nodes).into_iter().all(|status| {
            status.is_ok_and(|status| status.quorum.quorate && status.quorum.votes == votes)
        }))
    };
    cluster.wait_until(&format!("{votes} votes on {nodes:?}"), BOUND * 2, has_votes).map(drop)
}

fn alarms(cluster: &Cluster, node: usize) -> Result<String> {
    Ok(cluster.node(node)?.status()?.raw["alarms"].to_string())
}

#[test]
fn one_of_two_nodes_goes_on_without_a_pause() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2), "ffsplit")?;

    // Node 1 gets quorum alone, with the vote of the device.
    cluster.node_mut(1)?.start()?;
    let first = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)?;

    // Node 2 joins. It has an alarm until its device runs, and the vote counts there.
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    expect_words(&alarms(&cluster, 2)?, &["start `corosync-qdevice`"])?;
    let second = Daemon::device(&cluster, 2)?;
    cluster.wait_until("the new vote is reported", BOUND, |cluster| {
        Ok(alarms(cluster, 2)?.contains("does not count yet"))
    })?;
    wait_for_votes(&cluster, &[1, 2], 3)?;
    let remaining = alarms(&cluster, 2)?;
    ensure!(!remaining.contains("quorum device"), "the vote counts: {remaining}");

    // Node 2 loses power. It is cut off first, because a machine without power closes no
    // connections, so that the server notices the loss late. Node 1 must keep quorum throughout.
    // Machine 3 is the server.
    cluster.lab_mut().partition(&[&[1, 3], &[2]])?;
    cluster.kill_together(&[2])?;
    drop(second);
    wait_for_votes(&cluster, &[1], 2)?;
    let log = cluster.node(1)?.log();
    ensure!(!log.contains("quorum lost"), "node 1 lost quorum: {log}");

    // The vote returns after a restart of the device, and after one of the daemon too.
    drop(first);
    let again = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)?;
    drop(again);
    cluster.node_mut(1)?.stop(BOUND)?;
    cluster.node_mut(1)?.start()?;
    let _after_restart = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// Measures how long node 1 takes to install a membership without node 2 after that node has lost
/// power, with default settings.
fn takeover_by_qdevice() -> Result<Duration> {
    let (mut cluster, _server) = with_server(Conf::new(2), "ffsplit")?;
    [1, 2].into_iter().try_for_each(|node| cluster.node_mut(node)?.start())?;
    let _first = Daemon::device(&cluster, 1)?;
    let second = Daemon::device(&cluster, 2)?;
    wait_for_votes(&cluster, &[1, 2], 3)?;

    let events = cluster.node(1)?.events()?;
    let since = now_ns();
    cluster.lab_mut().partition(&[&[1, 3], &[2]])?;
    cluster.kill_together(&[2])?;
    drop(second);

    let view = || {
        let views = events.of_kind_since("view", since).ok()?;
        views.into_iter().find(|view| view.members() == Some(ids(&[1])))
    };
    cluster.wait_until("the view of node 1", BOUND, |_| Ok(view().is_some()))?;
    Ok(Duration::from_nanos(view().context("the view is gone")?.monotonic_ns - since))
}

/// A witness is cman's own quorum device, which uses shared storage instead of a server.
#[test]
fn a_witness_is_faster() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    // Measure how long node 1 takes to continue alone after node 2 has lost power.
    let (_, witness) = fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    drop(fixture);

    let qdevice = takeover_by_qdevice()?;
    let ratio = witness.as_secs_f64() / qdevice.as_secs_f64();
    println!("witness {witness:.2?}, corosync-qdevice {qdevice:.2?}, ratio {ratio:.2}");
    ensure!(ratio < 1.0, "the witness takes {witness:?}, corosync-qdevice {qdevice:?}");
    Ok(())
}

/// With a long token timeout, a node that starts alone takes longer to install its first membership
/// than a call to the library normally waits. The device must not give up.
#[test]
fn the_device_waits_for_the_first_view_of_a_long_token() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2).token(15_000), "ffsplit")?;
    cluster.node_mut(1)?.start()?;
    let _device = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// The setting `quorum_dev_poll`, which is the time for which a report of the device is valid. It
/// is much longer than a token timeout of a second, so a device notices the loss of its server only
/// well after the node's lease, its permission to act for a limited time, has ended.
const PERIOD: Duration = Duration::from_secs(4);

/// Starts the server, the nodes and their devices, and waits until all nodes count `votes`. Returns
/// the cluster, and the processes of the devices and the server.
fn start_with_devices(conf: Conf, algorithm: &str, votes: u32) -> Result<(Cluster, Vec<Daemon>)> {
    let cman = format!("quorum_dev_poll=\"{}\"", PERIOD.as_millis());
    let all: Vec<usize> = (1..=conf.nodes).collect();
    let (mut cluster, server) = with_server(Conf { cman, ..conf }, algorithm)?;
    all.iter().try_for_each(|&node| cluster.node_mut(node)?.start())?;

    let devices = all.iter().map(|&node| Daemon::device(&cluster, node));
    let daemons = devices.chain([Ok(server)]).collect::<Result<_>>()?;
    wait_for_votes(&cluster, &all, votes)?;

    // Let the devices reach their steady state. At first, a device's last message to the server is
    // more recent than its last check of the connection.
    sleep(PERIOD);
    Ok((cluster, daemons))
}

/// Waits until `node` has quorum as the only member. `other` must have lost quorum by then.
fn wait_alone(cluster: &Cluster, node: usize, other: usize) -> Result<()> {
    let acts = |cluster: &Cluster| {
        let acts_alone = cluster.node(node)?.status()?.is_formed(&ids(&[node]));
        let both_act = acts_alone && cluster.node(other)?.status()?.quorum.quorate;
        ensure!(!both_act, Forbidden("both parts act"));
        Ok(acts_alone)
    };
    cluster.wait_until(&format!("node {node} acts with the device"), BOUND, acts).map(drop)
}

/// Splits the network so that the last node reaches only the server, and the others reach only each
/// other. The server notices this before the others do, and gives its votes to the last node. The
/// two sides must never have quorum at the same time.
fn expect_isolated_node_keeps_quorum(nodes: usize, algorithm: &str, votes: u32) -> Result<()> {
    let (mut cluster, _daemons) =
        start_with_devices(Conf::new(nodes).token(1000), algorithm, votes)?;
    let all: Vec<usize> = (1..=nodes).collect();

    cluster.lab_mut().partition(&[&all[..nodes - 1], &[nodes, nodes + 1]])?;
    wait_alone(&cluster, nodes, 1)?;
    let log = cluster.node(nodes)?.log();
    ensure!(!log.contains("quorum lost"), "it lost quorum: {log}");

    cluster.lab_mut().heal()?;
    wait_for_votes(&cluster, &all, votes)
}

#[test]
fn one_of_two_parts_has_quorum() -> Result<()> {
    // Three nodes, and a device with two votes.
    expect_isolated_node_keeps_quorum(3, "lms", 5)
}

#[test]
fn a_node_whose_cable_is_pulled_stops_first() -> Result<()> {
    // Two nodes, and a device with one vote. Node 1 is the one that is cut off from everything.
    expect_isolated_node_keeps_quorum(2, "ffsplit", 3)
}

/// Node 2 gets the vote while node 1 is paused. With `lms`, node 1 wins the tie if it returns to
/// the server before its membership has changed, and the server does not tell node 2. Node 2 must
/// still lose quorum before node 1 gets it.
#[test]
fn a_vote_that_the_server_has_moved_ends() -> Result<()> {
    let (mut cluster, _daemons) = start_with_devices(Conf::new(2).token(4000), "lms", 3)?;
    cluster.node(1)?.pause()?;
    cluster.lab_mut().cut(1, 2)?;
    cluster.wait_formed(&[2], BOUND)?;

    cluster.node(1)?.resume()?;
    wait_alone(&cluster, 1, 2)
}
