//! Compares what cman says about the outages of the database with what the client has seen.
//!
//! cman keeps a history of each service, and sends an alert for each failure. Operators rely on
//! both, so they have to be true. The comparison is made for episodes with a single event, because
//! only then is it clear what the history has to show.

use super::{
    action::{Action, Program},
    plan::{Event, Role},
    servers::{Servers, WAIT_MAX},
    storage::Storage,
    testbed::DEFAULT_TOLERANCE,
};
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Deserializer, Value};
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// The interval and the timeout of the check in the guide to PostgreSQL.
const CHECK_INTERVAL_SECONDS: u64 = 2;
const CHECK_TIMEOUT_SECONDS: u64 = 5;
/// By how much the recorded length of an outage may differ from what the client saw.
const ERROR_MAX: Duration = Duration::from_secs(3 + CHECK_INTERVAL_SECONDS);
/// By how much the clock of a machine may differ from this one's.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(1);
/// A database that hangs counts as down after three checks have timed out.
const THREE_HANGING_CHECKS: Duration =
    Duration::from_secs(3 * (CHECK_INTERVAL_SECONDS + CHECK_TIMEOUT_SECONDS));
/// An idle node notes this often that the service is running. So an outage of all nodes can be
/// dated back by this much (OU-05).
const NOTE_INTERVAL: Duration = Duration::from_secs(60);
/// An alert that is sent within this time after the end of an outage may not know of it yet.
const IN_TRANSIT: Duration = Duration::from_secs(5);
/// The longest pause after which cman summarises repeated failures in an alert.
const SUMMARY_PAUSE_MAX: Duration = Duration::from_secs(3600);
const ALERTS: &str = "/var/log/trial-alerts";

/// A time in which the service did not run, according to `cman why`.
#[derive(Clone, PartialEq, Debug)]
struct Period {
    is_failure: bool,
    time: Range<Timestamp>,
}

impl Period {
    fn overlaps(&self, time: &Range<Timestamp>) -> bool {
        self.time.start < time.end && self.time.end > time.start
    }
}

/// The failures that cman has recorded in the episodes that were compared.
#[derive(Debug, Default)]
pub(super) struct SelfReports {
    failures: Vec<Period>,
}

