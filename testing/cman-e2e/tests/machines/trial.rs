//! Runs the trial for three minutes in containers. That endurance test causes overlapping faults in
//! a cluster with PostgreSQL and a periodic job, and checks that neither ever runs twice.

use anyhow::Result;
use cman_e2e::{
    machines::{BASE, PACKAGE, from_environment},
    timeout::TIMEOUT,
    trial::{Containers, Shape, Trial},
};
use cman_lab::interrupt::Interrupt;
use std::{path::Path, time::Duration};

#[test]
#[ignore = "takes minutes"]
fn a_database_and_a_job_run_once_under_random_faults() -> Result<()> {
    // Other tests keep the processors busy, so PostgreSQL may need long to start.
    let containers = Containers::boot(Shape::Three, &from_environment(BASE)?, TIMEOUT)?;
    let trial = Trial {
        title: "three",
        seed: 1,
        length: Duration::from_secs(180),
        only: &[],
        package: &from_environment(PACKAGE)?,
        release: None,
        output: &Path::new(env!("CARGO_TARGET_TMPDIR")).join("trial"),
    };
    let interrupt = Interrupt::catch()?;
    containers.as_client(|| trial.run(&containers, &interrupt, |_| Ok(())))
}
