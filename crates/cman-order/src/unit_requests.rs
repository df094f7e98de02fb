//! Tracks missing units and requests them from other members. R-51o.

use crate::{
    peers::Peers,
    store::Store,
    stream_limits::{GAP_UNITS_MAX, OUTSTANDING_MAX},
    waits::Waits,
};
use cman_types::{Instant, Prng};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Ranges to request, by the member to ask: (sender, first, last).
pub(crate) type Wanted = BTreeMap<u16, Vec<(u16, u64, u64)>>;

/// The missing units of all senders.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct UnitRequests {
    senders: Vec<SenderGaps>,
    /// Senders with gaps.
    with_gaps: BTreeSet<u16>,
    /// Senders of which more units are known to exist than `gaps` covers.
    unchecked: BTreeSet<u16>,
    /// Units requested and not yet received.
    outstanding: u64,
    /// Whether a gap waits only because too many units are outstanding.
    throttled: bool,
    /// When [`Self::wanted`] has something to do.
    due: Instant,
    /// Longest wait between two requests for the same units.
    longest: Duration,
}

/// The missing units of one sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct SenderGaps {
    /// `gaps` covers all missing units up to this one.
    checked_to: u64,
    /// The highest unit known to exist.
    known_to: u64,
    gaps: VecDeque<Gap>,
    /// The member to ask first: the one that responded last.
    helper: u16,
}

/// A range of units of which some are missing.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Gap {
    first: u64,
    last: u64,
    /// How many units of the range are missing.
    missing: u64,
    /// How often the range was requested, and from which member last.
    tries: u32,
    last_helper: u16,
    /// When the range is requested next.
    due: Instant,
}

impl UnitRequests {
    pub(crate) fn new(members: usize, longest: Duration) -> Self {
        let of = |sender| SenderGaps {
            checked_to: 0,
            known_to: 0,
            gaps: VecDeque::new(),
            // The original sender always has the unit.
            helper: sender,
        };
        Self {
            senders: (0..).take(members).map(of).collect(),
            with_gaps: BTreeSet::new(),
            unchecked: BTreeSet::new(),
            outstanding: 0,
            throttled: false,
            due: Instant::FAR,
            longest,
        }
    }

    /// How many units are known to be missing.
    pub(crate) fn missing(&self) -> u64 {
        let of_sender = |sender: &u16| {
            let of = self.senders.get(usize::from(*sender))?;
            let looked_after: u64 = of.gaps.iter().map(|gap| gap.missing).sum();
            Some(looked_after.saturating_add(of.known_to.saturating_sub(of.checked_to)))
        };
        let senders = self.with_gaps.union(&self.unchecked);
        senders.filter_map(of_sender).fold(0, u64::saturating_add)
    }

    /// Records that a missing unit arrived from member `from`. `store` holds it already. Gaps in
    /// front of it are requested from `due` on.
    pub(crate) fn on_unit(
        &mut self,
        due: Instant,
        sender: u16,
        unit: u64,
        from: u16,
        store: &Store,
    ) {
        let Some(of) = self.senders.get_mut(usize::from(sender)) else { return };
        of.known_to = of.known_to.max(unit);
        if unit == of.checked_to + 1 {
            of.checked_to = unit;
        } else if unit > of.checked_to {
            if from != sender {
                of.helper = from;
            }
            self.check_to(sender, unit, due, store);
        } else {
            self.fill(sender, unit, from);
        }
    }

    /// Records that the units of `sender` up to `known_to` exist. Missing ones are requested from
    /// `due` on.
    pub(crate) fn note_existing(
        &mut self,
        due: Instant,
        sender: u16,
        known_to: u64,
        store: &Store,
    ) {
        let Some(of) = self.senders.get_mut(usize::from(sender)) else { return };
        if known_to > of.known_to {
            of.known_to = known_to;
            self.check_to(sender, known_to, due, store);
        }
    }

    /// Requests only the units up to these goals, one for each sender. R-26.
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

