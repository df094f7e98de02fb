//! Two guests with one disk and their watchdogs follow the guides for GFS2 and PostgreSQL. Then one
//! loses its power, and the cable between them is cut.

use super::{
    cluster::{COMMAND_MAX, Cluster, PAIR, PATIENT_READER},
    load::{Load, MOUNT, seconds},
    pause::is_for_hypervisor,
    scenarios::{Outcome, formation::SHORT_DELAY, random::check_gfs2},
    witness::LONG_TOKEN,
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::machines::debian::Debian;
use cman_e2e::{
    machines::sql_client::{CREATE_TABLE, SqlClient},
    page::{self, FAKE_MAIL, Section},
    witness::COUNT_LOSSES,
};
use std::time::{Duration, Instant};

const PAGE: &str = "docs/manual/shared-disk.md";
pub(super) const DATABASE_PAGE: &str = "docs/manual/postgresql.md";
pub(super) const DATABASE_DISK: &str = "/dev/disk/by-partlabel/db";
pub(super) const DATABASE: &str = "10.77.0.50:5432";

/// The client runs on this machine, in the network of the third guest.
pub(super) const CLIENT: usize = 3;
pub(super) const TRUST_CLIENT: &str =
    "sed -i '1i host all all 10.77.0.103/32 trust' /etc/postgresql/*/main/pg_hba.conf";

/// Prints the parts of the database that a guest has.
const PARTS: &str = "mountpoint -q /srv/db && echo mount; pidof -q postgres && echo server; true";

/// After this time a guest no longer works with locks that it had before a failure.
const LAST_LOCKS: Duration = Duration::from_secs(4);

/// The sections that install packages, and the others.
pub(super) fn pages() -> Result<(Vec<Section>, Vec<Section>)> {
    let mut sections = page::read(PAGE)?;
    // Both guides begin with bare machines, so the steps that they share run only once. The tests
    // on containers run the failover of the guide for PostgreSQL.
    let mut database = page::read(DATABASE_PAGE)?;
    database.retain(|section| {
        let is_shared = sections.iter().any(|other| other.script == section.script);
        !is_shared && !section.title.ends_with("Test a failover")
    });
    // The partition table for the database alone comes first, and is replaced by the one for both.
    let (table, rest): (Vec<_>, Vec<_>) =
        database.into_iter().partition(|section| section.script.starts_with("sfdisk"));
    sections.splice(0..0, table);
    sections.extend(rest);
    sections.retain(|section| !is_for_hypervisor(section));
    for section in &mut sections {
        section.script = format!("{PATIENT_READER}\n{}", Debian::chosen()?.adapt(&section.script));
    }
    let installs = |it: &Section| it.script.lines().any(|line| line.starts_with("apt"));
    Ok(sections.into_iter().partition(installs))
}

pub(super) fn run(cluster: &mut Cluster<'_>, sections: &[Section]) -> Outcome {
    cluster.run(&PAIR, &format!("{TRUST_CLIENT}\n{FAKE_MAIL}"))?;
    let is_after_failure = |section: &&Section| section.title.ends_with("Test a failure");
    let after_failure =
        sections.iter().find(is_after_failure).context("the guide tests no failure")?;
    for section in sections.iter().filter(|section| !is_after_failure(section)) {
        let began = Instant::now();
        if section.script.contains("witness add") {
            cluster.run_on(1, &format!("cman wait --quorum && {LONG_TOKEN}"))?;
        }
        if section.script.contains("--test-reset") {
            let_watchdog_fire(cluster, section)?;
        } else {
            cluster.follow(section)?;
        }
        println!("  {}: {}", section.title, seconds(began.elapsed()));
    }
    cluster.run(&PAIR, SHORT_DELAY)?;
    query(cluster, CREATE_TABLE)?;
    let client = SqlClient::start(&cluster.lab, CLIENT, DATABASE.parse()?)?;
    let load = Load::of_service(&format!("{MOUNT}/counted"));
    let mut results = Vec::new();
    for (name, is_cut) in [("a power cut", false), ("a cut cable", true)] {
        let (files, rows) = fail(cluster, &load, &client, is_cut, after_failure).context(name)?;
        let (files, rows) = (seconds(files), seconds(rows));
        results.push(format!("after {name} GFS2 wrote in {files}, PostgreSQL paused for {rows}"));
    }
    let rows = client.check_rows(|text| query(cluster, text))?;
    let numbers = load.check(cluster, &PAIR)?;
    cluster.run_on(1, "cman service stop db")?;
    cluster.run(&PAIR, &format!("umount {MOUNT}"))?;
    let check = format!("blockdev --flushbufs {DATABASE_DISK} && fsck.ext4 -fn {DATABASE_DISK}");
    cluster.run_on(1, &check)?;
    let remark = check_gfs2(cluster, "/dev/disk/by-partlabel/shared")?;
    Ok(format!("{}; {rows} rows and {numbers} numbers are there{remark}", results.join("; ")))
}

/// Runs the commands that reset n2, and waits until it is back in the cluster.
pub(super) fn let_watchdog_fire(cluster: &mut Cluster<'_>, section: &Section) -> Result<()> {
    cluster.guest(2)?.agent()?.start(&section.typed(""))?;
    cluster.wait("the watchdog fires", COMMAND_MAX, |it| Ok(it.power.process(2).is_none()))?;
    cluster.boot(&[2])?;
    cluster.run_on(2, "until cman wait --quorum --timeout 5; do sleep 1; done").map(drop)
}

/// The guest that has the mount and the server. The other one must have neither.
pub(super) fn holder(cluster: &mut Cluster<'_>) -> Result<usize> {
    let parts = cluster.run(&PAIR, PARTS)?;
    match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["mount\nserver\n", ""] => Ok(1),
        ["", "mount\nserver\n"] => Ok(2),
        _ => bail!("expected the database on one guest, found {parts:?}"),
    }
}

