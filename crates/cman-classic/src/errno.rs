//! Converts the daemon's errors into the `errno` values that programs expect from `libcman`, and
//! decides which requests are retried.

use cman_ipc::ErrorCode;
use core::time::Duration;

/// The pause before a request is repeated that the daemon refused because of overload.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// An error number of Linux, the same on all architectures that cman supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Errno(i32);

impl Errno {
    /// Another client has the port.
    pub const ADDRINUSE: Self = Self(98);
    /// The operation is already in progress.
    pub const ALREADY: Self = Self(114);
    /// Not possible at the moment.
    pub const BUSY: Self = Self(16);
    /// It exists already.
    pub const EXIST: Self = Self(17);
    /// The daemon has ended.
    pub const HOSTDOWN: Self = Self(112);
    /// Invalid argument.
    pub const INVAL: Self = Self(22);
    /// The daemon tried and failed.
    pub const IO: Self = Self(5);
    /// It does not exist.
    pub const NOENT: Self = Self(2);
    /// The node is not a member.
    pub const NOTCONN: Self = Self(107);
    /// The daemon does not know this request.
    pub const OPNOTSUPP: Self = Self(95);
    /// Only the admin socket accepts this request.
    pub const PERM: Self = Self(1);
    /// A node that the barrier waits for has failed.
    pub const SRCH: Self = Self(3);
    /// The time limit has passed.
    pub const TIMEDOUT: Self = Self(110);

    /// The number that C programs compare.
    #[must_use]
    pub const fn number(self) -> i32 {
        self.0
    }
}

/// The kind of a call. The original library reports the same error with different numbers,
/// depending on the call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallKind {
    /// A call about barriers.
    Barrier,
    /// Binding a port.
    Bind,
    /// Registering, polling and unregistering the quorum device.
    Device,
    /// The fencing record.
    Fence,
    /// Removing a node.
    Kill,
    /// Reading, and leaving without a vote. It is safe to repeat these requests.
    Query,
    /// Changing the votes of a node.
    Votes,
    /// All other calls.
    Other,
}

impl CallKind {
    /// Returns the error number for an error of the daemon.
    #[must_use]
    pub const fn errno(self, code: ErrorCode) -> Errno {
        match (self, code) {
            (Self::Bind, ErrorCode::Exists) => Errno::ADDRINUSE,
            (Self::Fence | Self::Kill, ErrorCode::NotFound | ErrorCode::Refused) => Errno::INVAL,
            (Self::Kill, ErrorCode::NotMember) => Errno::INVAL,
            (Self::Device, ErrorCode::Exists) => Errno::BUSY,
            (_, ErrorCode::Already) => Errno::ALREADY,
            (_, ErrorCode::Busy) => Errno::BUSY,
            (_, ErrorCode::Ending) => Errno::HOSTDOWN,
            (_, ErrorCode::Exists) => Errno::EXIST,
            (_, ErrorCode::Invalid | ErrorCode::Malformed | ErrorCode::Refused) => Errno::INVAL,
            (_, ErrorCode::NodeLost) => Errno::SRCH,
            (_, ErrorCode::NotFound) => Errno::NOENT,
            (_, ErrorCode::NotJoined | ErrorCode::NotMember) => Errno::NOTCONN,
            (_, ErrorCode::NotPermitted) => Errno::PERM,
            (_, ErrorCode::TimedOut) => Errno::TIMEDOUT,
            (_, ErrorCode::Unsupported | ErrorCode::Version) => Errno::OPNOTSUPP,
            // The daemon tried and failed, or it is newer and its error is unknown.
            (_, _) => Errno::IO,
        }
    }

    /// Returns what the C function returns for an error. As in the original library, two errors
    /// count as success:
    ///
    /// - If a node fails while a barrier waits for it, the result is `ESRCH` as a positive number,
    ///   and programs check for that.
    /// - Changing the votes of a node that is down succeeds without effect, because the node will
    ///   join with its own votes.
    pub fn returned(self, errno: Errno) -> Result<i32, Errno> {
        match (self, errno) {
            (Self::Barrier, Errno::SRCH) => Ok(errno.0),
            (Self::Votes, Errno::NOTCONN) => Ok(0),
            _ => Err(errno),
        }
    }

    /// Returns the pause before a refused request is repeated, or `None` if it is not repeated.
    #[must_use]
    pub const fn retry_pause(self, code: ErrorCode) -> Option<Duration> {
        match (self, code) {
            // The daemon is overloaded. It will either answer or end, and recording a fencing twice
            // does no harm.
            (Self::Query | Self::Fence, ErrorCode::Busy | ErrorCode::Failed) => Some(RETRY_PAUSE),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_the_documented_numbers() {
        let table = [
            (CallKind::Bind, ErrorCode::Exists, Errno::ADDRINUSE),
            (CallKind::Barrier, ErrorCode::Ending, Errno::HOSTDOWN),
            (CallKind::Barrier, ErrorCode::Invalid, Errno::INVAL),
            (CallKind::Barrier, ErrorCode::NodeLost, Errno::SRCH),
            (CallKind::Barrier, ErrorCode::NotFound, Errno::NOENT),
            (CallKind::Barrier, ErrorCode::TimedOut, Errno::TIMEDOUT),
            (CallKind::Device, ErrorCode::Already, Errno::ALREADY),
            (CallKind::Device, ErrorCode::Busy, Errno::BUSY),
            (CallKind::Device, ErrorCode::Exists, Errno::BUSY),
            (CallKind::Device, ErrorCode::NotFound, Errno::NOENT),
            (CallKind::Fence, ErrorCode::NotFound, Errno::INVAL),
            (CallKind::Kill, ErrorCode::NotMember, Errno::INVAL),
            (CallKind::Kill, ErrorCode::Refused, Errno::INVAL),
            (CallKind::Query, ErrorCode::Busy, Errno::BUSY),
            (CallKind::Query, ErrorCode::NotMember, Errno::NOTCONN),
            (CallKind::Other, ErrorCode::NotPermitted, Errno::PERM),
            (CallKind::Other, ErrorCode::Other(9999), Errno::IO),
        ];
        for (call, code, number) in table {
            assert_eq!(call.errno(code), number, "{call:?} {code:?}");
        }
    }

    #[test]
    fn only_harmless_requests_are_repeated() {
        assert!(CallKind::Query.retry_pause(ErrorCode::Busy).is_some());
        assert!(CallKind::Fence.retry_pause(ErrorCode::Failed).is_some());
        assert!(CallKind::Query.retry_pause(ErrorCode::NotFound).is_none());
        assert!(CallKind::Other.retry_pause(ErrorCode::Busy).is_none());
    }
}
