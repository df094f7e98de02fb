//! Records what all nodes of a run have done, so that the checkers can compare one node with it.
//!
//! An *incarnation* is one run of a daemon, and is identified by a [`MemberId`]. A *ballot* is a
//! proposed view, and has the id that the view will have. A view change has these steps:
//!
//! 1. A node proposes a ballot, and the members reply.
//! 2. The proposer sends a recovery plan, which lists the messages that must still be delivered.
//! 3. Each member *confirms* the ballot when it has all these messages.
//! 4. The members install the view.

use cman_types::{MemberId, ViewId};
use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use crate::clock::Real;

/// A member that installed a view, and the view that it came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Installer {
    pub member: MemberId,
    /// The view it had installed before.
    pub previous: Option<ViewId>,
}

/// A view that at least one member installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewRecord {
    /// Its members, as the first installer reported them.
    pub members: Vec<MemberId>,
    /// When the first of them installed it.
    pub first_at: Real,
    /// Members that installed it, in the order of time.
    pub installers: Vec<Installer>,
}

/// One incarnation of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IncarnationRecord {
    pub started_at: Real,
    pub stopped_at: Option<Real>,
    /// The view it installed last.
    pub view: Option<ViewId>,
}

/// All incarnations and views of a run.
#[derive(Debug, Default)]
pub struct History {
    /// Every view that was installed.
    pub views: BTreeMap<ViewId, ViewRecord>,
    /// The ring of each view, as its first installer reported it. A ring is a series of consecutive
    /// views with the same members.
    pub rings: BTreeMap<ViewId, ViewId>,
    pub incarnations: BTreeMap<MemberId, IncarnationRecord>,
    /// For each ballot, the members that have sent a confirmation, and when they first did.
    pub confirmed: BTreeMap<ViewId, BTreeMap<MemberId, Real>>,
    /// The view in which each member was when it confirmed a ballot. This includes the proposer,
    /// which sends no confirmation.
    confirmed_in: BTreeMap<(ViewId, MemberId), Option<ViewId>>,
    /// Ballots whose proposer sent a plan.
    planned: BTreeSet<ViewId>,
    /// The highest ballot that each incarnation proposed or answered.
    promised: BTreeMap<MemberId, ViewId>,
    /// The incarnations whose clients have marked them as dirty, which means that they hold state
    /// that must not be merged. The value is their entry in `promised` at that moment.
    dirty: BTreeMap<MemberId, Option<ViewId>>,
    /// Views that some member named in a reply as its last installed view.
    origins: BTreeSet<ViewId>,
    /// When each incarnation last supported a *lease*, the permission to act with quorum: as a
    /// member by granting it, or as a hub by announcing its own.
    pub granted: BTreeMap<MemberId, Real>,
    /// When each incarnation last sent a heartbeat, which only a *hub* does: the member that
    /// collects the grants and hands out the leases.
    pub spoke_as_hub: BTreeMap<MemberId, Real>,
}

impl History {
    /// A node starts.
    pub fn begin(&mut self, member: MemberId, now: Real) {
        self.incarnations
            .insert(member, IncarnationRecord { started_at: now, stopped_at: None, view: None });
    }

    /// A node stops.
    pub fn end(&mut self, member: &MemberId, now: Real) {
        if let Some(incarnation) = self.incarnations.get_mut(member) {
            incarnation.stopped_at = Some(now);
        }
    }

    /// When an incarnation stopped, or `None` if it still runs. One that never ran counts as
    /// stopped at time 0.
    #[must_use]
    pub fn stopped_at(&self, member: &MemberId) -> Option<Real> {
        self.incarnations.get(member).map_or(Some(0), |incarnation| incarnation.stopped_at)
    }

    /// Whether a member has confirmed a ballot, which may be its own.
    #[must_use]
    pub fn has_confirmed(&self, member: &MemberId, ballot: ViewId) -> bool {
        self.confirmed_in.contains_key(&(ballot, *member))
    }

    /// Returns false if the member has confirmed the ballot while it was in another view than
    /// `current`. It has then moved on, and can no longer install the ballot. Returns true
    /// otherwise, even if the member has not confirmed the ballot at all.
    #[must_use]
    pub fn is_still_in_view(
        &self,
        member: &MemberId,
        ballot: ViewId,
        current: Option<ViewId>,
    ) -> bool {
        self.confirmed_in.get(&(ballot, *member)).is_none_or(|view| *view == current)
    }

