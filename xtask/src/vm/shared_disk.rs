//! The suite `--disk`: two virtual machines, or *guests*, follow the guides for GFS2 and PostgreSQL
//! on one shared disk.
//!
//! The disk also holds their witness, which is the tie-breaker of a cluster of two, and their
//! watchdogs do the fencing. First one guest loses its power, and later the cable between them is
//! cut. Each time the survivor must resume writing, and no acknowledged write may be lost.

use super::{
    cluster::{COMMAND_MAX, Cluster, PAIR, partner_of},
    database::{DATABASE_DISK, Database, TRUST_CLIENT, database_setup, holder},
    guides::{self, APPEAR_PHYSICAL, LONG_TOKEN, is_for_hypervisor},
    load::{Load, MOUNT, seconds},
    scenarios::{formation::SHORT_DELAY, random::check_gfs2},
    suite::Outcome,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    machines::sql_client::CREATE_TABLE,
    page::{self, FAKE_MAIL, Section},
    witness::COUNT_LOSSES,
};
use std::time::{Duration, Instant};

const PAGE: &str = "docs/manual/shared-disk.md";

/// For this long after a failure, a guest may still write under locks that it already had.
const LOCK_GRACE: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
enum Failure {
    /// The guest that runs the database loses its power.
    PowerCut,
    CableCut,
}

/// Merges the two guides. Returns the blocks of commands that install packages, and the others.
pub(super) fn pages() -> Result<(Vec<Section>, Vec<Section>)> {
    let mut gfs2 = page::read(PAGE)?;

    // Both guides set up alerts, which is needed only once. The tests on containers run the
    // failover of the guide for PostgreSQL.
    let mut sections = database_setup()?;
    sections.retain(|section| {
        let is_shared = gfs2.iter().any(|other| other.script == section.script);
        !is_shared && !section.title.ends_with("Test a failover") && !is_for_hypervisor(section)
    });

    // The guide for GFS2 begins with the first steps of the other one, but with a partition table
    // of its own. Its further steps run before the database is installed.
    let table = sections.iter_mut().find(|section| section.script.starts_with("sfdisk"));
    *table.context("the guide for PostgreSQL creates no partitions")? = gfs2.remove(0);
    let database = sections.iter().position(|step| step.title.ends_with("Install PostgreSQL"));
    let database = database.context("the guide does not install PostgreSQL")?;
    sections.splice(database..database, gfs2);

    guides::adapt_and_split(sections)
}

pub(super) fn run(cluster: &mut Cluster<'_>, sections: &[Section]) -> Outcome {
    cluster.run(&PAIR, &format!("{TRUST_CLIENT}\n{FAKE_MAIL}\n{APPEAR_PHYSICAL}"))?;
    let is_after_failure = |section: &&Section| section.title.ends_with("Test a failure");
    let after_failure =
        sections.iter().find(is_after_failure).context("the guide tests no failure")?;
    for section in sections.iter().filter(|section| !is_after_failure(section)) {
        let began = Instant::now();
        if section.script.contains("witness add") {
            cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
        }
        if guides::tests_watchdog(section) {
            cluster.let_watchdog_fire(section)?;
        } else {
            cluster.follow(section)?;
        }
        println!("  {}: {}", section.title, seconds(began.elapsed()));
    }
    cluster.run(&PAIR, SHORT_DELAY)?;

    query(cluster, CREATE_TABLE)?;
    let database = Database::with_fast_client(cluster)?;
    let load = Load::of_service(&format!("{MOUNT}/counted"));
    let mut results = Vec::new();
    for (name, failure) in [("a power cut", Failure::PowerCut), ("a cut cable", Failure::CableCut)]
    {
        let (gfs2_pause, database_pause) =
            fail(cluster, &load, &database, failure, after_failure).context(name)?;
        let gfs2_pause = seconds(gfs2_pause);
        let database_pause = seconds(database_pause);
        results.push(format!(
            "after {name} GFS2 wrote in {gfs2_pause}, PostgreSQL paused for {database_pause}"
        ));
    }

    // Nothing may be lost, and both file systems must be intact.
    let rows = database.check_rows(|text| query(cluster, text))?;
    let numbers = load.check(cluster, &PAIR)?;
    cluster.run_on(1, "cman service stop db")?;
    cluster.run(&PAIR, &format!("umount {MOUNT}"))?;
    let check = format!("blockdev --flushbufs {DATABASE_DISK} && fsck.ext4 -fn {DATABASE_DISK}");
    cluster.run_on(1, &check)?;
    let remark = check_gfs2(cluster, "/dev/disk/by-partlabel/shared")?;
    Ok(format!("{}; {rows} rows and {numbers} numbers are there{remark}", results.join("; ")))
}

fn query(cluster: &mut Cluster<'_>, text: &str) -> Result<String> {
    let holder = holder(cluster)?;
    cluster.run_on(holder, &format!("cd / && runuser -u postgres -- psql -qAtc '{text}'"))
}

/// Causes a failure while both guests write, checks the survivor, and boots the victim again.
/// `after_failure` is what the guide tells its reader to run on the survivor.
///
/// Returns the time until the survivor wrote to GFS2 again, and the longest pause of the database.
fn fail(
    cluster: &mut Cluster<'_>,
    load: &Load,
    database: &Database,
    failure: Failure,
    after_failure: &Section,
) -> Result<(Duration, Duration)> {
    for guest in PAIR {
        load.start_on(cluster, guest)?;
    }
    load.wait_for_reports(cluster, &PAIR, Instant::now())?;
    database.wait_for_row(cluster)?;
    let holder = holder(cluster)?;
    let losses = cluster.run(&PAIR, COUNT_LOSSES)?;

    match failure {
        Failure::PowerCut => cluster.power.off(holder)?,
        Failure::CableCut => cluster.lab.cut(1, 2)?,
    }
    let failed = Instant::now();

    // After a cut, either guest may lose. Its watchdog resets it, which ends its QEMU.
    let find_victim = |cluster: &Cluster<'_>| PAIR.into_iter().find(|guest| !cluster.is_on(*guest));
    cluster.wait("one guest is off", COMMAND_MAX, |cluster| Ok(find_victim(cluster).is_some()))?;
    let victim = find_victim(cluster).context("both guests run")?;
    let off = Instant::now();
    let survivor = partner_of(victim);
    for guest in PAIR {
        let reports = cluster.reports(guest, failed + LOCK_GRACE)?;
        ensure!(
            reports.iter().all(|report| report.at > off),
            "n{guest} wrote before n{victim} was off"
        );
    }

    let resumed = load.wait_for_reports(cluster, &[survivor], off.max(failed + LOCK_GRACE))?;
    let pause = database.pause_since(cluster, failed)?;
    load.check(cluster, &[survivor])?;
    cluster.run_on(survivor, &after_failure.typed(""))?;
    let has_kept_quorum =
        losses.get(survivor - 1) == Some(&cluster.run_on(survivor, COUNT_LOSSES)?);
    ensure!(has_kept_quorum, "n{survivor} has lost its quorum");
    println!("  n{victim} was off after {}; n{holder} had the database", seconds(off - failed));

    cluster.lab.heal()?;
    cluster.boot(&[victim])?;
    let is_back = format!("until mountpoint -q {MOUNT} && cman check; do sleep 2; done");
    cluster.run_for(&[victim], &is_back, 2 * COMMAND_MAX)?;
    Ok((resumed - failed, pause))
}
