//! Decides whether the data was safe. The evidence is the history of the client, the observations
//! of the machines, and in the end the disk itself. Nothing that cman prints counts here.

use super::{
    action::Action,
    client::{Client, Row},
    observer::{Overlap, Trace},
    plan::Event,
    servers::{Servers, WAIT_MAX},
};
use anyhow::{Context, Result, bail, ensure};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// How many lost rows an error lists.
const LISTED_ROWS_MAX: usize = 10;

/// Fails if the database lacks an acknowledged row, or if two servers have taken turns.
pub(super) fn check_rows(servers: Servers<'_>, client: &Client) -> Result<()> {
    // A late failover may end the first query, but a damaged table fails every one.
    let lost =
        servers.retry(WAIT_MAX / 2, || client.lost_rows()).context("the rows cannot be read")?;
    let first: Vec<_> = lost.iter().take(LISTED_ROWS_MAX).collect();
    ensure!(lost.is_empty(), "{} acknowledged rows are lost, beginning with {first:?}", lost.len());
    check_succession(&client.rows())
}

/// A server must never acknowledge a row after its successor has done so.
fn check_succession(rows: &[Row]) -> Result<()> {
    let mut replaced = BTreeSet::new();
    for (before, row) in rows.iter().zip(rows.iter().skip(1)) {
        ensure!(
            !replaced.contains(&row.server),
            "two writers: {} acknowledged row {} after it had been replaced by {}",
            row.server,
            row.number,
            before.server
        );
        if before.server != row.server {
            replaced.insert(&before.server);
        }
    }
    Ok(())
}

/// Fails if something was on two machines at once, unless the manual says that this can happen
/// after one of the episode's `events`. An overlap from before the episode, which began at `since`,
/// has outlasted a recovery, and is never accepted.
pub(super) fn check_overlaps(
    servers: Servers<'_>,
    overlaps: &[Overlap],
    events: &[Event],
    since: Instant,
) -> Result<()> {
    let had_long_pause = events.iter().any(|event| event.action == Action::LongPause);
    let may_have_fenced = events.iter().any(|event| event.action.may_cause_fencing());

    for Overlap { machines, trace, time } in overlaps {
        let is_expected = match trace {
            // A job is not fenced. It relies on the clock of its machine, which a pause stops:
            // see "Paused virtual machines" in `watchdog.md`.
            Trace::Job => had_long_pause && servers.testbed.has_own_kernels(),
            // A fencing at the disk array leaves the old machine running, and only rejects its
            // writes: see "Add fencing" in `san.md`. The rows and the file system show whether it
            // did.
            Trace::Mount | Trace::Database | Trace::Address => {
                may_have_fenced && servers.settings().fenced_machines_keep_running
            }
        };
        if !is_expected || time.start < since {
            let [one, other] = machines.map(|machine| servers.name(machine));
            bail!(
                "two writers: {one} and {other} both had the {trace} for at least {:.2?}",
                time.end - time.start
            );
        }
    }
    Ok(())
}

/// Lets PostgreSQL check all its tables and indexes, stops it, and checks the file system.
pub(super) fn check_disk(servers: Servers<'_>, holder: usize) -> Result<()> {
    let check_database = "cd /; setpriv --reuid postgres /usr/lib/postgresql/*/bin/pg_amcheck \
                          --all --install-missing --heapallindexed";
    servers.run_long(holder, check_database).context("the database is damaged")?;

    servers.run_long(holder, "cman --yes service stop db")?;
    let is_unmounted = |machine| servers.run(machine, "! grep ' /srv/db ' /proc/mounts");
    servers.retry(Duration::from_secs(120), || servers.on_all(is_unmounted))?;
    let device = servers.settings().database_device();
    let check_file_system = format!("blockdev --flushbufs {device}; fsck.ext4 -fn {device}");
    servers.run_long(holder, &check_file_system).context("the file system is damaged").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows_from(servers: &[&str]) -> Vec<Row> {
        let now = Instant::now();
        let row = |(number, server): (u64, &&str)| Row {
            number,
            sent: now,
            acknowledged: now,
            server: (*server).into(),
        };
        (1..).zip(servers).map(row).collect()
    }

    #[test]
    fn a_server_that_has_been_replaced_must_not_acknowledge_again() {
        check_succession(&rows_from(&["a", "a", "b", "c", "c"])).unwrap();

        let error = check_succession(&rows_from(&["a", "b", "b", "a"])).unwrap_err();
        assert_eq!(
            error.to_string(),
            "two writers: a acknowledged row 4 after it had been replaced by b"
        );
    }
}
