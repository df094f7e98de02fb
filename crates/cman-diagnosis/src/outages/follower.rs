//! Follows one service, and opens and closes the records of its outages (OU-01, OU-02).
//!
//! A *run* is a period in which the service works on one node, the *holder* of its lock. When a run
//! ends, the follower opens a numbered record, and closes it when the next run begins. A record is
//! of one kind: a failure, a planned interruption such as a move, or a stop by the operator.
//!
//! A node cannot observe the services while it has no quorum, or its daemon is not running. It
//! infers such outages afterwards, and [`Sight`] says whether a record was observed or inferred.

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

/// How long the follower waits for a reason. A node whose service has crashed releases the lock
/// first, and reports why a moment later.
const REASON_TIMEOUT: Duration = Duration::from_millis(500);
/// If a planned move or restart goes wrong within this time, its whole record becomes a failure.
/// After a longer planned downtime, the failure gets a record of its own.
const FAILED_PLAN_MAX: Duration = Duration::from_secs(120);
/// A planned outage becomes a failure when the service has been unable to start for this long.
/// Shorter periods are normal, for example while its nodes boot.
const HINDERED_MIN: Duration = Duration::from_secs(10);
/// The text of a cause is cut to this length, because the nodes send each other their records in
/// messages of limited size.
const CAUSE_BYTES_MAX: usize = 240;

/// The circumstances of one update of all services.
pub(super) struct Moment<'a> {
    pub(super) seen: &'a Observations<'a>,
    /// Whether this node has observed the services without a gap since the previous update.
    pub(super) sight: Sight,
    /// The time of the previous update, in nanoseconds since 1970.
    pub(super) observed_at: u64,
    /// With [`Sight::AfterRestart`]: whether the earlier daemon was stopped in an orderly way.
    pub(super) was_shut_down: bool,
    /// Whether this node has lost quorum since the previous update, because another node failed.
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
    /// The fencing token, a number that is new each time the lock is granted. If it has changed,
    /// the service was stopped meanwhile.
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
    /// When the members began to remove the silent holder, while they have not finished.
    silent_since: Option<Instant>,
    /// The number of the outage whose beginning this node saw, and that moment on the monotonic
    /// clock. The length is measured with this clock, because the wall clock may be set meanwhile.
    began: Option<(u64, Instant)>,
    /// The node that has last been seen starting the service.
    starter: Option<NodeId>,
    /// Since when something other than planned work has kept the service down.
    hindered_since: Option<Instant>,
}

impl Follower {
    /// Continues after a restart of the daemon, which had last seen this run.
    pub(super) fn after(run: Run) -> Self {
        Self { run: Some(run), ..Self::default() }
    }

    pub(super) const fn run(&self) -> Option<Run> {
        self.run
    }

    /// Whether a run has ended, and the follower is still waiting for the reason.
    pub(super) const fn is_pending(&self) -> bool {
        self.unexplained_since.is_some()
    }

