//! Turns a series of verdicts into few messages (AL-01, AL-03 to AL-06).

use super::planned::PlannedWork;
use cman_config::AlertConfig;
use cman_ipc::{
    outages::{OutageKind, ServiceOutage},
    problems::{Problem, ProblemCode, Severity},
};
use cman_types::{Instant, NodeId};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

/// One fault causes several problems, which should arrive in one message.
const COLLECT_TIME: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// A critical problem that lasts for so long is news, even if it has been reported before. An
/// outage is news as soon as it is due.
const LASTING: Duration = Duration::from_secs(2 * 60);
/// Long enough for the reboot of a server.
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
        // These name the holder. A service that fails on one node after the other has one outage.
        let follows_service =
            matches!(problem.code, ProblemCode::ServiceDown | ProblemCode::NoStandby);
        let node = problem.node.filter(|_| !follows_service);
        Self { code: problem.code.name(), node, service: problem.service.clone() }
    }
}

/// A problem that is present, or was within the last [`PAUSE_MAX`].
#[derive(Debug)]
struct Tracked {
    /// Its latest form.
    problem: Problem,
    since: Instant,
    /// `None` while planned work explains it.
    unexplained_since: Option<Instant>,
    ended_at: Option<Instant>,
    /// Its last beginnings that were neither planned nor reported.
    beginnings: VecDeque<Instant>,
    /// It has become due. It stays so if it ends before the message goes out.
    is_due: bool,
    /// The last message listed it as present.
    is_reported: bool,
    /// Some message has listed it, so a further change is a repetition.
    is_familiar: bool,
}

impl Tracked {
    fn new(now: Instant, problem: &Problem) -> Self {
        Self {
            problem: problem.clone(),
            since: now,
            unexplained_since: None,
            ended_at: Some(now),
            beginnings: VecDeque::new(),
            is_due: false,
            is_reported: false,
            is_familiar: false,
        }
    }

    fn on_present(&mut self, now: Instant, problem: &Problem, is_planned: bool, delay: Duration) {
        self.problem = problem.clone();
        // A problem that returns before its end was reported simply continues.
        if self.ended_at.take().is_some() && !self.is_reported {
            self.since = now;
            self.unexplained_since = None;
            // Short outages are reported from their records.
            let is_of_outage =
                matches!(problem.code, ProblemCode::ServiceDown | ProblemCode::ServiceChanging);
            if !is_planned && !is_of_outage {
                self.beginnings.push_front(now);
                self.beginnings.truncate(FLAP_COUNT);
            }
        }
        self.beginnings.retain(|began| now.since(*began) <= FLAP_WINDOW);
        self.unexplained_since = (!is_planned).then(|| self.unexplained_since.unwrap_or(now));

        let planned_delay = if self.is_critical() { delay } else { delay.max(PLANNED_DELAY) };
        // An overlap never ends by itself, and the data can be saved only while the service runs.
        let has_lasted = problem.code == ProblemCode::ServiceOverlap
            || now.since(self.since) >= planned_delay
            || self.unexplained_since.is_some_and(|since| now.since(since) >= delay);
        self.is_due |= !self.is_reported && (has_lasted || self.beginnings.len() == FLAP_COUNT);
        let is_outage = problem.code == ProblemCode::ServiceDown;
        if self.is_due && self.is_critical() && (is_outage || now.since(self.since) >= LASTING) {
            self.is_familiar = false;
        }
    }

    fn is_critical(&self) -> bool {
        self.problem.severity == Severity::Critical
    }

    /// Whether the operator knows of it, or will from the next message.
    const fn is_told(&self) -> bool {
        self.is_reported || self.is_due
    }

    fn is_end_due(&self, now: Instant, delay: Duration) -> bool {
        self.is_reported && self.ended_at.is_some_and(|end| now.since(end) >= delay)
    }

