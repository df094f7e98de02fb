//! Tracks the health of the witness on this node, and explains its problems to the operator.
//!
//! The witness is a log of numbered records in a *store* (a bucket, a shared directory or a shared
//! disk). Its last record names the nodes that have the deciding vote. The [`Voter`] reads and
//! writes that log, and its [`Standing`] says whether this node has the vote, or why not. This file
//! combines the standing with recent errors, response times, test writes (*probes*) and pings. The
//! result is a [`Report`], which is published to all nodes.
//!
//! Three special cases also travel in the report:
//!
//! - A vote is *sole* if the last record names only this node. It then stays valid without the
//!   store.
//! - Only a node that the last record names may write the next one. If that node has lost the
//!   store, another member *offers* to write for it, and the named node *consents* (W-18).
//! - A node that was paused may learn from the log that the others have counted it as fenced
//!   (W-22).

use crate::{log, network::Finding, probe::Probes};
use cman_config::{StoreKind, WitnessConfig};
use cman_types::{Instant, NodeId, NodeSet};
use cman_witness_log::{
    Problem, ProblemKind, Record, Report, Standing, Voter,
    trial::{delay_of_disk, leaves_no_gap},
};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The reported delay is the median response time of this many recent requests.
const DELAYS_MAX: usize = 15;
/// Each report is a message to all nodes, so a new delay alone is reported only this often.
const DELAY_INTERVAL: Duration = Duration::from_secs(30);

/// Unanswered pings become an alarm after this time.
const PING_ALARM_DELAY: Duration = Duration::from_secs(5);

pub(crate) type Names = BTreeMap<NodeId, String>;

/// Recent observations of the store and the network, and the last report that was made of them.
pub(crate) struct Health {
    url: String,
    is_disk: bool,
    /// The `poll` setting of the witness, from which its timeouts are derived.
    poll: Duration,
    /// The response times of recent requests, newest first.
    delays: VecDeque<Duration>,
    /// The last error, and how many requests have succeeded since. It is forgotten after more than
    /// [`DELAYS_MAX`] successes.
    error: Option<(Problem, usize)>,
    pub(crate) probes: Probes,
    /// Whether this node uses other access keys for the bucket than those of the configuration.
    pub(crate) has_local_keys: bool,
    /// Since when this node has been waiting for the vote: when it last had the vote or yielded it
    /// on purpose, or else when the present settings took effect.
    voted_at: Instant,
    /// What is wrong with the ping, and since when.
    ping_problem: Option<(String, Instant)>,
    /// Whether this node is delaying its write so that the other side of a tie can win.
    is_yielding: bool,
    reported: Report,
    reported_at: Option<Instant>,
}

impl Health {
    pub(crate) fn new(now: Instant, witness: &WitnessConfig) -> Self {
        Self {
            url: witness.location.to_string(),
            is_disk: witness.location.kind == StoreKind::Disk,
            poll: witness.poll,
            delays: VecDeque::new(),
            error: None,
            probes: Probes::default(),
            has_local_keys: false,
            voted_at: now,
            ping_problem: None,
            is_yielding: false,
            reported: Report { id: witness.id.clone(), ..Report::default() },
            reported_at: None,
        }
    }

    /// Records the response time of a request to the store, or its error.
    pub(crate) fn on_answer(&mut self, answer: Result<Duration, &Problem>) {
        match answer {
            Ok(took) => {
                self.delays.push_front(took);
                self.delays.truncate(DELAYS_MAX);
                if let Some((_, successes)) = &mut self.error {
                    *successes += 1;
                    if *successes > DELAYS_MAX {
                        self.error = None;
                    }
                }
            }
            Err(error) => self.error = Some((error.clone(), 0)),
        }
    }

    /// Forgets earlier errors and probes, because the keys or timeouts of the witness have changed.
    pub(crate) fn on_new_settings(&mut self, now: Instant, witness: &WitnessConfig) {
        self.poll = witness.poll;
        self.error = None;
        self.probes = Probes::default();
        self.voted_at = now;
    }

