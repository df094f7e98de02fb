//! Runs Samba's CTDB with cman as its cluster lock, set up as in `docs/manual/ctdb.md`.
//!
//! CTDB's leader is the node that holds the cluster lock, for which it runs `cman lock ctdb`. So
//! the leadership must pass to another node when the leader loses quorum or stops.

use crate::run::{formed, requests, succeeds};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words},
    cluster::Cluster,
    command::run,
    lab::Lab,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

const GUIDE: &str = include_str!("../../../../../docs/manual/ctdb.md");

/// The timeout of each wait. An election and a recovery of CTDB take about ten seconds.
const BOUND: Duration = Duration::from_secs(90);

/// What `ctdb status` prints after a recovery.
const RECOVERED: &str = "Recovery mode:NORMAL";

/// A running `ctdbd`, whose files are all in the test's directory.
struct Ctdbd {
    child: Child,
    namespace: String,
}

/// Kills all processes in the node's network namespace, because the children of `ctdbd` leave its
/// process group.
impl Drop for Ctdbd {
    fn drop(&mut self) {
        let listed = run("ip", &["netns", "pids", &self.namespace]).unwrap_or_default();
        for pid in listed.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
            let _ended = kill_process(pid, Signal::KILL);
        }
        let _ended = (self.child.kill(), self.child.wait());
    }
}

fn base(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.lab().directory().join(format!("ctdb{node}"))
}

/// Returns a command for a program of CTDB on a node. In its test mode, CTDB keeps its sockets
/// below its base directory, so that several nodes can share one file system.
fn command(cluster: &Cluster, node: usize, program: &str) -> Result<Command> {
    let mut command = cluster.lab().command(node, program);
    command.env("CTDB_TEST_MODE", "yes").env("CTDB_BASE", base(cluster, node));
    command.env("CMAN_RUN_DIR", cluster.node(node)?.run_dir()).stdin(Stdio::null());
    Ok(command)
}

fn start(cluster: &Cluster, node: usize) -> Result<Ctdbd> {
    let base = base(cluster, node);
    for directory in ["run", "var", "events/legacy", "volatile", "persistent", "state"] {
        fs::create_dir_all(base.join(directory))?;
    }
    fs::write(base.join("nodes"), [1, 2, 3].map(|number| Lab::address(number) + "\n").concat())?;

    // The setting for the lock comes from the manual, with the path of the program under test.
    let setting =
        GUIDE.lines().find(|line| line.contains("cluster lock =")).context("no setting")?;
    let cman = cluster.node(node)?.program("cman");
    let setting = setting.replace("/usr/sbin/cman", &cman.to_string_lossy());
    let databases = ["volatile", "persistent", "state"]
        .map(|kind| format!("{kind} database directory = {}/{kind}\n", base.display()));
    let conf = format!(
        "[logging]\nlog level = NOTICE\n[cluster]\n{setting}\nnode address = {}\n\
         [database]\n{}[legacy]\nrealtime scheduling = false\n",
        Lab::address(node),
        databases.concat()
    );
    fs::write(base.join("ctdb.conf"), conf)?;

    let log = File::create(base.join("log"))?;
    let mut ctdbd = command(cluster, node, "ctdbd")?;
    ctdbd.arg("--interactive").stdout(log.try_clone()?).stderr(log);
    Ok(Ctdbd { child: ctdbd.spawn()?, namespace: cluster.lab().namespace(node) })
}

/// Waits until these nodes have finished their recovery, and agree that one of them is the leader,
/// namely the holder of the lock. Returns that node.
fn leader_of(cluster: &Cluster, nodes: &[usize]) -> Result<usize> {
    let mut leader = 0;
    let has_leader = |cluster: &Cluster| {
        let listed = requests(cluster, nodes[0])?;
        let holder =
            listed.iter().find(|request| request["lock"] == "ctdb" && request["state"] == "holds");
        leader = usize::try_from(
            holder.and_then(|request| request["node_id"].as_u64()).context("no holder")?,
        )?;

        for node in nodes {
            let status = bounded(command(cluster, *node, "ctdb")?.arg("status"), BOUND)?;
            let status = String::from_utf8(status.stdout)?;
            // CTDB counts from 0.
            let expected = [RECOVERED.to_owned(), format!("Leader:{}", leader - 1)];
            ensure!(expected.iter().all(|line| status.contains(line)), "n{node}: {status}");
        }
        Ok(nodes.contains(&leader))
    };

    let logs = || {
        let log = |node: &usize| fs::read_to_string(base(cluster, *node).join("log"));
        nodes.iter().flat_map(log).collect::<Vec<_>>().join("\n")
    };
    cluster.wait_until("CTDB has a leader", BOUND, has_leader).with_context(logs)?;
    Ok(leader)
}

/// Returns the two other nodes.
fn without(node: usize) -> Vec<usize> {
    (1..=3).filter(|other| *other != node).collect()
}

#[test]
fn the_leader_of_ctdb_follows_the_lock() -> Result<()> {
    let mut cluster = formed(3)?;
    let daemons = [start(&cluster, 1)?, start(&cluster, 2)?, start(&cluster, 3)?];
    let first = leader_of(&cluster, &[1, 2, 3])?;

    // The leader is cut off. The others elect a new one, and the old one bans itself.
    cluster.lab_mut().partition(&[&[first], &without(first)])?;
    leader_of(&cluster, &without(first))?;
    let words = ["no longer holds the lock ctdb", "Banning this node"];
    cluster.wait_until("the former leader has given up", BOUND, |cluster| {
        let log = fs::read_to_string(base(cluster, first).join("log"))?;
        expect_words(&log, &words).map(|()| true)
    })?;

    cluster.lab_mut().heal()?;
    cluster.wait_formed(&[1, 2, 3], BOUND)?;
    // An `unban` that comes too early has no effect, although the next status may show no ban. Only
    // the end of the recovery proves that the ban is over.
    cluster.wait_until("the former leader is not banned", BOUND, |cluster| {
        succeeds(command(cluster, first, "ctdb")?.arg("unban"))?;
        let status = bounded(command(cluster, first, "ctdb")?.arg("status"), BOUND)?;
        let status = String::from_utf8(status.stdout)?;
        Ok(status.contains(RECOVERED) && !status.contains("BANNED"))
    })?;
    let second = leader_of(&cluster, &[1, 2, 3])?;

    // The leader stops cleanly.
    kill_process(Pid::from_child(&daemons[second - 1].child), Signal::TERM)?;
    leader_of(&cluster, &without(second)).map(drop)
}