    /// Records that the proposer of a ballot has sent its recovery plan.
    pub fn plan(&mut self, ballot: ViewId) {
        self.planned.insert(ballot);
    }

    /// Records that the proposer of a ballot has all messages that its plan requires.
    pub fn confirm_own(&mut self, ballot: ViewId) {
        self.record_confirming_view(ballot.coordinator, ballot);
    }

    /// A member proposes a ballot, or answers one.
    pub fn promise(&mut self, member: MemberId, ballot: ViewId) {
        let promised = self.promised.entry(member).or_insert(ballot);
        *promised = ballot.max(*promised);
    }

    /// Clients of a member mark it as dirty.
    pub fn mark_dirty(&mut self, member: MemberId) {
        let promised = self.promised.get(&member).copied();
        self.dirty.entry(member).or_insert(promised);
    }

    /// Whether a member was already dirty when it answered this ballot, or proposed it.
    #[must_use]
    pub fn was_dirty(&self, member: &MemberId, ballot: ViewId) -> bool {
        // It was, if it had answered only lower ballots by the time that it became dirty.
        self.dirty.get(member).is_some_and(|promised| *promised < Some(ballot))
    }

    /// A member names its last installed view in a reply.
    pub fn note_origin(&mut self, origin: ViewId) {
        self.origins.insert(origin);
    }

    /// Whether a member takes part in a ballot above this one.
    #[must_use]
    pub fn has_newer_ballot(&self, member: &MemberId, ballot: ViewId) -> bool {
        self.promised.get(member).is_some_and(|promised| *promised > ballot)
    }

    /// Whether some member installed a view. Evidence is its event or, if it crashed before that,
    /// its reply to a later proposal.
    #[must_use]
    pub fn was_installed(&self, view: ViewId) -> bool {
        self.views.contains_key(&view) || self.origins.contains(&view)
    }

    /// The last ballot between two views for which a member has sent a confirmation. Returns `None`
    /// if the member has afterwards sent the recovery plan of a later ballot of its own in that
    /// range, because that plan supersedes the confirmed ballot.
    #[must_use]
    pub fn last_confirmed_between(
        &self,
        member: &MemberId,
        after: ViewId,
        before: ViewId,
    ) -> Option<ViewId> {
        let between = (Bound::Excluded(after), Bound::Excluded(before));
        let (&last, _) = self
            .confirmed
            .range(between)
            .rev()
            .find(|(_, members)| members.contains_key(member))?;

        let since = (Bound::Excluded(last), Bound::Excluded(before));
        let has_own_plan = self.planned.range(since).any(|ballot| ballot.coordinator == *member);
        if has_own_plan { None } else { Some(last) }
    }

    /// When the first member confirmed a ballot. All members of the ballot had replied to the
    /// proposal by then.
    #[must_use]
    pub fn first_confirmed(&self, ballot: ViewId) -> Option<Real> {
        self.confirmed.get(&ballot)?.values().min().copied()
    }

    /// Records that a member has sent a confirmation.
    pub fn confirm(&mut self, now: Real, member: MemberId, ballot: ViewId) {
        self.confirmed.entry(ballot).or_default().entry(member).or_insert(now);
        self.record_confirming_view(member, ballot);
    }

    /// Records the view in which a member confirms a ballot.
    fn record_confirming_view(&mut self, member: MemberId, ballot: ViewId) {
        let view = self.incarnations.get(&member).and_then(|incarnation| incarnation.view);
        self.confirmed_in.entry((ballot, member)).or_insert(view);
    }

    /// A member installs a view. Returns the view that it had installed before.
    pub fn install(
        &mut self,
        now: Real,
        member: MemberId,
        id: ViewId,
        members: impl Iterator<Item = MemberId>,
    ) -> Option<ViewId> {
        let previous =
            self.incarnations.get_mut(&member).and_then(|incarnation| incarnation.view.replace(id));
        self.views
            .entry(id)
            .or_insert_with(|| ViewRecord {
                members: members.collect(),
                first_at: now,
                installers: Vec::new(),
            })
            .installers
            .push(Installer { member, previous });
        previous
    }
}