impl SelfReports {
    /// Lets each node keep the alerts that it sends. Returns `None` if the comparison is not
    /// possible, because the cluster has other times than the guide, or because the clocks differ.
    pub(super) fn begin(servers: Servers<'_>) -> Result<Option<Self>> {
        let command = format!(r#"cat "$CMAN_ALERT_JSON" >>{ALERTS} && sync {ALERTS}"#);
        servers.on_all(|machine| servers.run(machine, &format!(": >{ALERTS}")))?;
        servers.run_long(1, &format!("cman --yes alert set '{command}'"))?;

        let clock_agrees = |machine| {
            let earliest = Timestamp::now() - CLOCK_ERROR_MAX;
            let time: Timestamp =
                servers.run(machine, "date --iso-8601=ns | tr , .")?.trim().parse()?;
            Ok((earliest..Timestamp::now() + CLOCK_ERROR_MAX).contains(&time))
        };
        let settings = servers.settings();
        let has_default_times =
            settings.tolerance == DEFAULT_TOLERANCE && settings.service_options.is_none();
        let is_possible = has_default_times && !servers.on_all(clock_agrees)?.contains(&false);
        Ok(is_possible.then(Self::default))
    }

    /// Checks the history of an episode that began at `since`, and in which the client saw
    /// `outages`.
    pub(super) fn check_history(
        &mut self,
        servers: Servers<'_>,
        event: &Event,
        since: Instant,
        outages: &[Range<Instant>],
    ) -> Result<()> {
        let now = Instant::now();
        let wall_clock = Timestamp::now();
        let wall_time = |moment: Instant| wall_clock - now.saturating_duration_since(moment);

        let action = event.action;
        let antedating = if action == Action::Blackout { NOTE_INTERVAL } else { Duration::ZERO };
        let episode_start = wall_time(since);
        let is_of_episode = |period: &Period| {
            period.time.start >= episode_start - antedating && period.time.end > episode_start
        };

        // The nodes need a moment to agree on the last record.
        let periods = servers.retry(WAIT_MAX / 5, || {
            let mut versions =
                servers.on_all(|machine| history(servers, machine, is_of_episode))?;
            versions.dedup();
            ensure!(versions.len() == 1, "the nodes show different histories: {versions:?}");
            Ok(versions.concat())
        })?;
        self.failures.extend(periods.iter().filter(|period| period.is_failure).cloned());

        let gaps = outages.iter().map(|gap| wall_time(gap.start)..wall_time(gap.end));
        for gap in join_within_periods(gaps, &periods) {
            let real = length(&gap);
            let recorded = recorded_length(&gap, action, &periods);
            let is_right = match recorded {
                Duration::ZERO => real <= unrecorded_max(event, servers.settings().storage),
                _ => real <= recorded + ERROR_MAX && recorded <= real + antedating + ERROR_MAX,
            };
            ensure!(
                is_right,
                "the client waited {real:.1?}, but cman's history says {recorded:.1?}"
            );
        }
        Ok(())
    }

    /// Checks that each failure was in exactly one alert. Repeated failures are summarised after a
    /// growing pause, so the last ones may still be waiting.
    pub(super) fn check_alerts(&self, servers: Servers<'_>) -> Result<()> {
        let text =
            servers.on_all(|machine| servers.run(machine, &format!("cat {ALERTS}")))?.concat();
        let alerts: Vec<Value> = Deserializer::from_str(&text).into_iter().flatten().collect();
        let reported = || alerts.iter().flat_map(|alert| alert["outages"].as_array()).flatten();
        let with_outages = alerts.iter().filter(|alert| alert["outages"].get(0).is_some());
        let last_sent = with_outages.filter_map(|alert| time(&alert["at"])).max();

        for Period { time: outage, .. } in &self.failures {
            let count =
                reported().filter(|other| time(&other["since"]) == Some(outage.start)).count();
            let may_wait = last_sent.is_none_or(|sent| sent < outage.end + IN_TRANSIT)
                && Timestamp::now() < outage.end + SUMMARY_PAUSE_MAX + IN_TRANSIT;
            ensure!(
                count == 1 || count == 0 && may_wait,
                "the outage {outage:?} was in {count} alerts"
            );
        }
        ensure!(self.failures.len() < 2 || last_sent.is_some(), "no outage was in any alert");
        Ok(())
    }
}

/// Joins the gaps of the client that fall into the same period. A period ends with the first health
/// check that passes, so a database that has just started can serve and stall again within it.
fn join_within_periods(
    gaps: impl Iterator<Item = Range<Timestamp>>,
    periods: &[Period],
) -> Vec<Range<Timestamp>> {
    let mut joined: Vec<Range<Timestamp>> = Vec::new();
    for gap in gaps {
        match joined.last_mut() {
            Some(last)
                if periods.iter().any(|period| period.overlaps(last) && period.overlaps(&gap)) =>
            {
                last.end = gap.end;
            }
            _ => joined.push(gap),
        }
    }
    joined
}

/// The longest gap of the client that may be missing from the history.
fn unrecorded_max(event: &Event, storage: Storage) -> Duration {
    match event.action {
        // Writes fail, but the health check passes because it only reads.
        Action::Backup | Action::DataFull => Duration::MAX,
        Action::Freeze(Program::Database) => THREE_HANGING_CHECKS,
        // The primary keeps running while its commits wait for the standby.
        _ if storage == Storage::Copies && event.role(storage) == Role::Standby => {
            THREE_HANGING_CHECKS
        }
        // A shorter interruption is tolerated, so cman need not notice it.
        _ => DEFAULT_TOLERANCE + ERROR_MAX,
    }
}

/// For how long the history says that the service was interrupted around a gap of the client.
fn recorded_length(gap: &Range<Timestamp>, action: Action, periods: &[Period]) -> Duration {
    let overlapping =
        periods.iter().filter(|period| period.overlaps(gap)).map(|period| &period.time);

    // After these faults, the holder may go on serving the client although it has fallen silent.
    // The other nodes cannot know that, so they date the outage back to its last heartbeat.
    let hides_a_working_holder = matches!(
        action,
        Action::CutOff
            | Action::Hang
            | Action::Freeze(Program::Daemon)
            | Action::Kill(Program::Daemon | Program::AllOfCman)
    );
    let known_from = if hides_a_working_holder { gap.start } else { Timestamp::MIN };
    overlapping.map(|time| length(&(time.start.max(known_from)..time.end))).sum()
}

fn length(time: &Range<Timestamp>) -> Duration {
    time.end.duration_since(time.start).unsigned_abs()
}

/// The periods without service that a machine shows, as far as they are wanted.
fn history(
    servers: Servers<'_>,
    machine: usize,
    is_wanted: impl Fn(&Period) -> bool,
) -> Result<Vec<Period>> {
    let reply: Value = serde_json::from_str(&servers.run(machine, "cman why db --json")?)?;
    let all = reply["history"].as_array().context("`cman why` has no history")?;
    let periods = all.iter().filter(|period| period["state"] != "running").filter_map(|period| {
        let since = time(&period["since"])?;
        let length = Duration::from_millis(period["length_ms"].as_u64()?);
        Some(Period { is_failure: period["state"] == "down", time: since..since + length })
    });
    Ok(periods.filter(is_wanted).collect())
}

fn time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_gaps_within_one_period_are_joined() {
        let time = |second| Timestamp::from_second(second).unwrap();
        let span = |(start, end)| time(start)..time(end);
        let periods = [Period { is_failure: true, time: span((10, 20)) }];
        let gaps = [(1, 2), (9, 17), (18, 19), (21, 22)].map(span);
        let joined = join_within_periods(gaps.into_iter(), &periods);
        assert_eq!(joined, [(1, 2), (9, 19), (21, 22)].map(span));
    }
}
