//! Turns the problems of a cluster into few alert messages (AL-01, AL-03 to AL-06).
//!
//! Every few seconds, the caller passes in the current problems and the recorded outages of
//! services, and then asks with [`Schedule::poll`] whether a message should be sent.
//!
//! A problem becomes *due*, which means that it justifies a message, when it has lasted for the
//! configured `delay`, or keeps coming back. The delay is longer if the operator's planned work
//! explains the problem. The end of a reported problem becomes due too.
//!
//! Messages are rate-limited, depending on what is due:
//!
//! - An overlap, in which a service has run on two nodes, is sent at once.
//! - A new critical problem is sent without a pause.
//! - Other *news* waits until a minute after the last message.
//! - A *repetition* only concerns problems or services that were reported within the last hour.
//!   Each one doubles the pause before the next, so that a flapping link cannot flood the operator.

use super::planned::PlannedWork;
use cman_config::AlertConfig;
use cman_ipc::{
    outages::{OutageKind, ServiceOutage},
    problems::{Problem, ProblemCode, Severity},
};
use cman_types::{Instant, NodeId};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

/// How long a message waits for further problems. One fault causes several, which should arrive
/// together.
const COLLECT_TIME: Duration = Duration::from_secs(10);
/// The limits of the pause between two messages.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// A critical problem that lasts for this long is news, even if it has been reported before. A
/// service that is down is news as soon as it is due.
const CRITICAL_IS_NEWS_AFTER: Duration = Duration::from_secs(2 * 60);
/// The delay for a problem that planned work explains. It is long enough to reboot a server.
const PLANNED_DELAY: Duration = Duration::from_secs(15 * 60);
/// A problem that begins this often within [`FLAP_WINDOW`] is reported, however short it is.
const FLAP_COUNT: usize = 3;
const FLAP_WINDOW: Duration = Duration::from_secs(10 * 60);

/// Identifies a problem. Its text does not, because it may contain a countdown.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Key {
    code: &'static str,
    node: Option<NodeId>,
    service: Option<String>,
}

impl Key {
    fn of(problem: &Problem) -> Self {
        // These problems name the node that has the service, but continue when it moves. A service
        // that fails on one node after the other has a single outage.
        let follows_service =
            matches!(problem.code, ProblemCode::ServiceDown | ProblemCode::NoStandby);
        let node = if follows_service { None } else { problem.node };
        Self { code: problem.code.name(), node, service: problem.service.clone() }
    }
}

/// A problem that is present, or was within the last [`PAUSE_MAX`].
#[derive(Debug)]
struct Tracked {
    /// The problem as it was last seen.
    problem: Problem,
    /// When its latest occurrence began.
    since: Instant,
    /// Since when no planned work has explained the problem; `None` while some does.
    unexplained_since: Option<Instant>,
    /// `None` while the problem is present.
    ended_at: Option<Instant>,
    /// When the problem has recently begun, not counting planned or reported occurrences.
    beginnings: VecDeque<Instant>,
    /// Whether the problem is due. It stays due even if it ends before the message goes out.
    is_due: bool,
    /// Whether the last message listed the problem as present.
    is_reported: bool,
    /// Whether any message has listed the problem, so that a further change is not news.
    is_repetition: bool,
}

impl Tracked {
    /// The problem starts out as ended, so that [`Self::on_present`] records its first beginning.
    fn new(now: Instant, problem: &Problem) -> Self {
        Self {
            problem: problem.clone(),
            since: now,
            unexplained_since: None,
            ended_at: Some(now),
            beginnings: VecDeque::new(),
            is_due: false,
            is_reported: false,
            is_repetition: false,
        }
    }

