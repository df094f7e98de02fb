//! Tests clusters in unusual or changing networks: IPv6, a pulled cable, an address or interface
//! that disappears, a small MTU, and short-lived ARP entries.
//!
//! The *coordinator* is the node that has proposed the current membership. The other members are
//! called *ordinary*.

use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::now_ns,
    command::run,
    lab::Lab,
    load::send_and_receive,
    timeout::TIMEOUT,
};
use std::{fs::File, thread::sleep, time::Duration};

#[test]
fn an_ipv6_cluster_forms_and_survives_its_coordinator() -> Result<()> {
    let scale = Scale::short();
    let mut cluster = binaries::cluster(&scale.conf(3))?;
    let names: String = (1..=3).map(|n| format!("fd77::{n} {}\n", Lab::name(n))).collect();
    for number in 1..=3 {
        cluster.lab().write_hosts(number, &format!("::1 localhost\n{names}"))?;
    }

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    // The nodes use IPv6, also for multicast.
    let link = cluster.node(2)?.status()?.raw["links"][0].clone();
    ensure!(link["address"] == "fd77::2", "the link is {link}");
    ensure!(
        link["multicast"].as_str().is_some_and(|group| group.starts_with("ff15::")),
        "it is {link}"
    );

    let mut watched = WatchedCluster::adopt(cluster, &[1, 2, 3])?;
    let since = now_ns();
    let coordinator = watched.coordinator()?;
    watched.cluster.kill_together(&[coordinator])?;
    let survivors = watched.others(&[coordinator]);
    watched.watch.wait_formed(&survivors, &survivors, since, TIMEOUT)?;
    Ok(())
}

#[derive(Clone, Copy)]
enum Role {
    Coordinator,
    Ordinary,
}

/// Checks whether a node reports its link as up. If it is down, an alarm must give the reason.
fn expect_link(watched: &WatchedCluster, number: usize, up: bool) -> Result<()> {
    let status = watched.cluster.node(number)?.status()?.raw;
    ensure!(status["links"][0]["up"] == up, "the link is {}", status["links"]);
    let alarms = status["alarms"].to_string();
    ensure!(alarms.contains("no carrier") != up, "the alarms are {alarms}");
    Ok(())
}

/// Pulls the cable of one node and plugs it in again.
fn pull_cable(role: Role) -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    // The coordinator comes first in this list.
    let ranked = watched.by_rank()?;
    let unplugged = match role {
        Role::Coordinator => ranked.first(),
        Role::Ordinary => ranked.last(),
    };
    let unplugged = unplugged.copied().unwrap_or(1);
    let others = watched.others(&[unplugged]);

    let since = now_ns();
    watched.cluster.lab().plug(unplugged, false)?;
    watched.watch.wait_inquorate(&[unplugged], since, TIMEOUT)?;
    watched.watch.wait_formed(&others, &others, since, TIMEOUT)?;
    ensure!(!watched.cluster.node(unplugged)?.status()?.quorum.quorate, "it claims quorum");
    expect_link(&watched, unplugged, false)?;

    let since = now_ns();
    watched.cluster.lab().plug(unplugged, true)?;
    watched.watch.wait_formed(&watched.all, &watched.all, since, TIMEOUT)?;
    expect_link(&watched, unplugged, true)?;
    Ok(())
}

#[test]
fn the_cable_of_a_member_is_pulled() -> Result<()> {
    pull_cable(Role::Ordinary)
}

#[test]
fn the_cable_of_the_coordinator_is_pulled() -> Result<()> {
    pull_cable(Role::Coordinator)
}

#[test]
fn a_node_rejoins_when_its_address_comes_back() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let loser = watched.ordinary()?.last().copied().unwrap_or(3);
    let others = watched.others(&[loser]);
    let namespace = watched.cluster.lab().namespace(loser);
    let address = format!("{}/24", Lab::address(loser));
    let change = |how| run("ip", &["-n", &namespace, "addr", how, &address, "dev", "eth0"]);

    let since = now_ns();
    change("del")?;
    watched.watch.wait_inquorate(&[loser], since, TIMEOUT)?;
    watched.watch.wait_formed(&others, &others, since, TIMEOUT)?;

    let since = now_ns();
    change("add")?;
    watched.watch.wait_formed(&watched.all, &watched.all, since, TIMEOUT)?;
    Ok(())
}

