//! Machines and servers fail, and no acknowledged row is lost.

use super::{DATA, signal, slow_down_network, wait_for_log, wait_for_status, with_pair};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    database::{Database, WAIT_MAX},
    database_pair::{LOCAL_PSQL, PAIR, TieBreaker},
};

/// Prints the exit status of a write on the local server that is given three seconds.
fn try_local_write(database: &Database, machine: usize) -> Result<String> {
    // SIGKILL keeps `psql` from cancelling the commit.
    let write = format!("timeout -s KILL 3 {LOCAL_PSQL} -c 'CREATE TABLE unacknowledged ()'");
    database.machines.run(machine, &format!("{write} >/dev/null 2>&1 || printf $?"))
}

#[test]
fn the_standby_takes_over_and_the_former_primary_returns_as_one() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        database.outage(|| database.cut_power(1))?;
        wait_for_status(database, 2, "service db runs on n2 without a standby")?;
        database.machines.run(2, "! cman status | grep 'node may fail'")?;

        database.restore_power(1)?;
        database.wait_until_paired()?;
        ensure!(database.holder()? == 2, "the return of n1 has moved the database");

        database.outage(|| database.crash(2))?;
        ensure!(database.holder()? == 1, "the database has stayed on n2 after its crash");
        database.machines.run(1, "cman service start db").map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_stale_copy_waits_until_an_operator_gives_the_other_one_up() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        database.outage(|| database.cut_power(2))?;
        database.cut_power(1)?;
        database.restore_power(2)?;
        wait_for_status(database, 2, "cman service start db --accept-data-loss n2")?;
        ensure!(database.holder().is_err(), "the stale copy was promoted");

        // The first way out loses nothing.
        database.restore_power(1)?;
        database.check_both_copies()?;

        // The second way out loses this table, but keeps the directory that has it.
        database.query("ALTER TABLE numbers RENAME TO closed_to_the_client")?;
        machines.shut_down(2)?;
        database.query("CREATE TABLE given_up ()")?;
        database.cut_power(1)?;
        database.restore_power(2)?;
        machines.run(2, "cman wait --quorum; cman --yes service start db --accept-data-loss n2")?;
        database.restore_power(1)?;
        database.wait_until_paired()?;
        ensure!(database.query_on(1, "SELECT to_regclass('given_up')")?.is_empty());
        machines.run(1, &format!("ls {DATA}.foreign-*/global/pg_control"))?;
        database.query("ALTER TABLE closed_to_the_client RENAME TO numbers").map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn after_a_power_cut_of_both_the_copies_confirm_each_other() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        database.outage(|| {
            // Without its network, n1 cannot go alone when n2 disappears first.
            database.machines.lab().plug(1, false)?;
            database.cut_power(2)?;
            database.cut_power(1)?;
            PAIR.into_iter().try_for_each(|server| database.restore_power(server))
        })?;
        database.wait_until_paired()?;
        let rewinds = "! journalctl --unit cman-services | grep 'being rewound'";
        database.machines.run_on(&PAIR, rewinds).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_former_primary_acknowledges_nothing_whoever_runs_it() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;

        // Only PostgreSQL resumes, so cman cannot stop it.
        machines.lab().plug(1, false)?;
        machines.set_paused(1, true)?;
        machines.lab().ip(1, &["address", "flush", "to", "10.77.0.50"])?;
        database.wait_for_row()?;
        machines.lab().plug(1, true)?;
        machines.run(1, "pkill -CONT --uid postgres")?;
        ensure!(try_local_write(database, 1)? == "137", "the commit did not wait");
        machines.set_paused(1, false)?;
        database.wait_until_paired()?;
        ensure!(database.query_on(2, "SELECT to_regclass('unacknowledged')")?.is_empty());

        // systemd starts it as a standby, even without cman.
        machines
            .run(2, "systemctl stop cman-services cman; systemctl restart postgresql@17-main")?;
        database.wait_for_row()?;
        ensure!(try_local_write(database, 2)? == "1", "the write was not refused");
        machines.run(2, "systemctl start cman cman-services").map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_commit_waits_for_a_stalled_standby_until_the_primary_has_gone_alone() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        // No timeout of PostgreSQL ends the wait. The record is stored before the commit returns.
        signal(database, 2, "STOP", "walreceiver")?;
        let commit = "SET statement_timeout = '500ms'; SET lock_timeout = '500ms';
            CREATE TABLE first ();
            SELECT pg_stat_file('/var/lib/cman-postgresql/17-main/alone.conf', true) IS NULL";
        ensure!(database.query_on(1, commit)? == "f", "a commit was acknowledged too early");
        wait_for_log(database, 1, "n2 has stopped confirming commits")?;
        wait_for_status(database, 1, "without a standby")?;

        signal(database, 2, "CONT", "walreceiver")?;
        database.wait_until_paired()?;

        // A commit whose session is ended while it waits is not acknowledged.
        signal(database, 2, "STOP", "walreceiver")?;
        let end_waiting = format!(
            "{LOCAL_PSQL} -c 'CREATE TABLE second ()' & writer=$!; sleep 1
            {LOCAL_PSQL} -c \"SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                WHERE wait_event = 'SyncRep'\"
            ! wait $writer"
        );
        database.machines.run(1, &end_waiting)?;
        signal(database, 2, "CONT", "walreceiver")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_standby_does_not_count_until_the_checkpointer_has_made_commits_wait() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        machines.shut_down(2)?;
        wait_for_status(database, 1, "without a standby")?;
        signal(database, 1, "STOP", "checkpointer")?;
        machines.boot(&[2])?;

        // PostgreSQL calls the standby synchronous, although commits do not wait for it yet.
        let sync_state = "SELECT sync_state FROM pg_stat_replication";
        machines.repeat(1, &format!("{LOCAL_PSQL} -c '{sync_state}' | grep quorum"), WAIT_MAX)?;
        machines.run(1, "sleep 4; ! cman service show db | grep 'current on n1 and n2'")?;

        signal(database, 1, "CONT", "checkpointer")?;
        database.wait_until_paired()?;
        database.outage(|| database.cut_power(1))?;
        database.restore_power(1)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_backup_in_place_of_the_only_current_copy_is_not_promoted() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        database.outage(|| database.cut_power(1))?;
        machines
            .run(2, &format!("runuser -u postgres -- pg_basebackup -c fast -D {DATA}.backup"))?;
        database.wait_for_row()?;

        let restore = format!(
            "cman maintenance begin --service db --for 5m
            systemctl stop postgresql@17-main; sleep 2
            mv {DATA} {DATA}.good; mv {DATA}.backup {DATA}; cman maintenance end || true"
        );
        machines.run(2, &restore)?;
        database.restore_power(1)?;
        wait_for_status(database, 1, "its data directory was replaced by an older one")?;
        ensure!(database.holder().is_err(), "a copy that lacks rows was promoted");

        machines.run(2, &format!("rm -r {DATA}; mv {DATA}.good {DATA}")).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_standby_that_has_lost_unreplayed_wal_is_not_promoted() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        signal(database, 2, "STOP", "startup")?;
        let switch = "SELECT pg_switch_wal(); SELECT pg_sleep(1);";
        let segment = format!("{switch} SELECT pg_walfile_name(pg_current_wal_lsn());");
        let printed = database.query_on(1, &segment)?;
        let segment = printed.lines().find(|line| line.len() == 24).unwrap_or("none");
        // Only a few commits follow the damage.
        let erase = format!("dd if=/dev/zero of={DATA}/pg_wal/{segment} count=1 conv=notrunc");
        database.machines.run(2, &erase)?;

        database.cut_power(1)?;
        signal(database, 2, "CONT", "startup")?;
        wait_for_log(database, 2, "a part of its WAL is missing or damaged")?;
        wait_for_status(database, 2, "--accept-data-loss n2")?;
        ensure!(database.holder().is_err(), "it was promoted at the gap");

        database.restore_power(1)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_standby_that_has_received_only_a_part_of_a_record_is_promoted() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        // The record takes far longer to arrive than the primary has left.
        slow_down_network(database, 1)?;
        let write = "SELECT pg_logical_emit_message(true, 'long', repeat('x', 200000000))";
        machines.run(1, &format!("systemd-run {LOCAL_PSQL} -c \"{write}\""))?;
        let backlog = "SELECT pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn() > 4000000";
        machines.repeat(2, &format!("{LOCAL_PSQL} -c '{backlog}' | grep -x t"), WAIT_MAX)?;

        database.cut_power(1)?;
        database.wait_for_row()?;
        database.restore_power(1)
    })
}
