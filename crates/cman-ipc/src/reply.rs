//! The daemon's replies to the requests of clients.
//!
//! The number after each variant is its *kind*, which identifies it on the socket. For most
//! replies, that is the kind of the request plus the bit `REPLY`. Long replies are split into
//! *chunks*, of which the last one is marked.

use crate::{
    body::{fields, messages},
    classic::{DeviceStatus, FenceStatus, OpenFencing},
    corosync::{KeyEntry, KeyValue, Ring},
    error::ErrorReply,
    fencing::{FencingStatus, GuardWait},
    group::ListedGroup,
    ids, kind,
    locks::LockListChunk,
    network_paths::NetworkPathsReply,
    nodes::NodesReply,
    status::StatusReply,
    witness::WitnessQuestion,
};
use cman_types::{NodeId, Process};
use serde::{Deserialize, Serialize};

messages! {
    /// The reply to a request.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Reply {
        /// A part of the configuration in force.
        Configuration(chunk: FileChunk) = kind::REPLY | kind::CONFIGURATION,
        /// The state of the quorum device, a voter that is not a node.
        Device(device: DeviceStatus) = kind::REPLY | kind::DEVICE_GET,
        /// The request was accepted. There is no further data.
        Done = kind::DONE,
        /// The request failed.
        Error(error: ErrorReply) = kind::ERROR,
        /// The fencing record of a node.
        Fence(fence: FenceStatus) = kind::REPLY | kind::FENCE_GET,
        /// The nodes that have to be fenced, in ascending order.
        FenceOpen(open: Vec<OpenFencing>) = kind::REPLY | kind::FENCE_OPEN,
        /// Which absent nodes are fenced, and which still have to be.
        FenceState(status: FencingStatus) = kind::REPLY | kind::FENCE_STATE,
        /// The waits for the guards of absent nodes.
        GuardWaits(waits: Vec<GuardWait>) = kind::REPLY | kind::GUARD_WAITS,
        /// A part of the list of groups, in ascending order of their names.
        GroupList(chunk: GroupListChunk) = kind::REPLY | kind::GROUP_LIST,
        /// The members of a group in ascending order.
        GroupMembers(members: Vec<Process>) = kind::REPLY | kind::GROUP_MEMBERS,
        /// The answer to any request that asks a yes-or-no question.
        Is(yes: bool) = kind::IS,
        /// The value of a key in the key map, the daemon's equivalent of corosync's `cmap`.
        Key(value: KeyValue) = kind::REPLY | kind::KEY_GET,
        /// The next key in a listing of the key map, without its value.
        KeyEntry(entry: KeyEntry) = kind::REPLY | kind::KEY_NEXT,
        /// A number that changes whenever the table of locks does.
        LockChanges(count: u64) = kind::REPLY | kind::LOCK_CHANGES,
        /// A part of the list of requests for locks.
        LockList(chunk: LockListChunk) = kind::REPLY | kind::LOCK_LIST,
        /// A part of the latest log lines, oldest first.
        Logs(chunk: LogsChunk) = kind::REPLY | kind::LOGS,
        /// The events of this member follow.
        MemberEvents(member: MemberEvents) = kind::REPLY | kind::MEMBER_EVENTS,
        /// The paths to the other members.
        NetworkPaths(paths: NetworkPathsReply) = kind::REPLY | kind::NETWORK_PATHS,
        /// All configured nodes.
        Nodes(nodes: NodesReply) = kind::REPLY | kind::NODES,
        /// A part of the flight recorder, the daemon's recording of its recent inputs.
        Recorder(chunk: FileChunk) = kind::REPLY | kind::RECORDER,
        /// The current list of members, in the form that corosync's libraries use.
        Ring(ring: Ring) = kind::REPLY | kind::WATCH_RINGS,
        /// The state of this node and its cluster.
        Status(status: Box<StatusReply>) = kind::REPLY | kind::STATUS,
        /// The release of the daemon, and the versions of its configuration and wire protocol.
        Version(version: VersionReply) = kind::REPLY | kind::VERSION,
        /// The members for which this node needs the vote of the witness, a quorum device on shared
        /// storage.
        WitnessQuestion(question: Box<WitnessQuestion>) = kind::REPLY | kind::WITNESS_ASK,
        /// A part of the encoded [`ClusterState`](crate::ClusterState).
        ClusterState(chunk: FileChunk) = kind::REPLY | kind::CLUSTER_STATE,
    } kinds in kinds
}

/// A part of a file. The parts in order are the file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileChunk {
    /// The content; at most [`CHUNK_MAX`] bytes.
    pub bytes: Vec<u8>,
    /// Whether this is the last part.
    pub last: bool,
}

/// A part of the list of groups with members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupListChunk {
    /// The groups in ascending order of their names; about [`CHUNK_MAX`] bytes if there are several
    /// parts.
    pub groups: Vec<ListedGroup>,
    /// Whether this is the last part.
    pub last: bool,
}

/// A part of the log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogsChunk {
    /// The lines without line ends, oldest first; together at most [`CHUNK_MAX`] bytes.
    pub lines: Vec<String>,
    /// Whether this is the last part.
    pub last: bool,
}

/// The beginning of the events that one member remembers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberEvents {
    /// The member whose events follow.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Whether it sent its events in time. Otherwise none follow.
    pub answered: bool,
}

/// Counters of this node's messages since the members last changed, the memory that messages occupy
/// now, and the age of the cluster's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DaemonMetrics {
    /// Messages of all members that were delivered to this node.
    pub delivered: u64,
    /// Packets of messages that this node sent.
    pub sent_packets: u64,
    /// Packets that this node sent again, for itself or for others.
    pub repeated_packets: u64,
    /// Messages of this node that wait to be sent, in bytes.
    pub queued_bytes: u64,
    /// Messages that not all members have yet, in bytes.
    pub held_bytes: u64,
    /// When the key of the cluster was stored, in seconds since 1970; `None` without a key.
    pub key_stored_at_s: Option<u64>,
}

/// The largest size of a chunk in bytes, so that other replies are not delayed.
pub const CHUNK_MAX: usize = 64 << 10;

/// The versions of the daemon and its configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VersionReply {
    /// The release of the daemon, such as `1.2.3`.
    pub release: String,
    /// The active version of the cluster configuration.
    pub config_version: u64,
    /// The version of the wire protocol in the current view.
    pub wire_version: u16,
}

fields!(GroupListChunk { groups, last });
