//! `bench database` compares the outages that a client of PostgreSQL sees under cman, and under
//! Pacemaker with corosync.
//!
//! The machines are containers. Each cluster manager runs the database on three nodes, and then on
//! a pair. The client keeps inserting rows, while the database is moved, crashes, or loses its
//! machine. An *outage* is the time in which no row is acknowledged.
//!
//! Short timeouts would win this comparison at the price of false failovers. So each manager's
//! *tolerance* is measured too: the longest interruption that does no harm.
//!
//! [`copies`] makes the same comparison with Patroni, for a database without a shared disk.

mod copies;
mod manager;
mod replicator;

use super::{
    machine::Machine,
    table::{print_row, spread, verdict},
};
use crate::{dist, interrupt::Interrupt, machines};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    cost::median,
    machines::{
        database::{Database, FenceDevice, SERVERS},
        interruptions::{AFTERMATH, Interruption},
        watchdog::Watchdog,
    },
};
use manager::Manager;
use std::{
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// A management controller (BMC) that works, and takes its usual time to switch a machine off.
const SLOW_DEVICE: FenceDevice = FenceDevice::Confirms(Duration::from_secs(3));
/// A BMC that does not answer. With the `power_timeout=6` that the manual recommends,
/// `fence_ipmilan` gives up after this time.
const DEAD_DEVICE: FenceDevice = FenceDevice::Dead(Duration::from_millis(7300));

/// The lengths of the interruptions that are tried, in seconds.
const INTERRUPTIONS: RangeInclusive<u32> = 4..=10;

/// The clusters whose tolerance is measured, in that order. Only cman has the last one.
const CLUSTERS: [&str; 3] = ["three nodes", "pair", "pair with watchdogs only"];

/// Options of `bench database`.
#[derive(Debug, clap::Args)]
pub(crate) struct Plan {
    /// Compare only with this program
    #[arg(long)]
    peer: Option<Peer>,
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

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Peer {
    Pacemaker,
    Patroni,
}

/// The length of each kind of outage, in seconds, with one value for each round.
#[derive(Debug, Default)]
struct Outages {
    moves: Vec<f64>,
    crashes: Vec<f64>,
    power_cuts: Vec<f64>,
    slow_fencings: Vec<f64>,
    dead_bmcs: Vec<f64>,
    power_cuts_in_pair: Vec<f64>,
    /// In the pair that the manual recommends, which has only its watchdogs for fencing.
    power_cuts_with_watchdogs: Vec<f64>,
    /// From the quorum of the rebooted survivor to the first row.
    survivor_reboots: Vec<f64>,
    /// The longest interruption that does no harm, for each of the [`CLUSTERS`] that was measured.
    tolerances: Vec<Option<u32>>,
}

/// Measures and prints. Fails if an acknowledged row is lost.
pub(crate) fn measure(plan: &Plan, interrupt: &Interrupt) -> Result<()> {
    machines::ensure()?;
    let package = machines::package(&dist::RELEASE)?;
    print!("{}", Machine::now().text());
    if plan.peer != Some(Peer::Patroni) {
        compare_with_pacemaker(&package, plan, interrupt)?;
    }
    if plan.peer != Some(Peer::Pacemaker) {
        copies::compare_with_patroni(&package, plan.rounds, interrupt)?;
    }
    Ok(())
}

fn compare_with_pacemaker(package: &Path, plan: &Plan, interrupt: &Interrupt) -> Result<()> {
    let cman = Manager::Cman { package: package.to_owned() };
    let pacemaker = Manager::Pacemaker { monitor: Duration::from_secs(plan.monitor) };
    let base = machines::base(&[])?;
    let ours = Run::new(&cman, plan, interrupt).measure(&base)?;
    let theirs = Run::new(&pacemaker, plan, interrupt).measure(&base)?;

    print_row("\nTolerance, seconds", cman.name(), pacemaker.name(), "", "");
    print_tolerances(&ours, &theirs);
    print_row("\nOutage, seconds", cman.name(), pacemaker.name(), "ratio", "goal");
    print_outages(ours, theirs);
    Ok(())
}

fn print_tolerances(ours: &Outages, theirs: &Outages) {
    for (index, title) in CLUSTERS.into_iter().enumerate() {
        let [ours, theirs] = [ours, theirs].map(|outages| match outages.tolerances.get(index) {
            Some(Some(seconds)) => seconds.to_string(),
            Some(None) => format!("less than {}", INTERRUPTIONS.start()),
            None => "-".to_owned(),
        });
        print_row(title, &ours, &theirs, "", "");
    }
}

fn print_outages(ours: Outages, theirs: Outages) {
    for (title, ours, theirs, goal) in [
        ("power cut", ours.power_cuts, theirs.power_cuts, Goal::Ratio(1.0)),
        ("the fence agent takes 3 s", ours.slow_fencings, theirs.slow_fencings, Goal::Ratio(1.25)),
        ("dead BMC, then the watchdog", ours.dead_bmcs, theirs.dead_bmcs, Goal::Seconds(16.5)),
        (
            "power cut in a pair",
            ours.power_cuts_in_pair,
            theirs.power_cuts_in_pair,
            Goal::Ratio(1.0),
        ),
        (
            "the same, with watchdogs only",
            ours.power_cuts_with_watchdogs,
            theirs.power_cuts_with_watchdogs,
            Goal::None,
        ),
        (
            "survivor boots, from quorum",
            ours.survivor_reboots,
            theirs.survivor_reboots,
            Goal::Seconds(10.0),
        ),
        ("the database crashes", ours.crashes, theirs.crashes, Goal::Ratio(2.0)),
        ("planned move", ours.moves, theirs.moves, Goal::Ratio(1.0)),
    ] {
        print_outage(title, &ours, &theirs, goal);
    }
}

fn print_outage(title: &str, ours: &[f64], theirs: &[f64], goal: Goal) {
    let ratio = (!theirs.is_empty()).then(|| median(theirs) / median(ours));
    let goal = match goal {
        Goal::Ratio(least) => verdict(&format!("{least}"), ratio >= Some(least)),
        Goal::Seconds(most) => verdict(&format!("{most} s"), median(ours) <= most),
        Goal::None => String::new(),
    };
    let ratio = ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.2}"));
    print_row(title, &spread(ours), &spread(theirs), &ratio, &goal);
}

/// What cman's median outage should achieve.
#[derive(Clone, Copy)]
enum Goal {
    /// The peer's outage is at least this many times as long.
    Ratio(f64),
    /// The outage lasts at most this long.
    Seconds(f64),
    None,
}

/// All measurements with one cluster manager.
struct Run<'a> {
    manager: &'a Manager,
    plan: &'a Plan,
    interrupt: &'a Interrupt,
    outages: Outages,
}

