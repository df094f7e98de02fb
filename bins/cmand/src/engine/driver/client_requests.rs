//! Executes the requests of clients on the *node*, which is the state machine of the cluster
//! protocol.

use super::NodeDriver;
use crate::engine::requests::{group_list, locks, refusals, request::NodeRequestKind};
use cman_ipc::Reply;
use cman_record::Record;
use cman_replicated::{ClientRequest, PortRequest};
use cman_types::Instant;

impl NodeDriver {
    /// Passes requests of clients to the node, which knows each client as a *session*. Requests
    /// that change the node are also recorded, so that they can be replayed.
    pub(super) fn dispatch_requests(&mut self, now: Instant) {
        let Self { node, recorder, record_outputs, dispatcher, .. } = self;
        let record = |record: &Record<'_>| super::lock(recorder).record(now, record);
        // A *port* is a number that a client binds in order to exchange messages with other nodes.
        let mut ports_changed = false;

        let has_more = dispatcher.dispatch(now, |session, kind| match kind {
            NodeRequestKind::Service(request) => {
                record(&Record::request(session, request));
                ports_changed |= matches!(request, ClientRequest::Port(PortRequest::Bind { .. }));
                // Cloning shares the payload.
                let answer = node.handle_client(now, session, request.clone());
                if *record_outputs {
                    record(&Record::answer(&answer));
                }
                answer.map(|()| Reply::Done)
            }
            NodeRequestKind::Close => {
                record(&Record::Close(session));
                // The client may have had a port, which is released now.
                ports_changed = true;
                node.close_session(now, session);
                Ok(Reply::Done)
            }
            // The reply only confirms that all earlier requests are done.
            NodeRequestKind::Flush => Ok(Reply::Done),
            NodeRequestKind::ListGroups => Ok(group_list::list_reply(node.groups())),
            NodeRequestKind::ListLocks(prefix) => Ok(locks::list_reply(node.locks(now, prefix))),
            NodeRequestKind::GroupMembers(group) => {
                Ok(Reply::GroupMembers(node.group_members(group).to_vec()))
            }
            &NodeRequestKind::IsPortBound(member, port) => {
                Ok(node.is_bound(member, port).map_or_else(refusals::port_unknown, Reply::Is))
            }
        });

        if ports_changed {
            self.report_port_changes();
        }
        if has_more {
            // Requests are left, so do not wait before the next run.
            self.waker.wake();
        }
    }
}
