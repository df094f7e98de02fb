//! Decides when a node has the witness's vote, and when it tries to get it.
//!
//! The witness is a log of numbered records on shared storage, the *store*. The nodes that the last
//! record names have its vote. Each node runs a program with one [`Voter`], and keeps asking it a
//! [`Question`]: may my current members have the vote? A vote is always given for a *ring*, which
//! is a series of views with the same members.
//!
//! Suppose that record 7 names n1 and n2, and that the two lose contact:
//!
//! 1. n1 now asks for a vote for itself alone. Record 7 does not match that question, but it names
//!    n1, so n1 may create record 8 (W-05). n2 tries the same, and the store lets one succeed.
//! 2. n1 finds its own record at the end of the log, and reports a vote to its node. The vote is
//!    dated with the last time at which the log was known to end there (W-04).
//! 3. n2 can renew its vote no longer, and loses it two poll intervals after its last date. With
//!    the lease that follows, that takes at most the old record's *hold*. n1 waits that long.
//!
//! A question also states the poll interval, the hold for a new record, and the *wait*, which is
//! how long the node lets any new vote age before it counts it. It *suffices* if the members would
//! have quorum with the vote. Its *stamp*, which a record keeps, tells how new the node's view and
//! configuration are.
//!
//! In the example, record 8 names only n1, so nobody else may write record 9. n1 therefore has a
//! *sole* vote, which its node keeps even while the store is unreachable (W-11).
//!
//! The module `rounds` has the requests to the store: a *round* is one check of the log, or one
//! attempt to write. The other modules are refinements.

mod fenced;
mod handover;
mod rounds;
mod tie;

pub use handover::Consent;
pub use rounds::{Answer, Request, RequestId};
pub use tie::NetworkFaults;

use crate::record::{FencedNodes, Record, Stamp};
use cman_types::{
    ConfigId, Instant, NodeId, NodeSet,
    hash::fnv_1a,
    witness::{Question, ViewName},
};
use core::time::Duration;
use rounds::Round;
use std::collections::{BTreeMap, VecDeque};
use tie::SeenFaults;

/// A voter sometimes repeats the last record under the next number. It tries that at most once in
/// this many poll intervals (W-11, W-15).
const REPEAT_POLLS: u32 = 10;

/// What the program has to do, in this order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Send a request to the store, and do not wait for its answer.
    Request(RequestId, Request),
    /// Tell the node that the witness votes for this ring.
    Vote {
        /// The name of the ring's first view, which identifies the ring.
        ring: ViewName,
        /// No later record existed at this time.
        confirmed_at: Instant,
        /// A new vote does not count before this time; zero if the usual wait suffices (W-07).
        clear_at: Instant,
        /// No other node can get the vote, so the node keeps it without further reports (W-11).
        is_sole: bool,
    },
    /// Tell the node that its vote is no longer sole. The requests that follow must not be sent
    /// before the node has replied.
    Share,
    /// Tell the node that its vote has ended.
    Withdraw,
}

/// Why a node has the vote, or lacks it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Standing {
    /// The last record names exactly the node's members, so it has the vote.
    Votes,
    /// The store has not confirmed the end of the log for two poll intervals.
    Unconfirmed,
    /// The record with this number is missing, or has changed.
    Lost(u64),
    /// The witness was removed (W-12).
    Closed,
    /// The members would not be a majority even with the witness.
    TooFew,
    /// The last record names these nodes, which have continued without this one or in a newer view.
    Behind(NodeSet),
    /// The node has just started alone, and lets the other nodes write first for this long (W-16).
    Defers(Duration),
    /// The node is less fit to continue, and lets the others write first until this time (W-17).
    Yields(Instant),
    /// The node is trying to write a record for its members.
    Writes,
    /// The record matches the question, but nodes with longer timeouts may still be acting on an
    /// earlier record when the usual wait is over.
    Waits,
}

/// The last record that this node knows, and what has happened since the node learned of it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Last {
    number: u64,
    record: Record,
    learned_at: Instant,
    /// From this time on, no node acts on an earlier record.
    clear_at: Instant,
    /// Whether some question of this node has had the same members as the record. If not, the
    /// record was written for a view that this node has not asked about.
    was_asked: bool,
    /// Whether it is certain that this node has not sent a next record that names another node.
    /// Such a write could reach the store at any time, so a sole vote needs this certainty.
    is_unshared: bool,
    /// The last ring that has got a vote on this record, and the configuration of that question.
    voted_ring: Option<(ViewName, ConfigId)>,
    /// Since when this node could replace the record with one that leaves a node out (W-17).
    tie_began_at: Option<Instant>,
    /// The question for which a named node allows this one to write the next record (W-18).
    permitted: Option<Stamp>,
}

