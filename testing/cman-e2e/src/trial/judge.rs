//! Decides whether the data was safe. The evidence is the history of the clients, the observations
//! of the machines, and in the end the stored data itself. Nothing that cman prints counts here.

use super::{
    action::{Action, Program},
    client::{Client, Row},
    observer::{Overlap, Trace},
    plan::Event,
    servers::{Servers, WAIT_MAX},
    storage::Storage,
};
use anyhow::{Context, Result, bail, ensure};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How many lost rows an error lists.
const LISTED_ROWS_MAX: usize = 10;

/// How long the kernel keeps an address that `cman-services` has stopped renewing.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(3);

/// Checks all tables and indexes of the local server.
const AMCHECK: &str =
    "cd /; setpriv --reuid postgres /usr/lib/postgresql/*/bin/pg_amcheck --all --heapallindexed";

/// Prints the number of the rows on the local server, and a hash of them.
const DIGEST: &str = r#"cd /; setpriv --reuid postgres /usr/lib/postgresql/*/bin/psql -XAtc \
    "SELECT count(*), md5(string_agg(number::text, ',' ORDER BY number)) FROM numbers""#;

/// Fails if the database lacks a row that a client has had acknowledged, or if two servers have
/// taken turns.
pub(super) fn check_rows(
    servers: Servers<'_>,
    client: &Client,
    direct_clients: &[Client],
) -> Result<()> {
    let mut rows = client.rows().clone();
    for direct in direct_clients {
        rows.extend_from_slice(&direct.rows());
    }
    // A late failover may end the first query, but a damaged table fails every one.
    let stored =
        servers.retry(WAIT_MAX / 2, || client.stored_rows()).context("the rows cannot be read")?;

    let numbers = rows.iter().map(|row| row.number);
    let lost: Vec<_> = numbers.filter(|number| !stored.contains(number)).collect();
    let first: Vec<_> = lost.iter().take(LISTED_ROWS_MAX).collect();
    ensure!(lost.is_empty(), "{} acknowledged rows are lost, beginning with {first:?}", lost.len());
    check_succession(rows)
}