    /// Records that the problem is present, and decides whether it is due.
    fn on_present(&mut self, now: Instant, problem: &Problem, is_planned: bool, delay: Duration) {
        self.problem = problem.clone();

        // A reported problem that returns before its end was reported simply continues.
        let had_ended = self.ended_at.take().is_some();
        if had_ended && !self.is_reported {
            self.on_beginning(now, is_planned);
        }
        self.beginnings.retain(|began| now.since(*began) <= FLAP_WINDOW);
        self.unexplained_since =
            if is_planned { None } else { self.unexplained_since.or(Some(now)) };

        let is_flapping = self.beginnings.len() == FLAP_COUNT;
        if !self.is_reported && (self.has_outlasted_delay(now, delay) || is_flapping) {
            self.is_due = true;
        }

        // A serious problem must not wait for the long pause between repetitions.
        let is_outage = problem.code == ProblemCode::ServiceDown;
        let is_lasting = now.since(self.since) >= CRITICAL_IS_NEWS_AFTER;
        if self.is_due && self.is_critical() && (is_outage || is_lasting) {
            self.is_repetition = false;
        }
    }

    fn on_beginning(&mut self, now: Instant, is_planned: bool) {
        self.since = now;
        self.unexplained_since = None;

        // Short outages of a service do not count as flapping, because each of them has a record
        // from which it is reported anyway.
        let is_of_outage =
            matches!(self.problem.code, ProblemCode::ServiceDown | ProblemCode::ServiceChanging);
        if !is_planned && !is_of_outage {
            self.beginnings.push_front(now);
            self.beginnings.truncate(FLAP_COUNT);
        }
    }

    fn has_outlasted_delay(&self, now: Instant, delay: Duration) -> bool {
        // A service that has run on two nodes at once is reported without delay. That problem never
        // ends by itself, and the data can be saved only while the service is still running. After
        // a failed fencing, services are down until the operator acts. A lost run of a job is
        // over when it is noticed, so there is nothing to wait for.
        use ProblemCode::{FencingFailed, JobLost, ServiceOverlap};
        if matches!(self.problem.code, ServiceOverlap | FencingFailed | JobLost) {
            return true;
        }
        // Planned work lengthens the delay of a warning, but not that of a critical problem. The
        // normal delay applies from the moment at which the work stops explaining the problem.
        let planned_delay = if self.is_critical() { delay } else { delay.max(PLANNED_DELAY) };
        now.since(self.since) >= planned_delay
            || self.unexplained_since.is_some_and(|since| now.since(since) >= delay)
    }

    fn is_critical(&self) -> bool {
        self.problem.severity == Severity::Critical
    }

    const fn is_reported_or_due(&self) -> bool {
        self.is_reported || self.is_due
    }

    fn is_end_due(&self, now: Instant, delay: Duration) -> bool {
        self.is_reported && self.ended_at.is_some_and(|end| now.since(end) >= delay)
    }

    /// How a message that goes out now would list the problem; `None` if it would not. A message
    /// describes the present, so it also includes changes that are not due yet. The exception is a
    /// service that is starting or stopping, which is listed only when that is due.
    fn change(&self) -> Option<Change> {
        match self.ended_at {
            Some(_) if self.is_reported => Some(Change::Resolved),
            Some(_) => self.is_due.then_some(Change::Passed),
            None if self.is_reported => Some(Change::Open),
            None if self.problem.code == ProblemCode::ServiceChanging => {
                self.is_due.then_some(Change::New)
            }
            // A problem that planned work explains is left out until it is due.
            None => (self.is_due || self.unexplained_since.is_some()).then_some(Change::New),
        }
    }
}

/// What has happened to a problem since the last message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Change {
    /// It has begun.
    New,
    /// It is still present.
    Open,
    /// A message has announced it, and it has ended.
    Resolved,
    /// It has come and gone since the last message.
    Passed,
}

/// A problem in a message.
#[derive(Clone, Debug)]
pub struct Entry {
    /// What has happened to it.
    pub change: Change,
    /// The problem as it was last seen.
    pub problem: Problem,
    /// For how long the sending node has seen it.
    pub lasted: Duration,
}

/// The content of one message.
#[derive(Debug)]
pub struct Report {
    /// Sorted by their change, and then by urgency.
    pub problems: Vec<Entry>,
    /// The unplanned outages that have ended, by service, and then oldest first.
    pub outages: Vec<ServiceOutage>,
}

