//! A Unix socket that is connected to the daemon, and carries plain bytes.
//!
//! A daemon may hang, and its clients must be able to time out. So reads and writes never block,
//! and a caller that has to wait calls [`DaemonSocket::wait`] with a deadline.

use crate::error::Error;
use cman_ipc::Decoder;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, retry_on_intr},
    net::{
        AddressFamily, RecvFlags, SendFlags, Shutdown, SocketAddrUnix, SocketFlags, SocketType,
        connect, recv, send, shutdown, socket_with,
        sockopt::{Timeout, set_socket_timeout},
    },
};
use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The shortest timeout that is set on a socket, because the kernel treats zero as no timeout.
const SOCKET_TIMEOUT_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct DaemonSocket {
    fd: OwnedFd,
    path: PathBuf,
}

impl DaemonSocket {
    /// If the daemon hangs and its listen backlog is full, this waits for at most `timeout`.
    pub(crate) fn connect(path: &Path, timeout: Duration) -> Result<Self, Error> {
        match connect_with_timeout(path, timeout) {
            Ok(fd) => Ok(Self { fd, path: path.to_owned() }),
            Err(Errno::AGAIN) => Err(Error::TimedOut { after: timeout }),
            Err(source) => Err(Error::connecting(path.to_owned(), source.into())),
        }
    }

    /// Writes as much as the socket takes, and returns the number of bytes. `NOSIGNAL`: a closed
    /// connection must not send SIGPIPE to the program.
    pub(crate) fn write(&self, bytes: &[u8]) -> Result<usize, Error> {
        match retry_on_intr(|| send(self, bytes, SendFlags::NOSIGNAL | SendFlags::DONTWAIT)) {
            Err(Errno::AGAIN) => Ok(0),
            sent => sent.map_err(|error| self.failed(error)),
        }
    }

    /// Reads what has arrived, and returns the number of bytes. The end of the stream is
    /// [`Error::Closed`].
    pub(crate) fn read(&self, bytes: &mut [u8], flags: RecvFlags) -> Result<usize, Error> {
        match retry_on_intr(|| recv(self, &mut *bytes, flags | RecvFlags::DONTWAIT)) {
            Ok((0, _)) => Err(Error::Closed),
            Ok((len, _)) => Ok(len),
            Err(Errno::AGAIN) => Ok(0),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Reads at most `max_len` bytes into a decoder, and returns whether there were any. It uses no
    /// buffer on the stack, because programs may have threads with small stacks.
    pub(crate) fn feed(
        &self,
        decoder: &mut Decoder,
        max_len: usize,
        flags: RecvFlags,
    ) -> Result<bool, Error> {
        let bytes = decoder.buffer(max_len);
        let before = bytes.len();
        bytes.resize(before.saturating_add(max_len), 0);
        let read = self.read(bytes.get_mut(before..).unwrap_or_default(), flags);
        bytes.truncate(before.saturating_add(*read.as_ref().unwrap_or(&0)));
        read.map(|len| len > 0)
    }

    /// Waits for one of these events, or for the end of the connection. Returns false at the
    /// deadline, which signals do not postpone.
    pub(crate) fn wait(&self, events: PollFlags, deadline: Option<Instant>) -> Result<bool, Error> {
        let ready = retry_on_intr(|| {
            let time_left =
                deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if time_left == Some(Duration::ZERO) {
                return Ok(0);
            }
            let timeout = time_left.and_then(|time_left| Timespec::try_from(time_left).ok());
            poll(&mut [PollFd::new(self, events)], timeout.as_ref())
        });
        ready.map(|ready| ready > 0).map_err(|error| self.failed(error))
    }

    /// Returns whether the daemon or this side has closed the connection.
    pub(crate) fn is_closed(&self) -> bool {
        let mut fds = [PollFd::new(self, PollFlags::RDHUP)];
        poll(&mut fds, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }

    /// Closes the connection. Threads that wait on it wake up.
    pub(crate) fn close(&self) {
        // Fails only if the connection is closed already.
        let _closed = shutdown(self, Shutdown::Both);
    }

    /// Converts an error of the system. A daemon that ends before it has read everything resets the
    /// connection.
    pub(crate) fn failed(&self, source: impl Into<io::Error>) -> Error {
        let source = source.into();
        match source.kind() {
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => Error::Closed,
            _ => Error::Io { socket: self.path.clone(), source },
        }
    }
}

impl AsFd for DaemonSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// The time at which a period that starts now ends; `None` if it is too late to be represented.
pub(crate) fn from_now(time: Duration) -> Option<Instant> {
    Instant::now().checked_add(time)
}

fn connect_with_timeout(path: &Path, timeout: Duration) -> Result<OwnedFd, Errno> {
    let address = SocketAddrUnix::new(path)?;
    let fd = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    // Two calls block without going through `wait`: connecting, and receiving a descriptor. These
    // timeouts limit them.
    for direction in [Timeout::Send, Timeout::Recv] {
        set_socket_timeout(&fd, direction, Some(timeout.max(SOCKET_TIMEOUT_MIN)))?;
    }
    retry_on_intr(|| connect(&fd, &address))?;
    Ok(fd)
}
