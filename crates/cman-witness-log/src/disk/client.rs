//! Reads and creates the records of the witness's log, by Disk Paxos (Gafni and Lamport) with one
//! shared disk.
//!
//! The *witness* breaks the tie when a cluster splits in half, and its log consists of numbered
//! records. Each node owns one *slot* on the disk, which it stores in two copies. A *look* is a
//! read of all slots. The caller begins a request, and then alternates between looking and carrying
//! out the [`Step`] that the [`Client`] returns. The client takes even its own state from each
//! look, so a request may be cut short at any point, by an error or by a crash.
//!
//! To create a record, a node stores three states, and looks after each one (DW-04):
//!
//! 1. A *promise*, which is a *ballot* (the number of an attempt) higher than any on the disk.
//! 2. A *proposal* with that ballot. If the disk already has proposals, the node must adopt the
//!    text of the highest, because that text may have been decided. Otherwise it uses its own.
//! 3. The proposed text as the decided record.
//!
//! Suppose that n1 and n2 compete, and that n2 has the higher ballot. Each writes before it looks,
//! so at least one sees the other. Either n1 sees the higher ballot and backs off, or n2 sees n1's
//! proposal and adopts it. In both cases only one text is decided.

use super::slot::{Ballot, Proposal, Slot, State};
use crate::{Answer, Request};
use cman_types::Instant;
use core::time::Duration;
use std::sync::Arc;

/// A request fails after this many looks. A creation without a conflict needs four or five.
const LOOKS_MAX: u32 = 32;

/// What the caller must do after a look.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// Write the state to the copies of this node's slot, in the given order, and look again.
    Store([usize; 2], State),
    /// Wait for [`pause_after_conflict`], and look again.
    Pause,
    /// The request has ended.
    Answer(Answer),
}

/// Returns how long to back off after seeing a higher ballot: between 1 and 4 times `step`, which
/// is the time that the last store and look took.
///
/// That lets the competitor finish, and the random part separates two nodes that both back off.
#[must_use]
pub fn pause_after_conflict(step: Duration, random: u8) -> Duration {
    step + step * 3 * u32::from(random) / u32::from(u8::MAX)
}

/// One node's access to one log on the disk. It serves one request at a time (DW-01).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Client {
    slot: usize,
    /// The poll period of the witness, after which an unchanged proposal counts as abandoned.
    poll: Duration,
    /// The undecided proposal that the last read has found, and when it was first seen.
    unfinished: Option<(Attempt, Instant)>,
    job: Option<Job>,
}

/// Identifies one attempt to create a record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Attempt {
    number: u64,
    ballot: Ballot,
}

/// The request in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Job {
    request: Request,
    /// The attempt for which this request has stored a promise.
    attempt: Option<Attempt>,
    looks: u32,
}

impl Job {
    /// Returns the ballot that this request has promised for the record `number`, if any.
    fn ballot_for(&self, number: u64) -> Option<Ballot> {
        self.attempt.filter(|attempt| attempt.number == number).map(|attempt| attempt.ballot)
    }
}

/// What one look shows.
struct Look<'a> {
    own_slot: &'a Slot,
    own: &'a State,
    /// The state with the last decided record, and the highest promise for the next one.
    newest: &'a State,
    /// The proposal with the highest ballot for the next record.
    proposal: Option<&'a Proposal>,
}

impl<'a> Look<'a> {
    /// Returns `None` if a slot has no valid copy, because it may have held a newer record (DW-02).
    fn of(slots: &'a [Slot], own: usize) -> Option<Self> {
        let states = slots.iter().map(Slot::state).collect::<Option<Vec<_>>>()?;
        let newest = *states.iter().max()?;
        let competing = states.iter().filter(|state| state.number == newest.number);
        let proposal = competing.filter_map(|state| state.accepted.as_ref()).max();
        Some(Self { own_slot: slots.get(own)?, own: states.get(own)?, newest, proposal })
    }

    fn store(&self, state: State) -> Step {
        Step::Store(self.own_slot.write_order(), state)
    }
}

impl Client {
    /// Creates the client of the node that owns the slot with this index.
    #[must_use]
    pub const fn new(slot: usize, poll: Duration) -> Self {
        Self { slot, poll, unfinished: None, job: None }
    }

