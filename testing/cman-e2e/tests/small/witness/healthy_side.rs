//! Checks that the healthy node of a pair gets the vote of the witness.
//!
//! A *witness* is a log on shared storage. After a split, the node that first writes the next
//! record gets its vote, and so keeps quorum. A node that has lost its link, or cannot ping the
//! gateway, delays its write so that a healthy partner wins (W-17). Other tests here cover a node
//! whose access to the witness's disk hangs.
//!
//! `fixture.survive(sides, fault)` causes the fault, and waits until one of the listed sides
//! continues alone without a loss of quorum. `recover` repairs the network and restarts the nodes.
//! The partner of node `n` is `3 - n`.

use super::without_events;
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    conf::Conf,
    lab::Lab,
    witness::{BOUND, Kind, WitnessCluster},
};
use rustix::fs::{FlockOperation, flock};
use std::{fs, thread::sleep, time::Duration};

/// The third machine runs no node, and serves as the gateway that the nodes ping.
const GATEWAY: usize = 3;

/// Causes a fault of the victim. Its partner must get the vote, and never lose quorum.
fn expect_victim_loses(
    fixture: &mut WitnessCluster,
    victim: usize,
    fault: impl FnOnce(&mut Lab) -> Result<()>,
) -> Result<()> {
    fixture.survive(&[&[3 - victim]], |fixture| fault(fixture.cluster.lab_mut())).map(drop)
}

/// Kills the partner of `survivor`, and causes the fault. The survivor must log that it delays its
/// write, and must still get the vote without losing quorum. With a dead partner, no race can hide
/// the delay.
fn expect_delayed_win(
    fixture: &mut WitnessCluster,
    survivor: usize,
    fault: impl FnOnce(&Lab) -> Result<()>,
) -> Result<()> {
    let delays = |fixture: &WitnessCluster| fixture.logs().matches("take the vote first").count();
    let before = delays(fixture);
    fixture.survive(&[&[survivor]], |fixture| {
        fixture.power_off(3 - survivor)?;
        fault(fixture.cluster.lab())
    })?;
    ensure!(delays(fixture) > before, "n{survivor} did not wait\n{}", fixture.logs());
    Ok(())
}

#[test]
fn a_node_without_a_carrier_loses_but_outlives_a_dead_partner() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    expect_victim_loses(&mut fixture, 1, |lab| lab.plug(1, false))?;
    fixture.cluster.lab().plug(1, true)?;
    fixture.recover()?;

    // A direct cable loses its carrier when the machine at its other end dies.
    expect_delayed_win(&mut fixture, 1, |lab| lab.plug(1, false))?;
    fixture.cluster.lab().plug(1, true)?;
    fixture.recover()?;

    // A link that has lost its address counts as unhealthy too.
    let address = format!("{}/24", Lab::address(2));
    expect_delayed_win(&mut fixture, 2, |lab| {
        lab.ip(2, &["address", "delete", &address, "dev", "eth0"])
    })
}

#[test]
fn a_node_whose_pings_are_not_answered_loses() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let add = format!("witness add {}", fixture.arguments);
    refused(
        &mut fixture.cman(1, &format!("{add} --ping gateway"))?,
        EXIT_ERROR,
        &["IPv4 or IPv6 address"],
    )?;

    for (victim, gateway) in [(1, Lab::address(GATEWAY)), (2, format!("fd77::{GATEWAY}"))] {
        fixture.run(1, &format!("{add} --ping {gateway}"))?;
        let shown = fixture.run(2, "config show")?;
        expect_words(&shown, &[&format!("ping=\"{gateway}\"")])?;
        expect_victim_loses(&mut fixture, victim, |lab| {
            lab.partition(&[&[victim], &[3 - victim, GATEWAY]])
        })?;
        fixture.recover()?;
    }

    // When the gateway fails for both, there is only an alarm, and the survivor keeps its quorum.
    without_events(&mut fixture, |fixture| {
        fixture.cluster.lab().plug(GATEWAY, false)?;
        fixture.wait_for_alarm(1, "does not answer pings")
    })?;
    expect_delayed_win(&mut fixture, 2, |_| Ok(()))?;

    // The ping can be turned off again.
    fixture.start(1)?;
    fixture.cluster.wait_formed(&[1, 2], BOUND)?;
    fixture.run(2, &format!("{add} --no-ping"))?;
    fixture.recover()
}

/// Makes all requests of a node to the disk hang, by taking the file lock that they need. They go
/// on when the returned file is dropped.
fn hang_disk(fixture: &WitnessCluster, node: usize) -> Result<fs::File> {
    let device = fs::File::open(fixture.working_directory(node).join("disk"))?;
    flock(&device, FlockOperation::LockExclusive)?;
    Ok(device)
}

/// The last record names only n1, so only n1 may write the next one, but its disk hangs. When n2
/// returns, it must write the record on behalf of n1 (W-18).
#[test]
fn a_survivor_without_the_disk_hands_its_vote_to_its_partner() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    let _hang = hang_disk(&fixture, 1)?;
    fixture.wait_for_alarm(1, "does not answer in time")?;

    fixture.start(2)?;
    let has_vote = |_: &_| {
        let alarms = fixture.alarms(2)?;
        let is_waiting = alarms.contains("witness of n2") || alarms.contains("not count yet");
        // Just after the join there is no alarm yet, so only the third vote, that of the witness,
        // shows the handover.
        let votes = fixture.cluster.node(2)?.status()?.quorum.votes;
        Ok(votes == 3 && alarms.contains("witness of n1") && !is_waiting)
    };
    fixture.cluster.wait_until("n2 has the vote", BOUND, has_vote)?;

    // n2 can now continue alone, also after the earlier vote has expired.
    fixture.survive(&[&[2]], |fixture| fixture.cluster.node_mut(1)?.stop(BOUND).map(drop))?;
    sleep(Duration::from_secs(3));
    ensure!(fixture.acts(2)?, "n2 has lost its quorum\n{}", fixture.logs());
    Ok(())
}

/// Requests pile up while the disk hangs (DW-01). `cman-witness` has room for 32, and makes one
/// every two poll intervals. With an interval of 400 ms, a hang of 32 s overflows that queue.
#[test]
fn the_vote_is_steady_after_a_long_hang() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Disk)?;
    let file = fixture.cluster.lab().directory().join("fast.conf");
    let present = fs::read_to_string(fixture.cluster.node(1)?.config())?;
    ensure!(present.contains("poll=\"1000\""), "the disk is slow: {present}");
    fs::write(&file, present.replace("poll=\"1000\"", "poll=\"400\""))?;
    fixture.run(1, &format!("config apply --yes {}", file.display()))?;
    fixture.recover()?;

    let hang = hang_disk(&fixture, 1)?;
    sleep(Duration::from_secs(32));
    drop(hang);
    fixture.recover()?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2)).map(drop)
}