/// What one node has seen and reported.
#[derive(Debug)]
pub struct Schedule {
    /// How long a problem must last, or be gone, before that is due.
    delay: Duration,
    /// The time between reminders of problems that are still open.
    repeat: Duration,
    problems: BTreeMap<Key, Tracked>,
    /// The outages that wait for a message.
    outages: Vec<ServiceOutage>,
    /// The latest message about an outage of each service, within [`PAUSE_MAX`].
    outage_sent_at: BTreeMap<String, Instant>,
    /// Since when something has been due. [`COLLECT_TIME`] counts from here.
    due_since: Option<Instant>,
    /// When the last message was delivered.
    sent_at: Option<Instant>,
    /// The time between messages that only contain repetitions.
    pause: Duration,
}

impl Schedule {
    /// A schedule that has reported nothing.
    #[must_use]
    pub const fn new(config: &AlertConfig) -> Self {
        Self {
            delay: config.delay,
            repeat: config.repeat,
            problems: BTreeMap::new(),
            outages: Vec::new(),
            outage_sent_at: BTreeMap::new(),
            due_since: None,
            sent_at: None,
            pause: PAUSE_MIN,
        }
    }

    /// Takes the problems that the cluster has at present.
    pub fn on_verdict(&mut self, now: Instant, problems: &[Problem], work: &PlannedWork) {
        let mut present = BTreeMap::new();
        for problem in problems {
            present.entry(Key::of(problem)).or_insert(problem);
        }
        // A maintenance hides problems, except for those that were already reported. They would
        // otherwise seem to be resolved.
        present.retain(|key, problem| {
            !work.silences(problem) || self.problems.get(key).is_some_and(|known| known.is_reported)
        });

        self.record_ends(now, problems, &present);
        for (key, problem) in present {
            let tracked = self.problems.entry(key).or_insert_with(|| Tracked::new(now, problem));
            tracked.on_present(now, problem, work.explains(problem), self.delay);
        }

        self.outage_sent_at.retain(|_, at| now.since(*at) < PAUSE_MAX);
        self.problems.retain(|_, tracked| {
            let is_recent = tracked.ended_at.is_none_or(|end| now.since(end) < PAUSE_MAX);
            is_recent || tracked.change().is_some()
        });
    }

    /// Marks the tracked problems that are not `present` as ended, unless they may only be hidden.
    fn record_ends(
        &mut self,
        now: Instant,
        problems: &[Problem],
        present: &BTreeMap<Key, &Problem>,
    ) {
        // A node without quorum sees few problems, which does not mean that the others are over.
        let lacks_quorum = problems.iter().any(|problem| problem.code == ProblemCode::NoQuorum);

        for (key, tracked) in &mut self.problems {
            let service_has = |code| {
                problems
                    .iter()
                    .any(|problem| problem.code == code && problem.service == key.service)
            };
            // Two situations can hide a problem: the lack of quorum, and a start of its service. A
            // starting service is no longer "down", but is not back yet.
            let may_continue = (lacks_quorum && tracked.is_reported)
                || (tracked.is_reported_or_due() && service_has(ProblemCode::ServiceChanging));

            if tracked.is_reported && service_has(ProblemCode::ServiceDown) {
                // The other problems of a service come and go with each attempt to start it, so
                // none of them is resolved before the service is back (AL-03).
                tracked.ended_at = None;
            } else if !present.contains_key(key) && !may_continue {
                tracked.ended_at.get_or_insert(now);
            }
        }
    }

    /// Takes the recorded outages. Each unplanned one is due as soon as it has ended.
    pub fn on_outages(&mut self, outages: &[ServiceOutage]) {
        let is_due = |outage: &&ServiceOutage| {
            outage.kind == OutageKind::Failure && outage.until.is_some() && !outage.is_reported
        };
        self.outages = outages.iter().filter(is_due).cloned().collect();
    }

