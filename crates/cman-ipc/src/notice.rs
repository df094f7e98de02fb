//! The events for clients of the *classic* interface, which is that of the original `libcman`.
//! Clients receive them in the order in which they happened.
//!
//! A *port* is a number that a program binds in order to receive messages from other nodes. A
//! *view* is a list of members that the nodes have agreed on.

use crate::body::{fields, messages};
use bytes::Bytes;
use cman_types::NodeId;

messages! {
    /// An event. Clients that have bound a port receive the events of that port.
    /// [`Notify`](crate::ClassicRequest::Notify) subscribes to `State`, `TryShutdown` and `Config`,
    /// and [`NotifyViews`](crate::ClassicRequest::NotifyViews) to `View`.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Notice {
        /// Members, votes or expected votes changed. Later replies include the change.
        State {
            /// Whether this node has quorum.
            quorate: bool,
        } = 0x4020 => NOTICE_STATE,
        /// Another client requests a shutdown of this node. Answer with
        /// [`ShutdownReply`](crate::ClassicRequest::ShutdownReply).
        TryShutdown {
            /// Whether the node will leave regardless of the answers.
            anyway: bool,
            /// Whether the remaining members will lower their expected votes.
            remove: bool,
        } = 0x4021 => NOTICE_TRY_SHUTDOWN,
        /// A new configuration became active.
        Config {
            /// Its version.
            version: u64,
        } = 0x4022 => NOTICE_CONFIG,
        /// A node, possibly this one, has bound the port of this client.
        PortOpened {
            /// The node.
            node: NodeId,
        } = 0x4023 => NOTICE_PORT_OPENED,
        /// A node, possibly this one, has released the port of this client. Not sent for failed
        /// nodes.
        PortClosed {
            /// The node.
            node: NodeId,
        } = 0x4024 => NOTICE_PORT_CLOSED,
        /// A message to the port of this client.
        PortMessage {
            /// The node of the sender.
            node: NodeId,
            /// The port that the sender has bound; 0 if none.
            port: u8,
            /// The content.
            payload: Bytes,
        } = 0x4025 => NOTICE_PORT_MESSAGE,
        /// A view was installed.
        View(view: ViewNotice) = 0x4026 => NOTICE_VIEW,
    } kinds in kinds
}

/// A view as node ids.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewNotice {
    /// All members in ascending order.
    pub members: Vec<NodeId>,
    /// The nodes that left, in ascending order.
    pub left: Vec<NodeId>,
    /// The nodes that joined, in ascending order.
    pub joined: Vec<NodeId>,
}

fields!(ViewNotice { members, left, joined });
