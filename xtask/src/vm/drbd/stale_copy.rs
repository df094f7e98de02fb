//! n1 has acknowledged rows that n2 lacks, and then only n2 is left.

use super::{guide, site::Site};
use crate::vm::{load::seconds, scenarios::Outcome};
use anyhow::{Result, ensure};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const REASON: &str = "may lack writes that n1 has acknowledged";
const LIST_ROWS: &str = "SELECT number FROM numbers";
/// Succeeds when nothing but the state of its copy can keep a node from starting the database.
const IS_FREE_TO_START: &str = "cman wait --quorum --timeout 5 && cman wait --fenced --timeout 5";

pub(super) fn wait_for_primary(site: &mut Site<'_, '_>) -> Outcome {
    let pause = write_without_replication(site)?;
    lose_primary(site)?;
    site.cluster.boot(&[1])?;
    let booted = Instant::now();
    site.wait_for_row()?;
    let (pause, took) = (seconds(pause), seconds(booted.elapsed()));
    site.expect_primary(1)?;
    site.check_rows()?;

    site.recover()?;
    site.move_to(2)?;
    Ok(format!("the cut paused the client for {pause}; it wrote {took} after the boot of n1"))
}

pub(super) fn accept_loss(site: &mut Site<'_, '_>) -> Outcome {
    let replicated = site.query(LIST_ROWS)?;
    write_without_replication(site)?;
    lose_primary(site)?;
    let began = Instant::now();
    site.follow(guide::OVERRIDE)?;
    site.wait_for_row()?;
    let took = seconds(began.elapsed());
    site.expect_primary(2)?;
    site.show_status(2, "after the loss was accepted")?;

    let stored = site.query(LIST_ROWS)?;
    let stored: BTreeSet<_> = stored.lines().collect();
    ensure!(
        replicated.lines().all(|row| stored.contains(row)),
        "rows from before the cut are lost"
    );
    // This also proves that the other scenarios would notice a loss.
    let has_lost_rows = site.check_rows().is_err_and(|why| why.to_string().contains("are lost"));
    ensure!(has_lost_rows, "the copy on n2 was not stale");
    site.start_client()?;

    bring_discarded_copy_back(site)?;
    site.mend_replication()?;
    site.wait_for(1, "dmesg | grep 'Split-Brain detected'")?;
    site.wait_for_row()?;
    site.show_status(2, "with a split brain")?;
    site.follow(guide::SPLIT_BRAIN)?;
    site.recover()?;
    site.move_to(1)?;
    Ok(format!("the override took {took}; n1 started nothing until it was overwritten"))
}

/// The mark on n1's disk still says that n2 is the one that is out of date.
fn bring_discarded_copy_back(site: &mut Site<'_, '_>) -> Result<()> {
    // At first, n1 has nobody from whom it could learn of the override.
    site.cluster.power.off(2)?;
    site.cluster.boot(&[1])?;
    site.expect_no_start(1, 0)?;
    site.show_status(1, "when the discarded copy has booted alone")?;
    site.cluster.boot(&[2])?;
    site.wait_for_row()?;
    site.expect_primary(2)?;

    // Now it is a member, and keeps its quorum when n2 dies.
    site.wait_for(1, "test $(cman node list | grep -c ' member ') -ge 2")?;
    site.cluster.pass(Duration::from_secs(15))?;
    site.cluster.power.off(2)?;
    site.wait_for(1, "! cman node list | grep 'n2 .* member '")?;
    site.wait_for(1, IS_FREE_TO_START)?;
    site.expect_no_start(1, 0)?;
    site.show_status(1, "when only the discarded copy is left")?;
    site.cluster.boot(&[2])?;
    site.wait_for_row()?;
    site.expect_primary(2)
}

pub(super) fn boot_older_copy_first(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.power.off(2)?;
    site.wait_for_row()?;
    site.cluster.power.off(1)?;
    site.cluster.boot(&[2])?;
    site.expect_no_start(2, 0)?;
    site.show_status(2, "when the older copy has booted alone")?;

    // A witness denies n2 its quorum, which would hide whether the copy is judged correctly.
    site.cluster.run_on(2, "cman wait --quorum --timeout 1 || cman --yes node confirm-off n1")?;
    site.wait_for(2, IS_FREE_TO_START)?;
    site.expect_no_start(2, 0)?;
    site.expect_status(2, "when the older copy has quorum", REASON)?;

    site.cluster.boot(&[1])?;
    let booted = Instant::now();
    site.wait_for_row()?;
    Ok(format!("the client wrote {} after the boot of n1", seconds(booted.elapsed())))
}

/// Returns how long the cut paused the client.
fn write_without_replication(site: &mut Site<'_, '_>) -> Result<Duration> {
    site.cut_replication()?;
    let cut = Instant::now();
    site.wait_until_alone(1)?;
    let pause = site.pause_since(cut)?;
    site.show_status(1, "while replication is cut")?;
    Ok(pause)
}

fn lose_primary(site: &mut Site<'_, '_>) -> Result<()> {
    let promotions = site.promotions(2)?;
    site.cluster.power.off(1)?;
    site.wait_for(2, "! cman node list | grep 'n1 .* member '")?;
    site.wait_for(2, IS_FREE_TO_START)?;
    site.expect_no_start(2, promotions)?;
    site.expect_status(2, "when only the stale copy is left", REASON)
}
