//! Follows the section "Major upgrades" of the manual's guide for PostgreSQL exactly as printed,
//! while a client writes to the database.
//!
//! The machines run Debian 13, which has only PostgreSQL 17. They get version 15 from the packages
//! of Debian 12, as if they had just been upgraded from that release.

use crate::{
    handbook::{follow_once, steps},
    wait_until_healthy,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::machines::{
    BASE, Machines, PACKAGE,
    database::{ADDRESS, Database, TRACES, is_major_upgrade},
    debian::Debian,
    from_environment,
    overlaps::OverlapWatch,
};

const PAIR: [usize; 2] = [1, 2];

/// PostgreSQL 15, and those of its libraries that Debian 13 no longer has.
const OLD_PACKAGES: [&str; 5] =
    ["postgresql-15", "postgresql-client-15", "libicu72", "libldap-2.5-0", "libllvm14"];

/// Replaces the instance of version 17 by one of version 15, which lets the client in.
const CREATE_OLD_INSTANCE: &str = "pg_dropcluster 17 main
pg_createcluster 15 main
echo host all all 10.77.0.3/32 trust >>/etc/postgresql/15/main/pg_hba.conf";

/// Uninstalls version 17, and offers its package in a local repository.
const REMOVE_NEW_VERSION: &str = r#"dpkg --purge postgresql postgresql-17
mkdir /srv/packages; cp postgresql-17_*.deb /srv/packages/new.deb; cd /srv/packages
dpkg-deb --field new.deb >Packages
printf 'Filename: ./new.deb\nSize: %s\nSHA256: %.64s\n' $(stat -c %s new.deb) \
    "$(sha256sum new.deb)" >>Packages
echo 'deb [trusted=yes] file:/srv/packages ./' >/etc/apt/sources.list
apt-get update"#;

#[test]
#[ignore = "takes minutes"]
fn the_database_keeps_its_rows_and_runs_the_new_version_on_both_nodes() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, PAIR.len())?;
    upgrade(&database).inspect_err(|_| println!("{}", database.journals()))
}

fn upgrade(database: &Database) -> Result<()> {
    let machines = &database.machines;
    start_old_version(database)?;
    machines.allow_ssh_from_n1_to_n2()?;
    let watch = OverlapWatch::start(machines, &PAIR);
    ensure!(major_version(database)? == "15", "the test does not begin with the old version");

    let mut upgrade_steps = steps("postgresql")?;
    upgrade_steps.retain(|step| is_major_upgrade(&step.section));
    let way_back = upgrade_steps.pop().context("the guide has no major upgrade")?;

    // The first attempt is given up after the copy, as if that had printed an error.
    for step in &upgrade_steps {
        follow_once(machines, &PAIR, step)?;
        if step.section.script.starts_with("pg_upgradecluster") {
            break;
        }
    }
    machines.run(1, "! pgrep -x postgres").context("a server is open to the clients")?;
    follow_once(machines, &PAIR, &way_back)?;
    database.wait_for_row()?;
    database.check_rows()?;
    ensure!(major_version(database)? == "15", "the old version is not back");
    wait_until_healthy(database)?;

    for step in &upgrade_steps {
        follow_once(machines, &PAIR, step)?;
    }

    database.wait_for_row()?;
    database.check_rows()?;
    ensure!(major_version(database)? == "17", "the old version still runs");
    wait_until_healthy(database)?;

    // A failover brings up the new version too, and so does a move to the node that has rebooted.
    let first = database.holder()?;
    database.outage(|| database.cut_power(first))?;
    ensure!(major_version(database)? == "17", "the standby has started the old version");
    database.restore_power(first)?;
    wait_until_healthy(database)?;
    database.outage(|| machines.run(first, &format!("cman service move db n{first}")).map(drop))?;
    ensure!(major_version(database)? == "17", "n{first} has started the old version");
    watch.ensure_none(TRACES)
}

fn create_old_instance(machines: &Machines) -> Result<()> {
    Debian::Bookworm.install(machines, &PAIR, &OLD_PACKAGES)?;
    machines.run_on(&PAIR, CREATE_OLD_INSTANCE).map(drop)
}

/// Leaves both machines with only version 15, and a repository that offers version 17.
pub(crate) fn install_only_old_version(machines: &Machines) -> Result<()> {
    create_old_instance(machines)?;
    machines.run_on(&PAIR, REMOVE_NEW_VERSION).map(drop)
}

/// Sets the pair up as the guide does on Debian 12, and starts the client.
fn start_old_version(database: &Database) -> Result<()> {
    let machines = &database.machines;
    let follow_for_old_version = |title: &str| {
        let mut steps = steps("postgresql")?.into_iter();
        let mut step = steps.find(|step| step.section.title.contains(title)).context("no step")?;
        step.section.script = Debian::Bookworm.adapt(&step.section.script);
        follow_once(machines, &PAIR, &step)
    };

    create_old_instance(machines)?;
    follow_for_old_version("Install PostgreSQL")?;
    follow_for_old_version("Copy the data")?;
    machines.run_on(&PAIR, REMOVE_NEW_VERSION)?;

    machines.install(&PAIR, &from_environment(PACKAGE)?)?;
    database.form_cluster()?;
    machines.run(1, "cman --yes witness add file:///mnt/shared/witness")?;
    database.add_power_switches()?;
    follow_for_old_version("Add the service")?;
    database.begin_writing()
}

/// Returns the major version of the server that answers the client.
fn major_version(database: &Database) -> Result<String> {
    let query = format!("psql -h {ADDRESS} -U postgres -Atc 'SHOW server_version' | cut -d . -f 1");
    Ok(database.machines.run(database.client(), &query)?.trim().to_owned())
}