    /// Brings the records up to date with the state of the service. Returns an event for the
    /// history if the service has just been interrupted.
    pub(super) fn update(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        records: &mut Records,
    ) -> Option<InterruptionEvent> {
        let holder = Reports::of(&service.name, moment.seen.locks).holder();
        // If the lock has a holder but the status names no node, the holder has fallen silent. It
        // may yet return, and then nothing has happened.
        if service.node.is_none() && holder.is_some() {
            if holder.is_some_and(|holder| {
                moment.seen.status.patience.unresponsive.contains(holder.node)
            }) {
                self.silent_since.get_or_insert(moment.seen.at);
            }
            return None;
        }

        // A planned interruption has gone wrong if a failed node has cost the others their quorum.
        if moment.was_quorum_lost_by_failure
            && open_record(records).is_some_and(|open| open.kind == OutageKind::Planned)
        {
            self.change_kind(moment, service, records, None, Cause::quorum_loss());
        }

        let working = if service.state == ServiceState::Running { holder } else { None };
        let continues = |run: Run| {
            working
                .as_ref()
                .is_some_and(|holder| holder.node.get() == run.node && holder.token == run.token)
        };
        let event = match self.run {
            Some(run) if !continues(run) => self.end_run(moment, service, run, records),
            _ => {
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
        let seen = moment.seen;
        let node = NodeId::new(run.node)?;
        let noticed_at = self.unexplained_since.take().unwrap_or(seen.at);
        // The follower can wait for the reason only while the service is waiting or starting. Any
        // other state is logged as an event, which must not precede the interruption in the
        // history.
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
        // The outage began with the holder's silence. That is noticed after the token timeout, the
        // time for which a member may be silent. The holder may then have stayed a member for
        // longer, because its removal had to wait for the vote of a quorum device.
        let silence =
            self.silent_since.map(|since| seen.at.since(since) + seen.status.timing.token);
        let unnoticed =
            (cause.unnoticed + seen.at.since(noticed_at)).max(silence.unwrap_or_default());

        let event = InterruptionEvent {
            service: service.name.clone(),
            node,
            unnoticed_ms: milliseconds(unnoticed),
            is_planned: cause.kind != OutageKind::Failure,
            cause: cause.text.clone(),
        };
        // A stop by the operator is no interruption. An inferred outage gets an event only if it
        // was inferred after a loss of quorum, and is still going on.
        let needs_event = cause.kind != OutageKind::Stopped
            && moment.sight != Sight::AfterRestart
            && (is_direct || !is_back);

        let record = ServiceOutage {
            since: moment.now().saturating_sub(nanoseconds(unnoticed)),
            ..new_record(moment, service, run.next_outage, Some(node), cause)
        };
        // If there is a later record, other nodes have seen this outage while this node was away.
        let is_outdated = records.keys().next_back().is_some_and(|last| *last > record.number);
        if !is_outdated {
            insert(records, record);
            self.began = is_direct.then(|| (run.next_outage, seen.at.before(unnoticed)));
        }

        if needs_event { Some(event) } else { None }
    }

    /// Follows a service that is still not working. Its outage keeps its first cause, unless an
    /// operator stops the service, or a planned interruption turns into a failure.
    fn follow_outage(
        &mut self,
        moment: &Moment<'_>,
        service: &ServiceStatus,
        records: &mut Records,
    ) {
        // After a gap in the observations, this node does not know what became of the last start.
        if moment.sight != Sight::Direct {
            self.starter = None;
        }
        // `failed_start` and `hindrance` are the two ways in which a planned interruption becomes a
        // failure here. A failed start counts at once, and a hindrance only when it has lasted.
        let failed_start =
            self.starter.and_then(|node| cause::of_failed_start(moment.seen, service, node));
        let failed_on = if failed_start.is_some() { self.starter.take() } else { None };
        if service.state == ServiceState::Starting {
            self.starter = service.node;
        }

        let now = moment.seen.at;
        let hindrance = cause::of_hindrance(service);
        if hindrance.is_some() {
            self.hindered_since.get_or_insert(now);
        } else {
            self.hindered_since = None;
        }
        let has_lasted = self.hindered_since.is_some_and(|since| now >= since + HINDERED_MIN);

        let cause = if service.state == ServiceState::Stopped {
            Some(Cause::stopped(service))
        } else if has_lasted {
            failed_start.or(hindrance)
        } else {
            failed_start
        };
        if let Some(cause) = cause {
            self.change_kind(moment, service, records, failed_on, cause);
        }
    }

    /// If `cause` is of another kind than the open record, either corrects that record, or closes
    /// it and opens the next one. Only a planned interruption that has just begun is corrected.
    /// `failed_on` is the node on which a start has failed, if that is the cause.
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
            open.kind = cause.kind;
            open.cause = shortened(&cause.text);
        } else {
            let number = open.number + 1;
            self.close(moment, records, None);
            insert(records, new_record(moment, service, number, failed_on, cause));
        }
    }

    /// Ends the open record, if there is one. `next_node` is the node on which the service works
    /// again.
    fn close(&mut self, moment: &Moment<'_>, records: &mut Records, next_node: Option<NodeId>) {
        let Some(open) = open_record(records) else { return };
        // The beginning is computed anew from the monotonic clock, in case the wall clock was set.
        if let Some((_, began_at)) = self.began.take().filter(|(number, _)| *number == open.number)
        {
            open.since = moment.seen.wall_ns(began_at);
        }
        open.until = Some(moment.now().max(open.since));
        open.next_node = next_node;
        // The record is only as reliable as the less reliable of its two ends.
        open.sight = open.sight.min(moment.sight);
        // If no alert is configured, the outage counts as reported. Otherwise an alert that is
        // configured later would report all past outages.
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