impl<'a> Run<'a> {
    fn new(manager: &'a Manager, plan: &'a Plan, interrupt: &'a Interrupt) -> Self {
        Self { manager, plan, interrupt, outages: Outages::default() }
    }

    fn measure(mut self, base: &Path) -> Result<Outages> {
        self.on_new_cluster(base, SERVERS.len(), Self::outages_of_three_nodes)?;
        self.on_new_cluster(base, 2, Self::outages_of_pair)?;
        if matches!(self.manager, Manager::Cman { .. }) {
            let tolerance = self.tolerance_with_watchdogs(base);
            self.outages.tolerances.push(tolerance.context("with a pair that has only watchdogs")?);
        }
        Ok(self.outages)
    }

    /// Runs `cause_outages` on a new cluster with this many servers, and then finds the tolerance
    /// of such a cluster.
    fn on_new_cluster(
        &mut self,
        base: &Path,
        servers: usize,
        cause_outages: fn(&mut Self, &Database) -> Result<()>,
    ) -> Result<()> {
        let name = format!("{}-{servers}-nodes", self.manager.name());
        let database = Database::prepare(base, servers)?;
        let started = self.manager.start(&database).and_then(|()| database.begin_writing());
        let result = started.and_then(|()| cause_outages(self, &database));

        if let Some(directory) = &self.plan.journals {
            let file = directory.join(&name);
            fs::create_dir_all(directory)
                .and_then(|()| fs::write(&file, database.journals()))
                .with_context(|| format!("cannot write {}", file.display()))?;
        }
        result.with_context(|| format!("with {name}"))?;
        println!("{name}: all {} acknowledged rows are there", database.check_rows()?);
        drop(database);

        // The search for the tolerance needs a new cluster: it ends with a damaged one, and the
        // first cluster may have been given watchdogs.
        let database = Database::prepare(base, servers)?;
        self.manager.start(&database).and_then(|()| database.begin_writing())?;
        let tolerance =
            self.find_tolerance(&database, &[]).with_context(|| format!("with {name}"))?;
        self.outages.tolerances.push(tolerance);
        Ok(())
    }

    /// Finds the tolerance of the pair that the manual recommends. Its watchdogs really kill their
    /// machines, because a pause can let a watchdog expire without any decision by cman.
    fn tolerance_with_watchdogs(&self, base: &Path) -> Result<Option<u32>> {
        let database = Database::prepare(base, 2)?;
        self.manager.start(&database)?;

        let machines = &database.machines;
        let mut watchdogs = Vec::new();
        for &server in database.servers() {
            let watchdog = Watchdog::start(machines, server, || {})?;
            watchdog.attach(machines)?;
            watchdogs.push(watchdog);
        }
        machines.run(1, "cman --yes fence watchdog")?;
        database.remove_power_switches()?;

        database.begin_writing()?;
        self.find_tolerance(&database, &watchdogs)
    }

