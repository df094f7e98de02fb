//! `trial`: the command line of [`cman_e2e::trial`].

use crate::{dist, interrupt::Interrupt, machines, releases, repository};
use anyhow::{Result, ensure};
use cman_e2e::trial::{Shape, Trial};
use std::{thread, time::Duration};

/// The time for the stop and the start of PostgreSQL, with its recovery, on a quiet machine.
const ALLOWANCE: Duration = Duration::from_secs(3);

/// Options of `cargo xtask trial`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The clusters, which run side by side
    #[arg(required = true)]
    shapes: Vec<Shape>,
    /// How long events are drawn
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=600))]
    minutes: u64,
    /// Choose other events
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Begin with the package of this checkout, instead of the upgrade from 0.5.0
    #[arg(long)]
    no_upgrade: bool,
}

/// Runs the trials, and prints where their plots are.
pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { ref shapes, minutes, seed, no_upgrade } = *options;
    machines::ensure()?;
    let release = (!no_upgrade).then(|| releases::named("0.5.0")?.package()).transpose()?;
    let (base, package) = (machines::base(&[])?, machines::package(&dist::RELEASE)?);
    let interrupt = Interrupt::catch()?;
    let has_passed = |shape: Shape| {
        let output = repository::target().join(format!("trial/{shape}-{seed}"));
        let trial = Trial {
            shape,
            seed,
            length: Duration::from_secs(60 * minutes),
            allowance: ALLOWANCE,
            base: &base,
            package: &package,
            release: release.as_deref(),
            output: &output,
        };
        let outcome = trial.run(|| interrupt.check());
        // At once, because the other trials go on.
        match &outcome {
            Ok(()) => println!("{shape}: passed; see {}", output.join("plot.svg").display()),
            Err(why) => eprintln!("{shape}: FAILED: {why:#}"),
        }
        outcome.is_ok()
    };
    let passed = thread::scope(|scope| {
        let trials: Vec<_> =
            shapes.iter().map(|shape| scope.spawn(|| has_passed(*shape))).collect();
        trials.into_iter().filter_map(|trial| trial.join().ok()).filter(|passed| *passed).count()
    });
    ensure!(passed == shapes.len(), "{passed} of {} trials passed", shapes.len());
    Ok(())
}
