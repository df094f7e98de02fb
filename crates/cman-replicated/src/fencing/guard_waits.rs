//! Measures the time that the guards of absent nodes have had (FR-09), and waits for them again
//! after this node's quorum was interrupted (FR-14).
//!
//! A *guard* stops the programs of its node within a promised time after that node has lost quorum.
//! It usually leaves the machine running. Suppose that n2 was fenced in this way, and that n1 then
//! loses quorum for a while. n2 may have had quorum meanwhile, and started its programs again. So
//! when n1 regains quorum, it must wait for the promised time once more before it relies on that
//! fencing. Each node measures the wait by its own clock.
//!
//! In this file, a node is *off* if the shared state says that it was fenced or has left cleanly.

use super::{Absence, AbsentState, GuardPromise, state_machine::SharedState};
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;
use std::collections::BTreeMap;

/// The waits that are in progress on this node, and the facts from which they are computed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct GuardWaits {
    /// The time of the last call of [`Self::on_lease`].
    now: Instant,
    /// When this node's uninterrupted quorum began; `None` while it has no quorum.
    quorate_since: Option<Instant>,
    /// Whether the members are a majority only with the vote of a *quorum device*, a tie-breaker
    /// outside the cluster.
    pub(crate) needs_device: bool,
    /// For each node, when the last view that contained it was replaced.
    member_until: BTreeMap<NodeId, Instant>,
    /// The nodes that this node has seen as members or as *lost* (absent, and not yet off), during
    /// its present quorum and since the last merge. If such a node is off now, it went off while
    /// this node had quorum, so it cannot have returned unnoticed.
    observed: NodeSet,
    /// When each wait in progress ends.
    ends: BTreeMap<NodeId, Instant>,
}

impl GuardWaits {
    /// Notes the time, and whether this node has quorum. Returns whether the caller has to call
    /// [`Self::update`], because quorum has changed or a wait has ended.
    pub(crate) fn on_lease(&mut self, now: Instant, is_quorate: bool) -> bool {
        self.now = now;

        let was_quorate = self.quorate_since.is_some();
        let has_changed = is_quorate != was_quorate;
        if has_changed {
            self.quorate_since = if is_quorate { Some(now) } else { None };
            self.observed = NodeSet::new();
        }

        has_changed || self.due() <= now
    }

    /// Notes that a view is being replaced. Call it while `state` still has the old members.
    pub(super) fn on_view(&mut self, now: Instant, state: &SharedState) {
        for &node in state.members.keys() {
            self.member_until.insert(node, now);
        }
    }

    /// Notes that the members have merged their states. Another member may have brought an old
    /// report that a node is off, so this node can no longer say that it has watched that happen.
    pub(super) fn on_synced(&mut self) {
        self.observed = NodeSet::new();
    }

    /// Works out anew for which nodes this node waits, and until when.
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
        let may_still_run = absence.state == AbsentState::Fenced && state.is_fenced_by_guard(node);
        // Even a node that was really off may have booted, and have had quorum with the help of the
        // quorum device, unseen by all present members. That is impossible if the members are a
        // majority without the device, because every quorum then includes one of them.
        let may_have_returned = self.needs_device && !self.observed.contains(node);
        if !may_still_run && !may_have_returned {
            return None;
        }

        self.end_of_promise(node, absence.guard?).filter(|end| self.now < *end)
    }

    /// When the guard of an absent node has certainly acted, provided that this node keeps its
    /// quorum until then. The promised time runs only while this node has quorum without the other.
    pub(super) fn end_of_promise(&self, node: NodeId, guard: GuardPromise) -> Option<Instant> {
        let absent_since = self.member_until.get(&node).copied().unwrap_or_default();
        let since = self.quorate_since?.max(absent_since);
        Some(since + Duration::from_millis(guard.within_ms.into()))
    }

    /// Whether this node has had quorum ever since `node` was last a member or lost.
    pub(super) fn has_observed(&self, node: NodeId) -> bool {
        self.observed.contains(node)
    }

    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        self.ends.contains_key(&node)
    }

    /// When the next wait ends.
    pub(super) fn due(&self) -> Instant {
        self.ends.values().copied().min().unwrap_or(Instant::FAR)
    }
}
