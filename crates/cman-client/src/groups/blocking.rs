//! Process groups with a blocking interface.
//!
//! The members of a group, on all nodes, receive its messages and membership changes in the same
//! order. [`GroupProtocol`] does the encoding and buffering, and this file adds the waiting.

use super::{
    GroupName, Incoming, ListedGroup, Lost, Process,
    protocol::{self, GroupProtocol, SEND_BUFFER_BYTES},
};
use crate::{
    connection::{REPLY_TIMEOUT, expect_done},
    daemon_socket::from_now,
    error::Error,
};
use cman_ipc::{Reply, Request, Welcome};
use rustix::event::PollFlags;
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// The pause between two attempts to reach a daemon that does not run.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The membership of this process in groups. See the [module](super).
#[derive(Debug)]
pub struct Groups {
    run_dir: PathBuf,
    program: String,
    protocol: GroupProtocol,
    /// The longest time without any progress of the daemon while this process waits for it; `None`
    /// is no limit.
    timeout: Option<Duration>,
}

impl Groups {
    /// Connects to the daemon of `run_dir`. `program` appears in the daemon's log. Other members
    /// see this process under its process id.
    ///
    /// # Errors
    /// Fails when no daemon runs there, when the caller may not use the socket, or when the daemon
    /// has no groups.
    pub fn open(run_dir: &Path, program: &str) -> Result<Self, Error> {
        Self::open_as(run_dir, program, std::process::id())
    }

    /// Like [`open`](Self::open), but other members see this process under `pid`. On one node, each
    /// pid can be in a group only once.
    pub fn open_as(run_dir: &Path, program: &str, pid: u32) -> Result<Self, Error> {
        Self::connect(run_dir, program, pid, None)
    }

    /// Like [`open_as`](Self::open_as), but with a timeout for a daemon that hangs.
    ///
    /// This call, and each later call that waits for the daemon, fails with [`Error::TimedOut`]
    /// when the daemon has neither sent nor read anything for `timeout`. A request that timed out
    /// may still be executed later, but a message for which [`send`](Self::send) failed was not
    /// sent. [`receive`](Self::receive) has its own timeout.
    pub fn open_within(
        run_dir: &Path,
        program: &str,
        pid: u32,
        timeout: Duration,
    ) -> Result<Self, Error> {
        Self::connect(run_dir, program, pid, Some(timeout))
    }

    fn connect(
        run_dir: &Path,
        program: &str,
        pid: u32,
        timeout: Option<Duration>,
    ) -> Result<Self, Error> {
        let protocol =
            GroupProtocol::open(run_dir, program, pid, timeout.unwrap_or(REPLY_TIMEOUT))?;
        Ok(Self { run_dir: run_dir.to_owned(), program: program.to_owned(), protocol, timeout })
    }

    /// The daemon's process id and release.
    #[must_use]
    pub const fn daemon(&self) -> &Welcome {
        &self.protocol.welcome
    }

    /// The address of this process in groups.
    #[must_use]
    pub const fn own_process(&self) -> Process {
        self.protocol.own_process
    }

    /// Requests to join a group. The membership begins with the first
    /// [`GroupConfig`](cman_ipc::GroupConfig) that lists this process; it may send messages at
    /// once.
    ///
    /// # Errors
    /// Fails when this process is already a member ([`Error::code`] `Exists`), when an earlier
    /// membership has not ended yet ([`Error::is_busy`]), or without a reply.
    pub fn join(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(self.protocol.join_request(group)).and_then(expect_done)
    }

    /// Requests to leave a group. Messages arrive until the [`GroupConfig`](cman_ipc::GroupConfig)
    /// without this process.
    ///
    /// # Errors
    /// Fails when this process is not a member, or without a reply.
    pub fn leave(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(Request::GroupLeave { group: group.clone() }).and_then(expect_done)
    }

    /// The current members of a group, in ascending order.
    pub fn members(&mut self, group: &GroupName) -> Result<Vec<Process>, Error> {
        self.request(Request::GroupMembers { group: group.clone() })
            .and_then(protocol::expect_members)
    }

    /// All groups of the cluster that have members, with their members, in ascending order. The
    /// list shows one moment and includes groups that this process has not joined.
    pub fn list(&mut self) -> Result<Vec<ListedGroup>, Error> {
        self.request(Request::GroupList).and_then(protocol::expect_group_list)
    }

    /// Subscribes to events of the cluster, such as views and quorum. They arrive in one order with
    /// the events of groups. The current view and quorum state come first.
    pub fn subscribe(&mut self) -> Result<(), Error> {
        self.request(Request::Subscribe).and_then(expect_done)
    }