    /// How a message that goes out now lists it. A message describes the present, so it includes
    /// changes that would not have caused one yet.
    fn change(&self) -> Option<Change> {
        match self.ended_at {
            Some(_) if self.is_reported => Some(Change::Resolved),
            Some(_) => self.is_due.then_some(Change::Passed),
            None if self.is_reported => Some(Change::Open),
            None if self.problem.code == ProblemCode::ServiceChanging => {
                self.is_due.then_some(Change::New)
            }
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
    /// Its latest form.
    pub problem: Problem,
    /// For how long the sender has seen it.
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
    delay: Duration,
    repeat: Duration,
    problems: BTreeMap<Key, Tracked>,
    /// The outages that wait for a message.
    outages: Vec<ServiceOutage>,
    /// The latest message about an outage of each service, within [`PAUSE_MAX`].
    outage_sent_at: BTreeMap<String, Instant>,
    due_since: Option<Instant>,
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

    /// Takes the problems of the present verdict.
    pub fn on_verdict(&mut self, now: Instant, problems: &[Problem], work: &PlannedWork) {
        let mut present = BTreeMap::new();
        for problem in problems {
            present.entry(Key::of(problem)).or_insert(problem);
        }
        // A maintenance does not resolve what was broken before it.
        present.retain(|key, problem| {
            !work.silences(problem) || self.problems.get(key).is_some_and(|known| known.is_reported)
        });
        // A node without quorum sees few problems, which does not mean that the others are over.
        let is_blind = problems.iter().any(|problem| problem.code == ProblemCode::NoQuorum);
        for (key, tracked) in &mut self.problems {
            let service_has = |code| {
                problems
                    .iter()
                    .any(|problem| problem.code == code && problem.service == key.service)
            };
            // A service that has only begun to start is no longer "down", but is not back yet.
            let may_continue = (is_blind && tracked.is_reported)
                || (tracked.is_told() && service_has(ProblemCode::ServiceChanging));
            if tracked.is_reported && service_has(ProblemCode::ServiceDown) {
                // The other problems of a service come and go with each attempt to start it, so
                // none of them is resolved before the service is back (AL-03).
                tracked.ended_at = None;
            } else if !present.contains_key(key) && !may_continue {
                tracked.ended_at.get_or_insert(now);
            }
        }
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

    /// Takes the recorded outages. Each unplanned one is due as soon as it has ended.
    pub fn on_outages(&mut self, outages: &[ServiceOutage]) {
        let is_due = |outage: &&ServiceOutage| {
            outage.kind == OutageKind::Failure && outage.until.is_some() && !outage.is_reported
        };
        self.outages = outages.iter().filter(is_due).cloned().collect();
    }

    /// Another node is the sender, so this one owes no message. It remembers what is familiar, or
    /// else a node that keeps losing quorum would send a message each time.
    pub fn stand_by(&mut self, now: Instant) {
        for tracked in self.problems.values_mut() {
            tracked.is_reported = false;
        }
        self.clear_due();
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
        let pause = if self.unfamiliar().any(Tracked::is_critical) || needs_reminder {
            Duration::ZERO
        } else if self.has_news() {
            PAUSE_MIN
        } else {
            self.pause
        };
        let due_since = *self.due_since.get_or_insert(now);
        (now.since(due_since) >= COLLECT_TIME && has_waited(pause)).then(|| self.report(now))
    }

    /// The message of the last [`Self::poll`] was delivered. The caller marks its outages as
    /// reported.
    pub fn on_sent(&mut self, now: Instant) {
        if self.has_news() {
            self.pause = PAUSE_MIN;
        } else if self.has_changes(now) {
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        self.sent_at = Some(now);
        self.outage_sent_at.extend(self.outages.iter().map(|outage| (outage.service.clone(), now)));
        for tracked in self.problems.values_mut().filter(|tracked| tracked.change().is_some()) {
            tracked.is_reported = tracked.ended_at.is_none();
            tracked.is_familiar = true;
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
        let is_news = |ServiceOutage { service, .. }: &ServiceOutage| {
            let was_announced = |tracked: &Tracked| {
                let Problem { code, service: its_service, .. } = &tracked.problem;
                tracked.is_reported
                    && *code == ProblemCode::ServiceDown
                    && its_service.as_ref() == Some(service)
            };
            !self.outage_sent_at.contains_key(service) || self.problems.values().any(was_announced)
        };
        self.outages.iter().any(is_news) || self.unfamiliar().next().is_some()
    }

    fn unfamiliar(&self) -> impl Iterator<Item = &Tracked> {
        self.problems.values().filter(|tracked| tracked.is_due && !tracked.is_familiar)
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
