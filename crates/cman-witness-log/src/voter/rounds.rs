//! Follows the witness's log on the store, and appends records to it (W-03).
//!
//! The *store* is the shared storage that has the log, and the nodes that the last record names
//! have the witness's vote. A *question* says for which members this node wants that vote. A
//! record's *hold* is how long its nodes may still act after the next record has been created.
//!
//! The voter needs to know two things: the last record of the log, and a recent time at which that
//! record was certainly still the last one. It finds out in *rounds*. If record 7 is the last one
//! that it knows, a round has two steps:
//!
//! 1. Read record 8. A voter that wants to write tries to create record 8 instead.
//! 2. Read record 7 again. A store that was emptied, or is not mounted, has no record 8 either, so
//!    the first answer counts only if record 7 is still there.
//!
//! If record 8 was absent, the log is *confirmed* as of the time when the round began. Otherwise
//! record 8 becomes the last known record. Rounds begin by the clock, and overlap if the store is
//! slow. They need no timeout, because a late answer merely confirms an early time.
//!
//! A voter that has not confirmed the log yet must first search for its end. It skips ahead, and
//! doubles its step after each record that it finds, and halves it after each one that is absent.

use super::{Last, Output, Standing, Voter};
use crate::record::{CLOSING_MARK, Record, Stamp};
use cman_types::{Instant, witness::Question};

/// The oldest round is forgotten when more than this many are waiting for the store.
const ROUNDS_MAX: usize = 16;
/// The longest step in the search for the end of the log.
const STRIDE_MAX: u64 = 1 << 32;
/// Stands for the number of the last known record while none is known. Records count from 1.
const NO_RECORD: u64 = 0;

/// Connects a request with its answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(u64);

/// A request to the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Request {
    /// Read the record with this number, bypassing all caches.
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
    /// The store is a disk, which keeps only its last record. That record is a later one, with this
    /// number and this content (DW-05).
    Later(u64, Vec<u8>),
    /// The store is a disk that does not have the log of this witness (DW-02).
    Gone,
    /// The record has been created with the content of the request.
    Created,
    /// Anything else. A record may have been created all the same, or may be created later.
    Failed,
}

/// A round that is waiting for an answer of the store.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Round {
    started_at: Instant,
    /// The number of the last known record when the round began.
    base: u64,
    /// The number of the record that the first step reads or creates.
    number: u64,
    phase: Phase,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    /// The first step tries to create this record.
    Creating(Record),
    /// The first step reads.
    Reading,
    /// The second step is in progress. The first one has found this record, or none.
    Verifying(Option<Record>),
}

impl Voter {
    /// Returns when [`advance`](Self::advance) must be called at the latest.
    #[must_use]
    pub fn due(&self) -> Instant {
        let (Some(round_at), Some(question)) = (self.round_at, &self.question) else {
            return Instant::ZERO;
        };

        // A disk serves one request at a time, so a further round would only lengthen its queue.
        // Older rounds are ignored here: after a long hang, their requests may have been dropped.
        let is_unanswered = self.rounds.values().any(|round| round.started_at >= round_at);
        let has_succeeded = self.confirmed_at >= Some(round_at) && !self.wants_to_write;

        // A vote lasts two poll intervals. Checking two to four times per interval lets several
        // rounds fail before it expires.
        let pause = if self.is_serial && is_unanswered {
            question.poll * 2
        } else if has_succeeded {
            question.poll / 2
        } else {
            question.poll / 4
        };
        (round_at + pause).min(self.yields_until.unwrap_or(Instant::FAR))
    }

    pub(super) fn start_round(&mut self, now: Instant, question: &Question) {
        self.round_at = Some(now);
        if self.wants_to_write {
            return self.write(now, question);
        }

        let base = self.last.as_ref().map_or(NO_RECORD, |last| last.number);
        let number = base.saturating_add(self.stride);
        let round = Round { started_at: now, base, number, phase: Phase::Reading };
        self.send(round, Request::Read(number));
    }

    /// Begins a round that tries to create the next record, for the members of the question.
    pub(super) fn write(&mut self, now: Instant, question: &Question) {
        let fenced = self.fenced_for(question).cloned();
        let Some(last) = &mut self.last else { return };

        // Record 1 gives no vote, and has no hold. But the cluster may have used another
        // tie-breaker until now, so the first real record waits as if it had a predecessor like
        // itself.
        let previous_hold = if last.number == 1 { question.hold } else { last.record.hold };
        let record = Record {
            stamp: Stamp::of(question),
            members: question.members.clone(),
            hold: question.hold,
            // Nodes may still act on the last record for its hold, and on older ones until
            // `clear_at`.
            earlier: previous_hold.max(last.clear_at.since(now)),
            streak_start: last.record.continued_streak(last.number, &question.members),
            fenced,
        };

        // A node that alone is named has a *sole* vote, which it keeps without checking the log.
        // But any other node that the new record names may later write a record without this node.
        // So the sole vote must end before the request leaves (W-11).
        if record.sole_member() != Some(self.node) {
            last.is_unshared = false;
            self.is_sole = false;
            self.outputs.push_back(Output::Share);
        }

        let base = last.number;
        let number = base.saturating_add(1);
        let request = Request::Create(number, record.encode(&self.id, number));
        self.send(Round { started_at: now, base, number, phase: Phase::Creating(record) }, request);
    }

