//! Fuzzes the code that reads the messages of *clients*: the programs on a node that connect to the
//! daemon's sockets.
//!
//! Most clients speak the daemon's own protocol. A *legacy* client contains the old `libcman` of
//! 2006 to 2009. A translator converts its commands into the daemon's protocol, and converts the
//! replies back.

use cman_classic::{LegacyTranslator, Output, SocketKind};
use cman_ipc::{Decoder, Message, encode};
use cman_types::NodeId;

/// A legacy message begins with five 32-bit words: the magic number, the protocol version, the
/// total length, the command and flags.
const LEGACY_HEADER_BYTES: usize = 20;
const LEGACY_MAGIC: u32 = 0x434d_414e;
const LEGACY_VERSION: u32 = 0x1000_0003;
/// The command that asks whether the node is active.
const IS_ACTIVE_COMMAND: [u8; 2] = [0xb, 0];

/// In the daemon's own protocol, a header has the size of the body, its kind, and this version.
const PROTOCOL_VERSION: u16 = 1;

/// Checks that each message in a client's byte stream is unchanged after it is encoded and decoded
/// again.
pub fn client(bytes: &[u8]) {
    let mut decoder = Decoder::new();
    decoder.feed(bytes);
    while let Ok(Some(message)) = decoder.next_message() {
        if matches!(message, Message::Unknown { .. }) {
            continue;
        }
        let Ok(written) = encode(&message) else { continue };
        let mut again = Decoder::new();
        again.feed(&written);
        assert_eq!(again.next_message().ok().flatten(), Some(message));
    }
}

/// Checks that a legacy client receives only well-formed messages, and no more answers than it can
/// have sent requests.
///
/// The input is a series of pieces. Each has a selector byte, a size byte, and that much content:
///
/// | selector | the content is |
/// |---|---|
/// | 0 | a command of the client. It gets a valid header, which the fuzzer would rarely guess. |
/// | 1 | raw bytes from the client |
/// | any other | the body of a message from the daemon |
pub fn legacy_client(mut bytes: &[u8]) {
    let Some(own_node) = NodeId::new(1) else { return };
    let socket = if bytes.len().is_multiple_of(2) { SocketKind::Admin } else { SocketKind::Client };
    let mut translator = LegacyTranslator::new(socket, own_node);
    let is_quorate = true;
    let mut request_bytes = 0;
    let mut answers = 0;

    while let [selector, size, rest @ ..] = bytes {
        let (content, rest) = rest.split_at(usize::from(*size).min(rest.len()));
        bytes = rest;
        if *selector == 0 {
            let command = legacy_command(content);
            translator.receive_from_client(&command);
            request_bytes += command.len();
        } else if *selector == 1 {
            translator.receive_from_client(content);
            request_bytes += content.len();
        } else if let Some(message) = daemon_message(*selector, *size, content) {
            translator.receive_from_daemon(message);
        }

        loop {
            match translator.poll(is_quorate) {
                Ok(Some(Output::ToClient(message))) => {
                    assert_legacy_header(&message);
                    answers += usize::from(is_answer(&message));
                }
                Ok(Some(_)) => {}
                Ok(None) => break,
                // The client has broken the protocol, and would be disconnected.
                Err(_) => return,
            }
        }
    }

    let requests_max = request_bytes / LEGACY_HEADER_BYTES;
    assert!(answers <= requests_max, "{answers} answers to {request_bytes} bytes");
}

/// Checks the magic number and the length in the header of a legacy message.
fn assert_legacy_header(message: &[u8]) {
    assert_eq!(message[..4], LEGACY_MAGIC.to_ne_bytes());
    assert_eq!(message[8..12], u32::try_from(message.len()).unwrap_or(0).to_ne_bytes());
}

/// Whether a legacy message answers a request. Notifications lack the reply bit. Data that another
/// node has sent to the client has that bit, but is not an answer either.
fn is_answer(message: &[u8]) -> bool {
    let command = &message[12..16];
    let has_reply_bit = command[3] & 0x40 != 0;
    let is_data = command[..2] == [0, 1];
    has_reply_bit && !is_data
}

/// Decodes `body` as a message of the daemon. The selector's highest bit chooses between a reply
/// (kinds from 0x8000) and an unsolicited message (kinds from 0x4000). Its other bits are added to
/// that kind.
fn daemon_message(selector: u8, size: u8, body: &[u8]) -> Option<Message> {
    let first_kind: u16 = if selector & 0x80 == 0 { 0x4000 } else { 0x8000 };
    let kind = first_kind + u16::from(selector & 0x7f);

    let mut decoder = Decoder::new();
    decoder.feed(&u32::from(size).to_le_bytes());
    decoder.feed(&[kind.to_le_bytes(), PROTOCOL_VERSION.to_le_bytes()].concat());
    decoder.feed(body);
    decoder.next_message().ok().flatten()
}

/// Encodes a command as the old library does. The first two bytes of `content` give the command's
/// number, and the rest is its body. Shorter content stands for [`IS_ACTIVE_COMMAND`].
fn legacy_command(content: &[u8]) -> Vec<u8> {
    let (number, body) = content.split_first_chunk().unwrap_or((&IS_ACTIVE_COMMAND, &[]));
    let number = u16::from_ne_bytes(*number);
    // The highest bit marks commands for administrators, so it moves from bit 15 to bit 31.
    let number = u32::from(number & 0x7fff) | u32::from(number >> 15) << 31;

    let length = u32::try_from(LEGACY_HEADER_BYTES + body.len()).unwrap_or(0);
    let flags = 0;
    let header = [LEGACY_MAGIC, LEGACY_VERSION, length, number, flags];
    let mut message = header.map(u32::to_ne_bytes).concat();
    message.extend_from_slice(body);
    message
}
