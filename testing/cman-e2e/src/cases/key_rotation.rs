//! New keys of the cluster while messages flow.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{Cluster, ids},
    figure::Figure,
    node::Node,
    ordered::{Load, Members, check},
    report::Event,
};
use anyhow::{Result, ensure};
use std::{fs, process::Stdio, thread::sleep, time::Duration};

/// How many nodes are in it.
const NODES: usize = 5;
/// How often the key changes.
const ROTATIONS: usize = 20;
/// The load of a member.
const LOAD: Load = Load { rate: 50, size: None };
/// During this rotation a member is disconnected.
const DISCONNECTED: usize = 7;
/// During this one the coordinator dies.
const COORDINATOR_DIES: usize = 14;
/// The member that is disconnected leaves and returns, and so does the coordinator.
const CHANGES: f64 = 4.0;
/// Bound for steps that take no time of their own.
const BOUND: Duration = Duration::from_secs(60);

/// Twenty rotations. No message is lost, and only the faults change the view.
pub fn key_rotation(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, NODES)?;
    let first_key = fs::read(watched.cluster.node(1)?.keyfile())?;
    let (coordinator, ordinary) = (watched.coordinator()?, watched.ordinary()?);
    let (observer, lost) = (ordinary[0], ordinary[1]);
    let members = Members::start(&watched.cluster, LOAD, 1, BOUND)?;
    for rotation in 1..=ROTATIONS {
        match rotation {
            DISCONNECTED => rotate_without(&mut watched, lost, observer)?,
            COORDINATOR_DIES => rotate_while_dying(&mut watched, coordinator, observer)?,
            _ => rotate(watched.cluster.node(ordinary[rotation % ordinary.len()])?)?,
        }
        wait_one_version(&watched)?;
    }
    members.wait_together(&watched.cluster, BOUND)?;
    let sessions = members.settle(&watched.cluster, BOUND)?;
    let checked = check(&sessions)?;
    ensure!(checked.pairs > 0, "no two members stayed together");
    let events = watched.watch.events(observer)?;
    let quorum = watched.watch.changes(observer, 0)?.quorum;
    wait_one_key(&watched)?;
    refuses(&mut watched, lost, &first_key)?;
    Ok(vec![
        Figure::strict("changes of the view", view_changes(&events), "changes", CHANGES),
        Figure::strict("changes of quorum", quorum as f64, "changes", 0.0),
        Figure::information("messages sent", checked.sent as f64, "messages"),
    ])
}

fn rotation_arguments(node: &Node) -> [String; 4] {
    let keyfile = node.keyfile().display().to_string();
    ["key".to_owned(), "rotate".to_owned(), "--keyfile".to_owned(), keyfile]
}

fn rotate(node: &Node) -> Result<()> {
    node.tool_prints(&rotation_arguments(node).each_ref().map(String::as_str)).map(drop)
}

/// A member is disconnected during the rotation, and gets the key when it returns.
fn rotate_without(watched: &mut WatchedCluster, lost: usize, at: usize) -> Result<()> {
    let others = watched.others(&[lost]);
    watched.cluster.lab_mut().partition(&[&[lost], &others])?;
    watched.cluster.wait_formed(&others, BOUND)?;
    rotate(watched.cluster.node(at)?)?;
    watched.cluster.lab_mut().heal()?;
    watched.cluster.wait_formed(&watched.all, BOUND).map(drop)
}

/// The coordinator dies while the members switch. The rotation succeeds, or can be repeated.
fn rotate_while_dying(watched: &mut WatchedCluster, coordinator: usize, at: usize) -> Result<()> {
    let node = watched.cluster.node(at)?;
    let mut command = node.tool_command();
    command.args(rotation_arguments(node)).stdout(Stdio::null()).stderr(Stdio::null());
    let mut rotation = command.spawn()?;
    sleep(Duration::from_millis(20)); // The program starts, and the members begin to switch.
    watched.cluster.node_mut(coordinator)?.kill()?;
    let succeeded = rotation.wait()?.success();
    watched.cluster.wait_formed(&watched.others(&[coordinator]), BOUND)?;
    if !succeeded {
        rotate(watched.cluster.node(at)?)?;
    }
    watched.restore(&[coordinator])
}

fn wait_one_version(watched: &WatchedCluster) -> Result<()> {
    let same = |cluster: &Cluster| {
        let statuses = cluster.statuses(&watched.all).into_iter();
        let versions: Result<Vec<_>> = statuses.map(|status| Ok(status?.config_version)).collect();
        Ok(versions?.windows(2).all(|two| two[0] == two[1]))
    };
    watched.cluster.wait_until("one version everywhere", BOUND, same).map(drop)
}

/// Waits until each node has the same key, and no other one.
fn wait_one_key(watched: &WatchedCluster) -> Result<()> {
    let same = |cluster: &Cluster| {
        let read = |&number: &usize| Ok(fs::read_to_string(cluster.node(number)?.keyfile())?);
        let keys = watched.all.iter().map(read).collect::<Result<Vec<_>>>()?;
        Ok(keys.iter().all(|key| *key == keys[0] && key.lines().count() == 1))
    };
    watched.cluster.wait_until("one key everywhere", BOUND, same).map(drop)
}

/// A node that has only an earlier key does not get in.
fn refuses(watched: &mut WatchedCluster, number: usize, key: &[u8]) -> Result<()> {
    let others = watched.others(&[number]);
    let node = watched.cluster.node_mut(number)?;
    node.stop(BOUND)?;
    fs::write(node.keyfile(), key)?;
    node.start()?;
    watched.cluster.wait_formed(&others, BOUND)?;
    sleep(Duration::from_secs(3)); // More than a join takes.
    let view = watched.cluster.node(others[0])?.status()?.view;
    let members = view.map(|view| view.members);
    ensure!(members == Some(ids(&others)), "a node with an old key joined: {members:?}");
    Ok(())
}

/// How often programs saw another view.
fn view_changes(events: &[Event]) -> f64 {
    events.iter().filter_map(Event::members).count().saturating_sub(1) as f64
}
