//! Errors between a client and the daemon, with advice for each.

use crate::process;
use cman_io::lease_page::LeaseError;
use cman_ipc::{DecodeError, EncodeError, ErrorCode, ErrorReply, paths::SOCKET_PATH_MAX};
use cman_types::{GroupName, Span, group::GROUP_MESSAGE_MAX};
use std::{
    io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    time::Duration,
};

/// The reason why a request has no result. The message is one sentence; [`Error::advice`] says how
/// to solve the problem.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The daemon closed the connection.
    #[error("The cluster daemon closed the connection; it is ending or has died.")]
    Closed,
    /// The socket exists, but the caller may not use it.
    #[error("You are not permitted to use {}.", .socket.display())]
    Forbidden {
        /// The socket.
        socket: PathBuf,
    },
    /// Another error of the system.
    #[error("Cannot communicate with the cluster daemon through {}: {source}.", .socket.display())]
    Io {
        /// The socket.
        socket: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// There is no lease page, or it cannot be read.
    #[error("Cannot read the quorum lease: {source}.")]
    Lease {
        /// The problem.
        #[from]
        source: LeaseError,
    },
    /// The daemon sent data that cannot be decoded.
    #[error("The cluster daemon sent data that cannot be decoded: {source}.")]
    Malformed {
        /// The error of the decoder.
        #[from]
        source: DecodeError,
    },
    /// The message is longer than messages to groups may be.
    #[error("The message has {len} bytes, at most {GROUP_MESSAGE_MAX} are possible.")]
    MessageTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The daemon's release has no groups.
    #[error("The cluster daemon serves no groups.")]
    NoGroups,
    /// A message to a group that this process has not joined.
    #[error("This process is not a member of the group {group}.")]
    NotJoined {
        /// The group.
        group: GroupName,
    },
    /// The path of the run directory is not a directory.
    #[error("The run directory {} is not a directory.", .path.display())]
    NotADirectory {
        /// The run directory, or the part of its path that is not a directory.
        path: PathBuf,
    },
    /// The path of the socket is another kind of file.
    #[error("{} blocks the cluster daemon's socket: it is not a socket.", .path.display())]
    NotASocket {
        /// The path of the socket.
        path: PathBuf,
    },
    /// The daemon runs, but does not listen on its socket.
    #[error(
        "The cluster daemon, process {pid}, does not listen on {}: it is starting or ending, or \
         its socket was removed.",
        .socket.display()
    )]
    NotListening {
        /// The path of the socket.
        socket: PathBuf,
        /// The daemon's process id.
        pid: u32,
    },
    /// There is no socket in the run directory.
    #[error("The cluster daemon is not running: there is no {}.", .socket.display())]
    NotRunning {
        /// The path of the socket.
        socket: PathBuf,
    },
    /// The daemon refused the request.
    #[error("{}", .0.text)]
    Refused(ErrorReply),
    /// The socket exists, but no daemon listens on it.
    #[error("The cluster daemon is not running: it left {} behind.", .socket.display())]
    Stale {
        /// The socket.
        socket: PathBuf,
    },
    /// The daemon did not answer in time.
    #[error("The cluster daemon gave no answer for {}.", Span(*.after))]
    TimedOut {
        /// The time limit.
        after: Duration,
    },
    /// The path is longer than socket addresses allow.
    #[error(
        "The path {} is too long for a socket, which may have {SOCKET_PATH_MAX} bytes.",
        .socket.display()
    )]
    TooLong {
        /// The socket.
        socket: PathBuf,
    },
    /// The daemon's reply does not fit the request.
    #[error("The reply of the cluster daemon does not fit the request.")]
    Unexpected,
    /// The program has left so many events unread that the buffer for them is full. Until it
    /// receives some, it can neither send nor wait for a reply. The request may still be executed,
    /// but its reply is discarded.
    #[error("Too many messages wait to be received.")]
    Unread,
    /// The request is too long for a message.
    #[error("The request cannot be sent: {source}.")]
    Unsendable {
        /// The error of the encoder.
        #[from]
        source: EncodeError,
    },
}

