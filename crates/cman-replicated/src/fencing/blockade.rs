//! Notices that this node keeps the others from starting fenced units (FR-20).
//!
//! A grant waits until the other members have stored it (FR-18). In a pair, one member that cannot
//! write its state directory therefore blocks every start on its healthy partner. The blocking node
//! receives the same reports and acknowledgements as the waiting one, so it can work out by itself
//! that it is in the way. That needs no message, and so works beside earlier releases.

use super::writers::{Holdings, Token};
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;
use std::collections::BTreeMap;

/// A disk that is merely busy gets this much time.
const BLOCKING_TIME_MAX: Duration = Duration::from_secs(10);

/// The grants of other members that are not stored yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct WaitingGrants {
    by_node: BTreeMap<NodeId, Holdings>,
    /// Since when one of them has waited while this node's own write was not finished.
    blocked_since: Option<Instant>,
}

impl WaitingGrants {
    /// Another member has replaced its report of locks.
    pub(super) fn on_report(&mut self, node: NodeId, before: &Holdings, after: &Holdings) {
        let waited = self.by_node.remove(&node).unwrap_or_default();
        let mut waiting = after.clone();
        waiting.retain(|name, token| {
            let is_inherited = *token == Token(0);
            !is_inherited && (before.get(name) != Some(token) || waited.get(name) == Some(token))
        });
        if !waiting.is_empty() {
            self.by_node.insert(node, waiting);
        }
    }

    /// Forgets the members that wait no longer, and notes whether this node keeps any waiting.
    pub(super) fn update(
        &mut self,
        now: Instant,
        has_stored: bool,
        still_waits: impl Fn(NodeId) -> bool,
    ) {
        self.by_node.retain(|node, _| still_waits(*node));
        if has_stored || self.by_node.is_empty() {
            self.blocked_since = None;
        } else {
            self.blocked_since.get_or_insert(now);
        }
    }

    /// The members that this node has kept waiting for too long.
    pub(super) fn blocked(&self, now: Instant) -> NodeSet {
        match self.blocked_since {
            Some(since) if now.since(since) >= BLOCKING_TIME_MAX => {
                self.by_node.keys().copied().collect()
            }
            _ => NodeSet::new(),
        }
    }
}
