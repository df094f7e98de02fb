//! The log of a witness with three nodes, each with the real voter (W-03 to W-05, W-11, W-14,
//! W-18).
//!
//! The nodes begin with a vote for all three, and then ask for other members. The store executes
//! their requests in any order. A write may report an error after its success, or before it, and
//! the store may be emptied. A program or its machine may restart while its writes are on their
//! way. The model assumes what R-172 makes of a dated vote. Each case also runs on a store with the
//! answers of a disk, which [`crate::disk`] checks. There, a late write is an unfinished proposal.
//! The first node may consent to a write of the second one, which may learn of that much later.

use crate::report::Describe;
use cman_types::{
    ConfigId, Epoch, FeatureLevel, Instant, NodeId, NodeSet,
    witness::{Question, ViewName},
};
use cman_witness_log::{Answer, Consent, Output, Record, Request, RequestId, Voter};
use core::time::Duration;
use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};

const ID: &str = "m";
const POLL: Duration = Duration::from_secs(1);

/// The epoch and the members of a question.
type Asked = (u64, &'static [u32]);
const ALL: Asked = (1, &[1, 2, 3]);

/// All orders of events in which the nodes ask these questions in turn.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// The questions of each node.
    pub questions: [&'static [Asked]; 3],
    /// How many questions of the first node are answered before the exploration begins.
    pub settled: usize,
    /// The epochs whose questions have the long hold of a maintenance.
    pub long: &'static [u64],
    /// How many faults the store has.
    pub faults: u8,
    /// How often the first node restarts its program or its machine.
    pub restarts: u8,
    /// Whether the store keeps only its last record (DW-05).
    pub is_disk: bool,
    /// Whether the first two nodes exchange offers and consents (W-18).
    pub hands_over: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    voter: Voter,
    question: Question,
    /// How many of its questions it has asked.
    asked: usize,
    /// Whether its daemon keeps the vote by itself.
    is_sole: bool,
    requests: Vec<(RequestId, Request)>,
}

/// The nodes and the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Cluster {
    now: Instant,
    nodes: Vec<Node>,
    objects: BTreeMap<u64, Vec<u8>>,
    /// The first record that had each number, and when it was created.
    history: BTreeMap<u64, (Record, Instant)>,
    /// Writes that have reported an error, and are still on their way.
    late: Vec<(usize, Request)>,
    /// The last offer of the second node, and all consents of the first one. They outlast restarts.
    offer: Option<u64>,
    consents: BTreeSet<Consent>,
    faults: u8,
    restarts: u8,
    is_disk: bool,
    has_false_vote: bool,
    has_early_vote: bool,
    has_false_record: bool,
    has_moved_vote: bool,
    has_handed_over: bool,
}

/// What happens next. A request is given by its node and its place in the list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Time passes, once. That tells what was before a record from what was after it.
    Tick,
    /// A node asks its next question.
    Ask(usize),
    /// The store executes a request, and answers.
    Serve(usize, usize),
    /// It executes a write, and reports an error.
    FailAfter(usize, usize),
    /// It reports an error for a write that is still on its way.
    FailBefore(usize, usize),
    /// Such a write arrives.
    Land(usize),
    /// All objects are deleted.
    Empty,
    /// The program of the first node restarts.
    Restart,
    /// Its daemon restarts, too.
    Boot,
    /// The first node reads the last offer of the second one, however old it is.
    Offer,
    /// The second node reads a consent of the first one.
    Consent(Consent),
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        self.history.iter().map(|record| format!("{record:?}")).collect()
    }
}

fn question((epoch, members): Asked, log: &Log) -> Option<Question> {
    let members: NodeSet = members.iter().copied().filter_map(NodeId::new).collect();
    let ring = ViewName { epoch: Epoch(epoch), coordinator: members.iter().next()? };
    let hold = POLL * if log.long.contains(&epoch) { 30 } else { 3 };
    let (config, wait) = (ConfigId::default(), POLL * 4);
    Some(Question {
        ring,
        newest: ring,
        members,
        suffices: true,
        is_declared: false,
        config,
        poll: POLL,
        hold,
        wait,
    })
}

fn voter(node: NodeId, is_sole: bool) -> Voter {
    let mut voter = Voter::new(node, ID.to_owned(), is_sole);
    voter.set_level(FeatureLevel::SOLE_VOTE);
    voter
}

