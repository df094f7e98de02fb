//! Where multicast is blocked, the cluster uses unicast and reports it.

use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::{Cluster, now_ns},
    conf::Conf,
    load::send_and_receive,
};
use std::{thread::sleep, time::Duration};

/// All parts of a node's status that may name the problem.
fn reported(cluster: &Cluster, number: usize) -> Result<String> {
    let troubles = cluster.node(number)?.status()?.raw["path_troubles"].to_string();
    Ok(troubles.to_lowercase())
}

fn any_reports(cluster: &Cluster, numbers: &[usize]) -> Result<bool> {
    for &number in numbers {
        if reported(cluster, number)?.contains("multicast") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Three nodes, just started, that get no multicast.
fn without_multicast(conf: &Conf) -> Result<Cluster> {
    let mut cluster = binaries::cluster(conf)?;
    for number in 1..=3 {
        cluster.lab_mut().block_multicast(number)?;
    }
    cluster.start_all()?;
    Ok(cluster)
}

#[test]
fn it_may_fail_for_one_or_for_all_and_come_back() -> Result<()> {
    let scale = Scale::short();
    let mut watched = WatchedCluster::new(&scale, 3)?;
    ensure!(!any_reports(&watched.cluster, &watched.all)?, "trouble before there is any");
    let deaf = watched.ordinary()?.last().copied().unwrap_or(3);
    for blocked in [vec![deaf], watched.all.clone()] {
        let since = now_ns();
        for &number in &blocked {
            watched.cluster.lab_mut().block_multicast(number)?;
        }
        let all = watched.all.clone();
        let reported = Duration::from_secs(15);
        watched
            .cluster
            .wait_until("the trouble reported", reported, |cluster| any_reports(cluster, &all))?;
        sleep(scale.tokens(4.0));
        watched.watch.expect_unchanged(&watched.all, since)?;
    }
    let since = now_ns();
    watched.cluster.lab_mut().heal()?;
    let all = watched.all.clone();
    watched.cluster.wait_until("the trouble over", Duration::from_secs(20), |cluster| {
        any_reports(cluster, &all).map(|reported| !reported)
    })?;
    watched.watch.expect_unchanged(&watched.all, since)?;
    Ok(())
}

#[test]
fn a_cluster_forms_without_it() -> Result<()> {
    let cluster = without_multicast(&Scale::short().conf(3))?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(20))?;
    cluster.wait_until("the trouble reported", Duration::from_secs(15), |cluster| {
        any_reports(cluster, &[1, 2, 3])
    })?;
    Ok(())
}

/// From each node: members receive a coordinator's multicast in another way than a member's.
#[test]
fn messages_after_pauses_arrive_without_it() -> Result<()> {
    let cluster = without_multicast(&Scale::short().conf(3))?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(20))?;
    for speaker in 1..=3 {
        let others = (1..=3).filter(|number| *number != speaker);
        let others: Vec<_> = others.map(|number| cluster.node(number)).collect::<Result<_>>()?;
        let words = format!("--group from{speaker} --count 3 --members 3 --patience 20");
        let sent =
            send_and_receive(cluster.node(speaker)?, &others, &words, "--size 64 --rate 0.5")?;
        // Half of them at least; the bound is generous for slow machines.
        let p50 = sent.first().and_then(|load| load.p50_us);
        ensure!(p50.is_some_and(|us| us < 500_000.0), "node {speaker}: {sent:?}");
    }
    Ok(())
}

#[test]
fn udpu_needs_none_and_misses_none() -> Result<()> {
    let mut conf = Scale::short().conf(3);
    "transport=\"udpu\"".clone_into(&mut conf.cman);
    let cluster = without_multicast(&conf)?;
    cluster.wait_formed(&[1, 2, 3], Duration::from_secs(10))?;
    sleep(Duration::from_secs(3));
    ensure!(!any_reports(&cluster, &[1, 2, 3])?, "udpu misses multicast");
    let status = cluster.node(1)?.status()?;
    let multicast = &status.raw["links"][0]["multicast"];
    ensure!(multicast.is_null(), "udpu has the multicast address {multicast}");
    ensure!(status.is_formed(&[1, 2, 3]), "it fell apart: {:?}", status.view);
    Ok(())
}
