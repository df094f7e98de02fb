//! Replaces the cluster's encryption key again and again, while all nodes send messages.
//!
//! No message may be lost, and a rotation by itself must not change the *view*, the agreed list of
//! members. Two rotations coincide with a fault: a member is cut off, and the coordinator (the node
//! that proposed the view) dies. In the end, the first key must no longer be accepted.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{Cluster, ids},
    figure::Figure,
    node::Node,
    ordered::{Load, Members, check},
    report::Event,
    timeout::TIMEOUT,
};
use anyhow::{Result, ensure};
use std::{fs, process::Stdio, thread::sleep, time::Duration};

const NODES: usize = 5;
/// How often the key changes.
const ROTATIONS: usize = 20;
/// What each node sends.
const LOAD: Load = Load { rate: 50, size: None };
const ROTATION_WITH_PARTITION: usize = 7;
const ROTATION_WITH_CRASH: usize = 14;
/// The member that is cut off leaves and returns, and so does the coordinator.
const VIEW_CHANGES_MAX: f64 = 4.0;

/// Runs the scenario, and counts the changes at a node that no fault hits.
pub fn key_rotation(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let first_key = fs::read(watched.cluster.node(1)?.keyfile())?;
    let coordinator = watched.coordinator()?;
    let ordinary = watched.ordinary()?;
    let observer = ordinary[0];
    let lost = ordinary[1];
    let seed = 1;
    let members = Members::start(&watched.cluster, LOAD, seed, TIMEOUT)?;

    for rotation in 1..=ROTATIONS {
        match rotation {
            ROTATION_WITH_PARTITION => rotate_without(&mut watched, lost, observer)?,
            ROTATION_WITH_CRASH => rotate_while_dying(&mut watched, coordinator, observer)?,
            _ => rotate(watched.cluster.node(ordinary[rotation % ordinary.len()])?)?,
        }
        wait_one_version(&watched)?;
    }

    // Check that the messages have arrived everywhere, in the same order.
    members.wait_together(&watched.cluster, TIMEOUT)?;
    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    let checked = check(&sessions)?;
    ensure!(checked.pairs > 0, "no two members stayed together");

    let events = watched.watch.events(observer)?;
    let quorum = watched.watch.changes(observer, 0)?.quorum;
    wait_one_key(&watched)?;
    expect_key_refused(&mut watched, lost, &first_key)?;
    Ok(vec![
        Figure::strict("changes of the view", view_changes(&events), "changes", VIEW_CHANGES_MAX),
        Figure::strict("changes of quorum", quorum as f64, "changes", 0.0),
        Figure::information("messages sent", checked.sent as f64, "messages"),
    ])
}

fn rotation_arguments(node: &Node) -> [String; 4] {
    let keyfile = node.keyfile().display().to_string();
    ["key".to_owned(), "rotate".to_owned(), "--keyfile".to_owned(), keyfile]
}

fn rotate(node: &Node) -> Result<()> {
    node.tool_prints(&rotation_arguments(node).each_ref().map(String::as_str))?;
    Ok(())
}

/// Rotates the key while `lost` is cut off. That node must get the new key when it returns.
fn rotate_without(watched: &mut WatchedCluster, lost: usize, operator_node: usize) -> Result<()> {
    let others = watched.others(&[lost]);
    watched.cluster.lab_mut().partition(&[&[lost], &others])?;
    watched.cluster.wait_formed(&others, TIMEOUT)?;
    rotate(watched.cluster.node(operator_node)?)?;
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&watched.all, TIMEOUT)?;
    Ok(())
}

/// Kills the coordinator during a rotation, which must either succeed or be repeatable.
fn rotate_while_dying(
    watched: &mut WatchedCluster,
    coordinator: usize,
    operator_node: usize,
) -> Result<()> {
    let node = watched.cluster.node(operator_node)?;
    let mut command = node.tool_command();
    command.args(rotation_arguments(node)).stdout(Stdio::null()).stderr(Stdio::null());

    let mut rotation = command.spawn()?;
    // Give the command time to start, and the members time to begin switching.
    sleep(Duration::from_millis(20));
    watched.cluster.node_mut(coordinator)?.kill()?;

    let succeeded = rotation.wait()?.success();
    watched.cluster.wait_formed(&watched.others(&[coordinator]), TIMEOUT)?;
    if !succeeded {
        rotate(watched.cluster.node(operator_node)?)?;
    }
    watched.restore(&[coordinator])
}

/// Waits until all nodes have the same version of the configuration.
fn wait_one_version(watched: &WatchedCluster) -> Result<()> {
    let same = |cluster: &Cluster| {
        let statuses = cluster.statuses(&watched.all).into_iter();
        let versions: Result<Vec<_>> = statuses.map(|status| Ok(status?.config_version)).collect();
        Ok(versions?.windows(2).all(|two| two[0] == two[1]))
    };
    watched.cluster.wait_until("one version everywhere", TIMEOUT, same)?;
    Ok(())
}

/// Waits until each node has the same key, and no other one.
fn wait_one_key(watched: &WatchedCluster) -> Result<()> {
    let same = |cluster: &Cluster| {
        let read = |&number: &usize| Ok(fs::read_to_string(cluster.node(number)?.keyfile())?);
        let keys = watched.all.iter().map(read).collect::<Result<Vec<_>>>()?;
        Ok(keys.iter().all(|key| *key == keys[0] && key.lines().count() == 1))
    };
    watched.cluster.wait_until("one key everywhere", TIMEOUT, same)?;
    Ok(())
}

/// Restarts a node with only the old `key`, and checks that it cannot join.
fn expect_key_refused(watched: &mut WatchedCluster, number: usize, key: &[u8]) -> Result<()> {
    let others = watched.others(&[number]);
    let node = watched.cluster.node_mut(number)?;
    node.stop(TIMEOUT)?;
    fs::write(node.keyfile(), key)?;
    node.start()?;

    watched.cluster.wait_formed(&others, TIMEOUT)?;
    sleep(Duration::from_secs(3)); // More than a join takes.
    let view = watched.cluster.node(others[0])?.status()?.view;
    let members = view.map(|view| view.members);
    ensure!(members == Some(ids(&others)), "a node with an old key joined: {members:?}");
    Ok(())
}

/// Counts the views in `events`, apart from the one with which every stream begins.
fn view_changes(events: &[Event]) -> f64 {
    events.iter().filter_map(Event::members).count().saturating_sub(1) as f64
}
