//! The requests and events behind cman's replacements for corosync's C libraries. They cover
//! quorum, quorum devices, and the *key map*, which is corosync's key-value store on each node.
//!
//! A *view* is a list of members that the nodes have agreed on. It becomes a *ring*, corosync's
//! term, once its members have exchanged the state of their process groups. A ring is identified by
//! the node that proposed the view, its *coordinator*, and by the number of the view, its *epoch*.
//!
//! A *quorum device* is a voter that is not a node. Its program reports each vote with a *poll*.
//! The *witness* is cman's own quorum device, a log on shared storage. Its program fetches a
//! *question* that describes the current ring, consults the log, and reports the vote.
//!
//! In the description of a request, `->` precedes the reply on success, and the error codes that
//! are specific to the request follow after a semicolon.

use crate::{body::messages, ids, witness::WitnessRing};
use cman_types::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

messages! {
    /// A request of the corosync interface. Each names its reply and its errors.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum CorosyncRequest {
        /// End all memberships of this client in groups, as if its process had died -> `Done` when
        /// no further event of a group will follow.
        CloseSession = 0x0060 => CLOSE_SESSION,
        /// Send all later requests through memory that the client and the daemon share -> `Done`,
        /// with the descriptor of a queue of `cman-io`. Whenever the daemon waits for requests, the
        /// client wakes it with a byte on the socket.
        ShareMemory = 0x0066 => SHARE_MEMORY,
        /// Whether this node has quorum at this moment -> `Is`.
        IsQuorate = 0x0061 => IS_QUORATE,
        /// The current ring -> `Ring`.
        RingGet = 0x0065 => RING_GET,
        /// Receive [`CorosyncEvent::Ring`] for each later ring -> `Ring`, the current one.
        WatchRings = 0x0062 => WATCH_RINGS,
        /// Subscribe to [`CorosyncEvent::Quorum`] -> `Done`. Replaces any earlier such
        /// subscription.
        TrackQuorum {
            /// Whether to receive [`CorosyncEvent::Nodes`], too.
            nodes: bool,
            /// Whether to receive [`CorosyncEvent::ExpectedVotes`], too.
            votes: bool,
            /// Whether to receive the current state.
            current: bool,
            /// Whether to receive changes.
            changes: bool,
        } = 0x0063 => TRACK_QUORUM,
        /// The quorum device of this node votes for this ring, or not -> `Done`; `Busy` if the
        /// members have changed; `Invalid` without a device.
        PollDevice {
            /// The ring of the last [`CorosyncEvent::Nodes`].
            ring: Ring,
            /// Whether it votes for this ring.
            votes: bool,
        } = 0x0067 => POLL_DEVICE,
        /// Like [`PollDevice`](Self::PollDevice), but the vote was confirmed at an earlier time,
        /// and its lifetime counts from then. Also fails with `TimedOut` if that vote has expired,
        /// or is older than the last poll.
        PollDeviceDated {
            /// The ring of the last [`CorosyncEvent::Nodes`].
            ring: Ring,
            /// When the vote was confirmed, by `CLOCK_BOOTTIME`. A time in the future counts as
            /// now.
            confirmed_at_ns: u64,
        } = 0x0068 => POLL_DEVICE_DATED,
        /// Fetch the current question for the witness -> `WitnessQuestion`; `Busy` without a view.
        WitnessAsk = 0x0069 => WITNESS_ASK,
        /// Register the witness as the quorum device until this connection ends -> `Done`; `Exists`
        /// if the node has a device.
        WitnessRegister = 0x006a => WITNESS_REGISTER,
        /// The witness votes for the ring of a question -> `Done`; `TimedOut` if the vote has
        /// ended, or the question has changed since.
        WitnessVote {
            /// The ring.
            ring: WitnessRing,
            /// When the vote was confirmed, by `CLOCK_BOOTTIME`; not after the question was asked.
            confirmed_at_ns: u64,
        } = 0x006b => WITNESS_VOTE,
        /// Vote on a shutdown of this node that another client requests -> `Done`. The client
        /// receives [`Notice::TryShutdown`](crate::Notice::TryShutdown) and answers with
        /// [`ShutdownReply`](crate::ClassicRequest::ShutdownReply). A client that stops voting
        /// counts as agreeing.
        VoteOnShutdown {
            /// Whether to vote.
            on: bool,
        } = 0x0064 => VOTE_ON_SHUTDOWN,
        /// The value of a key -> `Key`; `NotFound`.
        KeyGet {
            /// The key.
            key: String,
        } = 0x0070 => KEY_GET,
        /// Create or change a key -> `Done`; `NotPermitted` for a read-only key, `Invalid` for a
        /// value that does not fit its type, `BadName` for a name that no key can have.
        KeySet {
            /// The key.
            key: String,
            /// The new value; a text without the zero at its end.
            value: KeyValue,
        } = 0x0071 => KEY_SET,
        /// Delete a key -> `Done`; `NotPermitted`, `NotFound`.
        KeyDelete {
            /// The key.
            key: String,
        } = 0x0072 => KEY_DELETE,
        /// Add a number to an integer; the result wraps around -> `Done`; `NotPermitted`,
        /// `NotFound`, `Invalid`.
        KeyAdd {
            /// The key.
            key: String,
            /// The number.
            number: i8,
        } = 0x0073 => KEY_ADD,
        /// The next key in ascending order -> `KeyEntry`; `NotFound` at the end.
        KeyNext {
            /// The beginning of its name.
            prefix: String,
            /// The key before it; empty for the first one.
            after: String,
        } = 0x0074 => KEY_NEXT,
        /// Receive [`CorosyncEvent::KeyChanged`] -> `Done`.
        KeyTrack {
            /// A number of the client's choice, for the events.
            track: u64,
            /// The key; empty for all keys.
            key: String,
            /// The changes, as bits of [`change`].
            changes: u8,
        } = 0x0075 => KEY_TRACK,
        /// Remove a member from the cluster, and let all members log the reason -> `Done`;
        /// `Refused` if it is not a member.
        KillBecause {
            /// The node.
            node: NodeId,
            /// Why.
            reason: String,
        } = 0x0077 => KILL_BECAUSE,
        /// End a [`KeyTrack`](Self::KeyTrack) -> `Done`; `NotFound`.
        KeyUntrack {
            /// Its number.
            track: u64,
        } = 0x0076 => KEY_UNTRACK,
        /// Like [`WitnessVote`](Self::WitnessVote), with two more fields.
        WitnessVoteWithTerms {
            /// The ring.
            ring: WitnessRing,
            /// When the vote was confirmed.
            confirmed_at_ns: u64,
            /// A new vote does not count before this time.
            clear_at_ns: u64,
            /// Whether this is a *sole* vote, which no other node can get. The node keeps such a
            /// vote without further requests, even after this connection has closed.
            is_sole: bool,
        } = 0x006c => WITNESS_VOTE_WITH_TERMS,
        /// A sole vote becomes an ordinary one that was confirmed now -> `Done`.
        WitnessShare = 0x006d => WITNESS_SHARE,
        /// Report the current *streak* of the log -> `Done`. A streak is a series of records in
        /// which no record names a node that the previous one left out (W-20).
        WitnessStreak {
            /// Identifies the streak; `None` if no record is known.
            streak: Option<u64>,
        } = 0x006e => WITNESS_STREAK,
    } kinds in request_kinds
}