impl Cluster {
    /// Whether a daemon keeps the vote although the last record names another node.
    fn has_false_sole_vote(&self) -> bool {
        let named = self.history.values().last().and_then(|(record, _)| record.sole_member());
        self.nodes.iter().zip(1..).any(|(node, id)| node.is_sole && named != NodeId::new(id))
    }

    /// The answer if the store is a disk, and differs from other stores.
    fn answer_of_disk(&self, request: &Request) -> Option<Answer> {
        let answer = match (request, self.objects.last_key_value()) {
            (_, None) => Answer::Gone,
            (Request::Read(number), Some((last, bytes))) if number < last => {
                Answer::Later(*last, bytes.clone())
            }
            (Request::Create(number, bytes), last) if last == Some((number, bytes)) => {
                Answer::Created
            }
            _ => return None,
        };
        self.is_disk.then_some(answer)
    }

    fn execute(&mut self, sender: usize, request: Request) -> Answer {
        if let Some(answer) = self.answer_of_disk(&request) {
            return answer;
        }
        let (number, bytes) = match request {
            Request::Read(number) => {
                return self.objects.get(&number).cloned().map_or(Answer::Absent, Answer::Found);
            }
            Request::Create(number, _) if self.objects.contains_key(&number) => {
                return Answer::Failed;
            }
            Request::Create(number, bytes) => (number, bytes),
        };
        let before = self.history.get(&(number - 1)).map(|(record, _)| record);
        let record = Record::decode(&bytes, ID, number);
        let follows = before.zip(record.as_ref()).is_some_and(|(before, record)| {
            let is_own = before.members.iter().any(|node| node.get() as usize == sender + 1);
            let consent = Consent { after: number - 1, stamp: record.stamp };
            let has_consent = self.consents.contains(&consent)
                && before.members.contains(NodeId::MIN)
                && record.members.contains(NodeId::MIN);
            self.has_handed_over |= has_consent && !is_own;
            let is_named = is_own || has_consent;
            let repeats = before.sole_member().is_some() && before.members == record.members;
            is_named && (before.stamp < record.stamp || repeats) && record.earlier >= before.hold
        });
        self.has_false_record |= !follows;
        if let Some(record) = record {
            self.history.entry(number).or_insert((record, self.now));
        }
        self.objects.insert(number, bytes);
        Answer::Created
    }

    /// Runs the voter of a node, and checks its votes.
    fn advance(&mut self, index: usize) {
        let Node { voter, question, requests, is_sole: keeps, .. } = &mut self.nodes[index];
        voter.advance(self.now, question);
        while let Some(output) = voter.poll_output() {
            match output {
                Output::Request(id, request) => requests.push((id, request)),
                Output::Withdraw | Output::Share => *keeps = false,
                Output::Vote { confirmed_at, clear_at, is_sole, .. } => {
                    *keeps |= is_sole;
                    let number = voter.last().map_or(0, |(number, _)| number);
                    let (own, next) = (self.history.get(&number), self.history.get(&(number + 1)));
                    self.has_false_vote |= own.is_none_or(|(it, _)| {
                        (&it.members, it.hold) != (&question.members, question.hold)
                    }) || next
                        .is_some_and(|(_, created_at)| *created_at < confirmed_at);
                    let counts_from = clear_at.max(self.now + question.wait);
                    let records = || self.history.range(..=number).map(|(_, record)| record);
                    let mut ends =
                        records().zip(records().skip(1)).map(|(it, next)| next.1 + it.0.hold);
                    self.has_early_vote |= ends.any(|end| counts_from < end);
                    self.has_moved_vote |= number > 2;
                }
            }
        }
        match index {
            0 => self.consents.extend(voter.consent()),
            1 => self.offer = voter.offer(self.now).or(self.offer),
            _ => {}
        }
    }

    /// No program waits for the requests of this node any more, but its writes may still arrive.
    fn abandon_requests(&mut self, index: usize) {
        let sent = self.nodes[index].requests.drain(..).map(|(_, request)| (index, request));
        self.late.extend(sent.filter(|(_, it)| matches!(it, Request::Create(..))));
    }

