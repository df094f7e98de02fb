//! The socket of a client.
//!
//! Reading and writing have separate descriptors, and the runtime watches for writing only while
//! the socket is full. Otherwise the client thread would wake up each time that a client reads
//! something.

use rustix::net::{SendAncillaryBuffer, SendFlags, Shutdown, sendmsg, shutdown};
use std::{
    io::{self, IoSlice},
    os::fd::OwnedFd,
    sync::Arc,
};
use tokio::{
    io::Interest,
    net::{UnixStream, unix::pipe},
};

/// The reading half. Tokio watches a `UnixStream` in both directions. Its pipe type is watched in
/// only one, and accepts any descriptor.
pub(crate) type ClientReader = pipe::Receiver;

/// The writing half. Dropping it signals the end of the stream to the client.
#[derive(Debug)]
pub(crate) struct ClientWriter(Arc<OwnedFd>);

/// Splits a connection into its halves. Must be called within a runtime, and needs a free
/// descriptor.
pub(crate) fn split(stream: UnixStream) -> io::Result<(ClientReader, ClientWriter)> {
    let socket = OwnedFd::from(stream.into_std()?);
    let writer = ClientWriter(Arc::new(socket.try_clone()?));
    Ok((ClientReader::from_owned_fd_unchecked(socket)?, writer))
}

/// Waits until the client closes its end, even if data that it sent before is unread.
pub(crate) async fn peer_closed(reader: &ClientReader) -> io::Result<()> {
    // Wait for `PRIORITY`: the protocol has no urgent data, so only the close of the peer wakes us.
    // `READABLE` would also fire for requests that must not be read yet.
    while !reader.ready(Interest::PRIORITY).await?.is_read_closed() {}
    Ok(())
}

impl ClientWriter {
    pub(crate) const fn socket(&self) -> &Arc<OwnedFd> {
        &self.0
    }

    /// Writes as much as fits. Returns the number of bytes, or [`io::ErrorKind::WouldBlock`] if the
    /// socket is full.
    pub(crate) fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        Ok(sendmsg(&self.0, slices, &mut SendAncillaryBuffer::default(), flags)?)
    }

    /// Waits until the socket has room or the client has disconnected. This needs a free
    /// descriptor.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        pipe::Sender::from_owned_fd_unchecked(self.0.try_clone()?)?.writable().await
    }
}

impl Drop for ClientWriter {
    fn drop(&mut self) {
        // The client may have disconnected.
        let _gone = shutdown(&self.0, Shutdown::Write);
    }
}
