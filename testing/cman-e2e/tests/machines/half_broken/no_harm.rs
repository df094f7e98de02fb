//! Tests that cman does not restart or move a service in situations that a single server would
//! simply wait out: a long recovery, a full disk, a backup that freezes the file system, or too
//! many clients (INV-NO-HARM). It may only raise an alarm.
//!
//! The tests use two servers with shared disks. The services begin on n1, and a client on a third
//! machine sends real requests. The service `db` runs PostgreSQL on `/srv/db`, and `cache` runs
//! Redis on `/var/lib/redis`. Each server has a watchdog, which resets it if it loses quorum and
//! cannot stop its services.

use super::shared_disk_pair::{POSTGRESQL, REDIS, SharedDiskPair};
use anyhow::{Result, ensure};
use cman_e2e::{
    machines::{process_limit::ProcessLimit, strains::Strain},
    timeout::TIMEOUT,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// If cman reacted to a failing check by stopping the service, it would do so well within this
/// time.
pub(super) const AFTER_FAILURES: Duration = Duration::from_secs(15);
/// The same for a check that times out.
const AFTER_TIMEOUTS: Duration = Duration::from_secs(75);

/// Replaces the health checks of the package with simple ones, which cannot tell "busy" from
/// "broken". Each only tries a small write.
const PLAIN_CHECKS: &str = r#"
cman service set db --check "setpriv --reuid postgres psql -Xc \
    \"SELECT pg_logical_emit_message(true, 'cman', 'check')\""
cman service set cache --check 'redis-cli -e -h $CMAN_ADDRESS set cman-check 1'"#;

/// Crashes PostgreSQL, and holds up its recovery. PostgreSQL reads `replorigin_checkpoint` at the
/// beginning of each recovery. That file becomes a named pipe, so the recovery waits, on whichever
/// node it runs, until [`FINISH_RECOVERY`] writes to it.
const CRASH_WITH_LONG_RECOVERY: &str = "cd /srv/db/main/pg_logical
    setpriv --reuid postgres psql -Xqc CHECKPOINT
    mv replorigin_checkpoint /root; mkfifo -m 666 replorigin_checkpoint
    pkill -KILL -f '^postgres: .*walwriter'";
/// Opens the pipe, removes its name, and sends the saved content of the file through it.
const FINISH_RECOVERY: &str = "cd /srv/db/main/pg_logical
    timeout 30 sh -c 'exec >replorigin_checkpoint; rm replorigin_checkpoint
        cat /root/replorigin_*'";

/// Gives Redis 12,000 keys, and fills its disk so that it cannot save them. They would be lost if
/// it were killed.
const FILL_DISK_OF_REDIS: &str = "
    seq 12000 | sed 's/.*/SET key& value/' | redis-cli >/dev/null
    cat /dev/zero >/var/lib/redis/filler || true
    redis-cli bgsave";

/// Causes some trouble, and checks that n1 serves the client afterwards with the same processes,
/// and that no server was reset.
pub(super) fn expect_no_stop(
    pair: &SharedDiskPair,
    trouble: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let processes =
        || pair.run(1, "pgrep --oldest -x postgres; pgrep --oldest -x redis-server || true");
    let before = processes()?;
    trouble()?;

    pair.expect_service(1, "the end of the trouble", Instant::now(), TIMEOUT)?;
    ensure!(processes()? == before, "a program was restarted");
    ensure!(!pair.runs_any(2) && pair.resets() == 0, "a service has failed over");
    pair.wait_for_standby()
}

pub(super) fn expect_alarm(pair: &SharedDiskPair, text: &str) -> Result<()> {
    pair.machines().repeat(2, &format!("cman status | grep '{text}'; ! cman check"), TIMEOUT)
}

fn recover_slowly(pair: &SharedDiskPair, length: Duration) -> Result<()> {
    expect_no_stop(pair, || {
        pair.run(1, CRASH_WITH_LONG_RECOVERY)?;
        sleep(length);
        expect_alarm(pair, "(status 199)")?;

        // A change of the settings does not interrupt the recovery either.
        pair.run(1, "cman service set db --check-grace 1h --timeout 20")?;
        pair.run(1, "cman service set db --unset check-grace")?;
        pair.run(1, FINISH_RECOVERY).map(drop)
    })
}

fn fill_disk_of_redis(pair: &SharedDiskPair, length: Duration) -> Result<()> {
    expect_no_stop(pair, || {
        pair.run(1, FILL_DISK_OF_REDIS)?;
        sleep(length);
        expect_alarm(pair, "/var/lib/redis is full")?;
        pair.run(1, "rm /var/lib/redis/filler").map(drop)
    })?;
    pair.run(1, "test $(redis-cli --scan --pattern 'key*' | sort -u | wc -l) = 12000").map(drop)
}

/// A move is requested while a backup has frozen the file system. The move has to wait for the
/// thaw, and the mount must stay so that the backup can still thaw it.
fn move_during_backup(pair: &SharedDiskPair, length: Duration) -> Result<()> {
    pair.run(1, "fsfreeze --freeze /srv/db; cman service move db n2 --timeout 1 || true")?;
    sleep(length);
    expect_alarm(pair, "/srv/db is frozen")?;

    // `db` now completes its move. `cache` is moved too, because `expect_service` expects all
    // services on one server.
    pair.run(1, "fsfreeze --unfreeze /srv/db; cman service move cache n2")?;
    pair.expect_service(2, "the thaw", Instant::now(), TIMEOUT)?;
    ensure!(pair.resets() == 0, "a server was reset");
    pair.restore()
}

/// cman chooses its remedy by the cause of a failed check (KP-43), and uses the mildest one that
/// helps (KP-45).
#[test]
fn a_recovery_a_full_disk_and_a_backup_restart_nothing() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, REDIS], |pair| {
        recover_slowly(pair, AFTER_FAILURES)?;
        pair.run(1, PLAIN_CHECKS)?;
        fill_disk_of_redis(pair, AFTER_FAILURES)?;
        move_during_backup(pair, Duration::from_secs(3))
    })
}

