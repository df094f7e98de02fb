//! The requests that clients make about ports, and the events and errors that they get.
//!
//! Each node has the ports 1 to 255. The instances of a program find each other by binding the same
//! port on their nodes, and can then send messages to that port on one node or on all.

use bytes::Bytes;
use cman_types::NodeId;
use cman_wire::choice;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PortRequest {
    /// Binds a port of this node until the client disconnects. The client's first event is
    /// [`PortEvent::Opened`] for this node, and the messages to the port follow.
    Bind {
        /// The port, 1 to 255.
        port: u8,
    },
    /// Sends a message to the clients that have bound a port. The sender needs no port.
    Send {
        /// The target node, or `None` for all nodes, including this one.
        to: Option<NodeId>,
        /// The port, 1 to 255. Port 0 reaches the daemons, and only [`Session::DAEMON`] may use it.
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
    Opened { node: NodeId },
    /// A client of a node has released the port. There is no such event for lost nodes.
    Closed { node: NodeId },
    /// A message to the port.
    Message {
        /// The node of the sender.
        node: NodeId,
        /// The port that the sender has bound, or 0 if it has none.
        port: u8,
        payload: Bytes,
    },
}

/// Why a request was refused. It had no effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PortError {
    /// Port 0 is reserved for the daemon.
    #[error("port 0 is not for clients: use one of 1 to 255")]
    Zero,
    /// Another client of this node has bound the port.
    #[error("port {port} of this node is bound by another client: use another port")]
    Taken { port: u8 },
    /// The client has already bound a port.
    #[error("this client has bound port {port} already: a client has one port")]
    HasPort { port: u8 },
}
