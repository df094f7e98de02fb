//! Tests that a node which cannot stop a service is fenced, but only when nothing milder helps.
//!
//! The *guard* (`cman-guard`) fences its own node by letting the watchdog reset it. Containers have
//! no watchdog, so a reset is only a line in the journal. The script `IS_RESET` searches for that
//! line, and `act_as_watchdog` then ends the machine. A test fails if a node was fenced that it has
//! not ended in this way.
//!
//! n1 and n2 run the services, and n3 gives the commands. `expect_only_on` waits until a node has
//! the given processes and mounts, and checks that the two nodes never had one of them at the same
//! time.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.
//! - `volume NAME` creates a mount unit for `/srv/NAME`.
//! - `compose NAME` creates a unit that runs a container in an imitation of Docker.

use super::service_cluster::{IS_RESET, LONG_TIMEOUT, OPERATOR, PAIR, ServiceCluster, other};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;
use rustix::process::Signal;
use std::time::{Duration, Instant};

const DATABASE: &str = "volume data [Unit] PartOf=database.service
plain database [Unit] RequiresMountsFor=/srv/data";

/// The process and the mount of that service.
const TRACES: &[&str] = &["database", "/srv/data"];

/// Runs a test while n1 runs the service `db`, which has a process and a mount. The script `units`
/// creates further units or drop-ins.
fn with_database(units: &str, test: impl FnOnce(&ServiceCluster) -> Result<()>) -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        cluster.prepare(&format!("{DATABASE}\n{units}"))?;
        cluster.add("db", "--unit database")?;
        test(cluster)
    })
}

/// A forgotten process keeps the mount busy while its node is drained, which moves its services
/// away. cman kills that process rather than fence the node (KP-06).
#[test]
#[ignore = "takes minutes"]
fn a_process_in_the_mount_is_named_and_killed_after_a_minute() -> Result<()> {
    with_database("", |cluster| {
        // cman's daemon must keep running. `occupy` starts a `sleep` in a directory, and returns
        // its pid.
        cluster.expect_undisturbed(1, "cmand", || {
            let name = format!("sleep (pid {})", cluster.occupy(1, "/srv/data")?);
            let bystander = cluster.occupy(1, "/srv")?;

            // The drain runs in the background. While it waits, both its output and an alarm name
            // the process.
            let began = Instant::now();
            let drain = "set +e; cman node drain n1 >printed 2>&1; echo $? >status";
            cluster.run(OPERATOR, &format!("({drain}) >/dev/null 2>&1 &"))?;
            cluster.wait_for_alarm(&name)?;
            cluster.wait_until(OPERATOR, &format!("grep '{name}' printed && test ! -e status"))?;

            // The drain succeeds after a minute, and the process outside of the mount survives.
            cluster.machines.repeat(OPERATOR, "test -s status", LONG_TIMEOUT)?;
            cluster.run(OPERATOR, "cat printed; grep -x 0 status")?;
            ensure!(began.elapsed() >= Duration::from_secs(60), "{name} was killed early");
            cluster.run(1, &format!("kill {bystander} && ! {IS_RESET}"))?;
            cluster.expect_only_on(2, TRACES)
        })
    })
}

/// A unit outside of the service uses its mount, and needs 6 s to stop. At a shutdown it gets that
/// time, and the node still leaves in order (KP-12).
#[test]
fn a_shutdown_waits_for_another_user_of_the_mount() -> Result<()> {
    let units = "plain reader WorkingDirectory=/srv/data 'ExecStop=sleep 6' \
                 'ExecStop=touch /root/in-order'";
    with_database(units, |cluster| {
        cluster.run(1, "systemctl start reader")?;
        cluster.machines.shut_down(1)?;

        expect_words(&cluster.cman("node list --json")?, &[r#""left_reason":"left""#])?;
        ensure!(cluster.machines.disk(1).join("root/in-order").exists(), "the reader was killed");
        cluster.expect_only_on(2, TRACES)
    })
}

/// The daemon crashes, so the node loses its right to run the service, whose unit needs 15 s to
/// stop. systemd restarts the daemon before the watchdog would fire, so the stop completes without
/// a reset (KP-09).
#[test]
fn a_crashed_daemon_returns_while_its_unit_stops() -> Result<()> {
    let units = "unit database.service.d/slow.conf [Service] 'ExecStop=sleep 15' \
                 'ExecStop=touch /root/in-order'";
    with_database(units, |cluster| {
        cluster.run(1, "systemctl kill --kill-who=main --signal=KILL cman")?;
        cluster.wait_until(1, "test -e in-order")?;
        cluster.run(1, &format!("! {IS_RESET}"))?;
        cluster.move_to("db", 1)?;
        cluster.expect_only_on(1, TRACES)
    })
}

/// systemd is frozen when the service should move. A stop counts as failed only after systemd has
/// tried it, so the node is not fenced (KP-06).
#[test]
#[ignore = "takes minutes"]
fn a_frozen_systemd_is_no_failed_stop() -> Result<()> {
    with_database("", |cluster| {
        cluster.expect_undisturbed(1, "cmand", || {
            cluster.machines.signal_systemd(1, Signal::STOP)?;
            // If the stop counted as failed, the node would leave the cluster after 75 s, so this
            // waits a little longer.
            cluster.run(OPERATOR, "sleep 82 & ! cman service move db --timeout 3 && wait")?;
            cluster.wait_for_alarm("service db")?;
            cluster.expect_only_on(1, TRACES)?;

            cluster.machines.signal_systemd(1, Signal::CONT)?;
            cluster.expect_only_on(2, TRACES)?;
            cluster.run(1, &format!("! {IS_RESET}"))
        })
    })
}

/// The container engine is broken, so the container keeps running. The node stays in the cluster
/// for about a minute, and is then fenced so that the service can move (KP-06).
#[test]
fn a_node_whose_stop_command_fails_is_fenced_in_the_end() -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        cluster.prepare("compose stack")?;
        cluster.add("stack", "--unit stack")?;
        cluster.run(1, "ln -sf /bin/false /usr/local/bin/engine")?;

        // The move fails, but for the first 55 s the daemon of n1 keeps running.
        cluster.expect_undisturbed(1, "cmand", || {
            cluster.run(OPERATOR, "sleep 55 & ! cman service move stack --timeout 3 && wait")
        })?;

        cluster
            .wait_until(1, "journalctl -u cman-guard | grep 'machine is reset (service-stack)'")?;
        cluster.machines.act_as_watchdog(1)?;
        cluster.expect_only_on(2, &["stack"])
    })
}

