//! Tests of refused datagrams, their counters and the notices about them.

use super::*;
use proptest::{collection::vec, prelude::*};

///
#[test]
fn repeated_datagram_is_refused() {
    let (mut a, mut b) = verified_pair();
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    assert_eq!(open(&mut b, at(1), address(1), &sent[0]).len(), 1);
    assert_eq!(open(&mut b, at(2), address(1), &sent[0]), []);
    assert_eq!(b.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

#[test]
fn own_datagrams_are_ignored() {
    let mut a = session_layer(member(1, 10));
    let sent = send(&mut a, &[hello(1)]);
    assert_eq!(open(&mut a, at(0), address(1), &sent[0]), []);
    assert_eq!(a.rejected(), Rejected::default());
    assert_eq!(a.poll_notice(), None);
    assert_eq!(a.poll_transmit(), None, "a node does not challenge itself");
}

#[test]
fn first_datagram_of_an_incarnation_is_refused_when_repeated() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let sent = send(&mut a, &[hello(1)]);
    open(&mut b, at(0), address(1), &sent[0]);
    open(&mut b, at(1), address(1), &sent[0]);
    assert_eq!(b.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

///
#[test]
fn datagram_for_another_node_is_refused() {
    let (mut a, mut b) = verified_pair();
    let mut send_to = |node| {
        let to = Destination::Unicast(address(2));
        a.seal(to, NodeId::new(node), Lane::Control, &[relay_request(member(1, 10))])
            .remove(0)
            .bytes
    };
    // A datagram for node 3 was recorded, and is sent again to node 2.
    let (to_three, to_two) = (send_to(3), send_to(2));
    assert_eq!(open(&mut b, at(1), address(1), &to_three), []);
    assert_eq!(b.rejected(), Rejected { replayed: 1, ..Rejected::default() });
    assert_eq!(open(&mut b, at(1), address(1), &to_two).len(), 1);
}

///
#[test]
fn counters_grow_by_one_on_each_lane() {
    let mut a = session_layer(member(1, 10));
    let mut counter = |lane| {
        let sealed = a.seal(Destination::Multicast, None, lane, &[hello(1)]);
        Header::parse(&sealed[0].bytes).unwrap().0.counter
    };
    assert_eq!([1, 2, 3].map(|_| counter(Lane::Control)), [1, 2, 3]);
    assert_eq!([1, 2].map(|_| counter(Lane::Data)), [1, 2]);
}

///
#[test]
fn refusals_are_counted_by_cause() {
    let mut b = session_layer(member(2, 20));
    let mut reject = |bytes: &[u8]| {
        assert_eq!(open(&mut b, at(0), address(1), bytes), []);
    };
    reject(b"");
    reject(b"GET / HTTP/1.1");
    reject(&send(&mut session_layer(member(1, 10)), &[hello(1)])[0][..40]);
    reject(&send(&mut session_layer_with(member(1, 10), "beta", "key", 1), &[hello(1)])[0]);
    reject(&send(&mut session_layer_with(member(1, 10), "alpha", "other", 1), &[hello(1)])[0]);
    let expected = Rejected { unauthenticated: 1, replayed: 0, malformed: 3, foreign_cluster: 1 };
    assert_eq!(b.rejected(), expected);
    assert!(b.nodes.values().all(|slot| slot.get(&member(1, 10)).is_none()));
    assert_eq!(b.poll_transmit(), None);
}

///
#[test]
fn every_flipped_bit_is_refused() {
    let (mut a, mut b) = verified_pair();
    let sent = send(&mut a, &[hello(7)]);
    for bit in 0..sent[0].len() * 8 {
        let mut bytes = sent[0].clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(open(&mut b, at(1), address(1), &bytes), [], "bit {bit}");
    }
    assert_eq!(open(&mut b, at(1), address(1), &sent[0]).len(), 1);
}

#[test]
fn notices_about_dropped_datagrams_are_ten_seconds_apart() {
    let mut b = session_layer(member(2, 20));
    open(&mut b, at(0), address(9), b"x");
    let notice = b.poll_notice().unwrap();
    assert!(notice.contains("1 from 10.0.0.9:5405: not of cman"), "{notice}");
    let other_cluster = send(&mut session_layer_with(member(1, 1), "beta", "key", 1), &[hello(1)]);
    for second in 1..9 {
        open(&mut b, at(1000 * second), address(8), &other_cluster[0]);
        assert_eq!(b.poll_notice(), None);
    }
    assert_eq!(b.poll_timeout(), Some(at(10_000)));
    b.handle_timeout(at(10_000));
    let notice = b.poll_notice().unwrap();
    assert!(notice.contains("8 from 10.0.0.8:5405: of a cluster with another name"), "{notice}");
    b.handle_timeout(at(60_000));
    assert_eq!(b.poll_notice(), None, "nothing new");
}

///
#[test]
fn another_release_is_refused_with_both_versions() {
    let (mut a, mut b) = verified_pair();
    let mut sent = send(&mut a, &[hello(7)]);
    sent[0][4] = 1;
    open(&mut b, at(1), address(1), &sent[0]);
    let notice = b.poll_notice().unwrap();
    let expected = "from another release of cman, with version 1 of the datagrams; this node has \
                    version 2 (install the same release on all nodes)";
    assert!(notice.ends_with(expected), "{notice}");
}

/// Both clusters can run for ever in this way.
#[test]
fn a_cluster_with_the_same_name_and_another_key_is_reported_once_then_hourly() {
    let mut b = session_layer(member(2, 20));
    let mut other = session_layer_with(member(1, 10), "alpha", "other", 1);
    let mut notices = Vec::new();
    for second in 0..=3600 {
        open(&mut b, at(1000 * second), address(9), &send(&mut other, &[hello(1)])[0]);
        notices.extend(b.poll_notice().map(|notice| (second, notice)));
    }
    let [(0, first), (3600, second)] = &notices[..] else { panic!("{notices:?}") };
    assert!(first.contains("1 from 10.0.0.9:5405: not sealed with this cluster's key"), "{first}");
    assert!(second.contains("3600 from 10.0.0.9:5405"), "{second}");
}

///
#[test]
fn unconfigured_node_is_returned_every_ten_seconds() {
    let mut b = session_layer(member(2, 20));
    let mut sender = session_layer(member(9, 10));
    for ms in [0, 1, 9_999, 10_000] {
        let sent = send(&mut sender, &[hello(1)]);
        open(&mut b, at(ms), address(9), &sent[0]);
    }
    let expected = UnknownSender {
        id: member(9, 10),
        address: address(9),
        kind: UnknownSenderKind::NotConfigured,
    };
    assert_eq!(b.unknown_senders(), [expected, expected]);
    assert_eq!(b.unknown_senders(), []);
}

///
#[test]
fn unconfigured_node_without_the_key_is_not_returned() {
    let mut b = session_layer(member(2, 20));
    let mut sender = session_layer(member(9, 10));
    let mut sent = send(&mut sender, &[hello(1)]);
    *sent[0].last_mut().unwrap() ^= 1;
    open(&mut b, at(0), address(9), &sent[0]);
    assert_eq!(b.unknown_senders(), []);
    assert_eq!(b.rejected().unauthenticated, 1);
}

#[test]
fn repeated_datagrams_are_reported_from_a_hundred_on() {
    let (mut a, mut b) = verified_pair();
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    for _ in 0..100 {
        open(&mut b, at(1), address(1), &sent[0]);
        assert_eq!(b.poll_notice(), None);
    }
    open(&mut b, at(1), address(1), &sent[0]);
    let notice = b.poll_notice().unwrap();
    assert!(notice.contains("100 from 10.0.0.1:5405: seen before"), "{notice}");
}

#[test]
fn a_notice_names_each_cause() {
    let mut b = session_layer(member(2, 20));
    open(&mut b, at(0), address(7), b"x");
    open(&mut b, at(0), address(8), b"x");
    open(
        &mut b,
        at(0),
        address(9),
        &send(&mut session_layer_with(member(1, 1), "beta", "key", 1), &[hello(1)])[0],
    );
    let notice = b.poll_notice().unwrap();
    assert!(notice.contains("2 from 10.0.0.8:5405 and others: not of cman"), "{notice}");
    assert!(notice.contains("; 1 from 10.0.0.9:5405: of a cluster with another name"), "{notice}");
}

///
#[test]
fn a_datagram_of_the_other_lane_does_not_open() {
    let (mut a, mut b) = verified_pair();
    let mut sent = send(&mut a, &[relay_request(member(1, 10))]);
    sent[0][7] ^= 1;
    assert_eq!(b.open(at(1), 0, address(1), false, &mut sent[0]), []);
    assert_eq!(b.rejected().unauthenticated, 1);
}

/// Even with the right key, the header must match this session layer.
#[test]
fn a_header_that_claims_another_cipher_key_or_lane_is_refused() {
    let expected = Header {
        wire_version: 1,
        lane: 0,
        key: None,
        cluster: name_hash("alpha"),
        sender: member(1, 10),
        receiver: None,
        counter: 1,
    };
    let refused = |header: &Header| {
        let mut clear = Vec::new();
        header.write(&mut clear);
        let mut bytes = clear.clone();
        Plain::new("key").derive(None, &header.sender, 0).seal(
            header.counter,
            &clear,
            &[],
            &mut bytes,
        );
        let mut b = session_layer(member(2, 20));
        assert_eq!(open(&mut b, at(0), address(1), &bytes), []);
        b.rejected()
    };
    let unauthenticated = Rejected { unauthenticated: 1, ..Rejected::default() };
    assert_eq!(refused(&expected), Rejected::default());
    assert_eq!(refused(&Header { key: Some(0), ..expected }), unauthenticated);
    assert_eq!(refused(&Header { lane: 1, ..expected }), unauthenticated);
}

#[test]
fn an_authentic_datagram_that_does_not_parse_is_malformed() {
    let (mut a, mut b) = verified_pair();
    // A frame that claims more bytes than follow, sealed as it should be.
    let [outgoing, _] = &mut a.outgoing;
    let forged = outgoing.seal_raw(&[22, 0, 9, 1]);
    assert_eq!(open(&mut b, at(1), address(1), &forged), []);
    assert_eq!(b.rejected(), Rejected { malformed: 1, ..Rejected::default() });
}

///
#[test]
fn memory_for_unknown_senders_is_limited() {
    let mut b = session_layer(member(2, 20));
    let sent = send(&mut session_layer(member(9, 10)), &[hello(1)]);
    for source in 0..5000_u16 {
        let [high, low] = source.to_be_bytes();
        let forged = SocketAddr::from(([10, 9, high, low], 5405));
        open(&mut b, at(u32::from(source)), forged, &sent[0]);
    }
    assert!(b.unknown_senders().len() <= 64);
}

#[test]
fn many_unknown_senders_are_reported_in_one_sentence() {
    let mut b = session_layer(member(2, 20));
    let mut unknown = session_layer(member(9, 10));
    let mut notices = Vec::new();
    for ms in 0..20_000_u32 {
        let source = u8::try_from(ms % 50).unwrap_or(0);
        let forged = SocketAddr::from(([10, 9, 0, source], 5405));
        let sent = send(&mut unknown, &[hello(1)]);
        open(&mut b, at(ms), forged, &sent[0]);
        notices.extend(b.poll_unknown_sender_notice(at(ms)).map(|notice| (ms, notice)));
    }
    let counts =
        |(ms, notice): &(u32, UnknownSenderNotice)| (*ms, notice.named.len(), notice.others);
    // The first sender is reported at once, the others together after the interval.
    let counts: Vec<_> = notices.iter().map(counts).collect();
    assert_eq!(counts, [(0, 1, 0), (10_000, 4, 45)]);
    assert_eq!(b.unknown_senders.due(), None, "they are known now");
}

proptest! {
    /// Only frames of a verified incarnation pass.
    #[test]
    fn random_and_damaged_bytes_are_refused(
        noise in vec(vec(any::<u8>(), 0..200), 0..20),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
    ) {
        let (mut a, mut b) = verified_pair();
        let good = send(&mut a, &[relay_request(member(1, 10)), hello(3)]).remove(0);
        let mut bad = good.clone();
        for (at, value) in damage {
            let at = at.index(bad.len());
            bad[at] = value;
        }
        for bytes in noise {
            prop_assert!(open(&mut b, at(1), address(1), &bytes).is_empty());
            let headed = [&good[..HEADER_SIZE - 8], &bytes[..]].concat();
            prop_assert!(open(&mut b, at(1), address(1), &headed).is_empty());
        }
        if bad != good {
            prop_assert!(open(&mut b, at(1), address(1), &bad).is_empty());
        }
        prop_assert_eq!(open(&mut b, at(1), address(1), &good).len(), 2);
    }
}
