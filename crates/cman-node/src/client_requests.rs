//! Messages and services: connects clients, the replicated services and the engine.

use cman_order::{Message, SendError, Stats as StreamStats};
use cman_proto::event::{Deliver, ViewChange};
use cman_replicated::{
    BarrierName, BarrierRegistration, ClientError, ClientRequest, FenceProgress, FenceRecord,
    GroupName, Output, PortSet, Process, Session, ViewInfo,
};
use cman_types::{ConfigId, FeatureLevel, Instant, NodeId};
use cman_wire::frame::{Change, MembershipReason};
use tracing::debug;

use crate::{node::Node, output::Event};

/// Whoever sends a longer message counts as a bulk sender.
const SMALL_MESSAGE_BYTES: usize = 4 << 10;

/// Why a client's request was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// The send queue is full, or a receiver is behind: retry after [`Event::QueueReady`].
    #[error("too many messages wait to be sent: try again in a moment")]
    Full,
    /// The node is not configured.
    #[error("there is no node {0} in the configuration")]
    NoNode(NodeId),
    /// The service refused the request.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why it is unknown whether a node has bound a port.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PortUnknown {
    /// The node is not configured.
    #[error("there is no node {0} in the configuration")]
    NoNode(NodeId),
    /// The node is not a member of the view.
    #[error("node {0} is not a member of the cluster")]
    NotMember(NodeId),
    /// The view is new, and the node has not sent its bound ports yet.
    #[error("node {0} has just become a member, and its bound ports are not known yet")]
    NotYet(NodeId),
}

impl Node {
    /// Sends a message that belongs to no service to all members. Only observers of deliveries
    /// receive it.
    ///
    /// # Errors
    /// The send queue is full; [`Event::QueueReady`] reports when there is space.
    pub fn handle_message(&mut self, now: Instant, message: Message) -> Result<(), SendError> {
        self.report_quorum(now);
        let taken = self.engine.send_message(now, message);
        self.collect(now);
        taken
    }

    /// Handles the request of a client.
    ///
    /// # Errors
    /// The send queue is full, or the service refuses. Nothing has changed.
    pub fn handle_client(
        &mut self,
        now: Instant,
        session: Session,
        request: ClientRequest,
    ) -> Result<(), Refused> {
        self.report_quorum(now);
        self.cancel_wait_for_victim(now, &request);
        // During a sync all members would have to hold back the message.
        if request.is_message() && self.replicated.is_syncing() {
            debug!("holds back the message of a client: the members still exchange their state");
            self.queue_ready_wanted = true;
            return Err(Refused::Full);
        }
        let is_message = request.is_message();
        let previous = if request.payload_bytes() > SMALL_MESSAGE_BYTES {
            // Otherwise a few clients could fill the whole queue with one message each.
            Some(self.engine.queue_end())
        } else {
            self.last_queued.get(&session).copied().filter(|_| is_message)
        };
        // The queue can stay full for a whole view change. If a claim expired meanwhile, a second
        // member would fence the same node. Requests about fencing are few and small (FR-07).
        if !matches!(request, ClientRequest::Fence(_)) && !self.engine.accepts_message(previous) {
            return Err(Refused::Full);
        }
        if !self.replicated.try_pass_pauses(session, &request) {
            return Err(Refused::Full);
        }
        if let ClientRequest::Fence(request) = &request
            && !self.knows_machine(request)
        {
            return Err(Refused::NoNode(request.node));
        }
        let answer = self.replicated.on_client(now, session, request).map_err(Refused::Client);
        self.collect(now);
        if is_message && answer.is_ok() {
            self.last_queued.insert(session, self.engine.queue_end());
        }
        answer
    }

    /// Ends the session of a client.
    pub fn close_session(&mut self, now: Instant, session: Session) {
        self.report_quorum(now);
        self.last_queued.remove(&session);
        self.replicated.close_session(now, session);
        self.collect(now);
    }

    /// The members of a group, sorted.
    #[must_use]
    pub fn group_members(&self, group: &GroupName) -> &[Process] {
        self.replicated.members(group)
    }

    /// All groups that have members.
    pub fn groups(&self) -> impl Iterator<Item = (&GroupName, &[Process])> {
        self.replicated.groups()
    }

