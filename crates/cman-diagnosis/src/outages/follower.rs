//! When an outage of one service begins and ends (OU-01, OU-02).

use super::{
    Records,
    cause::{self, Cause},
    insert,
};
use crate::{Observations, milliseconds};
use cman_ipc::{
    outages::{OutageKind, ServiceOutage, Sight},
    services::{InterruptionEvent, ServiceState, ServiceStatus},
};
use cman_service::reports::Reports;
use cman_types::{Instant, NodeId, text::one_line};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A node whose service has crashed releases the lock first, and reports why a moment later.
const REASON_TIMEOUT: Duration = Duration::from_millis(500);
/// A move or restart that goes wrong within this time has been a failure from its beginning. After
/// a longer planned downtime, the failure is an outage of its own.
const FAILED_PLAN_MAX: Duration = Duration::from_secs(120);
/// Planned work makes a service look down for moments, as while its nodes boot.
const HINDERED_MIN: Duration = Duration::from_secs(10);
/// A record has to fit into an announcement.
const CAUSE_BYTES_MAX: usize = 240;

/// The circumstances of one look at the services.
pub(super) struct Moment<'a> {
    pub(super) seen: &'a Observations<'a>,
    /// Whether this node has been blind since the last look, and when that look was.
    pub(super) sight: Sight,
    pub(super) observed_at: u64,
    /// With [`Sight::AfterRestart`]: whether the earlier daemon was stopped in an orderly way.
    pub(super) was_shut_down: bool,
    /// Whether the failure of a node has cost this one its quorum since then.
    pub(super) was_quorum_lost_by_failure: bool,
}

impl Moment<'_> {
    pub(super) fn now(&self) -> u64 {
        self.seen.wall_ns(self.seen.at)
    }
}

/// A time in which a service works.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Run {
    node: u32,
    /// The fencing token of the grant. If it has changed, the service was stopped meanwhile.
    token: u64,
    /// The number of the outage that will end it.
    next_outage: u64,
}

/// What one node remembers of one service.
#[derive(Debug, Default)]
pub(super) struct Follower {
    run: Option<Run>,
    /// When the run was found to be over, while its node has not given a reason yet.
    unexplained_since: Option<Instant>,
    /// When the holder was found silent, while the members have not removed it yet.
    silent_since: Option<Instant>,
    /// The outage whose beginning this node saw, and that time. Wall clocks may differ, or be set.
    began: Option<(u64, Instant)>,
    /// The node that has last been seen starting the service.
    starter: Option<NodeId>,
    /// Since when something other than planned work has kept the service down.
    hindered_since: Option<Instant>,
}

impl Follower {
    pub(super) fn after(run: Run) -> Self {
        Self { run: Some(run), ..Self::default() }
    }

    pub(super) const fn run(&self) -> Option<Run> {
        self.run
    }

    pub(super) const fn is_pending(&self) -> bool {
        self.unexplained_since.is_some()
    }

    pub(super) fn update(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        records: &mut Records,
    ) -> Option<InterruptionEvent> {
        let holder = Reports::of(&service.name, moment.seen.locks).holder();
        // A silent holder may yet return, and then nothing has happened.
        if service.node.is_none() && holder.is_some() {
            self.silent_since.get_or_insert(moment.seen.at);
            return None;
        }
        if moment.was_quorum_lost_by_failure
            && open_record(records).is_some_and(|open| open.kind == OutageKind::Planned)
        {
            self.change_kind(moment, service, records, None, Cause::quorum_loss());
        }
        let working = holder.filter(|_| service.state == ServiceState::Running);
        let is_same = |run: &Run| {
            working.as_ref().is_some_and(|it| (it.node.get(), it.token) == (run.node, run.token))
        };
        let event = match self.run.filter(|run| !is_same(run)) {
            Some(run) => self.end_run(moment, service, run, records),
            None => {
                self.unexplained_since = None;
                None
            }
        };
        if self.is_pending() {
            return None;
        }
        self.silent_since = None;

        match working {
            Some(holder) => {
                self.close(moment, records, Some(holder.node));
                let next_outage = records.keys().next_back().map_or(1, |last| last + 1);
                self.run = Some(Run { node: holder.node.get(), token: holder.token, next_outage });
                self.starter = None;
                self.hindered_since = None;
            }
            None => self.follow_outage(moment, service, records),
        }
        event
    }