/// The bits of [`CorosyncRequest::KeyTrack`]. An event has exactly one of the first three.
pub mod change {
    /// A key was deleted.
    pub const DELETE: u8 = 1;
    /// A key has another value.
    pub const MODIFY: u8 = 2;
    /// A key was created.
    pub const ADD: u8 = 4;
    /// Track all keys that begin with this name.
    pub const PREFIX: u8 = 8;
    /// Receive the keys that exist already, as if they were created now.
    pub const CURRENT: u8 = 16;
}

/// The flags of a quorum device, as in `struct votequorum_info`.
pub mod device_flag {
    /// A device is registered.
    pub const REGISTERED: u32 = 64;
    /// It is polled in time.
    pub const ALIVE: u32 = 128;
    /// It votes for its node.
    pub const CAST_VOTE: u32 = 256;
    /// With its vote, a node has quorum in any case.
    pub const MASTER_WINS: u32 = 512;
    /// Its program makes further information known.
    pub const HAS_EXTRA_INFO: u32 = 1024;
}

/// The names of keys about quorum devices.
pub mod device_key {
    use cman_types::NodeId;

    /// The time of the last poll in nanoseconds since boot, with or without a vote.
    pub const POLLED: &str = "runtime.votequorum.qdevice_polled";
    /// 1 if a node with the vote of its device has quorum, however many nodes are missing.
    pub const MASTER_WINS: &str = "runtime.votequorum.qdevice_master_wins";
    /// The beginning of all names of [`extra_info`].
    pub const EXTRA_INFO: &str = "runtime.votequorum.qdevice_extra_info.";

