//! A service runs if it has started and stays up, and cman makes no outage worse.

use super::{
    case::{self, Case},
    site::PAIR,
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// KP-07, KP-17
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

/// The pause keeps the restarts below the limit of systemd.
const CRASH_LOOP: Case = Case {
    service: "looping",
    units: "idler looping; unit looping.service [Service] Restart=on-failure RestartSec=3 \
            'ExecStart=sh -c \"test ! -e /root/damaged && exec looping infinity\"'",
    options: "--unit looping",
    test: |site| {
        site.run(1, "touch damaged && systemctl kill --signal=KILL looping")?;
        site.only_on(2, &["looping"])
    },
};

const ENDED_PART: Case = Case {
    service: "postgresql",
    units: "",
    options: "--unit postgresql",
    test: |site| {
        site.run(1, "pg_ctlcluster $(ls /etc/postgresql) main stop")?;
        site.only_on(2, &["postgres"])
    },
};

/// A start that takes long may be a recovery, which a move would only begin again.
const HANGING: Case = Case {
    service: "hanging",
    units: "plain hanging TimeoutStartSec=infinity \
            'ExecStartPost=sh -c \"while test -e /root/hang; do sleep 1; done\"'",
    options: "--unit hanging",
    test: |site| {
        site.run(2, "touch hang")?;
        site.cman_fails("service move hanging --timeout 3")?;
        site.only_on(2, &["hanging"])?;
        site.undisturbed(2, "hanging", || {
            site.wait_listed("hanging", "down")?;
            site.wait_alarm("service hanging")?;
            site.run(2, "rm hang")?;
            site.wait_listed("hanging", "running +n2")
        })
    },
};

/// A restart cures the program, which hangs again as soon as its check has passed.
const RECURRING_HANG: Case = Case {
    service: "relapsing",
    units: "plain relapsing",
    options: "--unit relapsing --check 'pgrep --runstates S -x relapsing' --check-interval 1",
    test: |site| {
        for (holder, successor) in [(1, 2), (2, 1), (1, 2)] {
            site.run(holder, "systemctl kill --signal=STOP relapsing")?;
            site.only_on(successor, &["relapsing"])?;
            site.wait_listed("relapsing", &format!("running +n{successor}"))?;
        }

        // n1 has failed twice, so it now backs off for 20 s.
        let refusal = site.cman_fails("service move relapsing n1")?;
        ensure!(refusal.contains("`cman service start relapsing`"), "{refusal}");
        Ok(())
    },
};

/// The restart lasts for more than three checks.
const RESTART: Case = Case {
    service: "sluggish",
    units: "plain sluggish 'ExecStopPost=sleep 6'",
    options: "--unit sluggish --check 'pgrep -x sluggish' --check-interval 1",
    test: |site| {
        site.run(1, "systemctl restart sluggish")?;
        site.only_on(1, &["sluggish"])?;
        site.undisturbed(1, "sluggish", || site.run(1, "sleep 5"))
    },
};

/// On n2 the program answers 8 s after its start.
const WARM_UP: Case = Case {
    service: "cold",
    units: "plain cold",
    options: "--unit cold --check 'test ! -e /root/cold || pgrep --older 8 -x cold' \
              --check-interval 1",
    test: |site| {
        site.run(2, "touch cold")?;
        site.move_to("cold", 2)?;
        site.only_on(2, &["cold"])
    },
};

/// The default grace time would suffice for this program.
const NO_GRACE: Case = Case {
    service: "tardy",
    units: "plain tardy",
    options: "--unit tardy --check 'test ! -e /root/tardy || pgrep --older 25 -x tardy' \
              --check-interval 1 --check-grace 2",
    test: |site| {
        site.run(2, "touch tardy")?;
        site.cman_fails("service move tardy n2")?;
        site.only_on(1, &["tardy"])
    },
};

/// The check fails on all nodes. The service may move, but it never waits for a back-off.
const BACKEND: Case = Case {
    service: "front",
    units: "plain front",
    options: "--unit front --check 'test ! -e /root/away' --check-interval 1 --check-grace 1",
    test: |site| {
        site.machines.run_on(&PAIR, "touch away")?;
        let (began, mut seen) = (Instant::now(), Instant::now());
        while began.elapsed() < Duration::from_secs(60) {
            if PAIR.into_iter().any(|node| site.has(node, "front")) {
                seen = Instant::now();
            }
            ensure!(seen.elapsed() < Duration::from_secs(8), "the program runs nowhere");
            std::thread::sleep(Duration::from_millis(500));
        }
        site.wait_alarm("service front")?;
        site.machines.run_on(&PAIR, "rm away")?;
        site.wait_listed("front", "running")?;
        // The node on which it did not come up meanwhile is not blamed for that.
        site.wait_without_problem("front")
    },
};

/// After three failures each node stands back for 40 s.
const BACK_OFF: Case = Case {
    service: "broken",
    units: "plain broken \
            'ExecStartPre=sh -c \"test ! -e /root/broken || ! echo >>/root/broken\"'",
    options: "--unit broken",
    test: |site| {
        site.machines.run_on(&PAIR, "touch broken")?;
        let began = Instant::now();
        site.run(1, "echo >>broken; systemctl kill --signal=KILL broken")?;
        PAIR.into_iter().try_for_each(|node| site.wait(node, "test $(wc -l <broken) -ge 3"))?;
        ensure!(began.elapsed() >= Duration::from_secs(30), "the nodes have not stood back");
        site.wait_listed("broken", "down")?;
        site.machines.run_on(&PAIR, "rm broken")?;
        site.cman("service start broken --timeout 20").map(drop)
    },
};
