//! Dispatches requests of the classic interface.

use crate::{
    client_queue::{ClientQueue, error_replies},
    context::Context,
    engine::requests::request::NodeRequestKind,
    events::{shutdown_vote::LeaveRequest, subscribers::Topic},
    handlers::{corosync_conf, dirty, fencing, shutdown, voting},
    log::debug,
};
use cman_ipc::{
    ClassicRequest, ErrorCode, Message, Reply, Request,
    classic::{BarrierChange as Change, barrier},
};
use cman_services::{
    BarrierChange, BarrierOptions, BarrierRequest, ClientRequest, FenceRequest, FenceStep,
    PortRequest,
};
use std::sync::Arc;

/// Which part of the daemon handles a request.
#[derive(Debug)]
pub(crate) enum RequestTarget {
    /// The node, in the order of the client's requests.
    Node(NodeRequestKind),
    /// The service thread: [`handle`], or [`handle_one_way`] if the request has no reply.
    Service(ClassicRequest),
}

pub(crate) fn target_of(request: ClassicRequest) -> RequestTarget {
    match request {
        ClassicRequest::BarrierRegister { name, flags, nodes }
            if flags & barrier::MULTISTEP == 0 =>
        {
            let (autodelete, enabled) =
                (flags & barrier::AUTODELETE != 0, flags & barrier::ENABLED != 0);
            let options = BarrierOptions { autodelete, enabled };
            node_request(BarrierRequest::Register { name, nodes, options })
        }
        ClassicRequest::BarrierChange { name, change } => {
            node_request(BarrierRequest::Change { name, change: barrier_change(change) })
        }
        ClassicRequest::BarrierCheck { name } => {
            node_request(BarrierRequest::Change { name, change: BarrierChange::Nothing })
        }
        ClassicRequest::BarrierDelete { name } => node_request(BarrierRequest::Delete { name }),
        ClassicRequest::BarrierWait { name } => node_request(BarrierRequest::Wait { name }),
        ClassicRequest::FenceSet { node, at, agent } => {
            node_request(FenceRequest { node, step: FenceStep::Done { at, agent } })
        }
        ClassicRequest::FenceStart { node, if_lost } => {
            node_request(FenceRequest { node, step: FenceStep::Start { if_lost } })
        }
        ClassicRequest::FenceGuard { node, within_ms } => {
            node_request(FenceRequest { node, step: FenceStep::Guarded { within_ms } })
        }
        ClassicRequest::FenceFailed { node, problem } => {
            node_request(FenceRequest { node, step: FenceStep::Failed { problem } })
        }
        ClassicRequest::FenceSettle { node, unknown } => {
            let unknown = unknown.into_iter().collect();
            node_request(FenceRequest { node, step: FenceStep::Settle { unknown } })
        }
        ClassicRequest::PortBind { port } => node_request(PortRequest::Bind { port }),
        ClassicRequest::PortIsBound { node, port } => {
            RequestTarget::Node(NodeRequestKind::IsPortBound(node, port))
        }
        ClassicRequest::PortSend { to, port, payload } => {
            node_request(PortRequest::Send { to, port, payload })
        }
        other => RequestTarget::Service(other),
    }
}

fn node_request(request: impl Into<ClientRequest>) -> RequestTarget {
    RequestTarget::Node(NodeRequestKind::Service(request.into()))
}

const fn barrier_change(change: Change) -> BarrierChange {
    match change {
        Change::Autodelete(on) => BarrierChange::Autodelete(on),
        Change::Enable => BarrierChange::Enable,
        Change::Nodes(nodes) => BarrierChange::Nodes(nodes),
        Change::Timeout(seconds) => BarrierChange::Timeout(seconds),
    }
}

/// Handles a request in the service thread. This may take any time. `events` receives the client's
/// notifications.
pub(crate) async fn handle(
    context: Arc<Context>,
    events: Arc<ClientQueue>,
    request: ClassicRequest,
) -> Reply {
    if let Some(reply) = voting::handle(&context, &request).await {
        return reply;
    }
    match request {
        // BR-06
        ClassicRequest::BarrierRegister { .. } => {
            let text = "barriers with several steps are not supported".to_owned();
            error_replies::error_reply(ErrorCode::Invalid, text, "register a barrier for each step")
        }
        ClassicRequest::FenceGet { node } => fencing::last_fencing(&context, node).await,
        ClassicRequest::FenceOpen => fencing::open(&context).await,
        ClassicRequest::SetDirty => dirty::set_dirty(context).await,
        ClassicRequest::Notify { on } => {
            context.events.subscribers.set(Topic::State, &events, on);
            context.events.shutdown.set_voter(&events, on);
            Reply::Done
        }
        ClassicRequest::NotifyViews { on } => {
            context.events.subscribers.set(Topic::Views, &events, on);
            Reply::Done
        }
        ClassicRequest::SetConfigVersion { version } => {
            corosync_conf::set_version(&context, version).await
        }
        ClassicRequest::SetDebug { mask } => {
            debug::set_mask(context.log.debug_filter(), mask);
            Reply::Done
        }
        ClassicRequest::Shutdown { anyway, remove } => {
            shutdown::request(&context, &events, LeaveRequest { anyway, remove, only_asks: false })
                .await
        }
        other => {
            let kind = Message::Request(Request::Classic(other)).kind();
            Reply::Error(error_replies::unsupported_request(kind))
        }
    }
}

/// Handles a request that has no reply.
pub(crate) fn handle_one_way(context: &Context, events: &ClientQueue, request: &ClassicRequest) {
    if let ClassicRequest::ShutdownReply { agree } = request {
        context.events.shutdown.record_answer(events.id(), *agree);
    }
}
