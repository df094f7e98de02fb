//! Ports: a client binds one of 255 ports of its node. Messages are sent to a port of one node or
//! of all nodes, and reach the client that has bound it. Specified in `docs/spec/ports.md`.

mod binders;
mod request;
mod set;

pub use request::{PortError, PortEvent, PortRequest};
pub use set::PortSet;

use crate::{
    ClientEvent, ReplicatedState,
    message::{AllSnapshots, Message, PortOperation},
    output::{Outbox, Session},
};
use binders::Binders;
use bytes::Bytes;
use cman_types::{NodeId, NodeSet};
use cman_wire::field::Rest;
use std::collections::BTreeMap;

/// All ports. The bound ports are the same at all synchronized nodes; the binders are clients of
/// this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Ports {
    me: NodeId,
    /// The bound ports of the synchronized nodes (G-03).
    bound: BTreeMap<NodeId, PortSet>,
    binders: Binders,
}

impl ReplicatedState {
    /// The bound ports of a node, as of the last delivered message. `None` if the node is not a
    /// member of the view or its snapshot has not arrived (PT-12).
    #[must_use]
    pub fn ports(&self, node: NodeId) -> Option<&PortSet> {
        self.ports.bound.get(&node)
    }

    /// The bound ports of all nodes for which they are known.
    pub fn all_ports(&self) -> impl Iterator<Item = (NodeId, &PortSet)> {
        self.ports.bound.iter().map(|(node, ports)| (*node, ports))
    }

    /// Whether a client of this node has bound the port. Unlike in [`Self::ports`], this is true as
    /// soon as the request is accepted.
    #[must_use]
    pub fn is_bound_here(&self, port: u8) -> bool {
        self.ports.binders.binder(port).is_some()
    }
}

impl Ports {
    pub(crate) fn new(me: NodeId) -> Self {
        Self { me, bound: [(me, PortSet::default())].into(), binders: Binders::default() }
    }

    /// The ports that these clients have bound, ascending.
    pub(crate) fn bound_by(&self, sessions: &[Session]) -> impl Iterator<Item = u8> {
        (1..=u8::MAX).filter(|port| {
            self.binders.binder(*port).is_some_and(|binder| sessions.contains(&binder))
        })
    }

    /// Sends the operation of an accepted request.
    pub(crate) fn on_client(
        &mut self,
        session: Session,
        request: &PortRequest,
        out: &mut Outbox,
    ) -> Result<(), PortError> {
        let operation = match *request {
            PortRequest::Bind { port } => {
                self.binders.bind(session, port)?;
                PortOperation::Open { port }
            }
            PortRequest::Send { port: 0, .. } if session != Session::DAEMON => {
                return Err(PortError::Zero);
            }
            PortRequest::Send { to, port, ref payload } => {
                let (from, payload) = (self.binders.port_of(session), Rest(payload));
                PortOperation::Message { to, port, from, payload }
            }
        };
        out.multicast(&Message::Port(operation));
        Ok(())
    }

    /// Closes the port of a client that is gone (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        if let Some(port) = self.binders.close(session) {
            out.multicast(&Message::Port(PortOperation::Close { port }));
        }
    }

    /// Applies an operation of a node, which borrows from the `delivered` message: an open or a
    /// close that changes something (PT-06), or a message for this node (PT-07).
    pub(crate) fn on_operation(
        &mut self,
        node: NodeId,
        operation: PortOperation<'_>,
        delivered: &Bytes,
        out: &mut Outbox,
    ) {
        let mut set = |port, is_bound| self.bound.entry(node).or_default().set(port, is_bound);
        match operation {
            PortOperation::Open { port } if set(port, true) => {
                if node == self.me {
                    self.binders.opened(port);
                }
                self.notify(port, PortEvent::Opened { node }, out);
            }
            PortOperation::Close { port } if set(port, false) => {
                self.notify(port, PortEvent::Closed { node }, out);
            }
            PortOperation::Message { to, port, from, payload }
                if to.is_none_or(|to| to == self.me) =>
            {
                let payload = delivered.slice_ref(payload.0);
                self.notify(port, PortEvent::Message { node, port: from, payload }, out);
            }
            _ => {}
        }
    }

    /// Lost nodes cause no events: binders learn of them from the view (G-10).
    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet) {
        self.bound.retain(|node, _| kept.contains(*node));
    }

    pub(crate) fn snapshot(&self) -> PortSet {
        self.bound.get(&self.me).copied().unwrap_or_default()
    }

    /// The snapshots of the nodes replace the bound ports (PT-09).
    pub(crate) fn on_synced(&mut self, all: &AllSnapshots, out: &mut Outbox) {
        for (&node, snapshots) in all {
            let now = snapshots.ports;
            let was = self.bound.insert(node, now).unwrap_or_default();
            for port in was.iter().filter(|port| !now.contains(*port)) {
                self.notify(port, PortEvent::Closed { node }, out);
            }
            for port in now.iter().filter(|port| !was.contains(*port)) {
                self.notify(port, PortEvent::Opened { node }, out);
            }
        }
    }

    fn notify(&self, port: u8, event: PortEvent, out: &mut Outbox) {
        out.notify(self.binders.listener(port), ClientEvent::Port(event));
    }
}