    /// Opens the record that ends a run, unless its cause may still become known.
    fn end_run(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        run: Run,
        records: &mut Records,
    ) -> Option<InterruptionEvent> {
        let (seen, node) = (moment.seen, NodeId::new(run.node)?);
        let noticed_at = self.unexplained_since.take().unwrap_or(seen.at);
        // These states cause no event of their own, which would overtake this one.
        let can_wait = matches!(service.state, ServiceState::Waiting | ServiceState::Starting);
        let cause = match cause::of_interruption(moment, service, node) {
            Some(cause) => cause,
            None if can_wait && seen.at.since(noticed_at) < REASON_TIMEOUT => {
                self.unexplained_since = Some(noticed_at);
                return None;
            }
            None => Cause::handed_over(),
        };
        self.run = None;

        let is_back = service.state == ServiceState::Running;
        let is_direct = moment.sight == Sight::Direct;
        let has_silent_witness =
            seen.status.view.iter().flat_map(|view| view.nodes()).any(|node| {
                let digest = seen.announced.get(&node).and_then(|it| it.outage_digest);
                node != seen.status.me.node && digest.is_none()
            });
        // A member of an older release may have moved the service in a second, without a record.
        if is_back && !is_direct && has_silent_witness {
            return None;
        }

        // The removal of a silent node may have waited for the vote of a quorum device.
        let silence =
            self.silent_since.map(|since| seen.at.since(since) + seen.status.timing.token);
        let unnoticed =
            (cause.unnoticed + seen.at.since(noticed_at)).max(silence.unwrap_or_default());
        let since = moment.now().saturating_sub(nanoseconds(unnoticed));
        let (is_planned, text) = (cause.kind != OutageKind::Failure, cause.text.clone());
        let is_event = cause.kind != OutageKind::Stopped
            && moment.sight != Sight::AfterRestart
            && (is_direct || !is_back);
        let record = ServiceOutage {
            since,
            ..new_record(moment, service, run.next_outage, Some(node), cause)
        };
        // Other nodes have seen the whole outage while this one was away.
        let is_outdated = records.keys().next_back().is_some_and(|last| *last > record.number);
        if !is_outdated {
            insert(records, record);
            self.began = is_direct.then(|| (run.next_outage, seen.at.before(unnoticed)));
        }
        let (service, unnoticed_ms) = (service.name.clone(), milliseconds(unnoticed));
        is_event.then_some(InterruptionEvent {
            service,
            node,
            unnoticed_ms,
            is_planned,
            cause: text,
        })
    }

    /// An outage keeps its first cause, unless an operator stops the service, or a plan goes wrong.
    fn follow_outage(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        records: &mut Records,
    ) {
        self.starter = self.starter.filter(|_| moment.sight == Sight::Direct);
        let of_starter =
            self.starter.and_then(|node| cause::of_failed_start(moment.seen, service, node));
        let failed_on = self.starter.take_if(|_| of_starter.is_some());
        if service.state == ServiceState::Starting {
            self.starter = service.node;
        }
        let (now, hindrance) = (moment.seen.at, cause::of_hindrance(service));
        self.hindered_since = hindrance.as_ref().map(|_| self.hindered_since.unwrap_or(now));
        let has_lasted = self.hindered_since.is_some_and(|since| now >= since + HINDERED_MIN);

        let cause = match service.state {
            ServiceState::Stopped => Some(Cause::stopped(service)),
            _ => of_starter.or(hindrance.filter(|_| has_lasted)),
        };
        if let Some(cause) = cause {
            self.change_kind(moment, service, records, failed_on, cause);
        }
    }

    /// Continues the open record with a cause of another kind.
    fn change_kind(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        records: &mut Records,
        failed_on: Option<NodeId>,
        cause: Cause,
    ) {
        let Some(open) = open_record(records).filter(|open| open.kind != cause.kind) else {
            return;
        };
        let is_recent =
            moment.observed_at.saturating_sub(open.since) < nanoseconds(FAILED_PLAN_MAX);
        if open.kind == OutageKind::Planned && is_recent {
            (open.kind, open.cause) = (cause.kind, shortened(&cause.text));
        } else {
            let number = open.number + 1;
            self.close(moment, records, None);
            insert(records, new_record(moment, service, number, failed_on, cause));
        }
    }

    fn close(&mut self, moment: &Moment<'_>, records: &mut Records, next_node: Option<NodeId>) {
        let Some(open) = open_record(records) else { return };
        if let Some((_, began_at)) = self.began.take().filter(|(number, _)| *number == open.number)
        {
            open.since = moment.seen.wall_ns(began_at);
        }
        open.until = Some(moment.now().max(open.since));
        open.next_node = next_node;
        open.sight = open.sight.min(moment.sight);
        // An alert that is configured later must not report the whole past.
        open.is_reported |= moment.seen.config.alert.is_none();
    }
}

fn open_record(records: &mut Records) -> Option<&mut ServiceOutage> {
    records.values_mut().next_back().filter(|last| last.until.is_none())
}

/// A record that begins now.
fn new_record(
    moment: &Moment<'_>,
    service: &ServiceStatus,
    number: u64,
    node: Option<NodeId>,
    cause: Cause,
) -> ServiceOutage {
    ServiceOutage {
        service: service.name.clone(),
        number,
        kind: cause.kind,
        since: moment.now(),
        until: None,
        node,
        node_name: node.map(|node| moment.seen.config.node_name(node)).unwrap_or_default(),
        next_node: None,
        cause: shortened(&cause.text),
        sight: moment.sight,
        is_reported: false,
    }
}

fn shortened(text: &str) -> String {
    let mut text = one_line(text);
    while text.len() > CAUSE_BYTES_MAX {
        text.pop();
    }
    text
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
