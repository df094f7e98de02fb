//! Without fencing, the work of a holder that is cut off ends before its successor starts.

use super::{
    case::{self, Case},
    site::{PAIR, Site, other},
};
use anyhow::{Result, ensure};
use cman_e2e::machines::many_units::ManyUnits;
use rustix::process::Signal;

/// Their tests begin with the cut.
const CASES: [Case; 4] = [
    Case {
        service: "parent",
        units: "idler child; unit parent.service [Service] KillMode=process \
                'ExecStart=sh -c \"env --ignore-signal=TERM child infinity & wait\"'",
        options: "--unit parent",
        test: |site| site.only_on(2, &["child"]),
    },
    // Like `docker run`, the process of the unit only waits for the container.
    Case {
        service: "attached",
        units: "engine; writer container
                plain attached 'ExecStartPre=engine up container' \
                'ExecStop=engine down container' \
                [Unit] Requires=engine.service After=engine.service",
        options: "--unit attached --stop-time 15",
        test: |site| site.only_on(2, &["container"]),
    },
    // Its stop command outlasts the stop time. A kill of that would leave the work for ever.
    Case {
        service: "stack",
        units: "unit stack.service [Service] Type=oneshot RemainAfterExit=yes \
                'ExecStart=touch /root/stack' 'ExecStop=sh -c \"sleep 3; rm /root/stack\"'",
        options: "--unit stack",
        test: |site| site.wait(1, "test ! -e stack").and_then(|()| site.wait(2, "test -e stack")),
    },
    // It gets its stop time, and is killed before the end of that.
    Case {
        service: "patient",
        units: "plain patient 'ExecStop=sh -c \"test -e /root/hang || exit 0; \
                sleep 3; touch /root/flushed; sleep 99\"'",
        options: "--unit patient --stop-time 10",
        test: |site| site.only_on(2, &["patient"]).and_then(|()| site.run(1, "ls flushed")),
    },
];

/// KP-05
#[test]
fn children_and_containers_end_after_a_cut_and_can_return() -> Result<()> {
    Site::new()?.test(|site| {
        case::add_all(site, &CASES)?;
        site.run(1, "touch hang")?;
        site.cut_off(1)?;
        case::test_all(site, &CASES)?;
        site.machines.lab_mut().heal()?;
        case::side_by_side(&CASES, |case| site.move_to(case.service, 1))?;
        site.run(1, "test -e stack")?;
        site.only_on(1, &["child", "container", "patient"])
    })
}

/// KP-05
#[test]
fn the_kill_needs_no_systemd() -> Result<()> {
    Site::new()?.test(|site| {
        site.prepare("plain work")?;
        site.add("work", "--unit work --fencing off")?;
        for holder in PAIR {
            site.machines.signal_systemd(holder, Signal::STOP)?;
            site.cut_off(holder)?;
            site.only_on(other(holder), &["work"])?;
            site.machines.signal_systemd(holder, Signal::CONT)?;
            site.machines.lab_mut().heal()?;
            site.wait_ready("work")?;
        }
        site.only_on(1, &["work"])
    })
}

/// KP-05
#[test]
#[ignore = "needs two processors to itself for more than a minute"]
fn the_most_units_end_in_time_although_they_ignore_sigterm() -> Result<()> {
    Site::new()?.test(|site| {
        let gap = ManyUnits::add(&site.machines, 256)?.cut(&mut site.machines)?;
        println!("the first new unit has started {gap:.2} s after the end of the last old one");
        ensure!(gap > 0.0, "the units were on both nodes for {:.2} s", -gap);
        let restarts = "systemctl show --property=NRestarts --value cman-services | grep -x 0";
        site.machines.run_on(&PAIR, restarts).map(drop)
    })
}