#[test]
fn multicast_works_again_after_an_interface_is_recreated() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    let number = watched.ordinary()?.last().copied().unwrap_or(3);
    watched.cluster.lab().replace_interface(number)?;
    watched.cluster.wait_until("the new interface taken", TIMEOUT, |cluster| {
        Ok(cluster.node(number)?.log().contains("was recreated; multicast works again"))
    })?;
    watched.cluster.wait_formed(&watched.all, TIMEOUT)?;

    watched.cluster.wait_until("multicast received on all nodes", TIMEOUT, |cluster| {
        for &node in &watched.all {
            if cluster.node(node)?.status()?.raw["links"][0]["multicast_heard"] != true {
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    Ok(())
}

/// The MTU is small, as in a tunnel, so the kernel has to fragment the larger packets.
#[test]
fn messages_pass_a_narrow_network() -> Result<()> {
    let watched = WatchedCluster::new(&Scale::short(), 3)?;
    for number in 1..=3 {
        let namespace = watched.cluster.lab().namespace(number);
        run("ip", &["-n", &namespace, "link", "set", "eth0", "mtu", "1280"])?;
    }

    let since = now_ns();
    let arguments = "--group narrow --count 200 --members 3 --patience 20";
    let others = [watched.cluster.node(2)?, watched.cluster.node(3)?];
    send_and_receive(watched.cluster.node(1)?, &others, arguments, "--size 20000")?;
    watched.watch.expect_unchanged(&watched.all, since)
}

#[test]
fn two_nodes_can_share_one_machine() -> Result<()> {
    let cluster = binaries::cluster(&Scale::short().conf(3))?;
    // Node 2 runs on the machine of node 1, with an address of its own.
    let second = "10.77.0.102";
    let namespace = cluster.lab().namespace(1);
    run("ip", &["-n", &namespace, "addr", "add", &format!("{second}/24"), "dev", "eth0"])?;
    let one = Lab::address(1);
    let three = Lab::address(3);
    for number in [1, 3] {
        let hosts = format!("127.0.0.1 localhost\n{one} n1\n{second} n2\n{three} n3\n");
        cluster.lab().write_hosts(number, &hosts)?;
    }

    let mut daemons = Vec::new();
    for (machine, number) in [(1, 1), (1, 2), (3, 3)] {
        let node = cluster.node(number)?;
        let mut daemon = cluster.lab().command(machine, binaries::programs()?.cmand);
        daemon.args(["--foreground", "--name", &Lab::name(number), "--config"]).arg(node.config());
        daemon.arg("--keyfile").arg(node.keyfile()).arg("--run-dir").arg(node.run_dir());
        daemon.arg("--state-dir").arg(node.state_dir());
        daemons.push(daemon.stderr(File::create(node.log_file())?).spawn()?);
    }

    // The cluster must form and stay together. The results are checked only after the daemons have
    // been killed, so that a failure leaves none behind.
    let formed = cluster.wait_formed(&[1, 2, 3], TIMEOUT);
    sleep(Duration::from_secs(4));
    let views = cluster.statuses(&[1, 2, 3]).into_iter().map(|status| Ok(status?.view));
    let views: Result<Vec<_>> = views.collect();
    for daemon in &mut daemons {
        daemon.kill()?;
        daemon.wait()?;
    }

    formed?;
    for view in views? {
        let members = view.map(|view| view.members);
        ensure!(members == Some(vec![1, 2, 3]), "they fell apart: {members:?}");
    }
    Ok(())
}

/// A script that makes ARP entries expire within seconds, instead of half a minute or more. The
/// kernel then checks an entry after at most a second, probes a second later, and drops the entry
/// after three more.
const SHORTEN_ARP_TIMEOUTS: &str = "cd /proc/sys/net/ipv4/neigh/eth0 &&
    echo 500 > base_reachable_time_ms && echo 1 > delay_first_probe_time";

/// The other tests run with permanent ARP entries, which this one removes. `expect_quiet` checks
/// that no event occurs for some multiple of the *token*, the timeout for a silent member.
#[test]
fn expiring_arp_entries_do_not_disturb_the_cluster() -> Result<()> {
    let scale = Scale::short();
    let mut cluster = binaries::cluster(&scale.conf(3))?;
    for number in 1..=3 {
        let namespace = cluster.lab().namespace(number);
        run("ip", &["-n", &namespace, "neigh", "flush", "dev", "eth0", "nud", "permanent"])?;
        let known = run("ip", &["-n", &namespace, "neigh", "show", "nud", "permanent"])?;
        ensure!(known.is_empty(), "node {number} still knows\n{known}");
        run("ip", &["netns", "exec", &namespace, "sh", "-c", SHORTEN_ARP_TIMEOUTS])?;
    }

    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let mut watched = WatchedCluster::adopt(cluster, &[1, 2, 3])?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(6.0))?;

    // A node is cut off until its entries have expired. Its return must not affect the quorum of
    // the others.
    let lost = watched.ordinary()?.last().copied().unwrap_or(3);
    let others = watched.others(&[lost]);
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[&[lost], &others])?;
    watched.watch.wait_formed(&others, &others, since, TIMEOUT)?;
    sleep(Duration::from_secs(6));

    let since = now_ns();
    watched.cluster.lab_mut().heal()?;
    watched.watch.wait_formed(&watched.all, &watched.all, since, TIMEOUT)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(3.0))?;
    ensure!(watched.watch.most_changes(&others, since)?.quorum == 0, "quorum changed on healing");
    Ok(())
}
