//! Reads and extends the log, and votes by it.
//!
//! A *round* asks the store for the record after the last known one, or tries to create it, and
//! then reads the last known one again. Rounds begin by the clock, and overlap if the store is
//! slow. No decision needs a time limit: an answer that comes late proves something about an early
//! time, and the vote carries that time.

use crate::record::{Record, Stamp};
use cman_types::{
    Instant, NodeId, NodeSet,
    witness::{Question, ViewName},
};
use std::collections::{BTreeMap, VecDeque};

/// The oldest round is forgotten when more than this many wait for the store.
const ROUNDS_MAX: usize = 16;
/// The longest step of the search for the end of the log.
const STRIDE_MAX: u64 = 1 << 32;

/// Connects a request with its answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(u64);

/// A request to the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Request {
    /// Read the record with this number, past all caches.
    Read(u64),
    /// Create the record with this number and this content, unless it exists.
    Create(u64, Vec<u8>),
}

/// An answer of the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Answer {
    /// The record has this content.
    Found(Vec<u8>),
    /// The record does not exist.
    Absent,
    /// This request has created the record.
    Created,
    /// Anything else. A record may have been created all the same, or may be created later.
    Failed,
}

/// What the program has to do, in this order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Send a request to the store, and do not wait for its answer.
    Request(RequestId, Request),
    /// Tell the node that the witness votes for this ring.
    Vote {
        /// The ring of the question.
        ring: ViewName,
        /// No later record existed at this time.
        confirmed_at: Instant,
    },
    /// Tell the node that its vote has ended.
    Withdraw,
}

/// Why a node has the vote, or lacks it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Standing {
    /// The last record names its members.
    Votes,
    /// The store has not confirmed the end of the log for twice the period.
    Unconfirmed,
    /// The record with this number is missing, or is not the one that it was.
    Lost(u64),
    /// Its members are no majority, even with the witness.
    TooFew,
    /// These nodes went on without it, or in a view that it has missed.
    Behind(NodeSet),
    /// It is about to write a record.
    Writes,
    /// Nodes with longer times may still act by an earlier record.
    Waits,
}

/// The last record that this node knows.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Last {
    number: u64,
    record: Record,
    /// From then on no node acts by an earlier record.
    clear_at: Instant,
    /// Whether this node has asked for its members since it knows it.
    was_asked: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Round {
    started_at: Instant,
    /// The number of the last known record at that time.
    base: u64,
    /// The number of the record that it asks for.
    number: u64,
    phase: Phase,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Creates(Record),
    Reads,
    /// It has found this record or none, and reads the last known one again.
    Verifies(Option<Record>),
}

/// The part of the witness that runs on one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voter {
    node: NodeId,
    id: String,
    last: Option<Last>,
    /// At this time no record after the last known one existed.
    confirmed_at: Option<Instant>,
    /// The record that was missing or damaged, until a round succeeds.
    lost: Option<u64>,
    /// How far ahead the next round looks.
    stride: u64,
    rounds: BTreeMap<RequestId, Round>,
    requests: u64,
    /// When the newest round began; `None` if the next one begins at once.
    round_at: Option<Instant>,
    question: Option<Question>,
    /// The last vote since the last withdrawal.
    voted: Option<(ViewName, Instant)>,
    /// Whether rounds try to create the next record.
    writes: bool,
    /// Whether an operator has declared all other nodes off.
    takes: bool,
    outputs: VecDeque<Output>,
}

impl Voter {
    /// For a node that has no vote, and the witness with this id.
    #[must_use]
    pub const fn new(node: NodeId, id: String) -> Self {
        Self {
            node,
            id,
            last: None,
            confirmed_at: None,
            lost: None,
            stride: 1,
            rounds: BTreeMap::new(),
            requests: 0,
            round_at: None,
            question: None,
            voted: None,
            writes: false,
            takes: false,
            outputs: VecDeque::new(),
        }
    }

