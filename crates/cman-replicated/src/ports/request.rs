//! Requests of clients about ports, events for clients, and errors.

use bytes::Bytes;
use cman_types::NodeId;
use cman_wire::choice;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PortRequest {
    /// Binds a port of this node until the client disconnects. The client receives the messages to
    /// it at once. Its first event is [`PortEvent::Opened`] of this node.
    Bind {
        /// The port, 1 to 255.
        port: u8,
    },
    /// Sends a message to the clients that have bound a port. The sender needs no port.
    Send {
        /// The node; `None` for all nodes, including this one.
        to: Option<NodeId>,
        /// The port, 1 to 255. 0 for the daemons, to which only [`Session::DAEMON`] can send.
        ///
        /// [`Session::DAEMON`]: crate::Session::DAEMON
        port: u8,
        /// The content, which may be empty.
        payload: Bytes,
    },
}

choice!(PortRequest { 1 = Bind { port }, 2 = Send { to, port, payload } });

/// An event for a client that has bound a port.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PortEvent {
    /// A client of a node, which may be this one, has bound the same port.
    Opened {
        /// The node.
        node: NodeId,
    },
    /// A client of a node has released the port. There is no such event for lost nodes.
    Closed {
        /// The node.
        node: NodeId,
    },
    /// A message to the port.
    Message {
        /// The node of the sender.
        node: NodeId,
        /// The port that its sender has bound; 0 if none.
        port: u8,
        /// The content.
        payload: Bytes,
    },
}

/// Why a request was refused. It had no effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PortError {
    /// Port 0 belongs to the node itself.
    #[error("port 0 is not for clients: use one of 1 to 255")]
    Zero,
    /// Another client of this node has bound the port.
    #[error("port {port} of this node is bound by another client: use another port")]
    Taken {
        /// The port.
        port: u8,
    },
    /// The client has already bound a port.
    #[error("this client has bound port {port} already: a client has one port")]
    HasPort {
        /// The port.
        port: u8,
    },
}
