//! Tests a service without fencing whose node is cut off from the network.
//!
//! That node loses the service's lock. The successor cannot ask whether the service has stopped, so
//! it only waits for the service's *stop time* (2 s by default). Everything must have ended by
//! then, so cman kills what is left shortly before (KP-05).
//!
//! n1 and n2 run the services, and n3 gives the commands. `expect_only_on` waits until a node has
//! the given processes and mounts, and checks that the two nodes never had one of them at the same
//! time.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `idler NAME` installs `sleep` under that name.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.
//! - `writer NAME` installs a program that keeps appending to `/var/tmp/NAME`.
//! - `engine` installs a small imitation of Docker.

use super::{
    case::{self, Case},
    service_cluster::{PAIR, ServiceCluster, other},
};
use anyhow::{Result, ensure};
use cman_e2e::machines::many_units::ManyUnits;
use rustix::process::Signal;

/// Each `test` begins when n1, which runs the services, has just been cut off.
const CASES: [Case; 4] = [
    // systemd would leave the child running, and the child ignores SIGTERM.
    Case {
        service: "parent",
        units: "idler child; unit parent.service [Service] KillMode=process \
                'ExecStart=sh -c \"env --ignore-signal=TERM child infinity & wait\"'",
        options: "--unit parent",
        test: |cluster| cluster.expect_only_on(2, &["child"]),
    },
    // Like `docker run`, the process of the unit only waits for the container.
    Case {
        service: "attached",
        units: "engine; writer container
                plain attached 'ExecStartPre=engine up container' \
                'ExecStop=engine down container' \
                [Unit] Requires=engine.service After=engine.service",
        options: "--unit attached --stop-time 15",
        test: |cluster| cluster.expect_only_on(2, &["container"]),
    },
    // The file `stack` stands for work that only the stop command can end. That command takes
    // longer than the stop time, but if it were killed, the work would remain for ever.
    Case {
        service: "stack",
        units: "unit stack.service [Service] Type=oneshot RemainAfterExit=yes \
                'ExecStart=touch /root/stack' 'ExecStop=sh -c \"sleep 3; rm /root/stack\"'",
        options: "--unit stack",
        test: |cluster| {
            cluster
                .wait_until(1, "test ! -e stack")
                .and_then(|()| cluster.wait_until(2, "test -e stack"))
        },
    },
    // The stop command flushes after 3 s, and then hangs. It must get the time to flush, and must
    // be killed before the stop time ends.
    Case {
        service: "patient",
        units: "plain patient 'ExecStop=sh -c \"test -e /root/hang || exit 0; \
                sleep 3; touch /root/flushed; sleep 99\"'",
        options: "--unit patient --stop-time 10",
        test: |cluster| {
            cluster.expect_only_on(2, &["patient"]).and_then(|()| cluster.run(1, "ls flushed"))
        },
    },
];

#[test]
fn children_and_containers_end_after_a_cut_and_can_return() -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        case::add_all(cluster, &CASES)?;

        // This makes the stop command of `patient` hang.
        cluster.run(1, "touch hang")?;
        cluster.cut_off(1)?;
        case::test_all(cluster, &CASES)?;

        // The kills have left nothing behind that would keep the services from returning.
        cluster.machines.lab_mut().heal()?;
        case::in_parallel(&CASES, |case| cluster.move_to(case.service, 1))?;
        cluster.run(1, "test -e stack")?;
        cluster.expect_only_on(1, &["child", "container", "patient"])
    })
}

/// systemd is frozen on the node that is cut off, so cman has to kill the process by itself. Both
/// nodes are tested, because the fixture gives them different layouts of control groups.
#[test]
fn the_kill_needs_no_systemd() -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        cluster.prepare("plain work")?;
        cluster.add("work", "--unit work --fencing off")?;

        for holder in PAIR {
            cluster.machines.signal_systemd(holder, Signal::STOP)?;
            cluster.cut_off(holder)?;
            cluster.expect_only_on(other(holder), &["work"])?;

            cluster.machines.signal_systemd(holder, Signal::CONT)?;
            cluster.machines.lab_mut().heal()?;
            cluster.wait_for_standby("work")?;
        }
        cluster.expect_only_on(1, &["work"])
    })
}

/// The kill must be fast enough even for the largest supported number of units.
#[test]
#[ignore = "needs two processors to itself for more than a minute"]
fn the_most_units_end_in_time_although_they_ignore_sigterm() -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        let units_max = 256;
        let gap = ManyUnits::add(&cluster.machines, units_max)?.cut(&mut cluster.machines)?;
        println!("the first new unit has started {gap:.2} s after the end of the last old one");
        ensure!(gap > 0.0, "the units were on both nodes for {:.2} s", -gap);

        // cman's own service manager has coped without a crash.
        let restarts = "systemctl show --property=NRestarts --value cman-services | grep -x 0";
        cluster.machines.run_on(&PAIR, restarts).map(drop)
    })
}