    /// An operator declares that all other nodes are off: one record is written for the members of
    /// this node, whichever nodes the last one names (W-08).
    pub const fn take(&mut self) {
        (self.takes, self.round_at) = (true, None);
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The last known record, with its number.
    #[must_use]
    pub fn last(&self) -> Option<(u64, &Record)> {
        self.last.as_ref().map(|last| (last.number, &last.record))
    }

    /// When [`advance`](Self::advance) must be called at the latest. A round that has not ended
    /// well is repeated twice as soon (W-03).
    #[must_use]
    pub fn due(&self) -> Instant {
        let (Some(at), Some(question)) = (self.round_at, &self.question) else {
            return Instant::ZERO;
        };
        let is_done = self.confirmed_at >= Some(at) && !self.writes;
        at + question.poll / if is_done { 2 } else { 4 }
    }

    /// Call this after each answer, for each new question, and when it is due. Read `now` *before*
    /// asking the node: then the node can refuse a vote that is older than its configuration
    /// (W-07).
    pub fn advance(&mut self, now: Instant, question: &Question) {
        if self.question.as_ref() != Some(question) {
            // W-08: otherwise a node that the last record names would start alone and act.
            self.takes |= question.is_declared;
            (self.question, self.round_at) = (Some(question.clone()), None);
        }
        if let Some(last) = &mut self.last {
            last.was_asked |= last.record.members == question.members;
        }
        let standing = self.standing(now);
        if let (Standing::Votes, Some(confirmed_at)) = (&standing, self.confirmed_at) {
            let ring = question.ring;
            if self.voted.replace((ring, confirmed_at)) != Some((ring, confirmed_at)) {
                self.outputs.push_back(Output::Vote { ring, confirmed_at });
            }
        }
        self.takes &= !matches!(standing, Standing::Votes | Standing::Waits);
        let wrote = core::mem::replace(&mut self.writes, standing == Standing::Writes);
        if now >= self.due() || (self.writes && !wrote) {
            self.start_round(now, question);
        }
    }

    /// Why this node has the vote, or lacks it (W-04, W-05).
    #[must_use]
    pub fn standing(&self, now: Instant) -> Standing {
        if let Some(number) = self.lost {
            return Standing::Lost(number);
        }
        let (Some(Last { record, clear_at, .. }), Some(question), Some(confirmed_at)) =
            (&self.last, &self.question, self.confirmed_at)
        else {
            return Standing::Unconfirmed;
        };
        let is_named = record.members.contains(self.node);
        if now >= confirmed_at + question.poll * 2 {
            Standing::Unconfirmed
        } else if record.members == question.members && record.hold == question.hold {
            if now + question.wait < *clear_at { Standing::Waits } else { Standing::Votes }
        } else if !question.suffices {
            Standing::TooFew
        } else if self.takes || (is_named && record.stamp < Stamp::of(question)) {
            Standing::Writes
        } else {
            Standing::Behind(record.members.clone())
        }
    }

    fn start_round(&mut self, now: Instant, question: &Question) {
        self.round_at = Some(now);
        let (base, writes) = (self.last.as_ref().map_or(0, |last| last.number), self.writes);
        let number = base.saturating_add(if writes { 1 } else { self.stride });
        let (phase, request) = match self.last.as_ref().filter(|_| writes) {
            Some(last) => {
                let record = Record {
                    stamp: Stamp::of(question),
                    members: question.members.clone(),
                    hold: question.hold,
                    earlier: last.record.hold.max(last.clear_at.since(now)),
                };
                let request = Request::Create(number, record.encode(&self.id, number));
                (Phase::Creates(record), request)
            }
            None => (Phase::Reads, Request::Read(number)),
        };
        self.send(Round { started_at: now, base, number, phase }, request);
    }

    fn send(&mut self, round: Round, request: Request) {
        self.requests += 1;
        self.rounds.insert(RequestId(self.requests), round);
        self.outputs.push_back(Output::Request(RequestId(self.requests), request));
        if self.rounds.len() > ROUNDS_MAX {
            self.rounds.pop_first();
        }
    }

    /// The store has answered a request. Read `now` after the answer has arrived.
    pub fn on_answer(&mut self, now: Instant, request: RequestId, answer: Answer) {
        let Some(round) = self.rounds.remove(&request) else { return };
        let Round { base, number, .. } = round;
        match (round.phase.clone(), answer) {
            (Phase::Creates(record), Answer::Created) => self.verify(now, round, Some(record)),
            // "It exists" does not say whose it is, and an error does not say that it failed.
            (Phase::Creates(_), _) => {
                self.send(Round { phase: Phase::Reads, ..round }, Request::Read(number));
            }
            (Phase::Reads, Answer::Absent) => self.verify(now, round, None),
            (Phase::Reads, Answer::Found(bytes)) => {
                match Record::decode(&bytes, &self.id, number) {
                    Some(record) => self.verify(now, round, Some(record)),
                    None => self.lose(number),
                }
            }
            (Phase::Verifies(next), Answer::Found(bytes))
                if Record::decode(&bytes, &self.id, base).as_ref()
                    == self.last().map(|it| it.1) =>
            {
                self.finish(now, &round, next);
            }
            (Phase::Verifies(_), Answer::Found(_) | Answer::Absent) => self.lose(base),
            (Phase::Reads | Phase::Verifies(_), Answer::Created | Answer::Failed) => {}
        }
    }

    /// A store that was emptied or is not mounted lacks the next record, too. So an answer counts
    /// only if the last known record is there afterwards (W-03).
    fn verify(&mut self, now: Instant, round: Round, next: Option<Record>) {
        match (round.base, next) {
            (0, None) => self.lose(1),
            (0, next) => self.finish(now, &round, next),
            (base, next) => {
                self.send(Round { phase: Phase::Verifies(next), ..round }, Request::Read(base));
            }
        }
    }

    fn finish(&mut self, now: Instant, round: &Round, next: Option<Record>) {
        self.lost = None;
        let step = round.number - round.base;
        match next {
            Some(record) => self.adopt(now, round.number, record),
            None if step == 1 => {
                self.confirmed_at = self.confirmed_at.max(Some(round.started_at));
                self.stride = 1;
            }
            None => (self.stride, self.round_at) = (step / 2, None),
        }
    }

    /// The date stays: while the next record was absent, all later ones were absent, too.
    fn adopt(&mut self, now: Instant, number: u64, record: Record) {
        // W-06: the vote was elsewhere in between, so it must not count as uninterrupted.
        let is_followed = |last: &Last| last.was_asked && last.number + 1 == number;
        if !self.last.as_ref().is_some_and(is_followed) || !record.members.contains(self.node) {
            self.withdraw();
        }
        if self.confirmed_at.is_none() && self.last.is_some() {
            self.stride = (self.stride * 2).min(STRIDE_MAX);
        }
        let clear_at = now + record.earlier;
        self.last = Some(Last { number, record, clear_at, was_asked: false });
        self.rounds.clear();
        self.round_at = None;
    }

    fn lose(&mut self, number: u64) {
        (self.lost, self.confirmed_at, self.stride) = (Some(number), None, 1);
        self.withdraw();
    }

    fn withdraw(&mut self) {
        if self.voted.take().is_some() {
            self.outputs.push_back(Output::Withdraw);
        }
    }
}

#[cfg(test)]
mod tests;
