//! Handles the requests and queries of clients, which are the programs on this node.
//!
//! Clients use the *services* of the replicated state: process groups, numbered ports, barriers,
//! locks and fencing. Most requests become messages to all members. If the node cannot take another
//! message, it refuses the request with [`Refused::Full`], and the client tries again later.
//!
//! A [`Session`] identifies one client. To *fence* a node means to make sure that it has stopped,
//! for example by turning its power off.
//!
//! Methods that are marked "for checkers" let the simulator verify the state of a node.

use cman_order::{Message, SendError, Stats as StreamStats};
use cman_replicated::{
    BarrierName, BarrierRegistration, ClientError, ClientRequest, FenceProgress, FenceRecord,
    GroupName, PortSet, Process, Session,
};
use cman_types::{ConfigId, Instant, NodeId};
use tracing::debug;

#[cfg(doc)]
use crate::Event;
use crate::node::Node;

/// A client that sends a longer message counts as a bulk sender. See [`Node::has_room_for`].
const SMALL_MESSAGE_BYTES: usize = 4 << 10;

/// Why a client's request was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// The send queue is full, or a receiver is behind: retry after [`Event::QueueReady`].
    #[error("too many messages wait to be sent: try again in a moment")]
    Full,
    #[error("there is no node {0} in the configuration")]
    NoNode(NodeId),
    /// The service refused the request.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Why it is unknown whether a node has bound a port.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PortUnknown {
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
    /// Sends a raw message to all members, for tests of the message order. It belongs to no
    /// service, and appears only as [`Event::Deliver`].
    ///
    /// # Errors
    /// The send queue is full. [`Event::QueueReady`] reports when there is space.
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
        // The node may be waiting for a silent member. That is pointless if a client fences it.
        self.cancel_wait_for_victim(now, &request);

        // After a view change, the members first exchange their state. Each of them would have to
        // buffer a message that is sent meanwhile, so it is better left with its client.
        let is_message = request.is_message();
        if is_message && self.replicated.is_syncing() {
            debug!("holds back the message of a client: the members still exchange their state");
            self.queue_ready_wanted = true;
            return Err(Refused::Full);
        }

        if !self.has_room_for(session, &request) {
            return Err(Refused::Full);
        }
        // Senders are paused while a client that would receive the message reads too slowly.
        if !self.replicated.try_pass_pauses(session, &request) {
            return Err(Refused::Full);
        }
        if let ClientRequest::Fence(request) = &request
            && !self.knows_machine(request)
        {
            return Err(Refused::NoNode(request.node));
        }

        let answer = self.replicated.on_client(now, session, request).map_err(Refused::Client);
        // This moves the message, if there is one, into the send queue. `has_room_for` will need
        // its position there.
        self.collect(now);
        if is_message && answer.is_ok() {
            self.last_queued.insert(session, self.engine.queue_end());
        }
        answer
    }

    /// Whether the send queue accepts this request.
    ///
    /// A client whose previous message is still in the queue is a *bulk sender*, and may only use a
    /// small part of the queue. The rest stays free, so that locks and occasional messages always
    /// find room and are not delayed for long.
    fn has_room_for(&mut self, session: Session, request: &ClientRequest) -> bool {
        // The queue can stay full for a whole view change. If a client could not renew its claim to
        // fence a node meanwhile, a second member would fence the same node. Requests about fencing
        // are few and small, so they are always accepted (FR-07).
        if matches!(request, ClientRequest::Fence(_)) {
            return true;
        }

        let previous_message = if request.payload_bytes() > SMALL_MESSAGE_BYTES {
            // A few clients could fill the queue with one large message each. So they count as bulk
            // senders, as if the last message in the queue were theirs.
            Some(self.engine.queue_end())
        } else if request.is_message() {
            self.last_queued.get(&session).copied()
        } else {
            None
        };
        // The engine applies the smaller limit if `previous_message` is still in the queue.
        self.engine.accepts_message(previous_message)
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

    /// The nodes that have to be fenced, in ascending order, with the progress of each. After a
    /// failed attempt, the failure is shown until another attempt succeeds.
    pub fn open_fencings(&self) -> impl Iterator<Item = (NodeId, &FenceProgress)> {
        self.replicated.open_fencings().map(|(node, progress)| {
            (node, self.replicated.fencing_failure(node).unwrap_or(progress))
        })
    }

    /// The last fencing of a node, even if the node has returned and failed again since.
    #[must_use]
    pub fn fence_record(&self, node: NodeId) -> Option<&FenceRecord> {
        self.replicated.fenced(node)
    }

    /// The last fencing of a node, unless the node has failed again since.
    #[must_use]
    pub fn last_fencing(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fence_record(node).filter(|record| record.fenced)
    }

    /// Whether a client on `node` has bound a port. `None` stands for this node, for which the
    /// answer is up to date as soon as the binding client has its reply (PT-12).
    ///
    /// # Errors
    /// The node is not a member, or has not reported its ports yet.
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

    /// Group members on nodes that are not in the view. For checkers, which verify that there are
    /// none.
    pub fn stale_group_entries(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        self.replicated.stale_entries()
    }

    /// Whether the members of the view still exchange the state of their services; for checkers.
    #[must_use]
    pub const fn is_syncing(&self) -> bool {
        self.replicated.is_syncing()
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
}