/// Each trouble outlasts the timeouts after which a service would be killed (KP-43, KP-45). In a
/// `Rush`, clients take all connections of the database.
#[test]
#[ignore = "takes minutes"]
fn long_troubles_restart_nothing() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, REDIS], |pair| {
        recover_slowly(pair, AFTER_TIMEOUTS)?;
        fill_disk_of_redis(pair, AFTER_TIMEOUTS)?;
        expect_no_stop(pair, || pair.database.sit_out(Strain::Rush, AFTER_FAILURES))
    })
}

/// Without a standby, a holder restarts a program that hangs, but none that is merely in trouble
/// (KP-27).
#[test]
#[ignore = "takes minutes"]
fn without_a_standby_only_a_hang_causes_a_restart() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        expect_no_stop(pair, || {
            pair.run(1, "cman node drain n2")?;
            pair.run(1, CRASH_WITH_LONG_RECOVERY)?;
            sleep(AFTER_TIMEOUTS);
            pair.run(1, FINISH_RECOVERY)?;
            pair.expect_service(1, "the recovery", Instant::now(), TIMEOUT)?;
            pair.database.sit_out(Strain::Rush, AFTER_FAILURES)?;
            pair.database.sit_out(Strain::Backup, AFTER_TIMEOUTS)?;
            pair.run(1, "cman node resume n2").map(drop)
        })?;

        pair.run(1, "cman node drain n2 && pkill -STOP -x postgres")?;
        pair.expect_service(1, "a hang", Instant::now(), AFTER_TIMEOUTS * 3)?;
        ensure!(pair.resets() == 0, "a server was reset");
        Ok(())
    })
}

/// cman thaws a frozen file system by itself only when the watchdog would otherwise reset the
/// machine (KP-43, KP-45).
#[test]
#[ignore = "takes minutes"]
fn a_long_backup_restarts_nothing_and_is_thawed_only_to_prevent_a_reset() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, REDIS], |pair| {
        pair.run(1, PLAIN_CHECKS)?;
        // Both backups end by thawing the file system. That would fail if cman had thawed it first.
        expect_no_stop(pair, || pair.database.sit_out(Strain::Backup, AFTER_TIMEOUTS))?;
        move_during_backup(pair, AFTER_TIMEOUTS + AFTER_FAILURES)?;

        // n1 loses its network while neither program can stop: Redis refuses to exit without
        // saving, and PostgreSQL is blocked by the frozen file system.
        pair.run(1, FILL_DISK_OF_REDIS)?;
        pair.run(1, "fsfreeze --freeze /srv/db")?;
        expect_alarm(pair, "/srv/db is frozen")?;
        let is_plugged = false;
        pair.machines().lab().plug(1, is_plugged)?;

        // The test does not thaw the file system. So n2 can take over without a reset of n1 only if
        // cman has thawed it. n2 gets the full disk of Redis, and must make room there.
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

/// If a node is out of processes or file descriptors, cman cannot run a check. That says nothing
/// about the service (KP-46).
#[test]
#[ignore = "takes minutes"]
fn cman_outlasts_a_shortage_and_a_check_that_cannot_be_killed() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, REDIS], |pair| {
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
            // Three file descriptors leave none to open. The alarm has the same text for both
            // shortages.
            limit_files("3")?;
            sleep(AFTER_FAILURES * 2);
            expect_alarm(pair, "short of processes")?;
            limit_files("1024").map(drop)
        })?;
        ensure!(pair.run(1, &pids)? == before, "a program of cman has ended");

        // The check of `db` writes to the frozen file system of Redis, where it cannot be killed.
        // cman must not start further runs of it meanwhile.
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
