//! Who a client is, and what it may do. Its rights follow from its user, and from the socket to
//! which it has connected.

use super::{client_sockets::Access, pacemaker_account::PacemakerAccount};
use crate::clients::queue::party::Party;
use cman_ipc::{Request, access::Permission};
use std::fmt;
use tokio::net::{UnixStream, unix::UCred};

const ROOT: u32 = 0;
/// The user and the group of a client whose credentials are unknown. No account has this id.
const UNKNOWN_ID: u32 = u32::MAX;

/// The process at the other end of a connection, with the credentials that it had when it
/// connected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Peer {
    pub(crate) access: Access,
    pub(crate) user: u32,
    /// The primary group.
    pub(crate) group: u32,
    /// 0 if the process is not visible from the daemon's PID namespace.
    pub(crate) pid: i32,
}

impl Peer {
    pub(crate) fn of(stream: &UnixStream, access: Access) -> Self {
        let credentials = stream.peer_cred().ok();
        Self {
            access,
            user: credentials.as_ref().map_or(UNKNOWN_ID, UCred::uid),
            group: credentials.as_ref().map_or(UNKNOWN_ID, UCred::gid),
            pid: credentials.as_ref().and_then(UCred::pid).unwrap_or_default(),
        }
    }

    /// A process of root.
    #[cfg(test)]
    pub(crate) const fn root(access: Access) -> Self {
        Self { access, user: ROOT, group: ROOT, pid: 0 }
    }

    /// Whether this client may connect only if its user or group is admitted by a setting
    /// `uidgid.*`, as under corosync. That applies to the socket for corosync's libraries, which
    /// anybody can open. The user root and the group root are always admitted.
    pub(crate) fn needs_admission(&self) -> bool {
        self.access == Access::User && self.user != ROOT && self.group != ROOT
    }

    /// Like [`Self::has`], but this also recognizes Pacemaker's user, who may join Pacemaker's
    /// process groups. That needs a lookup in the name service.
    pub(crate) async fn may_send(&self, request: &Request, pacemaker: &PacemakerAccount) -> bool {
        match request.permission() {
            permission if self.has(permission) => true,
            Permission::PacemakerGroups if self.has(Permission::Groups) => {
                pacemaker.has_id(self.user).await
            }
            _ => false,
        }
    }

    pub(crate) fn has(&self, permission: Permission) -> bool {
        let is_root = self.user == ROOT;
        match self.access {
            Access::Admin => true,
            Access::User => is_root || permission.is_for_corosync_users(),
            // Some process groups are reserved for root even on the public socket. `may_send` makes
            // the exception for Pacemaker's user.
            Access::Public
                if matches!(permission, Permission::RootGroups | Permission::PacemakerGroups) =>
            {
                is_root
            }
            Access::Public => permission.is_public(),
            Access::Monitor => permission.is_for_monitors(),
        }
    }

    pub(crate) fn party(&self) -> Party {
        if self.user == ROOT || self.access == Access::Admin { Party::Root } else { Party::Users }
    }
}

/// The user appears as a number, because looking up its name could block the client thread.
impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {} (process {})", self.user, self.pid)
    }
}
