//! Tests clusters in networks that block multicast.
//!
//! The nodes must fall back to unicast without any change of membership or quorum, and must report
//! the problem in their status.

use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::{Cluster, now_ns},
    conf::Conf,
    load::send_and_receive,
};
use std::{thread::sleep, time::Duration};

/// Returns the network problems that the status of a node lists, in lower case.
fn path_troubles(cluster: &Cluster, number: usize) -> Result<String> {
    let troubles = cluster.node(number)?.status()?.raw["path_troubles"].to_string();
    Ok(troubles.to_lowercase())
}

fn any_reports_multicast_trouble(cluster: &Cluster, numbers: &[usize]) -> Result<bool> {
    for &number in numbers {
        if path_troubles(cluster, number)?.contains("multicast") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Starts three nodes that receive no multicast. It does not wait for them to form a cluster.
fn without_multicast(conf: &Conf) -> Result<Cluster> {
    let mut cluster = binaries::cluster(conf)?;
    for number in 1..=3 {
        cluster.lab_mut().block_multicast(number)?;
    }
    cluster.start_all()?;
    Ok(cluster)
}

#[test]
fn multicast_may_fail_and_recover_without_a_change_of_membership() -> Result<()> {
    let scale = Scale::short();
    let mut watched = WatchedCluster::new(&scale, 3)?;
    ensure!(
        !any_reports_multicast_trouble(&watched.cluster, &watched.all)?,
        "trouble before there is any"
    );

    // Multicast fails for one node that is not the coordinator (the node that orders all messages),
    // and then for all.
    let deaf = watched.ordinary()?.last().copied().unwrap_or(3);
    for blocked in [vec![deaf], watched.all.clone()] {
        let since = now_ns();
        for &number in &blocked {
            watched.cluster.lab_mut().block_multicast(number)?;
        }
        let all = watched.all.clone();
        let timeout = Duration::from_secs(15);
        watched.cluster.wait_until("the trouble reported", timeout, |cluster| {
            any_reports_multicast_trouble(cluster, &all)
        })?;
        // Wait for four times the timeout after which a silent member counts as dead.
        sleep(scale.tokens(4.0));
        watched.watch.expect_unchanged(&watched.all, since)?;
    }

    let since = now_ns();
    watched.cluster.lab_mut().heal()?;
    let all = watched.all.clone();
    watched.cluster.wait_until("the trouble over", Duration::from_secs(20), |cluster| {
        any_reports_multicast_trouble(cluster, &all).map(|reported| !reported)
    })?;
    watched.watch.expect_unchanged(&watched.all, since)?;
    Ok(())
}

#[test]
fn a_cluster_forms_without_multicast() -> Result<()> {
    let cluster = without_multicast(&Scale::short().conf(3))?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(20))?;
    cluster.wait_until("the trouble reported", Duration::from_secs(15), |cluster| {
        any_reports_multicast_trouble(cluster, &[1, 2, 3])
    })?;
    Ok(())
}

/// Each node takes a turn as the sender, because the messages of the coordinator, which orders all
/// messages, are received differently from those of other members.
#[test]
fn infrequent_messages_arrive_promptly_without_multicast() -> Result<()> {
    let cluster = without_multicast(&Scale::short().conf(3))?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(20))?;

    for sender in 1..=3 {
        let others = (1..=3).filter(|number| *number != sender);
        let others: Vec<_> = others.map(|number| cluster.node(number)).collect::<Result<_>>()?;
        let arguments = format!("--group from{sender} --count 3 --members 3 --patience 20");
        let sent =
            send_and_receive(cluster.node(sender)?, &others, &arguments, "--size 64 --rate 0.5")?;

        // The median latency must be below half a second, which leaves room for slow machines.
        let p50 = sent.first().and_then(|load| load.p50_us);
        ensure!(p50.is_some_and(|us| us < 500_000.0), "node {sender}: {sent:?}");
    }
    Ok(())
}

#[test]
fn the_unicast_transport_neither_uses_nor_misses_multicast() -> Result<()> {
    let mut conf = Scale::short().conf(3);
    "transport=\"udpu\"".clone_into(&mut conf.cman);
    let cluster = without_multicast(&conf)?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(10))?;
    // Leave the nodes time to report a problem with multicast.
    sleep(Duration::from_secs(3));

    ensure!(!any_reports_multicast_trouble(&cluster, &[1, 2, 3])?, "udpu misses multicast");
    let status = cluster.node(1)?.status()?;
    let multicast = &status.raw["links"][0]["multicast"];
    ensure!(multicast.is_null(), "udpu has the multicast address {multicast}");
    ensure!(status.is_formed(&[1, 2, 3]), "it fell apart: {:?}", status.view);
    Ok(())
}
