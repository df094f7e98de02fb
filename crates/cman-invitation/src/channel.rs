//! The encrypted connection over which a new machine fetches its files from a member of the
//! cluster.
//!
//! Both sides know the [`Invitation`], a line of text that the operator has copied from the member
//! to the new machine. Its secret is the pre-shared key of a Noise handshake with the pattern
//! `NNpsk0`. So a peer without the secret learns nothing, and a recorded connection cannot be
//! decrypted later, even with the secret. The whole line is the prologue of the handshake, so the
//! handshake fails if any part of it was changed.
//!
//! On the stream, each message is preceded by its length, as two bytes in big-endian order.

use crate::line::Invitation;
use snow::{Builder, HandshakeState, TransportState};
use std::{
    fmt,
    io::{self, ErrorKind, Read, Write},
    time::Duration,
};
use zeroize::Zeroizing;

/// The name of the protocol, in the notation of Noise.
const PROTOCOL: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";
/// The time limit until the other side has proved that it has the secret.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for everything after that.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest message of the handshake, in bytes: a public key and an authentication tag.
const HANDSHAKE_BYTES_MAX: usize = 48;
/// The longest message, in bytes.
const MESSAGE_BYTES_MAX: usize = 65_535;
/// Longer content is split into parts of this size, which leaves room in a message for the
/// authentication tag.
const PART_BYTES_MAX: usize = 32 << 10;

/// The stream below a channel.
pub trait Connection: Read + Write {
    /// Sets a deadline, `time` from now, for all following reads and writes together.
    fn limit(&mut self, time: Duration);
}

/// A connection whose other side has the secret of the invitation.
pub struct Channel<C> {
    stream: C,
    noise: TransportState,
}

/// Hides the keys.
impl<C> fmt::Debug for Channel<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Channel(..)")
    }
}

impl<C: Connection> Channel<C> {
    /// Performs the handshake on the new machine. Fails if the member does not accept the
    /// invitation, or does not answer in time.
    pub fn to_member(mut stream: C, invitation: &Invitation) -> io::Result<Self> {
        stream.limit(HANDSHAKE_TIMEOUT);
        let mut noise = handshake(invitation, |builder| builder.build_initiator())?;
        write_handshake_message(&mut stream, &mut noise)?;
        read_handshake_message(&mut stream, &mut noise)?;

        // Our first message could have been a replay. An empty message under the new session key
        // proves to the member that it was not.
        let mut channel = Self::new(stream, noise)?;
        channel.write(&[])?;
        Ok(channel)
    }

    /// Performs the handshake on the member. Fails unless the other side proves in time that it has
    /// the invitation.
    pub fn to_machine(mut stream: C, invitation: &Invitation) -> io::Result<Self> {
        stream.limit(HANDSHAKE_TIMEOUT);
        let mut noise = handshake(invitation, |builder| builder.build_responder())?;
        read_handshake_message(&mut stream, &mut noise)?;
        write_handshake_message(&mut stream, &mut noise)?;

        // The long timeout applies only after the empty message that rules out a replay.
        let mut channel = Self::new(stream, noise)?;
        if !channel.read(HANDSHAKE_BYTES_MAX)?.is_empty() {
            return Err(ErrorKind::InvalidData.into());
        }
        channel.stream.limit(TRANSFER_TIMEOUT);
        Ok(channel)
    }

    fn new(stream: C, noise: HandshakeState) -> io::Result<Self> {
        let noise = noise.into_transport_mode().map_err(refused)?;
        Ok(Self { stream, noise })
    }

    /// Sends content of any length.
    pub fn send(&mut self, content: &[u8]) -> io::Result<()> {
        for part in content.chunks(PART_BYTES_MAX) {
            self.write(part)?;
        }
        // An empty part marks the end, so that the receiver notices if the content is cut short.
        self.write(&[])
    }

    /// Receives the content of one [`Self::send`]. Fails if it is longer than `bytes_max`.
    pub fn receive(&mut self, bytes_max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        self.stream.limit(TRANSFER_TIMEOUT);
        // The buffer must never grow, because reallocating would leave parts of a key in freed
        // memory.
        let mut content = Zeroizing::new(Vec::with_capacity(bytes_max));
        loop {
            let part = self.read(MESSAGE_BYTES_MAX)?;
            if part.is_empty() {
                return Ok(content);
            }
            if content.len() + part.len() > bytes_max {
                return Err(ErrorKind::InvalidData.into());
            }
            content.extend_from_slice(&part);
        }
    }

    fn write(&mut self, part: &[u8]) -> io::Result<()> {
        let mut message = vec![0; MESSAGE_BYTES_MAX];
        let length = self.noise.write_message(part, &mut message).map_err(refused)?;
        write_message(&mut self.stream, message.get(..length).unwrap_or_default())
    }

