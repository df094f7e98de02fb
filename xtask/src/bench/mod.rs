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
//! `bench database`: measures the outages of PostgreSQL beside Pacemaker.
//!
//! | module | content |
//! |---|---|
//! | [`library`] | `bench library` |
//! | [`locks`] | `bench locks` |
//! | [`database`] | `bench database` |
//! | [`table`] | the output of these two |
//! | [`plan`] | the requested measurements |
//! | [`loss`] | deliberate loss of datagrams |
//! | [`figure`] | the measured figures, their units and targets |
//! | [`programs`] | builds and installs the programs |
//! | [`task`] | running programs and their output |
//! | [`system`] | a cluster under load |
//! | [`cman`], [`corosync`] | the two kinds of clusters |
//! | [`cost`] | processor time, system calls and bytes of a load |
//! | [`short_token`] | cman with a token of 300 ms |
//! | [`overload`] | slow links, slow readers and floods, with bystanders |
//! | [`wire`] | the capacity of the network |
//! | [`runner`] | runs all measurements |
//! | [`machine`] | the machine of the measurement, and its other load |
//! | [`results`] | medians, ratios, the table, JSON |

mod cman;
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
        What::Peer(plan) => {
            // Its build overwrites the programs of the checkout, so it comes first.
            let release = plan.last_release.then(programs::build_last_release).transpose()?;
            let programs = with_corosync()?;
            let release = release.map(|cman| programs::Programs { cman, ..programs.clone() });
            peer(plan, &programs, release.as_ref(), &interrupt)
        }
        What::Library(plan) => {
            library::measure(plan, &with_corosync()?, &machine::Machine::now(), &interrupt)
        }
        What::Database(plan) => database::measure(plan, &interrupt),
        What::Locks(plan) => locks::measure(plan, &interrupt),
    }
}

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
