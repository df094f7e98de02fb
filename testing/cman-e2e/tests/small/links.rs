//! Tests clusters with redundant *links*, which are separate networks between the same nodes.
//!
//! Link 0 is `eth0` with 10.77.0.x, and link 1 is `eth1` with 10.78.0.x. `partition` and `heal`
//! affect only link 0. While one link works, neither the list of members (the *view*) nor quorum
//! may change.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::printed,
    binaries,
    cases::{Scale, WatchedCluster, links},
    cluster::{Cluster, now_ns},
    figure::check_all,
    lab::{Lab, Network},
    load,
    ordered::{Load, Members},
    timeout::TIMEOUT,
};
use serde_json::Value;
use std::{thread::sleep, time::Duration};

const NODES: usize = 3;
/// How much each member sends.
const LOAD: Load = Load { rate: 50, size: None };

fn wait_log(watched: &WatchedCluster, number: usize, text: &str) -> Result<()> {
    let found = |cluster: &Cluster| Ok(cluster.node(number)?.log().contains(text));
    watched.cluster.wait_until(text, TIMEOUT, found)?;
    Ok(())
}

/// Starts three members with two links.
fn started() -> Result<WatchedCluster> {
    let mut lab = Lab::new(NODES)?;
    lab.add_networks(2)?;
    let conf = links::with_links(&Scale::short().conf(NODES), 2);
    let cluster = Cluster::in_lab(lab, &conf, &binaries::programs()?)?;
    WatchedCluster::started(cluster, &[1, 2, 3])
}

/// Each link fails in turn while messages flow. The only effects are log messages and the state
/// that the tool shows (R-199).
#[test]
fn the_loss_of_a_link_has_no_effect() -> Result<()> {
    let mut watched = started()?;
    watched.cluster.wait_until("the second link", TIMEOUT, |cluster| {
        let is_up = |number| -> Result<bool> {
            Ok(cluster.node(number)?.log().contains("link 1 is up: 10.78.0."))
        };
        [1, 2, 3].into_iter().try_fold(true, |up, number| Ok(up && is_up(number)?))
    })?;
    watched.cluster.wait_until("both addresses", TIMEOUT, |cluster| {
        let nodes = printed(&cluster.node(1)?.tool(&["nodes", "-a"])?);
        Ok((1..=3).all(|n| nodes.contains(&format!("Addresses: 10.77.0.{n} 10.78.0.{n}"))))
    })?;

    let since = now_ns();
    let receiver =
        load::start(watched.cluster.node(2)?, "receive --group busy --members 2 --count 6000")?;
    let sender = load::start(
        watched.cluster.node(1)?,
        "send --group busy --members 2 --size 400 --rate 300 --count 6000",
    )?;

    // Link 0 fails and returns.
    watched.cluster.lab_mut().partition(&[&[1], &[2], &[3]])?;
    wait_log(&watched, 1, "n2 is no longer reachable on link 0")?;
    watched.cluster.lab_mut().heal()?;
    wait_log(&watched, 1, "n2 is reachable on link 0 again")?;

    // Link 1 fails on node 2.
    watched.cluster.lab().ip(2, &["link", "set", "eth1", "down"])?;
    wait_log(&watched, 2, "link 1 is down")?;
    sleep(Duration::from_secs(2)); // Longer than the timeout for a silent member.
    let down = "Link 1: 10.78.0.2 port 5405, down";
    watched.cluster.wait_until(down, TIMEOUT, |cluster| {
        Ok(printed(&cluster.node(2)?.tool(&["links"])?).contains(down))
    })?;

    load::finish_alike(vec![sender, receiver], TIMEOUT)?;
    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    ensure!((changes.views, changes.quorum) == (0, 0), "{}", watched.watch.timeline());
    Ok(())
}

/// The second network drops multicasts, which does not matter as long as the first one works. When
/// the first one fails, messages must continue without a long gap (R-204).
#[test]
fn a_link_without_multicast_takes_over() -> Result<()> {
    let mut watched = started()?;
    watched.cluster.lab_mut().change_on(Network::SECOND, |faults| {
        for node in 1..=NODES {
            faults.block_multicast(node);
        }
    })?;

    // A client on each node sends to a process group, and records what it receives.
    let seed = 1;
    let members = Members::start(&watched.cluster, LOAD, seed, TIMEOUT)?;
    watched.cluster.wait_until("multicasts on the first link only", TIMEOUT, |cluster| {
        let links = printed(&cluster.node(1)?.tool(&["links"])?);
        // The line of each link ends with whether multicasts are received there.
        let states: Vec<&str> = links
            .lines()
            .filter_map(|line| line.strip_prefix("Link")?.rsplit(", ").next())
            .collect();
        Ok(states == ["received", "not received"])
    })?;

    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&[1], &[2], &[3]])?;
    sleep(Duration::from_secs(8));

    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    ensure!((changes.views, changes.quorum) == (0, 0), "{}", watched.watch.timeline());
    check_all(&[links::longest_gap(&sessions, since)])
}

