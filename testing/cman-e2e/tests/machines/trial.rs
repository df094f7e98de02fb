//! Runs `cargo xtask trial` for three minutes. That endurance test causes random faults in a
//! cluster with PostgreSQL and a periodic job, and checks that neither ever runs twice.

use anyhow::Result;
use cman_e2e::{
    machines::{BASE, PACKAGE, from_environment},
    timeout::TIMEOUT,
    trial::{Shape, Trial},
};
use std::{path::Path, time::Duration};

#[test]
#[ignore = "takes minutes"]
fn a_database_and_a_job_run_once_under_random_faults() -> Result<()> {
    let trial = Trial {
        shape: Shape::Three,
        seed: 1,
        length: Duration::from_secs(180),
        // Other tests keep the processors busy.
        allowance: TIMEOUT,
        base: &from_environment(BASE)?,
        package: &from_environment(PACKAGE)?,
        release: None,
        output: &Path::new(env!("CARGO_TARGET_TMPDIR")).join("trial"),
    };
    trial.run(|| Ok(()))
}
