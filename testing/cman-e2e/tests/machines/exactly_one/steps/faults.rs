//! Tests that each kind of step can fail or hang, in its start or its stop, without the service
//! running twice.
//!
//! A service is a list of *steps* (mounts, systemd units and OCF agents), which start in order and
//! stop in reverse. The usual service, `db`, consists of the mount `/srv/db`, the unit `database`,
//! and a test agent whose process is called `export`. It runs on n1 or n2. The *keeper*
//! (`cman-services`) is the program on each node that starts and stops services.
//!
//! A fault is injected with a *hook*: a file such as `/root/export.stop`, which that step runs
//! during that action. Just before that, the step creates a file such as `export.reached`.
//! `expect_only_on` waits until a node has the given processes and mounts, and checks that the two
//! nodes never had one of them at the same time.

use super::{STEPS, TRACES, with_shared_disk};
use crate::exactly_one::service_cluster::{IS_RESET, LONG_TIMEOUT, OPERATOR, ServiceCluster};
use anyhow::{Context, Result, ensure};

/// The test agent supports hooks by itself, in which `fail STATUS REASON` lets the action fail.
/// This script adds them to the unit, and to the mount under the name `disk`. The file `outside`
/// makes the agent start its process outside of its unit, where the keeper cannot kill it.
const HOOKS: &str = r#"touch outside; cat >/usr/local/bin/hook <<'END'
#!/bin/sh
[ ! -e /root/$1.$2 ] || { touch /root/$1.reached; . /root/$1.$2; }
END
printf '#!/bin/sh\n/bin/mount "$@" && hook disk start\n' >/usr/local/bin/mount
printf '#!/bin/sh\nhook disk stop && /bin/umount "$@"\n' >/usr/local/bin/umount
chmod +x /usr/local/bin/hook /usr/local/bin/mount /usr/local/bin/umount
unit database.service.d/hooks.conf [Service] 'ExecStartPost=hook database start' \
    'ExecStop=hook database stop' TimeoutSec=6"#;

const HANG: &str = "sleep 1000";
const KILL_KEEPER: &str = "systemctl kill --kill-who=main --signal=KILL cman-services";

/// The name of the hook on n1, its content, and what `cman service list` then shows. systemd ends a
/// unit whatever its stop command does, so nothing is shown for that.
type Fault = (&'static str, &'static str, Option<&'static str>);

const FAULTS: [Fault; 12] = [
    ("export.start", "fail 1 broken", Some("agent daemon has failed: start returned 1: broken")),
    ("export.stop", "fail 1 broken", Some("agent daemon has not stopped: stop returned 1: broken")),
    ("export.start", HANG, Some("agent daemon has failed: start: no result within 6 s")),
    ("export.stop", HANG, Some("agent daemon has not stopped: stop: no result within 6 s")),
    ("disk.start", "echo broken >&2; exit 32", Some("mount /srv/db has failed: broken")),
    ("disk.stop", "echo broken >&2; exit 32", Some("mount /srv/db has not stopped: broken")),
    ("disk.start", HANG, Some("mount /srv/db has not started")),
    ("disk.stop", HANG, Some("mount /srv/db is still stopping")),
    ("database.start", "exit 1", Some("database.service has failed: exit-code")),
    ("database.stop", "exit 1", None),
    ("database.start", HANG, Some("database.service has failed: timeout")),
    ("database.stop", HANG, None),
];

/// What happens to the keeper of n1 while the faulty action is in progress.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keeper {
    Survives,
    IsKilled,
}

fn with_hooks(test: impl FnOnce(&ServiceCluster) -> Result<()>) -> Result<()> {
    with_shared_disk(|cluster| {
        cluster.prepare(HOOKS)?;
        cluster.add("db", STEPS)?;
        test(cluster)
    })
}

fn wait_until_shown(cluster: &ServiceCluster, text: &str) -> Result<()> {
    cluster.machines.repeat(
        OPERATOR,
        &format!("cman service list | grep -F '{text}'"),
        LONG_TIMEOUT,
    )
}

/// Moves the service to a node. After a failure, a node refuses the service for a while, so `cman
/// service start` first ends that back-off.
fn settle_on(cluster: &ServiceCluster, node: usize) -> Result<()> {
    cluster.machines.repeat(OPERATOR, "cman service start db", LONG_TIMEOUT)?;
    cluster.move_to("db", node)?;
    cluster.wait_for_standby("db")?;
    cluster.expect_only_on(node, TRACES)
}

