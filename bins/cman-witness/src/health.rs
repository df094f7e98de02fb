//! What is wrong, in words for the operator.

use crate::{log, store::StoreError};
use cman_config::WitnessConfig;
use cman_types::{Instant, NodeId, NodeSet};
use cman_witness_log::{ProblemKind, Record, Report, Standing, Voter, trial::leaves_no_gap};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The delay is the median of so many requests.
const DELAYS_MAX: usize = 15;
/// Each report is a message to all nodes, so a new delay alone is reported only this often.
const DELAY_INTERVAL: Duration = Duration::from_secs(30);

/// The names of the nodes.
pub(crate) type Names = BTreeMap<NodeId, String>;

/// What one session has seen of the store.
pub(crate) struct Health {
    url: String,
    poll: Duration,
    delays: VecDeque<Duration>,
    /// The last error, and how many requests have succeeded since. It is forgotten after some.
    error: Option<(StoreError, usize)>,
    /// Why the store takes no records, and how many probes in a row have shown that.
    unfit: Option<(String, u32)>,
    /// When this node last had the vote, or began to ask for it.
    voted_at: Instant,
    reported: Report,
    reported_at: Option<Instant>,
}

impl Health {
    pub(crate) fn new(now: Instant, witness: &WitnessConfig) -> Self {
        Self {
            url: witness.location.to_string(),
            poll: witness.poll,
            delays: VecDeque::new(),
            error: None,
            unfit: None,
            voted_at: now,
            reported: Report { id: witness.id.clone(), ..Report::default() },
            reported_at: None,
        }
    }

    /// A request took this long, or has failed.
    pub(crate) fn on_answer(&mut self, answer: Result<Duration, &StoreError>) {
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

    /// The result of an attempt to create an object that exists.
    pub(crate) fn on_probe(&mut self, created: Result<bool, StoreError>) {
        let why = match created {
            Ok(false) => return self.unfit = None,
            Ok(true) => "has created an object that exists, so two nodes could both win; run \
                         `cman witness remove`"
                .to_owned(),
            Err(error) => format!("takes no records, so no node could take over: {error}"),
        };
        self.unfit = Some((why, self.unfit.as_ref().map_or(1, |(_, count)| count + 1)));
    }

    /// Whether the last probe went well.
    pub(crate) const fn takes_records(&self) -> bool {
        self.unfit.is_none()
    }

    fn delay(&self) -> Option<Duration> {
        median(self.delays.iter().copied().collect())
    }

    /// What is wrong, and what to do.
    pub(crate) fn explain(&self, standing: &Standing, names: &Names) -> Option<String> {
        let url = &self.url;
        let error = self.error.as_ref().map(|(error, _)| format!(": {error}")).unwrap_or_default();
        Some(match standing {
            Standing::Unconfirmed => format!("{url} does not answer in time{error}"),
            Standing::Writes => format!("{url} takes no record{error}"),
            Standing::Lost(number) => format!(
                "{url} has lost {}; if it does not return, run `cman witness remove` and `cman \
                 witness add` while all nodes run",
                Record::name(*number)
            ),
            Standing::Closed => format!("{url} was removed as the witness"),
            Standing::TooFew => "these members are no majority, even with its vote".to_owned(),
            Standing::Behind(members) => format!(
                "the cluster went on with {}, so this node may have missed changes, and waits. If \
                 the absent nodes are certainly off, `cman witness take` declares that",
                listed(members, names)
            ),
            Standing::Waits => return None,
            // One failed probe may be a lost answer, or follow a deletion.
            Standing::Votes => match (&self.unfit, self.delay()) {
                (Some((why, 3..)), _) => format!("{url} {why}"),
                (_, Some(delay)) if !leaves_no_gap(self.poll, delay) => format!(
                    "{url} is slow, so a takeover may interrupt quorum; repeat `cman witness add` \
                     to choose longer times"
                ),
                _ => return None,
            },
        })
    }

    /// The report for all nodes, if they should get a new one. Changes also go to the log.
    pub(crate) fn new_report(
        &mut self,
        now: Instant,
        voter: &Voter,
        names: &Names,
    ) -> Option<Report> {
        let standing = voter.standing(now);
        if standing == Standing::Votes {
            self.voted_at = now;
        }
        // Each change of the members passes through states that are problems only if they last.
        let lasts = now >= self.voted_at + self.poll;
        let is_settled = lasts || matches!(standing, Standing::Votes | Standing::Lost(_));
        let before = &self.reported;
        let problem = if is_settled {
            self.explain(&standing, names).map(|it| ProblemKind::Other.with(it))
        } else {
            before.problem.clone()
        };
        // The search for the end of the log passes through old records.
        let record = voter.last().filter(|_| standing != Standing::Unconfirmed);
        let record =
            record.map(|(number, it)| (number, it.members.clone())).or(before.record.clone());
        let is_same = (&problem, &record) == (&before.problem, &before.record);
        if is_same && self.reported_at.is_some_and(|at| now < at + DELAY_INTERVAL) {
            return None;
        }
        if let Some((number, members)) = record.as_ref().filter(|_| record != before.record) {
            log(&format!("record {number} names {}", listed(members, names)));
        }
        if problem != before.problem {
            log(problem.as_ref().map_or("the problem has ended", |it| &it.text));
        }
        self.reported = Report { problem, record, delay: self.delay(), ..before.clone() };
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