    fn serve_all(&mut self, index: usize, log: &Log) -> Option<()> {
        while !self.nodes[index].requests.is_empty() {
            self.take(Step::Serve(index, 0), log)?;
        }
        Some(())
    }

    fn take(&mut self, step: Step, log: &Log) -> Option<()> {
        match step {
            Step::Tick => self.now += POLL / 8,
            Step::Ask(index) => {
                let node = &mut self.nodes[index];
                node.question = question(*log.questions[index].get(node.asked)?, log)?;
                node.asked += 1;
                self.advance(index);
            }
            Step::Serve(index, at) | Step::FailAfter(index, at) | Step::FailBefore(index, at) => {
                let (id, request) = self.nodes[index].requests.remove(at);
                let mut answer = Answer::Failed;
                match step {
                    Step::FailBefore(..) => self.late.push((index, request)),
                    Step::FailAfter(..) => drop(self.execute(index, request)),
                    _ => answer = self.execute(index, request),
                }
                let voter = &mut self.nodes[index].voter;
                let known = voter.last().map(|(number, _)| number);
                voter.on_answer(self.now, id, answer);
                // With a new record the voter forgets its rounds, so their order no longer matters.
                if voter.last().map(|(number, _)| number) != known {
                    self.abandon_requests(index);
                }
                self.advance(index);
            }
            Step::Land(at) => {
                let (index, request) = self.late.remove(at);
                self.execute(index, request);
            }
            Step::Offer => {
                self.nodes[0].voter.on_offer(self.offer?);
                self.advance(0);
            }
            Step::Consent(consent) => {
                self.nodes[1].voter.on_consent(NodeId::MIN, consent);
                self.advance(1);
            }
            Step::Empty => self.objects.clear(),
            Step::Restart | Step::Boot => {
                self.restarts = self.restarts.checked_sub(1)?;
                let node = &mut self.nodes[0];
                node.is_sole &= step == Step::Restart;
                node.voter = voter(NodeId::MIN, node.is_sole);
                self.abandon_requests(0);
                self.advance(0);
            }
        }
        let is_fault = matches!(step, Step::FailAfter(..) | Step::FailBefore(..) | Step::Empty);
        self.faults = self.faults.checked_sub(is_fault.into())?;
        Some(())
    }
}

impl Log {
    /// No request is on its way.
    fn start(&self) -> Option<Cluster> {
        let (question, now) = (question(ALL, self)?, Instant::ZERO);
        let first = Record::first(question.members.clone());
        let node = |id| Node {
            voter: voter(id, false),
            is_sole: false,
            question: question.clone(),
            asked: 0,
            requests: Vec::new(),
        };
        let mut cluster = Cluster {
            now,
            nodes: question.members.iter().map(node).collect(),
            objects: [(1, first.encode(ID, 1))].into(),
            history: [(1, (first, now))].into(),
            late: Vec::new(),
            offer: None,
            consents: BTreeSet::new(),
            faults: self.faults,
            restarts: self.restarts,
            is_disk: self.is_disk,
            has_false_vote: false,
            has_early_vote: false,
            has_false_record: false,
            has_moved_vote: false,
            has_handed_over: false,
        };
        for index in 0..cluster.nodes.len() {
            cluster.advance(index);
            cluster.serve_all(index, self)?;
        }
        for _ in 0..self.settled {
            cluster.take(Step::Ask(0), self)?;
            cluster.serve_all(0, self)?;
        }
        if self.hands_over {
            // The partner has joined and found the last record, so its offer stands.
            cluster.take(Step::Ask(1), self)?;
            cluster.serve_all(1, self)?;
        }
        Some(cluster)
    }
}

