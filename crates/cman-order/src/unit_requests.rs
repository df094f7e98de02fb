//! Finds out which units this member has missed, and asks other members for them (R-51o).
//!
//! A *unit* is the payload of one data frame, and each sender numbers its units from 1. Suppose
//! that n1 has the units 1 to 4 of n2, and then receives unit 9, or another frame that mentions
//! unit 9. The units 5 to 8 are now a *gap*. n1 waits a moment, in case they were only overtaken,
//! and then asks n2 for them. Any member that has them can answer, so if n2 does not, n1 asks the
//! others in turn, with exponential backoff.
//!
//! Two limits keep a member that is far behind from being flooded:
//!
//! - The *store*, which keeps the received units, accepts them only within a *receive window* that
//!   begins at the first missing one. Units beyond it stay *unchecked*, and become gaps only when
//!   the window has moved on.
//! - At most [`OUTSTANDING_MAX`] units are requested at a time.

use crate::{
    peers::Peers,
    store::Store,
    stream_limits::{GAP_UNITS_MAX, OUTSTANDING_MAX},
    waits::Waits,
};
use cman_types::{Instant, Prng};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// For each member to ask, the ranges to request from it, as (sender, first unit, last unit).
pub(crate) type Wanted = BTreeMap<u16, Vec<(u16, u64, u64)>>;

/// The missing units of all senders.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct UnitRequests {
    senders: Vec<SenderGaps>,
    /// Senders with gaps.
    with_gaps: BTreeSet<u16>,
    /// Senders that are known to have sent units beyond their `checked_to`.
    unchecked: BTreeSet<u16>,
    /// Units requested and not yet received.
    outstanding: u64,
    /// Whether a gap waits only because too many units are outstanding.
    throttled: bool,
    /// When the next gap is to be requested.
    due: Instant,
    /// The longest wait between two requests for the same units.
    longest: Duration,
}

/// The missing units of one sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct SenderGaps {
    /// Every missing unit up to this one is in one of the `gaps`.
    checked_to: u64,
    /// The highest unit known to exist.
    known_to: u64,
    /// The gaps in ascending order.
    gaps: VecDeque<Gap>,
    /// The member to ask next. It is the sender at first, and then whoever answered last.
    preferred: u16,
}

/// At most [`GAP_UNITS_MAX`] consecutive units that were found missing, and are requested together.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Gap {
    first: u64,
    last: u64,
    /// How many of the units are still missing.
    missing: u64,
    /// How often the gap has been requested.
    tries: u32,
    last_asked: u16,
    /// When the range is requested next.
    due: Instant,
}

impl UnitRequests {
    pub(crate) fn new(members: usize, longest: Duration) -> Self {
        let no_gaps = |sender| SenderGaps {
            checked_to: 0,
            known_to: 0,
            gaps: VecDeque::new(),
            preferred: sender,
        };
        Self {
            senders: (0..).take(members).map(no_gaps).collect(),
            with_gaps: BTreeSet::new(),
            unchecked: BTreeSet::new(),
            outstanding: 0,
            throttled: false,
            due: Instant::FAR,
            longest,
        }
    }

    /// How many units are missing. Unchecked units count as missing.
    pub(crate) fn missing(&self) -> u64 {
        let mut missing: u64 = 0;
        for &sender in self.with_gaps.union(&self.unchecked) {
            let Some(state) = self.senders.get(usize::from(sender)) else { continue };
            let in_gaps: u64 = state.gaps.iter().map(|gap| gap.missing).sum();
            let unchecked = state.known_to.saturating_sub(state.checked_to);
            missing = missing.saturating_add(in_gaps).saturating_add(unchecked);
        }
        missing
    }

    /// Notes that a new unit of `sender` has come from the member `from`, and is now in `store`. If
    /// it reveals a gap, that gap is requested at `due`.
    pub(crate) fn on_unit(
        &mut self,
        due: Instant,
        sender: u16,
        unit: u64,
        from: u16,
        store: &Store,
    ) {
        let Some(state) = self.senders.get_mut(usize::from(sender)) else { return };
        state.known_to = state.known_to.max(unit);

        if unit == state.checked_to + 1 {
            // This is the usual case: the unit is simply the next one.
            state.checked_to = unit;
        } else if unit > state.checked_to {
            // A member that passes on another's unit probably has the earlier ones too.
            if from != sender {
                state.preferred = from;
            }
            self.check_to(sender, unit, due, store);
        } else {
            // The unit was known to be missing.
            self.fill(sender, unit, from);
        }
    }

    /// Notes that the units of `sender` up to `known_to` exist. The missing ones are requested at
    /// `due`.
    pub(crate) fn note_existing(
        &mut self,
        due: Instant,
        sender: u16,
        known_to: u64,
        store: &Store,
    ) {
        let Some(state) = self.senders.get_mut(usize::from(sender)) else { return };
        if known_to > state.known_to {
            state.known_to = known_to;
            self.check_to(sender, known_to, due, store);
        }
    }

