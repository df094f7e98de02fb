//! A machine loses its power while both copies are current.

use super::{guide, site::Site};
use crate::vm::{cluster::ALL, load::seconds, scenarios::Outcome};
use anyhow::{Result, bail, ensure};
use std::time::{Duration, Instant};

/// Follows the guide's test of a failover.
pub(super) fn of_primary(site: &mut Site<'_, '_>) -> Outcome {
    let [before, after] = &site.guide.blocks(guide::FAILOVER)?[..] else {
        bail!("the guide's failover should have commands before and after the power cut");
    };
    site.cluster.run_on(2, "rm -f /var/log/mails")?;
    site.cluster.follow(before)?;
    let pause = switch_off(site, 1)?;
    site.cluster.follow(after)?;
    site.show_status(2, "after the primary has died")?;
    site.check_rows()?;
    // With a third machine, that one may send the alert instead.
    if site.cluster.members != ALL {
        site.wait_for(2, "grep -w db /var/log/mails")?;
    }
    Ok(format!("the takeover paused the client for {}", seconds(pause)))
}

pub(super) fn of_standby(site: &mut Site<'_, '_>) -> Outcome {
    let promotions = site.promotions(1)?;
    let pause = switch_off(site, 2)?;
    ensure!(site.promotions(1)? == promotions, "the database was restarted");
    site.show_status(1, "after the standby has died")?;
    site.check_rows()?;

    // The rows that were written meanwhile have to reach the standby's copy.
    site.recover()?;
    site.move_to(2)?;
    Ok(format!("writes resumed after {}", seconds(pause)))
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
    Ok(format!("{takeover}; without the standby, {}", of_standby(site)?))
}

/// Returns how long the client paused before it wrote to the other guest.
fn switch_off(site: &mut Site<'_, '_>, guest: usize) -> Result<Duration> {
    site.cluster.power.off(guest)?;
    let pause = site.pause_since(Instant::now())?;
    site.expect_primary(3 - guest)?;
    Ok(pause)
}
