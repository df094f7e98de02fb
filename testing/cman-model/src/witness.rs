//! A model of the witness with three nodes, each with the real `Voter` (W-03 to W-05, W-11, W-14,
//! W-18).
//!
//! The *witness* decides between partitions. It is a log of numbered *records* in a shared store,
//! and the last record names the nodes that have its vote. A node's daemon asks its voter a
//! *question*: may this view have the vote? The voter then tries to write a record for that view,
//! which it may only do if the last record names its node, or with the *consent* of a node that it
//! names. A record's *hold* is how long its nodes may go on after they have lost the vote. A node
//! that is named alone has a *sole vote*, which its daemon keeps without reading the store.
//!
//! The nodes begin with a vote for all three, and then ask for other members. The store executes
//! their requests in any order. A write may report an error before or after it is executed, and the
//! store may be emptied. A voter or its machine may restart while its writes are on their way. The
//! model assumes that a daemon lets a vote expire soon after its last confirmation.
//!
//! Each test also runs on a store that answers like a shared disk, which [`crate::disk`] models in
//! detail. There, a late write stands for a proposed record that another node completes.

use crate::report::Describe;
use cman_types::{
    ConfigId, Epoch, Instant, NodeId, NodeSet,
    witness::{Question, ViewName},
};
use cman_witness_log::{Answer, Consent, Output, Record, Request, RequestId, Voter};
use core::time::Duration;
use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};

/// The indices of the two nodes that have special roles. Only the first one restarts and consents,
/// and only the second one offers to write for it.
const FIRST: usize = 0;
const SECOND: usize = 1;

/// The node id of [`FIRST`].
const FIRST_ID: NodeId = NodeId::MIN;

/// The id of the witness.
const ID: &str = "m";
const POLL: Duration = Duration::from_secs(1);

/// A question in short: the number (*epoch*) of the view, and the ids of its members.
type Asked = (u64, &'static [u32]);
const ALL: Asked = (1, &[1, 2, 3]);

/// The model of all orders of events in which each node asks its questions, one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// The questions of each node.
    pub questions: [&'static [Asked]; 3],
    /// How many questions of the first node are answered before the exploration begins.
    pub settled: usize,
    /// The epochs whose questions have the long hold of a maintenance.
    pub maintenance_epochs: &'static [u64],
    /// How many faults the store may have.
    pub faults: u8,
    /// How often the first node may restart its voter or its machine.
    pub restarts: u8,
    /// Whether the store keeps only its last record (DW-05).
    pub is_disk: bool,
    /// Whether the second node may offer to write a record for the first one, which has lost the
    /// store, and get its consent (W-18).
    pub hands_over: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    voter: Voter,
    question: Question,
    /// How many of its questions it has asked.
    asked: usize,
    /// Whether its daemon has a sole vote.
    is_sole: bool,
    /// Its requests that the store has not answered yet.
    requests: Vec<(RequestId, Request)>,
}

/// The nodes and the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Cluster {
    now: Instant,
    nodes: Vec<Node>,
    /// What the store contains now, by the number of the record.
    objects: BTreeMap<u64, Vec<u8>>,
    /// The first record that had each number, and when it was created.
    history: BTreeMap<u64, (Record, Instant)>,
    /// Writes that have reported an error, and are still on their way.
    delayed_writes: Vec<(usize, Request)>,
    /// The last offer of the second node, and all consents of the first one. They outlast restarts.
    offer: Option<u64>,
    consents: BTreeSet<Consent>,
    is_disk: bool,

    // What is left of the bounds in `Log`.
    faults: u8,
    restarts: u8,

    // What has happened so far. `Log::properties` says what each flag means.
    has_false_vote: bool,
    has_early_vote: bool,
    has_false_record: bool,
    has_moved_vote: bool,
    has_handed_over: bool,
}

/// What happens next. A request is given by the index of its node, and its position among the
/// requests of that node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Time passes. This happens once in a run, which is enough to tell whether something happened
    /// before or after a record was created.
    Tick,
    /// A node asks its next question.
    Ask(usize),
    /// The store executes a request, and answers.
    Serve(usize, usize),
    /// It executes a write, and reports an error.
    FailAfter(usize, usize),
    /// It reports an error for a write that is still on its way.
    FailBefore(usize, usize),
    /// The delayed write with this index arrives.
    Arrive(usize),
    /// All objects are deleted.
    Empty,
    /// The voter of the first node restarts.
    Restart,
    /// The machine of the first node restarts, so its daemon loses a sole vote.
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
    // A *ring* is a series of views with the same members. Here each view begins a new one.
    let ring = ViewName { epoch: Epoch(epoch), coordinator: members.iter().next()? };
    // The exact times do not matter. The wait covers an ordinary hold, but not that of a
    // maintenance.
    let hold = if log.maintenance_epochs.contains(&epoch) { POLL * 30 } else { POLL * 3 };
    let config = ConfigId::default();
    let wait = POLL * 4;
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
    Voter::new(node, ID.to_owned(), is_sole)
}

