//! Answers the requests of a voter by Disk Paxos (Gafni and Lamport) with one disk.
//!
//! A request is a series of *looks*, each of which reads all slots. Between two looks the node
//! stores its own slot, or pauses. The state of the node comes from the look, too, so a request
//! that ends with an error or with its process leaves nothing that the next one has to know.

use super::slot::{Ballot, Proposal, Slot, State};
use crate::{Answer, Request};
use cman_types::Instant;
use core::time::Duration;
use std::sync::Arc;

/// A request fails after so many looks. A creation without a conflict needs four or five.
const LOOKS_MAX: u32 = 32;

/// What follows a look.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// Write the state to these copies of the own slot, one after the other, and look again.
    Store([usize; 2], State),
    /// Wait for [`pause_after_conflict`], and look again.
    Pause,
    /// The request has ended.
    Answer(Answer),
}

/// Gives the competitor the time for its remaining steps, and separates two nodes that both pause.
/// `step` is the duration of the last store and look.
#[must_use]
pub fn pause_after_conflict(step: Duration, random: u8) -> Duration {
    step + step * 3 * u32::from(random) / u32::from(u8::MAX)
}

/// The part of one node in the log of one area. It serves one request at a time (DW-01).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Client {
    slot: usize,
    poll: Duration,
    /// The number and the ballot of the proposal that the last read has found, and since when.
    unfinished: Option<((u64, Ballot), Instant)>,
    job: Option<Job>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Job {
    request: Request,
    /// The number and the ballot for which this request has stored a promise.
    attempt: Option<(u64, Ballot)>,
    looks: u32,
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
    /// `None` if a slot has no valid copy: it may have held anything (DW-02).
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
    /// For the node that has the slot with this index.
    #[must_use]
    pub const fn new(slot: usize, poll: Duration) -> Self {
        Self { slot, poll, unfinished: None, job: None }
    }

    /// Begins a request in place of the present one. A look comes next.
    pub fn begin(&mut self, request: Request) {
        self.job = Some(Job { request, attempt: None, looks: 0 });
    }

    /// Takes the result of a look that began after the last step had ended.
    pub fn on_look(&mut self, now: Instant, slots: &[Slot]) -> Step {
        let Some(mut job) = self.job.take() else { return Step::Answer(Answer::Failed) };
        job.looks += 1;
        let look = Look::of(slots, self.slot).filter(|_| job.looks <= LOOKS_MAX);
        let step = look.and_then(|look| self.advance(now, &mut job, &look));
        let step = step.unwrap_or(Step::Answer(Answer::Failed));
        self.job = Some(job).filter(|_| !matches!(step, Step::Answer(_)));
        step
    }

    /// `None` if the request fails.
    fn advance(&mut self, now: Instant, job: &mut Job, look: &Look<'_>) -> Option<Step> {
        let State { number: last, record, .. } = look.newest;
        // DW-05: a node reports only what both of its copies have.
        if look.own.number < *last {
            return Some(look.store(State::decided(*last, Arc::clone(record))));
        } else if !look.own_slot.is_complete() {
            return Some(look.store(look.own.clone()));
        }
        let next = last.checked_add(1)?;
        let attempt = job.attempt.filter(|(number, _)| *number == next);
        let answer = match &job.request {
            Request::Create(number, text) if *number == next => {
                let text = Arc::from(text.as_slice());
                return self.compete(job, look, next, Some(text));
            }
            Request::Create(number, text) if number == last && **text == **record => {
                Answer::Created
            }
            Request::Create(..) => Answer::Failed,
            // A read that has lost to a higher ballot leaves the rest to that node.
            Request::Read(_)
                if attempt.is_some_and(|(_, ballot)| ballot == look.newest.promised)
                    || job.attempt.is_none() && self.is_overdue(now, look, next) =>
            {
                return self.compete(job, look, next, None);
            }
            Request::Read(number) if number > last => Answer::Absent,
            Request::Read(number) if number == last => Answer::Found(record.to_vec()),
            Request::Read(_) => Answer::Later(*last, record.to_vec()),
        };
        Some(Step::Answer(answer))
    }

    /// DW-04: the next step towards the record `next`.
    fn compete(
        &self,
        job: &mut Job,
        look: &Look<'_>,
        next: u64,
        own_text: Option<Arc<[u8]>>,
    ) -> Option<Step> {
        let Some((_, ballot)) = job.attempt.filter(|(number, _)| *number == next) else {
            let promised = look.newest.promised.next(self.slot)?;
            job.attempt = Some((next, promised));
            return Some(look.store(State { promised, ..look.own.clone() }));
        };
        if look.newest.promised != ballot {
            job.attempt = None;
            return Some(Step::Pause);
        }
        Some(look.store(match &look.own.accepted {
            Some(own) if own.ballot == ballot => State::decided(next, Arc::clone(&own.text)),
            _ => {
                let text = look.proposal.map(|it| Arc::clone(&it.text)).or(own_text)?;
                State { accepted: Some(Proposal { ballot, text }), ..look.own.clone() }
            }
        }))
    }

    /// DW-06: whether a proposal has been unchanged for the period.
    fn is_overdue(&mut self, now: Instant, look: &Look<'_>, next: u64) -> bool {
        let found = look.proposal.map(|proposal| (next, proposal.ballot));
        let known = self.unfinished.filter(|(known, _)| Some(*known) == found);
        self.unfinished = known.or(found.map(|found| (found, now)));
        self.unfinished.is_some_and(|(_, since)| now >= since + self.poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_secs(1);

    fn disk() -> Vec<Slot> {
        vec![Slot::of(State::decided(1, Arc::from(*b"first"))); 2]
    }

    /// Runs at most so many steps of the present request.
    fn run(client: &mut Client, now: Instant, disk: &mut [Slot], steps: u32) -> Option<Answer> {
        for _ in 0..steps {
            match client.on_look(now, disk) {
                Step::Store(_, state) => {
                    disk.iter_mut().skip(client.slot).take(1).for_each(|slot| {
                        *slot = Slot::of(state.clone());
                    });
                }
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

    /// DW-04, DW-05
    #[test]
    fn only_the_next_record_is_created_and_only_the_last_one_is_kept() {
        let (mut disk, mut clients) = (disk(), [0, 1].map(|slot| Client::new(slot, POLL)));
        let [one, other] = &mut clients;
        let mut ask = |client: &mut Client, request| ask(client, Instant::ZERO, &mut disk, request);
        assert_eq!(ask(one, create(3, "gap")), Answer::Failed);
        assert_eq!(ask(one, create(2, "a")), Answer::Created);
        assert_eq!(ask(other, create(2, "b")), Answer::Failed);
        assert_eq!(ask(other, Request::Read(1)), Answer::Later(2, b"a".to_vec()));
        assert_eq!(ask(other, Request::Read(2)), Answer::Found(b"a".to_vec()));
        assert_eq!(ask(other, Request::Read(3)), Answer::Absent);
    }

    /// DW-06
    #[test]
    fn a_read_completes_a_proposal_that_is_unchanged_for_the_period() {
        let (mut disk, [mut one, mut other]) = (disk(), [0, 1].map(|it| Client::new(it, POLL)));
        one.begin(create(2, "a"));
        assert_eq!(run(&mut one, Instant::ZERO, &mut disk, 2), None);
        let mut read_at = |time| ask(&mut other, Instant::ZERO + time, &mut disk, Request::Read(2));
        assert_eq!(read_at(POLL), Answer::Absent);
        assert_eq!(read_at(POLL * 3 / 2), Answer::Absent);
        assert_eq!(read_at(POLL * 2), Answer::Found(b"a".to_vec()));
    }

    /// DW-02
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
        let (disk, mut client) = (disk(), Client::new(0, POLL));
        client.begin(create(2, "a"));
        let steps = (0..=LOOKS_MAX).map(|_| client.on_look(Instant::ZERO, &disk));
        assert_eq!(steps.last(), Some(Step::Answer(Answer::Failed)));
    }
}
