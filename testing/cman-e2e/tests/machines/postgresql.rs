//! Follows the manual's guide for PostgreSQL exactly as printed, and causes the failures that it
//! describes. The database must never run on two machines at once.

use crate::handbook::{Reader, by_section, steps, tests_the_watchdog};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    BASE, PACKAGE,
    database::{Database, SERVERS, TRACES, is_major_upgrade},
    disk_path::DiskPath,
    from_environment,
    overlaps::OverlapWatch,
    shared_disk::SharedDisk,
    watchdog::FAKE_WATCHDOG,
};

/// Succeeds if PostgreSQL has ever listened on the address of the service on this machine.
const HAS_SERVED: &str = "grep 'listening on IPv4 address .10.77.0.50' /var/log/postgresql/*.log";

const PAIR: [usize; 2] = [1, 2];

/// Sections that are skipped, because containers have neither a kernel of their own nor a
/// hypervisor. `cargo xtask vm --pause` runs them, and also the guide's test of the watchdog, which
/// is skipped here too.
const NEED_A_VIRTUAL_MACHINE: [&str; 3] =
    ["2. Load the watchdog driver", "3. Partition the disk", "5. Fence through the hypervisor"];

#[test]
fn the_guide_leads_from_two_bare_machines_to_a_failover_and_an_alert() -> Result<()> {
    let mut reader = Reader::with_bare_machines(PAIR.len())?;
    let _data = SharedDisk::attach(&reader.machines)?;
    // The guide needs a second shared disk for the *witness*, which gives the pair a third vote.
    let mut witness = DiskPath::default();
    for machine in PAIR {
        witness.attach_witness(&reader.machines, machine)?;
    }
    reader.machines.run_on(&PAIR, "ln -s /dev/shared /dev/disk/by-partlabel/db")?;
    let watch = OverlapWatch::start(&reader.machines, &PAIR);

    let mut steps = steps("postgresql")?;
    steps.retain(|step| !is_major_upgrade(&step.section));
    for (title, steps) in by_section(&steps) {
        if title == "4. Create the cluster and its witness" {
            reader.machines.run_on(&PAIR, FAKE_WATCHDOG)?;
        } else if NEED_A_VIRTUAL_MACHINE.contains(&title) {
            continue;
        }
        for step in steps.iter().filter(|step| !tests_the_watchdog(step)) {
            // The guide shows this command after a power cut of n1.
            if step.section.script.starts_with("cman service list") {
                reader.unplug(1, "db")?;
            }
            reader.follow(step)?;
        }
    }

    reader.wait_for_mail("and moved from n1 to n2")?;
    reader.machines.ensure_no_reset()?;
    watch.ensure_none(TRACES)
}

#[test]
#[ignore = "takes minutes"]
fn the_database_of_the_guide_runs_once_and_keeps_its_rows() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, SERVERS.len())?;
    move_and_fail(&database).inspect_err(|_| println!("{}", database.journals()))
}

fn move_and_fail(database: &Database) -> Result<()> {
    let watch = OverlapWatch::start(&database.machines, &SERVERS);
    database.start_cman(&from_environment(PACKAGE)?)?;
    database.begin_writing()?;

    // `cman service test` moves the database to each node, and back. `outage` runs an action, and
    // waits until the client can write again.
    let first = database.holder()?;
    database.outage(|| database.follow("Test each node"))?;
    database.machines.run_on(&SERVERS, HAS_SERVED)?;
    ensure!(database.holder()? == first, "the test has not returned the database to n{first}");

    database.outage(|| database.crash(first))?;
    let second = database.holder()?;
    ensure!(second != first, "the database has stayed on n{first} after its crash");

    // On a real machine the package has enabled this unit, so the next boot tries to start it.
    database.machines.run(second, "systemctl enable postgresql")?;
    database.outage(|| database.cut_power(second))?;
    let third = database.holder()?;
    database.restore_power(second)?;
    ensure!(database.holder()? == third, "the boot of n{second} has moved the database");
    let fenced = database.machines.run(third, "sort -u /mnt/shared/fence-attempts")?;
    ensure!(fenced.trim() == format!("n{second}"), "only n{second} was to be fenced: {fenced}");
    watch.ensure_none(TRACES)
}
