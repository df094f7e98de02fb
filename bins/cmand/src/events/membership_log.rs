//! Turns the events of the protocol's state machine into events for clients, and remembers what has
//! been published: the last view (the agreed list of members), the last change of quorum, the links
//! (networks) that are down, and when each node joined or left. It also remembers *rejections*, in
//! which one node refuses to admit another.

use crate::events::convert;
use cman_ipc::{
    event::{Event, EventMessage, LinkEvent, NodeChange, NodeEvent, QuorumEvent},
    nodes::NodeState,
};
use cman_node::{self as node, Rejection};
use cman_types::{Epoch, Instant, MemberId, NodeId, Span};
use cman_wire::frame::{MembershipReason, RejectReason};
use std::collections::{BTreeMap, BTreeSet};

/// For how many nodes the last rejection is remembered. This is far more than can be configured.
const REJECTIONS_MAX: usize = 4096;

/// Text for a member that was in another view and has now rejoined this one.
const REUNITED: &str = "was in another partition, which has merged with this one";

#[derive(Debug)]
pub(crate) struct MembershipLog {
    own_node: NodeId,
    nodes: BTreeMap<NodeId, Membership>,
    last_view: Option<EventMessage>,
    last_quorum: Option<EventMessage>,
    /// When this node last met other nodes while it had no quorum, and so was the one that joined.
    member_since: Option<u64>,
    /// The events of the links that are down, by link number. A key with a node means that only the
    /// path to that node is down.
    links_down: BTreeMap<(u8, Option<NodeId>), EventMessage>,
    /// The last reported rejection of each other node, whichever of the two has rejected the other.
    rejections: BTreeMap<NodeId, RejectionKey>,
}

/// The reason of a rejection, and the two values that it compares, such as configuration versions.
type RejectionKey = (RejectReason, u64, u64);

/// The current or last membership of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Membership {
    pub(crate) id: MemberId,
    pub(crate) joined_epoch: Epoch,
    /// When and why it left, on the clock that runs since boot. `None` while it is a member.
    left: Option<(Instant, MembershipReason)>,
}

impl Membership {
    /// Whether the node was removed because nothing arrived from it.
    pub(crate) const fn ended_in_silence(&self) -> bool {
        matches!(self.left, Some((_, MembershipReason::Silent | MembershipReason::Unresponsive)))
    }

    /// The name of the reason why it left. `None` while it is a member.
    pub(crate) fn left_reason(&self) -> Option<&'static str> {
        self.left.map(|(_, reason)| convert::reason_name(reason))
    }
}

const fn is_noticed_at_once(reason: MembershipReason) -> bool {
    use MembershipReason::{Ended, Killed, Left, Removed};
    matches!(reason, Ended | Killed | Left | Removed)
}

/// A daemon may withdraw its node from the cluster, for example because its disk is broken (LK-16).
/// To the protocol, that looks as if an operator had stopped the node. This replaces the text of
/// such events with the reason that the node has announced, which is in `withdrawals`.
pub(crate) fn explain_withdrawals(
    messages: &mut [EventMessage],
    withdrawals: &BTreeMap<NodeId, String>,
) {
    for message in messages {
        match &mut message.event {
            Event::Node(event) if event.change == NodeChange::Left => {
                if let Some(why) = withdrawals.get(&event.node) {
                    event.text.clone_from(why);
                }
            }
            Event::View(view) => {
                for change in &mut view.reasons {
                    if view.left.contains(&change.node)
                        && let Some(why) = withdrawals.get(&change.node)
                    {
                        change.evidence.clone_from(why);
                    }
                }
            }
            _ => {}
        }
    }
}

impl MembershipLog {
    pub(crate) fn new(own_node: NodeId) -> Self {
        Self {
            own_node,
            nodes: BTreeMap::new(),
            last_view: None,
            last_quorum: None,
            member_since: None,
            links_down: BTreeMap::new(),
            rejections: BTreeMap::new(),
        }
    }

