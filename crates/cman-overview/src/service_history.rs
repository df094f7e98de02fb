//! The history of a service: where it ran, and each outage with its length and its cause.
//!
//! A history is a sequence of [`Period`]s, and has two sources. First it is derived from the events
//! that members have logged. Then the cluster's *records of outages*, which are the same on all
//! nodes, replace the part that they cover. Stored events may be older than all records.
//! Times are in nanoseconds since 1970.

#[cfg(test)]
mod tests;

use crate::{Overview, history::Recorded, time};
use cman_client::ipc::{
    Event, EventMessage, NodeStatus,
    outages::{OutageKind, ServiceOutage},
    services::{InterruptionEvent, ServiceEvent, ServiceState, ServiceStatus},
};
use cman_types::{NodeId, Span, text::one_line};
use cman_verdict::words::name;
use core::{slice, time::Duration};
use serde::Serialize;
use std::collections::BTreeSet;

/// If a service fails for the same cause after running for less than this, the failure is a
/// repetition.
const REPETITION_GAP_MAX: Duration = Duration::from_secs(15 * 60);

const NS_PER_MS: u64 = 1_000_000;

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
    /// The nodes whose events are available were off, or had no quorum.
    Unknown,
}

/// A time in which the condition of a service did not change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Period {
    /// What the service was doing.
    pub condition: Condition,
    /// The node on which it was running, or on which it was interrupted.
    pub node: Option<NodeId>,
    /// The name of that node according to the records of outages, if they mention it.
    recorded_name: Option<String>,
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

    /// A node that was replaced or removed is not among `nodes` any more, but keeps its name.
    fn node_name(&self, nodes: &[NodeStatus]) -> Option<String> {
        self.recorded_name.clone().or_else(|| Some(name(self.node?, nodes)))
    }

    /// Words for a line of a history, such as "down for 9.9 s: n1 stopped responding".
    #[must_use]
    pub fn describe(&self, nodes: &[NodeStatus]) -> String {
        let node = self.node_name(nodes).unwrap_or_default();
        let mut text = match self.condition {
            Condition::Running if self.until.is_none() => format!("running on {node}"),
            Condition::Running => format!("ran on {node}"),
            Condition::Down => "down".to_owned(),
            Condition::Planned => "planned downtime".to_owned(),
            Condition::Stopped => "stopped by an operator".to_owned(),
            Condition::Unknown => "not recorded".to_owned(),
        };
        text.extend(self.length().map(|length| format!(" for {}", Span(length))));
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

/// A service came back on another node after a failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failover {
    /// The name of the service.
    pub service: String,
    /// The name of the node on which it failed.
    pub from: String,
    /// The name of the node that took over.
    pub to: String,
    /// When it was running again.
    pub at: u64,
    /// How long it was down.
    pub outage: Duration,
    /// What failed, as a clause.
    pub cause: String,
}

impl Failover {
    /// For example "db moved from n1 to n2 after 9.9 s".
    #[must_use]
    pub fn describe(&self) -> String {
        let Self { service, from, to, .. } = self;
        format!("{service} moved from {from} to {to} after {}", Span(self.outage))
    }
}

/// The history of one service.
#[derive(Debug)]
pub struct ServiceHistory {
    /// The name of the service.
    pub service: String,
    /// Oldest first. Each begins where the previous one ends.
    pub periods: Vec<Period>,
}

impl ServiceHistory {
    /// The histories of all services, as far as the node of the overview has recorded them.
    #[must_use]
    pub fn all(overview: &Overview) -> Vec<Self> {
        let recorders = slice::from_ref(&overview.status.node);
        let events = || overview.events.iter().map(|message| (recorders, message));
        let history = |service| Self::new(service, events()).with_outages(&overview.outages);
        overview.managed_services.iter().map(history).collect()
    }

    /// The history according to the merged events of several members, which fill each other's gaps.
    #[must_use]
    pub fn of_members(service: &ServiceStatus, events: &[Recorded]) -> Self {
        Self::new(service, events.iter().map(|event| (event.by.as_slice(), &event.message)))
    }

