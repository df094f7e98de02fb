//! Troubles that a single server would sit out cost a service nothing under cman either
//! (INV-NO-HARM). An open session and the data are the judges.

use super::pair::{POSTGRESQL, Pair, REDIS};
use anyhow::{Result, ensure};
use cman_e2e::{
    machines::{process_limit::ProcessLimit, strains::Strain},
    timeout::TIMEOUT,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// A service whose check fails for an unknown reason is stopped well within this time.
pub(super) const AFTER_FAILURES: Duration = Duration::from_secs(15);
/// The same if its check times out.
const AFTER_TIMEOUTS: Duration = Duration::from_secs(75);

/// Checks that cannot tell "busy" from "broken".
const PLAIN_CHECKS: &str = r#"
cman service set db --check "setpriv --reuid postgres psql -Xc \
    \"SELECT pg_logical_emit_message(true, 'cman', 'check')\""
cman service set cache --check 'redis-cli -e -h $CMAN_ADDRESS set cman-check 1'"#;

/// PostgreSQL reads this file at the beginning of each recovery. As a named pipe, it holds the
/// recovery up until the test writes to it, on whichever node that recovery runs.
const CRASH_WITH_LONG_RECOVERY: &str = "cd /srv/db/main/pg_logical
    setpriv --reuid postgres psql -Xqc CHECKPOINT
    mv replorigin_checkpoint /root; mkfifo -m 666 replorigin_checkpoint
    pkill -KILL -f '^postgres: .*walwriter'";
const FINISH_RECOVERY: &str = "cd /srv/db/main/pg_logical
    timeout 30 sh -c 'exec >replorigin_checkpoint; rm replorigin_checkpoint
        cat /root/replorigin_*'";

const FILL_DISK_OF_REDIS: &str = "
    seq 12000 | sed 's/.*/SET key& value/' | redis-cli >/dev/null
    cat /dev/zero >/var/lib/redis/filler || true
    redis-cli bgsave";

/// Fails if n1 has stopped a service in the meantime, or a server was reset.
pub(super) fn expect_no_stop(pair: &Pair, trouble: impl FnOnce() -> Result<()>) -> Result<()> {
    let processes =
        || pair.run(1, "pgrep --oldest -x postgres; pgrep --oldest -x redis-server || true");
    let before = processes()?;
    trouble()?;
    pair.expect_service(1, "the end of the trouble", Instant::now(), TIMEOUT)?;
    ensure!(processes()? == before, "a program was restarted");
    ensure!(!pair.runs_any(2) && pair.resets() == 0, "a service has failed over");
    pair.wait_for_standby()
}

pub(super) fn expect_alarm(pair: &Pair, text: &str) -> Result<()> {
    pair.machines().repeat(2, &format!("cman status | grep '{text}'; ! cman check"), TIMEOUT)
}

fn recover_slowly(pair: &Pair, length: Duration) -> Result<()> {
    expect_no_stop(pair, || {
        pair.run(1, CRASH_WITH_LONG_RECOVERY)?;
        sleep(length);
        expect_alarm(pair, "busy or recovering")?;
        pair.run(1, "cman service set db --check-grace 1h --timeout 20")?;
        pair.run(1, "cman service set db --unset check-grace")?;
        pair.run(1, FINISH_RECOVERY).map(drop)
    })
}

fn fill_disk_of_redis(pair: &Pair, length: Duration) -> Result<()> {
    expect_no_stop(pair, || {
        pair.run(1, FILL_DISK_OF_REDIS)?;
        sleep(length);
        expect_alarm(pair, "/var/lib/redis is full")?;
        pair.run(1, "rm /var/lib/redis/filler").map(drop)
    })?;
    pair.run(1, "test $(redis-cli --scan --pattern 'key*' | sort -u | wc -l) = 12000").map(drop)
}

/// The move has to wait for the thaw, which must still be possible.
fn move_during_backup(pair: &Pair, length: Duration) -> Result<()> {
    pair.run(1, "fsfreeze --freeze /srv/db; cman service move db n2 --timeout 1 || true")?;
    sleep(length);
    expect_alarm(pair, "/srv/db is frozen")?;
    pair.run(1, "fsfreeze --unfreeze /srv/db; cman service move cache n2")?;
    pair.expect_service(2, "the thaw", Instant::now(), TIMEOUT)?;
    ensure!(pair.resets() == 0, "a server was reset");
    pair.restore()
}

/// KP-43, KP-45
#[test]
fn a_recovery_a_full_disk_and_a_backup_restart_nothing() -> Result<()> {
    Pair::test(&[POSTGRESQL, REDIS], |pair| {
        recover_slowly(pair, AFTER_FAILURES)?;
        pair.run(1, PLAIN_CHECKS)?;
        fill_disk_of_redis(pair, AFTER_FAILURES)?;
        move_during_backup(pair, Duration::from_secs(3))
    })
}

/// KP-43, KP-45: each trouble outlasts the timeouts after which a service would be killed.
#[test]
#[ignore = "takes minutes"]
fn long_troubles_restart_nothing() -> Result<()> {
    Pair::test(&[POSTGRESQL, REDIS], |pair| {
        recover_slowly(pair, AFTER_TIMEOUTS)?;
        fill_disk_of_redis(pair, AFTER_TIMEOUTS)?;
        expect_no_stop(pair, || pair.database.sit_out(Strain::Rush, AFTER_FAILURES))
    })
}

/// KP-43, KP-45
#[test]
#[ignore = "takes minutes"]
fn a_long_backup_restarts_nothing_and_is_thawed_only_to_prevent_a_reset() -> Result<()> {
    Pair::test(&[POSTGRESQL, REDIS], |pair| {
        pair.run(1, PLAIN_CHECKS)?;
        expect_no_stop(pair, || pair.database.sit_out(Strain::Backup, AFTER_TIMEOUTS))?;
        move_during_backup(pair, AFTER_TIMEOUTS + AFTER_FAILURES)?;

        // Redis would never exit by itself, and PostgreSQL cannot.
        pair.run(1, FILL_DISK_OF_REDIS)?;
        pair.run(1, "fsfreeze --freeze /srv/db")?;
        expect_alarm(pair, "/srv/db is frozen")?;
        pair.machines().lab().plug(1, false)?;
        pair.machines().repeat(
            2,
            "mountpoint /var/lib/redis; rm /var/lib/redis/filler",
            TIMEOUT,
        )?;
        pair.expect_service(2, "a pulled cable", Instant::now(), TIMEOUT)?;
        ensure!(pair.resets() == 0, "n1 was reset, although a thaw and a kill would have done");
        Ok(())
    })
}

/// KP-46
#[test]
#[ignore = "takes minutes"]
fn cman_outlasts_a_shortage_and_a_check_that_cannot_be_killed() -> Result<()> {
    Pair::test(&[POSTGRESQL, REDIS], |pair| {
        let units = "cman cman-services cman-guard cman-witness cman-fence cman-notify";
        let pids = format!("systemctl show --property MainPID --value {units}");
        let before = pair.run(1, &pids)?;
        let limit_files = |limit| {
            pair.run(
                1,
                &format!("for pid in $({pids}); do prlimit --pid $pid --nofile={limit}:; done"),
            )
        };
        expect_no_stop(pair, || {
            let _limit = ProcessLimit::impose(pair.machines(), 1, units)?;
            sleep(AFTER_FAILURES * 2);
            expect_alarm(pair, "short of processes")
        })?;
        expect_no_stop(pair, || {
            limit_files("3")?;
            sleep(AFTER_FAILURES * 2);
            expect_alarm(pair, "short of processes")?;
            limit_files("1024").map(drop)
        })?;
        ensure!(pair.run(1, &pids)? == before, "a program of cman has ended");

        // The check of one service writes to the file system of the other one.
        let check = "--check 'timeout 60 touch /var/lib/redis/probe'";
        pair.run(1, &format!("cman service set db {check} --check-timeout 1 --check-interval 1"))?;
        expect_no_stop(pair, || {
            pair.run(1, "fsfreeze --freeze /var/lib/redis")?;
            sleep(AFTER_FAILURES);
            let count =
                pair.run(1, "pgrep --count -x touch; fsfreeze --unfreeze /var/lib/redis")?;
            ensure!(count.trim() == "1", "{count} runs of the check exist");
            Ok(())
        })
    })
}
