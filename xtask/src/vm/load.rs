//! Programs that write to the shared file system, and the proof that nothing was lost.
//!
//! Each guest increments one counter under a lock. It reports a number to this machine only after
//! the number is on the disk and the lock is released.

use super::cluster::{ALL, COMMAND_MAX, Cluster};
use anyhow::{Context, Result, ensure};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Where the pages mount the file system.
pub(super) const MOUNT: &str = "/srv/shared";

/// Rounds of a load that is stopped before.
const ENDLESS: u32 = 1_000_000;

/// Reports that show that a guest works.
const ENOUGH: usize = 5;

/// A running load.
#[derive(Debug)]
pub(super) struct Load {
    directory: String,
    start: Instant,
}

impl Load {
    /// Starts it on all guests, in a directory of its own. Returns when all of them have written.
    pub(super) fn start(cluster: &mut Cluster<'_>, name: &str) -> Result<Self> {
        let load = Self { directory: format!("{MOUNT}/{name}"), start: Instant::now() };
        for number in ALL {
            load.start_on(cluster, number)?;
        }
        load.wait_for_reports(cluster, &ALL, load.start)?;
        Ok(load)
    }

    /// The load that a service is about to run in this directory.
    pub(super) fn of_service(directory: &str) -> Self {
        Self { directory: directory.to_owned(), start: Instant::now() }
    }

    /// Starts it on one guest.
    pub(super) fn start_on(&self, cluster: &mut Cluster<'_>, number: usize) -> Result<()> {
        let directory = &self.directory;
        let script = format!(
            "exec shared_counter flock {directory} {ENDLESS} n{number} \
             >/dev/virtio-ports/org.cman.reports"
        );
        cluster.guest(number)?.agent()?.start(&script).map(drop)
    }

    /// Waits until these guests have written several times after this moment. Returns the time of
    /// the first report of the last of them.
    pub(super) fn wait_for_reports(
        &self,
        cluster: &mut Cluster<'_>,
        guests: &[usize],
        after: Instant,
    ) -> Result<Instant> {
        let mut last = after;
        for &number in guests {
            let what = format!("n{number} writes");
            cluster.wait(&what, COMMAND_MAX, |c| Ok(c.reports(number, after)?.len() >= ENOUGH))?;
            let first = cluster.reports(number, after)?.first().map(|report| report.at);
            last = last.max(first.context("no report")?);
        }
        Ok(last)
    }

    /// Stops it on these guests, and compares what all guests have reported with what these see.
    pub(super) fn check(&self, cluster: &mut Cluster<'_>, guests: &[usize]) -> Result<usize> {
        let directory = &self.directory;
        cluster.run(
            guests,
            "pkill -x shared_counter || true; while pidof shared_counter; do sleep 0.1; done",
        )?;
        let mut reported = BTreeMap::new();
        for number in ALL {
            for report in cluster.reports(number, self.start)? {
                let other = reported.insert(report.value, number);
                ensure!(other.is_none(), "two guests have written number {}", report.value);
            }
        }
        let script = format!(
            "cat {directory}/counter; echo; cd {directory}/records && grep -H '' * | tr : ' '"
        );
        for (number, output) in guests.iter().zip(cluster.run(guests, &script)?) {
            let mut lines = output.lines();
            let counter: u64 = lines.next().unwrap_or_default().parse()?;
            let highest = reported.keys().next_back().copied().unwrap_or(0);
            ensure!(counter >= highest, "n{number} reads {counter}, but {highest} was written");
            let found: BTreeMap<&str, &str> =
                lines.filter_map(|line| line.split_once(' ')).collect();
            for (value, writer) in &reported {
                let (value, writer) = (value.to_string(), format!("n{writer}"));
                let there = found.get(value.as_str()).copied();
                ensure!(
                    there == Some(writer.as_str()),
                    "{writer} has written record {value}, but n{number} reads {there:?}"
                );
            }
        }
        Ok(reported.len())
    }
}

/// Seconds with one digit.
pub(super) fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
