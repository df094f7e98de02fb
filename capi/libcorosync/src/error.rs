//! Error numbers of corosync's functions.

use crate::guard::guarded;
use cman_client::{Error as ClientError, ipc::ErrorCode};
use rustix::io::Errno;
use std::ffi::c_int;

/// An error number: `cs_error_t`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Error(pub(crate) c_int);

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// `CS_OK`
pub(crate) const OK: c_int = 1;

// The errors of the modules that both C libraries use.
pub(crate) const NULL_POINTER: Error = Error::INVALID_PARAM;
pub(crate) const TEXT_TOO_LONG: Error = Error::NAME_TOO_LONG;
pub(crate) const UNKNOWN_HANDLE: Error = Error::BAD_HANDLE;
pub(crate) const PANIC: Error = Error::LIBRARY;

/// Runs the work of an exported function, and returns its result for C.
pub(crate) fn run(what: impl FnOnce() -> Result<()>) -> c_int {
    guarded(what).map_or_else(|error| error.0, |()| OK)
}

impl Error {
    pub(crate) const LIBRARY: Self = Self(2);
    pub(crate) const TIMEOUT: Self = Self(5);
    pub(crate) const TRY_AGAIN: Self = Self(6);
    pub(crate) const INVALID_PARAM: Self = Self(7);
    pub(crate) const NO_MEMORY: Self = Self(8);
    pub(crate) const BAD_HANDLE: Self = Self(9);
    pub(crate) const BUSY: Self = Self(10);
    pub(crate) const ACCESS: Self = Self(11);
    pub(crate) const NOT_EXIST: Self = Self(12);
    pub(crate) const NAME_TOO_LONG: Self = Self(13);
    pub(crate) const EXIST: Self = Self(14);
    pub(crate) const NO_SPACE: Self = Self(15);
    pub(crate) const INTERRUPT: Self = Self(16);
    pub(crate) const NAME_NOT_FOUND: Self = Self(17);
    pub(crate) const NO_RESOURCES: Self = Self(18);
    pub(crate) const NOT_SUPPORTED: Self = Self(19);
    pub(crate) const FAILED_OPERATION: Self = Self(21);
    pub(crate) const MESSAGE_ERROR: Self = Self(22);
    pub(crate) const TOO_BIG: Self = Self(26);
    pub(crate) const NO_SECTIONS: Self = Self(27);

    /// The error for a program that cannot connect. Programs retry only after `TRY_AGAIN`, so that
    /// is the result for a daemon that is starting or ending.
    pub(crate) fn of_connecting(error: &ClientError) -> Self {
        match error {
            ClientError::NotListening { .. }
            | ClientError::Closed
            | ClientError::TimedOut { .. } => Self::TRY_AGAIN,
            ClientError::Forbidden { .. } => Self::ACCESS,
            ClientError::Refused(reply) => match reply.code {
                ErrorCode::NotPermitted => Self::ACCESS,
                ErrorCode::Busy | ErrorCode::Ending => Self::TRY_AGAIN,
                _ => Self::LIBRARY,
            },
            _ => Self::LIBRARY,
        }
    }

    /// The error of a request.
    pub(crate) fn of_request(error: &ClientError) -> Self {
        match error {
            ClientError::Refused(reply) => Self::of_code(reply.code),
            ClientError::MessageTooLong { .. } | ClientError::Unsendable { .. } => Self::TOO_BIG,
            _ => Self::LIBRARY,
        }
    }

    /// Returns `by` in place of `error`. Some of corosync's functions use their own number for a
    /// case.
    pub(crate) fn replace(self, error: Self, by: Self) -> Self {
        if self == error { by } else { self }
    }

    const fn of_code(code: ErrorCode) -> Self {
        match code {
            ErrorCode::Already | ErrorCode::Exists => Self::EXIST,
            ErrorCode::BadName => Self::NAME_TOO_LONG,
            ErrorCode::Busy => Self::TRY_AGAIN,
            ErrorCode::Failed => Self::FAILED_OPERATION,
            ErrorCode::Invalid | ErrorCode::Malformed => Self::INVALID_PARAM,
            ErrorCode::NotFound
            | ErrorCode::NotJoined
            | ErrorCode::NotMember
            | ErrorCode::Refused => Self::NOT_EXIST,
            ErrorCode::NotPermitted => Self::ACCESS,
            ErrorCode::TimedOut => Self::TIMEOUT,
            ErrorCode::Unsupported => Self::NOT_SUPPORTED,
            _ => Self::LIBRARY,
        }
    }
}

/// Whether the program has closed the descriptor itself.
pub(crate) fn is_closed_by_program(error: &ClientError) -> bool {
    match error {
        ClientError::Io { source, .. } => source.raw_os_error() == Some(Errno::BADF.raw_os_error()),
        _ => false,
    }
}
