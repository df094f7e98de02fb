//! Measures cman with as many systemd units as it allows, on three containers.
//!
//! One machine, the *holder*, runs all units, which ignore SIGTERM. When it is cut off, it must
//! have killed them before another machine starts them. The *gap* is the time between those two
//! events, and must be positive. The processor time that systemd and the *keeper*, cman's service
//! manager, use while idle is measured too.

use super::{cost::IDLE_PERCENT_MAX, print_row, spread, verdict};
use crate::{dist, interrupt::Interrupt, machines};
use anyhow::{Result, ensure};
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{
        Machines,
        many_units::{self, ManyUnits},
    },
};
use std::time::Duration;

const COUNT: usize = 256;

/// By this time after the units were added, systemd has finished starting them.
const IDLE_AFTER: Duration = Duration::from_secs(6);

/// Prints the gaps after cuts, and the processor time.
pub(super) fn measure(rounds: u16, interrupt: &Interrupt) -> Result<()> {
    machines::ensure()?;
    let package = machines::package(&dist::RELEASE)?;
    let base = machines::base(&[])?;

    let mut machines = Machines::new(Lab::new(3)?, &base).with_unified_groups(&[2]);
    let all = machines.all();
    machines.boot(&all)?;
    machines.install(&all, &package)?;
    machines.configure(&Conf::new(3))?;
    machines.run_on(&all, "systemctl start cman")?;

    let mut units = ManyUnits::add(&machines, COUNT)?;
    interrupt.wait(IDLE_AFTER);
    interrupt.check()?;
    let idle = many_units::idle_percents(&machines, &[1, 2])?;

    let mut gaps = Vec::new();
    for _ in 0..rounds {
        interrupt.check()?;
        gaps.push(units.cut(&mut machines)?);
    }

    print_row(&format!("\n{COUNT} units that ignore SIGTERM"), "cman", "", "", "goal");
    let is_safe = gaps.iter().all(|gap| *gap > 0.0);
    let goal = verdict("no overlap", is_safe);
    print_row("gap after a cut, seconds", &spread(&gaps), "", "", &goal);

    for (role, (keeper, systemd)) in ["holder", "standby"].into_iter().zip(idle) {
        let sum = keeper + systemd;
        let cell = format!("keeper {keeper:.2} + systemd {systemd:.2} = {sum:.2}");
        let goal = verdict(&IDLE_PERCENT_MAX.to_string(), sum < IDLE_PERCENT_MAX);
        print_row(&format!("idle {role}, % of a core"), &cell, "", "", &goal);
    }
    ensure!(is_safe, "units ran on two machines at once");
    Ok(())
}