/// Waits until the second link carries datagrams between all nodes.
fn wait_second_link(watched: &WatchedCluster) -> Result<()> {
    let works = |cluster: &Cluster, number| -> Result<bool> {
        let shown = cluster.node(number)?.tool_prints(&["links", "--json"])?;
        let shown: Value = serde_json::from_str(&shown)?;
        let link = &shown["links"][1];
        let paths = link["paths"].as_array().context("no paths")?;
        Ok(link["up"] == true && paths.len() == 2 && paths.iter().all(|path| path["up"] == true))
    };
    let all = |cluster: &Cluster| {
        [1, 2, 3].into_iter().try_fold(true, |all, number| Ok(all && works(cluster, number)?))
    };
    watched.cluster.wait_until("the second link", TIMEOUT, all)?;
    Ok(())
}

/// Link 1 uses IPv6 here. The kernel checks a new IPv6 address for duplicates before it can be
/// used, so the daemon's first attempt to reopen the link fails, and it has to try again.
#[test]
fn a_link_returns_with_other_settings_and_after_its_address_was_checked() -> Result<()> {
    let mut lab = Lab::new(NODES)?;
    lab.add_networks(2)?;
    let address = |node: usize| format!("fd78::{node}");
    let add_address = |lab: &Lab, node| {
        lab.ip(node, &["address", "add", &format!("{}/64", address(node)), "dev", "eth1"])
    };
    let text = |version, cman: &str| {
        let mut conf = Scale::short().conf(NODES);
        conf.version = version;
        conf.cman = cman.to_owned();
        let with_ipv4 = links::with_links(&conf, 2);
        (1..=NODES).fold(with_ipv4, |text, node| {
            text.replace(&Network::SECOND.address(node), &address(node))
        })
    };
    for node in 1..=NODES {
        add_address(&lab, node)?;
    }
    let cluster = Cluster::in_lab(lab, &text(1, ""), &binaries::programs()?)?;
    let watched = WatchedCluster::started(cluster, &[1, 2, 3])?;
    wait_second_link(&watched)?;

    // The link keeps working after a change of its socket options.
    let since = now_ns();
    let node = watched.cluster.node(1)?;
    node.configure_text(&text(2, "ip_dscp=\"46\""))?;
    node.tool_prints(&["version", "-r"])?;
    // Give the daemons enough time to notice if the link has broken.
    sleep(Duration::from_secs(3));
    wait_second_link(&watched)?;

    // Taking the interface down removes its address, so the address is new when it is added again.
    let lab = watched.cluster.lab();
    lab.ip(2, &["link", "set", "eth1", "down"])?;
    wait_log(&watched, 2, "link 1 is down")?;
    lab.ip(2, &["link", "set", "eth1", "up"])?;
    add_address(lab, 2)?;
    wait_second_link(&watched)?;

    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    ensure!(changes.quorum == 0, "{}", watched.watch.timeline());
    Ok(())
}

/// Members share the state of their paths, so node 3 can show a fault between nodes 1 and 2
/// (AN-01).
#[test]
fn each_node_shows_which_others_cannot_reach_each_other() -> Result<()> {
    let mut watched = started()?;
    let apart: [&[usize]; 2] = [&[1, 3], &[2]];
    let separated = "Node 1: it and n2 cannot reach each other on link 1";
    let wait_until_shown_is = |watched: &WatchedCluster, expected: bool| {
        let shown = |cluster: &Cluster| {
            Ok(printed(&cluster.node(3)?.tool(&["links"])?).contains(separated) == expected)
        };
        watched.cluster.wait_until("node 3 shows it", TIMEOUT, shown).map(drop)
    };
    watched.cluster.lab_mut().change_on(Network::SECOND, |faults| faults.partition(&apart))?;
    wait_until_shown_is(&watched, true)?;
    watched.cluster.lab_mut().heal_all()?;
    wait_until_shown_is(&watched, false)
}

/// The scenario applies every kind of link fault, one after the other (R-200 to R-203).
#[test]
fn messages_flow_while_links_fail() -> Result<()> {
    let scale = Scale { token_ms: None, ..Scale::short() };
    // In passive mode, messages use one link at a time.
    let passive = true;
    let link_count = 2;
    check_all(&links::links(&scale, link_count, passive)?)
}