impl Model for Log {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        self.start().into_iter().collect()
    }

    fn actions(&self, cluster: &Cluster, steps: &mut Vec<Step>) {
        steps.extend((cluster.now == Instant::ZERO).then_some(Step::Tick));
        steps.extend((cluster.faults > 0).then_some(Step::Empty));
        steps.extend([Step::Restart, Step::Boot].into_iter().filter(|_| cluster.restarts > 0));
        steps.extend((0..cluster.late.len()).map(Step::Land));
        if self.hands_over {
            steps.push(Step::Offer);
            steps.extend(cluster.consents.iter().copied().map(Step::Consent));
        }
        for (index, node) in cluster.nodes.iter().enumerate() {
            steps.extend((node.asked < self.questions[index].len()).then_some(Step::Ask(index)));
            for (at, (_, request)) in node.requests.iter().enumerate() {
                // The first node has lost the store while it is with its partner, and those
                // requests never end. The other cases explore its own late writes.
                let is_cut_off = self.hands_over && index == 0 && node.question.members.len() > 1;
                if is_cut_off || (self.hands_over && index == 0 && at + 1 < node.requests.len()) {
                    continue;
                }
                steps.push(Step::Serve(index, at));
                if cluster.faults > 0 && matches!(request, Request::Create(..)) {
                    steps.extend([Step::FailAfter(index, at), Step::FailBefore(index, at)]);
                }
            }
        }
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.take(step, self).map(|()| next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "a vote is for the members of a record that was the last one at its date",
                |_, it: &Cluster| !it.has_false_vote,
            ),
            Property::always(
                "a member of the record before writes or permits a newer one that waits for it",
                |_, it: &Cluster| !it.has_false_record,
            ),
            Property::always(
                "a node keeps the vote only while the last record names no other node",
                |_, it: &Cluster| !it.has_false_sole_vote(),
            ),
            Property::always(
                "a new vote counts only when the hold of each earlier record is over",
                |_, it: &Cluster| !it.has_early_vote,
            ),
            Property::sometimes("the vote moves", |_, it: &Cluster| it.has_moved_vote),
            Property::sometimes("a partner writes with consent", |log: &Self, it: &Cluster| {
                it.has_handed_over || !log.hands_over
            }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::explore;

    const CALM: Log = Log {
        questions: [&[]; 3],
        long: &[],
        settled: 0,
        faults: 0,
        restarts: 0,
        is_disk: false,
        hands_over: false,
    };

    fn check(log: Log) {
        for is_disk in [false, true] {
            let report = explore(Log { is_disk, ..log }, None);
            println!("{report}");
            assert!(report.complete && report.broken.is_empty(), "disk: {is_disk}: {report}");
        }
    }

    /// W-03, W-04, W-05.
    #[test]
    fn of_two_parts_only_one_gets_the_vote() {
        check(Log {
            questions: [&[(2, &[1, 2])], &[(2, &[1, 2])], &[(2, &[3])]],
            faults: 1,
            ..CALM
        });
    }

    /// W-04, W-05.
    #[test]
    fn the_vote_follows_a_node_from_one_part_to_the_other() {
        check(Log { questions: [&[(2, &[1, 2])], &[(3, &[2, 3])], &[(3, &[2, 3])]], ..CALM });
    }

    /// W-07, W-14: one node begins and ends a maintenance, and the other one misses both.
    #[test]
    fn a_new_vote_waits_for_the_longest_hold() {
        let questions: [&[Asked]; 3] = [&[(2, &[1, 2]), (3, &[1, 2])], &[(4, &[2])], &[]];
        check(Log { questions, long: &[2], ..CALM });
        let questions: [&[Asked]; 3] = [&[(2, &[1]), (3, &[1]), (4, &[1, 2])], &[], &[]];
        check(Log { questions, long: &[3], settled: 1, faults: 1, ..CALM });
    }

    /// W-11: the partner is lost, returns, and is lost again.
    #[test]
    fn a_sole_vote_outlasts_no_record_for_another_node() {
        let questions: [&[Asked]; 3] = [&[(2, &[1]), (3, &[1, 2]), (4, &[1])], &[], &[]];
        check(Log { questions, settled: 1, faults: 1, ..CALM });
        check(Log { questions, settled: 1, restarts: 1, ..CALM });
    }

    /// W-18: the partner joins, offers to write, and is lost again.
    #[test]
    fn a_consent_is_as_safe_as_a_late_write() {
        let survivor: &[Asked] = &[(2, &[1]), (3, &[1, 2]), (4, &[1])];
        let partner: &[Asked] = &[(3, &[1, 2]), (5, &[2])];
        let log = Log { settled: 1, hands_over: true, ..CALM };
        check(Log { questions: [&survivor[..2], partner, &[]], ..log });
        check(Log { questions: [survivor, &partner[..1], &[]], ..log });
        check(Log { questions: [&survivor[..2], &partner[..1], &[]], restarts: 1, ..log });
    }
}
