//! The connection of a client that uses the old C library, which has its own protocol.
//!
//! A translator sits between the client and an ordinary connection, which uses a socket pair
//! inside this process (CL-11). So only the translator knows both protocols, and the limits of an
//! ordinary connection apply. The translator buffers little: it stops reading from one side while
//! the other does not read.

use super::connection;
use crate::{
    clients::access::{client_sockets::Access, peer::Peer},
    context::Context,
};
use bytes::BytesMut;
use cman_classic::{LegacyTranslator, Output, ProtocolError, SocketKind};
use cman_ipc::{Channel, DecodeError, Decoder, EncodeError, Hello, Message, Request, encode};
use std::{fs, future::pending, io, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        UnixStream,
        unix::{ReadHalf, WriteHalf},
    },
    sync::watch,
    time::{Instant, sleep_until, timeout},
};

/// Bytes read at once.
const READ_BYTES: usize = 4 << 10;
/// While more bytes wait for one side, the other side is not read.
const BUFFERED_BYTES_MAX: usize = 64 << 10;
/// How long a client may take to read the last data after its connection ended.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the translation ended.
#[derive(Debug, thiserror::Error)]
enum BridgeError {
    #[error("it violated the protocol of the old library: {0}")]
    Protocol(#[from] ProtocolError),
    #[error("its request cannot be translated: {0}")]
    Request(#[from] EncodeError),
    #[error("a message for it cannot be translated: {0}")]
    Message(#[from] DecodeError),
}

/// Serves one client until it disconnects, violates the protocol, or `stopping` is set.
pub(crate) async fn serve(
    client: UnixStream,
    peer: Peer,
    context: Arc<Context>,
    stopping: watch::Receiver<bool>,
) {
    // The translator talks to the daemon through `daemon`. The ordinary connection serves the other
    // end, `internal`, as if it were a client's socket.
    let (daemon, internal) = match UnixStream::pair() {
        Ok(pair) => pair,
        Err(error) => return tracing::debug!("cannot serve a client: {error}"),
    };

    let translator = run_bridge(client, daemon, peer.access, &context);
    let connection = connection::serve(internal, peer, context.clone(), stopping);
    let mut translator = pin!(translator);
    let mut connection = pin!(connection);
    tokio::select! {
        () = &mut translator => connection.await,
        // A client that does not read in time is disconnected.
        () = &mut connection => drop(timeout(FINAL_WRITE_TIMEOUT, translator).await),
    }
}

/// Translates until one side has closed and the other has received everything.
async fn run_bridge(client: UnixStream, daemon: UnixStream, access: Access, context: &Context) {
    let socket_kind = match access {
        Access::Admin => SocketKind::Admin,
        Access::Public | Access::User | Access::Monitor => SocketKind::Client,
    };
    // The old library does not read while it sends. If the daemon waited for it to read its events,
    // both would wait for ever. With this kind of connection, the daemon disconnects a client whose
    // queue is full instead.
    let channel = Channel::CallsAndEvents;
    let hello = Message::Hello(Hello { channel, ..Hello::from_program(&program_name(&client)) });

    let bridge = async {
        let mut bridge = LegacyBridge {
            translator: LegacyTranslator::new(socket_kind, context.startup.own_node.id),
            from_client: BytesMut::new(),
            replies: Decoder::new(),
            to_client: BytesMut::new(),
            to_daemon: BytesMut::from(encode(&hello)?.as_slice()),
            delayed_request: None,
            client_is_gone: false,
            daemon_is_gone: false,
        };
        bridge.run(client, daemon, || context.lease_is_valid()).await
    };
    if let Err(end) = bridge.await {
        tracing::debug!("disconnecting a client of the old library: {end}");
    }
}

/// A name for the client, for the log and for shutdown votes.
fn program_name(client: &UnixStream) -> String {
    let pid = client.peer_cred().ok().and_then(|peer| peer.pid());
    let name = pid.and_then(|pid| fs::read(format!("/proc/{pid}/comm")).ok());
    match name.as_deref().map(String::from_utf8_lossy) {
        Some(name) => format!("{} with an old libcman", name.trim_end()),
        None => "a program with an old libcman".to_owned(),
    }
}

/// The translator, with the data that is on its way between the two sides.
struct LegacyBridge {
    translator: LegacyTranslator,
    /// Data of the client that is not translated yet.
    from_client: BytesMut,
    /// Data of the daemon that is not translated yet.
    replies: Decoder,
    to_client: BytesMut,
    to_daemon: BytesMut,
    /// A request that the translator wants to be sent again at this time.
    delayed_request: Option<(Instant, Request)>,
    client_is_gone: bool,
    daemon_is_gone: bool,
}

impl LegacyBridge {
    async fn run(
        &mut self,
        mut client: UnixStream,
        mut daemon: UnixStream,
        is_quorate: impl Fn() -> bool,
    ) -> Result<(), BridgeError> {
        let mut client = client.split();
        let mut daemon = daemon.split();
        loop {
            self.translate(&is_quorate)?;
            // Requests that the client sent before it disconnected are still handled.
            let is_client_done = self.client_is_gone && self.to_daemon.is_empty();
            let is_daemon_done = self.daemon_is_gone && self.to_client.is_empty();
            if is_client_done || is_daemon_done {
                return Ok(());
            }
            self.move_bytes(&mut client, &mut daemon).await;
        }
    }

    /// Translates all received data.
    fn translate(&mut self, is_quorate: impl Fn() -> bool) -> Result<(), BridgeError> {
        self.translator.receive_from_client(&self.from_client.split());
        while let Some(message) = self.replies.next_message()? {
            self.translator.receive_from_daemon(message);
        }
        while let Some(output) = self.translator.poll(is_quorate())? {
            match output {
                Output::Request(request) => self.send_request(request)?,
                Output::RequestAfter(request, pause) => {
                    self.delayed_request = Some((Instant::now() + pause, request));
                }
                Output::ToClient(bytes) => self.to_client.extend_from_slice(&bytes),
            }
        }
        if let Some((_, request)) = self.delayed_request.take_if(|(at, _)| *at <= Instant::now()) {
            self.send_request(request)?;
        }
        if self.client_is_gone {
            self.to_client.clear();
        }
        Ok(())
    }

    fn send_request(&mut self, request: Request) -> Result<(), EncodeError> {
        self.to_daemon.extend_from_slice(&encode(&Message::Request(request))?);
        Ok(())
    }

    /// Waits until data can be moved in any direction, or a delayed request is due.
    async fn move_bytes(
        &mut self,
        (from_client, to_client): &mut (ReadHalf<'_>, WriteHalf<'_>),
        (from_daemon, to_daemon): &mut (ReadHalf<'_>, WriteHalf<'_>),
    ) {
        let read_client = !self.client_is_gone && self.to_daemon.len() < BUFFERED_BYTES_MAX;
        let read_daemon = !self.daemon_is_gone && self.to_client.len() < BUFFERED_BYTES_MAX;
        let repeat = async {
            match &self.delayed_request {
                Some((at, _)) => sleep_until(*at).await,
                None => pending().await,
            }
        };
        self.from_client.reserve(READ_BYTES);
        tokio::select! {
            read = from_client.read_buf(&mut self.from_client), if read_client => {
                self.client_is_gone = is_closed(read);
            }
            read = from_daemon.read_buf(self.replies.buffer(READ_BYTES)), if read_daemon => {
                self.daemon_is_gone = is_closed(read);
            }
            // If the client cannot be written to, it is gone. The next read will detect that.
            written = to_client.write_buf(&mut self.to_client), if !self.to_client.is_empty() => {
                if is_closed(written) {
                    self.to_client.clear();
                }
            }
            written = to_daemon.write_buf(&mut self.to_daemon), if !self.to_daemon.is_empty() => {
                self.daemon_is_gone |= is_closed(written);
            }
            () = repeat => {}
        }
    }
}

/// Whether a read or write shows that the connection is closed.
fn is_closed(moved: io::Result<usize>) -> bool {
    moved.map_or(true, |bytes| bytes == 0)
}
