//! Keeps nodes with different wire versions from both acting.
//!
//! The *wire version* defines the frames between nodes, and what nodes do with them. Nodes with
//! different versions are never in one view, but they can read each other's announcements
//! (*hellos*) and rejections.
//!
//! Suppose that an operator upgrades n1, n2 and n3 one after the other. While n2 and n3 have
//! quorum, the upgraded n1 *gives way*: it proposes no view and gives no lease. Once n2 is upgraded
//! too, n1 and n2 are a majority, and would fence n3, although n3 only waits for its upgrade. So
//! they go on giving way until n3 has been stopped.

use cman_types::{Instant, NodeId};
use cman_wire::frame::{Hello, Reject, RejectReason};
use core::time::Duration;

use crate::{engine::Engine, state::config_conflicts::WINDOWS_MAX};

/// The last sign of a node with another wire version.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct OtherVersion {
    version: u8,
    at: Instant,
}

impl Engine {
    pub(crate) const fn shares_wire_version(&self, hello: &Hello) -> bool {
        hello.wire_max == self.cfg.wire_version
    }

    /// Records the version in a hello, and gives way to its sender if necessary.
    pub(crate) fn record_wire_version(&mut self, now: Instant, from: NodeId, hello: &Hello) {
        if self.shares_wire_version(hello) {
            self.admission.other_versions.remove(&from);
            return;
        }
        self.record_other_version(now, from, hello.wire_max);

        let must_give_way = if self.is_quorate(now) {
            // If the configurations differ too, the rule for that case decides which of the two
            // quorums ends.
            hello.quorate && !self.conflicts_with(hello)
        } else {
            // With `two_node`, each node could gain quorum alone, and both would then act for ever.
            let may_gain_quorum = hello.quorate || self.cfg.rules.two_node;
            // A daemon that has never had quorum is not waited for. Otherwise a machine that has
            // missed the upgrade would keep the cluster down after each power failure.
            let awaits_upgrade = hello.wire_max < self.cfg.wire_version && hello.had_quorum;
            may_gain_quorum || awaits_upgrade
        };
        if must_give_way {
            self.give_way(now);
        }
    }

    /// A rejection for the wire version may be the only sign of the other side's quorum, because it
    /// answers a hello at once, and arrives even without multicast.
    pub(crate) fn record_wire_rejection(&mut self, now: Instant, from: NodeId, reject: &Reject) {
        if reject.reason != RejectReason::WireVersion {
            return;
        }
        self.record_other_version(now, from, u8::try_from(reject.ours).unwrap_or(u8::MAX));
        if reject.quorate && !self.is_quorate(now) {
            self.give_way(now);
        }
    }

    fn record_other_version(&mut self, now: Instant, node: NodeId, version: u8) {
        if self.cfg.is_configured(node) {
            self.admission.other_versions.insert(node, OtherVersion { version, at: now });
        }
    }

    fn give_way(&mut self, now: Instant) {
        self.admission.gives_way_until = now + self.hello_effect_max();
    }

    /// For how long a hello can have any effect.
    fn hello_effect_max(&self) -> Duration {
        self.hello_window() * WINDOWS_MAX
    }

    /// Whether this node gives way at present to nodes with another wire version.
    pub(crate) fn yields_to_other_version(&self, now: Instant) -> bool {
        now < self.admission.gives_way_until
    }

    /// The nodes that have another wire version, each with its version.
    ///
    /// Without quorum, these are the nodes that are still heard, because only they can be the
    /// cause. With quorum, a node is listed until it has been upgraded, even if it has ended
    /// meanwhile.
    #[must_use]
    pub fn other_wire_versions(&self, now: Instant) -> Vec<(NodeId, u8)> {
        let mut listed = Vec::new();
        for (&node, other) in &self.admission.other_versions {
            let is_heard = now.since(other.at) < self.hello_effect_max();
            if self.cfg.is_configured(node) && (is_heard || self.is_quorate(now)) {
                listed.push((node, other.version));
            }
        }
        listed
    }
}
