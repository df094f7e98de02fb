//! Compares the history of the service and the alerts with what the client saw.

use super::site::Site;
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Deserializer, Value};
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// 3 s, and one interval of the guide's check.
const ERROR_MAX: Duration = Duration::from_secs(3 + 2);
/// A shorter interruption is tolerated, and cman need not notice it.
const TOLERANCE: Duration = Duration::from_secs(5);
/// In this time after its end, an outage may just have missed a message.
const IN_TRANSIT: Duration = Duration::from_secs(5);
const ALERTS: &str = "/var/log/trial-alerts";

/// A time in which the service did not run, according to `cman why`.
#[derive(PartialEq, Debug)]
struct Period {
    is_failure: bool,
    time: Range<Timestamp>,
}

/// Lets each node keep the alerts that it sends.
pub(super) fn collect_alerts(site: &Site) -> Result<()> {
    let command = format!(r#"cat "$CMAN_ALERT_JSON" >>{ALERTS} && sync {ALERTS}"#);
    site.cman(1, &format!("alert set '{command}'")).map(drop)
}

/// Judges the time since `began`, in which alerts were collected.
pub(super) fn judge(site: &Site, began: Instant) -> Result<()> {
    let (now, wall) = (Instant::now(), Timestamp::now());
    let wall_time = |moment: Instant| wall - now.saturating_duration_since(moment);
    let periods = history(site, 1, wall_time(began))?;
    for server in site.servers() {
        let own = history(site, server, wall_time(began))?;
        ensure!(own == periods, "n1 and n{server} differ:\n{periods:?}\n{own:?}");
    }

    let mut wrong = Vec::new();
    let gaps = site.database.outages_since(began);
    for gap in &gaps {
        let (start, end, real) = (wall_time(gap.start), wall_time(gap.end), gap.end - gap.start);
        let overlapping = periods.iter().filter(|it| it.time.start < end && it.time.end > start);
        let recorded: Duration =
            overlapping.map(|it| it.time.end.duration_since(it.time.start).unsigned_abs()).sum();
        println!("the client waited {real:.1?} from {start:.0}; the history says {recorded:.1?}");
        let error_max = if recorded.is_zero() { TOLERANCE + ERROR_MAX } else { ERROR_MAX };
        if recorded.abs_diff(real) > error_max {
            wrong.push(format!("{real:.1?} from {start:.0} are recorded as {recorded:.1?}"));
        }
    }
    ensure!(wrong.is_empty(), "the history is wrong: {}", wrong.join("; "));
    judge_alerts(site, &periods)
}

/// Repetitions are summarised after a growing pause, so the last failures may still be waiting.
fn judge_alerts(site: &Site, periods: &[Period]) -> Result<()> {
    let mut alerts = Vec::new();
    for server in site.servers() {
        let text = site.machines().run(server, &format!("cat {ALERTS}"))?;
        alerts.extend(Deserializer::from_str(&text).into_iter::<Value>().flatten());
    }
    let reported = || alerts.iter().flat_map(|alert| alert["outages"].as_array()).flatten();
    let with_outages = alerts.iter().filter(|alert| alert["outages"].get(0).is_some());
    let last_sent = with_outages.filter_map(|alert| time(&alert["at"])).max();
    let failures: Vec<_> = periods.iter().filter(|period| period.is_failure).collect();
    for Period { time: outage, .. } in &failures {
        let is_it = |it: &&Value| time(&it["since"]) == Some(outage.start);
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