/// If the guard dies, the watchdog should reset the machine. The fake watchdog of n2 does not, so
/// cman concludes that it is unreliable. From then on, the other nodes must not assume that n2
/// fences itself (KP-42, FR-21).
#[test]
fn a_machine_that_has_outlived_its_guard_is_not_taken_for_fenced() -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        cluster.prepare(
            "plain database 'ExecStop=sh -c \"while test -e /run/slow; do sleep 1; done\"'",
        )?;
        cluster.add("db", "--unit database")?;

        cluster.run(2, "pkill -KILL -x cman-guard")?;
        cluster.wait_for_alarm("watchdog has failed its test")?;
        cluster.cman_fails("fence test n2")?;
        // A new guard does not make the watchdog trustworthy again.
        cluster.run(2, "systemctl start cman-guard; sleep 2; pgrep -x cman-guard")?;
        cluster.cman_fails("fence test n2")?;

        // n2 is cut off while it runs the service, whose stop hangs.
        cluster.move_to("db", 2)?;
        cluster.run(2, "touch /run/slow")?;
        cluster.cut_off(2)?;
        cluster.wait_for_alarm("service db")?;

        // A reliable watchdog would have reset n2 within 8 s, but n1 keeps waiting. n2 has killed
        // its program meanwhile (KP-45), but the other nodes cannot know that.
        cluster.run(OPERATOR, "sleep 15")?;
        cluster.run(1, "! pgrep -x database")?;
        cluster.wait_for_alarm("n2 must be fenced first")?;

        // The service fails over once the operator has confirmed that n2 is off.
        cluster.machines.act_as_watchdog(2)?;
        cluster.cman("--yes node confirm-off n2")?;
        cluster.expect_only_on(1, &["database"])
    })
}

/// A node that cannot stop a service leaves the cluster in order to be fenced. If n1 and n2 both
/// did that, n3 would lose quorum and its own service. So one of them stays (LK-16).
#[test]
fn of_two_nodes_that_cannot_stop_only_one_drops_out() -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        // n1 runs `left`, n2 runs `right`, and n3 runs `database`. The first two have a mount,
        // which cannot be unmounted.
        let units = r#"for name in left right; do
            volume $name [Unit] PartOf=$name.service
            plain $name [Unit] RequiresMountsFor=/srv/$name
        done
        plain database"#;
        cluster.prepare_on(&cluster.machines.all(), units)?;
        for (service, nodes) in [("left", "n1,n3"), ("right", "n2,n3"), ("database", "n3")] {
            cluster.cman(&format!(
                "service add {service} --unit {service} --nodes {nodes} --stop-timeout 1s"
            ))?;
        }
        let break_umount = "mv /usr/bin/umount /root; ln -s /bin/false /usr/bin/umount";
        cluster.machines.run_on(&PAIR, break_umount)?;

        cluster.expect_undisturbed(OPERATOR, "database", || {
            // Both programs crash, so both nodes try to stop their service.
            cluster.machines.run_on(&PAIR, "pkill -KILL -x 'left|right'")?;
            let is_reset = |node: &usize| cluster.run(*node, IS_RESET).is_ok();
            cluster
                .machines
                .wait("a node drops out", LONG_TIMEOUT, || Ok(PAIR.iter().any(is_reset)))?;
            let fenced = if is_reset(&1) { 1 } else { 2 };
            cluster.machines.act_as_watchdog(fenced)?;

            // The status explains why the other node stays, and how to reset it by hand.
            cluster.wait_until(OPERATOR, "cman status --json | grep 'need its vote.*reboot -f'")?;
            // The fenced node has left in order, but without being told to, so a reason is shown.
            cluster.wait_until(
                OPERATOR,
                &format!("cman status --json | grep 'n{fenced} .*left .*because'"),
            )?;

            // Once the other node can unmount again, both services move to n3.
            cluster.run(other(fenced), "mv /root/umount /usr/bin")?;
            cluster.wait_until(OPERATOR, "pgrep -x left && pgrep -x right")
        })
    })
}