impl Error {
    /// One sentence with advice. May be empty.
    #[must_use]
    pub fn advice(&self) -> String {
        match self {
            Self::NotRunning { .. } | Self::Stale { .. } => {
                "Start it with `cman start` or `systemctl start cman`; if it uses another run \
                 directory, name that with --run-dir."
                    .to_owned()
            }
            Self::NotListening { pid, .. } => format!(
                "Try again in a moment; if that does not help, end it with `kill {pid}` and start \
                 it again."
            ),
            Self::Forbidden { socket } if is_admin_socket(socket) => {
                "Try again as root, or as the user of the daemon.".to_owned()
            }
            Self::Forbidden { .. } => {
                "Try again as root. Members of the group cman may read the state of the cluster, \
                 but cannot take locks or send messages."
                    .to_owned()
            }
            Self::Closed => "The daemon's log says why.".to_owned(),
            Self::TimedOut { .. } => {
                "See with `systemctl status cman` or `ps` whether it is stopped or the machine is \
                 overloaded."
                    .to_owned()
            }
            Self::NotADirectory { .. } => {
                "Name the one that the daemon uses with --run-dir.".to_owned()
            }
            Self::NotASocket { .. } => {
                "Move it away, or name another run directory with --run-dir.".to_owned()
            }
            Self::TooLong { .. } => "Choose a shorter run directory with --run-dir.".to_owned(),
            Self::MessageTooLong { .. } => "Send it in pieces.".to_owned(),
            Self::NotJoined { .. } => "Join it first.".to_owned(),
            Self::Unread => "Receive them, and try again.".to_owned(),
            Self::Malformed { .. }
            | Self::NoGroups
            | Self::Unexpected
            | Self::Refused(ErrorReply {
                code: ErrorCode::Unsupported | ErrorCode::Version, ..
            }) => "This program and the daemon may come from different releases. If cman has been \
                 upgraded, restart it to complete the upgrade: see \"Releases\" in the manual."
                .to_owned(),
            Self::Refused(reply) => reply.advice.clone(),
            Self::Io { .. } | Self::Lease { .. } | Self::Unsendable { .. } => String::new(),
        }
    }

    /// Returns whether no daemon runs, as opposed to one that cannot be used.
    #[must_use]
    pub const fn is_not_running(&self) -> bool {
        matches!(self, Self::NotRunning { .. } | Self::Stale { .. })
    }

    /// Returns whether the daemon asks the client to try again later.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        matches!(self.code(), Some(ErrorCode::Busy))
    }

    /// The error code of the daemon; `None` if the error did not come from the daemon.
    #[must_use]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(reply) => Some(reply.code),
            _ => None,
        }
    }

    /// Converts an error of connect(2).
    pub(crate) fn connecting(socket: PathBuf, source: io::Error) -> Self {
        let daemon = || socket.parent().and_then(process::daemon_of);
        match source.kind() {
            io::ErrorKind::NotFound => match daemon() {
                Some(pid) => Self::NotListening { socket, pid },
                None => Self::NotRunning { socket },
            },
            io::ErrorKind::NotADirectory => {
                let directory = socket.parent().unwrap_or(&socket);
                Self::NotADirectory { path: directory.to_owned() }
            }
            io::ErrorKind::ConnectionRefused if exists_but_is_not_a_socket(&socket) => {
                Self::NotASocket { path: socket }
            }
            io::ErrorKind::ConnectionRefused => match daemon() {
                Some(pid) => Self::NotListening { socket, pid },
                None => Self::Stale { socket },
            },
            io::ErrorKind::PermissionDenied => Self::Forbidden { socket },
            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidFilename => {
                Self::TooLong { socket }
            }
            _ => Self::Io { socket, source },
        }
    }
}

fn exists_but_is_not_a_socket(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| !found.file_type().is_socket())
}

fn is_admin_socket(socket: &Path) -> bool {
    socket.ends_with(cman_ipc::paths::ADMIN_SOCKET)
}
