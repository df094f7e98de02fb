//! The commands that make a pair, operate it, and end it.

use super::{DATA, wait_for_status, with_cluster, with_pair};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    database::Database,
    database_pair::{ADD, PAIR, TieBreaker},
};

/// Prints what `cman service add` may change on a machine.
const FINGERPRINT: &str = "find /etc/postgresql -type f | sort | xargs cksum
    ls /var/lib/postgresql/*; ls -d /etc/systemd/system/postgresql* || true";

fn ensure_refused(database: &Database, reason: &str) -> Result<()> {
    let printed = database.machines.run(1, &format!("! {ADD} 2>&1"))?;
    let words: Vec<_> = printed.split_whitespace().collect();
    ensure!(words.join(" ").contains(reason), "expected {reason:?}, but got: {printed}");
    Ok(())
}

#[test]
fn a_refusal_or_a_failure_leaves_both_databases_as_they_were() -> Result<()> {
    with_cluster(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        let before = machines.run_on(&PAIR, FINGERPRINT)?;

        let extra = "/etc/postgresql/17/main/conf.d/extra.conf";
        for (machine, setting, reason) in [
            (1, "fsync = off", "n1: PostgreSQL has `fsync = off`"),
            (2, "recovery_min_apply_delay = 5min", "n2: PostgreSQL has `recovery_min_apply_delay"),
            (2, "port = 5433", "the port 5432 on n1, and 5433 on n2"),
        ] {
            machines.run(machine, &format!("echo {setting} >{extra}"))?;
            ensure_refused(database, reason)?;
            machines.run(machine, &format!("rm {extra}"))?;
        }

        // This shows only when the copy begins, after n1 has been changed.
        machines.run(
            1,
            "nft 'add table ip wall; add chain ip wall in { type filter hook input priority 0; }
            add rule ip wall in ip saddr 10.77.0.2 tcp dport 5432 reject with tcp reset'",
        )?;
        ensure_refused(database, "the database runs on n1 as before")?;
        machines.run(1, "nft delete table ip wall")?;

        let after = machines.run_on(&PAIR, FINGERPRINT)?;
        ensure!(before == after, "the files have changed from {before:#?} to {after:#?}");
        for server in [2, 1] {
            let write = "CREATE TABLE first (); SELECT to_regrole('cman_replication')";
            ensure!(database.query_on(server, write)?.is_empty(), "n{server} has kept the role");
            if server == 2 {
                ensure_refused(database, "the database on n1 is empty, and the one on n2 is not")?;
            }
        }
        database.start_pair()
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_commands_for_services_and_nodes_work() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        let run = |command: &str| machines.run(3, &format!("cman --yes {command}")).map(drop);

        run("service stop db")?;
        ensure!(database.holder().is_err(), "a stopped database is writable");
        run("service start db")?;
        database.check_both_copies()?;

        let first = database.holder()?;
        database.outage(|| run(&format!("node drain n{first}")))?;
        ensure!(database.holder()? != first, "the drained node has kept the database");
        run(&format!("node resume n{first}"))?;
        database.wait_until_paired()?;

        run("service move db n1")?;
        run("maintenance begin --service db --for 5m")?;
        database.outage(|| machines.run(1, "systemctl restart postgresql@17-main").map(drop))?;
        run("maintenance end")?;
        ensure!(database.holder()? == 1, "the database has moved during the maintenance");
        database.wait_until_paired()?;

        // The new machine has the empty database of the package, which is kept.
        database.outage(|| database.cut_power(1))?;
        machines.renew(1)?;
        database.restore_power(1)?;
        database.start_ordinary_servers(&[1])?;
        let printed = machines.run(2, "cman --yes node replace n1")?;
        let join = printed.lines().find(|line| line.contains("cman join")).unwrap_or("false");
        machines.run(1, join)?;
        wait_for_status(database, 2, "HEALTHY")?;
        machines.run(1, &format!("ls -d {DATA}.foreign-*")).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_copy_that_was_made_writable_outside_of_the_pair_is_replaced_and_kept() -> Result<()> {
    with_pair(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        machines.run(1, "cp /etc/cluster/cluster.conf old.conf; cman --yes service remove db")?;
        machines.run(1, "! cman --yes config apply old.conf && ! cman service show db")?;

        // Both copies are now on the same timeline, so a rewind would find no difference.
        machines.run(2, "cman --yes service unblock postgresql@17-main")?;
        database.query_on(2, "CREATE TABLE only_on_n2 (); CHECKPOINT")?;
        machines.run(1, ADD)?;

        ensure!(database.query_on(2, "SELECT to_regclass('only_on_n2')")?.is_empty());
        machines.run(2, &format!("grep -rl only_on_n2 {DATA}.foreign-*/base")).map(drop)
    })
}
