//! The guide for PostgreSQL, exactly as printed, and the failures that it describes.

use anyhow::{Result, ensure};
use cman_e2e::machines::{
    BASE, PACKAGE,
    database::{Database, SERVERS, TRACES},
    from_environment,
    overlaps::OverlapWatch,
};

const HAS_SERVED: &str = "grep 'listening on IPv4 address .10.77.0.50' /var/log/postgresql/*.log";

#[test]
fn the_database_of_the_guide_runs_once_and_keeps_its_rows() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, SERVERS.len())?;
    move_and_fail(&database).inspect_err(|_| println!("{}", database.journals()))
}

fn move_and_fail(database: &Database) -> Result<()> {
    let watch = OverlapWatch::start(&database.machines, &SERVERS);
    database.start_cman(&from_environment(PACKAGE)?)?;
    database.begin_writing()?;

    let first = database.holder()?;
    database.outage(|| database.follow("4."))?;
    database.machines.run_on(&SERVERS, HAS_SERVED)?;
    ensure!(database.holder()? == first, "the test has not returned the database to n{first}");

    database.outage(|| database.crash(first))?;
    let second = database.holder()?;
    ensure!(second != first, "the database has stayed on n{first} after its crash");

    // On a real machine the package has enabled this unit.
    database.machines.run(second, "systemctl enable postgresql")?;
    database.outage(|| database.cut_power(second))?;
    let third = database.holder()?;
    database.restore_power(second)?;
    ensure!(database.holder()? == third, "the boot of n{second} has moved the database");
    let fenced = database.machines.run(third, "sort -u /mnt/shared/fence-attempts")?;
    ensure!(fenced.trim() == format!("n{second}"), "only n{second} was to be fenced: {fenced}");
    watch.ensure_none(TRACES)
}
