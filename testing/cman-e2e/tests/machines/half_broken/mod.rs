//! Tests machines that are only partly broken: they stay in the cluster, but have lost the path to
//! their disk, for example.
//!
//! Such a machine must hand its services to a healthy one. If both machines have the same fault,
//! nothing may move, because that could only make it worse.
//!
//! The tests use two servers with shared disks. The services begin on n1, and a client on a third
//! machine sends real requests. A service counts as working only when that client is served. The
//! long tests print the times that the manual quotes.

mod no_harm;
mod packaged_checks;
mod probe_cost;
mod shared_disk_pair;

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{database::MOUNT_UNIT, disk_path::PathState},
    timeout::TIMEOUT,
};
use shared_disk_pair::{NGINX, POSTGRESQL, Program, REDIS, SERVERS, SharedDiskPair};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The promised time until the client is served again, if the disk path of n1 returns errors.
const AFTER_ERRORS: Duration = Duration::from_secs(45);
/// The same if the disk path hangs.
const AFTER_HANG: Duration = Duration::from_secs(120);

/// The length of a *glitch*, a brief failure of a disk path. It is too short for cman to count the
/// path as failed, but a file system that writes meanwhile is dead afterwards.
const GLITCH: Duration = Duration::from_secs(5);
/// How long both servers lose the disk array.
const ARRAY_OUTAGE: Duration = Duration::from_secs(120);

const ALL: [Program; 3] = [POSTGRESQL, REDIS, NGINX];

/// The disk path of n1 fails or hangs, and is not repaired. n2 must serve the client within the
/// limit.
fn lose_path(pair: &SharedDiskPair, state: PathState, limit: Duration) -> Result<()> {
    let began = Instant::now();
    pair.hardware(1).set_paths(state);
    pair.expect_service(2, &format!("the path {state:?}").to_lowercase(), began, limit)
}

/// The disk path of n1 fails for a moment, in which XFS shuts down and ext4 becomes read-only. n2
/// must serve the client within the limit, although the path works again.
fn glitch(pair: &SharedDiskPair, programs: &[Program], limit: Duration) -> Result<()> {
    let write_script = |Program { directory, .. }: &Program| {
        format!("touch {directory}/file && sync --file-system {directory}")
    };

    // The first write fills the cache. Otherwise the second one would already fail at a read, which
    // a file system survives.
    for program in programs {
        pair.run(1, &write_script(program))?;
    }

    let began = Instant::now();
    pair.hardware(1).set_paths(PathState::Fails);
    for program in programs {
        pair.run(1, &format!("! {{ {}; }}", write_script(program)))?;
    }
    if programs.contains(&REDIS) {
        // From now on Redis rejects writes, and refuses to exit.
        pair.run(1, "redis-cli bgsave || true")?;
    }

    sleep(GLITCH.saturating_sub(began.elapsed()));
    pair.hardware(1).repair_paths(pair.machines())?;
    pair.expect_service(2, "a glitch", began, limit)
}

/// n2 cannot read its disk, so it stops being a standby, which is a node that could take over. It
/// becomes one again by itself when the path works.
fn lose_path_of_standby(pair: &SharedDiskPair, state: PathState, limit: Duration) -> Result<()> {
    pair.hardware(2).data.set(state);
    let is_reported = "cman service list | grep 'db .*running.*no standby'; ! cman check";
    pair.machines().repeat(1, is_reported, limit)?;
    pair.run(1, "! cman service move db n2")?;

    pair.hardware(2).data.set(PathState::Works);
    pair.wait_for_standby()?;
    ensure!(!pair.runs_any(2) && pair.resets() == 0, "the fault of the standby had an effect");
    Ok(())
}

/// The database crashes on n2 while n1 is off. It must be restarted on n2 within the limit.
fn crash_on_last_node(pair: &SharedDiskPair, limit: Duration) -> Result<()> {
    if pair.machines().is_on(1)? {
        pair.database.cut_power(1)?;
    }
    // Wait until n2 has noticed the loss, and has quorum without n1.
    pair.machines().repeat(
        2,
        "cman node list | grep -v member | grep n1; cman wait --quorum",
        TIMEOUT,
    )?;

    let began = Instant::now();
    pair.database.crash(2)?;
    pair.expect_service(2, "a crash on the last node", began, limit)
}

