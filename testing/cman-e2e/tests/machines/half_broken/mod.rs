//! A machine that is broken only in part gives way to a healthy one, and a fault that both have
//! makes nothing worse. A client is the judge.
//!
//! The long tests print the times that the manual quotes.

mod no_harm;
mod packaged_checks;
mod pair;
mod probe_cost;

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{database::MOUNT_UNIT, disk_path::PathState},
    timeout::TIMEOUT,
};
use pair::{NGINX, POSTGRESQL, Pair, Program, REDIS, SERVERS};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The promised times from a fault of the holder's disk path until the client is served again.
const AFTER_ERRORS: Duration = Duration::from_secs(45);
const AFTER_HANG: Duration = Duration::from_secs(120);

/// Too short to count as a failed path, but it kills a file system that writes meanwhile.
const GLITCH: Duration = Duration::from_secs(5);
const ARRAY_OUTAGE: Duration = Duration::from_secs(120);

const ALL: [Program; 3] = [POSTGRESQL, REDIS, NGINX];

/// The path of n1 fails or hangs, and is not repaired.
fn lose_path(pair: &Pair, state: PathState, limit: Duration) -> Result<()> {
    let began = Instant::now();
    pair.hardware(1).set_paths(state);
    pair.expect_service(2, &format!("the path {state:?}").to_lowercase(), began, limit)
}

/// The path of n1 fails for a moment, in which XFS shuts down and ext4 becomes read-only.
fn glitch(pair: &Pair, programs: &[Program], limit: Duration) -> Result<()> {
    let write = |Program { directory, .. }: &Program| {
        format!("touch {directory}/file && sync --file-system {directory}")
    };
    // The first write fills the cache. Otherwise the second one would already fail at a read, which
    // a file system survives.
    for program in programs {
        pair.run(1, &write(program))?;
    }
    let began = Instant::now();
    pair.hardware(1).set_paths(PathState::Fails);
    for program in programs {
        pair.run(1, &format!("! {{ {}; }}", write(program)))?;
    }
    if programs.contains(&REDIS) {
        // From now on Redis rejects writes, and refuses to exit.
        pair.run(1, "redis-cli bgsave || true")?;
    }
    sleep(GLITCH.saturating_sub(began.elapsed()));
    pair.hardware(1).repair_paths(pair.machines())?;
    pair.expect_service(2, "a glitch", began, limit)
}

/// A standby that cannot read its disk is not a candidate, and becomes one again by itself.
fn lose_path_of_standby(pair: &Pair, state: PathState, limit: Duration) -> Result<()> {
    pair.hardware(2).data.set(state);
    let is_reported = "cman service list | grep 'db .*running.*no standby'; ! cman check";
    pair.machines().repeat(1, is_reported, limit)?;
    pair.run(1, "! cman service move db n2")?;
    pair.hardware(2).data.set(PathState::Works);
    pair.wait_for_standby()?;
    ensure!(!pair.runs_any(2) && pair.resets() == 0, "the fault of the standby had an effect");
    Ok(())
}

/// The database crashes on n2 while n1 is off.
fn crash_on_last_node(pair: &Pair, limit: Duration) -> Result<()> {
    if pair.machines().is_on(1)? {
        pair.database.cut_power(1)?;
    }
    pair.machines().repeat(
        2,
        "cman node list | grep -v member | grep n1; cman wait --quorum",
        TIMEOUT,
    )?;
    let began = Instant::now();
    pair.database.crash(2)?;
    pair.expect_service(2, "a crash on the last node", began, limit)
}

