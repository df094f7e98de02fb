//! Settings and clients with which PostgreSQL would acknowledge a commit without its standby, or
//! with which the standby could not take over.

use super::{wait_for_status, with_pair};
use anyhow::{Result, ensure};
use cman_e2e::machines::database_pair::TieBreaker;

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