/// Other tests keep the processors busy, so this one allows for more than the promised time.
#[test]
fn services_leave_a_failed_disk_path_and_avoid_a_standby_with_one() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, REDIS], |pair| {
        lose_path_of_standby(pair, PathState::Fails, TIMEOUT)?;
        lose_path(pair, PathState::Fails, AFTER_ERRORS + TIMEOUT)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_wrong_data_directory_and_a_dead_file_system_are_noticed() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL, NGINX], |pair| {
        test_node_with_local_data(pair)?;

        // cman must notice the dead file system of `web` even without a health check.
        pair.run(1, "cman service set web --unset check")?;
        glitch(pair, &[POSTGRESQL, NGINX], AFTER_ERRORS + TIMEOUT)
    })
}

/// After a replacement, n2 could still have Debian's default `postgresql.conf`. `cman service
/// test`, which moves the service to each node, must reveal that.
fn test_node_with_local_data(pair: &SharedDiskPair) -> Result<()> {
    let set = |setting: &str| pair.run(2, &format!("pg_conftool 17 main set {setting}"));
    // After a failed start, n2 refuses the service for a while. `cman service start` ends that
    // back-off, so that the next test can try n2 again.
    let end_back_off = || {
        let script = "cman service start db; ! cman service list | grep 'cannot run on n2'";
        pair.machines().repeat(1, script, TIMEOUT)
    };

    // n2 does not listen on the address of the service.
    set("listen_addresses localhost")?;
    pair.run(1, "cman service set db --check-grace 0 --check-interval 1")?;
    let failed = pair.run(1, "! cman --yes service test db 2>&1")?;
    expect_words(&failed, &["stopped at the move to n2", "nothing listens on 10.77.0.50:5432"])?;

    // n2 uses a database on its local disk.
    set("listen_addresses localhost,10.77.0.50")?;
    set("data_directory /var/lib/postgresql/17/main")?;
    end_back_off()?;
    let failed = pair.run(1, "! cman --yes service test db 2>&1")?;
    expect_words(&failed, &["stopped at the move to n2", "status 198"])?;
    pair.run(2, "journalctl -u cman-services | grep 'is not on a disk of the service'")?;

    // A check that does not look at the data passes, but the test still warns.
    end_back_off()?;
    pair.run(1, "cman service set db --check true")?;
    let warned = pair.run(1, "cman --yes service test db 2>&1")?;
    let proved = "port 5432 accepts connections; its check passes; a process uses /srv/db;";
    expect_words(&warned, &["Warning: No process of db uses /srv/db on n2", proved])?;

    set("data_directory /srv/db/main")?;
    pair.wait_for_standby()
}

