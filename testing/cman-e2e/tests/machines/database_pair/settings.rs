//! Settings and clients with which PostgreSQL would acknowledge a commit without its standby, or
//! with which the standby could not take over.

use super::{wait_for_status, with_pair};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    database::WAIT_MAX,
    database_pair::{LOCAL_PSQL, PAIR, TieBreaker},
};

#[test]
fn a_standby_that_commits_need_not_wait_for_does_not_count() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        for (name, value) in [("synchronous_standby_names", ""), ("synchronous_commit", "off")] {
            let reload = "SELECT pg_reload_conf()";
            database.query_on(1, &format!("ALTER SYSTEM SET {name} = '{value}'; {reload}"))?;
            wait_for_status(database, 2, "without a standby")?;
            wait_for_status(database, 2, name)?;

            database.query_on(1, &format!("ALTER SYSTEM RESET {name}; {reload}"))?;
            database.wait_until_paired()?;
        }

        let impostor =
            "name=$(grep -om1 'cman_[0-9]\\+' /var/lib/cman-postgresql/*/1-settings.conf | head -1)
            systemd-run --unit impostor --uid postgres --setenv PGAPPNAME=$name \
                pg_receivewal --synchronous --directory /tmp";
        database.machines.run(1, impostor)?;
        wait_for_status(database, 2, "the role postgres replicates under the name")?;
        wait_for_status(database, 2, "without a standby")?;
        database.machines.run(1, "systemctl stop impostor")?;

        // Many sites want a password for every local login.
        let harden = "cd /etc/postgresql/17/main; sed -i '/^local *all/s/peer/reject/' pg_hba.conf";
        database.machines.run(2, &format!("{harden}; systemctl restart postgresql@17-main"))?;
        database.wait_until_paired()?;

        database.query("CREATE ROLE hasty; ALTER ROLE hasty SET synchronous_commit = off")?;
        wait_for_status(database, 2, "the role hasty has a lower")?;
        database.query("DROP ROLE hasty").map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_limit_that_is_raised_on_one_node_does_not_stop_the_other() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        let raise = "pg_conftool 17 main set max_connections 150";
        machines.run(2, &format!("{raise}; systemctl restart postgresql@17-main"))?;
        database.wait_until_paired()?;
        database.outage(|| machines.run(1, "cman service move db n2").map(drop))?;

        wait_for_status(database, 1, "`max_connections` stays at 150")?;
        database.outage(|| machines.run(1, "cman service move db n1").map(drop))?;
        ensure!(database.query("SHOW max_connections")?.trim() == "150");
        machines.run(1, raise).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_typo_in_the_settings_interrupts_no_client() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        let file = "/etc/postgresql/17/main/postgresql.conf";
        let mut session = database.open_session()?;

        machines
            .run_on(&PAIR, &format!("echo work_mem = 8 mb >>{file}; pkill -HUP -o postgres"))?;
        wait_for_status(database, 1, "PostgreSQL cannot read its settings: syntax error in line")?;
        machines.run(1, "sleep 15")?;
        session.check()?;
        database.wait_for_row()?;

        machines.run_on(&PAIR, &format!("sed -i '$d' {file}"))?;
        database.wait_until_paired()?;

        // No repair of its data would help a standby that lacks a library.
        let restart = "systemctl restart postgresql@17-main || true";
        machines.run(2, &format!("echo shared_preload_libraries = missing >>{file}; {restart}"))?;
        wait_for_status(database, 1, "could not access file")?;
        machines.run(2, &format!("ls /var/lib/cman-postgresql/*/paired; sed -i '$d' {file}"))?;
        database.wait_until_paired()?;
        session.check()
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_slot_and_unarchived_wal_on_the_former_primary_cause_warnings() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        let set_archiving = |machine, mode, command| {
            let script = format!(
                "pg_conftool 17 main set archive_mode {mode}
                pg_conftool 17 main set archive_command /bin/{command}
                systemctl restart postgresql@17-main"
            );
            machines.run(machine, &script).map(drop)
        };
        set_archiving(2, "on", "false")?;
        database.wait_until_paired()?;
        machines.run(1, "cman service move db n2")?;
        database
            .query("SELECT pg_create_physical_replication_slot('barman', true), pg_switch_wal()")?;

        machines.run(1, "cman service move db n1")?;

        wait_for_status(database, 1, "the unused replication slot barman")?;
        wait_for_status(database, 1, "WAL that is missing from the archive")?;
        database.query_on(2, "SELECT pg_drop_replication_slot('barman')")?;
        set_archiving(2, "always", "true")
    })
}

#[test]
#[ignore = "takes minutes"]
fn neither_an_expired_role_nor_a_query_on_the_standby_prevents_a_failover() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        database.query("ALTER ROLE cman_replication PASSWORD 'other' VALID UNTIL '2020-01-01'")?;
        let is_restored = "SELECT 1 FROM pg_roles WHERE rolvaliduntil = 'infinity'";
        machines.repeat(1, &format!("{LOCAL_PSQL} -c \"{is_restored}\" | grep 1"), WAIT_MAX)?;

        database.query("CREATE TABLE report ()")?;
        let patient = "ALTER SYSTEM SET max_standby_streaming_delay = -1; SELECT pg_reload_conf()";
        database.query_on(2, &format!("{patient}; SELECT pg_sleep(1)"))?;
        let query = "BEGIN; SELECT FROM report; SELECT pg_sleep(900)";
        machines.run(2, &format!("systemd-run --uid postgres psql -c '{query}'; sleep 2"))?;
        database.query("DROP TABLE report")?;

        database.outage(|| database.crash(1))?;
        machines.run(1, "cman service start db").map(drop)
    })
}
