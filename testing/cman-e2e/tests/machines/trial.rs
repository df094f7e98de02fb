//! Runs the trial for three minutes in containers. That endurance test causes overlapping faults in
//! a cluster with PostgreSQL and a periodic job, and checks that no row is lost and that nothing
//! runs twice.

use anyhow::Result;
use cman_e2e::{
    machines::{BASE, PACKAGE, from_environment},
    timeout::TIMEOUT,
    trial::{Commits, Containers, Shape, Storage, Trial},
};
use cman_lab::interrupt::Interrupt;
use std::{path::Path, time::Duration};

#[test]
#[ignore = "takes minutes"]
fn a_database_and_a_job_run_once_under_random_faults() -> Result<()> {
    run("three", Storage::SharedDisk, Commits::Synchronous)
}

#[test]
#[ignore = "takes minutes"]
fn a_database_with_two_copies_loses_no_row_under_random_faults() -> Result<()> {
    run("copies-three", Storage::Copies, Commits::Synchronous)
}

#[test]
#[ignore = "takes minutes"]
fn the_judge_notices_the_rows_that_asynchronous_commits_lose() {
    let verdict = run("asynchronous", Storage::Copies, Commits::Asynchronous);

    let error = format!("{:#}", verdict.unwrap_err());
    assert!(error.contains("acknowledged rows are lost"), "{error}");
}

fn run(title: &str, storage: Storage, commits: Commits) -> Result<()> {
    // Other tests keep the processors busy, so PostgreSQL may need long to start.
    let containers = Containers::boot(Shape::Three, storage, &from_environment(BASE)?, TIMEOUT)?;
    let trial = Trial {
        title,
        seed: 1,
        length: Duration::from_secs(180),
        only: &[],
        package: &from_environment(PACKAGE)?,
        release: None,
        commits,
        output: &Path::new(env!("CARGO_TARGET_TMPDIR")).join("trial").join(title),
    };
    let interrupt = Interrupt::catch()?;
    containers.as_client(|| trial.run(&containers, &interrupt, |_| Ok(())))
}