    /// The key with the name of a node's device.
    #[must_use]
    pub fn name(node: NodeId) -> String {
        format!("runtime.votequorum.qdevice.{node}.name")
    }

    /// The key with the votes of a node's device.
    #[must_use]
    pub fn votes(node: NodeId) -> String {
        format!("runtime.votequorum.qdevice.{node}.votes")
    }

    /// The key with the [flags](super::device_flag) of a node's device.
    #[must_use]
    pub fn flags(node: NodeId) -> String {
        format!("runtime.votequorum.qdevice.{node}.flags")
    }

    /// The key with the information that the program of a node's device publishes to all nodes.
    #[must_use]
    pub fn extra_info(node: NodeId) -> String {
        format!("{EXTRA_INFO}{node}")
    }
}

/// The key with the path of the cluster's key file. It is missing without encryption.
pub const KEY_FILE: &str = "totem.keyfile";

/// The value of a key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyValue {
    /// The number of its type, as in corosync.
    pub kind: u8,
    /// Its memory, as a C program of this machine sees it.
    pub bytes: Vec<u8>,
}

/// A key, with the type and size of its value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyEntry {
    /// The key.
    pub key: String,
    /// The number of the type of its value.
    pub kind: u8,
    /// The size of its value in bytes.
    pub size: u32,
}

messages! {
    /// An event of the corosync interface.
    ///
    /// After a membership change, clients receive the changes of their groups, then `Ring`, `Nodes`
    /// and `Quorum`. The daemon sends each kind to all clients before the next one.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum CorosyncEvent {
        /// There is a new ring, and all groups have reported their changes.
        Ring(ring: Ring) = 0x4040 => RING,
        /// There is a new ring. Sent to clients that have asked for it with
        /// [`CorosyncRequest::TrackQuorum`].
        Nodes {
            /// The ring.
            ring: Ring,
            /// The members that were not in the previous ring.
            joined: Vec<NodeId>,
            /// The members of the previous ring that are not in this one. A node that has restarted
            /// is in both lists.
            left: Vec<NodeId>,
        } = 0x4041 => RING_NODES,
        /// Quorum was gained or lost, or there is a new ring.
        Quorum {
            /// Whether this node has quorum.
            quorate: bool,
            /// The current ring.
            ring: Ring,
        } = 0x4042 => RING_QUORUM,
        /// The expected votes have changed.
        ExpectedVotes(votes: u32) = 0x4044 => EXPECTED_VOTES,
        /// A key has changed.
        KeyChanged(change: KeyChange) = 0x4043 => KEY_CHANGED,
    } kinds in event_kinds
}

/// A ring. Before its first view a node is alone in ring 0.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ring {
    /// The coordinator of the view.
    #[serde(with = "ids::maybe_node")]
    pub coordinator: Option<NodeId>,
    /// The epoch of the view.
    #[serde(with = "ids::epoch")]
    pub epoch: Epoch,
    /// The members in ascending order.
    #[serde(with = "ids::nodes")]
    pub members: Vec<NodeId>,
}

/// The change of a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyChange {
    /// The number of the [`CorosyncRequest::KeyTrack`].
    pub track: u64,
    /// The change, a bit of [`change`].
    pub change: u8,
    /// The key.
    pub key: String,
    /// Its value after the change; of type 0 if it was deleted.
    pub new: KeyValue,
    /// Its value before the change; of type 0 if it was created.
    pub old: KeyValue,
}
