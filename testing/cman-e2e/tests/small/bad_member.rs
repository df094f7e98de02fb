//! Tests that one faulty member, network path or configuration file does not cost the other nodes
//! their quorum, and that a growing cluster never has two sides with quorum.
//!
//! A *view* is the list of members that the nodes have agreed on, and its *coordinator* is the node
//! that proposed it. The other members are *ordinary*. A `WatchedCluster` records the views and
//! quorum changes of each node.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::{Cluster, now_ns},
    conf::Conf,
    lab::Lab,
    load,
    timeout::TIMEOUT,
};
use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

/// Checks that these nodes have kept their quorum without interruption since the time `since`.
fn expect_quorum(watched: &WatchedCluster, numbers: &[usize], since: u64) -> Result<()> {
    let changes = watched.watch.most_changes(numbers, since)?;
    ensure!(changes.quorum == 0, "{changes:?} at {numbers:?}\n{}", watched.watch.timeline());
    Ok(())
}

#[test]
fn a_path_with_a_small_mtu_is_named_and_costs_nobody_quorum() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let victim = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[victim]);
    let since = now_ns();

    // Large datagrams no longer reach the victim, so the others exclude it.
    let mtu = 1300;
    for &other in &others {
        watched.cluster.lab_mut().limit_size(other, victim, mtu)?;
    }
    let arguments = "send --group large --size 3000 --rate 50 --seconds 14";
    let sender = load::start(watched.cluster.node(others[0])?, arguments)?;
    // Each of the others gets a view that has only the others.
    watched.watch.wait_view(&others, &others, since, TIMEOUT)?;
    let sent = sender.finish(TIMEOUT)?;
    // The traffic has kept flowing, and the victim has not kept joining and dropping out.
    ensure!(sent.sent > Some(100), "too few messages were sent: {sent:?}");
    expect_quorum(&watched, &others, since)?;
    let views = watched.watch.views(others[0], since)?.len();
    ensure!(views <= 3, "{views} views: the member comes back in vain");

    // The log and `cman_tool links` name the MTU, less 28 bytes of IP and UDP headers.
    watched.cluster.wait_until("the limit in the log", TIMEOUT, |cluster| {
        let mut logs = others.iter().filter_map(|&other| Some(cluster.node(other).ok()?.log()));
        Ok(logs.any(|log| log.contains("datagrams above 1272 bytes do not reach")))
    })?;
    let mut links = others
        .iter()
        .filter_map(|&other| watched.cluster.node(other).ok()?.tool_prints(&["links"]).ok());
    ensure!(links.any(|links| links.contains("datagrams above 1272 bytes do not reach it")));

    watched.cluster.lab_mut().heal()?;
    let all = watched.all.clone();
    watched.cluster.wait_formed(&all, Duration::from_secs(90))?;
    Ok(())
}

#[test]
fn a_member_that_loses_most_datagrams_costs_nobody_quorum() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 5)?;
    let victim = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[victim]);
    let since = now_ns();
    let loss_percent = 60.0;
    watched.cluster.lab_mut().change(|faults| {
        for &other in &others {
            faults.loss(other, victim, loss_percent);
            faults.loss(victim, other, loss_percent);
        }
    })?;

    let arguments = "send --group small --size 100 --rate 100 --seconds 15";
    load::start(watched.cluster.node(others[0])?, arguments)?.finish(TIMEOUT)?;
    expect_quorum(&watched, &others, since)
}

#[test]
fn a_rolling_restart_costs_nobody_quorum() -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    for restarted in 1..=3 {
        let others = watched.others(&[restarted]);
        let since = now_ns();
        watched.watch.remove(restarted);
        watched.cluster.node_mut(restarted)?.stop(TIMEOUT)?;
        watched.cluster.node_mut(restarted)?.start()?;
        let node = watched.cluster.node(restarted)?;

        // Like an administrator, go on to the next node as soon as this one has quorum.
        watched.cluster.wait_until("an answer", TIMEOUT, |_| Ok(node.status().is_ok()))?;
        let waited = node.tool(&["wait", "-q", "-t", "30"])?;
        ensure!(waited.status.success(), "{waited:?}");
        expect_quorum(&watched, &others, since)?;
        watched.watch.add(&watched.cluster, restarted)?;
    }
    Ok(())
}

#[test]
fn a_copy_of_the_coordinator_is_refused_at_once() -> Result<()> {
    let conf = Scale::short().conf(3);
    let copy = 4;
    let lab = Lab::new(copy)?;
    let cluster = Cluster::in_lab(lab, &conf.to_xml(), &binaries::programs()?)?;
    let mut watched = WatchedCluster::started(cluster, &[1, 2, 3])?;

    // Start a fourth machine with the node id of the coordinator.
    let original = watched.coordinator()?;
    let own = format!("\"n{original}\" nodeid");
    let copied = conf.to_xml().replace(&own, &format!("\"n{copy}\" nodeid"));
    let since = now_ns();
    let node = watched.cluster.node_mut(copy)?;
    node.configure_text(&copied)?;
    node.start()?;

    let status = node.wait_exit(Duration::from_secs(5))?;
    // The copy exits with the status for a refusal by the cluster, and its log names an address.
    ensure!(status.code() == Some(3), "it ended with {status}");
    expect_words(&node.log(), &["nodeid", "10.77.0."])?;
    watched.watch.expect_unchanged(&[1, 2, 3], since)
}

