//! A standby that cannot follow is rewound or copied anew, even if that is interrupted.

use super::{DATA, slow_down_network, wait_for_log, wait_for_status, with_cluster, with_pair};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    database::{Database, WAIT_MAX},
    database_pair::{ADD, PAIR, TieBreaker},
};

const PROGRAMS: &str = "/usr/lib/postgresql/17/bin";

/// Lets n2 take over from n1, which is then off, and has a change that n2 lacks.
fn diverge(database: &Database) -> Result<()> {
    database.machines.lab().plug(1, false)?;
    database.query_on(1, "SET synchronous_commit = local; CREATE TABLE unpromised ()")?;
    database.cut_power(1)?;
    database.wait_for_row()
}

/// Makes the primary forget all WAL that a standby has missed.
fn recycle_wal(database: &Database, primary: usize) -> Result<()> {
    let next_segment = "SELECT pg_switch_wal(); CHECKPOINT;";
    let script = format!(
        "ALTER SYSTEM SET wal_keep_size = '1MB'; SELECT pg_reload_conf(); SELECT pg_sleep(1);
        {next_segment} {next_segment} {next_segment} ALTER SYSTEM RESET wal_keep_size;"
    );
    database.query_on(primary, &script).map(drop)
}

/// Makes the next run of one of PostgreSQL's programs hang when it opens this file.
fn hang_once(database: &Database, machine: usize, program: &str, file: &str) -> Result<()> {
    let script = format!(
        "cd {PROGRAMS}; mv {program} {program}.real; touch /var/lib/postgresql/hang
cat >{program} <<'END'
#!/bin/sh
if rm /var/lib/postgresql/hang 2>/dev/null; then
    exec strace -qq -o /dev/null -P {file} -e inject=openat:signal=STOP $0.real \"$@\"
fi
exec $0.real \"$@\"
END
chmod +x {program}"
    );
    database.machines.run(machine, &script).map(drop)
}

/// Waits until the program of [`hang_once`] hangs, and then cuts the power and restores it.
fn cut_power_in(database: &Database, machine: usize, program: &str) -> Result<()> {
    let hangs = format!("ps --no-headers -o stat,args -u postgres | grep -i '^t.*{program}'");
    database.machines.repeat(machine, &hangs, WAIT_MAX)?;
    database.cut_power(machine)?;
    database.restore_power(machine)
}

#[test]
fn a_diverged_copy_is_rewound_and_an_outdated_one_is_copied() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        diverge(database)?;
        database.restore_power(1)?;
        database.wait_until_paired()?;
        wait_for_log(database, 1, "being rewound")?;
        machines.run(1, "! journalctl --unit cman-services | grep 'copying the database'")?;
        ensure!(database.query_on(1, "SELECT to_regclass('unpromised')")?.is_empty());

        machines.run(1, &format!("ls /var/lib/cman-postgresql/*/paired; touch {DATA}/old"))?;
        machines.shut_down(1)?;
        recycle_wal(database, 2)?;
        machines.boot(&[1])?;
        wait_for_log(database, 1, "copying the database from n2")?;
        database.wait_until_paired()?;
        machines.repeat(1, &format!("! ls -d {DATA}/old {DATA}.* | grep ."), WAIT_MAX)
    })
}

