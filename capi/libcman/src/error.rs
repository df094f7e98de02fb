//! Converts errors into error numbers. [`cman_classic::CallKind`] converts the errors of the
//! daemon.

use cman_client::Error;
use rustix::io::Errno;

pub(crate) type Result<T> = std::result::Result<T, Errno>;

// The errors of the modules that both C libraries use.
pub(crate) const NULL_POINTER: Errno = Errno::INVAL;
pub(crate) const TEXT_TOO_LONG: Errno = Errno::INVAL;
pub(crate) const UNKNOWN_HANDLE: Errno = Errno::INVAL;
pub(crate) const PANIC: Errno = Errno::IO;

/// The error number of a call without a reply.
pub(crate) fn of_request(error: &Error) -> Errno {
    match error {
        // The daemon would refuse it as too long.
        Error::Unsendable { .. } => Errno::INVAL,
        // The connection is unusable after any other error.
        _ => Errno::HOSTDOWN,
    }
}

/// Converts an error number of the classic interface.
pub(crate) const fn of_classic(errno: cman_classic::Errno) -> Errno {
    Errno::from_raw_os_error(errno.number())
}

/// The error number when no handle can be opened.
pub(crate) fn of_connecting(error: &Error) -> Errno {
    match error {
        Error::Forbidden { .. } => Errno::ACCESS,
        Error::NotRunning { .. } => Errno::NOENT,
        Error::NotADirectory { .. } => Errno::NOTDIR,
        Error::TooLong { .. } => Errno::NAMETOOLONG,
        Error::TimedOut { .. } => Errno::TIMEDOUT,
        Error::Io { source, .. } => Errno::from_io_error(source).unwrap_or(Errno::IO),
        // The daemon is not running or overloaded: a later attempt may succeed.
        _ => Errno::CONNREFUSED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_classic::Errno as Classic;

    #[test]
    fn the_numbers_are_those_of_the_system() {
        let table = [
            (Classic::ADDRINUSE, libc::EADDRINUSE),
            (Classic::ALREADY, libc::EALREADY),
            (Classic::BUSY, libc::EBUSY),
            (Classic::EXIST, libc::EEXIST),
            (Classic::HOSTDOWN, libc::EHOSTDOWN),
            (Classic::INVAL, libc::EINVAL),
            (Classic::IO, libc::EIO),
            (Classic::NOENT, libc::ENOENT),
            (Classic::NOTCONN, libc::ENOTCONN),
            (Classic::OPNOTSUPP, libc::EOPNOTSUPP),
            (Classic::PERM, libc::EPERM),
            (Classic::SRCH, libc::ESRCH),
            (Classic::TIMEDOUT, libc::ETIMEDOUT),
        ];
        for (classic, number) in table {
            assert_eq!(of_classic(classic).raw_os_error(), number);
        }
    }
}
