//! Errors of the daemon.

use serde::{Deserialize, Serialize};

/// The reason why a request failed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct ErrorReply {
    /// The error for programs.
    pub code: ErrorCode,
    /// One sentence that describes the error.
    pub text: String,
    /// One sentence of advice. May be empty.
    pub advice: String,
}

/// Error codes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(from = "u16", into = "u16")]
#[non_exhaustive]
pub enum ErrorCode {
    /// The operation is already in progress, or the name is in use.
    Already,
    /// A new object cannot have this name.
    BadName,
    /// Not possible at the moment, for example during a view change: try again.
    Busy,
    /// The daemon is about to end.
    Ending,
    /// The requested state exists already, for example the process is a member of the group.
    Exists,
    /// The daemon tried and failed.
    Failed,
    /// The request is invalid in any state of the cluster.
    Invalid,
    /// The request cannot be decoded.
    Malformed,
    /// The named object does not exist.
    NotFound,
    /// Only the admin socket accepts this request.
    NotPermitted,
    /// A node that the barrier waits for has failed.
    NodeLost,
    /// The node is not a member of the cluster.
    NotMember,
    /// The client is not a member of the group.
    NotJoined,
    /// The request is not possible in the present state, for example for an unknown node.
    Refused,
    /// The time limit has passed.
    TimedOut,
    /// The daemon does not know this request.
    Unsupported,
    /// There is no common protocol version.
    Version,
    /// A code of a newer daemon.
    Other(u16),
}

impl From<u16> for ErrorCode {
    fn from(code: u16) -> Self {
        match code {
            1 => Self::Busy,
            2 => Self::Failed,
            3 => Self::Malformed,
            4 => Self::NotPermitted,
            5 => Self::Refused,
            6 => Self::Unsupported,
            7 => Self::Version,
            8 => Self::Exists,
            9 => Self::NotJoined,
            10 => Self::Already,
            11 => Self::Invalid,
            12 => Self::NodeLost,
            13 => Self::NotFound,
            14 => Self::NotMember,
            15 => Self::TimedOut,
            16 => Self::Ending,
            17 => Self::BadName,
            other => Self::Other(other),
        }
    }
}

impl From<ErrorCode> for u16 {
    fn from(code: ErrorCode) -> Self {
        match code {
            ErrorCode::Busy => 1,
            ErrorCode::Failed => 2,
            ErrorCode::Malformed => 3,
            ErrorCode::NotPermitted => 4,
            ErrorCode::Refused => 5,
            ErrorCode::Unsupported => 6,
            ErrorCode::Version => 7,
            ErrorCode::Exists => 8,
            ErrorCode::NotJoined => 9,
            ErrorCode::Already => 10,
            ErrorCode::Invalid => 11,
            ErrorCode::NodeLost => 12,
            ErrorCode::NotFound => 13,
            ErrorCode::NotMember => 14,
            ErrorCode::TimedOut => 15,
            ErrorCode::Ending => 16,
            ErrorCode::BadName => 17,
            ErrorCode::Other(other) => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_survive_their_numbers() {
        for code in 0..=u16::MAX {
            assert_eq!(u16::from(ErrorCode::from(code)), code);
        }
    }
}
