//! A minimal D-Bus client for the private socket of systemd. Unlike the system bus, that socket
//! exists on every machine, and throughout the shutdown.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::VecDeque,
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::net::UnixStream,
};
use zvariant::{
    NATIVE_ENDIAN, ObjectPath, Signature, Type, Value,
    serialized::{Context, Data},
};

const SOCKET: &str = "/run/systemd/private";
/// The limit in the D-Bus specification.
const MESSAGE_BYTES_MAX: usize = 1 << 27;
const BYTE_ORDER: u8 = if cfg!(target_endian = "little") { b'l' } else { b'B' };

const PROTOCOL_VERSION: u8 = 1;
const NO_FLAGS: u8 = 0;
/// The size of a header without its fields.
const FIXED_HEADER_BYTES: usize = 16;
/// The header is padded to a multiple of this size.
const BODY_ALIGNMENT: usize = 8;

/// The kinds of messages.
const CALL: u8 = 1;
const ERROR: u8 = 3;
const SIGNAL: u8 = 4;

/// The fields of a header.
const PATH: u8 = 1;
const INTERFACE: u8 = 2;
const MEMBER: u8 = 3;
const SIGNATURE: u8 = 8;

/// Byte order, kind, flags, version, size of the body, serial number, and fields.
type Header<Fields> = (u8, u8, u8, u8, u32, u32, Fields);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// systemd has answered with this error.
    #[error("{0}")]
    Refused(String),
    #[error("cannot reach systemd: {0}")]
    Connection(#[from] io::Error),
    #[error("cannot read a message of systemd: {0}")]
    Encoding(#[from] zvariant::Error),
}

#[derive(Debug)]
pub(super) struct Message {
    kind: u8,
    pub(super) path: String,
    pub(super) member: String,
    body: Vec<u8>,
}

impl Message {
    pub(super) fn body<T: DeserializeOwned + Type>(&self) -> Result<T, Error> {
        Ok(Data::new(&self.body[..], context()).deserialize()?.0)
    }
}

#[derive(Debug)]
pub(super) struct Bus {
    socket: BufReader<UnixStream>,
    serial: u32,
    /// The signals that arrived while a call was waiting for its reply.
    signals: VecDeque<Message>,
}

fn context() -> Context {
    Context::new_dbus(NATIVE_ENDIAN, 0)
}

impl Bus {
    pub(super) fn open() -> Result<Self, Error> {
        let mut socket = BufReader::new(UnixStream::connect(SOCKET)?);
        // All three lines of the authentication are sent at once. systemd may answer the first with
        // DATA, which is skipped, and then accepts the client with OK. No call is sent before that
        // OK, because some versions of systemd overlook a message that they read together with
        // BEGIN.
        socket.get_mut().write_all(b"\0AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n")?;
        let mut lines = socket.by_ref().lines();
        let reply = lines.find(|line| !line.as_ref().is_ok_and(|text| text.starts_with("DATA")));
        if !reply.transpose()?.is_some_and(|line| line.starts_with("OK")) {
            return Err(io::Error::from(io::ErrorKind::PermissionDenied).into());
        }
        Ok(Self { socket, serial: 0, signals: VecDeque::new() })
    }

    /// Becomes readable with a new signal, once [`Self::next_signal`] has returned `None`.
    pub(super) fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(self.socket.get_ref(), PollFlags::IN)
    }

    /// Calls a method. It waits without a limit, because a call that was given up could still
    /// take effect after a later one.
    pub(super) fn call<A: Serialize + Type>(
        &mut self,
        path: &str,
        interface: &str,
        method: &str,
        arguments: &A,
    ) -> Result<Message, Error> {
        let body = zvariant::to_bytes(context(), arguments)?;
        let size = u32::try_from(body.len()).map_err(io::Error::other)?;
        // The serial number 0 is not allowed.
        self.serial = self.serial.checked_add(1).unwrap_or(1);
        let fields = vec![
            (PATH, Field::Value(ObjectPath::try_from(path)?.into())),
            (INTERFACE, Field::Value(interface.into())),
            (MEMBER, Field::Value(method.into())),
            (SIGNATURE, Field::Arguments(A::SIGNATURE)),
        ];
        let header: Header<_> =
            (BYTE_ORDER, CALL, NO_FLAGS, PROTOCOL_VERSION, size, self.serial, fields);

        let mut bytes = zvariant::to_bytes(context(), &header)?.to_vec();
        bytes.resize(bytes.len().next_multiple_of(BODY_ALIGNMENT), 0);
        bytes.extend_from_slice(&body);
        self.socket.get_mut().write_all(&bytes)?;

        loop {
            let message = self.receive()?;
            match message.kind {
                SIGNAL => self.signals.push_back(message),
                ERROR => {
                    let text: String = message.body()?;
                    return Err(Error::Refused(text.trim_end_matches('.').to_owned()));
                }
                // Only one call is open at a time, so this is its reply.
                _ => return Ok(message),
            }
        }
    }

    /// Returns the next signal, if one has arrived.
    pub(super) fn next_signal(&mut self) -> Result<Option<Message>, Error> {
        if let Some(signal) = self.signals.pop_front() {
            return Ok(Some(signal));
        }
        let is_readable = !self.socket.buffer().is_empty()
            || poll(&mut [self.poll_fd()], Some(&Timespec::default())).is_ok_and(|ready| ready > 0);
        is_readable.then(|| self.receive()).transpose()
    }

    fn receive(&mut self) -> Result<Message, Error> {
        // The fixed part of the header gives the sizes of the rest.
        let mut bytes = vec![0; FIXED_HEADER_BYTES];
        self.socket.read_exact(&mut bytes)?;
        let (order, kind, _, _, body_size, _, fields_size): Header<u32> =
            Data::new(&bytes[..], context()).deserialize()?.0;
        let body_start =
            (FIXED_HEADER_BYTES + fields_size as usize).next_multiple_of(BODY_ALIGNMENT);
        let size = body_start + body_size as usize;
        if order != BYTE_ORDER || size > MESSAGE_BYTES_MAX {
            return Err(io::Error::from(io::ErrorKind::InvalidData).into());
        }

        bytes.resize(size, 0);
        self.socket.read_exact(&mut bytes[FIXED_HEADER_BYTES..])?;
        let body = bytes.split_off(body_start);
        let mut message = Message { kind, path: String::new(), member: String::new(), body };

        if kind == SIGNAL {
            let data = Data::new(bytes, context());
            let (.., fields): Header<Vec<(u8, Value<'_>)>> = data.deserialize()?.0;
            for field in fields {
                match field {
                    (PATH, Value::ObjectPath(path)) => message.path = path.to_string(),
                    (MEMBER, Value::Str(member)) => message.member = member.to_string(),
                    _ => {}
                }
            }
        }
        Ok(message)
    }
}

/// The value of a field of the header.
enum Field<'a> {
    Value(Value<'a>),
    /// The signature of a call's arguments. As a `Value`, it would be enclosed in parentheses, and
    /// so describe one structure instead of several arguments.
    Arguments(&'a Signature),
}

impl Type for Field<'_> {
    const SIGNATURE: &'static Signature = &Signature::Variant;
}

impl Serialize for Field<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize, Type)]
        #[zvariant(signature = "g")]
        struct BareSignature(String);

        match self {
            Self::Value(value) => value.serialize(serializer),
            Self::Arguments(signature) => zvariant::as_value::serialize(
                &BareSignature(signature.to_string_no_parens()),
                serializer,
            ),
        }
    }
}
