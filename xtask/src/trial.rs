//! `trial`: the command line of [`cman_e2e::trial`].

use crate::{dist, machines, releases, repository, sandbox::interrupt::Interrupt};
use anyhow::Result;
use cman_e2e::trial::{Shape, Trial};
use std::time::Duration;

/// The time for the stop and the start of PostgreSQL, with its recovery, on a quiet machine.
const ALLOWANCE: Duration = Duration::from_secs(3);

/// Options of `cargo xtask trial`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The cluster
    shape: Shape,
    /// How long events are drawn
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=600))]
    minutes: u64,
    /// Choose other events
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Begin with the package of this checkout, instead of the upgrade from 0.3.0
    #[arg(long)]
    no_upgrade: bool,
}

/// Runs one trial, and prints where its plot is.
pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { shape, minutes, seed, no_upgrade } = *options;
    machines::ensure()?;
    let release = (!no_upgrade).then(|| releases::named("0.3.0")?.package()).transpose()?;
    let output = repository::target().join(format!("trial/{shape:?}-{seed}").to_lowercase());
    let trial = Trial {
        shape,
        seed,
        length: Duration::from_secs(60 * minutes),
        allowance: ALLOWANCE,
        base: &machines::base(&[])?,
        package: &machines::package(&dist::RELEASE)?,
        release: release.as_deref(),
        output: &output,
    };
    let interrupt = Interrupt::catch()?;
    trial.run(|| interrupt.check())?;
    println!("{}", output.join("plot.svg").display());
    Ok(())
}
