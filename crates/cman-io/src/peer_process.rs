//! The process at the other end of a Unix socket.

use std::{
    io,
    os::fd::{AsFd, AsRawFd},
};

/// A process, as it was when it connected or listened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerProcess {
    /// Its process id; `None` if it is in a PID namespace that this process cannot see.
    pub pid: Option<u32>,
    /// Its user.
    pub uid: u32,
}

impl PeerProcess {
    /// The process at the other end of this socket.
    ///
    /// # Errors
    /// This is not a connected Unix socket.
    pub fn of(socket: impl AsFd) -> io::Result<Self> {
        let mut found = libc::ucred { pid: 0, uid: 0, gid: 0 };
        let mut size = libc::socklen_t::try_from(size_of_val(&found)).unwrap_or_default();
        let raw = socket.as_fd().as_raw_fd();
        let place = (&raw mut found).cast();
        // SAFETY: `place` has room for `size` bytes, and all values are valid there. The safe
        // function of rustix cannot be used, because it cannot return the process id 0.
        let result = unsafe {
            libc::getsockopt(raw, libc::SOL_SOCKET, libc::SO_PEERCRED, place, &raw mut size)
        };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }

        let pid = u32::try_from(found.pid).ok().filter(|pid| *pid != 0);
        Ok(Self { pid, uid: found.uid })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixStream;

    #[test]
    fn the_other_end_is_known() {
        let (socket, _other) = UnixStream::pair().unwrap();
        let peer = PeerProcess::of(&socket).unwrap();
        assert_eq!(peer.pid, Some(std::process::id()));
        assert_eq!(peer.uid, rustix::process::geteuid().as_raw());
        assert!(PeerProcess::of(io::stdin()).is_err());
    }
}