impl Cluster {
    /// Whether a daemon has a sole vote although the last record does not name its node alone.
    fn has_false_sole_vote(&self) -> bool {
        let named = self.history.values().last().and_then(|(record, _)| record.sole_member());
        self.nodes.iter().zip(1..).any(|(node, id)| node.is_sole && named != NodeId::new(id))
    }

    /// A disk keeps only its last record, so it answers some requests differently from other
    /// stores. Returns that answer, or `None` if the ordinary one applies.
    fn answer_of_disk(&self, request: &Request) -> Option<Answer> {
        if !self.is_disk {
            return None;
        }
        let answer = match (request, self.objects.last_key_value()) {
            // The disk has been emptied.
            (_, None) => Answer::Gone,
            // The record has been overwritten by a later one.
            (Request::Read(number), Some((last, bytes))) if number < last => {
                Answer::Later(*last, bytes.clone())
            }
            // The very same record is there already.
            (Request::Create(number, bytes), last) if last == Some((number, bytes)) => {
                Answer::Created
            }
            _ => return None,
        };
        Some(answer)
    }

    /// Executes a request of the node `sender` in the store.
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

        let record = Record::decode(&bytes, ID, number);
        let is_legal =
            record.as_ref().is_some_and(|record| self.check_record(sender, number, record));
        self.has_false_record |= !is_legal;
        if let Some(record) = record {
            self.history.entry(number).or_insert((record, self.now));
        }
        self.objects.insert(number, bytes);
        Answer::Created
    }

    /// Whether `sender` may create this record. The previous record must name `sender`, or the
    /// first node must have consented. The new record must also be for a newer view (`stamp`), and
    /// must make its readers wait (`earlier`) for the hold of the previous one.
    fn check_record(&mut self, sender: usize, number: u64, record: &Record) -> bool {
        let Some((previous, _)) = self.history.get(&(number - 1)) else { return false };

        let names_sender = previous.members.iter().any(|node| node.get() as usize == sender + 1);
        let consent = Consent { after: number - 1, stamp: record.stamp };
        let has_consent = self.consents.contains(&consent)
            && previous.members.contains(FIRST_ID)
            && record.members.contains(FIRST_ID);
        self.has_handed_over |= has_consent && !names_sender;

        // A node that is named alone may repeat its record for the same view, to get a sole vote.
        let is_repetition = previous.sole_member().is_some() && previous.members == record.members;
        let is_newer = previous.stamp < record.stamp || is_repetition;
        (names_sender || has_consent) && is_newer && record.earlier >= previous.hold
    }

    /// Runs the voter of a node, and checks the votes that it reports.
    fn advance(&mut self, index: usize) {
        let Node { voter, question, requests, is_sole: has_sole_vote, .. } = &mut self.nodes[index];
        voter.advance(self.now, question);
        while let Some(output) = voter.poll_output() {
            match output {
                Output::Request(id, request) => requests.push((id, request)),
                Output::Withdraw | Output::Share => *has_sole_vote = false,
                Output::Vote { confirmed_at, clear_at, is_sole, .. } => {
                    *has_sole_vote |= is_sole;
                    let number = voter.last().map_or(0, |(number, _)| number);

                    // The vote must match the voter's last record, and that record must still have
                    // been the last one at the time that the vote names.
                    let matches_record = self.history.get(&number).is_some_and(|(record, _)| {
                        record.members == question.members && record.hold == question.hold
                    });
                    let was_superseded = self
                        .history
                        .get(&(number + 1))
                        .is_some_and(|(_, created_at)| *created_at < confirmed_at);
                    self.has_false_vote |= !matches_record || was_superseded;

                    // The hold of each earlier record runs from the creation of its successor. The
                    // vote must not count before all these holds have ended.
                    let counts_from = clear_at.max(self.now + question.wait);
                    let records = || self.history.range(..=number).map(|(_, entry)| entry);
                    for ((record, _), (_, superseded_at)) in records().zip(records().skip(1)) {
                        self.has_early_vote |= counts_from < *superseded_at + record.hold;
                    }

                    // Records 1 and 2 are for all three nodes.
                    self.has_moved_vote |= number > 2;
                }
            }
        }

        match index {
            FIRST => self.consents.extend(voter.consent()),
            SECOND => self.offer = voter.offer(self.now).or(self.offer),
            _ => {}
        }
    }

    /// Drops the open requests of a node, for which its voter no longer waits. The writes among
    /// them may still arrive.
    fn abandon_requests(&mut self, index: usize) {
        let sent = self.nodes[index].requests.drain(..).map(|(_, request)| (index, request));
        self.delayed_writes
            .extend(sent.filter(|(_, request)| matches!(request, Request::Create(..))));
    }

    fn serve_all(&mut self, index: usize, log: &Log) -> Option<()> {
        while !self.nodes[index].requests.is_empty() {
            let oldest = 0;
            self.apply(Step::Serve(index, oldest), log)?;
        }
        Some(())
    }

    /// Takes a step. Returns `None` if the step is impossible in this state.
    fn apply(&mut self, step: Step, log: &Log) -> Option<()> {
        match step {
            Step::Tick => self.now += POLL / 8,
            Step::Ask(index) => {
                let node = &mut self.nodes[index];
                node.question = question(*log.questions[index].get(node.asked)?, log)?;
                node.asked += 1;
                self.advance(index);
            }
            Step::Serve(index, position)
            | Step::FailAfter(index, position)
            | Step::FailBefore(index, position) => {
                let (id, request) = self.nodes[index].requests.remove(position);
                let mut answer = Answer::Failed;
                match step {
                    Step::FailBefore(..) => self.delayed_writes.push((index, request)),
                    Step::FailAfter(..) => drop(self.execute(index, request)),
                    _ => answer = self.execute(index, request),
                }
                let voter = &mut self.nodes[index].voter;
                let known = voter.last().map(|(number, _)| number);
                voter.on_answer(self.now, id, answer);
                // A voter that learns of a new record ignores the answers to its earlier requests.
                if voter.last().map(|(number, _)| number) != known {
                    self.abandon_requests(index);
                }
                self.advance(index);
            }
            Step::Arrive(position) => {
                let (index, request) = self.delayed_writes.remove(position);
                self.execute(index, request);
            }
            Step::Offer => {
                self.nodes[FIRST].voter.on_offer(self.offer?);
                self.advance(FIRST);
            }
            Step::Consent(consent) => {
                self.nodes[SECOND].voter.on_consent(FIRST_ID, consent);
                self.advance(SECOND);
            }
            Step::Empty => self.objects.clear(),
            Step::Restart | Step::Boot => {
                self.restarts = self.restarts.checked_sub(1)?;
                let node = &mut self.nodes[FIRST];
                // The daemon keeps its sole vote if only the voter restarts.
                node.is_sole &= step == Step::Restart;
                node.voter = voter(FIRST_ID, node.is_sole);
                self.abandon_requests(FIRST);
                self.advance(FIRST);
            }
        }

        let is_fault = matches!(step, Step::FailAfter(..) | Step::FailBefore(..) | Step::Empty);
        if is_fault {
            self.faults = self.faults.checked_sub(1)?;
        }
        Some(())
    }
}