    /// The nodes that have to be fenced, ascending. One for which that has failed is shown so until
    /// an attempt succeeds.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceProgress)> {
        let shown = |(node, work)| (node, self.replicated.fencing_failure(node).unwrap_or(work));
        self.replicated.open_fencings().map(shown)
    }

    /// The last fencing of a node, also if that was before its last failure.
    #[must_use]
    pub fn fence_record(&self, node: NodeId) -> Option<&FenceRecord> {
        self.replicated.fenced(node)
    }

    /// The last fencing of a node, if it did not go down again since.
    #[must_use]
    pub fn last_fencing(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fence_record(node).filter(|record| record.fenced)
    }

    /// Whether a node has bound a port; this node if `node` is `None`. For this node the result is
    /// known as soon as its client received the reply (PT-12).
    ///
    /// # Errors
    /// The bound ports of the node are unknown.
    pub fn is_bound(&self, node: Option<NodeId>, port: u8) -> Result<bool, PortUnknown> {
        let Some(node) = node.filter(|node| *node != self.me.node) else {
            return Ok(self.replicated.is_bound_here(port));
        };
        if !self.is_configured(node) {
            return Err(PortUnknown::NoNode(node));
        }
        if self.engine.view().and_then(|view| view.member_of_node(node)).is_none() {
            return Err(PortUnknown::NotMember(node));
        }
        let ports = self.replicated.ports(node).ok_or(PortUnknown::NotYet(node))?;
        Ok(ports.contains(port))
    }

    /// The configuration on which this node runs.
    #[must_use]
    pub const fn config_id(&self) -> ConfigId {
        self.setup.config.cluster.id
    }

    /// Whether the configuration names this node id.
    #[must_use]
    pub fn is_configured(&self, node: NodeId) -> bool {
        self.setup.config.cluster.is_configured(node)
    }

    /// The registrations of all barriers by node; for checkers.
    pub fn barriers(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        self.replicated.barriers()
    }

    /// The ports that this node has bound, ascending; port 0 is always among them.
    pub fn ports_bound(&self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(|port| self.replicated.is_bound_here(*port))
    }

    /// The bound ports of all nodes for which they are known; for checkers.
    pub fn all_ports(&self) -> impl Iterator<Item = (NodeId, &PortSet)> {
        self.replicated.all_ports()
    }

    /// Group members on nodes that are not in the view; always empty. For checkers.
    pub fn stale_group_entries(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        self.replicated.stale_entries()
    }

    /// Whether the members of the view still exchange the state of their services; for checkers.
    #[must_use]
    pub const fn is_syncing(&self) -> bool {
        self.replicated.is_syncing()
    }

    /// The feature level by which the services work in the view (G-26).
    #[must_use]
    pub const fn feature_level(&self) -> FeatureLevel {
        self.replicated.feature_level()
    }

    /// Statistics of the message stream of the view; `None` before the first view.
    #[must_use]
    pub fn stream_stats(&self) -> Option<StreamStats> {
        self.engine.stream_stats()
    }

    /// The member that has been slowing this node's messages down for a while.
    #[must_use]
    pub fn bottleneck(&self, now: Instant) -> Option<NodeId> {
        self.engine.bottleneck(now)
    }

    /// Passes a delivered message to the services.
    pub(crate) fn deliver(&mut self, deliver: Deliver) {
        if self.setup.observe {
            self.events.push_back(Event::Deliver(deliver.clone()));
        }
        self.replicated.on_deliver(deliver.sender, deliver.payload);
    }

    /// Tells the services about a new view, after all messages of the old one.
    pub(crate) fn install_view_in_services(&mut self, now: Instant, change: &ViewChange) {
        let in_order = |change: &&Change| {
            matches!(change.reason, MembershipReason::Left | MembershipReason::Removed)
// A node that is deleted leaves without waiting for its units (FR-16).
&& (self.is_configured(change.node) || !self.replicated.may_write(change.node))
        };
        let departed: Vec<NodeId> =
            change.changes.iter().filter(in_order).map(|change| change.node).collect();
        let ViewChange { view, transitional, .. } = change;
        // This node enters the configuration of a switch only after the view (G-26).
        let next = self.next_config.as_ref();
        let next = next.filter(|next| Some(next.cluster.id) == change.configuration);
        let level = next.unwrap_or(&self.setup.config).cluster.feature_level;
        self.replicated
            .set_needs_device(!self.engine.votes().is_majority(&view.nodes().collect(), 0));
        self.note_majority(view);
        self.replicated.on_view(now, &ViewInfo { view, transitional, departed: &departed, level });
        // Groups report their lost members before the view event.
        self.poll_services(now);
    }

    /// Handles the outputs of the services. Returns whether there were any.
    pub(crate) fn poll_services(&mut self, now: Instant) -> bool {
        let mut any = false;
        while let Some(out) = self.replicated.poll() {
            any = true;
            match out {
                Output::Client { session, event } => {
                    self.events.push_back(Event::Client { session, event });
                }
                Output::Group { listeners, event } => {
                    self.events.push_back(Event::Group { listeners, event });
                }
                Output::Multicast { payload, safe, urgent } => {
                    self.engine.send_unbounded(now, Message { payload, safe }, urgent);
                }
                Output::Announced { node, value } => {
                    self.events.push_back(Event::Announced { node, value });
                }
                Output::LockConflict(it) => self.events.push_back(Event::LockConflict(it)),
                Output::Returned(news) => self.events.push_back(Event::Returned(news)),
                Output::Remember { number, memory } => {
                    self.events.push_back(Event::Remember { number, memory });
                }
                Output::Resumed => self.events.push_back(Event::QueueReady),
                Output::Evict { nodes } => self.engine.evict_unsynced(now, &nodes),
                Output::Spare { node } => self.engine.spare_synced(node),
                Output::Synced { view } => {
                    self.synced = Some((self.events.len(), view));
                    if core::mem::take(&mut self.queue_ready_wanted) {
                        self.events.push_back(Event::QueueReady);
                    }
                }
            }
        }
        any
    }
}
