//! Injects random faults of every kind into a cluster.
//!
//! No invariant may be violated, and after the last fault all nodes must form one cluster again.
//! The scenario is in `cman_e2e::cases::random_faults`. The seed determines the faults.

use anyhow::Result;
use cman_e2e::{
    cases::{Scale, random_faults},
    figure::check_all,
};
use std::time::Duration;

fn run_with_seed(seed: u64) -> Result<()> {
    check_all(&random_faults::run(&Scale::short(), seed, Duration::from_secs(40))?)
}

#[test]
fn seed_1() -> Result<()> {
    run_with_seed(1)
}

#[test]
fn seed_2() -> Result<()> {
    run_with_seed(2)
}
