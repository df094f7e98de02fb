//! The healthy side gets the vote (W-17, W-18), also after a long hang of the disk (DW-01).

use super::without_events;
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{expect_words, refused},
    conf::Conf,
    lab::Lab,
    witness::{BOUND, Kind, Site},
};
use rustix::fs::{FlockOperation, flock};
use std::{fs, thread::sleep, time::Duration};

/// The third machine of the lab runs no node.
const GATEWAY: usize = 3;

/// Causes a fault of the victim, whose partner must win and never lose its quorum.
fn loses(site: &mut Site, victim: usize, fault: impl FnOnce(&mut Lab) -> Result<()>) -> Result<()> {
    site.survive(&[&[3 - victim]], |site| fault(site.cluster.lab_mut())).map(drop)
}

/// The partner dies, so there is no race that could hide whether the fault makes the survivor wait.
/// It must keep its quorum meanwhile.
fn waits_and_survives(
    site: &mut Site,
    survivor: usize,
    fault: impl FnOnce(&Lab) -> Result<()>,
) -> Result<()> {
    let delays = |site: &Site| site.logs().matches("take the vote first").count();
    let before = delays(site);
    site.survive(&[&[survivor]], |site| {
        site.power_off(3 - survivor)?;
        fault(site.cluster.lab())
    })?;
    ensure!(delays(site) > before, "n{survivor} did not wait\n{}", site.logs());
    Ok(())
}

/// W-17
#[test]
fn a_node_without_a_carrier_loses_but_outlives_a_dead_partner() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Directory)?;
    loses(&mut site, 1, |lab| lab.plug(1, false))?;
    site.cluster.lab().plug(1, true)?;
    site.recover()?;

    // A direct cable loses its carrier when the machine at its other end dies.
    waits_and_survives(&mut site, 1, |lab| lab.plug(1, false))?;
    site.cluster.lab().plug(1, true)?;
    site.recover()?;

    let address = format!("{}/24", Lab::address(2));
    waits_and_survives(&mut site, 2, |lab| {
        lab.ip(2, &["address", "delete", &address, "dev", "eth0"])
    })
}

/// W-17
#[test]
fn a_node_whose_pings_are_not_answered_loses() -> Result<()> {
    let mut site = Site::new(&Conf::new(2), Kind::Directory)?;
    let add = format!("witness add {}", site.arguments);
    refused(&mut site.cman(1, &format!("{add} --ping gateway"))?, 1, &["IPv4 or IPv6 address"])?;
    for (victim, gateway) in [(1, Lab::address(GATEWAY)), (2, format!("fd77::{GATEWAY}"))] {
        site.run(1, &format!("{add} --ping {gateway}"))?;
        let shown = site.run(2, "config show")?;
        expect_words(&shown, &["feature_level=\"4\"", &format!("ping=\"{gateway}\"")])?;
        loses(&mut site, victim, |lab| lab.partition(&[&[victim], &[3 - victim, GATEWAY]]))?;
        site.recover()?;
    }

    // When the gateway fails for both, there is only an alarm, and the survivor keeps its quorum.
    without_events(&mut site, |site| {
        site.cluster.lab().plug(GATEWAY, false)?;
        site.wait_for_alarm(1, "does not answer pings")
    })?;
    waits_and_survives(&mut site, 2, |_| Ok(()))?;
    site.start(1)?;
    site.cluster.wait_formed(&[1, 2], BOUND)?;
    site.run(2, &format!("{add} --no-ping"))?;
    site.recover()
}

/// All requests of a node hang for as long as another program has the lock of its device.
fn hang_disk(site: &Site, node: usize) -> Result<fs::File> {
    let device = fs::File::open(site.working_directory(node).join("disk"))?;
    flock(&device, FlockOperation::LockExclusive)?;
    Ok(device)
}

/// W-18
#[test]
fn a_survivor_without_the_disk_hands_its_vote_to_its_partner() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
    site.survive(&[&[1]], |site| site.power_off(2))?;
    let _hang = hang_disk(&site, 1)?;
    site.wait_for_alarm(1, "does not answer in time")?;
    site.start(2)?;
    let has_vote = |_: &_| {
        let alarms = site.alarms(2)?;
        let is_waiting = alarms.contains("witness of n2") || alarms.contains("not count yet");
        // Just after the join there is no alarm yet, so only the third vote shows the handover.
        let votes = site.cluster.node(2)?.status()?.quorum.votes;
        Ok(votes == 3 && alarms.contains("witness of n1") && !is_waiting)
    };
    site.cluster.wait_until("n2 has the vote", BOUND, has_vote)?;
    site.survive(&[&[2]], |site| site.cluster.node_mut(1)?.stop(BOUND).map(drop))?;
    sleep(Duration::from_secs(3));
    ensure!(site.acts(2)?, "n2 has lost its quorum\n{}", site.logs());
    Ok(())
}

/// DW-01: the program has room for 32 requests, and sends one every two periods.
#[test]
fn the_vote_is_steady_after_a_long_hang() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Disk)?;
    let file = site.cluster.lab().directory().join("fast.conf");
    let present = fs::read_to_string(site.cluster.node(1)?.config())?;
    ensure!(present.contains("poll=\"1000\""), "the disk is slow: {present}");
    fs::write(&file, present.replace("poll=\"1000\"", "poll=\"400\""))?;
    site.run(1, &format!("config apply --yes {}", file.display()))?;
    site.recover()?;

    let hang = hang_disk(&site, 1)?;
    sleep(Duration::from_secs(32));
    drop(hang);
    site.recover()?;
    site.survive(&[&[1]], |site| site.power_off(2)).map(drop)
}
