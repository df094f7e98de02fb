//! `bench commands` measures how long an administrator waits for cman's commands, and what an idle
//! node costs. Pacemaker with corosync does the same work in the same run.
//!
//! Each cluster has three containers with systemd. The times are taken inside the first one, so
//! they include the start of the command, but not the way into the container.

use super::{
    machine::Machine,
    table::{print_row, spread, verdict},
};
use crate::{dist, interrupt::Interrupt, machines};
use anyhow::{Context, Result};
use cman_e2e::{
    cost::median,
    machines::{
        Machines, START_PACEMAKER,
        database::{Database, WAIT_MAX},
    },
};
use cman_lab::lab::Lab;
use std::{collections::BTreeMap, path::Path};

/// The shell functions that take the measurements.
const FUNCTIONS: &str = include_str!("commands.sh");

/// The rows of the table, with the goal for cman's median.
const ROWS: [(&str, Option<f64>); 27] = [
    ("status, 3 services, ms", Some(20.0)),
    ("status, 30 services, ms", None),
    ("status, 256 services, ms", Some(100.0)),
    ("check, 3 services, ms", Some(20.0)),
    ("check, 30 services, ms", None),
    ("check, 256 services, ms", Some(100.0)),
    ("metrics, 3 services, ms", Some(20.0)),
    ("metrics, 30 services, ms", None),
    ("metrics, 256 services, ms", Some(100.0)),
    ("why, 3 services, ms", Some(20.0)),
    ("why, 30 services, ms", None),
    ("why, 256 services, ms", Some(100.0)),
    ("list, 3 services, ms", None),
    ("list, 30 services, ms", None),
    ("list, 256 services, ms", None),
    ("page, 3 services, ms", None),
    ("page, 30 services, ms", None),
    ("page, 256 services, ms", None),
    ("start an address, ms", Some(200.0)),
    ("add a unit, ms", Some(1000.0)),
    ("add beside 255 units, ms", Some(3000.0)),
    ("crash after a reload, ms", Some(500.0)),
    ("idle standby, wake-ups/s", Some(30.0)),
    ("idle holder, wake-ups/s", Some(30.0)),
    ("database standby, wake-ups/s", Some(50.0)),
    ("database standby, CPU ms/s", Some(10.7)),
    ("after 3,000 sockets, MB", Some(25.0)),
];

/// The values of each row.
type Results = BTreeMap<String, Vec<f64>>;

/// Measures and prints.
pub(crate) fn measure(interrupt: &Interrupt) -> Result<()> {
    machines::ensure()?;
    let package = machines::package(&dist::RELEASE)?;
    let base = machines::base(&[])?;
    print!("{}", Machine::now().text());

    let mut ours = of_cman(&base, &package).context("with cman")?;
    interrupt.check()?;
    ours.extend(of_database(&base, &package).context("with the database")?);
    interrupt.check()?;
    let theirs = of_pacemaker(&base).context("with Pacemaker")?;

    print_row("\nFigure", "cman", "Pacemaker", "ratio", "goal");
    for (title, goal) in ROWS {
        let [ours, theirs] =
            [&ours, &theirs].map(|all| all.get(title).cloned().unwrap_or_default());
        let ratio = if theirs.is_empty() {
            "-".to_owned()
        } else {
            format!("{:.2}", median(&theirs) / median(&ours))
        };
        let goal = goal.map(|most| verdict(&most.to_string(), median(&ours) <= most));
        print_row(title, &spread(&ours), &spread(&theirs), &ratio, &goal.unwrap_or_default());
    }
    Ok(())
}

fn boot(base: &Path) -> Result<Machines> {
    let machines = Machines::new(Lab::new(3)?, base);
    machines.boot(&machines.all())?;
    for machine in machines.all() {
        call(&machines, machine, "create_units", &mut Results::new())?;
    }
    Ok(machines)
}

/// Calls a function of [`FUNCTIONS`], which prints a line `ROW=VALUE` for each measurement.
fn call(machines: &Machines, machine: usize, function: &str, results: &mut Results) -> Result<()> {
    std::fs::write(machines.path(machine, "root/commands.sh")?, FUNCTIONS)?;
    let printed = machines.run(machine, &format!("bash -ec '. /root/commands.sh; {function}'"))?;
    for (title, value) in printed.lines().filter_map(|line| line.split_once('=')) {
        results.entry(title.to_owned()).or_default().push(value.parse()?);
    }
    Ok(())
}

fn of_cman(base: &Path, package: &Path) -> Result<Results> {
    let machines = boot(base)?;
    machines.install(&machines.all(), package)?;
    let invitations = machines.run(1, "cman init alpha n1 n2 n3")?;
    for (machine, command) in
        (2..).zip(invitations.lines().filter(|line| line.contains("cman join")))
    {
        machines.run(machine, command)?;
    }

    let mut results = Results::new();
    call(&machines, 1, "cman_with_address; idle \"idle holder\"", &mut results)?;
    call(&machines, 3, "idle \"idle standby\"", &mut results)?;
    call(&machines, 1, "cman_commands", &mut results)?;
    Ok(results)
}

/// The pair of the guide for PostgreSQL, with its witness and its guards.
fn of_database(base: &Path, package: &Path) -> Result<Results> {
    let database = Database::prepare(base, 2)?;
    database.start_cman(package)?;
    database.add_watchdogs()?;
    let standby = if database.holder()? == 1 { 2 } else { 1 };

    let mut results = Results::new();
    call(&database.machines, standby, "sleep 15; idle \"database standby\"", &mut results)?;
    Ok(results)
}

fn of_pacemaker(base: &Path) -> Result<Results> {
    let machines = boot(base)?;
    machines.run_on(&machines.all(), &format!("systemctl unmask pacemaker\n{START_PACEMAKER}"))?;
    machines.repeat(1, "crm_mon --one-shot | grep -F 'Online: [ n1 n2 n3 ]'", WAIT_MAX)?;

    let mut results = Results::new();
    call(&machines, 1, "pacemaker_with_address; idle \"idle holder\"", &mut results)?;
    call(&machines, 3, "idle \"idle standby\"", &mut results)?;
    call(&machines, 1, "pacemaker_commands", &mut results)?;
    Ok(results)
}
