//! Compares cman with Patroni, for a database that has a synchronous copy on each of two machines.
//!
//! With its defaults, Patroni sits out longer interruptions than cman does. So its tolerance is
//! measured first, and cman is set to the same. cman is then measured with its own default too.

use super::{Goal, print_outage, replicator::Replicator};
use crate::{
    bench::table::{print_row, spread, verdict},
    interrupt::Interrupt,
};
use anyhow::{Context, Result};
use cman_e2e::{
    cost::median,
    machines::{
        database::Database,
        database_pair::{TieBreaker, partner_of},
        interruptions::{AFTERMATH, Interruption},
    },
};
use std::{ops::RangeInclusive, path::Path, time::Duration};

const DEFAULT_TOLERANCE: u32 = 5;

/// The lengths of the interruptions that are tried, in seconds.
const INTERRUPTIONS: RangeInclusive<u32> = 5..=12;

/// How often Patroni renews its lease. The power cuts are spread evenly over that time.
const PATRONIS_LOOP: Duration = Duration::from_secs(10);

const PGBENCH_SETUP: &str = "--initialize --scale 10 --quiet postgres";
const PGBENCH_RUN: &str = "--client 8 --jobs 2 --time 15 --no-vacuum postgres";

/// The results of one program, with one value for each round.
#[derive(Debug, Default)]
struct Results {
    power_cuts: Vec<f64>,
    moves: Vec<f64>,
    /// The longest interruption that was tried, and did no harm.
    tolerance: Option<u32>,
}

/// Measures and prints. Fails if an acknowledged row is lost.
pub(super) fn compare_with_patroni(
    package: &Path,
    rounds: u32,
    interrupt: &Interrupt,
) -> Result<()> {
    let bench = Bench { rounds, interrupt };
    let cman = |tie_breaker, tolerance| Replicator::Cman { package, tie_breaker, tolerance };
    let patroni = bench.outages_and_tolerance(&Replicator::Patroni, INTERRUPTIONS)?;
    let equal = patroni.tolerance.context("Patroni has not sat out the shortest interruption")?;
    let measure_equal =
        |tie_breaker| bench.outages_and_tolerance(&cman(tie_breaker, equal), equal..=equal);
    let third_node = measure_equal(TieBreaker::ThirdNode)?;
    let witness = measure_equal(TieBreaker::Witness)?;
    let usual = cman(TieBreaker::ThirdNode, DEFAULT_TOLERANCE);
    let quick_third_node = bench.outages(&usual, &usual.start()?)?;
    let with_witness = cman(TieBreaker::Witness, DEFAULT_TOLERANCE);
    let quick_witness = bench.outages(&with_witness, &with_witness.start()?)?;

    print_row("\nTolerance, seconds", "cman", "Patroni", "", "");
    let shown = |results: &Results| {
        results.tolerance.map_or(format!("less than {equal}"), |most| most.to_string())
    };
    print_row("third node", &shown(&third_node), &shown(&patroni), "", "");
    print_row("witness", &shown(&witness), &shown(&patroni), "", "");

    print_row("\nOutage, seconds", "cman", "Patroni", "ratio", "goal");
    let theirs = &patroni.power_cuts;
    print_outage("power cut, third node", &third_node.power_cuts, theirs, Goal::Ratio(2.5));
    print_outage(
        "  with a tolerance of 5 s",
        &quick_third_node.power_cuts,
        &[],
        Goal::Seconds(7.0),
    );
    print_outage("power cut, witness", &witness.power_cuts, theirs, Goal::Ratio(2.0));
    print_outage("  with a tolerance of 5 s", &quick_witness.power_cuts, &[], Goal::Seconds(11.0));
    print_outage("planned move", &third_node.moves, &patroni.moves, Goal::Ratio(2.0));

    let [ours, plain] = bench.commit_rates([&usual, &Replicator::Nothing])?;
    let ratio = median(&ours) / median(&plain);
    print_row("\nCommits per second", "cman", "no manager", "ratio", "goal");
    let goal = verdict("0.95", ratio >= 0.95);
    print_row("pgbench", &spread(&ours), &spread(&plain), &format!("{ratio:.2}"), &goal);
    Ok(())
}

struct Bench<'a> {
    rounds: u32,
    interrupt: &'a Interrupt,
}

impl Bench<'_> {
    fn settle(&self, replicator: &Replicator<'_>, database: &Database) -> Result<()> {
        self.interrupt.check()?;
        replicator.settle(database)
    }

    fn outages_and_tolerance(
        &self,
        replicator: &Replicator<'_>,
        lengths: RangeInclusive<u32>,
    ) -> Result<Results> {
        let database = replicator.start()?;
        let mut results = self.outages(replicator, &database)?;
        for seconds in lengths {
            for kind in Interruption::ALL {
                self.settle(replicator, &database)?;
                let length = Duration::from_secs(seconds.into());
                // Patroni may react as late as in its next loop.
                if let Err(harm) = database.interrupt(kind, length, AFTERMATH + PATRONIS_LOOP)? {
                    println!("{replicator}: {kind:?} for {seconds} s: {harm:#}");
                    return Ok(results);
                }
            }
            results.tolerance = Some(seconds);
        }
        Ok(results)
    }

    fn outages(&self, replicator: &Replicator<'_>, database: &Database) -> Result<Results> {
        let mut results = Results::default();
        for round in 0..self.rounds {
            self.settle(replicator, database)?;
            let next = partner_of(database.holder()?);
            let outage = database.outage(|| replicator.move_to(database, next))?;
            results.moves.push(outage.as_secs_f64());

            self.settle(replicator, database)?;
            self.interrupt.wait(super::crash_delay(PATRONIS_LOOP, round, self.rounds));
            results.power_cuts.push(database.outage(|| database.cut_power(next))?.as_secs_f64());
            database.restore_power(next)?;
        }
        println!("{replicator}: all {} acknowledged rows are there", database.check_rows()?);
        Ok(results)
    }

    /// The two take turns, each time on new machines, so that a drift of the host hits both alike.
    fn commit_rates(&self, replicators: [&Replicator<'_>; 2]) -> Result<[Vec<f64>; 2]> {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..self.rounds {
            for (replicator, rates) in replicators.iter().zip(&mut rates) {
                let database = replicator.start()?;
                let pgbench =
                    format!("pgbench --host {} --username postgres", database.address()?.ip());
                database.machines.run(database.client(), &format!("{pgbench} {PGBENCH_SETUP}"))?;
                database.query("CHECKPOINT")?;
                self.settle(replicator, &database)?;

                let run = format!("{pgbench} {PGBENCH_RUN}");
                let printed = database.machines.run(database.client(), &run)?;
                let rate =
                    printed.split_once("tps = ").and_then(|(_, rest)| rest.split(' ').next());
                rates.push(rate.context("pgbench has printed no rate")?.parse()?);
            }
        }
        Ok(rates)
    }
}