    fn read(&mut self, bytes_max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        let message = read_message(&mut self.stream, bytes_max)?;
        let mut part = Zeroizing::new(vec![0; message.len()]);
        let length = self.noise.read_message(&message, &mut part).map_err(refused)?;
        part.truncate(length);
        Ok(part)
    }
}

fn handshake(
    invitation: &Invitation,
    build: impl FnOnce(Builder<'_>) -> Result<HandshakeState, snow::Error>,
) -> io::Result<HandshakeState> {
    let line = Zeroizing::new(invitation.to_line());
    let protocol = PROTOCOL.parse().map_err(refused)?;
    let builder = Builder::new(protocol).prologue(line.as_bytes()).map_err(refused)?;
    build(builder.psk(0, &invitation.secret.0).map_err(refused)?).map_err(refused)
}

fn write_handshake_message(stream: &mut impl Write, noise: &mut HandshakeState) -> io::Result<()> {
    let mut message = [0; HANDSHAKE_BYTES_MAX];
    let length = noise.write_message(&[], &mut message).map_err(refused)?;
    write_message(stream, message.get(..length).unwrap_or_default())
}

fn read_handshake_message(stream: &mut impl Read, noise: &mut HandshakeState) -> io::Result<()> {
    let message = read_message(stream, HANDSHAKE_BYTES_MAX)?;
    noise.read_message(&message, &mut [0; HANDSHAKE_BYTES_MAX]).map(drop).map_err(refused)
}

fn refused(error: snow::Error) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, error)
}

fn write_message(stream: &mut impl Write, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat())
}

fn read_message(stream: &mut impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > bytes_max {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message)?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_hex(text: &str) -> Vec<u8> {
        let digits = |at| text.get(at..at + 2).unwrap();
        (0..text.len()).step_by(2).map(|at| u8::from_str_radix(digits(at), 16).unwrap()).collect()
    }

    /// One side of a handshake, whose ephemeral key consists of the byte `ephemeral`.
    fn side(
        ephemeral: u8,
        build: impl FnOnce(Builder<'_>) -> Result<HandshakeState, snow::Error>,
    ) -> HandshakeState {
        let builder = Builder::new(PROTOCOL.parse().unwrap());
        let builder = builder.prologue(b"prologue").unwrap().psk(0, &[3; 32]).unwrap();
        build(builder.fixed_ephemeral_key_for_testing_only(&[ephemeral; 32])).unwrap()
    }

    /// The expected messages come from an independent implementation, in another language and with
    /// another library.
    #[test]
    fn messages_are_those_of_the_specification() {
        let mut initiator = side(1, |builder| builder.build_initiator());
        let mut responder = side(2, |builder| builder.build_responder());
        let mut sent = [0; 100];
        let mut received = [0; 100];

        let length = initiator.write_message(&[], &mut sent).unwrap();
        let request = "a4e09292b651c278b9772c569f5fa9bb13d906b46ab68c9df9dc2b4409f8a209\
                       4bb47490fba6a2ec8727bfd6f875dbeb";
        assert_eq!(sent[..length], from_hex(request));
        responder.read_message(&sent[..length], &mut received).unwrap();

        let length = responder.write_message(&[], &mut sent).unwrap();
        let response = "ce8d3ad1ccb633ec7b70c17814a5c76ecd029685050d344745ba05870e587d59\
                        0cc0b302eb066b05b3932ab28ebabeeb";
        assert_eq!(sent[..length], from_hex(response));
        initiator.read_message(&sent[..length], &mut received).unwrap();

        // The handshake is complete, and each side sends one encrypted message.
        let mut initiator = initiator.into_transport_mode().unwrap();
        let mut responder = responder.into_transport_mode().unwrap();
        let length = initiator.write_message(b"from the initiator", &mut sent).unwrap();
        let sealed = "8c400661018ecc5796d772880a447997980bceee361647ed6ab7c3932ca0b82bf315";
        assert_eq!(sent[..length], from_hex(sealed));
        let length = responder.read_message(&sent[..length], &mut received).unwrap();
        assert_eq!(&received[..length], b"from the initiator");

        let length = responder.write_message(b"from the responder", &mut sent).unwrap();
        let sealed = "ddbc968ccf4e9054c6977d0ce3770f8bea81f3eae41367467051a91490aab561e222";
        assert_eq!(sent[..length], from_hex(sealed));

        // A message with a flipped bit is refused.
        sent[3] ^= 1;
        assert!(initiator.read_message(&sent[..length], &mut received).is_err());
    }
}