impl Log {
    /// The initial state, in which all three nodes have the vote and no request is open.
    fn start(&self) -> Option<Cluster> {
        let question = question(ALL, self)?;
        let now = Instant::ZERO;
        let first = Record::first(question.members.clone());
        let is_sole = false;
        let node = |id| Node {
            voter: voter(id, is_sole),
            is_sole,
            question: question.clone(),
            asked: 0,
            requests: Vec::new(),
        };
        let mut cluster = Cluster {
            now,
            nodes: question.members.iter().map(node).collect(),
            objects: [(1, first.encode(ID, 1))].into(),
            history: [(1, (first, now))].into(),
            delayed_writes: Vec::new(),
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
            cluster.apply(Step::Ask(FIRST), self)?;
            cluster.serve_all(FIRST, self)?;
        }
        if self.hands_over {
            // The second node has joined and found the last record, so it has made its offer.
            cluster.apply(Step::Ask(SECOND), self)?;
            cluster.serve_all(SECOND, self)?;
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
        if cluster.now == Instant::ZERO {
            steps.push(Step::Tick);
        }
        if cluster.faults > 0 {
            steps.push(Step::Empty);
        }
        if cluster.restarts > 0 {
            steps.extend([Step::Restart, Step::Boot]);
        }
        steps.extend((0..cluster.delayed_writes.len()).map(Step::Arrive));
        if self.hands_over {
            steps.push(Step::Offer);
            steps.extend(cluster.consents.iter().copied().map(Step::Consent));
        }

        for (index, node) in cluster.nodes.iter().enumerate() {
            if node.asked < self.questions[index].len() {
                steps.push(Step::Ask(index));
            }
            for (position, (_, request)) in node.requests.iter().enumerate() {
                // With `hands_over`, the first node cannot reach the store while it asks for a view
                // with its partner. Its requests from that time are never answered. Once it is
                // alone again, only its newest request is served. The other tests cover its late
                // writes.
                let is_with_partner = node.question.members.len() > 1;
                let is_newest = position + 1 == node.requests.len();
                if self.hands_over && index == FIRST && (is_with_partner || !is_newest) {
                    continue;
                }
                steps.push(Step::Serve(index, position));
                if cluster.faults > 0 && matches!(request, Request::Create(..)) {
                    steps.extend([
                        Step::FailAfter(index, position),
                        Step::FailBefore(index, position),
                    ]);
                }
            }
        }
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        let mut next = cluster.clone();
        next.apply(step, self)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "a vote is for the members of a record that was the last one at its date",
                |_, cluster: &Cluster| !cluster.has_false_vote,
            ),
            Property::always(
                "a member of the record before writes or permits a newer one that waits for it",
                |_, cluster: &Cluster| !cluster.has_false_record,
            ),
            Property::always(
                "a node keeps the vote only while the last record names no other node",
                |_, cluster: &Cluster| !cluster.has_false_sole_vote(),
            ),
            Property::always(
                "a new vote counts only when the hold of each earlier record is over",
                |_, cluster: &Cluster| !cluster.has_early_vote,
            ),
            Property::sometimes("the vote moves", |_, cluster: &Cluster| cluster.has_moved_vote),
            Property::sometimes(
                "a partner writes with consent",
                |log: &Self, cluster: &Cluster| cluster.has_handed_over || !log.hands_over,
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::explore;

    /// No questions and no faults. The tests list the questions of nodes 1, 2 and 3, each as
    /// (epoch, members).
    const CALM: Log = Log {
        questions: [&[]; 3],
        maintenance_epochs: &[],
        settled: 0,
        faults: 0,
        restarts: 0,
        is_disk: false,
        hands_over: false,
    };

    fn assert_safe(log: Log) {
        for is_disk in [false, true] {
            let report = explore(Log { is_disk, ..log }, None);
            println!("{report}");
            assert!(report.complete && report.broken.is_empty(), "disk: {is_disk}: {report}");
        }
    }

    /// Nodes 1 and 2 compete with node 3, and the store has a fault (W-03, W-04, W-05).
    #[test]
    fn of_two_parts_only_one_gets_the_vote() {
        assert_safe(Log {
            questions: [&[(2, &[1, 2])], &[(2, &[1, 2])], &[(2, &[3])]],
            faults: 1,
            ..CALM
        });
    }

    /// Node 1 asks for a view with node 2, which has moved on to one with node 3 (W-04, W-05).
    #[test]
    fn the_vote_follows_a_node_from_one_part_to_the_other() {
        assert_safe(Log { questions: [&[(2, &[1, 2])], &[(3, &[2, 3])], &[(3, &[2, 3])]], ..CALM });
    }

    /// One node begins and ends a maintenance, and the other one misses both (W-07, W-14).
    #[test]
    fn a_new_vote_waits_for_the_longest_hold() {
        let questions: [&[Asked]; 3] = [&[(2, &[1, 2]), (3, &[1, 2])], &[(4, &[2])], &[]];
        assert_safe(Log { questions, maintenance_epochs: &[2], ..CALM });

        // Node 1 is alone during the maintenance, which ends as node 2 joins.
        let questions: [&[Asked]; 3] = [&[(2, &[1]), (3, &[1]), (4, &[1, 2])], &[], &[]];
        assert_safe(Log { questions, maintenance_epochs: &[3], settled: 1, faults: 1, ..CALM });
    }

    /// The partner is lost, returns, and is lost again (W-11).
    #[test]
    fn a_sole_vote_ends_before_a_record_names_another_node() {
        let questions: [&[Asked]; 3] = [&[(2, &[1]), (3, &[1, 2]), (4, &[1])], &[], &[]];
        assert_safe(Log { questions, settled: 1, faults: 1, ..CALM });
        assert_safe(Log { questions, settled: 1, restarts: 1, ..CALM });
    }

    /// The partner joins, offers to write, and is lost again (W-18).
    #[test]
    fn a_consent_is_as_safe_as_a_late_write() {
        let survivor: &[Asked] = &[(2, &[1]), (3, &[1, 2]), (4, &[1])];
        let partner: &[Asked] = &[(3, &[1, 2]), (5, &[2])];
        let log = Log { settled: 1, hands_over: true, ..CALM };

        // After the join, node 2 continues alone.
        assert_safe(Log { questions: [&survivor[..2], partner, &[]], ..log });
        // Node 1 continues alone.
        assert_safe(Log { questions: [survivor, &partner[..1], &[]], ..log });
        // They stay together, and node 1 restarts.
        assert_safe(Log { questions: [&survivor[..2], &partner[..1], &[]], restarts: 1, ..log });
    }
}
