//! A node that holds its lock is fenced only when nothing else ends a service.

use super::site::{IS_RESET, LATE, OPERATOR, PAIR, Site, other};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;
use rustix::process::Signal;
use std::time::{Duration, Instant};

const DATABASE: &str = "volume data [Unit] PartOf=database.service
plain database [Unit] RequiresMountsFor=/srv/data";

const TRACES: &[&str] = &["database", "/srv/data"];

/// A site whose n1 runs a database with a mount. The script adds to its units.
fn with_database(units: &str, test: impl FnOnce(&Site) -> Result<()>) -> Result<()> {
    Site::with_fencing()?.test(|site| {
        site.prepare(&format!("{DATABASE}\n{units}"))?;
        site.add("db", "--unit database")?;
        test(site)
    })
}

/// KP-06
#[test]
#[ignore = "takes minutes"]
fn a_process_in_the_mount_is_named_and_killed_after_a_minute() -> Result<()> {
    with_database("", |site| {
        site.undisturbed(1, "cmand", || {
            let name = format!("sleep (pid {})", site.occupy(1, "/srv/data")?);
            let bystander = site.occupy(1, "/srv")?;
            let began = Instant::now();
            let drain = "set +e; cman node drain n1 >printed 2>&1; echo $? >status";
            site.run(OPERATOR, &format!("({drain}) >/dev/null 2>&1 &"))?;
            site.wait_alarm(&name)?;
            site.wait(OPERATOR, &format!("grep '{name}' printed && test ! -e status"))?;
            site.machines.repeat(OPERATOR, "test -s status", LATE)?;
            site.run(OPERATOR, "cat printed; grep -x 0 status")?;
            ensure!(began.elapsed() >= Duration::from_secs(60), "{name} was killed early");
            site.run(1, &format!("kill {bystander} && ! {IS_RESET}"))?;
            site.only_on(2, TRACES)
        })
    })
}

/// KP-12
#[test]
fn a_shutdown_waits_for_another_user_of_the_mount() -> Result<()> {
    let units = "plain reader WorkingDirectory=/srv/data 'ExecStop=sleep 6' \
                 'ExecStop=touch /root/in-order'";
    with_database(units, |site| {
        site.run(1, "systemctl start reader")?;
        site.machines.shut_down(1)?;
        expect_words(&site.cman("node list --json")?, &[r#""left_reason":"left""#])?;
        ensure!(site.machines.disk(1).join("root/in-order").exists(), "the reader was killed");
        site.only_on(2, TRACES)
    })
}

/// KP-09
#[test]
fn a_crashed_daemon_returns_while_its_unit_stops() -> Result<()> {
    let units = "unit database.service.d/slow.conf [Service] 'ExecStop=sleep 15' \
                 'ExecStop=touch /root/in-order'";
    with_database(units, |site| {
        site.run(1, "systemctl kill --kill-who=main --signal=KILL cman")?;
        site.wait(1, "test -e in-order")?;
        site.run(1, &format!("! {IS_RESET}"))?;
        site.move_to("db", 1)?;
        site.only_on(1, TRACES)
    })
}

/// KP-06
#[test]
#[ignore = "takes minutes"]
fn a_frozen_systemd_is_no_failed_stop() -> Result<()> {
    with_database("", |site| {
        site.undisturbed(1, "cmand", || {
            site.machines.signal_systemd(1, Signal::STOP)?;
            // A stop that fails ends the membership after 75 s.
            site.run(OPERATOR, "sleep 82 & ! cman service move db --timeout 3 && wait")?;
            site.wait_alarm("service db")?;
            site.only_on(1, TRACES)?;
            site.machines.signal_systemd(1, Signal::CONT)?;
            site.only_on(2, TRACES)?;
            site.run(1, &format!("! {IS_RESET}"))
        })
    })
}

/// KP-06
#[test]
fn a_node_whose_stop_command_fails_is_fenced_in_the_end() -> Result<()> {
    Site::with_fencing()?.test(|site| {
        site.prepare("compose stack")?;
        site.add("stack", "--unit stack")?;
        site.run(1, "ln -sf /bin/false /usr/local/bin/engine")?;
        site.undisturbed(1, "cmand", || {
            site.run(OPERATOR, "sleep 55 & ! cman service move stack --timeout 3 && wait")
        })?;
        site.wait(1, "journalctl -u cman-guard | grep 'machine is reset (service-stack)'")?;
        site.machines.act_as_watchdog(1)?;
        site.only_on(2, &["stack"])
    })
}

/// KP-42, FR-21. The watchdogs of this site reset nothing.
#[test]
fn a_machine_that_has_outlived_its_guard_is_not_taken_for_fenced() -> Result<()> {
    Site::with_fencing()?.test(|site| {
        site.prepare(
            "plain database 'ExecStop=sh -c \"while test -e /run/slow; do sleep 1; done\"'",
        )?;
        site.add("db", "--unit database")?;
        site.run(2, "pkill -KILL -x cman-guard")?;
        site.wait_alarm("watchdog has failed its test")?;
        site.cman_fails("fence test n2")?;
        // A new guard does not make the watchdog trustworthy again.
        site.run(2, "systemctl start cman-guard; sleep 2; pgrep -x cman-guard")?;
        site.cman_fails("fence test n2")?;

        site.move_to("db", 2)?;
        site.run(2, "touch /run/slow")?;
        site.cut_off(2)?;
        site.wait_alarm("service db")?;
        // The guard had promised a reset within 8 s.
        site.run(OPERATOR, "sleep 15")?;
        // n2 has killed its program meanwhile (KP-45), but the other nodes cannot know that.
        site.run(1, "! pgrep -x database")?;
        site.wait_alarm("n2 must be fenced first")?;

        site.machines.act_as_watchdog(2)?;
        site.cman("--yes node confirm-off n2")?;
        site.only_on(1, &["database"])
    })
}

/// LK-16
#[test]
fn of_two_nodes_that_cannot_stop_only_one_drops_out() -> Result<()> {
    Site::with_fencing()?.test(|site| {
        // Two services have a mount, which cannot be unmounted while their backend hangs.
        let units = r#"for name in left right; do
            volume $name [Unit] PartOf=$name.service
            plain $name [Unit] RequiresMountsFor=/srv/$name
        done
        plain database"#;
        site.prepare_on(&site.machines.all(), units)?;
        for (service, nodes) in [("left", "n1,n3"), ("right", "n2,n3"), ("database", "n3")] {
            site.cman(&format!(
                "service add {service} --unit {service} --nodes {nodes} --stop-timeout 1s"
            ))?;
        }
        let hang = "mv /usr/bin/umount /root; ln -s /bin/false /usr/bin/umount";
        site.machines.run_on(&PAIR, hang)?;

        site.undisturbed(OPERATOR, "database", || {
            site.machines.run_on(&PAIR, "pkill -KILL -x 'left|right'")?;
            let is_reset = |node: &usize| site.run(*node, IS_RESET).is_ok();
            site.machines.wait("a node drops out", LATE, || Ok(PAIR.iter().any(is_reset)))?;
            let fenced = if is_reset(&1) { 1 } else { 2 };
            site.machines.act_as_watchdog(fenced)?;
            site.wait(OPERATOR, "cman status --json | grep 'need its vote.*reboot -f'")?;
            // Its departure was clean, but no operator has asked for it.
            site.wait(
                OPERATOR,
                &format!("cman status --json | grep 'n{fenced} .*left .*because'"),
            )?;

            site.run(other(fenced), "mv /root/umount /usr/bin")?;
            site.wait(OPERATOR, "pgrep -x left && pgrep -x right")
        })
    })
}
