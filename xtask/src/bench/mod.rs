//! `bench peer`: measures cman, corosync and the capacity of the network in one run.
//!
//! Each system has a lab of its own, with a daemon on each node and the same loads. Only one of
//! them runs at a time, and their order changes with each repetition. The labs are removed at the
//! end, also after Ctrl-C.
//!
//! `bench library`: measures `libcpg` against the Rust client, on the same cluster.
//!
//! `bench locks`: measures services and locks beside keepalived and etcd.
//!
//! | module | content |
//! |---|---|
//! | [`library`] | `bench library` |
//! | [`locks`] | `bench locks` |
//! | [`plan`] | the requested measurements |
//! | [`loss`] | deliberate loss of datagrams |
//! | [`figure`] | the measured figures, their units and targets |
//! | [`programs`] | builds and installs the programs |
//! | [`task`] | running programs and their output |
//! | [`system`] | a cluster under load |
//! | [`cman`], [`corosync`] | the two kinds of clusters |
//! | [`wire`] | the capacity of the network |
//! | [`runner`] | runs all measurements |
//! | [`machine`] | the machine of the measurement, and its other load |
//! | [`results`] | medians, ratios, the table, JSON |

mod cman;
mod corosync;
mod figure;
mod library;
mod locks;
mod loss;
mod machine;
mod plan;
mod programs;
mod results;
mod runner;
mod system;
mod task;
mod wire;

use crate::{packages, sandbox::interrupt::Interrupt};
use anyhow::{Context, Result};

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
}

/// Measures and prints.
pub(crate) fn run(options: &Options) -> Result<()> {
    packages::ensure_root("bench", "run it with sudo")?;
    packages::ensure(packages::LAB)?;
    let interrupt = Interrupt::catch()?;
    let with_corosync = || {
        packages::ensure(programs::NEEDS)?;
        programs::build(&interrupt)
    };
    match &options.what {
        What::Peer(plan) => peer(plan, &with_corosync()?, &interrupt),
        What::Library(plan) => {
            library::measure(plan, &with_corosync()?, &machine::Machine::now(), &interrupt)
        }
        What::Locks(plan) => locks::measure(plan, &interrupt),
    }
}

fn peer(plan: &plan::Plan, programs: &programs::Programs, interrupt: &Interrupt) -> Result<()> {
    let machine = machine::Machine::now();
    let results = runner::measure(plan, programs, interrupt)?;
    print!("\n{}{}", machine.text(), results.table());
    if let Some(file) = &plan.json {
        let text = serde_json::to_string_pretty(&results.json(plan, &machine))?;
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}
