//! Waits for the guards of absent nodes again after this node's quorum was interrupted.
//!
//! A guard ends programs, not the machine. A node that was fenced by its guard keeps running, and
//! starts its programs again as soon as it has quorum, which can happen whenever this node has
//! none. So this node takes it for off only after it has itself had quorum, without interruption,
//! for as long as the guard needs. Each node measures that by its own clock (FR-14).

use super::{Absence, AbsentState, state_machine::SharedState};
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;
use std::collections::BTreeMap;

/// What this node has seen in its present stretch of quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct GuardWaits {
    /// The time of the present input.
    now: Instant,
    quorate_since: Option<Instant>,
    /// Whether the members are not a majority without the quorum device.
    pub(crate) needs_device: bool,
    /// When a view with each node has last ended.
    member_until: BTreeMap<NodeId, Instant>,
    /// The nodes that were members or lost in this stretch, and since the last sync. If one of
    /// them is off now, this node has seen it happen.
    observed: NodeSet,
    /// When each wait in progress ends.
    ends: BTreeMap<NodeId, Instant>,
}

impl GuardWaits {
    /// Returns whether [`Self::update`] is due.
    pub(crate) fn on_lease(&mut self, now: Instant, is_quorate: bool) -> bool {
        self.now = now;
        let has_changed = is_quorate != self.quorate_since.is_some();
        if has_changed {
            self.quorate_since = is_quorate.then_some(now);
            self.observed = NodeSet::new();
        }
        has_changed || self.due() <= now
    }

    /// Notes the end of a view. Call it while `state` still has the old members.
    pub(super) fn on_view(&mut self, now: Instant, state: &SharedState) {
        self.member_until.extend(state.members.keys().map(|node| (*node, now)));
    }

    /// Forgets what was observed, because a sync may bring in facts from before the interruption.
    pub(super) fn on_synced(&mut self) {
        self.observed = NodeSet::new();
    }

    pub(super) fn update(&mut self, state: &SharedState) {
        for &node in state.members.keys() {
            self.observed.insert(node);
        }
        self.ends.clear();
        for (&node, absence) in &state.live.absent {
            if absence.is_lost() {
                self.observed.insert(node);
            } else if let Some(end) = self.end_of_wait(node, absence, state) {
                self.ends.insert(node, end);
            }
        }
    }

    /// Until when this node waits for the guard of a node that is off; `None` if it does not wait.
    fn end_of_wait(&self, node: NodeId, absence: &Absence, state: &SharedState) -> Option<Instant> {
        let is_still_running =
            absence.state == AbsentState::Fenced && state.is_fenced_by_guard(node);
        // With a quorum device, the node may have started again and had quorum without any of the
        // present members. A real majority would include a member that saw it return.
        let may_have_returned = self.needs_device && !self.observed.contains(node);
        if !is_still_running && !may_have_returned {
            return None;
        }
        let guard = absence.guard?;
        let absent_since = self.member_until.get(&node).copied().unwrap_or_default();
        let since = self.quorate_since?.max(absent_since);
        let end = since + Duration::from_millis(guard.within_ms.into());
        (self.now < end).then_some(end)
    }

    /// Whether this node has had quorum ever since that node was last a member or lost.
    pub(super) fn has_observed(&self, node: NodeId) -> bool {
        self.observed.contains(node)
    }

    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        self.ends.contains_key(&node)
    }

    pub(super) fn due(&self) -> Instant {
        self.ends.values().copied().fold(Instant::FAR, Instant::min)
    }
}
