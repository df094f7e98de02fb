//! Tests a pair whose shared disk hangs.
//!
//! The *witness* is a log on shared storage that gives a pair its third vote. Here it is on that
//! disk. While the disk hangs, the nodes must keep their quorum and their service.
//!
//! The setup uses a part of the manual's guide for a shared disk. `cargo xtask vm --disk` follows
//! the whole guide.

mod healthy_side;

use crate::{
    handbook::{Reader, steps, tests_the_watchdog},
    installed,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    lab::Lab,
    machines::{
        Machines,
        disk_path::{DiskPath, PathState},
        watchdog::FAKE_WATCHDOG,
    },
    timeout::TIMEOUT,
    witness::COUNT_LOSSES,
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const PAIR: [usize; 2] = [1, 2];

const DATABASE: &str = r"
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/database.service
systemctl daemon-reload";
/// Succeeds if the service runs here, and prints its pid.
const PROCESS: &str = "systemctl is-active database && systemctl show --property=MainPID database";

/// Lets the disk hang for 10 s, or for the seconds in the environment variable `STALL`. That must
/// raise an alarm, but neither restart the service on `holder` nor cost one of `nodes` its quorum.
fn stall(disk: &DiskPath, machines: &Machines, nodes: &[usize], holder: usize) -> Result<()> {
    let seconds = std::env::var("STALL").map_or(Ok(10), |seconds| seconds.parse())?;
    let state =
        || anyhow::Ok((machines.run(holder, PROCESS)?, machines.run_on(nodes, COUNT_LOSSES)?));
    let before = state()?;

    disk.set(PathState::Hangs);
    sleep(Duration::from_secs(seconds));
    machines.repeat(holder, "cman status --json | grep 'witness.*does not answer'", TIMEOUT)?;

    disk.set(PathState::Works);
    machines.repeat(holder, "cman witness status", TIMEOUT)?;
    ensure!(state()? == before, "the service has stopped, or quorum was lost");
    Ok(())
}

/// Covers the witness on a disk (DW-01), and a lone node that keeps the witness's vote while that
/// disk is unreachable (W-11). `STALL=60` lets the disk hang for a minute.
#[test]
fn a_disk_that_hangs_is_only_an_alarm_and_delays_no_shutdown() -> Result<()> {
    let machines = installed(PAIR.len())?;
    let mut disk = DiskPath::default();
    for machine in PAIR {
        disk.attach_witness(&machines, machine)?;
    }
    machines.run_on(&PAIR, &format!("{DATABASE}\n{FAKE_WATCHDOG}"))?;

    // Only two sections of the guide are needed: 4 creates the cluster and its witness, and 6 sets
    // up watchdog fencing. The fake watchdog could not pass the guide's test of it.
    let mut reader = Reader::new(machines, PAIR.len());
    let mut steps = steps("postgresql")?;
    steps.retain(|step| step.section.title.starts_with(['4', '6']) && !tests_the_watchdog(step));
    for step in &steps {
        reader.follow(step)?;
    }

    let machines = &reader.machines;
    let report = || machines.diagnose(2, "cman status; journalctl -b -n 60");
    let outcome = hang_and_fail(machines, &disk);
    // A container cannot end while its disk hangs, so the disk is released before the machines.
    drop(disk);
    outcome.with_context(report)
}

fn hang_and_fail(machines: &Machines, disk: &DiskPath) -> Result<()> {
    machines.run(1, "cman service add db --unit database --nodes n1,n2")?;
    machines.repeat(1, "cman service move db n1", TIMEOUT)?;
    stall(disk, machines, &PAIR, 1)?;

    // n1 dies, so n2 depends on the vote of the witness. Once the log names only n2, it keeps that
    // vote "without the store", which is the status's word for the disk. So a hang still does no
    // harm.
    machines.repeat(2, "cman check", TIMEOUT)?;
    machines.cut_power(1)?;
    machines.repeat(2, PROCESS, TIMEOUT)?;
    machines.repeat(2, "cman witness status | grep 'without the store'", TIMEOUT)?;
    stall(disk, machines, &[2], 2)?;

    // n2 can shut down while the disk hangs.
    disk.set(PathState::Hangs);
    machines.repeat(2, "! cman witness status", TIMEOUT)?;
    let began = Instant::now();
    machines.shut_down(2)?;
    println!("{} has shut down in {:.1?}", Lab::name(2), began.elapsed());
    Ok(())
}
