//! Converts the events of the protocol's state machine (`cman_node`) into those that clients
//! receive (`cman_ipc`).

use cman_ipc::event::{ChangeReason, ConfigEvent, Event, NearMissEvent, OtherConfig, ViewEvent};
use cman_node::{self as node, Rejection};
use cman_types::NodeId;
use cman_wire::frame::{MembershipReason, RejectReason};
use std::time::Duration;

pub(crate) fn view_event(event: &node::ViewEvent) -> ViewEvent {
    let node::ViewEvent { view, transitional, joined, left, reasons, text, .. } = event;
    ViewEvent {
        epoch: view.id.epoch,
        coordinator: view.id.coordinator.node,
        members: view.nodes().collect(),
        joined: joined.clone(),
        left: left.clone(),
        transitional: transitional.clone(),
        reasons: reasons.iter().map(change_reason).collect(),
        text: text.clone(),
    }
}

fn change_reason(change: &node::MemberChange) -> ChangeReason {
    ChangeReason {
        node: change.node,
        reason: reason_name(change.reason).to_owned(),
        evidence: change.evidence.clone(),
    }
}

/// A *near miss* is an interruption that has used up more than half of the time that the cluster
/// tolerates.
pub(crate) fn near_miss_event(near_miss: &node::NearMiss, node: NodeId) -> Event {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Event::NearMiss(NearMissEvent {
        node,
        length_ms: milliseconds(near_miss.length),
        tolerance_ms: milliseconds(near_miss.tolerance),
        paused: near_miss.was_paused,
    })
}

/// The name of the reason why a node joined or left.
pub(crate) const fn reason_name(reason: MembershipReason) -> &'static str {
    match reason {
        MembershipReason::Ended => "ended",
        MembershipReason::Joined => "joined",
        MembershipReason::Killed => "killed",
        MembershipReason::Lagging => "lagging",
        MembershipReason::Left => "left",
        MembershipReason::Merged => "merged",
        MembershipReason::Other(_) => "other",
        MembershipReason::Parted => "parted",
        MembershipReason::Removed => "removed",
        MembershipReason::Restarted => "restarted",
        MembershipReason::Silent => "silent",
        MembershipReason::Unresponsive => "unresponsive",
    }
}

/// The name of the reason why a node is not admitted.
pub(crate) const fn rejection_name(reason: RejectReason) -> &'static str {
    match reason {
        RejectReason::DuplicateNode => "duplicate_node",
        RejectReason::NotConfigured => "not_configured",
        RejectReason::ConfigOlder => "config_older",
        RejectReason::ConfigNewer => "config_newer",
        RejectReason::WireVersion => "wire_version",
        RejectReason::RejoinDelayed | RejectReason::NoDataPath => "held_off",
        RejectReason::Disallowed => "disallowed",
        RejectReason::ConfigDiffers => "config_differs",
        RejectReason::Other(_) => "other",
    }
}

/// In a *rejection*, one node refuses to admit another, and `own_node` is one of the two. Returns
/// the other one.
pub(crate) fn peer_of(rejection: &Rejection, own_node: NodeId) -> NodeId {
    if rejection.by == own_node { rejection.node } else { rejection.by }
}

/// The event for a rejection because of different configurations. `None` for other rejections.
pub(crate) fn config_event(rejection: &Rejection, own_node: NodeId, text: &str) -> Option<Event> {
    let is_about_config = matches!(
        rejection.reason,
        RejectReason::ConfigOlder | RejectReason::ConfigNewer | RejectReason::ConfigDiffers
    );
    if !is_about_config {
        return None;
    }

    // `ours` is the version of the node that rejects, which need not be this node.
    let Rejection { ours, theirs, .. } = *rejection;
    let (own_version, peer_version) =
        if rejection.by == own_node { (ours, theirs) } else { (theirs, ours) };
    let other = OtherConfig { node: peer_of(rejection, own_node), config_version: peer_version };
    let text = text.to_owned();
    Some(Event::Config(ConfigEvent { config_version: own_version, other: Some(other), text }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_side_reports_its_own_version_first() {
        let id = |id| NodeId::new(id).unwrap();
        // Node 1 has version 5, and rejects node 3, which has version 4.
        let reason = RejectReason::ConfigOlder;
        let rejection =
            Rejection { by: id(1), node: id(3), reason, ours: 5, theirs: 4, other: None };
        // Returns the own version, the other node, and that node's version.
        let converted = |own_node| match config_event(&rejection, id(own_node), "why") {
            Some(Event::Config(ConfigEvent { config_version, other: Some(other), .. })) => {
                (config_version, other.node.get(), other.config_version)
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(converted(1), (5, 3, 4));
        assert_eq!(converted(3), (4, 1, 5));

        let unrelated = Rejection { reason: RejectReason::RejoinDelayed, ..rejection };
        assert_eq!(config_event(&unrelated, id(1), "why"), None);
    }
}
