//! The wait of this node for the guards of nodes that may have had quorum again (FR-14).

use super::{Absence, Fate, state_machine::Replicated};
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;
use std::collections::BTreeMap;

/// What this node has seen in its present stretch of quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct GuardWaits {
    /// The time of the present input.
    now: Instant,
    quorate_since: Option<Instant>,
    /// Whether the members are no majority without the quorum device.
    pub(crate) needs_device: bool,
    /// When a view with each node has last ended.
    member_until: BTreeMap<NodeId, Instant>,
    /// The nodes that were members or lost in this stretch, and since the last merge.
    followed: NodeSet,
    /// The waits that run, with their ends.
    ends: BTreeMap<NodeId, Instant>,
}

impl GuardWaits {
    /// Returns whether [`Self::update`] is due.
    pub(crate) fn on_lease(&mut self, now: Instant, is_quorate: bool) -> bool {
        self.now = now;
        let has_changed = is_quorate != self.quorate_since.is_some();
        if has_changed {
            (self.quorate_since, self.followed) = (is_quorate.then_some(now), NodeSet::new());
        }
        has_changed || self.due() <= now
    }

    /// The view of `state` ends.
    pub(super) fn on_view(&mut self, now: Instant, state: &Replicated) {
        self.member_until.extend(state.members.keys().map(|node| (*node, now)));
    }

    /// What other members report may be from before the break.
    pub(super) fn on_synced(&mut self) {
        self.followed = NodeSet::new();
    }

    pub(super) fn update(&mut self, state: &Replicated) {
        let lost = state.known.absent.iter().filter(|(_, it)| it.work().is_some());
        for node in state.members.keys().chain(lost.map(|(node, _)| node)) {
            self.followed.insert(*node);
        }
        let off = state.known.absent.iter().filter(|(_, it)| it.work().is_none());
        self.ends =
            off.filter_map(|(&node, it)| Some((node, self.end(node, it, state)?))).collect();
    }

    fn end(&self, node: NodeId, absence: &Absence, state: &Replicated) -> Option<Instant> {
        let runs_on = absence.fate == Fate::Fenced && state.is_fenced_by_guard(node);
        let may_have_returned = self.needs_device && !self.followed.contains(node);
        let guard = absence.guard.filter(|_| runs_on || may_have_returned)?;
        let absent_since = self.member_until.get(&node).copied().unwrap_or_default();
        let since = self.quorate_since?.max(absent_since);
        Some(since + Duration::from_millis(guard.within_ms.into())).filter(|end| self.now < *end)
    }

    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        self.ends.contains_key(&node)
    }

    pub(super) fn due(&self) -> Instant {
        self.ends.values().copied().fold(Instant::FAR, Instant::min)
    }
}
