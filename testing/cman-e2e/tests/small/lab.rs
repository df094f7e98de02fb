//! Tests the *lab*, the network of namespaces in which the other tests run their nodes. If its
//! faults had no effect, those tests would prove nothing.

use anyhow::{Context, Result};
use cman_e2e::{command::run, lab::Lab};
use std::{io::Read, process::Stdio};

/// How many frames reach `to` while `from` sends five to a multicast group.
fn multicast_received(lab: &Lab, from: usize, to: usize) -> Result<u64> {
    let before = lab.traffic(to)?.packets_received;
    let mut command = lab.command(from, "ping");
    // There is no receiver; only the counter shows the datagram.
    command.args(["-c", "5", "-i", "0.01", "-W", "0.1", "-I", "eth0", "239.192.7.7"]).output()?;
    Ok(lab.traffic(to)?.packets_received - before)
}

/// Whether `from` gets an answer from `to`.
fn pings(lab: &Lab, from: usize, to: usize) -> Result<bool> {
    let mut command = lab.command(from, "ping");
    command.args(["-c", "1", "-W", "1", &Lab::address(to)]);
    Ok(command.output()?.status.success())
}

#[test]
fn faults_take_effect_and_heal() -> Result<()> {
    let mut lab = Lab::new(3)?;
    assert!(pings(&lab, 1, 2)? && pings(&lab, 2, 3)?);

    lab.partition(&[&[1], &[2, 3]])?;
    assert!(!pings(&lab, 1, 2)? && pings(&lab, 2, 3)?);
    lab.heal()?;

    // A ping needs both directions, so it fails if one of them is broken.
    lab.one_way(1, 2)?;
    assert!(!pings(&lab, 2, 1)? && pings(&lab, 1, 3)?);
    lab.heal()?;

    let loss_percent = 100.0;
    lab.loss(1, 2, loss_percent)?;
    assert!(!pings(&lab, 1, 2)? && pings(&lab, 1, 3)?);
    lab.heal()?;

    assert!(multicast_received(&lab, 1, 2)? >= 5);
    lab.block_multicast(2)?;
    assert!(multicast_received(&lab, 1, 2)? < 5 && multicast_received(&lab, 1, 3)? >= 5);
    assert!(pings(&lab, 1, 2)?, "unicast passes where multicast is blocked");
    assert!(lab.traffic(1)?.packets_sent > 0);
    Ok(())
}

#[test]
fn labs_stand_side_by_side_and_leave_nothing() -> Result<()> {
    let first = Lab::new(2)?;
    let second = Lab::new(2)?;
    let first_namespace = first.namespace(1);
    let second_namespace = second.namespace(1);
    assert_ne!(first_namespace, second_namespace);

    // Start a program that would outlive the test.
    let mut sleeper = first.command(1, "sh");
    let mut sleeping =
        sleeper.args(["-c", "echo && exec sleep 60"]).stdout(Stdio::piped()).spawn()?;
    // The lab finds its programs by their namespace, which this one has entered when it prints.
    sleeping.stdout.take().context("no output")?.read_exact(&mut [0])?;

    let directory = first.directory().to_owned();
    drop(first);
    assert!(!sleeping.wait()?.success(), "the lab ends what runs in it");
    assert!(!directory.exists());
    let left = run("ip", &["netns", "list"])?;
    assert!(!left.contains(&first_namespace) && left.contains(&second_namespace));
    Ok(())
}

/// The entries of a node's table of neighbours that are in this state.
fn neighbours(lab: &Lab, node: usize, state: &str) -> Result<Vec<String>> {
    let shown = run("ip", &["-n", &lab.namespace(node), "neigh", "show", "nud", state])?;
    Ok(shown.lines().map(str::to_owned).collect())
}

/// The lab gives each node permanent ARP and IPv6 neighbour entries for all other nodes.
#[test]
fn hardware_addresses_need_no_requests() -> Result<()> {
    let lab = Lab::new(3)?;
    for node in 1..=3 {
        for other in (1..=3).filter(|other| *other != node) {
            assert!(pings(&lab, node, other)?, "{other} is not where {node} looks for it");
        }
        assert_eq!(neighbours(&lab, node, "permanent")?.len(), 4, "two each by IPv4 and IPv6");
        // Entries in these states count against the size of the neighbour table, which all
        // namespaces share. Packets are dropped when it is full.
        for state in ["reachable", "stale", "delay", "probe", "incomplete", "failed"] {
            let counted = neighbours(&lab, node, state)?;
            assert!(counted.is_empty(), "node {node} had to request addresses: {counted:?}");
        }
    }
    Ok(())
}
