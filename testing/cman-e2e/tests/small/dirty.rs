//! Tests that the sides of a partition do not merge again if both carry state (R-80m).
//!
//! A program declares its node *dirty* when it holds state, such as locks, that cannot be merged
//! with that of another partition. A dirty node that returns from another partition is
//! *disallowed*: it may not join. The file `dirty` in the run directory keeps the flag across a
//! crash of the daemon.
//!
//! A *view* is the agreed list of members. `TOKEN_MS` is how long a member may be silent before it
//! counts as dead.

use anyhow::{Result, ensure};
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Message, Notice, Reply, Request},
    split_connection::{EventConnection, RequestConnection},
};
use cman_e2e::{
    attempt::expect_words,
    binaries,
    cases::WatchedCluster,
    cluster::{Cluster, now_ns},
    conf::Conf,
    report::Event,
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use std::{fs, thread::sleep, time::Duration};

const TOKEN_MS: u64 = 1000;

/// Exit status of a daemon that was killed, refused or disallowed.
const MUST_NOT_JOIN: Option<i32> = Some(3);

/// Declares these nodes dirty.
fn set_dirty(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    for &number in numbers {
        let run_dir = cluster.node(number)?.run_dir();
        let calls = RequestConnection::open(&run_dir, Socket::Admin, "state")?;
        let reply = calls.request(Request::Classic(ClassicRequest::SetDirty))?;
        ensure!(matches!(reply, Reply::Done), "node {number}: {reply:?}");
        ensure!(run_dir.join("dirty").exists(), "node {number} keeps no mark");
        let text = cluster.node(number)?.tool_prints(&["status"])?;
        expect_words(&text, &["Flags:", "Dirty"])?;
    }
    // Give the flag time to reach the coordinator, the node that admits new members.
    sleep(Duration::from_millis(TOKEN_MS / 4));
    Ok(())
}

/// Returns the state of each node, in the order of their ids, as the node `number` sees it.
fn states(cluster: &Cluster, number: usize) -> Result<Vec<String>> {
    Ok(cluster.node(number)?.nodes()?.into_iter().map(|row| row.state).collect())
}

#[test]
fn a_side_with_state_ends_when_it_meets_the_quorum() -> Result<()> {
    let mut watched = WatchedCluster::of(&Conf::new(3).token(TOKEN_MS))?;
    set_dirty(&watched.cluster, &[1, 2, 3])?;

    let away = watched.coordinator()?;
    let others = watched.others(&[away]);
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&others, &[away]])?;
    watched.watch.wait_formed(&others, &others, since, TIMEOUT)?;
    watched.watch.wait_inquorate(&[away], since, TIMEOUT)?;
    sleep(Duration::from_millis(TOKEN_MS));

    // When the network heals, the lone node is killed, and the others are not disturbed.
    let healed = now_ns();
    watched.cluster.lab_mut().heal()?;
    let ended = watched.cluster.node_mut(away)?.wait_exit(TIMEOUT)?;
    ensure!(ended.code() == MUST_NOT_JOIN, "node {away} ended with {ended}");
    let log = watched.cluster.node(away)?.log();
    expect_words(&log, &["killed, because", "carries state", "reboot"])?;
    sleep(Duration::from_millis(TOKEN_MS * 2));
    let changes = watched.watch.most_changes(&others, healed)?;
    ensure!(changes.views == 0 && changes.quorum == 0, "the others noticed: {changes:?}");

    // Only one of the others logs that it has killed the node.
    let other_nodes = others.iter().filter_map(|&other| watched.cluster.node(other).ok());
    let reported =
        other_nodes.filter(|node| node.log().contains("is disallowed, and killed")).count();
    ensure!(reported == 1, "{reported} of the others say so in their logs");

    // Its daemon does not start again before a reboot, or until an administrator allows it.
    watched.cluster.node_mut(away)?.start()?;
    let refused = watched.cluster.node_mut(away)?.wait_exit(TIMEOUT)?;
    ensure!(refused.code() == MUST_NOT_JOIN, "started again it ended with {refused}");
    let log = watched.cluster.node(away)?.log();
    expect_words(&log, &["must not join", "reboot or fence this node"])?;
    watched.cluster.node_mut(away)?.arguments.push("--force-clean".to_owned());
    watched.restore(&[away])?;
    expect_words(&watched.cluster.node(away)?.log(), &["because of --force-clean"])
}