    /// Called while another node sends the alerts, so that this one owes no message. It still
    /// remembers what would be a repetition. A node without quorum sends its own alerts, so a node
    /// that keeps losing quorum would otherwise send a message each time.
    pub fn stand_by(&mut self, now: Instant) {
        for tracked in self.problems.values_mut() {
            tracked.is_reported = false;
        }
        self.clear_due();
        // With an empty list, all problems count as ended, and are forgotten after an hour.
        self.on_verdict(now, &[], &PlannedWork::default());
    }

    /// The message to send now, if any. It is returned again until [`Self::on_sent`] is called.
    pub fn poll(&mut self, now: Instant) -> Option<Report> {
        let has_waited = |time| self.sent_at.is_none_or(|sent| now.since(sent) >= time);
        let needs_reminder =
            has_waited(self.repeat) && self.problems.values().any(|tracked| tracked.is_reported);
        if !self.has_changes(now) && !needs_reminder {
            self.due_since = None;
            return None;
        }

        // The data of an overlap can be saved only if somebody acts soon.
        let is_overlap = |tracked: &Tracked| tracked.problem.code == ProblemCode::ServiceOverlap;
        if self.problems.values().any(|tracked| tracked.is_due && is_overlap(tracked)) {
            return Some(self.report(now));
        }

        let pause = if self.new_problems().any(Tracked::is_critical) || needs_reminder {
            Duration::ZERO
        } else if self.has_news() {
            PAUSE_MIN
        } else {
            self.pause
        };
        let due_since = *self.due_since.get_or_insert(now);
        (now.since(due_since) >= COLLECT_TIME && has_waited(pause)).then(|| self.report(now))
    }

    /// Records that the message of the last [`Self::poll`] was delivered. The caller has to mark
    /// the outages in it as reported.
    pub fn on_sent(&mut self, now: Instant) {
        // News resets the pause, a repetition doubles it, and a mere reminder leaves it as it is.
        if self.has_news() {
            self.pause = PAUSE_MIN;
        } else if self.has_changes(now) {
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }

        self.sent_at = Some(now);
        self.outage_sent_at.extend(self.outages.iter().map(|outage| (outage.service.clone(), now)));
        for tracked in self.problems.values_mut().filter(|tracked| tracked.change().is_some()) {
            tracked.is_reported = tracked.ended_at.is_none();
            tracked.is_repetition = true;
            tracked.beginnings.clear();
        }
        self.clear_due();
    }

    fn clear_due(&mut self) {
        for tracked in self.problems.values_mut() {
            tracked.is_due = false;
        }
        self.outages.clear();
        self.due_since = None;
    }

    fn has_changes(&self, now: Instant) -> bool {
        let has_changed = |tracked: &Tracked| tracked.is_due || tracked.is_end_due(now, self.delay);
        !self.outages.is_empty() || self.problems.values().any(has_changed)
    }

    /// Whether something is due that is not a repetition.
    fn has_news(&self) -> bool {
        self.outages.iter().any(|outage| self.is_outage_news(&outage.service))
            || self.new_problems().next().is_some()
    }

    /// The end of an outage is news if it is the first recent one of its service, or if the
    /// operator has been told that the service is down.
    fn is_outage_news(&self, service: &str) -> bool {
        let was_reported_down = self.problems.values().any(|tracked| {
            tracked.is_reported
                && tracked.problem.code == ProblemCode::ServiceDown
                && tracked.problem.service.as_deref() == Some(service)
        });
        !self.outage_sent_at.contains_key(service) || was_reported_down
    }

    /// The problems that are due, and are not repetitions.
    fn new_problems(&self) -> impl Iterator<Item = &Tracked> {
        self.problems.values().filter(|tracked| tracked.is_due && !tracked.is_repetition)
    }

    fn report(&self, now: Instant) -> Report {
        let entry = |tracked: &Tracked| {
            let lasted = tracked.ended_at.unwrap_or(now).since(tracked.since);
            Some(Entry { change: tracked.change()?, problem: tracked.problem.clone(), lasted })
        };
        let mut problems: Vec<_> = self.problems.values().filter_map(entry).collect();
        problems.sort_by_key(|entry| (entry.change, entry.problem.severity != Severity::Critical));
        Report { problems, outages: self.outages.clone() }
    }
}
