//! Scenarios for PostgreSQL on DRBD in which n1 has acknowledged rows that n2 lacks, and then only
//! n2 is left.
//!
//! Starting the database on n2 would lose those rows. So cman must wait for n1, unless the operator
//! overrides that and accepts the loss. Each scenario begins with n1 as DRBD's primary, and a
//! client that writes rows.

use super::{guide, pair::DrbdPair};
use crate::vm::{load::seconds, suite::Outcome};
use anyhow::{Result, ensure};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// What `cman status` must give as the reason why the database does not start.
const REASON: &str = "may lack writes that n1 has acknowledged";
/// How often a machine that has just booted has become primary.
const NO_PROMOTIONS: u32 = 0;
const LIST_ROWS: &str = "SELECT number FROM numbers";
/// Succeeds when nothing but the state of its copy can keep a node from starting the database.
const IS_FREE_TO_START: &str = "cman wait --quorum --timeout 5 && cman wait --fenced --timeout 5";

pub(super) fn wait_for_primary(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let pause = write_without_replication(pair)?;
    lose_primary(pair)?;
    pair.cluster.boot(&[1])?;
    let booted = Instant::now();
    pair.wait_for_row()?;
    let pause = seconds(pause);
    let took = seconds(booted.elapsed());
    pair.expect_primary(1)?;
    pair.check_rows()?;

    pair.recover()?;
    pair.move_to(2)?;
    Ok(format!("the cut paused the client for {pause}; it wrote {took} after the boot of n1"))
}

pub(super) fn accept_loss(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let replicated = pair.query(LIST_ROWS)?;
    write_without_replication(pair)?;
    lose_primary(pair)?;
    let began = Instant::now();
    pair.follow(guide::OVERRIDE)?;
    pair.wait_for_row()?;
    let took = seconds(began.elapsed());
    pair.expect_primary(2)?;
    pair.show_status(2, "after the loss was accepted")?;

    // Only the rows from after the cut may be lost.
    let stored = pair.query(LIST_ROWS)?;
    let stored: BTreeSet<_> = stored.lines().collect();
    ensure!(
        replicated.lines().all(|row| stored.contains(row)),
        "rows from before the cut are lost"
    );
    // This also proves that the other scenarios would notice a loss.
    let has_lost_rows = pair.check_rows().is_err_and(|why| why.to_string().contains("are lost"));
    ensure!(has_lost_rows, "the copy on n2 was not stale");
    pair.start_client()?;

    // Both copies now have writes that the other one lacks, which DRBD calls a split brain.
    bring_discarded_copy_back(pair)?;
    pair.restore_replication()?;
    pair.wait_for(1, "dmesg | grep 'Split-Brain detected'")?;
    pair.wait_for_row()?;
    pair.show_status(2, "with a split brain")?;
    pair.follow(guide::SPLIT_BRAIN)?;
    pair.recover()?;
    pair.move_to(1)?;
    Ok(format!("the override took {took}; n1 started nothing until it was overwritten"))
}

/// Boots n1 after the operator has discarded its copy. The metadata on its disk still says that n2
/// is the outdated one, but n1 must not start the database.
fn bring_discarded_copy_back(pair: &mut DrbdPair<'_, '_>) -> Result<()> {
    // At first, n1 has nobody from whom it could learn of the override.
    pair.cluster.power.off(2)?;
    pair.cluster.boot(&[1])?;
    pair.expect_no_start(1, NO_PROMOTIONS)?;
    pair.show_status(1, "when the discarded copy has booted alone")?;
    pair.cluster.boot(&[2])?;
    pair.wait_for_row()?;
    pair.expect_primary(2)?;

    // Now it is a member, and keeps its quorum when n2 dies.
    pair.wait_for(1, "test $(cman node list | grep -c ' member ') -ge 2")?;
    pair.cluster.sleep(Duration::from_secs(15))?;
    pair.cluster.power.off(2)?;
    pair.wait_for(1, "! cman node list | grep 'n2 .* member '")?;
    pair.wait_for(1, IS_FREE_TO_START)?;
    pair.expect_no_start(1, NO_PROMOTIONS)?;
    pair.show_status(1, "when only the discarded copy is left")?;
    pair.cluster.boot(&[2])?;
    pair.wait_for_row()?;
    pair.expect_primary(2)
}

pub(super) fn boot_older_copy_first(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.cluster.power.off(2)?;
    pair.wait_for_row()?;
    pair.cluster.power.off(1)?;
    pair.cluster.boot(&[2])?;
    pair.expect_no_start(2, NO_PROMOTIONS)?;
    pair.show_status(2, "when the older copy has booted alone")?;

    // The cluster's tie-breaker may deny n2 its quorum, and then n2 would start nothing anyway.
    // Force quorum, so that only the stale copy holds it back.
    pair.cluster.run_on(2, "cman wait --quorum --timeout 1 || cman --yes node confirm-off n1")?;
    pair.wait_for(2, IS_FREE_TO_START)?;
    pair.expect_no_start(2, NO_PROMOTIONS)?;
    pair.expect_status(2, "when the older copy has quorum", REASON)?;

    pair.cluster.boot(&[1])?;
    let booted = Instant::now();
    pair.wait_for_row()?;
    Ok(format!("the client wrote {} after the boot of n1", seconds(booted.elapsed())))
}

/// Cuts the replication, and waits until n1 has acknowledged a row alone. Returns how long the cut
/// paused the client.
fn write_without_replication(pair: &mut DrbdPair<'_, '_>) -> Result<Duration> {
    pair.cut_replication()?;
    let cut = Instant::now();
    pair.wait_until_alone(1)?;
    let pause = pair.pause_since(cut)?;
    pair.show_status(1, "while replication is cut")?;
    Ok(pause)
}

/// Switches n1 off, and checks that n2 refuses to start the database and says why.
fn lose_primary(pair: &mut DrbdPair<'_, '_>) -> Result<()> {
    let promotions = pair.promotions(2)?;
    pair.cluster.power.off(1)?;
    pair.wait_for(2, "! cman node list | grep 'n1 .* member '")?;
    pair.wait_for(2, IS_FREE_TO_START)?;
    pair.expect_no_start(2, promotions)?;
    pair.expect_status(2, "when only the stale copy is left", REASON)
}
