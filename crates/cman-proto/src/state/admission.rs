//! The state of admission: nodes outside the view, and how they treat this one.

use cman_types::{ConfigId, Instant, MemberId, NodeId};
use cman_wire::frame::Hello;
use core::{cmp::Reverse, time::Duration};
use std::collections::BTreeMap;

use crate::event::ViewChange;

use super::{
    config_conflicts::ConfigConflicts, data_path::DataPathFailures, join_requests::JoinRequests,
    merge_protection::MergeProtection, rejoin_backoff::RejoinBackoff, throttle::Throttle,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AdmissionState {
    pub config_conflicts: ConfigConflicts,
    /// The newest hello of each node.
    pub hellos: BTreeMap<NodeId, ReceivedHello>,
    /// The newest hello that this node sent.
    pub own_hello: Option<Hello>,
    /// The highest wire version of each incarnation, from its greetings or a proposal.
    pub wire_max: BTreeMap<MemberId, u8>,
    /// Until then nodes without a common wire version may have quorum.
    pub other_release_until: Instant,
    pub join_requests: JoinRequests,
    /// Nodes outside the view that were answered lately, or whose hello was forwarded.
    pub replies: Throttle<NodeId>,
    /// Nodes with another configuration that were sent a hello lately.
    pub conflict_answers: Throttle<NodeId>,
    pub rejoin_backoff: RejoinBackoff,
    pub data_path_failures: DataPathFailures,
    pub merge_protection: MergeProtection,
    /// Until then nodes with another configuration may have a quorum that this one does not know
    /// yet, so it helps to form none.
    pub listens_until: Instant,
    /// Another node rejected this one: it proposes nothing until then.
    pub rejected_until: Instant,
    /// Since when others reject this node because of its configuration. The older side is about to
    /// receive the newer one.
    pub config_rejected: Option<(u64, Instant)>,
    /// The last refusal of a node with quorum that has another configuration.
    pub config_refusal: Option<ConfigRefusal>,
    /// The others delay the admission of this node until then.
    pub rejoin_delayed_until: Instant,
}

/// A node with quorum refused this one because of its configuration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ConfigRefusal {
    pub by: NodeId,
    /// The configuration of this node at that time.
    pub own: ConfigId,
    /// The version of the configuration of the other one.
    pub version: u64,
    pub at: Instant,
}

impl ConfigRefusal {
    /// Whether a node that runs on `config` has taken over what the other one had.
    pub(crate) fn is_settled_by(&self, config: ConfigId) -> bool {
        self.own != config && self.version == config.version
    }
}

/// A hello with its sender and time.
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
            wire_max: BTreeMap::new(),
            other_release_until: Instant::ZERO,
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

    /// A view is installed. How its members came and went decides who is delayed later (R-81h).
    pub(crate) fn enter_view(
        &mut self,
        now: Instant,
        event: &ViewChange,
        is_first: bool,
        lost: &[MemberId],
        lost_soon: Duration,
    ) {
        self.merge_protection.enter_view(&event.view.nodes().collect());
        self.join_requests.clear();
        self.config_rejected = None;
        if event.view.members.len() > 1 {
            self.rejoin_delayed_until = Instant::ZERO;
        }
        let backoff = &mut self.rejoin_backoff;
        lost.iter().for_each(|&id| backoff.lost(now, id, lost_soon));
        for change in &event.changes {
            if change.reason.is_requested() {
                backoff.left(change.node);
            }
        }
        for id in event.view.ids().filter(|id| is_first || event.joined.contains(&id.node)) {
            backoff.admitted(now, id);
        }
    }

    /// This node did not run, so what it holds against others may be its own fault.
    pub(crate) fn forgive_all(&mut self, now: Instant) {
        self.rejoin_backoff.forgive_all(now);
        self.data_path_failures.clear();
    }

    /// This node has another configuration, so rejections of the earlier one do not count.
    pub(crate) const fn forget_rejections(&mut self) {
        (self.rejected_until, self.config_rejected) = (Instant::ZERO, None);
    }
}

/// Decides between two coordinators, or two candidates: the larger wins.
pub(crate) type Preference = (bool, u32, u32, u32, Reverse<MemberIdByAge>);

/// Orders older incarnations first, then lower node ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct MemberIdByAge(u64, NodeId);

impl MemberIdByAge {
    const fn new(id: &MemberId) -> Self {
        Self(id.incarnation.0, id.node)
    }
}

/// The preference of the sender of a hello.
pub(crate) const fn preference(from: &MemberId, hello: &Hello) -> Preference {
    let age = Reverse(MemberIdByAge::new(from));
    (hello.quorate, hello.votes, hello.nodes, hello.last_view_size, age)
}
