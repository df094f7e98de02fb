//! The option `--random`: virtual machines that share a GFS2 file system fail at random, one after
//! another. At the end, `fsck.gfs2` must find no damaged file.

use super::{
    Outcome,
    death::{self, Failure},
};
use crate::vm::{
    cluster::{ALL, Cluster},
    load::MOUNT,
};
use anyhow::{Context, Result, ensure};
use cman_types::Prng;
use std::time::{Duration, Instant};

/// The beginnings of those lines of `fsck.gfs2` that report no damage to files. They include
/// complaints about the counters of free space (statfs). Linux replays a journal without locking
/// those, so they may be wrong afterwards with any cluster manager.
const HARMLESS_LINES: [&str; 18] = [
    "Initializing",
    "Validating",
    "Level",
    "(level",
    "Starting",
    "Reconciling",
    "reconcile_bitmaps",
    "pass",
    "check_statfs",
    "fsck.gfs2 complete",
    "The statfs file is wrong:",
    "Current statfs values:",
    "Calculated statfs values:",
    "blocks:",
    "free:",
    "dinodes:",
    "The statfs file was not fixed.",
    "Recovering journals",
];

/// Lets guests fail for this time. The same seed gives the same failures.
pub(in crate::vm) fn run(cluster: &mut Cluster<'_>, time: Duration, seed: u64) -> Outcome {
    let start = Instant::now();
    let mut random = Prng::new(seed);
    let mut failures = 0;
    while start.elapsed() < time {
        let victim = random.choose(&ALL).context("no guests")?;
        let kinds = [Failure::Killed, Failure::Disconnected, Failure::Paused];
        let failure = random.choose(&kinds).context("no ways")?;
        failures += 1;
        let outcome = death::run(cluster, &format!("random-{failures}"), victim, failure);
        let outcome =
            outcome.with_context(|| format!("failure {failures}: n{victim} {failure:?}"))?;
        println!("  n{victim} {failure:?}: {outcome}");
    }

    cluster.run(&ALL, &format!("umount {MOUNT}"))?;
    let counters = check_gfs2(cluster, "/dev/vdb")?;
    Ok(format!("{failures} failures, no file is damaged{counters}"))
}

/// Fails if a file of an unmounted file system is damaged. Returns a remark for the result.
pub(in crate::vm) fn check_gfs2(cluster: &mut Cluster<'_>, device: &str) -> Result<&'static str> {
    // The exit status 4 means uncorrected errors, but harmless ones cause it too.
    let check = format!("blockdev --flushbufs {device}; fsck.gfs2 -n {device} || [ $? = 4 ]");
    let checked = cluster.run_on(1, &check)?;
    let damage = damage(&checked);
    ensure!(damage.is_empty(), "the file system is damaged:\n{}", damage.join("\n"));
    let remark = "; the counters of free space in GFS2 are wrong, which Linux causes";
    Ok(if checked.contains("statfs file is wrong") { remark } else { "" })
}

/// Returns the lines of the output of `fsck.gfs2` that report damage.
fn damage(output: &str) -> Vec<&str> {
    let lines = output.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.filter(|line| HARMLESS_LINES.iter().all(|harmless| !line.starts_with(harmless))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_counters_are_no_damage() {
        let counters = "Initializing fsck\nStarting pass1\npass1 completed in 0.277s\n\
                        fsck.gfs2 complete\nThe statfs file is wrong:\n\nCurrent statfs values:\n\
                        blocks:  262104 (0x3ffd8)\nThe statfs file was not fixed.\n";
        assert_eq!(damage(counters), [""; 0]);

        let block = "Block 7 (0x7) bitmap says 1 (Data) but FSCK saw 0 (Free)";
        assert_eq!(damage(&format!("{counters}  {block}\n")), [block]);
    }
}
