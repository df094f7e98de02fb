//! What a node knows about the nodes outside its view, and about their objections to it.
//!
//! Nodes find each other through *hellos*. These are announcements that are sent by the coordinator
//! of each view, and by each *candidate*, which is a node without a working view. The module
//! `admission` acts on this state.

use cman_types::{ConfigId, Instant, MemberId, NodeId};
use cman_wire::frame::Hello;
use core::{cmp::Reverse, time::Duration};
use std::collections::BTreeMap;

use crate::{event::ViewChange, wire_versions::OtherVersion};

use super::{
    config_conflicts::ConfigConflicts, data_path::DataPathFailures, join_requests::JoinRequests,
    merge_protection::MergeProtection, rejoin_backoff::RejoinBackoff, throttle::Throttle,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AdmissionState {
    /// The hellos of nodes with another configuration.
    pub config_conflicts: ConfigConflicts,
    /// The newest hello of each node that was compatible with this one when the hello arrived.
    pub hellos: BTreeMap<NodeId, ReceivedHello>,
    /// The newest hello that this node has sent.
    pub own_hello: Option<Hello>,
    /// The configured nodes whose last hello or rejection had another wire version.
    pub other_versions: BTreeMap<NodeId, OtherVersion>,
    /// Until this time, this node leaves quorum to nodes with another wire version.
    pub gives_way_until: Instant,
    pub join_requests: JoinRequests,
    /// Limits how often the hellos of a node are answered with a rejection, or forwarded.
    pub replies: Throttle<NodeId>,
    /// Limits the extra hellos to nodes that may have another configuration.
    pub conflict_answers: Throttle<NodeId>,
    /// How long other nodes must wait before this one admits them, because they keep failing.
    pub rejoin_backoff: RejoinBackoff,
    /// The nodes that answer probes, but with which no messages can be exchanged.
    pub data_path_failures: DataPathFailures,
    /// Whether this node's programs hold state, such as locks, that forbids a merge.
    pub merge_protection: MergeProtection,
    /// Until this time, nodes with another configuration may have a quorum of which this node has
    /// not heard yet. So it does not help to form one.
    pub listens_until: Instant,
    /// After a rejection by another node, this node proposes no view until this time.
    pub rejected_until: Instant,
    /// The highest version of the configuration that a rejecting node had, and the time of the
    /// first such rejection. This node exits if the difference persists for too long.
    pub config_rejected: Option<(u64, Instant)>,
    pub config_refusal: Option<ConfigRefusal>,
    /// The other nodes have said that they will not admit this node before this time.
    pub rejoin_delayed_until: Instant,
}

/// The last rejection of this node's configuration by a node with quorum. For a while, it keeps
/// this node from forming a second quorum.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConfigRefusal {
    pub by: NodeId,
    /// The configuration that this node had at the time.
    pub own: ConfigId,
    /// The version of the rejecting node's configuration.
    pub version: u64,
    pub at: Instant,
}

impl ConfigRefusal {
    /// Whether this node, which now uses `config`, has switched to the rejecting node's version.
    pub(crate) fn is_settled_by(&self, config: ConfigId) -> bool {
        self.own != config && self.version == config.version
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReceivedHello {
    pub from: MemberId,
    pub hello: Hello,
    pub at: Instant,
}

impl AdmissionState {
    pub(crate) fn new(listens_until: Instant) -> Self {
        Self {
            listens_until,
            config_conflicts: ConfigConflicts::default(),
            hellos: BTreeMap::new(),
            own_hello: None,
            other_versions: BTreeMap::new(),
            gives_way_until: Instant::ZERO,
            join_requests: JoinRequests::default(),
            replies: Throttle::default(),
            conflict_answers: Throttle::default(),
            rejoin_backoff: RejoinBackoff::default(),
            data_path_failures: DataPathFailures::default(),
            merge_protection: MergeProtection::default(),
            rejected_until: Instant::ZERO,
            config_rejected: None,
            config_refusal: None,
            rejoin_delayed_until: Instant::ZERO,
        }
    }

    pub(crate) fn hellos_since(&self, cutoff: Instant) -> impl Iterator<Item = &ReceivedHello> {
        self.hellos.values().filter(move |received| received.at >= cutoff)
    }

    /// Updates the state for a newly installed view.
    ///
    /// `lost` are the members that the view has evicted. One that had joined less than `lost_soon`
    /// before has to wait before it may join again (R-81h).
    pub(crate) fn enter_view(
        &mut self,
        now: Instant,
        event: &ViewChange,
        is_first_view: bool,
        lost: &[MemberId],
        lost_soon: Duration,
    ) {
        self.merge_protection.enter_view(&event.view.nodes().collect());
        self.join_requests.clear();
        self.config_rejected = None;
        // Other nodes have admitted this one, so they no longer delay it.
        if event.view.members.len() > 1 {
            self.rejoin_delayed_until = Instant::ZERO;
        }

        let backoff = &mut self.rejoin_backoff;
        for &id in lost {
            backoff.lost(now, id, lost_soon);
        }
        for change in &event.changes {
            if change.reason.is_requested() {
                backoff.left(change.node);
            }
        }
        for id in event.view.ids() {
            if is_first_view || event.joined.contains(&id.node) {
                backoff.admitted(now, id);
            }
        }
    }

    /// Stops blaming other nodes, after this node itself was kept from running. Their apparent
    /// failures may have been its own.
    pub(crate) fn forgive_all(&mut self, now: Instant) {
        self.rejoin_backoff.forgive_all(now);
        self.data_path_failures.clear();
    }

    /// Forgets the rejections of this node, after it has switched to another configuration.
    pub(crate) const fn forget_rejections(&mut self) {
        self.rejected_until = Instant::ZERO;
        self.config_rejected = None;
    }
}

/// Ranks candidates or coordinators, to decide which of them proposes the common view. The greater
/// one is better, and the fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Preference {
    has_quorum: bool,
    reachable_votes: u32,
    reachable_nodes: u32,
    /// The size of its last view, or 0 if it was not the coordinator of that view.
    coordinated_nodes: u32,
    /// The daemon that was started first wins.
    incarnation: Reverse<u64>,
    node: Reverse<NodeId>,
}

/// Ranks the sender of a hello.
pub(crate) const fn preference(from: &MemberId, hello: &Hello) -> Preference {
    Preference {
        has_quorum: hello.quorate,
        reachable_votes: hello.votes,
        reachable_nodes: hello.nodes,
        coordinated_nodes: hello.last_view_size,
        incarnation: Reverse(from.incarnation.0),
        node: Reverse(from.node),
    }
}