    /// The longest time for which no kind of interruption does any harm.
    fn find_tolerance(&self, database: &Database, watchdogs: &[Watchdog]) -> Result<Option<u32>> {
        let mut tolerated = None;
        for seconds in INTERRUPTIONS {
            for kind in Interruption::ALL {
                self.settle(database)?;
                let length = Duration::from_secs(seconds.into());
                let outcome = database.interrupt(kind, length, AFTERMATH)?;
                if let Err(harm) = ensure_no_reset(watchdogs).and(outcome) {
                    println!("{}: {kind:?} for {seconds} s: {harm:#}", self.manager.name());
                    return Ok(tolerated);
                }
            }
            tolerated = Some(seconds);
        }
        Ok(tolerated)
    }

    fn settle(&self, database: &Database) -> Result<()> {
        self.interrupt.check()?;
        self.manager.settle(database)
    }

    fn outages_of_three_nodes(&mut self, database: &Database) -> Result<()> {
        let manager = self.manager;
        let rounds = self.plan.rounds;
        for round in 0..rounds {
            let next = database.holder()? % SERVERS.len() + 1;
            let outage = database.outage(|| manager.move_to(database, next))?;
            self.outages.moves.push(outage.as_secs_f64());
            let crash_at = Instant::now() + crash_delay(manager.monitor_interval(), round, rounds);
            self.settle(database)?;

            self.interrupt.wait(crash_at.saturating_duration_since(Instant::now()));
            self.interrupt.check()?;
            self.outages.crashes.push(database.outage(|| database.crash(next))?.as_secs_f64());
            self.settle(database)?;
        }

        self.outages.power_cuts =
            self.power_cuts(database, FenceDevice::Confirms(Duration::ZERO))?;
        self.outages.slow_fencings = self.power_cuts(database, SLOW_DEVICE)?;

        // Only cman is measured with watchdogs. Pacemaker would need sbd, which resets a machine
        // through its kernel, and a container shares the kernel of the host.
        if matches!(manager, Manager::Cman { .. }) {
            database.add_watchdogs()?;
            self.outages.dead_bmcs = self.power_cuts(database, DEAD_DEVICE)?;
        }
        Ok(())
    }

    fn power_cuts(&self, database: &Database, device: FenceDevice) -> Result<Vec<f64>> {
        database.set_fence_devices(device)?;
        let mut outages = Vec::new();
        for _ in 0..self.plan.rounds {
            let holder = database.holder()?;
            outages.push(database.outage(|| database.cut_power(holder))?.as_secs_f64());
            database.restore_power(holder)?;
            self.settle(database)?;
        }
        Ok(outages)
    }

    fn outages_of_pair(&mut self, database: &Database) -> Result<()> {
        database.set_fence_devices(SLOW_DEVICE)?;
        for _ in 0..self.plan.rounds {
            let victim = database.holder()?;
            let outage = database.outage(|| database.cut_power(victim))?;
            self.outages.power_cuts_in_pair.push(outage.as_secs_f64());

            let survivor = database.holder()?;
            database.machines.shut_down(survivor)?;
            database.machines.boot(&[survivor])?;
            self.manager.wait_for_quorum(database, survivor)?;
            let quorate_at = Instant::now();
            database.wait_for_row()?;
            let outage = database.outages_since(quorate_at).pop().context("no outage was seen")?;
            self.outages.survivor_reboots.push((outage.end - quorate_at).as_secs_f64());

            database.restore_power(victim)?;
            self.settle(database)?;
        }

        // As with three nodes, Pacemaker would need sbd.
        if matches!(self.manager, Manager::Cman { .. }) {
            database.add_watchdogs()?;
            database.remove_power_switches()?;
            self.settle(database)?;
            self.outages.power_cuts_with_watchdogs = self.power_cuts(database, DEAD_DEVICE)?;
        }
        Ok(())
    }
}

/// A reset counts as harm even if it hits the standby, which the client does not notice.
fn ensure_no_reset(watchdogs: &[Watchdog]) -> Result<()> {
    for watchdog in watchdogs {
        ensure!(watchdog.resets().is_empty(), "a watchdog has reset its machine");
    }
    Ok(())
}

/// Returns how long after its start the database is crashed. Pacemaker's checks are timed from that
/// start, so an immediate crash would always be its worst case. To be fair, the rounds are spread
/// evenly over the interval between two checks.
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
