//! A keeper, a machine or the network stands still, so that one side no longer knows what the other
//! one does.

use super::site::{IS_ALONE, Site};
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    load::seconds,
    scenarios::Outcome,
};
use anyhow::Result;
use std::time::{Duration, Instant};

const FREEZE_KEEPER: &str = "keeper=$(systemctl show --property=MainPID --value cman-services)
    kill -STOP $keeper; echo $keeper";

pub(super) fn freeze_keepers(site: &mut Site<'_, '_>) -> Outcome {
    // To go on alone, the primary needs a copy lock that the frozen keeper cannot release.
    let began = Instant::now();
    let keeper = site.cluster.run_on(2, FREEZE_KEEPER)?;
    site.cut_replication()?;
    site.wait_until_alone(1)?;
    let standby = seconds(site.pause_since(began)?);
    wait_until_ended(site, 2, &format!("test ! -e /proc/{}", keeper.trim()))?;
    site.expect_primary(1)?;
    site.recover()?;

    let began = Instant::now();
    let keeper = site.cluster.run_on(1, FREEZE_KEEPER)?;
    wait_until_ended(site, 1, &format!("test ! -e /proc/{}", keeper.trim()))?;
    site.cluster.pass(Duration::from_secs(10))?;
    site.wait_for_row()?;
    site.recover()?;
    let primary = seconds(site.pause_since(began)?);
    Ok(format!("the client paused for {standby} (standby) and {primary} (primary)"))
}

/// The watchdog is paused too, so n1 wakes up as a second primary.
pub(super) fn pause_primary(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.guest(1)?.set_paused(true)?;
    let takeover = site.pause_since(Instant::now());
    site.cluster.pass(Duration::from_secs(5))?;
    site.cluster.guest(1)?.set_paused(false)?;
    let (takeover, resumed) = (seconds(takeover?), Instant::now());

    wait_until_ended(site, 1, "grep ro:Secondary/ /proc/drbd")?;
    let end = if site.is_on(1) { "stepped down" } else { "was reset" };
    let took = seconds(resumed.elapsed());
    site.wait_for_row()?;
    site.expect_primary(2)?;
    site.show_status(2, "after the paused primary has resumed")?;
    site.check_rows()?;

    // If DRBD has seen both primaries, it has given up the connection, which the keeper restores.
    site.recover()?;
    site.move_to(1)?;
    Ok(format!("the takeover paused the client for {takeover}; n1 {end} {took} after it resumed"))
}

pub(super) fn cut_cable(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.lab.cut(1, 2)?;
    let cut = Instant::now();
    // Whichever guest continues has to go on without its peer.
    site.cluster.wait("one guest goes on alone", COMMAND_MAX, |cluster| {
        Ok(PAIR.into_iter().any(|guest| cluster.run_on(guest, IS_ALONE).is_ok()))
    })?;
    let pause = seconds(site.pause_since(cut)?);
    let winner = site.primary()?;
    site.show_status(winner, "while the cable is cut")?;
    site.check_rows()?;
    site.recover()?;
    site.move_to(3 - winner)?;
    Ok(format!("n{winner} continued, and the client paused for {pause}"))
}

/// Waits until a command succeeds on a guest, or its watchdog has reset it.
fn wait_until_ended(site: &mut Site<'_, '_>, guest: usize, has_ended: &str) -> Result<()> {
    site.cluster.wait(&format!("`{has_ended}` holds on n{guest}"), COMMAND_MAX, |cluster| {
        Ok(cluster.power.process(guest).is_none() || cluster.run_on(guest, has_ended).is_ok())
    })
}