    /// Forgets all gaps, and from now on requests the units of each sender only up to its entry in
    /// `goals`. At the end of a view, these are the units that are still to be delivered.
    pub(crate) fn set_goals(
        &mut self,
        now: Instant,
        goals: &[u64],
        longest: Duration,
        store: &Store,
    ) {
        *self = Self { due: now, ..Self::new(self.senders.len(), longest) };
        for (sender, &goal) in (0..).zip(goals) {
            self.note_existing(now, sender, goal, store);
        }
    }

    /// Creates gaps for the missing units up to `to`, as far as the receive window allows.
    fn check_to(&mut self, sender: u16, to: u64, due: Instant, store: &Store) {
        let Some(state) = self.senders.get_mut(usize::from(sender)) else { return };
        let Some(units) = store.units(sender) else { return };
        for (first, last) in units.missing(state.checked_to + 1, to) {
            state.add_gaps(first, last, due);
        }
        state.checked_to = state.checked_to.max(to.min(units.accepted_max()));

        if state.checked_to < state.known_to {
            self.unchecked.insert(sender);
        } else {
            self.unchecked.remove(&sender);
        }
        if !state.gaps.is_empty() {
            self.with_gaps.insert(sender);
            self.due = self.due.min(due);
        }
    }

    /// Crosses a new unit off its gap, if it is in one. The unit has come from the member `from`.
    pub(crate) fn fill(&mut self, sender: u16, unit: u64, from: u16) {
        let Some(state) = self.senders.get_mut(usize::from(sender)) else { return };
        let index = state.gaps.partition_point(|gap| gap.last < unit);
        let Some(gap) = state.gaps.get_mut(index).filter(|gap| gap.first <= unit) else { return };

        gap.missing = gap.missing.saturating_sub(1);
        if gap.was_requested() {
            self.outstanding = self.outstanding.saturating_sub(1);
            state.preferred = from;
        }

        if gap.missing == 0 {
            state.gaps.remove(index);
        }
        if state.gaps.is_empty() {
            self.with_gaps.remove(&sender);
        }
    }

    /// When [`Self::wanted`] has something to do.
    pub(crate) fn due(&self) -> Instant {
        if self.with_gaps.is_empty() && self.unchecked.is_empty() { Instant::FAR } else { self.due }
    }

    /// Returns the requests that are due. They then count as sent.
    pub(crate) fn wanted(
        &mut self,
        now: Instant,
        peers: &Peers,
        prng: &mut Prng,
        store: &Store,
        waits: &Waits,
    ) -> Wanted {
        // The receive window may have moved on since the last call.
        for sender in core::mem::take(&mut self.unchecked) {
            let known_to = self.senders.get(usize::from(sender)).map_or(0, |state| state.known_to);
            self.check_to(sender, known_to, now, store);
        }

        // Throttled gaps have no timer. They go on when half of the outstanding units have come, so
        // that they are requested in batches.
        let may_resume = self.throttled && self.outstanding < OUTSTANDING_MAX / 2;
        let mut wanted = Wanted::new();
        if now < self.due && !may_resume {
            return wanted;
        }

        self.due = Instant::FAR;
        self.throttled = false;
        for &sender in &self.with_gaps {
            let Some(state) = self.senders.get_mut(usize::from(sender)) else { continue };
            let Some(units) = store.units(sender) else { continue };
            for gap in &mut state.gaps {
                if !gap.was_requested() && self.outstanding + gap.missing > OUTSTANDING_MAX {
                    self.throttled = true;
                    continue;
                }

                if gap.due <= now {
                    if !gap.was_requested() {
                        self.outstanding += gap.missing;
                    }
                    let peer = gap.choose_member(&mut state.preferred, peers, prng);
                    gap.due = now + waits.units(now, peer, gap.tries, self.longest);
                    gap.tries = gap.tries.saturating_add(1);

                    let missing = units.missing(gap.first, gap.last);
                    let ranges = missing.into_iter().map(|(first, last)| (sender, first, last));
                    wanted.entry(peer).or_default().extend(ranges);
                }
                self.due = self.due.min(gap.due);
            }
        }
        wanted
    }
}

impl Gap {
    const fn was_requested(&self) -> bool {
        self.tries > 0
    }

    /// Chooses the member for the next request. If the `preferred` member was already asked for
    /// this gap in vain, it is replaced, also for the sender's other gaps.
    fn choose_member(&mut self, preferred: &mut u16, peers: &Peers, prng: &mut Prng) -> u16 {
        if self.was_requested() && *preferred == self.last_asked {
            *preferred = peers.instead_of(self.last_asked, self.tries, prng);
        }
        self.last_asked = peers.or_another(*preferred, prng);
        self.last_asked
    }
}

impl SenderGaps {
    /// Adds the missing units from `first` to `last`, divided into gaps of the permitted size.
    fn add_gaps(&mut self, mut first: u64, last: u64, due: Instant) {
        while first <= last {
            let end = last.min(first + GAP_UNITS_MAX - 1);
            self.gaps.push_back(Gap {
                first,
                last: end,
                missing: end - first + 1,
                tries: 0,
                last_asked: self.preferred,
                due,
            });
            first = end + 1;
        }
    }
}
