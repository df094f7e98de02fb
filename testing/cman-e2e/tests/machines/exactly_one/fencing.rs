//! A node that holds its lock is fenced only when nothing else ends a service.

use super::site::{IS_RESET, LATE, OPERATOR, Site};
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