    /// Adds the gaps up to `to`, as far as the receive window allows.
    fn check_to(&mut self, sender: u16, to: u64, due: Instant, store: &Store) {
        let of = self.senders.get_mut(usize::from(sender)).zip(store.units(sender));
        let Some((of, units)) = of else { return };
        for (first, last) in units.missing(of.checked_to + 1, to) {
            of.add(first, last, due);
        }
        of.checked_to = of.checked_to.max(to.min(units.reach()));
        if of.checked_to < of.known_to {
            self.unchecked.insert(sender);
        } else {
            self.unchecked.remove(&sender);
        }
        if !of.gaps.is_empty() {
            self.with_gaps.insert(sender);
            self.due = self.due.min(due);
        }
    }

    /// Records that a unit of a known gap arrived from member `from`.
    pub(crate) fn fill(&mut self, sender: u16, unit: u64, from: u16) {
        let Some(of) = self.senders.get_mut(usize::from(sender)) else { return };
        let index = of.gaps.partition_point(|gap| gap.last < unit);
        let Some(gap) = of.gaps.get_mut(index).filter(|gap| gap.first <= unit) else { return };
        gap.missing = gap.missing.saturating_sub(1);
        if gap.tries > 0 {
            self.outstanding = self.outstanding.saturating_sub(1);
            of.helper = from;
        }
        if gap.missing == 0 {
            of.gaps.remove(index);
        }
        if of.gaps.is_empty() {
            self.with_gaps.remove(&sender);
        }
    }

    /// When [`Self::wanted`] has something to do.
    pub(crate) fn due(&self) -> Instant {
        if self.with_gaps.is_empty() && self.unchecked.is_empty() { Instant::FAR } else { self.due }
    }

    /// The ranges to request now, by the member to ask.
    pub(crate) fn wanted(
        &mut self,
        now: Instant,
        peers: &Peers,
        prng: &mut Prng,
        store: &Store,
        waits: &Waits,
    ) -> Wanted {
        let mut wanted = Wanted::new();
        for sender in core::mem::take(&mut self.unchecked) {
            let known_to = self.senders.get(usize::from(sender)).map_or(0, |of| of.known_to);
            self.check_to(sender, known_to, now, store);
        }
        if now < self.due && !(self.throttled && self.outstanding < OUTSTANDING_MAX / 2) {
            return wanted;
        }
        (self.due, self.throttled) = (Instant::FAR, false);
        for &sender in &self.with_gaps {
            let of = self.senders.get_mut(usize::from(sender)).zip(store.units(sender));
            let Some((of, units)) = of else { continue };
            for gap in &mut of.gaps {
                let again = gap.tries > 0;
                if !again && self.outstanding + gap.missing > OUTSTANDING_MAX {
                    self.throttled = true;
                    continue;
                }
                if gap.due <= now {
                    self.outstanding += if again { 0 } else { gap.missing };
                    // A member that did not respond is not asked first for the next gap either.
                    if again && of.helper == gap.last_helper {
                        of.helper = peers.instead_of(gap.last_helper, gap.tries, prng);
                    }
                    gap.last_helper = peers.or_another(of.helper, prng);
                    gap.due = now + waits.units(now, gap.last_helper, gap.tries, self.longest);
                    gap.tries = gap.tries.saturating_add(1);
                    let ranges = wanted.entry(gap.last_helper).or_default();
                    let missing = units.missing(gap.first, gap.last);
                    ranges.extend(missing.into_iter().map(|(first, last)| (sender, first, last)));
                }
                self.due = self.due.min(gap.due);
            }
        }
        wanted
    }
}

impl SenderGaps {
    fn add(&mut self, mut first: u64, last: u64, due: Instant) {
        while first <= last {
            let end = last.min(first + GAP_UNITS_MAX - 1);
            self.gaps.push_back(Gap {
                first,
                last: end,
                missing: end - first + 1,
                tries: 0,
                last_helper: self.helper,
                due,
            });
            first = end + 1;
        }
    }
}
