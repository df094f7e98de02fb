//! `bench database`: the outages that a client of PostgreSQL sees, beside Pacemaker on corosync.

mod manager;

use super::{
    machine::Machine,
    table::{print_row, spread, verdict},
};
use crate::{dist, interrupt::Interrupt, machines};
use anyhow::{Context, Result};
use cman_e2e::{
    cost::median,
    machines::database::{Database, SERVERS},
};
use manager::Manager;
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Options of `bench database`.
#[derive(Debug, clap::Args)]
pub(crate) struct Plan {
    /// How often each event happens
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The seconds between Pacemaker's checks of the database; its agent advertises the default
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=60))]
    monitor: u64,
    /// Write the journals of both clusters into this directory
    #[arg(long, value_name = "DIRECTORY")]
    journals: Option<PathBuf>,
}

/// The seconds without a database, in each round.
#[derive(Debug, Default)]
struct Outages {
    moves: Vec<f64>,
    crashes: Vec<f64>,
    power_cuts: Vec<f64>,
}

/// Measures and prints. Fails if an acknowledged row is lost.
pub(crate) fn measure(plan: &Plan, interrupt: &Interrupt) -> Result<()> {
    machines::ensure()?;
    let cman = Manager::Cman { package: machines::package(&dist::RELEASE)? };
    let pacemaker = Manager::Pacemaker { monitor: Duration::from_secs(plan.monitor) };
    let base = machines::base(&[])?;
    print!("{}", Machine::now().text());
    let ours = measure_one(&cman, &base, plan, interrupt)?;
    let theirs = measure_one(&pacemaker, &base, plan, interrupt)?;

    print_row("\nOutage, seconds", cman.name(), pacemaker.name(), "ratio", "goal");
    for (title, ours, theirs, goal) in [
        ("power cut", ours.power_cuts, theirs.power_cuts, 2.0),
        ("the database crashes", ours.crashes, theirs.crashes, 2.0),
        ("planned move", ours.moves, theirs.moves, 1.0),
    ] {
        let ratio = median(&theirs) / median(&ours);
        let goal = verdict(&format!("{goal}"), ratio >= goal);
        print_row(title, &spread(&ours), &spread(&theirs), &format!("{ratio:.2}"), &goal);
    }
    Ok(())
}

fn measure_one(
    manager: &Manager,
    base: &Path,
    plan: &Plan,
    interrupt: &Interrupt,
) -> Result<Outages> {
    let database = Database::prepare(base, SERVERS.len())?;
    let outages = play(manager, &database, plan.rounds, interrupt);
    if let Some(directory) = &plan.journals {
        let file = directory.join(manager.name());
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(&file, database.journals()))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    outages.with_context(|| format!("with {}", manager.name()))
}

fn play(
    manager: &Manager,
    database: &Database,
    rounds: u32,
    interrupt: &Interrupt,
) -> Result<Outages> {
    manager.start(database)?;
    database.begin_writing()?;
    let mut outages = Outages::default();
    let settle = || interrupt.check().and_then(|()| manager.settle(database));
    for round in 0..rounds {
        let next = database.holder()? % SERVERS.len() + 1;
        outages.moves.push(database.outage(|| manager.move_to(database, next))?.as_secs_f64());
        let crash_at = Instant::now() + crash_delay(manager.monitor_interval(), round, rounds);
        settle()?;

        interrupt.wait(crash_at.saturating_duration_since(Instant::now()));
        interrupt.check()?;
        outages.crashes.push(database.outage(|| database.crash(next))?.as_secs_f64());
        settle()?;

        let holder = database.holder()?;
        outages.power_cuts.push(database.outage(|| database.cut_power(holder))?.as_secs_f64());
        database.restore_power(holder)?;
        settle()?;
    }
    println!("{}: all {} acknowledged rows are there", manager.name(), database.check_rows()?);
    Ok(outages)
}

/// The time from a start of the database to its crash. The monitor counts from that start, so an
/// immediate crash would be its worst case. The rounds cover its interval evenly.
fn crash_delay(monitor_interval: Duration, round: u32, rounds: u32) -> Duration {
    monitor_interval * (2 * round + 1) / (2 * rounds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_crash_is_in_the_middle_between_two_monitors() {
        let delay = |round, rounds| crash_delay(Duration::from_secs(30), round, rounds).as_secs();
        assert_eq!([0, 1, 2].map(|round| delay(round, 3)), [5, 15, 25]);
        assert_eq!(delay(0, 1), 15);
    }
}
