//! Prevents a second start of the daemon while the first one resolves the name of this node, which
//! may take half a minute.
//!
//! The lock is an abstract socket named after the run directory. It has no file and disappears with
//! its process. It only makes the second start fail early with a clear reason. A lock file in the
//! run directory, which the start takes later, is what really excludes a second daemon, so errors
//! here are ignored. Any user can create such a socket, so only sockets of root and of our own user
//! count.

use crate::start_error::StartError;
use cman_io::peer_process::PeerProcess;
use rustix::{
    net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with},
    process::geteuid,
};
use std::{
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixListener},
        },
    },
    path::Path,
};

/// Takes the lock for a run directory, and holds it until the socket is dropped. Fails only if
/// another start holds it. After any other problem it returns `None`, and the start goes on.
pub(super) fn acquire(run_dir: &Path) -> Result<Option<UnixListener>, StartError> {
    let name = [b"cman-start ", run_dir.as_os_str().as_bytes()].concat();
    let bound =
        SocketAddr::from_abstract_name(&name).and_then(|address| UnixListener::bind_addr(&address));
    if bound.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        && let Some(PeerProcess { pid, .. }) = owner(&name)
    {
        return Err(StartError::Starting { path: run_dir.to_owned(), pid });
    }
    Ok(bound.ok())
}

/// The process that listens on this socket, if it belongs to root or to our user.
fn owner(name: &[u8]) -> Option<PeerProcess> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None).ok()?;
    connect(&socket, &SocketAddrUnix::new_abstract_name(name).ok()?).ok()?;
    let owner = PeerProcess::of(&socket).ok()?;
    (owner.uid == 0 || owner.uid == geteuid().as_raw()).then_some(owner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_start_fails_until_the_first_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let first = acquire(dir.path()).unwrap();
        match acquire(dir.path()) {
            Err(StartError::Starting { pid, .. }) => {
                assert_eq!(pid, Some(std::process::id()));
            }
            other => panic!("{other:?}"),
        }
        // Another run directory has its own lock.
        acquire(&dir.path().join("other")).unwrap();
        drop(first);
        acquire(dir.path()).unwrap();
    }
}