    /// Records an event of the state machine, with its time on the wall clock and on the clock that
    /// runs since boot. Returns the events for clients, in order.
    pub(crate) fn record(
        &mut self,
        wall_ns: u64,
        at: Instant,
        event: &node::Event,
    ) -> Vec<EventMessage> {
        let stamped = |event| EventMessage { at: wall_ns, monotonic_ns: at.as_nanos(), event };
        match event {
            // Clients are not told about a view that only switches to another configuration.
            node::Event::View(view) if view.is_switch() => Vec::new(),
            node::Event::View(view) => {
                let message = stamped(Event::View(convert::view_event(view)));
                self.last_view = Some(message.clone());
                let has_met_others =
                    view.view.nodes().any(|node| !view.transitional.contains(&node));
                if self.member_since.is_none() || (has_met_others && !self.is_quorate()) {
                    self.member_since = Some(wall_ns);
                }
                let nodes = self.record_changes(at, view);
                self.record_members(view);
                [message].into_iter().chain(nodes.into_iter().map(stamped)).collect()
            }
            node::Event::Quorum { quorate, votes, expected, needed, text } => {
                let message = stamped(Event::Quorum(QuorumEvent {
                    quorate: *quorate,
                    votes: *votes,
                    expected_votes: *expected,
                    needed: *needed,
                    text: text.clone(),
                }));
                self.last_quorum = Some(message.clone());
                vec![message]
            }
            node::Event::NearMiss(near_miss) => {
                vec![stamped(convert::near_miss_event(near_miss, self.own_node))]
            }
            node::Event::Notice { rejections, text, .. } => {
                self.record_rejections(rejections, text).into_iter().map(stamped).collect()
            }
            node::Event::Fatal { rejection, text } => {
                self.record_rejections(rejection, text).into_iter().map(stamped).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Records that a link or a path changed.
    pub(crate) fn record_link(&mut self, message: &EventMessage) {
        if let Event::Link(LinkEvent { link, node, up, .. }) = message.event {
            if up {
                self.links_down.remove(&(link, node));
            } else {
                self.links_down.insert((link, node), message.clone());
            }
        }
    }

    /// The events that a new subscriber receives first: the last view, the last change of quorum,
    /// and the links that are down.
    ///
    /// The quorum event is brought up to date. If the lease (the node's time-limited confirmation
    /// of its quorum) has expired, quorum is reported as lost. If `status` belongs to the last
    /// view, its votes replace those of the event.
    pub(crate) fn current_state(
        &self,
        lease_is_valid: bool,
        status: Option<&node::Status>,
    ) -> Vec<EventMessage> {
        let mut quorum = self.last_quorum.clone();
        if let Some(EventMessage { event: Event::Quorum(event), .. }) = &mut quorum {
            if let Some(status) = status.filter(|status| self.matches_last_view(status)) {
                event.votes = status.votes;
                event.expected_votes = status.expected_votes;
                event.needed = status.needed;
                event.text.clone_from(&status.why_quorate);
            } else if event.quorate && !lease_is_valid {
                "the other members have not confirmed this node's quorum in time"
                    .clone_into(&mut event.text);
            }
            event.quorate &= lease_is_valid;
        }

        let links_down = self.links_down.values().cloned();
        self.last_view.iter().cloned().chain(quorum).chain(links_down).collect()
    }

    /// Whether the view and quorum of this status were published. The status may be newer than the
    /// events that have been handled. If events were derived from it before that, clients would
    /// receive an effect before its cause.
    pub(crate) fn has_published(&self, status: &node::Status) -> bool {
        self.matches_last_view(status) && self.is_quorate() == status.quorate
    }

    fn is_quorate(&self) -> bool {
        let last = self.last_quorum.as_ref().map(|message| &message.event);
        matches!(last, Some(Event::Quorum(event)) if event.quorate)
    }

    /// When this node last joined the cluster, in nanoseconds since 1970.
    pub(crate) const fn member_since(&self) -> Option<u64> {
        self.member_since
    }

    /// Whether this status belongs to the view that was published last.
    pub(crate) fn matches_last_view(&self, status: &node::Status) -> bool {
        let last = match self.last_view.as_ref().map(|message| &message.event) {
            Some(Event::View(view)) => Some(view.epoch),
            _ => None,
        };
        last == status.shown_epoch
    }

    /// `None` if the node was in no view since this daemon started.
    pub(crate) fn membership(&self, node: NodeId) -> Option<Membership> {
        self.nodes.get(&node).copied()
    }

    /// Notes which nodes have left with this view. Returns an event for each node that has joined,
    /// returned or left.
    fn record_changes(&mut self, at: Instant, event: &node::ViewEvent) -> Vec<Event> {
        let members: BTreeSet<NodeId> = event.view.nodes().collect();
        // The path to a node that is no longer a member does not matter.
        self.links_down.retain(|(_, node), _| node.is_none_or(|node| members.contains(&node)));

        let mut events = Vec::new();
        // `reasons` has an entry for each node that has joined or left.
        for member in &event.reasons {
            let membership = self.nodes.get_mut(&member.node);
            let (state, change, last_departure) = if !members.contains(&member.node) {
                if let Some(membership) = membership {
                    membership.left = Some((at, member.reason));
                }
                (NodeState::Dead, NodeChange::Left, None)
            } else if let Some(membership) = membership {
                (NodeState::Member, NodeChange::Returned, membership.left)
            } else {
                (NodeState::Member, NodeChange::Joined, None)
            };
            // If the node is rejected after this change, that is reported as new.
            self.rejections.remove(&member.node);

            let text = match (change, member.reason) {
                // The two nodes were in different partitions until now.
                (NodeChange::Returned, MembershipReason::Parted) => REUNITED.to_owned(),
                _ => member.evidence.clone(),
            };
            // A node that fell silent was removed only some time later, by more than half a minute
            // if this node had no quorum. So the length of its absence is not known.
            let away = match last_departure {
                Some((left, reason)) if is_noticed_at_once(reason) => {
                    Some(format!("it was away for {}", Span(at.since(left))))
                }
                _ => None,
            };
            let clauses = [text].into_iter().chain(away).filter(|clause| !clause.is_empty());
            events.push(Event::Node(NodeEvent {
                node: member.node,
                state,
                change,
                reason: convert::reason_name(member.reason).to_owned(),
                text: clauses.collect::<Vec<_>>().join("; "),
            }));
        }
        events
    }

    /// Starts a new membership for each member that has not come from the previous view together
    /// with this node.
    fn record_members(&mut self, event: &node::ViewEvent) {
        for id in event.view.ids() {
            let stayed = event.transitional.contains(&id.node)
                && self.nodes.get(&id.node).is_some_and(|membership| membership.id == id);
            if !stayed {
                let joined_epoch = event.view.id.epoch;
                self.nodes.insert(id.node, Membership { id, joined_epoch, left: None });
            }
        }
    }

    /// Returns an event for each rejection that is new or has changed. A rejected node keeps trying
    /// to join, so the same rejection is reported to this log again and again.
    fn record_rejections<'a>(
        &mut self,
        rejections: impl IntoIterator<Item = &'a Rejection>,
        text: &str,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        for rejection in rejections {
            let node = convert::peer_of(rejection, self.own_node);
            let Rejection { reason, ours, theirs, .. } = *rejection;
            // This bounds the memory. At worst, some rejections are reported once more.
            if self.rejections.len() >= REJECTIONS_MAX {
                self.rejections.clear();
            }
            let key = (reason, ours, theirs);
            if self.rejections.insert(node, key) == Some(key) {
                continue;
            }

            let event =
                convert::config_event(rejection, self.own_node, text).unwrap_or_else(|| {
                    let is_by_this_node = rejection.by == self.own_node;
                    Event::Node(NodeEvent {
                        node,
                        state: self.node_state(node),
                        change: if is_by_this_node {
                            NodeChange::Refused
                        } else {
                            NodeChange::Refuses
                        },
                        reason: convert::rejection_name(reason).to_owned(),
                        text: text.to_owned(),
                    })
                });
            events.push(event);
        }
        events
    }

    /// The state of a node according to the published events.
    pub(crate) fn node_state(&self, node: NodeId) -> NodeState {
        match self.nodes.get(&node) {
            Some(Membership { left: None, .. }) => NodeState::Member,
            Some(_) => NodeState::Dead,
            None => NodeState::NeverSeen,
        }
    }
}

#[cfg(test)]
mod tests;
