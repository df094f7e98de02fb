//! The history of a service: where it ran, and each outage with its length and its cause.
//!
//! A history is a sequence of [`Period`]s. It follows from the cluster's *records of outages*,
//! which are the same on all nodes. Only the run before the first outage has to be taken from this
//! node's events. Times are in nanoseconds since 1970.

#[cfg(test)]
mod tests;

use crate::time;
use cman_client::ipc::{
    ClusterState, Event,
    outages::{OutageKind, ServiceOutage},
    services::ServiceState,
};
use cman_types::Span;
use cman_verdict::words::name;
use core::time::Duration;
use serde::Serialize;

/// If a service fails for the same cause after running for less than this, the failure is a
/// repetition.
const REPETITION_GAP_MAX: Duration = Duration::from_secs(15 * 60);

/// The daemons look at the services this often, so they cannot measure a shorter outage.
const RESOLUTION: Duration = Duration::from_millis(10);

/// What a service was doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// It was working.
    Running,
    /// It was not working, because of a failure.
    Down,
    /// It was being moved or restarted on purpose.
    Planned,
    /// An operator had stopped it.
    Stopped,
    /// This node has no quorum, so it cannot tell.
    Unknown,
}

/// A time in which the condition of a service did not change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Period {
    /// What the service was doing.
    pub condition: Condition,
    /// The name of the node on which it was running, or on which it was interrupted.
    pub node: Option<String>,
    /// Why it was interrupted, as a clause.
    pub cause: Option<String>,
    /// The beginning.
    pub since: u64,
    /// The end; `None` for the present period.
    pub until: Option<u64>,
}

impl Period {
    /// `None` for the present period.
    #[must_use]
    pub fn length(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.until?.saturating_sub(self.since)))
    }

    /// Words for a line of a history, such as "down for 9.9 s: n1 stopped responding".
    #[must_use]
    pub fn describe(&self) -> String {
        let node = self.node.as_deref().unwrap_or_default();
        let mut text = match self.condition {
            Condition::Running if self.until.is_none() => format!("running on {node}"),
            Condition::Running => format!("ran on {node}"),
            Condition::Down => "down".to_owned(),
            Condition::Planned => "planned downtime".to_owned(),
            Condition::Stopped => "stopped by an operator".to_owned(),
            Condition::Unknown => "not recorded".to_owned(),
        };
        match self.length() {
            Some(length) if length < RESOLUTION => text.push_str(" for a moment"),
            Some(length) => text.push_str(&format!(" for {}", Span(length))),
            None => {}
        }
        text.extend(self.cause.as_ref().map(|cause| format!(": {cause}")));
        text
    }
}

/// A period as JSON.
#[derive(Debug, Serialize)]
pub struct PeriodJson {
    state: Condition,
    node: Option<String>,
    since: String,
    length_ms: Option<u128>,
    cause: Option<String>,
    text: String,
}

/// The last outage of a service that has ended on another node.
#[must_use]
pub fn last_failover<'a>(state: &'a ClusterState, service: &str) -> Option<&'a ServiceOutage> {
    state.outages.iter().rfind(|outage| outage.service == service && outage.failover().is_some())
}

/// The history of one service.
#[derive(Debug, Default)]
pub struct ServiceHistory {
    /// Oldest first. Each begins where the previous one ends.
    pub periods: Vec<Period>,
}

impl ServiceHistory {
    #[must_use]
    pub fn of(state: &ClusterState, service: &str) -> Self {
        let records: Vec<_> =
            state.outages.iter().filter(|outage| outage.service == service).collect();
        // The records keep the name of a node that has been replaced or removed.
        let name_of = |node| match records.iter().rfind(|outage| outage.node == Some(node)) {
            Some(outage) => outage.node_name.clone(),
            None => name(node, &state.nodes),
        };
        let mut history = Self::default();

        let first_outage_at = records.first().map_or(u64::MAX, |first| first.since);
        for message in state.events.iter().filter(|message| message.at < first_outage_at) {
            if let Event::Service(change) = &message.event
                && change.service == service
            {
                let condition = match change.state {
                    ServiceState::Running => Condition::Running,
                    ServiceState::Stopped => Condition::Stopped,
                    _ => Condition::Down,
                };
                let cause = if condition == Condition::Down { change.text.as_str() } else { "" };
                history.begin(message.at, condition, change.node.map(name_of), cause);
            }
        }

        for outage in &records {
            let (condition, node) = match outage.kind {
                OutageKind::Planned => (Condition::Planned, outage.node),
                OutageKind::Stopped => (Condition::Stopped, None),
                OutageKind::Failure => (Condition::Down, outage.node),
            };
            history.begin(outage.since, condition, node.map(name_of), &outage.cause);
            if let Some((until, node)) = outage.until.zip(outage.next_node) {
                history.begin(until, Condition::Running, Some(name_of(node)), "");
            }
        }

        // Without quorum, this node does not know whether the last run goes on.
        let is_running =
            history.periods.last().is_some_and(|last| last.condition == Condition::Running);
        if is_running && !state.status.quorum.quorate {
            history.begin(without_quorum_since(state), Condition::Unknown, None, "");
        }
        history
    }

    /// The periods, with repeated failures folded into the first one. Each period comes with the
    /// number of its repetitions. The short runs between the repetitions are left out.
    #[must_use]
    pub fn folded(&self) -> Vec<(&Period, usize)> {
        let mut folded: Vec<(&Period, usize)> = Vec::new();
        for period in &self.periods {
            match folded.as_mut_slice() {
                // The list ends with a failure and a short run, and `period` is the same failure
                // again.
                [.., (first, repetitions), (run, _)]
                    if period.condition == Condition::Down
                        && period.until.is_some()
                        && (first.condition, &first.cause) == (period.condition, &period.cause)
                        && run.condition == Condition::Running
                        && run.length().is_some_and(|length| length < REPETITION_GAP_MAX) =>
                {
                    *repetitions += 1;
                    folded.pop();
                }
                _ => folded.push((period, 0)),
            }
        }
        folded
    }

    /// Ends the last period and begins a new one, unless the condition and the node are unchanged.
    fn begin(&mut self, at: u64, condition: Condition, node: Option<String>, cause: &str) {
        let mut since = at;
        if let Some(last) = self.periods.last_mut() {
            if last.condition == condition && last.node == node {
                return;
            }
            // The clock may have been set back.
            since = since.max(last.since);
            last.until = Some(since);
        }
        let cause = if cause.is_empty() { None } else { Some(cman_types::text::one_line(cause)) };
        self.periods.push(Period { condition, node, cause, since, until: None });
    }

    #[must_use]
    pub fn json(&self) -> Vec<PeriodJson> {
        let json = |period: &Period| PeriodJson {
            state: period.condition,
            node: period.node.clone(),
            since: time::rfc3339_ms(period.since),
            length_ms: period.length().map(|length| length.as_millis()),
            cause: period.cause.clone(),
            text: period.describe(),
        };
        self.periods.iter().map(json).collect()
    }
}

/// When this node, which has no quorum now, last had it.
fn without_quorum_since(state: &ClusterState) -> u64 {
    let mut since = 0;
    for message in state.events.iter().rev() {
        match &message.event {
            Event::Quorum(quorum) if quorum.quorate => break,
            Event::Quorum(_) | Event::Shutdown(_) => since = message.at,
            _ => {}
        }
    }
    since
}
