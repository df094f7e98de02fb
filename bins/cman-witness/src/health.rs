//! What is wrong, in words for the operator.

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

/// The delay is the median of so many requests.
const DELAYS_MAX: usize = 15;
/// Each report is a message to all nodes, so a new delay alone is reported only this often.
const DELAY_INTERVAL: Duration = Duration::from_secs(30);

/// Unanswered pings become an alarm after this time.
const PING_ALARM_DELAY: Duration = Duration::from_secs(5);

/// The names of the nodes.
pub(crate) type Names = BTreeMap<NodeId, String>;

/// What one session has seen of the store.
pub(crate) struct Health {
    url: String,
    is_disk: bool,
    poll: Duration,
    delays: VecDeque<Duration>,
    /// The last error, and how many requests have succeeded since. It is forgotten after some.
    error: Option<(Problem, usize)>,
    pub(crate) probes: Probes,
    /// Whether this node uses other keys than those of the configuration.
    pub(crate) has_local_keys: bool,
    /// When this node last had the vote, or began to ask for it.
    voted_at: Instant,
    /// What is wrong with the ping, and since when.
    ping_problem: Option<(String, Instant)>,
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

    /// A request took this long, or has failed.
    pub(crate) fn on_answer(&mut self, answer: Result<Duration, &Problem>) {
        match answer {
            Ok(took) => {
                self.delays.push_front(took);
                self.delays.truncate(DELAYS_MAX);
                self.error.take_if(|(_, successes)| {
                    *successes += 1;
                    *successes > DELAYS_MAX
                });
            }
            Err(error) => self.error = Some((error.clone(), 0)),
        }
    }

    /// The witness has other keys or times, so earlier errors say nothing.
    pub(crate) fn on_new_settings(&mut self, now: Instant, witness: &WitnessConfig) {
        (self.poll, self.error, self.probes) = (witness.poll, None, Probes::default());
        self.voted_at = now;
    }

    pub(crate) fn on_network(&mut self, now: Instant, finding: Finding) {
        let since = self.ping_problem.as_ref().map_or(now, |(_, since)| *since);
        self.ping_problem = finding.ping_problem.map(|text| (text, since));
    }

    /// The offer of the voter (W-18), once the named member has had time to write by itself.
    pub(crate) fn lasting_offer(&self, now: Instant, voter: &Voter) -> Option<u64> {
        voter.offer(now).filter(|_| now >= self.voted_at + self.poll)
    }

    fn delay(&self) -> Option<Duration> {
        median(self.delays.iter().copied().collect())
    }

    /// What is wrong, and what to do.
    pub(crate) fn explain(
        &self,
        now: Instant,
        standing: &Standing,
        names: &Names,
    ) -> Option<Problem> {
        let url = &self.url;
        Some(match standing {
            Standing::Unconfirmed => {
                self.failure(ProblemKind::Unreachable, "does not answer in time")
            }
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
                listed(members, names)
            )),
            Standing::Defers(time) => ProblemKind::Behind.with(format!(
                "this node has started alone while long timeouts apply, so it lets the other \
                 nodes take the vote first for {} s",
                time.as_secs()
            )),
            Standing::Waits | Standing::Yields(_) => return None,
            Standing::Votes => match self.risk(now) {
                Some(risk) => risk.kind.with(format!("{url} {risk}")),
                None => {
                    let (text, since) = self.ping_problem.as_ref()?;
                    (now >= *since + PING_ALARM_DELAY).then(|| ProblemKind::NoPing.with(text))?
                }
            },
        })
    }

    /// Requests have no success. The last error may show a more exact reason than `what`.
    fn failure(&self, kind: ProblemKind, what: &str) -> Problem {
        let url = &self.url;
        let Some((error, _)) = &self.error else { return kind.with(format!("{url} {what}")) };
        let what = match error.kind {
            ProblemKind::Denied => "refuses the keys",
            ProblemKind::Untrusted => "is not trusted",
            ProblemKind::Unusable if !self.is_disk => "has wrong settings",
            ProblemKind::Unusable | ProblemKind::Lost | ProblemKind::NotExclusive => {
                return error.kind.with(format!("{url} cannot be used: {error}"));
            }
            _ => return kind.with(format!("{url} {what}: {error}")),
        };
        error.kind.with(format!("{url} {what}: {error}; see `cman help witness keys`"))
    }

    /// What threatens the next takeover. The text lacks its subject, which is the store.
    fn risk(&self, now: Instant) -> Option<Problem> {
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

    /// The report for all nodes, if they should get a new one. Changes also go to the log.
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
        // Each change of the members passes through states that are problems only if they last.
        let lasts = now >= self.voted_at + self.poll;
        let is_settled = lasts || matches!(standing, Standing::Votes | Standing::Lost(_));
        let before = &self.reported;
        let problem =
            if is_settled { self.explain(now, &standing, names) } else { before.problem.clone() };
        // The search for the end of the log passes through old records.
        let record = voter.last().filter(|_| standing != Standing::Unconfirmed);
        let record =
            record.map(|(number, it)| (number, it.members.clone())).or(before.record.clone());
        let (is_sole, mark) = (voter.is_sole(), self.probes.mark());
        // An offer makes the partner give up its sole vote, so this node must be able to use it.
        let offer = self.lasting_offer(now, voter).filter(|_| self.probes.can_write());
        let consent = voter.consent();
        let fenced = if standing == Standing::Unconfirmed {
            before.fenced.clone()
        } else {
            voter.own_fencing().cloned()
        };
        let is_same = (&problem, &record, is_sole, mark)
            == (&before.problem, &before.record, before.is_sole, before.mark)
            && (offer, consent) == (before.offer, before.consent)
            && fenced == before.fenced;
        if is_same && self.reported_at.is_some_and(|at| now < at + DELAY_INTERVAL) {
            return None;
        }
        if let Some((number, members)) = record.as_ref().filter(|_| record != before.record) {
            log(&format!("record {number} names {}", listed(members, names)));
        }
        if problem != before.problem {
            log(problem.as_ref().map_or("the problem has ended", |it| &it.text));
        }
        if is_sole && !before.is_sole {
            log("no other node can get the vote, so this one keeps it without the store");
        }
        if consent.is_some() && before.consent.is_none() {
            log("this node cannot write to the store, so it lets another member write the record");
        }
        let delay = self.delay();
        self.reported = Report {
            problem,
            is_sole,
            record,
            mark,
            offer,
            consent,
            fenced,
            delay,
            ..before.clone()
        };
        self.reported_at = Some(now);
        Some(self.reported.clone())
    }
}

pub(crate) fn median(mut times: Vec<Duration>) -> Option<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

fn listed(nodes: &NodeSet, names: &Names) -> String {
    let name = |node| names.get(&node).cloned().unwrap_or_else(|| format!("node {node}"));
    nodes.iter().map(name).collect::<Vec<_>>().join(", ")
}
