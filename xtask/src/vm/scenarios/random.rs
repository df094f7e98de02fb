//! Random failures one after another, then a check of the file system.

use super::{
    Outcome,
    death::{self, Way},
};
use crate::vm::{
    cluster::{ALL, Cluster},
    load::MOUNT,
};
use anyhow::{Context, Result, ensure};
use cman_types::Prng;
use std::time::{Duration, Instant};

/// How the lines of `fsck.gfs2` begin that report no damage of files. Linux replays a journal
/// without the lock on the counters of free space, so these may be wrong afterwards, whatever
/// manages the cluster.
const USUAL: [&str; 18] = [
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
    let (start, mut random, mut failures) = (Instant::now(), Prng::new(seed), 0);
    while start.elapsed() < time {
        let victim = random.choose(&ALL).context("no guests")?;
        let ways = [Way::Killed, Way::Disconnected, Way::Paused];
        let way = random.choose(&ways).context("no ways")?;
        failures += 1;
        let outcome = death::run(cluster, &format!("random-{failures}"), victim, way);
        let outcome = outcome.with_context(|| format!("failure {failures}: n{victim} {way:?}"))?;
        println!("  n{victim} {way:?}: {outcome}");
    }
    cluster.run(&ALL, &format!("umount {MOUNT}"))?;
    let counters = check_gfs2(cluster, "/dev/vdb")?;
    Ok(format!("{failures} failures, no file is damaged{counters}"))
}

/// Fails if a file of an unmounted file system is damaged. Returns a remark for the result.
pub(in crate::vm) fn check_gfs2(cluster: &mut Cluster<'_>, device: &str) -> Result<&'static str> {
    // The status is 4 also for wrong counters.
    let check = format!("blockdev --flushbufs {device}; fsck.gfs2 -n {device} || [ $? = 4 ]");
    let checked = cluster.run_on(1, &check)?;
    let damage = damage(&checked);
    ensure!(damage.is_empty(), "the file system is damaged:\n{}", damage.join("\n"));
    let remark = "; the counters of free space in GFS2 are wrong, which Linux causes";
    Ok(if checked.contains("statfs file is wrong") { remark } else { "" })
}

/// What `fsck.gfs2` reports about files.
fn damage(output: &str) -> Vec<&str> {
    let lines = output.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.filter(|line| USUAL.iter().all(|usual| !line.starts_with(usual))).collect()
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
