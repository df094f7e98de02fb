//! The requests of clients.

use crate::{body::messages, classic::ClassicRequest, corosync::CorosyncRequest, kind};
use bytes::Bytes;
use cman_types::{GroupName, NodeId};

/// A request. It names its [`Reply`](crate::Reply); [`Reply::Error`](crate::Reply::Error) is always
/// possible.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Request {
    /// A request of the classic interface.
    Classic(ClassicRequest),
    /// A request of the corosync interface.
    Corosync(CorosyncRequest),
    /// The configuration in force, as a file -> `Configuration`, in chunks. Admin socket only,
    /// because it may hold passwords.
    Configuration,
    /// Wait until the node has queued all earlier messages of this connection -> `Done`.
    GroupFlush,
    /// Join a group -> `Done` when the request is sent to the members. The membership begins with
    /// the first [`GroupConfig`](crate::group::GroupConfig) that lists the process.
    /// [`ErrorCode::Exists`] when it is already a member, [`ErrorCode::Busy`] when its earlier
    /// membership has not ended yet.
    ///
    /// [`ErrorCode::Exists`]: crate::ErrorCode::Exists
    /// [`ErrorCode::Busy`]: crate::ErrorCode::Busy
    GroupJoin {
        /// The group.
        group: GroupName,
        /// The process, by convention the process id of the client.
        pid: u32,
    },
    /// Leave a group -> `Done` when the request is sent to the members. Messages arrive until the
    /// [`GroupConfig`](crate::group::GroupConfig) without the process.
    GroupLeave {
        /// The group.
        group: GroupName,
    },
    /// All groups with members, at one moment -> `GroupList`, in chunks.
    GroupList,
    /// The members of a group, also for other clients -> `GroupMembers`.
    GroupMembers {
        /// The group.
        group: GroupName,
    },
    /// Send a message to all members of a group, including this one. On a
    /// [`Channel::Stream`](crate::hello::Channel::Stream) there is no reply, but an event
    /// [`GroupRefused`](crate::group::GroupRefused) if it is refused; elsewhere -> `Done`.
    GroupSend {
        /// The group. The client must be a member, or have requested to join.
        group: GroupName,
        /// The content; at most [`GROUP_MESSAGE_MAX`](cman_types::group::GROUP_MESSAGE_MAX) bytes.
        payload: Bytes,
        /// Whether it is delivered only when all nodes of the view have received it.
        safe: bool,
    },
    /// Remove a node from the cluster -> `Done`. Admin socket only.
    Kill {
        /// The node.
        node: NodeId,
    },
    /// Leave the cluster and end the daemon -> `Done` when it is accepted; the connection closes
    /// when the daemon has left. Admin socket only.
    Leave {
        /// Whether the remaining members lower their expected votes by those of this node.
        remove: bool,
        /// Whether to leave despite objections of clients or a view change.
        force: bool,
    },
    /// The latest log lines -> `Logs`, in chunks.
    Logs,
    /// The events that this node and the other members remember -> for each node `MemberEvents`,
    /// then its events, oldest first; at the end `Done`. Not on a subscribed connection.
    MemberEvents,
    /// The messages of the present view -> `DaemonMetrics`.
    DaemonMetrics,
    /// The paths to the other members -> `NetworkPaths`.
    NetworkPaths,
    /// All configured nodes -> `Nodes`.
    Nodes,
    /// The events that the daemon remembers -> those events, oldest first, then `Done`. Not on a
    /// subscribed connection, because new events would be mixed with them.
    PastEvents,
    /// The flight recorder -> `Recorder`, in chunks. Admin socket only.
    Recorder,
    /// The state of this node and its cluster -> `Status`.
    Status,
    /// Subscribe to events; the current view and quorum come first -> `Done`, then events.
    Subscribe,
    /// The versions of the daemon and its configuration -> `Version`.
    Version,
}

impl Request {
    /// Returns whether this request only reads the state of the cluster: the status socket accepts
    /// no other.
    #[must_use]
    pub const fn monitors(&self) -> bool {
        matches!(
            self,
            Self::Classic(
                ClassicRequest::DeviceGet
                    | ClassicRequest::FenceGet { .. }
                    | ClassicRequest::FenceOpen
            ) | Self::MemberEvents
                | Self::DaemonMetrics
                | Self::NetworkPaths
                | Self::Nodes
                | Self::PastEvents
                | Self::Status
                | Self::Subscribe
                | Self::Version
        )
    }

    /// Returns whether only the admin socket accepts this request.
    #[must_use]
    pub const fn needs_admin(&self) -> bool {
        match self {
            Self::Classic(request) => request.needs_admin(),
            Self::Corosync(request) => request.needs_admin(),
            Self::Configuration | Self::Kill { .. } | Self::Leave { .. } | Self::Recorder => true,
            Self::GroupFlush
            | Self::GroupJoin { .. }
            | Self::GroupLeave { .. }
            | Self::GroupList
            | Self::GroupMembers { .. }
            | Self::GroupSend { .. }
            | Self::Logs
            | Self::MemberEvents
            | Self::DaemonMetrics
            | Self::NetworkPaths
            | Self::Nodes
            | Self::PastEvents
            | Self::Status
            | Self::Subscribe
            | Self::Version => false,
        }
    }
}

messages!(Request {
    kind::CONFIGURATION => Configuration,
    kind::GROUP_FLUSH => GroupFlush,
    kind::GROUP_JOIN => GroupJoin { group, pid },
    kind::GROUP_LEAVE => GroupLeave { group },
    kind::GROUP_LIST => GroupList,
    kind::GROUP_MEMBERS => GroupMembers { group },
    kind::KILL => Kill { node },
    kind::LEAVE => Leave { remove, force },
    kind::LOGS => Logs,
    kind::MEMBER_EVENTS => MemberEvents,
    kind::DAEMON_METRICS => DaemonMetrics,
    kind::NETWORK_PATHS => NetworkPaths,
    kind::NODES => Nodes,
    kind::PAST_EVENTS => PastEvents,
    kind::RECORDER => Recorder,
    kind::STATUS => Status,
    kind::SUBSCRIBE => Subscribe,
    kind::VERSION => Version,
} within { Classic, Corosync } elsewhere { kind::GROUP_SEND => GroupSend });