    fn send(&mut self, round: Round, request: Request) {
        self.requests += 1;
        self.rounds.insert(RequestId(self.requests), round);
        self.outputs.push_back(Output::Request(RequestId(self.requests), request));
        if self.rounds.len() > ROUNDS_MAX {
            self.rounds.pop_first();
        }
    }

    /// Handles an answer of the store. The caller must read `now` after the answer has arrived.
    pub fn on_answer(&mut self, now: Instant, request: RequestId, answer: Answer) {
        let Some(round) = self.rounds.remove(&request) else { return };
        let Round { base, number, .. } = round;

        match (round.phase.clone(), answer) {
            (Phase::Creating(record), Answer::Created) => self.verify(now, round, Some(record)),
            // The record may exist already, or may have been created in spite of an error. Only a
            // read can tell whose it is.
            (Phase::Creating(_), _) => {
                self.send(Round { phase: Phase::Reading, ..round }, Request::Read(number));
            }

            (Phase::Reading, Answer::Absent) => self.verify(now, round, None),
            (Phase::Reading, Answer::Found(bytes)) => match self.decode(&bytes, number) {
                Ok(record) => self.verify(now, round, Some(record)),
                Err(why) => self.give_up(why),
            },

            // A disk gives this answer only if it has this witness's log, so no second step is
            // needed.
            (_, Answer::Later(number, bytes)) => match self.decode(&bytes, number) {
                Ok(record) => self.finish(now, &Round { number, ..round }, Some(record)),
                Err(why) => self.give_up(why),
            },
            // If no record is known yet, the missing one is record 1.
            (_, Answer::Gone) => self.give_up(Standing::Lost(base.max(1))),

            (Phase::Verifying(next), Answer::Found(bytes))
                if Record::decode(&bytes, &self.id, base).as_ref() == self.last_record() =>
            {
                self.finish(now, &round, next);
            }
            (Phase::Verifying(_), Answer::Found(_) | Answer::Absent) => {
                self.give_up(Standing::Lost(base))
            }

            // The round has failed, and the next one begins by the clock.
            (Phase::Reading | Phase::Verifying(_), Answer::Created | Answer::Failed) => {}
        }
    }

    fn last_record(&self) -> Option<&Record> {
        self.last.as_ref().map(|last| &last.record)
    }

    fn decode(&self, bytes: &[u8], number: u64) -> Result<Record, Standing> {
        let why = if bytes == CLOSING_MARK { Standing::Closed } else { Standing::Lost(number) };
        Record::decode(bytes, &self.id, number).ok_or(why)
    }

    /// Begins the second step of a round. `next` is the record that the first step has found.
    fn verify(&mut self, now: Instant, round: Round, next: Option<Record>) {
        match (round.base, next) {
            // Every log is created with its first record, so this store does not have the log.
            (NO_RECORD, None) => self.give_up(Standing::Lost(1)),
            (NO_RECORD, next) => self.finish(now, &round, next),
            (base, next) => {
                self.send(Round { phase: Phase::Verifying(next), ..round }, Request::Read(base));
            }
        }
    }

    /// Draws the conclusion from a round that has succeeded.
    fn finish(&mut self, now: Instant, round: &Round, next: Option<Record>) {
        self.broken = None;
        let step = round.number - round.base;
        match next {
            Some(record) => self.adopt(now, round.number, record),
            None if step == 1 => {
                self.confirmed_at = self.confirmed_at.max(Some(round.started_at));
                self.stride = 1;
            }
            // The search has jumped past the end of the log, and goes on at once with a shorter
            // step.
            None => {
                self.stride = step / 2;
                self.round_at = None;
            }
        }
    }

    /// Makes a newly found record the last known one.
    ///
    /// `confirmed_at` stays valid, because the records after this one did not exist then either.
    fn adopt(&mut self, now: Instant, number: u64, record: Record) {
        // The vote may have belonged to other nodes in between: to those of a record that was
        // skipped, or of a delayed write. It must then count as new, so that the node waits (W-06).
        // The vote continues only if the record directly follows one whose members this node has
        // asked for, and names this node too.
        let follows_own_record = |last: &Last| last.was_asked && last.number + 1 == number;
        let continues = self.last.as_ref().is_some_and(follows_own_record)
            && record.members.contains(self.node);
        if self.voted.is_some() && !continues {
            self.withdraw();
        }

        let is_searching_for_end = self.confirmed_at.is_none() && self.last.is_some();
        if is_searching_for_end {
            self.stride = (self.stride * 2).min(STRIDE_MAX);
        }

        // A sole vote needs the certainty (`is_unshared`) that no write of the next record is on
        // its way. An earlier run of this program may have sent one, unless this run has confirmed
        // the log before `record` appeared. This run may also have allowed another node to write
        // the next record (W-18).
        let has_consented = self.consent.is_some_and(|consent| number <= consent.after);
        let is_unshared = self.confirmed_at.is_some() && !has_consented;

        let clear_at = now + record.earlier;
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

    /// Withdraws the vote because the log is missing, damaged or closed.
    fn give_up(&mut self, why: Standing) {
        self.broken = Some(why);
        self.confirmed_at = None;
        self.stride = 1;
        self.withdraw();
    }
}
