//! Builds *seeds*: valid inputs from which the fuzzer starts its mutations. Each target documents
//! the format of its input. The targets that are missing here have their seeds in their own
//! modules.

use crate::network::authentic;
use cman_invitation::{Invitation, Secret};
use cman_types::{Incarnation, MemberId, NodeId, Salt};
use data_encoding::HEXLOWER_PERMISSIVE;

/// The frames whose encoding the tests of `cman-wire` pin. A line has a name and the bytes in
/// hexadecimal.
const GOLDEN: &str = include_str!("../../../crates/cman-wire/src/tests/golden.txt");
/// The numbers of some commands of the old C library.
const LEGACY_COMMANDS: [u16; 14] =
    [1, 2, 5, 7, 0xb, 0xe, 0x90, 0x92, 0xa0, 0xbe, 0x100, 0x101, 0x80b5, 0x80bb];

/// Returns the id of one run of a node's daemon, or `None` for node 0.
pub(crate) fn member(node: u32, incarnation: u64) -> Option<MemberId> {
    let node = NodeId::new(node)?;
    Some(MemberId { node, incarnation: Incarnation(incarnation), salt: Salt([7; 16]) })
}

pub(crate) fn frames() -> Vec<Vec<u8>> {
    let hex = GOLDEN.lines().filter_map(|line| line.split_once(' '));
    hex.filter_map(|(_, hex)| HEXLOWER_PERMISSIVE.decode(hex.trim().as_bytes()).ok()).collect()
}

/// Returns one datagram without content.
pub(crate) fn headers() -> Vec<Vec<u8>> {
    let lane = 0;
    let counter = 1;
    member(2, 1).into_iter().map(|sender| authentic(sender, lane, counter, b"")).collect()
}

/// Returns one input for each frame, in which another node sends that frame twice.
pub(crate) fn datagrams() -> Vec<Vec<u8>> {
    // This selects incarnation 1 of node 2, the control lane, and a new counter.
    const SELECTOR: u8 = 0b10_1001;
    const WAIT: u8 = 1;
    let datagram = |frame: Vec<u8>| {
        let size = u8::try_from(frame.len()).unwrap_or(u8::MAX);
        [&[SELECTOR, WAIT, size], &frame[..]].concat().repeat(2)
    };
    frames().into_iter().map(datagram).collect()
}

/// Returns one input for each command of the old library, followed by two messages of the daemon.
pub(crate) fn legacy_commands() -> Vec<Vec<u8>> {
    const FROM_CLIENT: u8 = 0;
    const COMMAND_BYTES: u8 = 100;
    // Each of these is a selector, a size, and the content.
    const REPLY_DONE: &[u8] = &[0x82, 0];
    const NOTICE_QUORATE: &[u8] = &[0x20, 1, 1];

    let command = |number: u16| {
        let mut body = number.to_ne_bytes().to_vec();
        body.resize(COMMAND_BYTES.into(), 1);
        [&[FROM_CLIENT, COMMAND_BYTES][..], &body, REPLY_DONE, NOTICE_QUORATE].concat()
    };
    LEGACY_COMMANDS.map(command).to_vec()
}

/// Returns a message with a short, arbitrary body for many kinds of requests and events.
pub(crate) fn client_messages() -> Vec<Vec<u8>> {
    const VERSION: u16 = 1;
    const BODY: [u8; 8] = [1, 1, 2, 0, 0, 0, 0, 0];
    const BODY_BYTES: u32 = 8;

    let message = |kind: u16| {
        [&BODY_BYTES.to_le_bytes()[..], &kind.to_le_bytes(), &VERSION.to_le_bytes(), &BODY].concat()
    };
    let request_kinds = 0..=0x60;
    let event_kinds = 0x4000..=0x4020;
    request_kinds.chain(event_kinds).map(message).collect()
}

pub(crate) fn configurations() -> Vec<Vec<u8>> {
    let nodes = [(1, "n1"), (2, "n2")];
    vec![cman_config::template("alpha", &nodes, Some(1000)).into_bytes()]
}

pub(crate) fn invitation() -> Option<Invitation> {
    Some(Invitation {
        address: "10.0.0.1:5406".parse().ok()?,
        cluster: "alpha".to_owned(),
        node: "n4".to_owned(),
        expires: 1_795_359_845,
        secret: Secret([7; 32]),
    })
}

/// Returns the line of an invitation, and a first message of the handshake that has the right
/// length but arbitrary content.
pub(crate) fn invitations() -> Vec<Vec<u8>> {
    const GREETING_BYTES: u16 = 48;
    let line = invitation().map(|invitation| invitation.to_line().into_bytes());
    let greeting = [&GREETING_BYTES.to_be_bytes()[..], &[9; GREETING_BYTES as usize]].concat();
    line.into_iter().chain([greeting]).collect()
}