/// Such a copy spends most of its time fetching the segment in which it has diverged.
#[test]
#[ignore = "takes minutes"]
fn a_diverged_copy_is_rewound_over_a_slow_network() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        let fill = "SELECT pg_logical_emit_message(true, 'long', repeat('x', 8000000))";
        database.query_on(1, &format!("SELECT pg_switch_wal(); {fill}"))?;
        diverge(database)?;
        slow_down_network(database, 2)?;
        database.restore_power(1)?;
        wait_for_log(database, 1, "being rewound")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_power_cut_during_the_first_copy_leads_to_another_one() -> Result<()> {
    with_cluster(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        database.query_on(1, "CREATE TABLE only_on_n1 ()")?;
        database.query_on(2, "CREATE TABLE only_on_n2 ()")?;
        hang_once(database, 2, "pg_basebackup", &format!("{DATA}.cman-incomplete/PG_VERSION"))?;
        machines.run(1, &format!("systemd-run --unit add {ADD} --timeout 5m"))?;
        database.begin_writing()?;
        cut_power_in(database, 2, "pg_basebackup")?;

        database.wait_until_paired()?;
        machines.run(2, &format!("grep -rl only_on_n2 {DATA}.foreign-*")).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_power_cut_during_a_rewind_leads_to_a_new_copy() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        // It writes this file when it has changed all others.
        hang_once(database, 1, "pg_rewind", &format!("{DATA}/backup_label"))?;
        diverge(database)?;
        database.restore_power(1)?;
        cut_power_in(database, 1, "pg_rewind")?;
        wait_for_log(database, 1, "copying the database from n2")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_power_cut_at_each_step_of_the_swap_leads_to_a_new_copy() -> Result<()> {
    with_pair(TieBreaker::ThirdNode, |database| {
        // Each step leaves the files as the keeper has them after one more of its renames.
        let steps = [
            "cd /var/lib/cman-postgresql/17-main; mv paired copying".to_owned(),
            format!(
                "mv {DATA} {DATA}.cman-replaced-$(grep -om1 '[0-9]\\{{10\\}}' copying | head -1)"
            ),
            "rm copying".to_owned(),
            format!("cp ../record copying; mv {DATA}.cman-incomplete {DATA}"),
        ];
        for count in 1..=steps.len() {
            let script = format!(
                "systemctl stop cman-services postgresql@17-main
                cp /var/lib/cman-postgresql/17-main/paired /var/lib/cman-postgresql/record
                cp -a {DATA} {DATA}.cman-incomplete\n{}",
                steps[..count].join("\n")
            );
            database.machines.run(2, &script)?;
            database.cut_power(2)?;
            database.restore_power(2)?;

            wait_for_log(database, 2, "copying the database from n1")?;
            database.check_both_copies()?;
            database.machines.repeat(2, &format!("! ls -d {DATA}.cman-*"), WAIT_MAX)?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_full_disk_stops_only_the_standby_and_the_status_names_the_cause() -> Result<()> {
    with_cluster(TieBreaker::Witness, |database| {
        let machines = &database.machines;
        let small_disk = "systemctl stop postgresql@17-main; cd /var/lib; mv postgresql old
            mkdir postgresql; mount -t tmpfs -o size=300m none postgresql; cp -a old/. postgresql";
        machines.run(2, small_disk)?;
        database.start_pair()?;

        machines.run(2, "! cat /dev/zero >/var/lib/postgresql/filler")?;
        database.query("CREATE TABLE big AS SELECT generate_series(1, 300000)")?;
        wait_for_status(database, 1, "without a standby")?;
        wait_for_status(database, 1, &format!("the disk of {DATA} is full"))?;
        database.wait_for_row()?;

        machines
            .run(2, "ls /var/lib/cman-postgresql/*/paired; rm /var/lib/postgresql/filler")
            .map(drop)
    })
}

#[test]
#[ignore = "takes many minutes, and 20 GB"]
fn a_database_of_5_gb_is_paired_and_fails_over_under_load() -> Result<()> {
    with_cluster(TieBreaker::ThirdNode, |database| {
        let machines = &database.machines;
        machines
            .run(1, "runuser -u postgres -- pgbench --initialize --init-steps dtGp --scale 340")?;
        let size = database.query_on(1, "SELECT pg_database_size('postgres')")?;
        ensure!(size.parse::<u64>()? >= 5_000_000_000, "the database has only {size} bytes");

        let load = "while sleep 1; do
            timeout 15 pgbench -h 10.77.0.50 -U postgres -n -c 4 -T 10 postgres; done";
        machines.run(database.client(), &format!("systemd-run --unit load sh -c '{load}'"))?;
        let printed = machines.run(1, &format!("{ADD} 2>&1"))?;
        ensure!(printed.contains("% of the data"), "no progress was shown: {printed}");
        database.begin_writing()?;
        database.wait_until_paired()?;

        println!("power cut: {:?}", database.outage(|| database.cut_power(1))?);
        database.restore_power(1)?;
        database.wait_until_paired()?;
        let move_back = || machines.run(1, "cman service move db n1").map(drop);
        println!("move: {:?}", database.outage(move_back)?);

        // Each transaction of pgbench adds the same amount to both tables.
        let is_consistent = "SELECT (SELECT sum(bbalance) FROM pgbench_branches) \
            = (SELECT sum(delta) FROM pgbench_history)";
        machines.run(database.client(), "systemctl stop load")?;
        database.wait_until_paired()?;
        for server in PAIR {
            ensure!(database.query_on(server, is_consistent)? == "t", "n{server} is damaged");
        }
        Ok(())
    })
}