#[test]
fn halves_with_state_stay_apart_until_one_is_restarted() -> Result<()> {
    let mut watched = WatchedCluster::of(&Conf::new(4).token(TOKEN_MS))?;
    set_dirty(&watched.cluster, &[1, 2, 3, 4])?;
    watched.cluster.lab_mut().partition(&[&[1, 2], &[3, 4]])?;
    // A side without quorum would keep its silent members for a while, so it is told to drop them.
    watched.cluster.remove_silent(&[1, 2], TIMEOUT)?;
    watched.cluster.remove_silent(&[3, 4], TIMEOUT)?;
    sleep(Duration::from_millis(TOKEN_MS));

    // Subscribe to notifications, heal the network, and wait until each half disallows the other.
    let run_dir = watched.cluster.node(1)?.run_dir();
    let calls = RequestConnection::open(&run_dir, Socket::Public, "watcher")?;
    let notices = EventConnection::open(&run_dir, Socket::Public, "watcher", calls.ticket()?)?;
    calls.request(Request::Classic(ClassicRequest::Notify { on: true }))?;
    let healed = now_ns();
    watched.cluster.lab_mut().heal()?;
    for (number, other_half) in [(1, [3, 4]), (2, [3, 4]), (3, [1, 2]), (4, [1, 2])] {
        watched.cluster.wait_until("the others are disallowed", TIMEOUT, |cluster| {
            let states = states(cluster, number)?;
            let is_disallowed =
                |other: &usize| states.get(other - 1).is_some_and(|state| state == "disallowed");
            Ok(other_half.iter().all(is_disallowed))
        })?;
    }

    // Clients are told, although the list of members has not changed.
    let reported = |event: &Event| event.event == "node" && event.fields["change"] == "disallowed";
    watched.watch.wait(TIMEOUT, "event of both", |watch| {
        Ok(watch.events(1)?.iter().filter(|event| reported(event)).count() == 2)
    })?;
    let state = Message::Notice(Notice::State { quorate: false });
    watched.cluster.wait_until("notice to programs", TIMEOUT, |_| {
        Ok(notices.take()? == Some(state.clone()))
    })?;

    // The halves stay apart, and the tool shows why.
    sleep(Duration::from_millis(TOKEN_MS * 8));
    let changes = watched.watch.most_changes(&watched.all, healed)?;
    ensure!(changes.views == 0 && changes.quorum == 0, "a view changed: {changes:?}");
    let text = watched.cluster.node(1)?.tool_prints(&["status"])?;
    expect_words(&text, &["DisallowedNodes", "Disallowed nodes: n3 n4", "Activity blocked"])?;
    let nodes = watched.cluster.node(1)?.tool_prints(&["nodes"])?;
    // The status letter `d` stands for a disallowed node.
    ensure!(nodes.lines().filter(|line| line.contains("   d ")).count() == 2, "{nodes}");

    // One half reboots, which removes its flags, and may then join.
    watched.cluster.kill_together(&[3, 4])?;
    for number in [3, 4] {
        fs::remove_file(watched.cluster.node(number)?.run_dir().join("dirty"))?;
    }
    watched.restore(&[3, 4])?;
    let states = states(&watched.cluster, 1)?;
    ensure!(states.iter().all(|state| state == "member"), "{states:?}");
    Ok(())
}

#[test]
fn a_daemon_that_died_on_a_node_with_state_does_not_start_again() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(1).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    set_dirty(&cluster, &[1])?;
    let node = cluster.node_mut(1)?;
    let file = node.run_dir().join("dirty");
    node.kill()?;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    ensure!(fs::read_to_string(&file)?.contains(boot.trim()), "the mark names no boot");

    // The daemon refuses to start, also if the file is damaged.
    node.start()?;
    let refused = node.wait_exit(TIMEOUT)?;
    ensure!(refused.code() == MUST_NOT_JOIN, "it ended with {refused}");
    expect_words(&node.log(), &["must not join", "--force-clean"])?;
    fs::write(&file, "what is this")?;
    node.start()?;
    let refused = node.wait_exit(TIMEOUT)?;
    ensure!(refused.code() == MUST_NOT_JOIN, "it ended with {refused}");
    expect_words(&node.log(), &["cman-dirty-1", "does not contain"])?;

    // A flag with the id of another boot is removed at the start. A clean leave removes the flag
    // too.
    fs::write(&file, "cman-dirty-1 00000000-0000-4000-8000-000000000000\n")?;
    for leaves_by_signal in [false, true] {
        cluster.node_mut(1)?.start()?;
        cluster.wait_formed(&[1], TIMEOUT)?;
        ensure!(!file.exists(), "the mark of another boot stays");
        set_dirty(&cluster, &[1])?;
        if leaves_by_signal {
            cluster.node(1)?.signal(Signal::TERM)?;
        } else {
            cluster.node(1)?.tool_prints(&["leave", "-w"])?;
        }
        let left = cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
        ensure!(left.success() && !file.exists(), "{left}, and the mark stays: {}", file.exists());
    }
    Ok(())
}

/// At boot, services that mount file systems may set the flag before the node has joined.
#[test]
fn a_node_may_be_marked_before_it_is_a_member() -> Result<()> {
    // With a longer timeout, node 1 looks for the other node for longer before it forms a view.
    let mut cluster = binaries::cluster(&Conf::new(2).token(TOKEN_MS * 3))?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_until("answer", TIMEOUT, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    ensure!(cluster.node(1)?.status()?.view.is_none(), "it is a member already");
    set_dirty(&cluster, &[1])?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    Ok(())
}