    pub(crate) fn on_network(&mut self, now: Instant, finding: Finding) {
        let since = self.ping_problem.as_ref().map_or(now, |(_, since)| *since);
        self.ping_problem = finding.ping_problem.map(|text| (text, since));
    }

    /// The number of the record after which this node offers to write for a named member (W-18).
    /// The offer is held back for one poll period, so that the member can first write by itself.
    pub(crate) fn due_offer(&self, now: Instant, voter: &Voter) -> Option<u64> {
        let offer = voter.offer(now)?;
        (now >= self.voted_at + self.poll).then_some(offer)
    }

    fn delay(&self) -> Option<Duration> {
        median(self.delays.iter().copied().collect())
    }

    /// Tells the operator what is wrong and what to do. Returns `None` if there is no problem.
    pub(crate) fn explain(
        &self,
        now: Instant,
        standing: &Standing,
        names: &Names,
    ) -> Option<Problem> {
        let url = &self.url;
        Some(match standing {
            // The store has not recently confirmed where the log ends.
            Standing::Unconfirmed => {
                self.failure(ProblemKind::Unreachable, "does not answer in time")
            }
            // This node is still trying to write a record for its members.
            Standing::Writes => self.failure(ProblemKind::NoWrites, "does not accept writes"),
            Standing::Lost(number) => {
                let lost = match self.is_disk {
                    true => "the log: it is another disk, or was overwritten or restored".into(),
                    false => Record::name(*number),
                };
                ProblemKind::Lost.with(format!(
                    "{url} has lost {lost}; if it does not return, run `cman witness remove` and \
                     `cman witness add` while all nodes run. If a node is dead, first replace it \
                     with `cman node replace --force`"
                ))
            }
            Standing::Closed => ProblemKind::Closed.with(format!(
                "{url} was removed as the witness, so this configuration is outdated; let this \
                 node join the others, or run `cman witness remove` while all nodes run"
            )),
            Standing::TooFew => {
                ProblemKind::TooFew.with("these members are not a majority, even with its vote")
            }
            Standing::Behind(members) => ProblemKind::Behind.with(format!(
                "the cluster went on with {}, so this node may be out of date, and is waiting \
                 for the others",
                list_names(members, names)
            )),
            Standing::Defers(time) => ProblemKind::Behind.with(format!(
                "this node has started alone while long timeouts apply, so it lets the other \
                 nodes take the vote first for {} s",
                time.as_secs()
            )),
            // These are deliberate waits that end by themselves.
            Standing::Waits | Standing::Yields(_) => return None,
            // The node has the vote. A risk to the next takeover outranks failing pings.
            Standing::Votes => match self.risk(now) {
                Some(risk) => risk.kind.with(format!("{url} {risk}")),
                None => {
                    let (text, since) = self.ping_problem.as_ref()?;
                    (now >= *since + PING_ALARM_DELAY).then(|| ProblemKind::NoPing.with(text))?
                }
            },
        })
    }

    /// Explains why requests are failing. `kind` and `symptom` describe the failure in general, and
    /// are replaced if the last error shows a more specific cause.
    fn failure(&self, kind: ProblemKind, symptom: &str) -> Problem {
        let url = &self.url;
        let Some((error, _)) = &self.error else { return kind.with(format!("{url} {symptom}")) };
        let symptom = match error.kind {
            ProblemKind::Denied => "refuses the keys",
            ProblemKind::Untrusted => "is not trusted",
            ProblemKind::Unusable if !self.is_disk => "has wrong settings",
            ProblemKind::Unusable | ProblemKind::Lost | ProblemKind::NotExclusive => {
                return error.kind.with(format!("{url} cannot be used: {error}"));
            }
            _ => return kind.with(format!("{url} {symptom}: {error}")),
        };
        error.kind.with(format!("{url} {symptom}: {error}; see `cman help witness keys`"))
    }