/// Tests each fault of a disk path, first with the health check of the manual and then without a
/// check. The program is the only service. Otherwise another service could get n1 fenced, which
/// would move this one too. `restore` repairs the paths, and moves the service back to n1.
fn survive_each_fault(program: Program) -> Result<()> {
    SharedDiskPair::test(&[program], |pair| {
        for has_check in [true, false] {
            if !has_check {
                pair.run(
                    1,
                    &format!("cman service set {} --unset check,check-port", program.service),
                )?;
                println!("without a check:");
            }

            lose_path(pair, PathState::Fails, AFTER_ERRORS)?;
            pair.restore()?;
            glitch(pair, &[program], AFTER_ERRORS)?;
            pair.restore()?;
            lose_path(pair, PathState::Hangs, AFTER_HANG)?;
            pair.restore()?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_is_served_again_after_each_fault_of_a_disk_path() -> Result<()> {
    survive_each_fault(POSTGRESQL)
}

#[test]
#[ignore = "takes minutes"]
fn redis_is_served_again_after_each_fault_of_a_disk_path() -> Result<()> {
    survive_each_fault(REDIS)
}

#[test]
#[ignore = "takes minutes"]
fn nginx_is_served_again_after_each_fault_of_a_disk_path() -> Result<()> {
    survive_each_fault(NGINX)
}

/// Both servers lose their disks. A move cannot help, so cman only raises an alarm. In particular,
/// it does not let a watchdog reset a server.
fn lose_array(state: PathState) -> Result<()> {
    SharedDiskPair::test(&ALL, |pair| {
        let began = Instant::now();
        for server in SERVERS {
            pair.hardware(server).set_paths(state);
        }
        while began.elapsed() < ARRAY_OUTAGE {
            ensure!(pair.resets() == 0, "a server was reset after {:?}", began.elapsed());
            ensure!(!pair.runs_any(2), "a service has moved after {:?}", began.elapsed());
            sleep(Duration::from_millis(250));
        }
        pair.run(1, "! cman check")?;

        for server in SERVERS {
            pair.hardware(server).set_paths(PathState::Works);
        }
        pair.expect_service(1, "the array is back", Instant::now(), TIMEOUT)?;
        pair.wait_for_standby()?;
        ensure!(pair.resets() == 0, "a server was reset when the array returned");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn nothing_moves_while_the_array_fails_for_both_servers() -> Result<()> {
    lose_array(PathState::Fails)
}

#[test]
#[ignore = "takes minutes"]
fn nothing_moves_while_the_array_hangs_for_both_servers() -> Result<()> {
    lose_array(PathState::Hangs)
}

#[test]
#[ignore = "takes minutes"]
fn the_database_outlasts_a_hanging_move_and_a_crash_on_the_last_node() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        lose_path_of_standby(pair, PathState::Hangs, AFTER_HANG)?;

        // The path hangs during a planned move. Debian's unit would wait for an hour, and no health
        // check runs during a stop, but the move must still end.
        let began = Instant::now();
        pair.hardware(1).set_paths(PathState::Hangs);
        pair.run(2, "cman service move db n2 --timeout 1 || true")?;
        pair.expect_service(2, "a move from a hanging path", began, AFTER_HANG)?;
        pair.restore()?;

        // The file system is marked as having errors. The service still starts, and the status
        // advises `fsck`.
        pair.run(1, "cman service stop db; tune2fs -E force_fsck /dev/shared")?;
        pair.restore()?;
        pair.machines().repeat(2, "cman status | grep fsck", TIMEOUT)?;

        // The last node must restart the database without its usual back-off, which lasts 10 s.
        pair.run(1, "cman service move db n2")?;
        crash_on_last_node(pair, Duration::from_secs(10))
    })
}

/// The daemon of n1 crashes while a shell keeps the file system busy. With `--mount`, cman would
/// end the shell at once, but this service uses a mount unit of systemd. So the failover is
/// delayed, and n2 must report the outage and name its cause.
#[test]
#[ignore = "takes minutes"]
fn a_shell_that_delays_a_failover_is_named_on_the_other_node() -> Result<()> {
    SharedDiskPair::test(&[POSTGRESQL], |pair| {
        pair.run(1, "cman service remove db")?;
        pair.machines().run_on(&SERVERS, MOUNT_UNIT)?;
        pair.run(1, "cman service add db --unit postgresql@17-main --address 10.77.0.50")?;
        pair.restore()?;
        let tested = pair.run(1, "cman --yes service test db 2>&1")?;
        expect_words(&tested, &["a process uses /srv/db", "because it has no check"])?;
        pair.wait_for_standby()?;

        // The shell changes its directory by itself. With `--working-directory`, its unit would
        // require the mount, and stop with the service.
        pair.run(1, "systemd-run sh -c 'cd /srv/db; exec sleep infinity'")?;
        pair.machines().repeat(1, "ls -l /proc/*/cwd | grep 'srv/db$'", TIMEOUT)?;
        let began = Instant::now();
        pair.run(1, "pkill -KILL -x cmand")?;
        let is_reported = "cman status --json | grep 'sleep (pid'; cman check | grep CRITICAL";
        pair.machines().repeat(2, is_reported, TIMEOUT)?;
        pair.expect_service(2, "a crash of the daemon beside a shell", began, AFTER_HANG)
    })
}
