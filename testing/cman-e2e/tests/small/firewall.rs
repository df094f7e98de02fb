//! A firewall lets the control port through and not the one for messages.

use anyhow::{Result, ensure};
use cman_client::groups::{GroupName, Groups};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::now_ns,
};
use std::time::Duration;

/// The port for messages where the configuration names none.
const DATA_PORT: u16 = 5404;

/// Waits until the members' logs name the blocked port.
fn wait_reported(watched: &mut WatchedCluster) -> Result<()> {
    let wait =
        watched.cluster.wait_until("the report of the fault", Duration::from_secs(20), |cluster| {
            let reported =
                |number| Ok::<_, anyhow::Error>(cluster.node(number)?.log().contains("data port"));
            Ok(reported(1)? || reported(2)?)
        });
    wait.map(drop)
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
    // It is looked after again within a minute.
    watched.cluster.wait_formed(&[1, 2, 3], Duration::from_secs(80))?;
    Ok(())
}

/// Such a firewall admits messages until the first pause. Only nodes without this risk are admitted
/// to the view.
#[test]
fn a_firewall_that_lets_in_answers_alone_is_no_open_port() -> Result<()> {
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
fn a_coordinator_without_messages_makes_room() -> Result<()> {
    let scale = Scale::short();
    let mut watched = WatchedCluster::new(&scale, 3)?;
    let coordinator = watched.coordinator()?;
    let others = watched.others(&[coordinator]);
    watched.cluster.lab_mut().close_port(coordinator, DATA_PORT)?;
    // The blocked port shows only when a message is sent. The message is delivered in the view of
    // the others.
    let speaker = watched.cluster.node(others.first().copied().unwrap_or(1))?;
    let mut groups = Groups::open(&speaker.run_dir(), "firewall")?;
    groups.join(&GroupName::new(b"firewall")?)?;
    watched.cluster.wait_formed(&others, Duration::from_secs(30))?;
    let since = now_ns();
    std::thread::sleep(scale.tokens(10.0));
    watched.watch.expect_unchanged(&others, since)
}
