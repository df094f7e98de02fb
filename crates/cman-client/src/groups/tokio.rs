//! Process groups for programs that run on tokio.
//!
//! The members of a group, on all nodes, receive its messages and membership changes in the same
//! order. `GroupProtocol` does the encoding and buffering, and this file adds the waiting.

use super::{
    GroupName, Incoming, ListedGroup, Process,
    protocol::{self, GroupProtocol, SEND_BUFFER_BYTES},
};
use crate::{
    connection::{REPLY_TIMEOUT, expect_done},
    error::Error,
};
use cman_ipc::{Reply, Request, Welcome};
use std::{
    io,
    os::{fd::AsFd, unix::net},
    path::Path,
};
use tokio::{io::Interest, net::UnixStream, task::spawn_blocking};

/// Like [`super::Groups`], but no method blocks the thread. After an error of the connection, open
/// another one; [`Self::lost`] names the state that is lost. Only [`Self::open`] has its own limit
/// for a daemon that hangs: wrap the other calls in `tokio::time::timeout`. The request may still
/// be executed later; a message for which [`Self::send`] was cancelled was not sent.
#[derive(Debug)]
pub struct Groups {
    /// A second descriptor of the socket of `protocol`, which the runtime watches.
    watched: UnixStream,
    protocol: GroupProtocol,
}

impl Groups {
    /// Connects to the daemon of `run_dir`. `program` appears in the daemon's log. Other members
    /// see this process under its process id.
    ///
    /// # Errors
    /// Fails when no daemon runs there, when the caller may not use the socket, or when the daemon
    /// has no groups.
    pub async fn open(run_dir: &Path, program: &str) -> Result<Self, Error> {
        // Connecting blocks, so it runs on another thread.
        let run_dir = run_dir.to_owned();
        let program = program.to_owned();
        let open =
            move || GroupProtocol::open(&run_dir, &program, std::process::id(), REPLY_TIMEOUT);
        let protocol = spawn_blocking(open).await.map_err(|_| Error::Closed)??;

        let watched = protocol.socket.as_fd().try_clone_to_owned().and_then(|socket| {
            let socket = net::UnixStream::from(socket);
            socket.set_nonblocking(true)?;
            UnixStream::from_std(socket)
        });
        Ok(Self { watched: watched.map_err(|error| protocol.socket.failed(error))?, protocol })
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

    /// The number of own messages that this process has not received back.
    #[must_use]
    pub const fn unconfirmed(&self) -> u64 {
        self.protocol.unconfirmed
    }

    /// The state that would be lost with this connection.
    #[must_use]
    pub fn lost(&self) -> super::Lost {
        self.protocol.lost()
    }

    /// See [`super::Groups::join`].
    pub async fn join(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(self.protocol.join_request(group)).await.and_then(expect_done)
    }

    /// See [`super::Groups::leave`].
    pub async fn leave(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(Request::GroupLeave { group: group.clone() }).await.and_then(expect_done)
    }

    /// See [`super::Groups::members`].
    pub async fn members(&mut self, group: &GroupName) -> Result<Vec<Process>, Error> {
        self.request(Request::GroupMembers { group: group.clone() })
            .await
            .and_then(protocol::expect_members)
    }

    /// See [`super::Groups::list`].
    pub async fn list(&mut self) -> Result<Vec<ListedGroup>, Error> {
        self.request(Request::GroupList).await.and_then(protocol::expect_group_list)
    }

    /// See [`super::Groups::subscribe`].
    pub async fn subscribe(&mut self) -> Result<(), Error> {
        self.request(Request::Subscribe).await.and_then(expect_done)
    }

    /// See [`super::Groups::send`].
    pub async fn send(
        &mut self,
        group: &GroupName,
        payload: &[u8],
        safe: bool,
    ) -> Result<(), Error> {
        if self.protocol.unwritten() >= SEND_BUFFER_BYTES {
            // Make room before the message is buffered, so that it is not sent if the wait fails or
            // is cancelled.
            self.write_until_at_most(SEND_BUFFER_BYTES - 1).await?;
        }
        self.protocol.send(group, payload, safe)
    }

    /// See [`super::Groups::flush`].
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.write_until_at_most(0).await
    }

    /// See [`super::Groups::confirm`].
    pub async fn confirm(&mut self) -> Result<(), Error> {
        self.request(Request::GroupFlush).await.and_then(expect_done)
    }

    /// Returns the next event. It is safe to drop the future and call again: no event is lost.
    ///
    /// # Errors
    /// As [`super::Groups::receive`].
    pub async fn receive(&mut self) -> Result<Incoming, Error> {
        loop {
            if let Some(incoming) = self.protocol.next_event()? {
                return Ok(incoming);
            }
            if let Err(end) = self.wait_for_io().await {
                return self.protocol.next_event_or(end);
            }
        }
    }

    async fn request(&mut self, request: Request) -> Result<Reply, Error> {
        self.write_until_at_most(0).await?;
        self.protocol.queue_request(request)?;
        loop {
            if let Some(reply) = self.protocol.reply()? {
                return Ok(reply);
            }
            self.wait_for_io().await?;
        }
    }

    async fn write_until_at_most(&mut self, max_unwritten: usize) -> Result<(), Error> {
        while self.protocol.prepare_to_write(max_unwritten)? {
            self.wait_for_io().await?;
        }
        Ok(())
    }

    /// Waits until the socket is readable, or writable if there is something to write, and reads
    /// and writes once.
    async fn wait_for_io(&mut self) -> Result<(), Error> {
        let has_output = self.protocol.unwritten() > 0;
        let interest =
            if has_output { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        self.watched.ready(interest).await.map_err(|error| self.protocol.socket.failed(error))?;
        self.if_ready(Interest::READABLE, GroupProtocol::read)?;
        if has_output { self.if_ready(Interest::WRITABLE, GroupProtocol::write) } else { Ok(()) }
    }

    /// Runs `step`, which reads or writes, if the socket is ready for it. If no bytes are
    /// transferred, this reports `WouldBlock` to tokio, which then clears its readiness flag and
    /// waits again.
    fn if_ready(
        &mut self,
        interest: Interest,
        step: fn(&mut GroupProtocol) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let result = self.watched.try_io(interest, || match step(&mut self.protocol) {
            Ok(false) => Err(io::ErrorKind::WouldBlock.into()),
            result => Ok(result.map(drop)),
        });
        result.unwrap_or(Ok(()))
    }
}