/// Moves the service so that n1 runs into a fault. Checks that the fault is reported, and that the
/// service ends up on n2 alone.
fn inject_fault(
    cluster: &ServiceCluster,
    fault @ (file, script, shown): Fault,
    keeper: Keeper,
) -> Result<()> {
    let kills_keeper = keeper == Keeper::IsKilled;
    let is_start = file.ends_with(".start");
    let run = || {
        // The move must go to n1 to run a start there, and away from n1 to run a stop.
        settle_on(cluster, if is_start { 2 } else { 1 })?;
        // The pause lets the keeper die in the middle of the action.
        cluster.run(1, &format!("rm -f *.reached; echo 'sleep 1; {script}' >{file}"))?;
        cluster.run(OPERATOR, "cman service move db --timeout 5 >/dev/null 2>&1 &")?;
        cluster.wait_until(1, "ls *.reached")?;
        if kills_keeper {
            cluster.run(1, KILL_KEEPER)?;
        }

        match shown {
            // The next keeper interrupts the start, so there is nothing to report.
            Some(_) if kills_keeper && is_start => {}
            // The report must come from the new keeper, so search the log of that process.
            Some(text) if kills_keeper => {
                let logged =
                    format!("journalctl _PID=$(pgrep -fx .*/cman-services) | grep -F '{text}'");
                cluster.machines.repeat(1, &logged, LONG_TIMEOUT)?;
            }
            Some(text) => wait_until_shown(cluster, text)?,
            None => {}
        }

        // While a stop is failing, n1 keeps the mount. The stop is retried, so it succeeds once the
        // hook is gone.
        if !is_start && shown.is_some() {
            cluster.expect_only_on(1, &["/srv/db"])?;
            cluster.run(1, &format!("rm {file}"))?;
        }
        cluster.wait_until_listed("db", "running +n2")?;
        cluster.run(1, &format!("rm -f {file}"))?;
        cluster.expect_only_on(2, TRACES)
    };
    run().with_context(|| format!("{fault:?}, keeper killed: {kills_keeper}"))
}

/// A quick sample of the faults. The keeper verifies each stop (KP-31), limits the time of an
/// agent's actions (KP-33), and monitors a running agent (KP-34).
#[test]
fn a_failed_step_is_named_and_leaves_nothing() -> Result<()> {
    with_hooks(|cluster| {
        let [_, agent_stop_fails, agent_start_hangs, ..] = FAULTS;
        inject_fault(cluster, agent_stop_fails, Keeper::IsKilled)?;
        inject_fault(cluster, agent_start_hangs, Keeper::Survives)?;

        // On n1 the agent now rejects its parameters, but only while the disk is mounted, so n1
        // still looks like a good standby. The file `export.idle` keeps the agent from starting its
        // process there. When the process dies on n2, the service tries n1, and returns.
        let wrong = "echo '! mountpoint -q /srv/db || fail 6 misspelt' | \
                     tee export.idle export.start export.stop export.monitor";
        cluster.run(1, wrong)?;
        settle_on(cluster, 2)?;
        cluster.run(2, "kill $(pgrep -x export)")?;
        wait_until_shown(cluster, "agent daemon has failed: it no longer runs")?;
        wait_until_shown(cluster, "agent daemon has failed: start returned 6: misspelt")?;
        cluster.expect_only_on(2, TRACES)
    })
}

/// A step counts as running until its stop has been verified (KP-31).
#[test]
#[ignore = "takes minutes"]
fn each_step_fails_and_hangs() -> Result<()> {
    with_hooks(|cluster| {
        for fault in FAULTS {
            inject_fault(cluster, fault, Keeper::Survives)?;
        }
        Ok(())
    })
}

/// The next keeper learns from files which steps may still be running (KP-31).
#[test]
#[ignore = "takes minutes"]
fn each_step_fails_and_hangs_while_the_keeper_dies() -> Result<()> {
    with_hooks(|cluster| {
        for fault in FAULTS {
            inject_fault(cluster, fault, Keeper::IsKilled)?;
        }
        Ok(())
    })
}

/// The mount must stay as long as the agent may use it, so only a reset can free the service
/// (KP-33). The fake watchdog only logs the reset, and the test carries it out.
#[test]
#[ignore = "takes minutes"]
fn a_node_whose_agent_never_stops_is_fenced() -> Result<()> {
    with_hooks(|cluster| {
        cluster.run(1, &format!("echo {HANG} >export.stop"))?;
        cluster.cman_fails("service move db --timeout 3")?;
        cluster.machines.repeat(1, IS_RESET, LONG_TIMEOUT)?;
        ensure!(cluster.has_trace(1, "/srv/db"), "the mount has stopped before the agent");
        cluster.machines.act_as_watchdog(1)?;
        cluster.expect_only_on(2, TRACES)?;
        cluster.machines.boot(&[1])
    })
}
