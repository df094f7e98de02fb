//! How a handle of `libcpg` joins a process group, sends to it, and leaves it.

use super::Cpg;
use crate::{
    error::{Error, Result},
    guard::lock,
    handle::Handle,
};
use bytes::Bytes;
use cman_client::ipc::{CorosyncRequest, Reply, Request};
use cman_types::{GroupName, Process};
use std::{thread::sleep, time::Duration};

/// The pause before a join is tried again while the previous membership of the handle ends.
const JOIN_RETRY_PAUSE: Duration = Duration::from_millis(5);

/// The membership of a handle, as requested by the program.
#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The group that the handle has joined and not left.
    group: Option<GroupName>,
    /// The id of the process that joined last, as it is in that process's own PID namespace.
    pid: Option<u32>,
}

impl Membership {
    pub(super) const fn pid(&self) -> Option<u32> {
        self.pid
    }
}

impl Handle<Cpg> {
    /// Joins a group. A handle is in one group at a time.
    pub(super) fn join(&self, group: GroupName) -> Result<()> {
        let pid = std::process::id();
        let before = {
            let mut membership = lock(&self.library.membership);
            if membership.group.is_some() {
                // If the daemon has ended, that error takes precedence.
                return self.connection.node().and(Err(Error::EXIST));
            }
            // Stored first: another thread may receive the change before the reply arrives here.
            membership.pid.replace(pid)
        };

        let mut joined = self.request_join(&group, pid);
        // If the handle has just left a group, the daemon refuses until that leave is complete.
        while joined == Err(Error::TRY_AGAIN) && before.is_some() {
            sleep(JOIN_RETRY_PAUSE);
            joined = self.request_join(&group, pid);
        }

        let mut membership = lock(&self.library.membership);
        match joined {
            Ok(()) => membership.group = Some(group),
            Err(_) => membership.pid = before,
        }
        joined
    }

    fn request_join(&self, group: &GroupName, pid: u32) -> Result<()> {
        self.connection.execute(Request::GroupJoin { group: group.clone(), pid })
    }

    /// Leaves the group.
    pub(super) fn leave(&self, group: &GroupName) -> Result<()> {
        if lock(&self.library.membership).group.as_ref() != Some(group) {
            return Err(Error::NOT_EXIST);
        }
        self.connection.execute(Request::GroupLeave { group: group.clone() })?;
        lock(&self.library.membership).group = None;
        Ok(())
    }

    /// Sends a message to the group. Fails if there is no room for it at the moment.
    pub(super) fn send(&self, payload: Bytes) -> Result<()> {
        let group = lock(&self.library.membership).group.clone().ok_or(Error::NOT_EXIST)?;
        self.connection.try_send(Request::GroupSend { group, payload, safe: false })
    }

    /// The members of any group, in ascending order.
    pub(super) fn members(&self, group: GroupName) -> Result<Vec<Process>> {
        match self.connection.request(Request::GroupMembers { group })? {
            Reply::GroupMembers(members) => Ok(members),
            _ => Err(self.connection.protocol_error()),
        }
    }

    /// Ends all memberships of this process before the connection closes: the program may join the
    /// same group again at once, with another handle.
    pub(super) fn end_memberships(&self) -> Result<()> {
        // A forked process must not end those of its parent.
        if lock(&self.library.membership).pid != Some(std::process::id()) {
            return self.connection.node().map(drop);
        }
        self.connection.execute(Request::Corosync(CorosyncRequest::CloseSession))
    }
}
