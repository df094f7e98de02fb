//! Groups for asynchronous programs.

use super::{
    GroupName, Incoming, ListedGroup, Process,
    protocol::{self, GroupProtocol, OUT_BYTES},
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
        let (run_dir, program) = (run_dir.to_owned(), program.to_owned());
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
        self.protocol.me
    }

    /// The former name of [`own_process`](Self::own_process).
    #[deprecated(since = "0.1.0", note = "renamed to own_process")]
    #[must_use]
    pub const fn me(&self) -> Process {
        self.own_process()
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
    ///
    /// # Errors
    /// As there.
    pub async fn join(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(self.protocol.join(group)).await.and_then(expect_done)
    }

    /// See [`super::Groups::leave`].
    ///
    /// # Errors
    /// As there.
    pub async fn leave(&mut self, group: &GroupName) -> Result<(), Error> {
        self.request(Request::GroupLeave { group: group.clone() }).await.and_then(expect_done)
    }

    /// See [`super::Groups::members`].
    ///
    /// # Errors
    /// As there.
    pub async fn members(&mut self, group: &GroupName) -> Result<Vec<Process>, Error> {
        self.request(Request::GroupMembers { group: group.clone() })
            .await
            .and_then(protocol::expect_members)
    }

    /// See [`super::Groups::list`].
    ///
    /// # Errors
    /// As there.
    pub async fn list(&mut self) -> Result<Vec<ListedGroup>, Error> {
        self.request(Request::GroupList).await.and_then(protocol::expect_group_list)
    }

    /// See [`super::Groups::subscribe`].
    ///
    /// # Errors
    /// As there.
    pub async fn subscribe(&mut self) -> Result<(), Error> {
        self.request(Request::Subscribe).await.and_then(expect_done)
    }

    /// See [`super::Groups::send`].
    ///
    /// # Errors
    /// As there.
    pub async fn send(
        &mut self,
        group: &GroupName,
        payload: &[u8],
        safe: bool,
    ) -> Result<(), Error> {
        if self.protocol.unwritten() >= OUT_BYTES {
            // This comes first, so that a message for which this function fails, or is cancelled,
            // was not sent.
            self.write_down_to(OUT_BYTES - 1).await?;
        }
        self.protocol.send(group, payload, safe)
    }

    /// See [`super::Groups::flush`].
    ///
    /// # Errors
    /// As there.
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.write_down_to(0).await
    }

    /// See [`super::Groups::confirm`].
    ///
    /// # Errors
    /// As there.
    pub async fn confirm(&mut self) -> Result<(), Error> {
        self.request(Request::GroupFlush).await.and_then(expect_done)
    }

    /// Returns the next event. It is safe to drop the future and call again: no event is lost.
    ///
    /// # Errors
    /// As [`super::Groups::receive`].
    pub async fn receive(&mut self) -> Result<Incoming, Error> {
        loop {
            if let Some(incoming) = self.protocol.next()? {
                return Ok(incoming);
            }
            if let Err(end) = self.wait_for_io().await {
                return self.protocol.next_or(end);
            }
        }
    }

    async fn request(&mut self, request: Request) -> Result<Reply, Error> {
        self.write_down_to(0).await?;
        self.protocol.queue_request(request)?;
        loop {
            if let Some(reply) = self.protocol.reply()? {
                return Ok(reply);
            }
            self.wait_for_io().await?;
        }
    }

    async fn write_down_to(&mut self, len: usize) -> Result<(), Error> {
        while self.protocol.must_write(len)? {
            self.wait_for_io().await?;
        }
        Ok(())
    }

    /// Waits until the socket is readable, or writable if there is something to write, and reads
    /// and writes once.
    async fn wait_for_io(&mut self) -> Result<(), Error> {
        let write = self.protocol.unwritten() > 0;
        let interest =
            if write { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        self.watched.ready(interest).await.map_err(|error| self.protocol.socket.failed(error))?;
        self.if_ready(Interest::READABLE, GroupProtocol::read)?;
        if write { self.if_ready(Interest::WRITABLE, GroupProtocol::write) } else { Ok(()) }
    }

    /// Reads or writes if the socket is ready. If that moves nothing, the runtime waits for the
    /// socket again.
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
