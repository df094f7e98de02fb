//! Reads and extends the log, and votes by it.
//!
//! A *round* asks the store for the record after the last known one, or tries to create it, and
//! then reads the last known one again. Rounds begin by the clock, and overlap if the store is
//! slow. No decision needs a time limit: an answer that comes late proves something about an early
//! time, and the vote carries that time.

mod fenced;
mod handover;
mod tie;

pub use handover::Consent;
pub use tie::NetworkFaults;

use crate::record::{CLOSING_MARK, FencedNodes, Record, Stamp};
use cman_types::{
    ConfigId, FeatureLevel, Instant, NodeId, NodeSet,
    hash::fnv_1a,
    witness::{Question, ViewName},
};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use tie::SeenFaults;

/// The oldest round is forgotten when more than this many wait for the store.
const ROUNDS_MAX: usize = 16;
/// The longest step of the search for the end of the log.
const STRIDE_MAX: u64 = 1 << 32;
/// The periods between two attempts to repeat a record (W-11, W-15).
const REPEAT_POLLS: u32 = 10;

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
    /// A disk keeps only its last record, which has this higher number and this content (DW-05).
    Later(u64, Vec<u8>),
    /// The disk does not have the log of this witness (DW-02).
    Gone,
    /// The record has the content of this request.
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
        /// A new vote does not count before this time; zero if the usual wait suffices (W-07).
        clear_at: Instant,
        /// No other node can get the vote, so the node keeps it without further reports (W-11).
        is_sole: bool,
    },
    /// Tell the node that it keeps the vote no longer by itself. Send no later request before the
    /// node has replied.
    Share,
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
    /// The witness was removed (W-12).
    Closed,
    /// Its members are no majority, even with the witness.
    TooFew,
    /// These nodes went on without it, or in a view that it has missed.
    Behind(NodeSet),
    /// It has started alone with long leases, and lets the others write first for this long (W-16).
    Defers(Duration),
    /// Its network has a fault, so it lets the others write first until this time (W-17).
    Yields(Instant),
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
    learned_at: Instant,
    /// From then on no node acts by an earlier record.
    clear_at: Instant,
    /// Whether this node has asked for its members since it knows it.
    was_asked: bool,
    /// Whether no program of this node can have sent a next record that names another node.
    is_unshared: bool,
    /// The last ring that has got a vote by this record, and the configuration of that question.
    voted_ring: Option<(ViewName, ConfigId)>,
    /// Since when this node could replace it with one that leaves another node out (W-17).
    tie_began_at: Option<Instant>,
    /// The question for which a named node lets this one write the next record (W-18).
    permitted: Option<Stamp>,
}

impl Last {
    /// Whether each new program would wait for longer times that have long ended, and this node
    /// may write the record again without them (W-15).
    fn has_outdated_wait(&self, now: Instant, question: &Question) -> bool {
        let may_write = question.suffices && self.record.stamp <= Stamp::of(question);
        may_write && self.record.earlier > self.record.hold && now >= self.clear_at
    }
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
    /// Why the log cannot be used, until a round succeeds.
    broken: Option<Standing>,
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
    /// Whether the feature level permits a sole vote, and one that counts later.
    has_terms: bool,
    /// Whether the node keeps its vote by itself.
    is_sole: bool,
    /// The earliest time for the next attempt to repeat a record.
    repeat_at: Instant,
    /// Whether the store serves one request at a time, so that rounds cannot overlap.
    is_serial: bool,
    faults: SeenFaults,
    /// Whether the other side of a tie could run more services than this one.
    runs_fewer_services: bool,
    installed_ring: Option<ViewName>,
    /// When the present delay of a write ends (W-17).
    yields_until: Option<Instant>,
    /// The highest consent that this program has given (W-18).
    consent: Option<Consent>,
    /// The absent nodes that count as fenced by their watchdogs (W-22).
    fenced: Option<FencedNodes>,
    outputs: VecDeque<Output>,
}

impl Voter {
    /// For the witness with this id. `is_sole`: whether the node has kept the vote of an earlier
    /// program. Otherwise it has none.
    #[must_use]
    pub const fn new(node: NodeId, id: String, is_sole: bool) -> Self {
        Self {
            node,
            id,
            last: None,
            confirmed_at: None,
            broken: None,
            stride: 1,
            rounds: BTreeMap::new(),
            requests: 0,
            round_at: None,
            question: None,
            voted: None,
            writes: false,
            takes: false,
            has_terms: false,
            is_sole,
            repeat_at: Instant::ZERO,
            is_serial: false,
            faults: SeenFaults::NONE,
            runs_fewer_services: false,
            installed_ring: None,
            yields_until: None,
            consent: None,
            fenced: None,
            outputs: VecDeque::new(),
        }
    }

