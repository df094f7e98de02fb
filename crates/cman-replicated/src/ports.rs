//! Numbered ports, through which the instances of a program on different nodes exchange messages
//! (`docs/spec/ports.md`).
//!
//! A client binds one of the ports 1 to 255 of its node, and is then the port's *binder*. It
//! receives the messages to that port, and learns when other nodes open or close the port with the
//! same number. A message goes to a port of one node or of all nodes.
//!
//! Opens, closes and messages are multicast as *operations*, which all members apply in the same
//! order. So each node knows which ports are bound on the others. After partitions have merged,
//! each node reports its own ports in a *snapshot*.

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

/// The bound ports of all members, and the binders on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Ports {
    me: NodeId,
    /// Has an entry for this node, and for each member whose ports are known from its snapshot
    /// (G-03).
    bound: BTreeMap<NodeId, PortSet>,
    binders: Binders,
}

impl ReplicatedState {
    /// Returns the bound ports of a node, as of the last delivered message. Returns `None` if the
    /// node is not a member of the view or its snapshot has not arrived (PT-12).
    #[must_use]
    pub fn ports(&self, node: NodeId) -> Option<&PortSet> {
        self.ports.bound.get(&node)
    }

    /// Returns the bound ports of all nodes for which they are known.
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

    /// Returns the ports that these clients have bound, in ascending order.
    pub(crate) fn bound_by(&self, sessions: &[Session]) -> impl Iterator<Item = u8> {
        (1..=u8::MAX).filter(|port| {
            self.binders.binder(*port).is_some_and(|binder| sessions.contains(&binder))
        })
    }

    /// Checks the request of a client, and multicasts its operation.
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
            // Port 0 is reserved for messages between daemons.
            PortRequest::Send { port: 0, .. } if session != Session::DAEMON => {
                return Err(PortError::Zero);
            }
            PortRequest::Send { to, port, ref payload } => {
                let from = self.binders.port_of(session);
                PortOperation::Message { to, port, from, payload: Rest(payload) }
            }
        };
        out.multicast(&Message::Port(operation));
        Ok(())
    }

    /// Closes the port of a client that has disconnected (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        if let Some(port) = self.binders.close(session) {
            out.multicast(&Message::Port(PortOperation::Close { port }));
        }
    }

    /// Applies an operation that `node` has sent. The local binder of the port is notified of an
    /// open or close that changes anything (PT-06), and of a message for this node (PT-07).
    ///
    /// `delivered` is the buffer from which the operation was parsed, and lets a payload be passed
    /// on without a copy.
    pub(crate) fn on_operation(
        &mut self,
        node: NodeId,
        operation: PortOperation<'_>,
        delivered: &Bytes,
        out: &mut Outbox,
    ) {
        match operation {
            PortOperation::Open { port } => {
                let has_changed = self.bound.entry(node).or_default().insert(port);
                if has_changed {
                    // The binder receives events from the delivery of its own open on.
                    if node == self.me {
                        self.binders.on_open_delivered(port);
                    }
                    self.notify(port, PortEvent::Opened { node }, out);
                }
            }
            PortOperation::Close { port } => {
                let has_changed = self.bound.entry(node).or_default().remove(port);
                if has_changed {
                    self.notify(port, PortEvent::Closed { node }, out);
                }
            }
            PortOperation::Message { to, port, from, payload } => {
                if to.is_none_or(|to| to == self.me) {
                    let payload = delivered.slice_ref(payload.0);
                    self.notify(port, PortEvent::Message { node, port: from, payload }, out);
                }
            }
        }
    }

    /// Forgets the ports of the nodes that are not `kept`. Binders get no event for this, because
    /// they learn of lost nodes from the new view (G-10).
    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet) {
        self.bound.retain(|node, _| kept.contains(*node));
    }

    pub(crate) fn snapshot(&self) -> PortSet {
        self.bound.get(&self.me).copied().unwrap_or_default()
    }

    /// Replaces the bound ports with those in the snapshots of the nodes, and notifies the binders
    /// of each difference (PT-09).
    pub(crate) fn on_synced(&mut self, snapshots: &AllSnapshots, out: &mut Outbox) {
        for (&node, snapshot) in snapshots {
            let new = snapshot.ports;
            let old = self.bound.insert(node, new).unwrap_or_default();
            for port in old.iter().filter(|port| !new.contains(*port)) {
                self.notify(port, PortEvent::Closed { node }, out);
            }
            for port in new.iter().filter(|port| !old.contains(*port)) {
                self.notify(port, PortEvent::Opened { node }, out);
            }
        }
    }

    fn notify(&self, port: u8, event: PortEvent, out: &mut Outbox) {
        out.notify(self.binders.listener(port), ClientEvent::Port(event));
    }
}
