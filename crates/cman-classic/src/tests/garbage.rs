//! Feeds the translator for the original `libcman` with invalid, oversized and random bytes, cut
//! into arbitrary pieces (CL-01, CL-02).

use super::*;
use crate::ProtocolError;
use proptest::{collection::vec, prelude::*};

/// Decodes the pieces as far as they are valid.
fn feed(socket: SocketKind, pieces: &[&[u8]]) -> (Vec<Output>, Option<ProtocolError>) {
    let mut client = Client::new(socket);
    let mut outputs = Vec::new();
    for piece in pieces {
        client.0.receive_from_client(piece);
        loop {
            match client.0.poll(true) {
                Ok(Some(Output::Request(request))) => {
                    outputs.push(Output::Request(request));
                    // This reply ends the wait for an earlier command; without one it is ignored.
                    client.0.receive_from_daemon(Message::Reply(Reply::Done));
                }
                Ok(Some(output)) => outputs.push(output),
                Ok(None) => break,
                Err(garbage) => return (outputs, Some(garbage)),
            }
        }
    }
    (outputs, None)
}

#[test]
fn an_invalid_header_is_a_protocol_error() {
    let short = [MAGIC, PROTOCOL_VERSION, 19, 5, 0].map(u32::to_ne_bytes).concat();
    assert_eq!(feed(SocketKind::Client, &[&short]), (vec![], Some(ProtocolError::Length(19))));

    let (outputs, garbage) = feed(SocketKind::Client, &[b"GET "]);
    assert!(outputs.is_empty() && matches!(garbage, Some(ProtocolError::Magic(_))), "{garbage:?}");
}

#[test]
fn another_version_is_refused() {
    let mut old = command(opcode::IS_QUORATE, &[]);
    // The protocol version begins at offset 4.
    old[4] = 1;
    assert_eq!(feed(SocketKind::Client, &[&old]).0, [answer(opcode::IS_QUORATE, -EINVAL, &[])]);
}

#[test]
fn long_message_is_skipped_and_the_next_one_handled() {
    let data = |len| command(opcode::DATA, &[ints(&[0, 11]), vec![7; len]].concat());
    let after = command(opcode::IS_ACTIVE, &[]);

    // A body may have 1500 bytes, of which the node and the port take 8.
    assert_eq!(feed(SocketKind::Client, &[&data(1492), &after]).0.len(), 2);

    // Longer data is dropped without a reply, which the library would mistake for incoming data.
    for len in [1493, 100_000] {
        let bytes = [data(len), after.clone()].concat();
        for piece in [bytes.len(), 1499, 21] {
            let pieces: Vec<_> = bytes.chunks(piece).collect();
            assert_eq!(
                feed(SocketKind::Client, &pieces),
                (vec![answer(opcode::IS_ACTIVE, 1, &[])], None)
            );
        }
    }

    // Other commands get an error.
    assert_eq!(
        feed(SocketKind::Client, &[&command(opcode::GET_NODES, &[0; 1501])]).0,
        [answer(opcode::GET_NODES, -EINVAL, &[])]
    );
}

fn socket() -> impl Strategy<Value = SocketKind> {
    prop_oneof![Just(SocketKind::Admin), Just(SocketKind::Client)]
}

/// A command number, valid or nearly valid.
fn number() -> impl Strategy<Value = u32> {
    let numbers = prop_oneof![0..0x10_u32, 0x90..0x93_u32, 0xa0..0xc6_u32, 0x100..0x104_u32];
    (numbers, any::<bool>()).prop_map(|(number, admin)| number | u32::from(admin) << 31)
}

proptest! {
    #[test]
    fn bytes_do_no_harm(socket in socket(), bytes in vec(any::<u8>(), 0..200)) {
        feed(socket, &[&bytes]);
    }

    #[test]
    fn commands_are_answered_however_they_are_cut(
        socket in socket(),
        commands in vec((number(), vec(any::<u8>(), 0..500)), 1..5),
        piece in 1..600_usize,
    ) {
        let bytes: Vec<_> =
            commands.iter().flat_map(|(number, body)| command(*number, body)).collect();
        let whole = feed(socket, &[&bytes]);
        let pieces: Vec<_> = bytes.chunks(piece).collect();
        prop_assert_eq!(&feed(socket, &pieces), &whole);
        prop_assert_eq!(whole.1, None);

        let one_way = [opcode::DATA, opcode::REPLY_TO_SHUTDOWN];
        let answered = commands.iter().filter(|(number, _)| !one_way.contains(number));
        let answers = whole.0.iter().filter(|output| matches!(output, Output::ToClient(_)));
        prop_assert_eq!(answers.count(), answered.count());
    }
}