    /// A problem that threatens the next takeover, although this node has the vote now. The caller
    /// puts the URL of the store in front of its text.
    fn risk(&self, now: Instant) -> Option<Problem> {
        // A takeover needs more accesses on a disk than on other stores, so its delay is scaled up.
        // The store is slow if the old vote could expire before the takeover is complete.
        let delay = self.delay().map(|read| if self.is_disk { delay_of_disk(read) } else { read });
        let is_slow = delay.is_some_and(|delay| !leaves_no_gap(self.poll, delay));
        let slow = "is slow, so a takeover may interrupt quorum; repeat `cman witness add` to \
                    choose longer times";
        let local = "has new keys that are not in the configuration yet; run `cman witness keys` \
                     on that node";
        self.probes
            .problem(now, self.poll)
            .or_else(|| self.has_local_keys.then(|| ProblemKind::LocalKeys.with(local)))
            .or_else(|| is_slow.then(|| ProblemKind::Slow.with(slow)))
    }

    /// Returns a new report if something has changed, or if the reported delay is due for an
    /// update. Changes also go to the log.
    pub(crate) fn new_report(
        &mut self,
        now: Instant,
        voter: &Voter,
        names: &Names,
    ) -> Option<Report> {
        let standing = voter.standing(now);
        let is_yielding = matches!(standing, Standing::Yields(_));
        if is_yielding && !self.is_yielding {
            log("this node has lost its carrier or gets no answer to its pings, so it lets the \
                 other side take the vote first");
        }
        self.is_yielding = is_yielding;
        if standing == Standing::Votes || is_yielding {
            self.voted_at = now;
        }

        let mut report = self.updated_report(now, voter, &standing, names);
        let is_recent = self.reported_at.is_some_and(|at| now < at + DELAY_INTERVAL);
        if report == self.reported && is_recent {
            return None;
        }

        log_changes(&self.reported, &report, names);
        report.delay = self.delay();
        self.reported = report.clone();
        self.reported_at = Some(now);
        Some(report)
    }

    /// A copy of the last report, with everything but the delay brought up to date.
    fn updated_report(
        &self,
        now: Instant,
        voter: &Voter,
        standing: &Standing,
        names: &Names,
    ) -> Report {
        let mut report = self.reported.clone();

        // Each change of the members passes through standings that are problems only if they last
        // for a poll period. Having the vote and a lost record are not such passing states.
        let has_lasted = now >= self.voted_at + self.poll;
        if has_lasted || matches!(standing, Standing::Votes | Standing::Lost(_)) {
            report.problem = self.explain(now, standing, names);
        }

        // An unconfirmed voter may still be searching for the end of the log, among old records.
        if *standing != Standing::Unconfirmed {
            if let Some((number, record)) = voter.last() {
                report.record = Some((number, record.members.clone()));
            }
            report.fenced = voter.own_fencing().cloned();
        }

        report.is_sole = voter.is_sole();
        // On a disk, the other nodes look for this node's latest test write by its number (mark).
        report.mark = self.probes.mark();
        // An offer makes the named node give up its sole vote, so it is made only if this node can
        // really write the next record.
        report.offer = if self.probes.can_write() { self.due_offer(now, voter) } else { None };
        report.consent = voter.consent();
        report
    }
}

fn log_changes(old: &Report, new: &Report, names: &Names) {
    if new.record != old.record
        && let Some((number, members)) = &new.record
    {
        log(&format!("record {number} names {}", list_names(members, names)));
    }
    if new.problem != old.problem {
        log(new.problem.as_ref().map_or("the problem has ended", |problem| &problem.text));
    }
    if new.is_sole && !old.is_sole {
        log("no other node can get the vote, so this one keeps it without the store");
    }
    if new.consent.is_some() && old.consent.is_none() {
        log("this node cannot write to the store, so it lets another member write the record");
    }
}

pub(crate) fn median(mut times: Vec<Duration>) -> Option<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

fn list_names(nodes: &NodeSet, names: &Names) -> String {
    let name = |node| names.get(&node).cloned().unwrap_or_else(|| format!("node {node}"));
    nodes.iter().map(name).collect::<Vec<_>>().join(", ")
}
