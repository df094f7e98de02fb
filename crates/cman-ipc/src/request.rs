//! The requests that clients send to the daemon.
//!
//! In the description of a request, `->` precedes its reply. Long replies come in several *chunks*.
//! The number after each variant is its *kind*, which identifies it on the socket.
//!
//! A *view* is a list of members that the nodes have agreed on. A *group* is a set of processes, on
//! any nodes, that receive the same messages in the same order. The *admin socket* is the socket
//! that by default only root may use.

use crate::{
    body::messages, classic::ClassicRequest, corosync::CorosyncRequest, fencing::FenceForecast,
    locks::KeeperRequest,
};
use bytes::Bytes;
use cman_types::{
    GroupName, NodeId,
    lock::{LockName, MoveTarget},
};

messages! {
    /// A request. It names its [`Reply`](crate::Reply); [`Reply::Error`](crate::Reply::Error) is
    /// always possible.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Request {
        /// The configuration in force, as a file -> `Configuration`, in chunks. Admin socket only,
        /// because it may hold passwords.
        Configuration = 0x0017 => CONFIGURATION,
        /// Wait until the node has queued all earlier messages of this connection -> `Done`.
        GroupFlush = 0x0034 => GROUP_FLUSH,
        /// Join a group -> `Done` when the request is sent to the members. The membership begins
        /// with the first [`GroupConfig`](crate::group::GroupConfig) that lists the process.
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
        } = 0x0030 => GROUP_JOIN,
        /// Leave a group -> `Done` when the request is sent to the members. Messages arrive until
        /// the [`GroupConfig`](crate::group::GroupConfig) without the process.
        GroupLeave {
            /// The group.
            group: GroupName,
        } = 0x0031 => GROUP_LEAVE,
        /// All groups with members, at one moment -> `GroupList`, in chunks.
        GroupList = 0x0035 => GROUP_LIST,
        /// The members of a group, which the client need not have joined -> `GroupMembers`.
        GroupMembers {
            /// The group.
            group: GroupName,
        } = 0x0033 => GROUP_MEMBERS,
        /// Remove a node from the cluster -> `Done`. Admin socket only.
        Kill {
            /// The node.
            node: NodeId,
        } = 0x0021 => KILL,
        /// Leave the cluster and end the daemon -> `Done` when it is accepted; the connection
        /// closes when the daemon has left.
        Leave {
            /// Whether the remaining members lower their expected votes by those of this node.
            remove: bool,
            /// Whether to leave despite objections of clients or a view change.
            force: bool,
        } = 0x0020 => LEAVE,
        /// Wait until the table of locks has changed -> `LockChanges`. That may take any time.
        LockChanges {
            /// Whether every lock counts, and not only what concerns services.
            is_for_all: bool,
            /// The count in the last reply, or 0 to get the present count at once.
            seen: u64,
        } = 0x00a7 => LOCK_CHANGES,
        /// The requests of all members for locks -> `LockList`, in chunks.
        LockList {
            /// Only locks whose names begin with this are listed.
            prefix: String,
        } = 0x00a4 => LOCK_LIST,
        /// Let the holder of a lock release it for a waiting request -> `Done` when the request is
        /// sent to the members. Admin socket only.
        LockMove {
            /// The lock.
            name: LockName,
            /// Which request gets it.
            target: MoveTarget,
        } = 0x00a5 => LOCK_MOVE,
        /// The latest log lines -> `Logs`, in chunks.
        Logs = 0x0014 => LOGS,
        /// The events that this node and the other members remember -> for each node
        /// `MemberEvents`, then its events, oldest first; at the end `Done`. Not on a subscribed
        /// connection.
        MemberEvents = 0x001a => MEMBER_EVENTS,
        /// The paths to the other members -> `NetworkPaths`.
        NetworkPaths = 0x0018 => NETWORK_PATHS,
        /// All configured nodes -> `Nodes`.
        Nodes = 0x0011 => NODES,
        /// The events that the daemon remembers -> those events, oldest first, then `Done`. Not on
        /// a subscribed connection, because new events would be mixed with them.
        PastEvents = 0x0016 => PAST_EVENTS,
        /// A dump of the flight recorder, which keeps the daemon's latest inputs -> `Recorder`, in
        /// chunks. Admin socket only.
        Recorder = 0x0015 => RECORDER,
        /// The configuration in force without its secrets and comments -> `Configuration`, in
        /// chunks.
        RedactedConfiguration = 0x001f => REDACTED_CONFIGURATION,
        /// Remove the unresponsive members that a node without quorum still waits for -> `Done`,
        /// after the view without them. Admin socket only.
        RemoveSilent = 0x0022 => REMOVE_SILENT,
        /// The state of this node and its cluster -> `Status`.
        Status = 0x0010 => STATUS,
        /// Subscribe to events; the current view and quorum come first -> `Done`, then events.
        Subscribe = 0x0013 => SUBSCRIBE,
        /// The versions of the daemon and its configuration -> `Version`.
        Version = 0x0012 => VERSION,
        /// The fence service reports what it is waiting for -> `Done`. Admin socket only.
        FenceForecasts {
            /// One for each node that it is going to fence.
            forecasts: Vec<FenceForecast>,
        } = 0x00c1 => FENCE_FORECASTS,
        /// An alert has reported this outage -> `Done`. Admin socket only.
        OutageReported {
            /// The name of the service.
            service: String,
            /// The number of the outage.
            number: u64,
        } = 0x00c3 => OUTAGE_REPORTED,
        /// End the alarm that a service has run on two nodes at once -> `Done`. Admin socket only.
        /// [`ErrorCode::NotFound`](crate::ErrorCode::NotFound) if there is no such alarm.
        ClearOverlap {
            /// The name of the service or of the protected program.
            name: String,
        } = 0x00c4 => CLEAR_OVERLAP,
        /// Everything that the daemon knows -> its events, oldest first, then `ClusterState`, in
        /// chunks. Not on a subscribed connection.
        ClusterState {
            /// Whether to probe the paths to the members for a while, even with a single link.
            measures_paths: bool,
        } = 0x00c5 => CLUSTER_STATE,
    } within {
        /// A request of the interface of the original `libcman`.
        Classic(ClassicRequest),
        /// A request of the corosync interface.
        Corosync(CorosyncRequest),
        /// A request of a program that holds or wants a lock.
        Keeper(KeeperRequest),
    } elsewhere {
        /// Send a message to all members of a group, including this one. On a
        /// [`Channel::Stream`](crate::hello::Channel::Stream) there is no reply, but an event
        /// [`GroupRefused`](crate::group::GroupRefused) if it is refused; elsewhere -> `Done`.
        GroupSend {
            /// The group. The client must be a member, or have requested to join.
            group: GroupName,
            /// The content; at most [`GROUP_MESSAGE_MAX`](cman_types::group::GROUP_MESSAGE_MAX)
            /// bytes.
            payload: Bytes,
            /// Whether it is delivered only when all nodes of the view have received it.
            safe: bool,
        } = 0x0032 => GROUP_SEND,
    } kinds in kinds
}
