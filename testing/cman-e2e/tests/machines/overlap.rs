//! Tests what happens when a machine that counts as a physical server is paused together with its
//! watchdog, and later resumes.
//!
//! The other nodes count it as fenced, and start its service elsewhere. When it resumes, the
//! service runs twice, which is called an *overlap*. cman cannot prevent that, but must kill the
//! old instance at once (FR-22, KP-47), and raise an alarm that lasts until an operator clears it
//! (OU-07).
//!
//! Containers share one clock, so here the clock jumps after the pause. `cargo xtask vm --pause`
//! tests a clock that stands still.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::cluster;
use anyhow::Result;
use cman_e2e::{
    attempt::expect_words,
    machines::{
        Machines,
        shared_disk::SharedDisk,
        watchdog::{FAKE_WATCHDOG, IS_RESET},
    },
    timeout::TIMEOUT,
};

/// An orderly stop of this unit takes minutes, so only a kill ends its process within the test.
/// systemd would then restart it, and each start is logged.
const INSTALL_PROGRAMS: &str = r"
cp /bin/sleep /usr/bin/database; cp /bin/sleep /usr/bin/writer; mkdir -p /srv/db
cat >/etc/systemd/system/db.service <<'END'
[Service]
ExecStart=/usr/bin/database infinity
ExecStartPost=/bin/sh -c 'echo started >>/root/starts'
ExecStop=/usr/bin/tail --pid $MAINPID -f /dev/null
TimeoutStopSec=10min
Restart=always
RestartSec=3
END
systemctl daemon-reload";

/// Besides the service, n1 runs `writer`. cman does not manage that program, but *protects* it: it
/// must not run without quorum.
const SET_UP: &str = r#"
cman --yes fence watchdog writer
cman service add db --mount /dev/shared:/srv/db --unit db --nodes n1,n2
cman alert set 'cat >>/root/alerts'
systemd-run --unit writer writer infinity
sleep 1"#;

/// cman leaves the disk mounted for the reset, because an unmount would write to it. But the fake
/// watchdog never fires, and once cman has noticed that, it rightly unmounts the disk.
const IS_LEFT_MOUNTED: &str = "mountpoint /srv/db || \
    journalctl -b -u cman-services | grep 'no watchdog resets this machine'";

/// Succeeds if the unit has started only once. Otherwise it prints the journal.
const HAS_NOT_RESTARTED: &str = "sleep 4; test $(wc -l </root/starts) = 1 || \
    ! journalctl -b -n 30 -t systemd -t cman-services >&2";

const ALARM: &str = "db may have run on n1 and n2 at the same time";

fn wait_for_alarm(machines: &Machines, machine: usize, words: &str) -> Result<()> {
    machines.repeat(machine, &format!("cman status --json | grep -F '{words}'"), TIMEOUT)
}

#[test]
fn a_resumed_holder_is_killed_and_the_alarm_lasts_until_it_is_cleared() -> Result<()> {
    let machines = cluster(3)?;
    let disk = SharedDisk::attach(&machines)?;
    // n2 gets a device of its own for the disk. Otherwise it would see that the paused n1 has the
    // disk mounted, which a real machine cannot.
    let _device = disk.separate(&machines, 2)?;
    machines.run_on(&machines.all(), &format!("{FAKE_WATCHDOG}\n{INSTALL_PROGRAMS}"))?;
    machines.run(1, SET_UP)?;

    // n1 is paused until n2 has started the service. It is resumed even if that wait fails.
    machines.set_paused(1, true)?;
    let takeover = machines.repeat(2, "pidof database", TIMEOUT);
    machines.set_paused(1, false)?;
    takeover?;

    // n1 kills both programs, and lets its watchdog reset it.
    machines.repeat(1, "! pidof database writer", TIMEOUT)?;
    machines.repeat(1, IS_RESET, TIMEOUT)?;
    machines.run(1, IS_LEFT_MOUNTED)?;
    machines.run(1, HAS_NOT_RESTARTED)?;

    // The commands that could touch the service mention the overlap, or are refused.
    wait_for_alarm(&machines, 2, ALARM)?;
    expect_words(&machines.run(2, "cman why db")?, &[ALARM])?;
    expect_words(&machines.run(2, "cman service rebalance 2>&1")?, &["may have run twice"])?;
    for command in ["service restart db", "service stop db", "node drain n2"] {
        let refusal = machines.run(2, &format!("! cman --yes {command} 2>&1"))?;
        expect_words(&refusal, &[ALARM, "Nothing was changed"])?;
    }
    wait_for_alarm(&machines, 2, "writer may have run on n1 and another node")?;

    // The alarm outlasts the reset of the old node.
    machines.act_as_watchdog(1)?;
    machines.run(2, "test -s /var/lib/cman/overlaps")?;
    wait_for_alarm(&machines, 3, ALARM)?;
    let check = machines.run(2, "cman check || echo status $?")?;
    expect_words(&check, &["CRITICAL", "status 2"])?;
    machines.wait("the alert arrives", TIMEOUT, || {
        let alerts = machines.run_on(&[2, 3], "tr -s ' \\n' ' ' </root/alerts")?;
        Ok(alerts.iter().any(|alert| alert.contains(ALARM)))
    })?;

    // The operator clears both alarms. n1 has stored them too, and must not bring them back when it
    // boots.
    machines.run(3, "cman service clear db; cman service clear writer")?;
    let refusal = machines.run(3, "! cman service clear db 2>&1")?;
    expect_words(&refusal, &["no alarm about an overlap of db"])?;
    machines.boot(&[1])?;
    machines.repeat(1, "cman wait --quorum --timeout 1", TIMEOUT)?;
    for machine in machines.all() {
        machines.repeat(machine, "! cman status --json | grep service-overlap", TIMEOUT)?;
    }
    machines.run(2, "pidof database").map(drop)
}
