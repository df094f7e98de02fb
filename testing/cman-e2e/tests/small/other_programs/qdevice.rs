//! The quorum device of corosync, unmodified: `corosync-qdevice` on each node, and `corosync-qnetd`
//! on a machine that the nodes reach independently of each other.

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

fn alarms(cluster: &Cluster, node: usize) -> Result<String> {
    Ok(cluster.node(node)?.status()?.raw["alarms"].to_string())
}

/// One of two nodes starts alone, loses the other one without losing quorum, and starts its device
/// again meanwhile. After a restart of its daemon the device finds its settings.
#[test]
fn one_of_two_nodes_goes_on_without_a_pause() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2), "ffsplit")?;
    cluster.node_mut(1)?.start()?;
    let first = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], BOUND)?;
    expect_words(&alarms(&cluster, 2)?, &["start `corosync-qdevice`"])?;
    let second = Daemon::device(&cluster, 2)?;
    cluster.wait_until("the new vote is reported", BOUND, |cluster| {
        Ok(alarms(cluster, 2)?.contains("does not count yet"))
    })?;
    wait_for_votes(&cluster, &[1, 2], 3)?;
    let left = alarms(&cluster, 2)?;
    ensure!(!left.contains("quorum device"), "the vote counts: {left}");
    // Without power, a machine closes no connection: the server notices it late.
    cluster.lab_mut().partition(&[&[1, 3], &[2]])?;
    cluster.kill_together(&[2])?;
    drop(second);
    wait_for_votes(&cluster, &[1], 2)?;
    let log = cluster.node(1)?.log();
    ensure!(!log.contains("quorum lost"), "node 1 lost quorum: {log}");
    drop(first);
    let again = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)?;
    drop(again);
    cluster.node_mut(1)?.stop(BOUND)?;
    cluster.node_mut(1)?.start()?;
    let _after_restart = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// The time from the death of node 2 to the view of node 1, with all defaults.
fn takeover_by_qdevice() -> Result<Duration> {
    let (mut cluster, _server) = with_server(Conf::new(2), "ffsplit")?;
    [1, 2].into_iter().try_for_each(|node| cluster.node_mut(node)?.start())?;
    let (_first, second) = (Daemon::device(&cluster, 1)?, Daemon::device(&cluster, 2)?);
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

#[test]
fn a_witness_is_faster() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let (_, witness) = fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    drop(fixture);
    let qdevice = takeover_by_qdevice()?;
    let ratio = witness.as_secs_f64() / qdevice.as_secs_f64();
    println!("witness {witness:.2?}, corosync-qdevice {qdevice:.2?}, ratio {ratio:.2}");
    ensure!(ratio < 1.0, "the witness takes {witness:?}, corosync-qdevice {qdevice:?}");
    Ok(())
}

/// The first view of a node that starts alone takes longer than the library waits by itself.
#[test]
fn the_device_waits_for_the_first_view_of_a_long_token() -> Result<()> {
    let (mut cluster, _server) = with_server(Conf::new(2).token(15_000), "ffsplit")?;
    cluster.node_mut(1)?.start()?;
    let _device = Daemon::device(&cluster, 1)?;
    wait_for_votes(&cluster, &[1], 2)
}

/// `quorum_dev_poll`. With a token of a second, a program notices a lost server well after a lease
/// has ended.
const PERIOD: Duration = Duration::from_secs(4);

/// These nodes, whose devices all vote. The daemons of the devices come with them.
fn voting(conf: Conf, algorithm: &str, votes: u32) -> Result<(Cluster, Vec<Daemon>)> {
    let cman = format!("quorum_dev_poll=\"{}\"", PERIOD.as_millis());
    let all: Vec<usize> = (1..=conf.nodes).collect();
    let (mut cluster, server) = with_server(Conf { cman, ..conf }, algorithm)?;
    all.iter().try_for_each(|&node| cluster.node_mut(node)?.start())?;
    let devices = all.iter().map(|&node| Daemon::device(&cluster, node));
    let daemons = devices.chain([Ok(server)]).collect::<Result<_>>()?;
    wait_for_votes(&cluster, &all, votes)?;
    // Until then the last message to the server is newer than the last check of the connection.
    sleep(PERIOD);
    Ok((cluster, daemons))
}

/// Waits until `node` acts in a view of its own. `other` must have stopped by then.
fn wait_alone(cluster: &Cluster, node: usize, other: usize) -> Result<()> {
    let acts = |cluster: &Cluster| {
        let acts_alone = cluster.node(node)?.status()?.is_formed(&ids(&[node]));
        let both_act = acts_alone && cluster.node(other)?.status()?.quorum.quorate;
        ensure!(!both_act, Forbidden("both parts act"));
        Ok(acts_alone)
    };
    cluster.wait_until(&format!("node {node} acts with the device"), BOUND, acts).map(drop)
}

/// The last node keeps only the server, the others only each other. They notice later than the
/// server that they have lost it.
fn the_last_node_goes_on(nodes: usize, algorithm: &str, votes: u32) -> Result<()> {
    let (mut cluster, _daemons) = voting(Conf::new(nodes).token(1000), algorithm, votes)?;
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
    the_last_node_goes_on(3, "lms", 5)
}

#[test]
fn a_node_whose_cable_is_pulled_stops_first() -> Result<()> {
    the_last_node_goes_on(2, "ffsplit", 3)
}

/// With `lms` a node wins the tie that returns to the server before its view changes, and the
/// server tells no other.
#[test]
fn a_vote_that_the_server_has_moved_ends() -> Result<()> {
    let (mut cluster, _daemons) = voting(Conf::new(2).token(4000), "lms", 3)?;
    cluster.node(1)?.pause()?;
    cluster.lab_mut().cut(1, 2)?;
    cluster.wait_formed(&[2], BOUND)?;
    cluster.node(1)?.resume()?;
    wait_alone(&cluster, 1, 2)
}
