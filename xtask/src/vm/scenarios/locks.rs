//! Checks that file locks on GFS2 exclude each other across machines.
//!
//! Three virtual machines increment a common counter under a lock, while each also writes a file of
//! 50 MB. Every number must be produced exactly once.

use super::Outcome;
use crate::vm::{
    cluster::{ALL, Cluster},
    load::{MOUNT, seconds},
};
use anyhow::ensure;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const ROUNDS: usize = 300;

/// The timeout is long, because the machines share few processors.
const LIMIT: Duration = Duration::from_secs(400);

/// `lock` is the kind of lock: `flock` or `fcntl`.
pub(super) fn run(cluster: &mut Cluster<'_>, lock: &str) -> Outcome {
    let start = Instant::now();
    let directory = format!("{MOUNT}/{lock}");
    let script = format!(
        "set -e
         dd if=/dev/zero of={MOUNT}/$(uname -n).written bs=1M count=50 conv=fsync 2>/dev/null &
         shared_counter {lock} {directory} {ROUNDS}
         wait $!
         test $(stat -c %s {MOUNT}/$(uname -n).written) = 52428800"
    );
    let outputs = cluster.run_for(&ALL, &script, LIMIT)?;

    // `shared_counter` prints each number that it has written.
    let printed: Vec<usize> = outputs
        .iter()
        .flat_map(|output| output.lines())
        .map(str::parse)
        .collect::<Result<_, _>>()?;
    let wanted: BTreeSet<_> = (1..=ROUNDS * ALL.len()).collect();
    ensure!(printed.len() == wanted.len(), "{} numbers were printed", printed.len());
    ensure!(printed.into_iter().collect::<BTreeSet<_>>() == wanted, "a number occurs twice");

    for counter in
        cluster.run(&ALL, &format!("cat {directory}/counter; rm -f {MOUNT}/$(uname -n).written"))?
    {
        let sum: usize = counter.trim().parse()?;
        ensure!(sum == ROUNDS * ALL.len(), "the sum is {sum}");
    }
    Ok(format!("{} increments in {}", ROUNDS * ALL.len(), seconds(start.elapsed())))
}
