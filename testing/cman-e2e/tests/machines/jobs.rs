//! Tests `cman run` under systemd.
//!
//! `cman run NAME -- COMMAND` runs a *job* while it holds a lock of the cluster. The job gets a
//! control group of its own, so that all its processes can be ended before another node gets the
//! lock.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::cluster;
use anyhow::{Context, Result, ensure};
use cman_e2e::{machines::Machines, timeout::TIMEOUT};

/// A job whose child is hard to end: it ignores SIGTERM, and has a session of its own. It holds a
/// lock on the file `/run/witness`, which shows the test whether it still lives.
const JOB: &str = r#"cman run job -- sh -c 'trap "" TERM
    setsid flock /run/witness sh -c "touch /run/started; sleep 600" & wait'"#;

const GROUPS: &str = "find /sys/fs/cgroup -name 'cman-job-*' 2>/dev/null || true";

#[test]
fn a_job_sees_the_machine_and_ends_with_its_unit_or_with_cman() -> Result<()> {
    let machines = cluster(1)?;
    // By default, a job sees the processes of the machine, of which systemd is the first.
    machines.run(1, "cman run job -- grep -x systemd /proc/1/comm")?;

    // Jobs also work in sandboxes. Each of these has a new /proc, which lacks the boot id of the
    // container.
    machines.run(1, "cman run outer --namespace -- cman run inner -- true")?;
    for setting in ["ProtectKernelTunables=yes", "ProcSubset=pid", "ProtectControlGroups=yes"] {
        machines.run(1, &format!("systemd-run --wait --pipe -p {setting} cman run job -- true"))?;
    }

    // The job ends when its unit stops, and when cman's programs are killed or frozen. With
    // `KillMode=process`, as in the unit of cron, systemd does not help with that. The kill may
    // fail, because a process can end by itself before its signal arrives.
    for (unit, kill_mode, fault) in [
        ("stopped", "control-group", "systemctl stop stopped"),
        ("killed", "process", "kill -KILL $(pidof cman-supervisor cman cmand) || true"),
        ("frozen", "process", "kill -STOP $(pidof cman-supervisor cman cmand)"),
    ] {
        start_job(&machines, unit, kill_mode).context(unit)?;
        // `flock` gets the lock only when the job's child has ended.
        machines.run(1, &format!("{fault}; flock --timeout 10 /run/witness rm /run/started"))?;
        machines
            .wait("the group is removed", TIMEOUT, || Ok(machines.run(1, GROUPS)?.is_empty()))?;
    }
    Ok(())
}

/// Starts the job in a unit. Checks that its control group is below that of the unit, and that
/// `cman run` and its helper `cman-supervisor` have locked their memory against swapping.
fn start_job(machines: &Machines, unit: &str, kill_mode: &str) -> Result<()> {
    let succeeds = |script| machines.wait(script, TIMEOUT, || Ok(machines.run(1, script).is_ok()));
    // Wait until the lock of the previous job is free.
    succeeds("cman run job --try -- true")?;
    let options = format!("--unit {unit} -p KillMode={kill_mode} -p TimeoutStopSec=1");
    machines.run(1, &format!("systemd-run {options} {JOB}"))?;
    succeeds("test -e /run/started")?;

    let groups = machines.run(1, GROUPS)?;
    ensure!(groups.contains(&format!("/{unit}.service/cman-job-")), "the groups are: {groups}");

    let main = format!("systemctl show --property=MainPID --value {unit}");
    let is_locked = |pid| format!("grep 'VmLck:.*[1-9]' /proc/$({pid})/status");
    machines.run(1, &[&main, "pidof -s cman-supervisor"].map(is_locked).join(" && ")).map(drop)
}
