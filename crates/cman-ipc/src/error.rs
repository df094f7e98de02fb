//! The error with which the daemon answers a request that fails: a code for programs, and text for
//! people.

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

/// Declares [`ErrorCode`] with the number of each variant on the socket.
macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $number:literal,)+) => {
        /// Error codes.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
        #[serde(from = "u16", into = "u16")]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)+
            /// A code of a newer daemon.
            Other(u16),
        }

        impl From<u16> for ErrorCode {
            fn from(code: u16) -> Self {
                match code {
                    $($number => Self::$variant,)+
                    other => Self::Other(other),
                }
            }
        }

        impl From<ErrorCode> for u16 {
            fn from(code: ErrorCode) -> Self {
                match code {
                    $(ErrorCode::$variant => $number,)+
                    ErrorCode::Other(other) => other,
                }
            }
        }
    };
}

error_codes! {
    /// The operation is already in progress, or the name is in use.
    Already = 10,
    /// A new object cannot have this name.
    BadName = 17,
    /// Not possible at the moment, for example during a view change: try again.
    Busy = 1,
    /// The daemon is about to end.
    Ending = 16,
    /// The requested state exists already, for example the process is a member of the group.
    Exists = 8,
    /// The daemon tried and failed.
    Failed = 2,
    /// The request is invalid in any state of the cluster.
    Invalid = 11,
    /// The request cannot be decoded.
    Malformed = 3,
    /// The named object does not exist.
    NotFound = 13,
    /// The client lacks the [permission](crate::access::Permission) for this request.
    NotPermitted = 4,
    /// A node that the barrier waits for has failed.
    NodeLost = 12,
    /// The node is not a member of the cluster.
    NotMember = 14,
    /// The client is not a member of the group.
    NotJoined = 9,
    /// The request is not possible in the present state, for example for an unknown node.
    Refused = 5,
    /// The time limit has passed.
    TimedOut = 15,
    /// The daemon does not know this request.
    Unsupported = 6,
    /// There is no common protocol version.
    Version = 7,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_converts_to_a_code_and_back() {
        for code in 0..=u16::MAX {
            assert_eq!(u16::from(ErrorCode::from(code)), code);
        }
    }
}