    /// Replaces the periods from the first recorded outage of this service on with periods that are
    /// derived from the records. `outages` may include those of other services.
    #[must_use]
    pub fn with_outages(mut self, outages: &[ServiceOutage]) -> Self {
        let records: Vec<_> =
            outages.iter().filter(|outage| outage.service == self.service).collect();
        let Some(first) = records.first() else { return self };

        // If this node has no quorum now, its records may be out of date. So the history must still
        // end with an unknown period, which is added again below.
        let unknown_since = self.periods.last().filter(|last| last.condition == Condition::Unknown);
        let unknown_since = unknown_since.map(|last| last.since);

        // The events describe the first outage too, with slightly different times. Drop that
        // version.
        self.periods.retain(|period| period.since < first.since);
        self.periods.pop_if(|last| last.condition != Condition::Running);
        for outage in &records {
            let condition = match outage.kind {
                OutageKind::Planned => Condition::Planned,
                OutageKind::Stopped => Condition::Stopped,
                OutageKind::Failure => Condition::Down,
            };
            let cause = Some(outage.cause.as_str()).filter(|cause| !cause.is_empty());
            let node = if condition == Condition::Stopped { None } else { outage.node };
            self.begin(outage.since, condition, node, cause);
            if let Some((until, node)) = outage.until.zip(outage.next_node) {
                self.begin(until, Condition::Running, Some(node), None);
            }
        }

        // The unknown period is added only after a run that began before it. Otherwise the records
        // are newer than the loss of quorum, or end with an outage.
        let last_run = self.periods.last().filter(|last| last.condition == Condition::Running);
        if let Some(since) = unknown_since
            && last_run.is_some_and(|run| run.since <= since)
        {
            self.begin(since, Condition::Unknown, None, None);
        }

        // The records also supply the names of nodes that are no longer configured.
        for period in self.periods.iter_mut().filter(|period| period.node.is_some()) {
            let record = records.iter().rfind(|outage| outage.node == period.node);
            period.recorded_name = record.map(|outage| outage.node_name.clone());
        }
        self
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

    /// Derives a history from events, each of which comes with the nodes that recorded it.
    fn new<'a>(
        service: &ServiceStatus,
        events: impl Iterator<Item = (&'a [NodeId], &'a EventMessage)>,
    ) -> Self {
        let mut history = Self { service: service.name.clone(), periods: Vec::new() };
        // The nodes that run with quorum, and so would record a change of the service. While there
        // is none, the condition of the service is unknown.
        let mut observers = BTreeSet::<NodeId>::new();
        for (recorders, EventMessage { at, event, .. }) in events {
            match event {
                Event::Service(change) if change.service == service.name => {
                    observers.extend(recorders);
                    history.on_change(*at, change);
                }
                Event::Interruption(interruption) if interruption.service == service.name => {
                    history.on_interruption(*at, interruption);
                }
                Event::Quorum(quorum) if quorum.quorate => observers.extend(recorders),
                Event::Quorum(_) | Event::Shutdown(_) => {
                    observers.retain(|node| !recorders.contains(node));
                    if observers.is_empty() && !history.periods.is_empty() {
                        history.begin(*at, Condition::Unknown, None, None);
                    }
                }
                _ => {}
            }
        }

        if !observers.is_empty() && service.state != ServiceState::Unknown {
            // If quorum has returned and no event of the service has followed, nothing has changed.
            history.close_gap();
        }
        history
    }

    fn on_change(&mut self, at: u64, event: &ServiceEvent) {
        match event.state {
            ServiceState::Running => self.begin(at, Condition::Running, event.node, None),
            ServiceState::Stopped => self.begin(at, Condition::Stopped, None, None),
            // In every other state, the service is not working. An outage that has already begun
            // keeps its first cause, whatever delays its end.
            _ if self.condition() == Condition::Down => {}
            _ => self.begin(at, Condition::Down, event.previous, Some(&event.text)),
        }
    }

    fn on_interruption(&mut self, at: u64, event: &InterruptionEvent) {
        // The event says when the service really failed, so it covers a time without quorum too.
        self.close_gap();
        let was_running =
            |last: &Period| last.condition == Condition::Running && last.node == Some(event.node);
        // If the history no longer has the service running on that node, another member has
        // recorded this interruption already.
        if self.periods.last().is_none_or(was_running) {
            let since = at.saturating_sub(event.unnoticed_ms.saturating_mul(NS_PER_MS));
            let condition = if event.is_planned { Condition::Planned } else { Condition::Down };
            self.begin(since, condition, Some(event.node), Some(&event.cause));
        }
    }

    /// Ends the last period and begins a new one, unless the condition and the node are unchanged.
    fn begin(&mut self, at: u64, condition: Condition, node: Option<NodeId>, cause: Option<&str>) {
        let mut since = at;
        if let Some(last) = self.periods.last_mut() {
            if (last.condition, last.node) == (condition, node) {
                return;
            }
            // The clock may have been set back.
            since = since.max(last.since);
            last.until = Some(since);
        }
        let cause = cause.map(one_line);
        self.periods.push(Period {
            condition,
            node,
            recorded_name: None,
            cause,
            since,
            until: None,
        });
    }

    /// If the present condition is unknown, lets the period before it continue instead.
    fn close_gap(&mut self) {
        self.periods.pop_if(|last| last.condition == Condition::Unknown);
        if let Some(last) = self.periods.last_mut() {
            last.until = None;
        }
    }

    /// The present condition.
    #[must_use]
    pub fn condition(&self) -> Condition {
        self.periods.last().map_or(Condition::Unknown, |last| last.condition)
    }

    /// The outages that ended on another node, oldest first.
    pub fn failovers(&self, nodes: &[NodeStatus]) -> impl Iterator<Item = Failover> {
        self.periods.iter().zip(self.periods.iter().skip(1)).filter_map(|(outage, next)| {
            let has_recovered =
                outage.condition == Condition::Down && next.condition == Condition::Running;
            if !has_recovered || outage.node == next.node {
                return None;
            }
            Some(Failover {
                service: self.service.clone(),
                from: outage.node_name(nodes)?,
                to: next.node_name(nodes)?,
                at: next.since,
                outage: outage.length().unwrap_or_default(),
                cause: outage.cause.clone().unwrap_or_default(),
            })
        })
    }

    /// The periods with the names of their nodes.
    #[must_use]
    pub fn json(&self, nodes: &[NodeStatus]) -> Vec<PeriodJson> {
        let json = |period: &Period| PeriodJson {
            state: period.condition,
            node: period.node_name(nodes),
            since: time::rfc3339_ms(period.since),
            length_ms: period.length().map(|length| length.as_millis()),
            cause: period.cause.clone(),
            text: period.describe(nodes),
        };
        self.periods.iter().map(json).collect()
    }
}
