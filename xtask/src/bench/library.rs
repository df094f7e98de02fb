//! `bench library` checks that programs written for corosync are not much slower on cman than
//! native ones.
//!
//! It compares the rate of `cpg_mcast_joined` in cman's `libcpg` with that of the Rust client. Both
//! send to the same cluster, alternately. The C client is `cpg_load`, which also measures corosync
//! in `bench peer`.

use super::{
    cman::CmanCluster,
    machine::Machine,
    plan::{Load, Senders},
    programs::Programs,
    system::{self, System},
};
use crate::interrupt::Interrupt;
use anyhow::{Result, ensure};
use clap::{builder::RangedU64ValueParser, value_parser};
use cman_e2e::cost::median;
use std::time::Duration;

/// The least part of the Rust client's rate that programs of corosync must reach.
const MIN_RATIO: f64 = 0.8;

/// How long a new cluster is left alone.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Options of `cargo xtask bench library`.
#[derive(Debug, clap::Args)]
pub(crate) struct Plan {
    /// With how many nodes (1 to 64)
    #[arg(long, default_value_t = 3)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=64))]
    nodes: usize,
    /// With messages of how many bytes (16 to 1000000)
    #[arg(long, value_delimiter = ',', default_value = "64,1024,65536", value_name = "BYTES,...")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(16..=1_000_000))]
    sizes: Vec<usize>,
    /// For how many seconds (1 to 10)
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=10))]
    seconds: u32,
    /// How often; the medians count
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    repeat: u32,
}

/// Measures and prints. Fails if programs of corosync are too slow.
pub(crate) fn measure(
    plan: &Plan,
    programs: &Programs,
    machine: &Machine,
    interrupt: &Interrupt,
) -> Result<()> {
    let cluster = CmanCluster::form(plan.nodes, programs, interrupt)?;
    interrupt.wait(SETTLE_TIME);
    print!("\n{}", machine.text());

    let mut slow = Vec::new();
    for &size in &plan.sizes {
        let load = Load::Flood { size, senders: Senders::One, seconds: plan.seconds };
        let mut rust = Vec::new();
        let mut library = Vec::new();
        for run in 0..plan.repeat {
            let group = format!("rust{size}x{run}");
            rust.extend(system::run_load(cluster.rust_clients(&group, load)?, load, interrupt)?);
            let clients = cluster.clients(&format!("library{size}x{run}"), load)?;
            library.extend(system::run_load(clients, load, interrupt)?);
        }

        let rust = median(&rust);
        let library = median(&library);
        let ratio = library / rust;
        println!(
            "{} nodes, {size} B: {library:.0} per second through libcpg, {rust:.0} by the Rust \
             client, ratio {ratio:.2}",
            plan.nodes
        );
        if ratio < MIN_RATIO {
            slow.push(format!("{size} B"));
        }
    }
    ensure!(slow.is_empty(), "the ratio is below {MIN_RATIO} for {}", slow.join(", "));
    Ok(())
}