#[test]
fn three_nodes_that_get_two_more_have_one_quorum() -> Result<()> {
    let old = Scale::short().conf(3);
    wait_until_all_joined(grow(&old, &Conf { nodes: 5, version: 2, ..old.clone() })?, 5)?;
    Ok(())
}

#[test]
fn a_single_node_that_gets_two_more_has_one_quorum() -> Result<()> {
    let old = Scale::short().conf(1);
    let mut cluster = grow(&old, &Conf { nodes: 3, version: 2, ..old.clone() })?;
    // The change is refused, because two new nodes could outvote the first one without ever having
    // been in contact with it.
    expect_words(&cluster.node(1)?.log(), &["add fewer nodes, start them"])?;

    // Adding one node at a time works.
    for (version, nodes) in [(3, 2), (4, 3)] {
        let next = Conf { nodes, version, ..old.clone() };
        for number in 1..=nodes {
            cluster.node(number)?.configure(&next)?;
        }
        for number in 1..=nodes {
            cluster.node_mut(number)?.kill()?;
            cluster.node_mut(number)?.start()?;
        }
        cluster = wait_until_all_joined(cluster, nodes)?;
    }
    Ok(())
}

#[test]
fn a_pair_that_gets_a_third_node_has_one_quorum() -> Result<()> {
    let new = Conf { version: 2, ..Scale::short().conf(3) };
    let two_node = "two_node=\"1\" expected_votes=\"1\"".to_owned();
    wait_until_all_joined(
        grow(&Conf { nodes: 2, version: 1, cman: two_node, ..new.clone() }, &new)?,
        3,
    )?;
    Ok(())
}

#[test]
fn a_new_file_without_a_new_version_makes_no_second_quorum() -> Result<()> {
    let old = Scale::short().conf(3);
    let cluster = grow(&old, &Conf { nodes: 5, ..old.clone() })?;
    // The members keep the configuration that they agreed on, which does not list the new nodes.
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    Ok(())
}

/// Starts a cluster with the configuration `old`, and copies `new` to all nodes. Then restarts the
/// old nodes one after the other, and starts the added nodes whenever they are not running. Checks
/// throughout that at most one side has quorum.
fn grow(old: &Conf, new: &Conf) -> Result<Cluster> {
    let old_nodes: Vec<usize> = (1..=old.nodes).collect();
    let all: Vec<usize> = (1..=new.nodes).collect();
    let added = all.get(old.nodes..).context("no node is added")?;
    let mut cluster = Cluster::in_lab(Lab::new(new.nodes)?, &old.to_xml(), &binaries::programs()?)?;
    start_stopped(&mut cluster, &old_nodes)?;
    cluster.wait_formed(&old_nodes, TIMEOUT)?;

    for &number in &all {
        cluster.node(number)?.configure(new)?;
    }
    for restarted in old_nodes {
        // An added node exits if the members refuse it, so it gets two attempts per restart.
        for _ in 0..2 {
            start_stopped(&mut cluster, added)?;
            expect_no_split_brain(&cluster, &all, Duration::from_secs(2))?;
        }
        cluster.node_mut(restarted)?.kill()?;
        cluster.node_mut(restarted)?.start()?;
        expect_no_split_brain(&cluster, &all, Duration::from_secs(3))?;
    }
    Ok(cluster)
}

/// Waits until all nodes are in one view, and meanwhile restarts every daemon that exits.
fn wait_until_all_joined(mut cluster: Cluster, nodes: usize) -> Result<Cluster> {
    let all: Vec<usize> = (1..=nodes).collect();
    let deadline = Instant::now() + Duration::from_secs(90);
    while cluster.wait_formed(&all, Duration::from_secs(5)).is_err() {
        ensure!(Instant::now() < deadline, "they never meet\n{}", cluster.log_tails());
        start_stopped(&mut cluster, &all)?;
    }
    Ok(cluster)
}

/// Starts the nodes whose daemon has ended, as an operator or a service manager does.
fn start_stopped(cluster: &mut Cluster, numbers: &[usize]) -> Result<()> {
    for &number in numbers {
        let node = cluster.node_mut(number)?;
        if !node.is_running() {
            node.start()?;
        }
    }
    Ok(())
}

/// Polls the nodes for the time `span`, and fails if two have quorum while neither counts the other
/// as a member. During a view change, some nodes answer before it and some after it, so only a
/// split that two successive polls see counts.
fn expect_no_split_brain(cluster: &Cluster, all: &[usize], span: Duration) -> Result<()> {
    let end = Instant::now() + span;
    let mut were_apart = false;
    while Instant::now() < end {
        let statuses = cluster.statuses(all).into_iter().flatten();
        let sides: BTreeMap<u32, Vec<u32>> = statuses
            .filter(|status| status.quorum.quorate)
            .filter_map(|status| Some((status.node_id, status.view?.members)))
            .collect();
        let apart = |(node, members): (&u32, &Vec<u32>)| {
            let mut outsiders = sides.iter().filter(|&(other, _)| !members.contains(other));
            outsiders.any(|(_, their_members)| !their_members.contains(node))
        };
        let are_apart = sides.iter().any(apart);
        ensure!(!(are_apart && were_apart), "two quorums: {sides:?}\n{}", cluster.log_tails());
        were_apart = are_apart;
        sleep(Duration::from_millis(50));
    }
    Ok(())
}
