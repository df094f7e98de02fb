//! The requests of clients that the *node*, which is the state machine of the cluster protocol, has
//! to handle, and their conversion from the client protocol. All other requests are answered by the
//! thread that serves the clients.

use super::locks;
use cman_ipc::{
    ClassicRequest, Reply, Request,
    classic::{BarrierChange as Change, barrier},
};
use cman_replicated::{
    BarrierChange, BarrierOptions, BarrierRequest, ClientRequest, FenceRequest, FenceStep,
    GroupRequest, LockRequest, PortRequest, fencing::GuardPromise,
};
use cman_types::{GroupName, NodeId};
use tokio::sync::oneshot;

/// Approximate memory of a request without its payload.
const REQUEST_OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
pub(crate) struct NodeRequest {
    pub(crate) kind: NodeRequestKind,
    /// `None` if the client expects no reply. It receives an event if the node refuses a group
    /// message.
    pub(crate) reply_to: Option<oneshot::Sender<Reply>>,
}

#[derive(Debug)]
pub(crate) enum NodeRequestKind {
    /// The client has disconnected. This is its last request.
    Close,
    /// Has no effect. The reply confirms that all earlier requests are done.
    Flush,
    ListGroups,
    GroupMembers(GroupName),
    /// Lists the requests for the locks whose names begin with this.
    ListLocks(String),
    /// Whether a port is bound on this node (`None`) or another one.
    IsPortBound(Option<NodeId>, u8),
    /// A request about process groups, locks, barriers, fencing or ports. The node may refuse it.
    Service(ClientRequest),
}

impl NodeRequestKind {
    /// Converts a request that the node handles. Any other request is returned as the error.
    pub(crate) fn of(request: Request) -> Result<Self, Request> {
        let request = match request {
            Request::GroupSend { group, payload, safe } => {
                GroupRequest::Send { group, payload, safe }
            }
            Request::GroupJoin { group, pid } => GroupRequest::Join { group, pid },
            Request::GroupLeave { group } => GroupRequest::Leave { group },
            Request::GroupFlush => return Ok(Self::Flush),
            Request::GroupList => return Ok(Self::ListGroups),
            Request::GroupMembers { group } => return Ok(Self::GroupMembers(group)),
            Request::LockList { prefix } => return Ok(Self::ListLocks(prefix)),
            Request::LockMove { name, target } => {
                return Ok(Self::Service(LockRequest::Move { name, target }.into()));
            }
            Request::Keeper(request) => {
                let request = locks::node_request(request).map_err(Request::Keeper)?;
                return Ok(Self::Service(request.into()));
            }
            Request::Classic(request) => {
                return Self::of_classic(request).map_err(Request::Classic);
            }
            other => return Err(other),
        };
        Ok(Self::Service(request.into()))
    }

    /// Does the same for the *classic* interface: the barriers, fencing and ports of `libcman`.
    pub(crate) fn of_classic(request: ClassicRequest) -> Result<Self, ClassicRequest> {
        let fence = |node, step| FenceRequest { node, step }.into();
        // A guard is a program that promises to stop the work of a node within a time after it has
        // lost quorum. A time of 0 means that there is no guard.
        let guarded = |within_ms, settings| FenceStep::Guarded {
            guard: (within_ms > 0).then_some(GuardPromise { within_ms, settings }),
        };

        Ok(Self::Service(match request {
            // The node has no barriers with several steps, so such a request is returned.
            ClassicRequest::BarrierRegister { name, flags, nodes }
                if flags & barrier::MULTISTEP == 0 =>
            {
                let options = BarrierOptions {
                    autodelete: flags & barrier::AUTODELETE != 0,
                    enabled: flags & barrier::ENABLED != 0,
                };
                BarrierRequest::Register { name, nodes, options }.into()
            }
            ClassicRequest::BarrierChange { name, change } => {
                BarrierRequest::Change { name, change: barrier_change(change) }.into()
            }
            // An empty change only tests whether the barrier exists.
            ClassicRequest::BarrierCheck { name } => {
                BarrierRequest::Change { name, change: BarrierChange::Nothing }.into()
            }
            ClassicRequest::BarrierDelete { name } => BarrierRequest::Delete { name }.into(),
            ClassicRequest::BarrierWait { name } => BarrierRequest::Wait { name }.into(),
            ClassicRequest::FenceSet { node, at, agent } => {
                fence(node, FenceStep::Done { at, agent, period: None })
            }
            ClassicRequest::FenceDone { node, at, period, agent } => {
                fence(node, FenceStep::Done { at, agent, period: Some(period) })
            }
            ClassicRequest::FenceLifted { node } => fence(node, FenceStep::Unfenced),
            ClassicRequest::FenceChecked { node, problem } => {
                fence(node, FenceStep::Checked { service: Some(problem) })
            }
            ClassicRequest::GuardFollows { node, within_ms, settings } => {
                fence(node, guarded(within_ms, Some(settings)))
            }
            ClassicRequest::FenceStart { node, if_lost } => {
                fence(node, FenceStep::Start { if_lost })
            }
            ClassicRequest::FenceGuard { node, within_ms } => fence(node, guarded(within_ms, None)),
            ClassicRequest::FenceFailed { node, problem } => {
                fence(node, FenceStep::Failed { problem })
            }
            ClassicRequest::FenceSettle { node, unknown } => {
                fence(node, FenceStep::Settle { unknown: unknown.into_iter().collect() })
            }
            ClassicRequest::PortBind { port } => PortRequest::Bind { port }.into(),
            ClassicRequest::PortSend { to, port, payload } => {
                PortRequest::Send { to, port, payload }.into()
            }
            ClassicRequest::PortIsBound { node, port } => return Ok(Self::IsPortBound(node, port)),
            other => return Err(other),
        }))
    }
}

const fn barrier_change(change: Change) -> BarrierChange {
    match change {
        Change::Autodelete(on) => BarrierChange::Autodelete(on),
        Change::Enable => BarrierChange::Enable,
        Change::Nodes(nodes) => BarrierChange::Nodes(nodes),
        Change::Timeout(seconds) => BarrierChange::Timeout(seconds),
    }
}

impl NodeRequest {
    /// Whether the request waits while the node's send queue is full, even if the other requests of
    /// its client fail then. That holds for barriers, fencing, ports and locks, whose interfaces
    /// have no error that means "full" (PT-13).
    pub(crate) const fn waits_for_capacity(&self) -> bool {
        self.has_deferred_reply()
            || matches!(
                self.kind,
                NodeRequestKind::Service(ClientRequest::Port(_) | ClientRequest::Lock(_))
            )
    }

    /// Whether the node sends the reply later, as an event. Such a request takes effect only when
    /// it has been multicast and delivered in the cluster's total order, and may then wait for
    /// other nodes (BR-05, FR-02).
    pub(crate) const fn has_deferred_reply(&self) -> bool {
        matches!(
            self.kind,
            NodeRequestKind::Service(ClientRequest::Barrier(_) | ClientRequest::Fence(_))
        )
    }

    /// How much the request counts against its client's limit for pending requests.
    pub(crate) fn bytes(&self) -> usize {
        match &self.kind {
            NodeRequestKind::Service(request) => {
                REQUEST_OVERHEAD_BYTES.saturating_add(request.payload_bytes())
            }
            _ => REQUEST_OVERHEAD_BYTES,
        }
    }
}
