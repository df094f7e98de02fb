//! Compares the history of the service and the alerts with what the client saw.

use super::{
    plan::{Action, Program},
    site::Site,
};
use crate::machines::database::WAIT_MAX;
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
/// A shorter interruption is tolerated, and cman need not notice it.
const TOLERANCE: Duration = Duration::from_secs(5);
/// A database that hangs counts as down after three checks have timed out.
const THREE_HANGING_CHECKS: Duration =
    Duration::from_secs(3 * (CHECK_INTERVAL_SECONDS + CHECK_TIMEOUT_SECONDS));
/// In this time after its end, an outage may just have missed a message.
const IN_TRANSIT: Duration = Duration::from_secs(5);
const ALERTS: &str = "/var/log/trial-alerts";

/// A time in which the service did not run, according to `cman why`.
#[derive(PartialEq, Debug)]
struct Period {
    is_failure: bool,
    time: Range<Timestamp>,
}

impl Period {
    fn overlaps(&self, time: &Range<Timestamp>) -> bool {
        self.time.start < time.end && self.time.end > time.start
    }
}

/// What is needed to judge the reports of a trial.
#[derive(Debug)]
pub(super) struct Reports {
    began: Instant,
    /// Each action, with its beginning.
    actions: Vec<(Instant, Action)>,
    alerts: Vec<Value>,
}

impl Reports {
    /// Lets each node keep the alerts that it sends.
    pub(super) fn begin(site: &Site) -> Result<Self> {
        let command = format!(r#"cat "$CMAN_ALERT_JSON" >>{ALERTS} && sync {ALERTS}"#);
        site.cman(1, &format!("alert set '{command}'"))?;
        Ok(Self { began: Instant::now(), actions: Vec::new(), alerts: Vec::new() })
    }

    pub(super) fn before(&mut self, site: &Site, action: Action) -> Result<()> {
        // The action may replace a machine, together with its file.
        self.fetch_alerts(site)?;
        self.actions.push((Instant::now(), action));
        Ok(())
    }

    fn fetch_alerts(&mut self, site: &Site) -> Result<()> {
        for server in site.servers() {
            let text = site.machines().run(server, &format!("touch {ALERTS} && cat {ALERTS}"))?;
            for alert in Deserializer::from_str(&text).into_iter::<Value>().flatten() {
                if !self.alerts.contains(&alert) {
                    self.alerts.push(alert);
                }
            }
        }
        Ok(())
    }

    pub(super) fn judge(mut self, site: &Site) -> Result<()> {
        let (now, wall) = (Instant::now(), Timestamp::now());
        let wall_time = |moment: Instant| wall - now.saturating_duration_since(moment);
        let mut periods = Vec::new();
        // The nodes need a moment to agree on the last record.
        site.machines().wait("all nodes show the same history", WAIT_MAX, || {
            let of_server = |server| history(site, server, wall_time(self.began));
            let mut versions =
                site.servers().into_iter().map(of_server).collect::<Result<Vec<_>>>()?;
            versions.dedup();
            periods = versions.pop().unwrap_or_default();
            Ok(versions.is_empty())
        })?;

        let mut wrong = Vec::new();
        let gaps = site.database.outages_since(self.began).into_iter();
        let gaps = gaps.map(|gap| wall_time(gap.start)..wall_time(gap.end));
        for gap in join_within_periods(gaps, &periods) {
            let action = self.actions.iter().rfind(|(began, _)| wall_time(*began) < gap.end);
            let Some(&(_, action)) = action else { continue };
            let (real, recorded) = (length(&gap), recorded_length(&gap, action, &periods));
            let line =
                format!("{action}: the client waited {real:.1?}; the history says {recorded:.1?}");
            println!("{line}");
            let is_right = match recorded {
                Duration::ZERO => real <= unrecorded_max(action),
                _ => recorded.abs_diff(real) <= ERROR_MAX,
            };
            if !is_right {
                wrong.push(line);
            }
        }
        self.fetch_alerts(site)?;
        let alerts = judge_alerts(&self.alerts, &periods);
        ensure!(wrong.is_empty(), "the history is wrong:\n{}", wrong.join("\n"));
        alerts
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
fn unrecorded_max(action: Action) -> Duration {
    match action {
        // Writes fail, but the health check passes because it only reads.
        Action::Backup | Action::FullDataDisk => Duration::MAX,
        Action::Freeze(Program::Database) => THREE_HANGING_CHECKS,
        _ => TOLERANCE + ERROR_MAX,
    }
}

/// For how long the history says that the service was interrupted around a gap of the client.
fn recorded_length(gap: &Range<Timestamp>, action: Action, periods: &[Period]) -> Duration {
    let overlapping =
        periods.iter().filter(|period| period.overlaps(gap)).map(|period| &period.time);
    let known_from = if action.hides_a_working_holder() { gap.start } else { Timestamp::MIN };
    overlapping.map(|time| length(&(time.start.max(known_from)..time.end))).sum()
}

fn length(time: &Range<Timestamp>) -> Duration {
    time.end.duration_since(time.start).unsigned_abs()
}

/// Repetitions are summarised after a growing pause, so the last failures may still be waiting.
fn judge_alerts(alerts: &[Value], periods: &[Period]) -> Result<()> {
    for subject in alerts.iter().filter_map(|alert| alert["subject"].as_str()) {
        println!("alert: {subject}");
    }
    let reported = || alerts.iter().flat_map(|alert| alert["outages"].as_array()).flatten();
    let with_outages = alerts.iter().filter(|alert| alert["outages"].get(0).is_some());
    let last_sent = with_outages.filter_map(|alert| time(&alert["at"])).max();
    let failures: Vec<_> = periods.iter().filter(|period| period.is_failure).collect();
    for Period { time: outage, .. } in &failures {
        let is_it = |other: &&Value| time(&other["since"]) == Some(outage.start);
        let count = reported().filter(is_it).count();
        let may_wait = last_sent.is_none_or(|sent| sent < outage.end + IN_TRANSIT);
        ensure!(count == 1 || count == 0 && may_wait, "{outage:?} was reported {count} times");
    }
    ensure!(failures.len() < 2 || last_sent.is_some(), "no outage was reported");
    println!("{} of {} failures have been reported so far", reported().count(), failures.len());
    Ok(())
}

fn history(site: &Site, server: usize, from: Timestamp) -> Result<Vec<Period>> {
    let reply: Value = serde_json::from_str(&site.cman(server, "why db --json")?)?;
    let all = reply["history"].as_array().context("`cman why` has no history")?;
    let periods = all.iter().filter(|period| period["state"] != "running").filter_map(|period| {
        let since = time(&period["since"]).filter(|since| *since >= from)?;
        let length = Duration::from_millis(period["length_ms"].as_u64()?);
        Some(Period { is_failure: period["state"] == "down", time: since..since + length })
    });
    Ok(periods.collect())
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