fn query(cluster: &mut Cluster<'_>, text: &str) -> Result<String> {
    let holder = holder(cluster)?;
    cluster.run_on(holder, &format!("cd / && runuser -u postgres -- psql -qAtc '{text}'"))
}

fn wait_for_row(cluster: &mut Cluster<'_>, client: &SqlClient) -> Result<()> {
    let now = Instant::now();
    cluster.wait("the client writes", COMMAND_MAX, |_| Ok(client.has_written_since(now)))
}

/// One guest is lost while both write, and boots again. Returns when the survivor wrote to GFS2
/// again, and the longest pause of the database. `after_failure` is what the guide lets the reader
/// do on the survivor.
fn fail(
    cluster: &mut Cluster<'_>,
    load: &Load,
    client: &SqlClient,
    is_cut: bool,
    after_failure: &Section,
) -> Result<(Duration, Duration)> {
    PAIR.into_iter().try_for_each(|guest| load.start_on(cluster, guest))?;
    load.wait_for_reports(cluster, &PAIR, Instant::now())?;
    wait_for_row(cluster, client)?;
    let (holder, losses) = (holder(cluster)?, cluster.run(&PAIR, COUNT_LOSSES)?);
    if is_cut { cluster.lab.cut(1, 2) } else { cluster.power.off(holder) }?;
    let failed = Instant::now();

    // QEMU ends when the watchdog resets its guest.
    let lost = |it: &Cluster<'_>| PAIR.into_iter().find(|guest| it.power.process(*guest).is_none());
    cluster.wait("one guest is off", COMMAND_MAX, |cluster| Ok(lost(cluster).is_some()))?;
    let (victim, off) = (lost(cluster).context("both guests run")?, Instant::now());
    let survivor = 3 - victim;
    for guest in PAIR {
        let reports = cluster.reports(guest, failed + LAST_LOCKS)?;
        ensure!(reports.iter().all(|it| it.at > off), "n{guest} wrote before n{victim} was off");
    }
    let resumed = load.wait_for_reports(cluster, &[survivor], off.max(failed + LAST_LOCKS))?;
    wait_for_row(cluster, client)?;
    let pause = client.longest_gap_since(failed).context("the client wrote nothing")?;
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
