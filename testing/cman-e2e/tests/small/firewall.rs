//! Tests a firewall that lets the control port through, but blocks the data port.
//!
//! Heartbeats then arrive and messages do not. Such a node must be kept out of the *view*, the
//! agreed list of members, without disturbing the others. The *coordinator* is the node that
//! proposed the view, and a *token* is the timeout after which a silent member counts as dead.

use anyhow::{Result, ensure};
use cman_client::groups::{GroupName, Groups};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::now_ns,
};
use std::time::Duration;

/// The default UDP port for messages.
const DATA_PORT: u16 = 5404;

/// Waits until the log of node 1 or node 2 names the blocked port.
fn wait_reported(watched: &mut WatchedCluster) -> Result<()> {
    watched.cluster.wait_until("the report of the fault", Duration::from_secs(20), |cluster| {
        let reported = |number| anyhow::Ok(cluster.node(number)?.log().contains("data port"));
        Ok(reported(1)? || reported(2)?)
    })?;
    Ok(())
}

#[test]
fn node_without_messages_is_not_admitted_and_learns_why() -> Result<()> {
    let scale = Scale::short();
    let mut cluster = binaries::cluster(&scale.conf(3))?;
    cluster.lab_mut().close_port(3, DATA_PORT)?;
    let mut watched = WatchedCluster::started(cluster, &[1, 2])?;

    let since = now_ns();
    watched.cluster.node_mut(3)?.start()?;
    wait_reported(&mut watched)?;
    std::thread::sleep(scale.tokens(10.0));
    watched.watch.expect_unchanged(&[1, 2], since)?;
    ensure!(!watched.cluster.node(3)?.status()?.quorum.quorate, "node 3 takes part");

    watched.cluster.lab_mut().heal()?;
    // The members try to admit the node again within a minute.
    watched.cluster.wait_formed(&[1, 2, 3], Duration::from_secs(80))?;
    Ok(())
}

/// A stateful firewall lets messages in only while the node has recently sent some, so they would
/// stop after the first pause. Such a node is not admitted either.
#[test]
fn a_node_whose_firewall_admits_only_answers_is_not_admitted() -> Result<()> {
    let scale = Scale::short();
    let cluster = binaries::cluster(&scale.conf(3))?;
    cluster.lab().let_in_answers(3, DATA_PORT)?;
    let mut watched = WatchedCluster::started(cluster, &[1, 2])?;
    let since = now_ns();
    watched.cluster.node_mut(3)?.start()?;
    wait_reported(&mut watched)?;
    watched.watch.expect_unchanged(&[1, 2], since)
}

#[test]
fn a_coordinator_with_a_blocked_data_port_is_excluded() -> Result<()> {
    let scale = Scale::short();
    let mut watched = WatchedCluster::new(&scale, 3)?;
    let coordinator = watched.coordinator()?;
    let others = watched.others(&[coordinator]);
    watched.cluster.lab_mut().close_port(coordinator, DATA_PORT)?;

    // The fault is noticed only when a message is sent, and joining a group sends one.
    let speaker = watched.cluster.node(others.first().copied().unwrap_or(1))?;
    let mut groups = Groups::open(&speaker.run_dir(), "firewall")?;
    groups.join(&GroupName::new(b"firewall")?)?;
    watched.cluster.wait_formed(&others, Duration::from_secs(30))?;

    // The excluded node does not get back in.
    let since = now_ns();
    std::thread::sleep(scale.tokens(10.0));
    watched.watch.expect_unchanged(&others, since)
}