    /// Sends a message to all members of a group, including this process. With `safe` it is
    /// delivered only when all current nodes of the cluster have received it, or else when the set
    /// of nodes changes. Blocks while the daemon cannot take more.
    ///
    /// # Errors
    /// Fails when this process has not joined the group, when the message is longer than
    /// [`GROUP_MESSAGE_MAX`](super::GROUP_MESSAGE_MAX), when too many events wait to be
    /// [received](Self::receive), or when the connection is broken.
    pub fn send(&mut self, group: &GroupName, payload: &[u8], safe: bool) -> Result<(), Error> {
        if self.protocol.unwritten() >= SEND_BUFFER_BYTES {
            // Make room before the message is buffered, so that it is not sent if the wait fails.
            self.write_until_at_most(SEND_BUFFER_BYTES - 1)?;
        }
        self.protocol.send(group, payload, safe)?;
        if self.protocol.unwritten() >= SEND_BUFFER_BYTES {
            self.protocol.write()?;
        }
        Ok(())
    }

    /// Passes all buffered messages to the daemon.
    ///
    /// # Errors
    /// Fails when too many events wait to be [received](Self::receive), or when the connection is
    /// broken.
    pub fn flush(&mut self) -> Result<(), Error> {
        self.write_until_at_most(0)
    }

    /// Waits until the node has accepted all messages sent so far.
    pub fn confirm(&mut self) -> Result<(), Error> {
        self.request(Request::GroupFlush).and_then(expect_done)
    }

    /// The number of own messages that this process has not received back.
    #[must_use]
    pub const fn unconfirmed(&self) -> u64 {
        self.protocol.unconfirmed
    }

    /// The state that would be lost with this connection.
    #[must_use]
    pub fn lost(&self) -> Lost {
        self.protocol.lost()
    }

    /// Returns the next event. `timeout` limits the wait, `None` is no limit; the result is `None`
    /// if no event came in time. Passes buffered messages to the daemon before it waits.
    ///
    /// # Errors
    /// [`Error::Closed`] when the daemon has ended, [`Error::Refused`] with the reason when the
    /// daemon disconnected this client. See [`reconnect`](Self::reconnect).
    pub fn receive(&mut self, timeout: Option<Duration>) -> Result<Option<Incoming>, Error> {
        let deadline = timeout.and_then(from_now);
        loop {
            if let Some(incoming) = self.protocol.next_event()? {
                return Ok(Some(incoming));
            }
            match self.transfer(deadline) {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(end) => return self.protocol.next_event_or(end).map(Some),
            }
        }
    }

    /// Connects again to the daemon of the same run directory, and waits at most `timeout` for it.
    /// The process is then in no group and has no subscription, and events that happened meanwhile
    /// are not delivered.
    ///
    /// # Errors
    /// Fails with the error of the last attempt when no daemon answered in time.
    pub fn reconnect(&mut self, timeout: Duration) -> Result<Lost, Error> {
        let deadline = from_now(timeout);
        let lost = self.protocol.lost();
        loop {
            match Self::connect(
                &self.run_dir,
                &self.program,
                self.protocol.own_process.pid,
                self.timeout,
            ) {
                Ok(new) => {
                    *self = new;
                    return Ok(lost);
                }
                Err(error) if deadline.is_some_and(|end| Instant::now() >= end) => {
                    return Err(error);
                }
                Err(_) => thread::sleep(RECONNECT_PAUSE),
            }
        }
    }

    fn request(&mut self, request: Request) -> Result<Reply, Error> {
        self.write_until_at_most(0)?;
        self.protocol.queue_request(request)?;
        loop {
            if let Some(reply) = self.protocol.reply()? {
                return Ok(reply);
            }
            self.wait_for_daemon()?;
        }
    }

    /// Writes until at most `max_unwritten` bytes are left in the buffer, and reads meanwhile.
    fn write_until_at_most(&mut self, max_unwritten: usize) -> Result<(), Error> {
        self.protocol.write()?;
        while self.protocol.prepare_to_write(max_unwritten)? {
            self.wait_for_daemon()?;
        }
        Ok(())
    }

    /// Like [`Self::transfer`], but fails if the daemon makes no progress within the timeout.
    fn wait_for_daemon(&mut self) -> Result<(), Error> {
        let Some(after) = self.timeout else { return self.transfer(None).map(drop) };
        if self.transfer(from_now(after))? { Ok(()) } else { Err(Error::TimedOut { after }) }
    }

    /// Writes or reads once, or waits until that is possible. Returns false at the deadline.
    fn transfer(&mut self, deadline: Option<Instant>) -> Result<bool, Error> {
        if self.protocol.write()? || self.protocol.read()? {
            return Ok(true);
        }
        let write = if self.protocol.unwritten() > 0 { PollFlags::OUT } else { PollFlags::empty() };
        self.protocol.socket.wait(PollFlags::IN | write, deadline)
    }
}

/// Readable when new data has arrived. Data that was already read does not count: before waiting,
/// call [`receive`](Groups::receive) with a timeout of zero until it returns nothing.
impl AsFd for Groups {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.protocol.socket.as_fd()
    }
}