    /// An operator declares that all other nodes are off: one record is written for the members of
    /// this node, whichever nodes the last one names (W-08).
    pub const fn take(&mut self) {
        (self.takes, self.round_at) = (true, None);
    }

    /// Sets the feature level of the configuration in force.
    pub fn set_level(&mut self, level: FeatureLevel) {
        self.has_terms = level >= FeatureLevel::SOLE_VOTE;
    }

    /// The store serves one request at a time, as a disk does (DW-01).
    pub const fn set_serial(&mut self, is_serial: bool) {
        self.is_serial = is_serial;
    }

    /// Whether the node keeps its vote without the store (W-11).
    #[must_use]
    pub const fn is_sole(&self) -> bool {
        self.is_sole
    }

    /// Another member has read the record with this number. If that is newer than the end of the
    /// log that this node has confirmed, a false declaration may have taken its sole vote (W-11).
    pub fn on_record_of_member(&mut self, number: u64) {
        let is_comparable = self.is_sole && self.confirmed_at.is_some();
        if let Some(last) = self.last.as_mut().filter(|last| is_comparable && last.number < number)
        {
            last.is_unshared = false;
            self.withdraw();
        }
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

    /// Identifies the run of records, up to the last known one, in which no node was added. As long
    /// as it stays the same, no node that was left out has had the vote again (W-20). Report it to
    /// the node before each vote.
    #[must_use]
    pub fn streak(&self) -> Option<u64> {
        let (number, record) = self.last()?;
        let first = record.streak_start.unwrap_or(number);
        // The log of another witness uses the same numbers.
        Some(fnv_1a(format!("{} {first}", self.id).as_bytes()))
    }

    /// When [`advance`](Self::advance) must be called at the latest. A round that has not ended
    /// well is repeated twice as soon (W-03).
    #[must_use]
    pub fn due(&self) -> Instant {
        let (Some(at), Some(question)) = (self.round_at, &self.question) else {
            return Instant::ZERO;
        };
        // While the newest round waits, a further one would only lengthen the queue. Older rounds
        // do not count: the program drops requests during a long hang, and those never end.
        let is_queued = self.is_serial && self.rounds.values().any(|round| round.started_at >= at);
        let pause = if is_queued {
            question.poll * 2
        } else if self.confirmed_at >= Some(at) && !self.writes {
            question.poll / 2
        } else {
            question.poll / 4
        };
        (at + pause).min(self.yields_until.unwrap_or(Instant::FAR))
    }

    /// Call this after each answer, for each new question, and when it is due. Read `now` *before*
    /// asking the node: then the node can refuse a vote that is older than its configuration
    /// (W-07).
    pub fn advance(&mut self, now: Instant, question: &Question) {
        if self.question.as_ref() != Some(question) {
            self.enter_question(question);
        }
        if self.is_sole && self.confirmed_at.is_some() {
            self.check_sole_vote(question);
        }
        if let Some(last) = &mut self.last {
            last.was_asked |= last.record.members == question.members;
        }
        self.note_tie(now, question);
        let standing = self.standing(now);
        self.yields_until = None;
        if let Standing::Yields(until) = standing {
            self.yields_until = Some(until);
            self.renew_waiting_ring(question);
        }
        let waits = standing == Standing::Waits;
        if standing == Standing::Votes || waits && self.has_terms {
            self.vote(now, question, waits);
        }
        self.takes &= !matches!(standing, Standing::Votes | Standing::Waits);
        let wrote = core::mem::replace(&mut self.writes, standing == Standing::Writes);
        if now >= self.due() || (self.writes && !wrote) {
            self.start_round(now, question);
        }
    }

    fn enter_question(&mut self, question: &Question) {
        if let Some(before) = self.question.replace(question.clone()) {
            // W-08: a member that leaves was not declared off.
            self.takes &= before.members.iter().all(|node| question.members.contains(node));
            // W-11: the node ends a sole vote when it switches to another period or base token.
            self.is_sole &= (before.poll, before.wait) == (question.poll, question.wait);
        }
        // W-08: otherwise a node that the last record names would start alone and act.
        self.takes |= question.is_declared;
        self.round_at = None;
    }

    /// Compares a sole vote with the end of the log. An earlier program may have reported it, so
    /// this one takes it over as its own.
    fn check_sole_vote(&mut self, question: &Question) {
        match &mut self.last {
            Some(last) if last.record.sole_member() == Some(self.node) => {
                last.was_asked = true;
                self.voted.get_or_insert((question.ring, Instant::ZERO));
            }
            _ => self.withdraw(),
        }
    }

    /// W-04, W-11.
    fn vote(&mut self, now: Instant, question: &Question, waits: bool) {
        let (Some(last), Some(confirmed_at)) = (&mut self.last, self.confirmed_at) else { return };
        last.voted_ring = Some((question.ring, question.config));
        let is_alone =
            self.has_terms && question.suffices && last.record.sole_member() == Some(self.node);
        let (ring, is_sole) = (question.ring, is_alone && last.is_unshared);
        if self.voted.replace((ring, confirmed_at)) != Some((ring, confirmed_at)) {
            self.is_sole |= is_sole;
            let clear_at = if waits { last.clear_at } else { Instant::ZERO };
            self.outputs.push_back(Output::Vote { ring, confirmed_at, clear_at, is_sole });
        }
        // A sole vote needs the number that a late write may be on its way to. The rounds that read
        // go on beside this one, so a store that takes no writes does not cost the vote.
        let repeats = (is_alone && !is_sole) || last.has_outdated_wait(now, question);
        if (repeats || self.has_unrecorded_fencing(question)) && now >= self.repeat_at {
            self.repeat_at = now + question.poll * REPEAT_POLLS;
            self.write(now, question);
        }
    }

    /// W-08: a declaration is about absent nodes, so it does not take the sole vote of a member.
    fn may_take(&self, record: &Record, question: &Question) -> bool {
        let is_other_member = |node| node != self.node && question.members.contains(node);
        self.takes && !(self.has_terms && record.sole_member().is_some_and(is_other_member))
    }

    /// W-16: the whole time for which this node does not write, unless that is over.
    fn deferral(&self, now: Instant, question: &Question) -> Option<Duration> {
        let last = self.last.as_ref().filter(|last| !last.was_asked && !self.takes)?;
        let (named, hold) = (&last.record.members, question.hold);
        let drops_others =
            question.members.len() == 1 && named.len() > 1 && named.contains(self.node);
        // With the lease of `<totem>`, the hold exceeds the wait only by the error of the clocks.
        let is_long = self.has_terms && hold > question.wait * 21 / 20;
        let time = hold * 4 / 3 + question.wait;
        (drops_others && is_long && now < last.learned_at + time).then_some(time)
    }

    /// Why this node has the vote, or lacks it (W-04, W-05).
    #[must_use]
    pub fn standing(&self, now: Instant) -> Standing {
        if let Some(broken) = &self.broken {
            return broken.clone();
        }
        let (Some(Last { record, clear_at, permitted, .. }), Some(question), Some(confirmed_at)) =
            (&self.last, &self.question, self.confirmed_at)
        else {
            return Standing::Unconfirmed;
        };
        let is_named = record.members.contains(self.node);
        let is_permitted = *permitted == Some(Stamp::of(question));
        if now >= confirmed_at + question.poll * 2 {
            Standing::Unconfirmed
        } else if record.members == question.members && record.hold == question.hold {
            if now + question.wait < *clear_at { Standing::Waits } else { Standing::Votes }
        } else if !question.suffices {
            Standing::TooFew
        } else if self.may_take(record, question)
            || ((is_named || is_permitted) && record.stamp < Stamp::of(question))
        {
            let defers = self.deferral(now, question).map(Standing::Defers);
            let yields = self.end_of_yielding(now, question).map(Standing::Yields);
            defers.or(yields).unwrap_or(Standing::Writes)
        } else {
            Standing::Behind(record.members.clone())
        }
    }

    fn start_round(&mut self, now: Instant, question: &Question) {
        self.round_at = Some(now);
        if self.writes {
            return self.write(now, question);
        }
        let base = self.last.as_ref().map_or(0, |last| last.number);
        let number = base.saturating_add(self.stride);
        self.send(
            Round { started_at: now, base, number, phase: Phase::Reads },
            Request::Read(number),
        );
    }

    /// Begins a round that tries to create the next record.
    fn write(&mut self, now: Instant, question: &Question) {
        let fenced = self.fenced_for(question).cloned();
        let Some(last) = &mut self.last else { return };
        // Before the first vote, something else may have decided between halves.
        let hold = if last.number == 1 { question.hold } else { last.record.hold };
        let record = Record {
            stamp: Stamp::of(question),
            members: question.members.clone(),
            hold: question.hold,
            earlier: hold.max(last.clear_at.since(now)),
            streak_start: last.record.continued_streak(last.number, &question.members),
            fenced,
        };
        if record.sole_member() != Some(self.node) {
            (last.is_unshared, self.is_sole) = (false, false);
            self.outputs.extend(self.has_terms.then_some(Output::Share));
        }
        let (base, number) = (last.number, last.number.saturating_add(1));
        let request = Request::Create(number, record.encode(&self.id, number));
        self.send(Round { started_at: now, base, number, phase: Phase::Creates(record) }, request);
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
            (Phase::Reads, Answer::Found(bytes)) => match self.decode(&bytes, number) {
                Ok(record) => self.verify(now, round, Some(record)),
                Err(why) => self.give_up(why),
            },
            // The same look has found the header of this log, so there is nothing to verify.
            (_, Answer::Later(number, bytes)) => match self.decode(&bytes, number) {
                Ok(record) => self.finish(now, &Round { number, ..round }, Some(record)),
                Err(why) => self.give_up(why),
            },
            (_, Answer::Gone) => self.give_up(Standing::Lost(base.max(1))),
            (Phase::Verifies(next), Answer::Found(bytes))
                if Record::decode(&bytes, &self.id, base).as_ref()
                    == self.last().map(|it| it.1) =>
            {
                self.finish(now, &round, next);
            }
            (Phase::Verifies(_), Answer::Found(_) | Answer::Absent) => {
                self.give_up(Standing::Lost(base))
            }
            (Phase::Reads | Phase::Verifies(_), Answer::Created | Answer::Failed) => {}
        }
    }