    /// Begins a request, and abandons any unfinished one. The caller must look next.
    pub fn begin(&mut self, request: Request) {
        self.job = Some(Job { request, attempt: None, looks: 0 });
    }

    /// Returns the next step. The look must have begun after the previous step had finished.
    pub fn on_look(&mut self, now: Instant, slots: &[Slot]) -> Step {
        let Some(mut job) = self.job.take() else { return Step::Answer(Answer::Failed) };
        job.looks += 1;

        let step = match Look::of(slots, self.slot) {
            Some(look) if job.looks <= LOOKS_MAX => self.advance(now, &mut job, &look),
            _ => None,
        };
        let step = step.unwrap_or(Step::Answer(Answer::Failed));
        if !matches!(step, Step::Answer(_)) {
            self.job = Some(job);
        }
        step
    }

    /// Returns the next step, or `None` if the request fails.
    fn advance(&mut self, now: Instant, job: &mut Job, look: &Look<'_>) -> Option<Step> {
        let State { number: last, record, .. } = look.newest;

        // Before it answers, a node brings both copies of its own slot up to date. Otherwise a torn
        // write could destroy the only copy of a record on which it has already acted (DW-05).
        if look.own.number < *last {
            return Some(look.store(State::decided(*last, Arc::clone(record))));
        }
        if !look.own_slot.is_complete() {
            return Some(look.store(look.own.clone()));
        }

        let next = last.checked_add(1)?;
        let answer = match &job.request {
            Request::Create(number, text) if *number == next => {
                let text = Arc::from(text.as_slice());
                return self.compete(job, look, next, Some(text));
            }
            // The record has been decided with this node's text, by this node or by another one.
            Request::Create(number, text) if number == last && **text == **record => {
                Answer::Created
            }
            Request::Create(..) => Answer::Failed,
            Request::Read(_) if self.read_must_complete_proposal(now, job, look, next) => {
                return self.compete(job, look, next, None);
            }
            Request::Read(number) if number > last => Answer::Absent,
            Request::Read(number) if number == last => Answer::Found(record.to_vec()),
            // The disk keeps only the last record.
            Request::Read(_) => Answer::Later(*last, record.to_vec()),
        };
        Some(Step::Answer(answer))
    }

    /// Returns the next of the three steps that create the record `next` (DW-04). `own_text` is
    /// `None` for a read, which only completes a proposal that is already on the disk.
    fn compete(
        &self,
        job: &mut Job,
        look: &Look<'_>,
        next: u64,
        own_text: Option<Arc<[u8]>>,
    ) -> Option<Step> {
        let Some(ballot) = job.ballot_for(next) else {
            // Step 1: promise.
            let promised = look.newest.promised.next(self.slot)?;
            job.attempt = Some(Attempt { number: next, ballot: promised });
            return Some(look.store(State { promised, ..look.own.clone() }));
        };

        if look.newest.promised != ballot {
            // Another node has outbid this one, which starts over after a pause.
            job.attempt = None;
            return Some(Step::Pause);
        }

        let Some(proposal) = look.own.accepted.as_ref().filter(|own| own.ballot == ballot) else {
            // Step 2: propose.
            let text = look.proposal.map(|highest| Arc::clone(&highest.text)).or(own_text)?;
            let accepted = Some(Proposal { ballot, text });
            return Some(look.store(State { accepted, ..look.own.clone() }));
        };

        // Step 3: decide.
        Some(look.store(State::decided(next, Arc::clone(&proposal.text))))
    }

    /// Whether a read has to complete a proposal for the record `next` before it answers.
    ///
    /// A proposal that its node has abandoned would be adopted by whoever writes next, perhaps
    /// weeks later, when it names the wrong nodes. So it is decided as soon as possible (DW-06).
    fn read_must_complete_proposal(
        &mut self,
        now: Instant,
        job: &Job,
        look: &Look<'_>,
        next: u64,
    ) -> bool {
        if job.attempt.is_none() {
            return self.is_proposal_abandoned(now, look, next);
        }
        // The read has already begun to complete the proposal. If another node has outbid it since,
        // it leaves the rest to that node.
        job.ballot_for(next) == Some(look.newest.promised)
    }

