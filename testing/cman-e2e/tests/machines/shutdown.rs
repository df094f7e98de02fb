//! Tests that PostgreSQL stops cleanly when all machines are shut down, in any order (LK-17).
//!
//! If the other nodes left first, the node with the database would lose quorum in the middle of its
//! stop. cman would then kill the database, or the watchdog would reset the machine.

use anyhow::{Result, anyhow, ensure};
use cman_e2e::{
    machines::{
        BASE, PACKAGE,
        database::{Database, SERVERS},
        from_environment,
    },
    timeout::TIMEOUT,
};
use std::thread;

/// Makes the stop take 20 s, like the last checkpoint of a large database. That outlasts the
/// timeout of the watchdog, and the time for which cman.service waits for an ordinary departure.
const SLOW_STOP: &str = r"mkdir -p /etc/systemd/system/postgresql@.service.d
    printf '%s\n' '[Service]' ExecStop= 'ExecStop=sleep 20' \
        'ExecStop=pg_ctlcluster --skip-systemctl-redirect -m fast %i stop' \
        >/etc/systemd/system/postgresql@.service.d/slow.conf
    systemctl daemon-reload";

/// Shuts down the machines of each group at once, and the groups one after the other. Then boots
/// them, and checks that PostgreSQL has had nothing to recover.
fn shut_down_and_boot(database: &Database, groups: &[&[usize]]) -> Result<()> {
    let machines = &database.machines;
    machines.repeat(1, "cman service move db n1; cman check", TIMEOUT)?;
    for group in groups {
        thread::scope(|scope| {
            let start = |&server| scope.spawn(move || machines.shut_down(server));
            let shutdowns: Vec<_> = group.iter().map(start).collect();
            for shutdown in shutdowns {
                shutdown.join().map_err(|_| anyhow!("a panic"))??;
            }
            anyhow::Ok(())
        })?;
    }

    machines.boot(&SERVERS)?;
    database.wait_for_row()?;
    database.check_rows()?;
    machines.run_on(&SERVERS, "! grep 'not properly shut down' /var/log/postgresql/*")?;
    let journal = machines.run_on(&SERVERS, "journalctl -u cman-guard -u cman-services")?.concat();
    ensure!(!journal.contains("machine is reset") && !journal.contains("is killed"), "{journal}");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_slow_database_stops_cleanly_whichever_machine_shuts_down_first() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, SERVERS.len())?;
    let scenario = || {
        database.start_cman(&from_environment(PACKAGE)?)?;
        database.add_watchdogs()?;
        database.begin_writing()?;
        database.machines.run_on(&SERVERS, SLOW_STOP)?;
        // All machines at once, and then one at a time, with the database's node n1 last.
        shut_down_and_boot(&database, &[&SERVERS])?;
        shut_down_and_boot(&database, &[&[2], &[3], &[1]])
    };
    scenario().inspect_err(|_| println!("{}", database.journals()))
}
