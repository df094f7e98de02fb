//! `cargo xtask bench` compares the performance of cman with that of other programs, its *peers*.
//!
//! - `bench peer` measures the messaging of cman and of corosync, and the capacity of the network.
//! - `bench library` compares cman's `libcpg` with its Rust client.
//! - `bench locks` compares services and locks with keepalived and etcd.
//! - `bench database` compares the outages of PostgreSQL with those under Pacemaker and Patroni.
//! - `bench commands` compares the time of commands, and the cost of an idle node, with Pacemaker.
//!
//! Each cluster runs in a *lab*: a set of network namespaces on this machine, one for each node.
//! The labs are removed at the end, also after Ctrl-C.
//!
//! | module | content |
//! |---|---|
//! | [`library`], [`locks`], [`database`], [`commands`] | the benchmarks of these names |
//! | [`table`] | the tables that the last three of them print |
//! | [`programs`] | building the programs |
//! | [`machine`] | the machine of the measurement, and its other load |
//!
//! The other modules make up `bench peer`:
//!
//! | module | content |
//! |---|---|
//! | [`plan`] | the requested measurements |
//! | [`runner`] | running them |
//! | [`figure`] | the measured figures, their units and targets |
//! | [`results`] | medians, ratios, the table and JSON |
//! | [`system`] | the interface of a cluster under load |
//! | [`cman`], [`corosync`] | the two kinds of clusters |
//! | [`task`] | running programs and collecting their output |
//! | [`loss`] | deliberate loss of datagrams |
//! | [`cost`] | processor time, system calls and bytes of a load |
//! | [`short_token`] | cman with a failure timeout of 300 ms |
//! | [`overload`] | slow links, slow readers and floods |
//! | [`wire`] | the network without any cluster |

mod cman;
mod commands;
mod corosync;
mod cost;
mod database;
mod figure;
mod library;
mod locks;
mod loss;
mod machine;
mod overload;
mod plan;
mod programs;
mod results;
mod runner;
mod short_token;
mod system;
mod table;
mod task;
mod wire;

use crate::{interrupt::Interrupt, packages};
use anyhow::{Context, Result, ensure};

/// Options of `cargo xtask bench`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Measure cman and corosync alternately in network namespaces and compare them
    Peer(plan::Plan),
    /// Measure how fast programs of corosync send through libcpg, compared with cman_bench
    Library(library::Plan),
    /// Measure how fast an address and a command pass on, beside keepalived and etcd
    Locks(locks::Plan),
    /// Measure the outages that a client of PostgreSQL sees, beside Pacemaker on corosync
    Database(database::Plan),
    /// Measure the time of commands and the cost of an idle node, beside Pacemaker on corosync
    Commands,
}

/// Measures and prints.
pub(crate) fn run(options: &Options) -> Result<()> {
    packages::ensure_root("bench", "run it with sudo")?;
    packages::ensure(packages::LAB)?;
    let interrupt = Interrupt::catch()?;

    let build_programs = || {
        packages::ensure(programs::NEEDS)?;
        programs::build(&interrupt)
    };
    match &options.what {
        What::Peer(plan) => {
            // Building the last release overwrites the programs of the checkout, so it comes first.
            let release = plan.last_release.then(programs::build_last_release).transpose()?;
            let programs = build_programs()?;
            let release = release.map(|(cman, libraries)| programs::Programs {
                cman,
                libraries,
                ..programs.clone()
            });
            peer(plan, &programs, release.as_ref(), &interrupt)
        }
        What::Library(plan) => {
            library::measure(plan, &build_programs()?, &machine::Machine::now(), &interrupt)
        }
        What::Database(plan) => database::measure(plan, &interrupt),
        What::Commands => commands::measure(&interrupt),
        What::Locks(plan) => locks::measure(plan, &interrupt),
    }
}

/// Runs `bench peer`. Fails if a measurement of cman has failed, but not if it misses a target.
fn peer(
    plan: &plan::Plan,
    programs: &programs::Programs,
    release: Option<&programs::Programs>,
    interrupt: &Interrupt,
) -> Result<()> {
    let machine = machine::Machine::now();
    let results = runner::measure(plan, programs, release, interrupt)?;
    print!("\n{}{}", machine.text(), results.table());
    if let Some(file) = &plan.json {
        let text = serde_json::to_string_pretty(&results.json(plan, &machine))?;
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }

    let failed: Vec<_> = results.failed().iter().map(ToString::to_string).collect();
    ensure!(failed.is_empty(), "cman could not be measured: {}", failed.join("; "));
    Ok(())
}
