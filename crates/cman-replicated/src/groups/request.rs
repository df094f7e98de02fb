//! The requests that clients make about process groups, and the reasons for refusing them.
//!
//! A group is a named set of processes that receive the same messages and membership changes in the
//! same order.

use bytes::Bytes;
use cman_types::{GroupName, group::GROUP_MESSAGE_MAX};
use cman_wire::choice;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum GroupRequest {
    /// Joins a group. The client's first event is the membership change that adds it.
    Join {
        group: GroupName,
        /// The process id of the client.
        pid: u32,
    },
    /// Leaves a group. The client receives messages until the membership change that removes it.
    Leave { group: GroupName },
    /// Sends a message to all members, including the sender. This is possible as soon as the join
    /// was accepted.
    Send {
        group: GroupName,
        /// The content, which may be empty.
        payload: Bytes,
        /// Whether the message is delivered only when all nodes of the view have received it.
        safe: bool,
    },
}

choice!(GroupRequest {
    1 = Join { group, pid },
    2 = Leave { group },
    3 = Send { group, payload, safe },
});

/// Why a request was refused. It had no effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The client, or another one of this node with the same process id, is in the group.
    #[error(
        "process {pid} of this node is in group {group:?} already: \
         leave it first, or join as another process"
    )]
    AlreadyJoined {
        group: GroupName,
        /// The process id of the client.
        pid: u32,
    },
    /// The client has not joined the group, or is leaving it.
    #[error("not a member of group {group:?}: join it first")]
    NotJoined { group: GroupName },
    /// The message is too long.
    #[error("a message of {size} bytes, at most {GROUP_MESSAGE_MAX} are possible")]
    TooLong {
        /// Its size in bytes.
        size: usize,
    },
    /// The process is still leaving the group.
    #[error("process {pid} of this node has not left group {group:?} yet: try again")]
    StillLeaving {
        group: GroupName,
        /// The process id of the client.
        pid: u32,
    },
    /// This node has reached its limit of memberships.
    #[error("the clients of this node have {max} memberships of groups, more are not possible")]
    TooManyMemberships { max: usize },
}