impl Last {
    /// Whether the record should be repeated, because it demands a long wait that is over (W-15).
    ///
    /// A program that starts cannot know how old the record is, and would wait all over again.
    fn has_outdated_wait(&self, now: Instant, question: &Question) -> bool {
        // `earlier` says for how long after this record nodes may still act on an older one.
        let may_write = question.suffices && self.record.stamp <= Stamp::of(question);
        may_write && self.record.earlier > self.record.hold && now >= self.clear_at
    }
}

/// The part of the witness that runs on one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voter {
    node: NodeId,
    /// The id of the witness.
    id: String,
    last: Option<Last>,
    /// At this time no record after the last known one existed. This is the date of the votes.
    confirmed_at: Option<Instant>,
    /// Why the log cannot be used. It is cleared when the store gives a proper answer again.
    broken: Option<Standing>,
    /// How many records the next read skips ahead. It is above 1 only while the voter is searching
    /// for the end of the log, after its start or after the log was unusable.
    stride: u64,
    /// The checks of the log that are waiting for the store.
    rounds: BTreeMap<RequestId, Round>,
    /// The number of requests so far.
    requests: u64,
    /// When the newest round began; `None` if the next one begins at once.
    round_at: Option<Instant>,
    question: Option<Question>,
    /// The ring and the date of the last vote, unless that has been withdrawn.
    voted: Option<(ViewName, Instant)>,
    /// Whether rounds try to create the next record, instead of reading it.
    wants_to_write: bool,
    /// Whether an operator has made a *declaration* that all absent nodes are off, so that this
    /// node may take the vote whichever nodes the last record names (W-08).
    may_take_vote: bool,
    /// Whether the node has a sole vote.
    is_sole: bool,
    /// The earliest time for the next attempt to repeat a record.
    repeat_at: Instant,
    /// Whether the store serves one request at a time, so that rounds cannot overlap.
    is_serial: bool,
    faults: SeenFaults,
    /// Whether the other side of a tie could run more services than this one.
    runs_fewer_services: bool,
    /// The ring of the node's present view. The question may be about a proposed view instead.
    installed_ring: Option<ViewName>,
    /// Until when this node delays its write, so that a fitter side can win the tie (W-17).
    yields_until: Option<Instant>,
    /// The newest permission that this node has given to write on its behalf (W-18).
    consent: Option<Consent>,
    /// The absent nodes that count as fenced by their watchdogs (W-22).
    fenced: Option<FencedNodes>,
    outputs: VecDeque<Output>,
}

impl Voter {
    /// Creates the voter for the witness `id`. `is_sole` says whether the node still has a sole
    /// vote from an earlier run of the program.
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
            wants_to_write: false,
            may_take_vote: false,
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
        self.may_take_vote = true;
        self.round_at = None;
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

    /// Reports that another member has read the record with this number.
    ///
    /// If an operator has wrongly declared this node to be off, another node has written a record
    /// that this one may never read. A sole vote must then end all the same (W-11).
    pub fn on_record_of_member(&mut self, number: u64) {
        // While the voter is still searching for the end of the log, a higher number means nothing.
        let knows_end_of_log = self.confirmed_at.is_some();
        if self.is_sole
            && knows_end_of_log
            && let Some(last) = &mut self.last
            && last.number < number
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

    /// Votes or writes, as the question requires. Call this after each answer of the store, for
    /// each new question, and when it is [`due`](Self::due).
    ///
    /// Read `now` *before* fetching the question. If the node changes its configuration in between,
    /// it can then tell from the date that the vote answers an outdated question (W-07).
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
            // While the write is delayed, the node's present view keeps its vote.
            self.renew_waiting_ring(question);
        }

        if matches!(standing, Standing::Votes | Standing::Waits) {
            self.vote(now, question, standing == Standing::Waits);
            // A declaration allows only one record, so it is used up once the log names these
            // members.
            self.may_take_vote = false;
        }

