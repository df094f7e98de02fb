//! The sockets for clients, and what each of them permits.

use cman_ipc::{
    CorosyncRequest, Request,
    paths::{
        ADMIN_SOCKET, OLD_ADMIN_SOCKET, OLD_CLIENT_SOCKET, PUBLIC_SOCKET, STATUS_SOCKET,
        USERS_SOCKET,
    },
};

/// One of the sockets in the run directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientSocket {
    pub(crate) name: &'static str,
    /// Who may connect.
    pub(crate) mode: u32,
    pub(crate) access: Access,
    pub(crate) protocol: ClientProtocol,
}

/// All of them (CL-12). Clients of the first ones are accepted first.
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

/// The socket by which a client connected. It determines the permitted requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Admin,
    Public,
    /// The socket for all users. The daemon has admitted this one to all requests.
    User,
    /// Only queries about the state of the cluster.
    Monitor,
}

impl Access {
    pub(crate) fn permits(self, request: &Request) -> bool {
        match self {
            Self::Admin | Self::User => true,
            Self::Public => !request.needs_admin(),
            Self::Monitor => request.monitors() || reads_device(request),
        }
    }
}

/// Whether the request reads what a member announces about its quorum device or witness. Other keys
/// may hold data of programs.
fn reads_device(request: &Request) -> bool {
    let Request::Corosync(CorosyncRequest::KeyGet { key }) = request else { return false };
    key.starts_with("runtime.votequorum.qdevice")
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientProtocol {
    Current,
    /// The protocol of the C library of 2006 to 2009.
    Legacy,
}

impl ClientProtocol {
    /// How many clients this one counts as. A translated connection uses twice as many descriptors.
    pub(crate) const fn slots(self) -> usize {
        match self {
            Self::Current => 1,
            Self::Legacy => 2,
        }
    }
}
