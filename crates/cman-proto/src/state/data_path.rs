//! Tracks whether the messages of programs can pass between this node and others.
//!
//! Heartbeats and view changes use the *control lane*, and messages use the *data lane*. Each lane
//! is a UDP port, so a firewall may block just one of them. Messages also fill whole datagrams,
//! which a path with a small MTU may drop while it passes heartbeats. So a node is probed on both
//! lanes before it is admitted. The engine only notices that the data lane fails, and leaves it to
//! its caller to find out why.

use cman_types::{Instant, NodeId};
use std::collections::BTreeMap;

/// A single unanswered probe may be ordinary packet loss. After this many failures in a row, the
/// path counts as broken.
pub(crate) const FAILURES_FOR_BROKEN_PATH: u32 = 2;

/// When a probed node last answered on each lane. [`Instant::ZERO`] means never.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ProbeAnswers {
    pub control: Instant,
    /// Only an exchange of full datagrams in both directions counts here.
    pub data: Instant,
}

impl ProbeAnswers {
    /// Returns the time of the older of the two answers, or `None` if one is missing.
    pub(crate) fn complete(self) -> Option<Instant> {
        let older = self.control.min(self.data);
        (older > Instant::ZERO).then_some(older)
    }

    /// Whether the node has answered on the control lane only.
    pub(crate) fn lacks_data(self) -> bool {
        self.control > Instant::ZERO && self.complete().is_none()
    }
}

/// The nodes that have answered their last probe on the control lane only.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct DataPathFailures(BTreeMap<NodeId, FailureCount>);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct FailureCount {
    /// The failures since the node last answered on both lanes.
    count: u32,
    /// After this time the node is given another chance.
    until: Instant,
}

impl DataPathFailures {
    /// Whether the path to this node counts as broken at present.
    pub(crate) fn contains(&self, now: Instant, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|failures| {
            failures.count >= FAILURES_FOR_BROKEN_PATH && now < failures.until
        })
    }

    /// Returns all nodes with a failure, even if it is a single or an old one.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0.keys().copied()
    }

    pub(crate) fn add(&mut self, node: NodeId, count: u32, until: Instant) {
        let failures = self.0.entry(node).or_insert(FailureCount { count: 0, until });
        *failures = FailureCount { count: failures.count.saturating_add(count), until };
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}
