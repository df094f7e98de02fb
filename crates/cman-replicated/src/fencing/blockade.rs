//! Notices when this node's disk keeps other members from starting their services (FR-20).
//!
//! Before a member may use a lock that protects shared storage, it reports the lock to the other
//! members, and waits until they have written the report to their disks (FR-18). Suppose that n1
//! and n2 form a pair, and that the disk of n2 hangs. Then n1 can never start a service, although
//! it is healthy, and it is better for n2 to leave the cluster.
//!
//! n2 receives the same reports and acknowledgements as n1, so it can work out by itself that it is
//! in the way. That needs no new message.

use super::writers::{Holdings, Token};
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;
use std::collections::BTreeMap;

/// How long this node may keep a *grant* waiting: a lock that another member has won, but may not
/// use yet. A disk that is merely busy finishes within it.
const BLOCKING_TIME_MAX: Duration = Duration::from_secs(10);

/// The locks that were granted to other members, but that too few disks have stored so far.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct WaitingGrants {
    by_node: BTreeMap<NodeId, Holdings>,
    /// Since when a grant has been waiting while this node's own write was unfinished.
    blocked_since: Option<Instant>,
}

impl WaitingGrants {
    /// Handles a report in which another member lists all its locks. `before` is its previous
    /// report, and `after` is the new one. Each lock comes with a token that differs from grant to
    /// grant.
    pub(super) fn on_report(&mut self, node: NodeId, before: &Holdings, after: &Holdings) {
        let already_waiting = self.by_node.remove(&node).unwrap_or_default();

        let mut waiting = after.clone();
        waiting.retain(|name, token| {
            // The service of a lock that a restarted daemon has inherited is running already.
            if *token == Token::INHERITED {
                return false;
            }
            // Any other lock that was in the previous report has been stored, unless it is still
            // waiting.
            let is_new_grant = before.get(name) != Some(token);
            is_new_grant || already_waiting.get(name) == Some(token)
        });

        if !waiting.is_empty() {
            self.by_node.insert(node, waiting);
        }
    }

    /// Forgets the members that no longer wait, and notes whether the rest wait for this node.
    pub(super) fn update(
        &mut self,
        now: Instant,
        is_own_disk_current: bool,
        still_waits: impl Fn(NodeId) -> bool,
    ) {
        self.by_node.retain(|node, _| still_waits(*node));

        if is_own_disk_current || self.by_node.is_empty() {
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
