//! Tests the guard (`cman-guard`) under systemd.
//!
//! The guard can *protect* a program that cman does not manage as a service. When its node loses
//! quorum, the guard ends that program, and if that fails it lets the watchdog reset the machine.
//! Here the watchdog is a plain file, and `strace` makes the guard's ioctls on it succeed.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::cluster;
use anyhow::{Result, ensure};
use cman_e2e::{attempt::expect_words, timeout::TIMEOUT};

/// Creates a unit with the settings of the manual, and has the guard protect its program. The
/// program has a worker that has detached itself and ignores SIGTERM. At its stop, the unit writes
/// the pid of the guard to `guard-at-stop`.
const PREPARE: &str = r#"
cp /bin/sleep /usr/bin/database; cp /bin/sleep /usr/bin/worker; touch /run/cman-guard/dog
cd /etc/systemd/system; mkdir cman-guard.service.d
cat >cman-guard.service.d/test.conf <<END
[Service]
ExecStart=
ExecStart=strace -D -o /dev/null -e inject=ioctl:retval=0 -P /run/cman-guard/dog \
    cman-guard --service
END
cat >database.service <<END
[Unit]
Requires=cman.service
After=cman.service
[Service]
ExecStartPre=+/usr/sbin/cman wait --fenced
ExecStart=sh -c '(trap "" TERM; worker 999 &); exec database 999'
ExecStopPost=sh -c 'sleep 1; pidof cman-guard >/root/guard-at-stop'
KillMode=process
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload; systemctl restart cman-guard; systemctl enable --now database
guard='<guard risk_data_loss="1" watchdog="/run/cman-guard/dog" programs="/usr/bin/database"/>'
EDITOR="sed -i 's|</cluster>|$guard&|'" ccs_tool edit"#;

/// Drops all incoming packets.
const CUT: &str = "nft add table inet cut && \
    nft add chain inet cut in '{ type filter hook input priority 0; policy drop; }'";

#[test]
fn the_guard_stops_a_service_starts_it_again_and_ends_last() -> Result<()> {
    let machines = cluster(2)?;
    let wait =
        |script: &str| machines.wait(script, TIMEOUT, || Ok(machines.run(1, script).is_ok()));
    machines.run(1, PREPARE)?;
    wait("cman node show | grep 'protected programs that run: database'")?;
    // The package cannot be removed while a protected program runs.
    expect_words(&machines.run(1, "! apt-get purge --yes cmand 2>&1")?, &["first: database"])?;

    // Without quorum both processes end, so no reset is needed. They return with quorum.
    machines.run(1, CUT)?;
    wait("! pidof database worker")?;
    machines.run(1, "nft delete table inet cut")?;
    wait("pidof database && pidof worker")?;
    let log = machines.run(1, "journalctl -u cman-guard")?;
    ensure!(!log.contains("this machine is reset"), "{log}");

    // At a shutdown, the guard outlasts the program. The worker ignores SIGTERM, so it is killed
    // beforehand.
    machines.run(1, "pkill -KILL worker; rm /root/guard-at-stop")?;
    machines.shut_down(1)?;
    let guard = std::fs::read_to_string(machines.disk(1).join("root/guard-at-stop"))?;
    ensure!(!guard.is_empty(), "the guard ended before the service");
    // n2 runs no protected program, so there the package can be removed, which ends the guard.
    machines.run(2, "apt-get purge --yes cmand && ! pidof cman-guard").map(drop)
}

#[test]
fn the_guard_runs_again_after_a_soft_reboot() -> Result<()> {
    let machines = cluster(1)?;
    // Soft reboots exist since systemd 254.
    if machines.run(1, "systemctl cat soft-reboot.target").is_err() {
        return Ok(());
    }

    let wait =
        |script: &str| machines.wait(script, TIMEOUT, || Ok(machines.run(1, script).is_ok()));
    machines.run(1, PREPARE)?;
    wait("cman node show | grep 'protected programs that run: database'")?;
    wait("pidof worker")?;

    let old_guard_pid = machines.run(1, "pkill -KILL worker; pidof cman-guard")?;
    // The next boot creates the file `booted`.
    machines.run(1, "echo f /root/booted >/etc/tmpfiles.d/mark.conf")?;
    machines.run(1, "systemctl --no-block soft-reboot")?;
    // This looks for the file from outside. During the reboot systemd stops all processes for a
    // moment, and a command that `nsenter` had started would then hang for ever.
    machines
        .wait("the machine boots", TIMEOUT, || Ok(machines.path(1, "root/booted")?.exists()))?;
    wait(&format!("pidof cman-guard && ! kill -0 {}", old_guard_pid.trim()))?;
    wait("cman node show | grep 'protected programs that run: database'")
}