        let was_writing =
            core::mem::replace(&mut self.wants_to_write, standing == Standing::Writes);
        // The first attempt to write does not wait for the next regular check of the log.
        if now >= self.due() || (self.wants_to_write && !was_writing) {
            self.start_round(now, question);
        }
    }

    fn enter_question(&mut self, question: &Question) {
        if let Some(before) = self.question.replace(question.clone()) {
            // A declaration ends when a member leaves, because it does not cover that node (W-08).
            self.may_take_vote &= before.members.iter().all(|node| question.members.contains(node));
            // The node itself ends a sole vote when these times change (W-11).
            self.is_sole &= (before.poll, before.wait) == (question.poll, question.wait);
        }
        // If the view relies on a declaration, its members must get into the log. Otherwise an
        // absent node that the last record names could start alone, get the vote, and act beside
        // them (W-08).
        self.may_take_vote |= question.is_declared;
        self.round_at = None;
    }

    /// Withdraws a sole vote unless the last record names only this node. Otherwise records the
    /// vote as this voter's own, because an earlier run of the program may have reported it.
    fn check_sole_vote(&mut self, question: &Question) {
        match &mut self.last {
            Some(last) if last.record.sole_member() == Some(self.node) => {
                last.was_asked = true;
                self.voted.get_or_insert((question.ring, Instant::ZERO));
            }
            _ => self.withdraw(),
        }
    }

    /// Reports the vote, unless the node has it already with this date (W-04). `waits` says whether
    /// a new vote must wait for longer than usual.
    fn vote(&mut self, now: Instant, question: &Question, waits: bool) {
        let (Some(last), Some(confirmed_at)) = (&mut self.last, self.confirmed_at) else { return };
        last.voted_ring = Some((question.ring, question.config));

        let ring = question.ring;
        let is_alone = question.suffices && last.record.sole_member() == Some(self.node);
        let is_sole = is_alone && last.is_unshared;
        if self.voted.replace((ring, confirmed_at)) != Some((ring, confirmed_at)) {
            self.is_sole |= is_sole;
            let clear_at = if waits { last.clear_at } else { Instant::ZERO };
            self.outputs.push_back(Output::Vote { ring, confirmed_at, clear_at, is_sole });
        }

        // The record may name only this node, and yet give no sole vote, because a write of the
        // next record may still be on its way to the store. The voter then repeats the record. That
        // uses up the number for which the delayed write is meant (W-11). It also does so to drop
        // an outdated wait, or to list a fenced node. The ordinary checks of the log go on
        // meanwhile, so a store that refuses writes does not cost the vote.
        let repeats = (is_alone && !is_sole) || last.has_outdated_wait(now, question);
        if (repeats || self.has_unrecorded_fencing(question)) && now >= self.repeat_at {
            self.repeat_at = now + question.poll * REPEAT_POLLS;
            self.write(now, question);
        }
    }

    /// Whether a declaration allows this node to replace the record. It is only about absent nodes,
    /// so it never takes the sole vote away from another member (W-08).
    fn may_take(&self, record: &Record, question: &Question) -> bool {
        let is_other_member = |node| node != self.node && question.members.contains(node);
        self.may_take_vote && !record.sole_member().is_some_and(is_other_member)
    }

    /// Returns the whole delay for a node that has just started alone, unless it is over (W-16).
    ///
    /// Suppose that leases are long, and that n2 reboots while it is cut off. n1 needs a long time
    /// to notice that. n2 would write first, and take the vote from the node that runs the
    /// services.
    fn deferral(&self, now: Instant, question: &Question) -> Option<Duration> {
        // A node that has asked for the record's members was in their view, and has not just
        // started. After a declaration, there is nobody to wait for.
        let last = self.last.as_ref().filter(|last| !last.was_asked && !self.may_take_vote)?;
        let named = &last.record.members;
        let drops_others =
            question.members.len() == 1 && named.len() > 1 && named.contains(self.node);

        // With short leases, the hold exceeds the wait by less than 5 % (1/20), if at all.
        let are_leases_long = question.hold > question.wait * 21 / 20;
        // n1 notices the split within about 4/3 of a lease, and the hold is longer than a lease.
        let time = question.hold * 4 / 3 + question.wait;
        let must_defer = drops_others && are_leases_long && now < last.learned_at + time;
        if must_defer { Some(time) } else { None }
    }

    /// Compares the last record with the question (W-04, W-05).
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

        // A node that the record leaves out, or that is in an older view, has missed what the
        // others did. It must not take the vote away from them.
        let is_named = record.members.contains(self.node);
        let is_permitted = *permitted == Some(Stamp::of(question));
        let may_replace = (is_named || is_permitted) && record.stamp < Stamp::of(question);

        if now >= confirmed_at + question.poll * 2 {
            Standing::Unconfirmed
        } else if record.members == question.members && record.hold == question.hold {
            // The record matches. The usual wait may not suffice to outlast the earlier records.
            if now + question.wait < *clear_at { Standing::Waits } else { Standing::Votes }
        } else if !question.suffices {
            Standing::TooFew
        } else if may_replace || self.may_take(record, question) {
            let defers = self.deferral(now, question).map(Standing::Defers);
            let yields = self.end_of_yielding(now, question).map(Standing::Yields);
            defers.or(yields).unwrap_or(Standing::Writes)
        } else {
            Standing::Behind(record.members.clone())
        }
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
