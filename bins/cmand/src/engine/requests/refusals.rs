//! Converts the errors of the cluster protocol into replies to clients, each with an error code and
//! advice for the user.

use crate::clients::queue::error_replies::error_reply;
use cman_ipc::{ErrorCode, Reply};
use cman_node::{PortUnknown, Refused};
use cman_replicated::{BarrierError, ClientError, FenceError, GroupError, PortError};

/// Converts a refusal into an error for the client. An empty string means that no advice is added.
pub(super) fn refusal(refused: Refused) -> Reply {
    let (code, advice) = match &refused {
        Refused::Full => (ErrorCode::Busy, "try again"),
        Refused::NoNode(_) => (ErrorCode::NotFound, "see `cman node list`"),
        Refused::Client(ClientError::Barrier(error)) => barrier_error(error),
        Refused::Client(ClientError::Fence(error)) => match error {
            FenceError::AlreadyFenced | FenceError::NotLost => (ErrorCode::Exists, ""),
            FenceError::Running { .. } => (ErrorCode::Already, "wait until it is fenced"),
            _ => (ErrorCode::Invalid, ""),
        },
        // The texts of these errors contain the advice.
        Refused::Client(ClientError::Group(error)) => match error {
            GroupError::AlreadyJoined { .. } => (ErrorCode::Exists, ""),
            GroupError::NotJoined { .. } => (ErrorCode::NotJoined, ""),
            GroupError::StillLeaving { .. } => (ErrorCode::Busy, ""),
            GroupError::TooLong { .. } => (ErrorCode::Invalid, ""),
            _ => (ErrorCode::Refused, ""),
        },
        Refused::Client(ClientError::Lock(error)) => super::locks::code_and_advice(*error),
        Refused::Client(ClientError::Port(error)) => match error {
            PortError::Zero => (ErrorCode::Invalid, "use a port of 1 to 255"),
            PortError::Taken { .. } => (ErrorCode::Exists, "use another port"),
            PortError::HasPort { .. } => {
                (ErrorCode::Exists, "use another connection for another port")
            }
            _ => (ErrorCode::Refused, ""),
        },
    };
    error_reply(code, refused, advice)
}

/// A *barrier* lets programs wait until a number of nodes have arrived at it.
const fn barrier_error(error: &BarrierError) -> (ErrorCode, &'static str) {
    match error {
        BarrierError::AlreadyArrived { .. } => {
            (ErrorCode::Invalid, "delete it and register it again")
        }
        BarrierError::NodeLost { .. } => {
            (ErrorCode::NodeLost, "wait again if enough nodes are left")
        }
        BarrierError::NotFound { .. } => (ErrorCode::NotFound, "register it first"),
        BarrierError::OtherCount { .. } => {
            (ErrorCode::Invalid, "use the same number as the other nodes, or another name")
        }
        BarrierError::TimedOut { .. } => (ErrorCode::TimedOut, "wait again, or delete it"),
        _ => (ErrorCode::Refused, "delete barriers that are not needed any more"),
    }
}

/// The reply to a client that asks whether a port is bound on a node, if that cannot be answered.
pub(crate) fn port_unknown(unknown: PortUnknown) -> Reply {
    let (code, advice) = match unknown {
        PortUnknown::NoNode(_) => (ErrorCode::NotFound, "see `cman node list`"),
        PortUnknown::NotMember(_) => (ErrorCode::NotMember, "wait until it has joined"),
        PortUnknown::NotYet(_) => (ErrorCode::Busy, "try again"),
    };
    error_reply(code, unknown, advice)
}