    fn decode(&self, bytes: &[u8], number: u64) -> Result<Record, Standing> {
        let why = if bytes == CLOSING_MARK { Standing::Closed } else { Standing::Lost(number) };
        Record::decode(bytes, &self.id, number).ok_or(why)
    }

    /// A store that was emptied or is not mounted lacks the next record, too. So an answer counts
    /// only if the last known record is there afterwards (W-03).
    fn verify(&mut self, now: Instant, round: Round, next: Option<Record>) {
        match (round.base, next) {
            (0, None) => self.give_up(Standing::Lost(1)),
            (0, next) => self.finish(now, &round, next),
            (base, next) => {
                self.send(Round { phase: Phase::Verifies(next), ..round }, Request::Read(base));
            }
        }
    }

    fn finish(&mut self, now: Instant, round: &Round, next: Option<Record>) {
        self.broken = None;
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
        let continues =
            self.last.as_ref().is_some_and(is_followed) && record.members.contains(self.node);
        if self.voted.is_some() && !continues {
            self.withdraw();
        }
        if self.confirmed_at.is_none() && self.last.is_some() {
            self.stride = (self.stride * 2).min(STRIDE_MAX);
        }
        let clear_at = now + record.earlier;
        // With a date the record is newer than this program, so no earlier program knew it.
        // This program may have consented to its successor before it could read it (W-18).
        let has_consented = self.consent.is_some_and(|consent| number <= consent.after);
        let is_unshared = self.confirmed_at.is_some() && !has_consented;
        self.last = Some(Last {
            number,
            record,
            learned_at: now,
            clear_at,
            was_asked: false,
            is_unshared,
            voted_ring: None,
            tie_began_at: None,
            permitted: None,
        });
        self.rounds.clear();
        self.round_at = None;
    }

    fn give_up(&mut self, why: Standing) {
        (self.broken, self.confirmed_at, self.stride) = (Some(why), None, 1);
        self.withdraw();
    }

    fn withdraw(&mut self) {
        let was_sole = core::mem::take(&mut self.is_sole);
        if self.voted.take().is_some() || was_sole {
            self.outputs.push_back(Output::Withdraw);
        }
    }
}

#[cfg(test)]
mod tests;
