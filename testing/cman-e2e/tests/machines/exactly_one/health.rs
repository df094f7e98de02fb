//! Tests when cman considers a service failed, and whether it then moves the service.
//!
//! A service should move if that can help, but cman must not make an outage worse (KP-07). After a
//! failure, a node *backs off*: it does not take the service for 10 s, and that time doubles with
//! each further failure (KP-17).
//!
//! Each case is a service of its own, which begins on n1 with n2 as its standby. `expect_only_on`
//! waits until a node has the given processes and mounts, and checks that the two nodes never had
//! one of them at the same time.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `idler NAME` installs `sleep` under that name.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.

use super::{
    case::{self, Case},
    service_cluster::PAIR,
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

#[test]
fn a_service_moves_when_it_has_failed_and_a_move_can_help() -> Result<()> {
    case::run_all(&[
        CRASH_LOOP,
        ENDED_PART,
        HANGING,
        RECURRING_HANG,
        RESTART,
        WARM_UP,
        NO_GRACE,
        BACKEND,
        BACK_OFF,
    ])
}

/// The program exits at each start on n1. `RestartSec` keeps the restarts below the rate limit of
/// systemd, so the unit never fails for good. The service must move anyway.
const CRASH_LOOP: Case = Case {
    service: "looping",
    units: "idler looping; unit looping.service [Service] Restart=on-failure RestartSec=3 \
            'ExecStart=sh -c \"test ! -e /root/damaged && exec looping infinity\"'",
    options: "--unit looping",
    test: |cluster| {
        cluster.run(1, "touch damaged && systemctl kill --signal=KILL looping")?;
        cluster.expect_only_on(2, &["looping"])
    },
};

/// Debian's `postgresql.service` is only a wrapper, which stays active when the database ends. The
/// service must move anyway.
const ENDED_PART: Case = Case {
    service: "postgresql",
    units: "",
    options: "--unit postgresql",
    test: |cluster| {
        cluster.run(1, "pg_ctlcluster $(ls /etc/postgresql) main stop")?;
        cluster.expect_only_on(2, &["postgres"])
    },
};

/// The start hangs on n2. A slow start may be a recovery, which a move would only begin again. So
/// cman raises an alarm, but leaves the program alone.
const HANGING: Case = Case {
    service: "hanging",
    units: "plain hanging TimeoutStartSec=infinity \
            'ExecStartPost=sh -c \"while test -e /root/hang; do sleep 1; done\"'",
    options: "--unit hanging",
    test: |cluster| {
        cluster.run(2, "touch hang")?;
        cluster.cman_fails("service move hanging --timeout 3")?;
        cluster.expect_only_on(2, &["hanging"])?;

        cluster.expect_undisturbed(2, "hanging", || {
            cluster.wait_until_listed("hanging", "down")?;
            cluster.wait_for_alarm("service hanging")?;
            cluster.run(2, "rm hang")?;
            cluster.wait_until_listed("hanging", "running +n2")
        })
    },
};

/// A restart cures the program, but it soon hangs again. The service must move each time.
const RECURRING_HANG: Case = Case {
    service: "relapsing",
    units: "plain relapsing",
    options: "--unit relapsing --check 'pgrep --runstates S -x relapsing' --check-interval 1",
    test: |cluster| {
        for (holder, successor) in [(1, 2), (2, 1), (1, 2)] {
            // While the other node backs off, the holder would restart the program itself.
            cluster.wait_for_standby("relapsing")?;
            cluster.run(holder, "systemctl kill --signal=STOP relapsing")?;
            cluster.expect_only_on(successor, &["relapsing"])?;
            cluster.wait_until_listed("relapsing", &format!("running +n{successor}"))?;
        }

        // n1 has failed twice, so it now backs off for 20 s.
        let refusal = cluster.cman_fails("service move relapsing n1")?;
        ensure!(refusal.contains("`cman service start relapsing`"), "{refusal}");
        Ok(())
    },
};

/// An administrator restarts the unit, which takes 6 s. Three failed checks would normally move the
/// service, but a restart is not a failure.
const RESTART: Case = Case {
    service: "sluggish",
    units: "plain sluggish 'ExecStopPost=sleep 6'",
    options: "--unit sluggish --check 'pgrep -x sluggish' --check-interval 1",
    test: |cluster| {
        cluster.run(1, "systemctl restart sluggish")?;
        cluster.expect_only_on(1, &["sluggish"])?;
        cluster.expect_undisturbed(1, "sluggish", || cluster.run(1, "sleep 5"))
    },
};

/// On n2 the check passes only 8 s after the start, which is within the default *grace time*: the
/// time after a start in which failed checks do not count.
const WARM_UP: Case = Case {
    service: "cold",
    units: "plain cold",
    options: "--unit cold --check 'test ! -e /root/cold || pgrep --older 8 -x cold' \
              --check-interval 1",
    test: |cluster| {
        cluster.run(2, "touch cold")?;
        cluster.move_to("cold", 2)?;
        cluster.expect_only_on(2, &["cold"])
    },
};

/// On n2 the check passes only 25 s after the start. The default grace time would allow that, but
/// this service has one of 2 s, so it returns to n1.
const NO_GRACE: Case = Case {
    service: "tardy",
    units: "plain tardy",
    options: "--unit tardy --check 'test ! -e /root/tardy || pgrep --older 25 -x tardy' \
              --check-interval 1 --check-grace 2",
    test: |cluster| {
        cluster.run(2, "touch tardy")?;
        cluster.cman_fails("service move tardy n2")?;
        cluster.expect_only_on(1, &["tardy"])
    },
};

/// The check fails on all nodes, as if a backend were down. The service may move, but it must keep
/// running somewhere instead of waiting for a back-off.
const BACKEND: Case = Case {
    service: "front",
    units: "plain front",
    options: "--unit front --check 'test ! -e /root/away' --check-interval 1 --check-grace 1",
    test: |cluster| {
        cluster.machines.run_on(&PAIR, "touch away")?;
        // A back-off lasts at least 10 s, so a shorter gap can only be a move.
        let began = Instant::now();
        let mut last_seen = Instant::now();
        while began.elapsed() < Duration::from_secs(60) {
            if PAIR.into_iter().any(|node| cluster.has_trace(node, "front")) {
                last_seen = Instant::now();
            }
            ensure!(last_seen.elapsed() < Duration::from_secs(8), "the program runs nowhere");
            std::thread::sleep(Duration::from_millis(500));
        }
        cluster.wait_for_alarm("service front")?;

        // When the backend returns, no node is blamed for the checks that have failed there.
        cluster.machines.run_on(&PAIR, "rm away")?;
        cluster.wait_until_listed("front", "running")?;
        cluster.wait_without_problem("front")
    },
};

/// The start fails on both nodes, and each failure adds a line to the file `broken`. A node backs
/// off for 10 s and 20 s before its third failure, and for 40 s after it.
const BACK_OFF: Case = Case {
    service: "broken",
    units: "plain broken \
            'ExecStartPre=sh -c \"test ! -e /root/broken || ! echo >>/root/broken\"'",
    options: "--unit broken",
    test: |cluster| {
        cluster.machines.run_on(&PAIR, "touch broken")?;
        let began = Instant::now();
        // The crash is the first failure of n1, so it gets a line too. Then wait for the third
        // failure of each node.
        cluster.run(1, "echo >>broken; systemctl kill --signal=KILL broken")?;
        for node in PAIR {
            cluster.wait_until(node, "test $(wc -l <broken) -ge 3")?;
        }
        ensure!(began.elapsed() >= Duration::from_secs(30), "the nodes have not stood back");
        cluster.wait_until_listed("broken", "down")?;

        // `cman service start` ends the back-off, which would outlast this timeout.
        cluster.machines.run_on(&PAIR, "rm broken")?;
        cluster.cman("service start broken --timeout 20").map(drop)
    },
};
