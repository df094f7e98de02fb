//! A machine loses its power while both copies are current.

use super::{guide, site::Site};
use crate::vm::{
    cluster::{ALL, PAIR},
    load::seconds,
    scenarios::Outcome,
};
use anyhow::{bail, ensure};
use std::time::Instant;

/// Follows the guide's test of a failover.
pub(super) fn of_primary(site: &mut Site<'_, '_>) -> Outcome {
    let [before, after] = &site.guide.blocks(guide::FAILOVER)?[..] else {
        bail!("the guide's failover should have commands before and after the power cut");
    };
    site.cluster.run_on(2, "rm -f /var/log/mails")?;
    site.cluster.follow(before)?;
    let times = switch_off(site, 1)?;
    site.check_rows()?;
    // PostgreSQL accepts rows a moment before its unit has started.
    site.wait_for(2, "systemctl is-active cman-service-db.target")?;
    site.cluster.follow(after)?;
    site.show_status(2, "after the primary has died")?;
    // With a third machine, that one may send the alert instead.
    if site.cluster.members != ALL {
        site.wait_for(2, "grep -w db /var/log/mails")?;
    }
    Ok(times)
}

pub(super) fn of_standby(site: &mut Site<'_, '_>) -> Outcome {
    let promotions = site.promotions(1)?;
    let times = switch_off(site, 2)?;
    ensure!(site.promotions(1)? == promotions, "the database was restarted");
    site.show_status(1, "after the standby has died")?;
    site.check_rows()?;

    // The rows that were written meanwhile have to reach the standby's copy.
    site.recover()?;
    site.move_to(2)?;
    Ok(times)
}

pub(super) fn of_survivor(site: &mut Site<'_, '_>) -> Outcome {
    switch_off(site, 1)?;
    site.cluster.power.off(2)?;
    site.cluster.boot(&[2])?;
    let booted = Instant::now();
    site.wait_for_row()?;
    let took = booted.elapsed();
    site.expect_primary(2)?;
    site.show_status(2, "after the survivor has booted alone")?;
    Ok(format!("the client wrote {} after the boot", seconds(took)))
}

/// On a direct cable, a machine may have no address for replication while its peer is off.
pub(super) fn of_survivor_without_address(site: &mut Site<'_, '_>) -> Outcome {
    // n1's address in the second network stands for that of the cable. Nothing sets it at a boot.
    let use_cable =
        "sed -i 's/10.77.0.1:/10.78.0.51:/; s/10.77.0.2:/10.78.0.2:/' /etc/drbd.d/r0.res";
    let use_lan = "sed -i 's/10.78.0.51:/10.77.0.1:/; s/10.78.0.2:/10.77.0.2:/' /etc/drbd.d/r0.res";
    let add_address = "ip address add 10.78.0.51/24 dev eth1";
    site.cluster.run_on(1, add_address)?;
    site.cluster.run(&PAIR, &format!("{use_cable}; sync"))?;

    switch_off(site, 2)?;
    site.cluster.power.off(1)?;
    site.cluster.boot(&[1])?;
    let booted = Instant::now();
    site.wait_for_row()?;
    let took = seconds(booted.elapsed());
    site.show_status(1, "without an address for replication")?;
    site.cluster.run_on(1, add_address)?;
    site.recover()?;
    site.move_to(2)?;

    // Later scenarios cut replication in the first network.
    site.cluster.run_on(1, "cman --yes service stop db")?;
    site.cluster.run(&PAIR, &format!("{use_lan}; sync; drbdadm adjust r0"))?;
    site.cluster.run_on(1, "cman --yes service start db")?;
    Ok(format!("the client wrote {took} after the boot"))
}

/// The third machine stays in the cluster for any later scenarios.
pub(super) fn with_third_vote(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.boot(&[3])?;
    site.furnish(&[3])?;
    site.cluster.run_on(1, "cman --yes witness remove")?;
    site.follow(guide::THIRD_VOTE)?;
    site.cluster.members = &ALL;
    site.recover()?;
    site.show_status(1, "with a third vote")?;

    let takeover = of_primary(site)?;
    site.prepare()?;
    Ok(format!("without the primary, {takeover}; without the standby, {}", of_standby(site)?))
}

/// Waits until the client writes to the other guest. The result has two times, because PostgreSQL
/// starts far more slowly on an emulated processor than on a real one.
fn switch_off(site: &mut Site<'_, '_>, guest: usize) -> Outcome {
    site.cluster.power.off(guest)?;
    let (off, survivor) = (Instant::now(), 3 - guest);
    site.wait_until_alone(survivor)?;
    let writable = seconds(off.elapsed());
    let pause = seconds(site.pause_since(off)?);
    site.expect_primary(survivor)?;
    Ok(format!("the disk was writable after {writable}, and the client paused for {pause}"))
}
