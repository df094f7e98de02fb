//! The beginning of a connection: the greeting of a client, or its rejection.
//!
//! In its greeting, a client says what the connection is for. It may use one connection for
//! everything, or a second one for its events. In the latter case the daemon gives it a random
//! *ticket* on the first connection, which it presents on the second.

use super::request_reader::{CloseReason, READ_BYTES, RequestReader};
use crate::{
    clients::queue::{
        ClientQueue,
        error_replies::{UPDATE_ADVICE, error_reply},
    },
    context::Context,
};
use cman_ipc::{
    Channel, ErrorCode, Hello, Message, Reply, Welcome, encode,
    hello::{Session, Ticket, VERSIONS},
};
use rustix::net::{SendFlags, send};
use std::{io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    time::timeout,
};

/// How long a client may take to send its first message.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a rejected client may take to close the connection.
pub(super) const REJECT_TIMEOUT: Duration = Duration::from_secs(1);

/// What a connection is for.
pub(super) enum Role {
    /// Receives the events of another connection.
    Events(Arc<ClientQueue>),
    /// Sends requests. `events` receives its events. With `streaming`, messages to process groups
    /// get no reply, and wait if the daemon cannot take them yet.
    Requests { events: Arc<ClientQueue>, streaming: bool },
}

/// Receives the first message and replies to it.
pub(super) async fn greet(
    reader: &mut RequestReader,
    replies: &Arc<ClientQueue>,
    context: &Context,
) -> Result<Role, CloseReason> {
    let message = timeout(HANDSHAKE_TIMEOUT, reader.read_message())
        .await
        .map_err(|_| CloseReason::HandshakeTimeout(HANDSHAKE_TIMEOUT))??;
    let Message::Hello(hello) = message else {
        let what = "the first message must be a greeting";
        return Err(CloseReason::ProtocolViolation(what.to_owned()));
    };

    let refuse = |code, text: String, advice| {
        replies.send(&Message::Reply(error_reply(code, &text, advice)));
        CloseReason::Refused(text)
    };
    let Some(version) = hello.common_version() else {
        let Hello { lowest, highest, .. } = hello;
        let (from, to) = VERSIONS.into_inner();
        let text = format!(
            "the client supports protocol versions {lowest} to {highest}, this daemon {from} to \
             {to}"
        );
        return Err(refuse(ErrorCode::Version, text, "use a client of the daemon's release"));
    };
    replies.set_program(&hello.program);
    tracing::debug!("client {} uses protocol version {version}", replies.program());

    let sessions = &context.clients.sessions;
    let streaming = matches!(hello.channel, Channel::Stream | Channel::StreamedCalls);
    let (role, ticket) = match hello.channel {
        Channel::Stream | Channel::CallsAndEvents => {
            (Role::Requests { events: replies.clone(), streaming }, None)
        }
        Channel::Calls | Channel::StreamedCalls => {
            let events = sessions.new_queue(replies.quota().party());
            let ticket = random_ticket()?;
            events.set_program(&hello.program);
            sessions.register_ticket(ticket, &events);
            (Role::Requests { events, streaming }, Some(ticket))
        }
        Channel::Events(ticket) => {
            let Some(events) = sessions.redeem_ticket(ticket) else {
                let text = "the ticket of this connection is unknown or was used before";
                let advice = "open a connection for calls first, and use its ticket once";
                return Err(refuse(ErrorCode::Refused, text.to_owned(), advice));
            };
            (Role::Events(events), None)
        }
        other => {
            let text = format!("this daemon does not know this kind of connection: {other:?}");
            return Err(refuse(ErrorCode::Unsupported, text, UPDATE_ADVICE));
        }
    };

    let session = Some(Session { node: context.startup.own_node.id, ticket });
    let release = env!("CARGO_PKG_VERSION").to_owned();
    let welcome = Message::Welcome(Welcome { version, pid: std::process::id(), release, session });
    match &role {
        // Events may have been queued before this connection was opened.
        Role::Events(events) => events.send_first(&welcome),
        Role::Requests { .. } => replies.send(&welcome),
    }
    Ok(role)
}

fn random_ticket() -> io::Result<Ticket> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(Ticket(u128::from_ne_bytes(bytes)))
}

/// Rejects a client, and waits until it has closed the connection: if the daemon closed first, a
/// client that sends its request late would see a broken connection instead of the error.
pub(crate) async fn reject(mut stream: UnixStream, error: Reply) {
    send_rejection(&stream, error);
    let wait_for_close = async {
        stream.shutdown().await?;
        let mut ignored = [0; READ_BYTES];
        while stream.read(&mut ignored).await? > 0 {}
        io::Result::Ok(())
    };
    // The client may close early or never.
    let _either = timeout(REJECT_TIMEOUT, wait_for_close).await;
}

/// Sends the error for a rejected client without waiting.
pub(crate) fn send_rejection(stream: &UnixStream, error: Reply) {
    if let Ok(bytes) = encode(&Message::Reply(error)) {
        // Bypasses the runtime, which does not know yet that a new connection is writable. The
        // message always fits, unless the client is gone already.
        let _gone = send(stream, &bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
    }
}
