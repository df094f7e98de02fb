//! The Unix sockets on which the daemon accepts clients. The socket that a client uses determines
//! its rights and its protocol.

use cman_ipc::paths::{
    ADMIN_SOCKET, OLD_ADMIN_SOCKET, OLD_CLIENT_SOCKET, PUBLIC_SOCKET, STATUS_SOCKET, USERS_SOCKET,
};

/// One of the sockets in the run directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientSocket {
    pub(crate) name: &'static str,
    /// The file mode, which decides who may connect.
    pub(crate) mode: u32,
    pub(crate) access: Access,
    pub(crate) protocol: ClientProtocol,
}

/// The last two are for programs that include the old C library (CL-12).
pub(crate) const CLIENT_SOCKETS: [ClientSocket; 6] = [
    ClientSocket::new(PUBLIC_SOCKET, 0o660, Access::Public, ClientProtocol::Current),
    ClientSocket::new(ADMIN_SOCKET, 0o600, Access::Admin, ClientProtocol::Current),
    ClientSocket::new(USERS_SOCKET, 0o666, Access::User, ClientProtocol::Current),
    ClientSocket::new(STATUS_SOCKET, 0o660, Access::Monitor, ClientProtocol::Current),
    ClientSocket::new(OLD_CLIENT_SOCKET, 0o660, Access::Public, ClientProtocol::Legacy),
    ClientSocket::new(OLD_ADMIN_SOCKET, 0o600, Access::Admin, ClientProtocol::Legacy),
];

impl ClientSocket {
    const fn new(name: &'static str, mode: u32, access: Access, protocol: ClientProtocol) -> Self {
        Self { name, mode, access, protocol }
    }
}

/// The socket by which a client connected. [`cman_ipc::access`] has the requests that each
/// one permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Admin,
    Public,
    /// The socket for corosync's libraries, which anybody can open. The daemon itself checks that
    /// the user or group is admitted, by the `uidgid` keys that corosync also uses.
    User,
    /// Only queries about the state of the cluster.
    Monitor,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientProtocol {
    Current,
    /// The protocol of the C library of 2006 to 2009.
    Legacy,
}

impl ClientProtocol {
    /// How many clients this one counts as. A legacy connection is translated through an internal
    /// socket pair, and so uses twice as many descriptors.
    pub(crate) const fn slots(self) -> usize {
        match self {
            Self::Current => 1,
            Self::Legacy => 2,
        }
    }
}
