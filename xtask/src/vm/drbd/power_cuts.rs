//! Scenarios for PostgreSQL on DRBD in which a machine loses its power while both copies are
//! current.
//!
//! Each begins with n1 as the *primary*, which runs the database, n2 as the *standby*, and a client
//! that writes rows. The functions are named to be read with the module: `power_cuts::of_primary`.

use super::{guide, pair::DrbdPair};
use crate::vm::{
    cluster::{ALL, PAIR, partner_of},
    load::seconds,
    suite::Outcome,
};
use anyhow::{bail, ensure};
use std::time::Instant;

/// Follows the guide's test of a failover.
pub(super) fn of_primary(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let [before, after] = &pair.guide.blocks(guide::FAILOVER)?[..] else {
        bail!("the guide's failover should have commands before and after the power cut");
    };
    pair.cluster.run_on(2, "rm -f /var/log/mails")?;
    pair.cluster.follow(before)?;
    let times = switch_off(pair, 1)?;
    pair.check_rows()?;

    // PostgreSQL accepts rows a moment before its unit has started.
    pair.wait_for(2, "systemctl is-active cman-service-db.target")?;
    pair.cluster.follow(after)?;
    pair.show_status(2, "after the primary has died")?;

    // With a third machine, that one may send the alert instead.
    if pair.cluster.members != ALL {
        pair.wait_for(2, "grep -w db /var/log/mails")?;
    }
    Ok(times)
}

pub(super) fn of_standby(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let promotions = pair.promotions(1)?;
    let times = switch_off(pair, 2)?;
    ensure!(pair.promotions(1)? == promotions, "the database was restarted");
    pair.show_status(1, "after the standby has died")?;
    pair.check_rows()?;

    // The rows that were written meanwhile have to reach the standby's copy.
    pair.recover()?;
    pair.move_to(2)?;
    Ok(times)
}

/// After a failover, the survivor loses its power too. It has the only current copy, so it must
/// start the database when it boots alone.
pub(super) fn of_survivor(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    switch_off(pair, 1)?;
    pair.cluster.power.off(2)?;
    pair.cluster.boot(&[2])?;
    let booted = Instant::now();
    pair.wait_for_row()?;
    let took = booted.elapsed();
    pair.expect_primary(2)?;
    pair.show_status(2, "after the survivor has booted alone")?;
    Ok(format!("the client wrote {} after the boot", seconds(took)))
}

/// On a direct cable, a machine may have no address for replication while its peer is off.
pub(super) fn of_survivor_without_address(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    // The second network serves as the cable. The address of n1 in it is set by hand, so it is
    // missing after a boot.
    let use_cable =
        "sed -i 's/10.77.0.1:/10.78.0.51:/; s/10.77.0.2:/10.78.0.2:/' /etc/drbd.d/r0.res";
    let use_lan = "sed -i 's/10.78.0.51:/10.77.0.1:/; s/10.78.0.2:/10.77.0.2:/' /etc/drbd.d/r0.res";
    let add_address = "ip address add 10.78.0.51/24 dev eth1";
    pair.cluster.run_on(1, add_address)?;
    pair.cluster.run(&PAIR, &format!("{use_cable}; sync"))?;

    switch_off(pair, 2)?;
    pair.cluster.power.off(1)?;
    pair.cluster.boot(&[1])?;
    let booted = Instant::now();
    pair.wait_for_row()?;
    let took = seconds(booted.elapsed());
    pair.show_status(1, "without an address for replication")?;
    pair.cluster.run_on(1, add_address)?;
    pair.recover()?;
    pair.move_to(2)?;

    // Later scenarios cut replication in the first network.
    pair.cluster.run_on(1, "cman --yes service stop db")?;
    pair.cluster.run(&PAIR, &format!("{use_lan}; sync; drbdadm adjust r0"))?;
    pair.cluster.run_on(1, "cman --yes service start db")?;
    Ok(format!("the client wrote {took} after the boot"))
}

/// Replaces the tie-breaker on storage, the witness, by a third machine that only votes, and
/// repeats the power cuts. The third machine stays in the cluster for any later scenarios.
pub(super) fn with_third_vote(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.cluster.boot(&[3])?;
    pair.provision(&[3])?;
    pair.cluster.run_on(1, "cman --yes witness remove")?;
    pair.follow(guide::THIRD_VOTE)?;
    pair.cluster.members = &ALL;
    pair.recover()?;
    pair.show_status(1, "with a third vote")?;

    let takeover = of_primary(pair)?;
    pair.prepare()?;
    Ok(format!("without the primary, {takeover}; without the standby, {}", of_standby(pair)?))
}

/// Switches a machine off, and waits until the client writes to the other one. The result gives the
/// time for DRBD apart from the client's pause, because PostgreSQL starts far more slowly on an
/// emulated processor than on a real one.
fn switch_off(pair: &mut DrbdPair<'_, '_>, guest: usize) -> Outcome {
    pair.cluster.power.off(guest)?;
    let off = Instant::now();
    let survivor = partner_of(guest);
    pair.wait_until_alone(survivor)?;
    let writable = seconds(off.elapsed());
    let pause = seconds(pair.pause_since(off)?);
    pair.expect_primary(survivor)?;
    Ok(format!("the disk was writable after {writable}, and the client paused for {pause}"))
}