/// Other tests keep the processors busy, so the short tests allow for more than the promised times.
#[test]
fn services_leave_a_failed_disk_path_and_avoid_a_standby_with_one() -> Result<()> {
    Pair::test(&[POSTGRESQL, REDIS], |pair| {
        lose_path_of_standby(pair, PathState::Fails, TIMEOUT)?;
        lose_path(pair, PathState::Fails, AFTER_ERRORS + TIMEOUT)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_wrong_data_directory_and_a_dead_file_system_are_noticed() -> Result<()> {
    Pair::test(&[POSTGRESQL, NGINX], |pair| {
        test_node_with_local_data(pair)?;
        pair.run(1, "cman service set web --unset check")?;
        glitch(pair, &[POSTGRESQL, NGINX], AFTER_ERRORS + TIMEOUT)
    })
}

/// n2 has the `postgresql.conf` of Debian, as after a replacement.
fn test_node_with_local_data(pair: &Pair) -> Result<()> {
    let set = |setting: &str| pair.run(2, &format!("pg_conftool 17 main set {setting}"));
    // n2 does not count as a standby before a start has succeeded there, but it may try again.
    let end_back_off = || {
        let script = "cman service start db; ! cman service list | grep 'cannot run on n2'";
        pair.machines().repeat(1, script, TIMEOUT)
    };
    set("listen_addresses localhost")?;
    pair.run(1, "cman service set db --check-grace 0 --check-interval 1")?;
    let failed = pair.run(1, "! cman --yes service test db 2>&1")?;
    expect_words(&failed, &["stopped at the move to n2", "nothing listens on 10.77.0.50:5432"])?;

    set("listen_addresses localhost,10.77.0.50")?;
    set("data_directory /var/lib/postgresql/17/main")?;
    end_back_off()?;
    let failed = pair.run(1, "! cman --yes service test db 2>&1")?;
    expect_words(&failed, &["stopped at the move to n2", "a fault of this node"])?;
    pair.run(2, "journalctl -u cman-services | grep 'is not on a disk of the service'")?;

    // A check that does not look at the data passes.
    end_back_off()?;
    pair.run(1, "cman service set db --check true")?;
    let warned = pair.run(1, "cman --yes service test db 2>&1")?;
    let proved = "port 5432 accepts connections; its check passes; a process uses /srv/db.";
    expect_words(&warned, &["Warning: No process of db uses /srv/db on n2", proved])?;

    set("data_directory /srv/db/main")?;
    pair.wait_for_standby()
}

/// Each fault with the check of the guide, and without a check. The program is the only service, so
/// that the fencing which another one causes does not help it.
fn survive_each_fault(program: Program) -> Result<()> {
    Pair::test(&[program], |pair| {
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

fn lose_array(state: PathState) -> Result<()> {
    Pair::test(&ALL, |pair| {
        let began = Instant::now();
        SERVERS.into_iter().for_each(|server| pair.hardware(server).set_paths(state));
        while began.elapsed() < ARRAY_OUTAGE {
            ensure!(pair.resets() == 0, "a server was reset after {:?}", began.elapsed());
            ensure!(!pair.runs_any(2), "a service has moved after {:?}", began.elapsed());
            sleep(Duration::from_millis(250));
        }
        pair.run(1, "! cman check")?;

        SERVERS.into_iter().for_each(|server| pair.hardware(server).set_paths(PathState::Works));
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
    Pair::test(&[POSTGRESQL], |pair| {
        lose_path_of_standby(pair, PathState::Hangs, AFTER_HANG)?;

        // Debian's unit would wait for an hour, and no check runs during a stop.
        let began = Instant::now();
        pair.hardware(1).set_paths(PathState::Hangs);
        pair.run(2, "cman service move db n2 --timeout 1 || true")?;
        pair.expect_service(2, "a move from a hanging path", began, AFTER_HANG)?;
        pair.restore()?;

        pair.run(1, "cman service stop db; tune2fs -E force_fsck /dev/shared")?;
        pair.restore()?;
        pair.machines().repeat(2, "cman status | grep fsck", TIMEOUT)?;

        // The first back-off alone would take this long.
        pair.run(1, "cman service move db n2")?;
        crash_on_last_node(pair, Duration::from_secs(10))
    })
}

/// The daemon of n1 crashes while a shell keeps the file system busy. A step would end the shell at
/// once, but a mount unit does not. So n2 must report the outage, and name its cause.
#[test]
#[ignore = "takes minutes"]
fn a_shell_that_delays_a_failover_is_named_on_the_other_node() -> Result<()> {
    Pair::test(&[POSTGRESQL], |pair| {
        pair.run(1, "cman service remove db")?;
        pair.machines().run_on(&SERVERS, MOUNT_UNIT)?;
        pair.run(1, "cman service add db --unit postgresql@17-main --address 10.77.0.50")?;
        pair.restore()?;
        let tested = pair.run(1, "cman --yes service test db 2>&1")?;
        expect_words(&tested, &["a process uses /srv/db", "because it has no check"])?;
        pair.wait_for_standby()?;

        // With `--working-directory`, its unit would require the mount, and stop with the service.
        pair.run(1, "systemd-run sh -c 'cd /srv/db; exec sleep infinity'")?;
        pair.machines().repeat(1, "ls -l /proc/*/cwd | grep 'srv/db$'", TIMEOUT)?;
        let began = Instant::now();
        pair.run(1, "pkill -KILL -x cmand")?;
        let is_reported = "cman status --json | grep 'sleep (pid'; cman check | grep CRITICAL";
        pair.machines().repeat(2, is_reported, TIMEOUT)?;
        pair.expect_service(2, "a crash of the daemon beside a shell", began, AFTER_HANG)
    })
}
