//! Tests the package's health check for PostgreSQL in a running cluster. A database that hangs must
//! fail over. One that works for its clients, and only refuses the check, must keep running with an
//! alarm (KP-43).
//!
//! The tests use two servers with shared disks. The services begin on n1, and a client on a third
//! machine sends real requests. `expect_no_stop` runs an action, and checks that the database was
//! neither restarted nor moved.

use super::{
    AFTER_HANG,
    no_harm::{AFTER_FAILURES, expect_alarm, expect_no_stop},
    shared_disk_pair::{POSTGRESQL, SERVERS, SharedDiskPair},
};
use anyhow::Result;
use cman_e2e::{
    machines::{database::ADDRESS, strains::Strain},
    timeout::TIMEOUT,
};
use std::{thread::sleep, time::Instant};

/// Stops the next process that flushes the write-ahead log, while it holds the lock of that log.
const HANG_IN_FLUSH: &str = r#"systemd-run strace -f -p "$(pidof postgres)" -o /dev/null \
    -e trace=fdatasync -e inject=fdatasync:signal=STOP"#;

/// The check must not depend on the language of error messages.
const SPEAK_GERMAN: &str = "
    pg_conftool 17 main set lc_messages de_DE.UTF-8
    systemctl reload postgresql@17-main";

const REQUIRE_LOCAL_PASSWORD: &str = "
    sed -i '1i local all all scram-sha-256' /etc/postgresql/17/main/pg_hba.conf
    systemctl reload postgresql@17-main";

/// Imitates a major upgrade. The machines have only one version of PostgreSQL, so the new instance
/// gets another name. It takes over the port, just as after a real upgrade, but its unit is not the
/// one of the service.
const UPGRADE: &str = "
    cman maintenance begin --service db
    pg_upgradecluster -v 17 --rename new 17 main /srv/db/new
    cman maintenance end --no-wait";

/// The steps of the manual's guide for PostgreSQL that follow `pg_upgradecluster`. They make the
/// new instance the unit of the service. The first two commands restore the state in which the
/// guide begins them: a maintenance, with the old instance stopped.
const ADOPT_NEW_INSTANCE: &str = "
    cman maintenance begin --service db
    systemctl stop postgresql@17-main

    systemctl stop postgresql@17-new
    cman --yes service stop db
    cman --yes service set db --unit postgresql@17-new
    cman maintenance end
    cman service start db";

#[test]
#[ignore = "takes minutes"]
fn a_hung_database_fails_over_although_its_clients_take_all_connections() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        let began = Instant::now();
        pair.run(1, HANG_IN_FLUSH)?;

        // Five clients a second connect and give up. They leave their sessions behind.
        let request = format!("psql -h {ADDRESS} -U postgres -c 'CREATE TEMPORARY TABLE t ()'");
        let clients = format!("while sleep 0.2; do timeout 1 {request} & done");
        let client = pair.database.client();
        pair.run(client, &format!("systemd-run --unit clients sh -c \"{clients}\""))?;
        pair.machines().repeat(1, "grep 'too many clients' /var/log/postgresql/*", TIMEOUT)?;

        pair.expect_service(2, "a hang with the lock of the log", began, AFTER_HANG + TIMEOUT)?;
        pair.run(client, "systemctl stop clients").map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_german_database_that_is_full_or_wants_a_password_keeps_its_sessions() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        pair.run(1, SPEAK_GERMAN)?;
        // Clients take all connections, and the server refuses further ones in German.
        expect_no_stop(pair, || pair.database.sit_out(Strain::Rush, AFTER_FAILURES * 2))?;
        pair.run(1, "grep 'zu viele Verbindungen' /var/log/postgresql/*")?;

        // The check can no longer log in, and exits with 199, the status for "busy". An open
        // session survives.
        expect_no_stop(pair, || {
            let mut session = pair.database.open_session()?;
            pair.run(1, REQUIRE_LOCAL_PASSWORD)?;
            expect_alarm(pair, "status 199")?;
            sleep(AFTER_FAILURES);
            session.check()?;
            pair.run(1, "sed -i 1d /etc/postgresql/17/main/pg_hba.conf")?;
            pair.run(1, "systemctl reload postgresql@17-main").map(drop)
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn an_upgraded_instance_outside_the_service_raises_an_alarm_and_keeps_serving() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        pair.run(1, UPGRADE)?;
        pair.database.wait_for_row()?;
        let mut session = pair.database.open_session()?;

        expect_alarm(pair, "wrong instance")?;
        pair.run(1, "! cman config explain --without n1 && ! cman --yes node drain n1")?;
        pair.run(1, "journalctl -u cman-services | grep 'not in a unit of the service'")?;
        sleep(AFTER_FAILURES);
        session.check()?;

        // The remaining steps of the guide end the alarm, and the standby gets the new rows.
        let settings = pair.run(1, "tar -cz -C /etc postgresql | base64")?;
        pair.run(2, &format!("echo '{settings}' | base64 -d | tar -xz -C /etc"))?;
        pair.machines().run_on(&SERVERS, "systemctl daemon-reload")?;
        pair.run(1, ADOPT_NEW_INSTANCE)?;
        pair.restore()?;
        pair.run(1, "cman service move db n2")?;
        pair.expect_service(2, "a move after the upgrade", Instant::now(), TIMEOUT)
    })
}