/// A server must never acknowledge a row after its successor has done so. An answer can be long on
/// its way, as from a machine that is paused. So only a row counts that was sent after the
/// successor's answer had arrived.
fn check_succession(mut rows: Vec<Row>) -> Result<()> {
    rows.sort_by_key(|row| row.sent);
    // The first row of each server, in the order in which the servers have taken over.
    let mut first_rows: Vec<&Row> = Vec::new();
    let mut ranks = BTreeMap::new();
    for row in &rows {
        let rank = *ranks.entry(&row.server).or_insert_with(|| {
            first_rows.push(row);
            first_rows.len()
        });
        if let Some(successor) =
            first_rows[rank..].iter().find(|first| first.acknowledged <= row.sent)
        {
            bail!(
                "two writers: {} acknowledged row {} after it had been replaced by {}",
                row.server,
                row.number,
                successor.server
            );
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
    let storage = servers.settings().storage;
    for overlap in overlaps {
        let Overlap { machines, trace, time } = overlap;
        if !storage.exclusive_traces().contains(trace) {
            continue;
        }
        let is_expected = match storage {
            Storage::SharedDisk => is_expected_with_shared_disk(servers, *trace, events),
            Storage::Copies => is_expected_with_copies(overlap, events),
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

fn is_expected_with_shared_disk(servers: Servers<'_>, trace: Trace, events: &[Event]) -> bool {
    let had_long_pause = events.iter().any(|event| event.action == Action::LongPause);
    let may_have_fenced = events.iter().any(|event| event.action.may_cause_fencing());
    match trace {
        // A job is not fenced. It relies on the clock of its machine, which a pause stops: see
        // "Paused virtual machines" in `watchdog.md`.
        Trace::Job => had_long_pause && servers.testbed.has_own_kernels(),
        // A fencing at the disk array leaves the old machine running, and only rejects its writes:
        // see "Add fencing" in `san.md`. The rows and the file system show whether it did.
        Trace::Mount | Trace::Database | Trace::Address => {
            may_have_fenced && servers.settings().fenced_machines_keep_running
        }
    }
}

fn is_expected_with_copies(overlap: &Overlap, events: &[Event]) -> bool {
    let had = |action| events.iter().any(|event| event.action == action);
    // Nothing switches a paused machine off, so it resumes with its address and its job: see
    // "Limits" in `postgresql-pair.md`, and "A paused virtual machine" in `cron.md`. The direct
    // clients show whether its server acknowledges anything.
    if had(Action::LongPause) {
        return true;
    }
    // The address of an absent `cman-services` has to expire: see "Limits of the tolerance" in
    // `failover-times.md`.
    let had_absent_keeper = had(Action::Freeze(Program::Keeper))
        || had(Action::Kill(Program::Keeper))
        || had(Action::Kill(Program::AllOfCman));
    let is_brief = overlap.time.end - overlap.time.start <= ADDRESS_LIFETIME;
    overlap.trace == Trace::Address && had_absent_keeper && is_brief
}

/// Checks the stored data when the clients have stopped, and stops the service.
pub(super) fn check_data(servers: Servers<'_>, holder: usize) -> Result<()> {
    let check_database = format!("{AMCHECK} --install-missing");
    servers.run_long(holder, &check_database).context("the database is damaged")?;

    servers.run_long(holder, "cman --yes service stop db")?;
    match servers.settings().storage {
        Storage::SharedDisk => check_file_system(servers, holder),
        Storage::Copies => check_copies(servers),
    }
}

/// Both servers are standbys now, and must have the same intact data.
fn check_copies(servers: Servers<'_>) -> Result<()> {
    let [one, other] = [1, 2].map(|machine| servers.name(machine));
    // The former primary is still starting, and its partner may have some log left to replay.
    servers.retry(WAIT_MAX / 5, || {
        let first = servers.run(1, DIGEST)?;
        let second = servers.run(2, DIGEST)?;
        ensure!(first == second, "the copies differ:\n{one}: {first}{other}: {second}");
        Ok(())
    })?;

    for machine in [1, 2] {
        let name = servers.name(machine);
        servers
            .run_long(machine, AMCHECK)
            .with_context(|| format!("the copy of {name} is damaged"))?;
    }
    Ok(())
}

fn check_file_system(servers: Servers<'_>, holder: usize) -> Result<()> {
    let is_unmounted = |machine| servers.run(machine, "! grep ' /srv/db ' /proc/mounts");
    servers.retry(Duration::from_secs(120), || servers.on_all(is_unmounted))?;
    let device = servers.settings().database_device();
    let check_file_system = format!("blockdev --flushbufs {device}; fsck.ext4 -fn {device}");
    servers.run_long(holder, &check_file_system).context("the file system is damaged").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is a server, and the seconds at which the row was sent and acknowledged.
    fn check(rows: &[(&str, u64, u64)]) -> Result<()> {
        let start = Instant::now();
        let row = |(number, &(server, sent, acknowledged)): (u64, &(&str, u64, u64))| Row {
            number,
            sent: start + Duration::from_secs(sent),
            acknowledged: start + Duration::from_secs(acknowledged),
            server: server.into(),
        };
        check_succession((1..).zip(rows).map(row).collect())
    }

    #[test]
    fn a_server_that_has_been_replaced_must_not_acknowledge_again() {
        check(&[("a", 0, 1), ("a", 1, 2), ("b", 2, 3), ("c", 3, 4), ("c", 4, 5)]).unwrap();

        let error = check(&[("a", 0, 1), ("b", 1, 2), ("b", 2, 3), ("a", 3, 4)]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "two writers: a acknowledged row 4 after it had been replaced by b"
        );
    }

    #[test]
    fn an_answer_that_a_pause_has_delayed_shows_no_second_writer() {
        check(&[("b", 10, 11), ("b", 40, 41), ("a", 0, 30)]).unwrap();
    }
}
