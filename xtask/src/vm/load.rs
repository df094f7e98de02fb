//! A workload that writes to a shared file system, and the check that none of its writes was lost.
//!
//! On each virtual machine, or *guest*, the program `shared_counter` increments a common counter
//! under a file lock. For each number it also creates a record: a file that names the writer. The
//! guest *reports* the number to the host only after it is on the disk and the lock is released. So
//! every reported number must be unique, and must still be there after any failure.

use super::cluster::{ALL, COMMAND_MAX, Cluster};
use anyhow::{Context, Result, ensure};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Where the guides mount the shared file system.
pub(super) const MOUNT: &str = "/srv/shared";

/// So many rounds that the workload runs until it is stopped.
const ENDLESS: u32 = 1_000_000;

/// After this many reports, a guest counts as writing.
const REPORTS_TO_WAIT_FOR: usize = 5;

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

    /// Starts nothing, but tracks the workload that a service is about to run. `check` will read
    /// its files in `directory`.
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

    /// Waits until each of these guests has written several times since `after`. Returns the moment
    /// by which all of them had written at least once.
    pub(super) fn wait_for_reports(
        &self,
        cluster: &mut Cluster<'_>,
        guests: &[usize],
        after: Instant,
    ) -> Result<Instant> {
        let mut last = after;
        for &number in guests {
            let what = format!("n{number} writes");
            cluster.wait(&what, COMMAND_MAX, |cluster| {
                Ok(cluster.reports(number, after)?.len() >= REPORTS_TO_WAIT_FOR)
            })?;
            let first = cluster.reports(number, after)?.first().map(|report| report.at);
            last = last.max(first.context("no report")?);
        }
        Ok(last)
    }

    /// Stops the workload on these guests, and checks that each of them can read every number that
    /// any guest has reported. Returns how many numbers were reported.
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

        // This prints the counter, and then a line with the number and the writer of each record.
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
                let value = value.to_string();
                let writer = format!("n{writer}");
                let stored_writer = found.get(value.as_str()).copied();
                ensure!(
                    stored_writer == Some(writer.as_str()),
                    "{writer} has written record {value}, but n{number} reads {stored_writer:?}"
                );
            }
        }
        Ok(reported.len())
    }
}

/// Formats a time as seconds with one decimal.
pub(super) fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