    /// Notes the highest proposal for the record `next`, and returns whether it has been unchanged
    /// for a poll period.
    fn is_proposal_abandoned(&mut self, now: Instant, look: &Look<'_>, next: u64) -> bool {
        let Some(proposal) = look.proposal else {
            self.unfinished = None;
            return false;
        };
        let found = Attempt { number: next, ballot: proposal.ballot };
        let first_seen = match self.unfinished {
            Some((known, first_seen)) if known == found => first_seen,
            _ => now,
        };
        self.unfinished = Some((found, first_seen));
        now >= first_seen + self.poll
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_secs(1);

    /// Returns a disk with two slots, whose last record is number 1.
    fn disk() -> Vec<Slot> {
        vec![Slot::of(State::decided(1, Arc::from(*b"first"))); 2]
    }

    /// Carries out at most `steps` steps of the current request. Returns its answer if it has
    /// ended.
    fn run(client: &mut Client, now: Instant, disk: &mut [Slot], steps: u32) -> Option<Answer> {
        for _ in 0..steps {
            match client.on_look(now, disk) {
                Step::Store(_, state) => disk[client.slot] = Slot::of(state),
                Step::Pause => {}
                Step::Answer(answer) => return Some(answer),
            }
        }
        None
    }

    fn ask(client: &mut Client, now: Instant, disk: &mut [Slot], request: Request) -> Answer {
        client.begin(request);
        run(client, now, disk, LOOKS_MAX + 1).unwrap()
    }

    fn create(number: u64, text: &str) -> Request {
        Request::Create(number, text.into())
    }

    /// A record is created once and without a gap. A read of an overwritten record returns the last
    /// one instead (DW-04, DW-05).
    #[test]
    fn only_the_next_record_is_created_and_only_the_last_one_is_kept() {
        let mut disk = disk();
        let mut clients = [0, 1].map(|slot| Client::new(slot, POLL));
        let [one, other] = &mut clients;
        let mut ask = |client: &mut Client, request| ask(client, Instant::ZERO, &mut disk, request);

        assert_eq!(ask(one, create(3, "gap")), Answer::Failed);
        assert_eq!(ask(one, create(2, "a")), Answer::Created);
        assert_eq!(ask(other, create(2, "b")), Answer::Failed);

        assert_eq!(ask(other, Request::Read(1)), Answer::Later(2, b"a".to_vec()));
        assert_eq!(ask(other, Request::Read(2)), Answer::Found(b"a".to_vec()));
        assert_eq!(ask(other, Request::Read(3)), Answer::Absent);
    }

    /// One node stops after its promise and its proposal, and the other one keeps reading (DW-06).
    #[test]
    fn a_read_completes_a_proposal_that_is_unchanged_for_the_period() {
        let mut disk = disk();
        let [mut one, mut other] = [0, 1].map(|slot| Client::new(slot, POLL));
        one.begin(create(2, "a"));
        let steps = 2;
        assert_eq!(run(&mut one, Instant::ZERO, &mut disk, steps), None);

        // The period counts from the first read that sees the proposal.
        let mut read_at = |time| ask(&mut other, Instant::ZERO + time, &mut disk, Request::Read(2));
        assert_eq!(read_at(POLL), Answer::Absent);
        assert_eq!(read_at(POLL * 3 / 2), Answer::Absent);
        assert_eq!(read_at(POLL * 2), Answer::Found(b"a".to_vec()));
    }

    /// The damaged slot may have held a newer record, so no answer would be safe (DW-02).
    #[test]
    fn a_slot_without_a_valid_copy_fails_each_request() {
        let mut disk = disk();
        disk.push(Slot([None, None]));
        for request in [Request::Read(2), create(2, "a")] {
            let answer = ask(&mut Client::new(0, POLL), Instant::ZERO, &mut disk, request);
            assert_eq!(answer, Answer::Failed);
        }
    }

    #[test]
    fn a_disk_that_drops_writes_creates_nothing() {
        let disk = disk();
        let mut client = Client::new(0, POLL);
        client.begin(create(2, "a"));

        // No step is carried out, so each look shows the same slots.
        let steps = (0..=LOOKS_MAX).map(|_| client.on_look(Instant::ZERO, &disk));
        assert_eq!(steps.last(), Some(Step::Answer(Answer::Failed)));
    }
}
