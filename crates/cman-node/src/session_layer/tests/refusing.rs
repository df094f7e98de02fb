//! Tests of which datagrams the session layer refuses, how it counts them, and which *notices* (log
//! messages) it writes about them.
//!
//! The cluster is called "alpha", and consists of nodes 1 to 4. `member(1, 10)` is node 1 in its
//! incarnation 10, which is one run of its daemon. Times are in milliseconds. A *hello* is the
//! frame with which a node announces itself, and its number is arbitrary here. The arguments of
//! `session_layer_with` are the node, the cluster's name, its key and a random seed.

use super::*;
use proptest::{collection::vec, prelude::*};

/// Offsets of fields in the header of a datagram.
const HEADER_VERSION_OFFSET: usize = 4;
const LANE_OFFSET: usize = 7;
const COUNTER_OFFSET: usize = HEADER_SIZE - 8;

/// The second copy of a datagram counts as a replay.
#[test]
fn repeated_datagram_is_refused() {
    let (mut n1, mut n2) = verified_pair();
    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    assert_eq!(open(&mut n2, at(1), address(1), &sent[0]).len(), 1);
    assert_eq!(open(&mut n2, at(2), address(1), &sent[0]), []);
    assert_eq!(n2.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

#[test]
fn own_datagrams_are_ignored() {
    let mut n1 = session_layer(member(1, 10));
    let sent = send(&mut n1, &[hello(1)]);
    assert_eq!(open(&mut n1, at(0), address(1), &sent[0]), []);
    assert_eq!(n1.rejected(), Rejected::default());
    assert_eq!(n1.poll_notice(), None);
    assert_eq!(n1.poll_transmit(), None, "a node does not challenge itself");
}

#[test]
fn first_datagram_of_an_incarnation_is_refused_when_repeated() {
    let (mut n1, mut n2) = unverified_pair();
    let sent = send(&mut n1, &[hello(1)]);
    open(&mut n2, at(0), address(1), &sent[0]);
    open(&mut n2, at(1), address(1), &sent[0]);
    assert_eq!(n2.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

/// A datagram for node 3 is recorded and sent to n2, which has not seen its counter.
#[test]
fn datagram_for_another_node_is_refused() {
    let (mut n1, mut n2) = verified_pair();
    let mut send_to = |node| {
        let to = Destination::Unicast(address(2));
        n1.seal(to, NodeId::new(node), Lane::Control, &[ordinary_frame(member(1, 10))])
            .remove(0)
            .bytes
    };
    let to_three = send_to(3);
    let to_two = send_to(2);

    assert_eq!(open(&mut n2, at(1), address(1), &to_three), []);
    assert_eq!(n2.rejected(), Rejected { replayed: 1, ..Rejected::default() });
    assert_eq!(open(&mut n2, at(1), address(1), &to_two).len(), 1);
}

/// The counter is the nonce, and the control and data ports (lanes) count separately (R-180,
///
#[test]
fn counters_grow_by_one_on_each_lane() {
    let mut n1 = session_layer(member(1, 10));
    let mut counter = |lane| {
        let sealed = n1.seal(Destination::Multicast, None, lane, &[hello(1)]);
        Header::parse(&sealed[0].bytes).unwrap().0.counter
    };
    // Three datagrams are sealed on the control lane, and then two on the data lane.
    assert_eq!([1, 2, 3].map(|_| counter(Lane::Control)), [1, 2, 3]);
    assert_eq!([1, 2].map(|_| counter(Lane::Data)), [1, 2]);
}

/// A refused datagram is only counted: it creates no session, and gets no reply.
#[test]
fn refusals_are_counted_by_cause() {
    let mut n2 = session_layer(member(2, 20));
    let mut reject = |bytes: &[u8]| {
        assert_eq!(open(&mut n2, at(0), address(1), bytes), []);
    };

    // Three datagrams are malformed: an empty one, one of another protocol, and a truncated one.
    reject(b"");
    reject(b"GET / HTTP/1.1");
    reject(&send(&mut session_layer(member(1, 10)), &[hello(1)])[0][..40]);
    // One is from a cluster with another name, and one from a cluster with another key.
    reject(&send(&mut session_layer_with(member(1, 10), "beta", "key", 1), &[hello(1)])[0]);
    reject(&send(&mut session_layer_with(member(1, 10), "alpha", "other", 1), &[hello(1)])[0]);

    let expected = Rejected { unauthenticated: 1, replayed: 0, malformed: 3, foreign_cluster: 1 };
    assert_eq!(n2.rejected(), expected);
    assert!(n2.nodes.values().all(|sessions| sessions.get(&member(1, 10)).is_none()));
    assert_eq!(n2.poll_transmit(), None);
}

/// The seal covers the header as well as the content.
#[test]
fn every_flipped_bit_is_refused() {
    let (mut n1, mut n2) = verified_pair();
    let sent = send(&mut n1, &[hello(7)]);
    for bit in 0..sent[0].len() * 8 {
        let mut bytes = sent[0].clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(open(&mut n2, at(1), address(1), &bytes), [], "bit {bit}");
    }
    assert_eq!(open(&mut n2, at(1), address(1), &sent[0]).len(), 1);
}

#[test]
fn notices_about_dropped_datagrams_are_ten_seconds_apart() {
    let mut n2 = session_layer(member(2, 20));
    open(&mut n2, at(0), address(9), b"x");
    let notice = n2.poll_notice().unwrap();
    assert!(notice.contains("1 from 10.0.0.9:5405: not of cman"), "{notice}");

    // A second cause appears right after the first notice, and has to wait.
    let other_cluster = send(&mut session_layer_with(member(1, 1), "beta", "key", 1), &[hello(1)]);
    for second in 1..9 {
        open(&mut n2, at(1000 * second), address(8), &other_cluster[0]);
        assert_eq!(n2.poll_notice(), None);
    }

    assert_eq!(n2.poll_timeout(), Some(at(10_000)));
    n2.handle_timeout(at(10_000));
    let notice = n2.poll_notice().unwrap();
    assert!(notice.contains("8 from 10.0.0.8:5405: of a cluster with another name"), "{notice}");

    n2.handle_timeout(at(60_000));
    assert_eq!(n2.poll_notice(), None, "nothing new");
}

/// The notice about an unreadable header names the header versions of both sides.
#[test]
fn another_release_is_refused_with_both_versions() {
    let (mut n1, mut n2) = verified_pair();
    let mut sent = send(&mut n1, &[hello(7)]);
    sent[0][HEADER_VERSION_OFFSET] = 1;
    open(&mut n2, at(1), address(1), &sent[0]);

    let notice = n2.poll_notice().unwrap();
    let expected = "from another release of cman, with version 1 of the datagrams; this node has \
                    version 2 (install the same release on all nodes)";
    assert!(notice.ends_with(expected), "{notice}");
}

/// Two such clusters can share a network for ever, which must not flood the log.
#[test]
fn a_cluster_with_the_same_name_and_another_key_is_reported_once_then_hourly() {
    let mut n2 = session_layer(member(2, 20));
    let mut other = session_layer_with(member(1, 10), "alpha", "other", 1);

    let mut notices = Vec::new();
    for second in 0..=3600 {
        open(&mut n2, at(1000 * second), address(9), &send(&mut other, &[hello(1)])[0]);
        notices.extend(n2.poll_notice().map(|notice| (second, notice)));
    }

    let [(0, first), (3600, second)] = &notices[..] else { panic!("{notices:?}") };
    assert!(first.contains("1 from 10.0.0.9:5405: not sealed with this cluster's key"), "{first}");
    assert!(second.contains("3600 from 10.0.0.9:5405"), "{second}");
}

/// The caller sends a rejection to each sender that `unknown_senders` returns.
#[test]
fn unconfigured_node_is_listed_for_rejection_every_ten_seconds() {
    let mut n2 = session_layer(member(2, 20));
    let mut sender = session_layer(member(9, 10));
    for ms in [0, 1, 9_999, 10_000] {
        let sent = send(&mut sender, &[hello(1)]);
        open(&mut n2, at(ms), address(9), &sent[0]);
    }

    // Only the datagrams at 0 and 10,000 ms have added an entry.
    let expected = UnknownSender {
        id: member(9, 10),
        address: address(9),
        kind: UnknownSenderKind::NotConfigured,
    };
    assert_eq!(n2.unknown_senders(), [expected, expected]);
    assert_eq!(n2.unknown_senders(), []);
}

/// A datagram with a wrong seal gets no rejection, because anyone can forge one.
#[test]
fn unconfigured_node_without_the_key_is_not_listed_for_rejection() {
    let mut n2 = session_layer(member(2, 20));
    let mut sender = session_layer(member(9, 10));
    let mut sent = send(&mut sender, &[hello(1)]);
    *sent[0].last_mut().unwrap() ^= 1;

    open(&mut n2, at(0), address(9), &sent[0]);
    assert_eq!(n2.unknown_senders(), []);
    assert_eq!(n2.rejected().unauthenticated, 1);
}

#[test]
fn repeated_datagrams_are_reported_from_a_hundred_on() {
    let (mut n1, mut n2) = verified_pair();
    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);

    // The first copy is accepted, so these are 99 replays.
    for _ in 0..100 {
        open(&mut n2, at(1), address(1), &sent[0]);
        assert_eq!(n2.poll_notice(), None);
    }
    open(&mut n2, at(1), address(1), &sent[0]);

    let notice = n2.poll_notice().unwrap();
    assert!(notice.contains("100 from 10.0.0.1:5405: seen before"), "{notice}");
}

#[test]
fn a_notice_names_each_cause() {
    let mut n2 = session_layer(member(2, 20));
    open(&mut n2, at(0), address(7), b"x");
    open(&mut n2, at(0), address(8), b"x");
    let other_cluster = send(&mut session_layer_with(member(1, 1), "beta", "key", 1), &[hello(1)]);
    open(&mut n2, at(0), address(9), &other_cluster[0]);

    let notice = n2.poll_notice().unwrap();
    assert!(notice.contains("2 from 10.0.0.8:5405 and others: not of cman"), "{notice}");
    assert!(notice.contains("; 1 from 10.0.0.9:5405: of a cluster with another name"), "{notice}");
}

/// A datagram of the control lane cannot be passed off as one of the data lane.
#[test]
fn a_datagram_of_the_other_lane_does_not_open() {
    let (mut n1, mut n2) = verified_pair();
    let mut sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    sent[0][LANE_OFFSET] ^= 1;
    assert_eq!(n2.open(at(1), FIRST_LINK, address(1), BY_UNICAST, &mut sent[0]), []);
    assert_eq!(n2.rejected().unauthenticated, 1);
}

/// Each datagram here has a correct checksum over its header, made with no key id and for the
/// control lane. The receiver derives its key from what the header claims, so the datagram is
/// refused if the header names another key or lane.
#[test]
fn a_header_that_claims_another_cipher_key_or_lane_is_refused() {
    let valid = Header {
        wire_version: 1,
        lane: 0,
        key: None,
        cluster: name_hash("alpha"),
        sender: member(1, 10),
        receiver: None,
        counter: 1,
    };

    let counters_after = |header: &Header| {
        let mut clear = Vec::new();
        header.write(&mut clear);
        let mut bytes = clear.clone();
        let seal = Plain::new("key").derive(None, &header.sender, lane_number(Lane::Control));
        seal.seal(header.counter, &clear, &[], &mut bytes);

        let mut n2 = session_layer(member(2, 20));
        assert_eq!(open(&mut n2, at(0), address(1), &bytes), []);
        n2.rejected()
    };

    let unauthenticated = Rejected { unauthenticated: 1, ..Rejected::default() };
    assert_eq!(counters_after(&valid), Rejected::default());
    assert_eq!(counters_after(&Header { key: Some(0), ..valid }), unauthenticated);
    assert_eq!(counters_after(&Header { lane: 1, ..valid }), unauthenticated);
}

#[test]
fn an_authentic_datagram_that_does_not_parse_is_malformed() {
    let (mut n1, mut n2) = verified_pair();
    // The seal is valid, but the frame (kind 22) claims a body of 9 bytes and has only one.
    let [outgoing, _] = &mut n1.outgoing;
    let forged = outgoing.seal_raw(&[22, 0, 9, 1]);
    assert_eq!(open(&mut n2, at(1), address(1), &forged), []);
    assert_eq!(n2.rejected(), Rejected { malformed: 1, ..Rejected::default() });
}

/// Source addresses can be forged, so at most 64 of them are remembered.
#[test]
fn memory_for_unknown_senders_is_limited() {
    let mut n2 = session_layer(member(2, 20));
    let mut unknown = session_layer(member(9, 10));
    for source in 0..5000_u16 {
        // Each datagram is a new one, because a repetition would be dropped as a replay.
        let sent = send(&mut unknown, &[hello(1)]);
        let [high, low] = source.to_be_bytes();
        let forged = SocketAddr::from(([10, 9, high, low], 5405));
        open(&mut n2, at(u32::from(source)), forged, &sent[0]);
    }
    assert_eq!(n2.unknown_senders().len(), 64);
}

#[test]
fn many_unknown_senders_are_reported_in_one_sentence() {
    let mut n2 = session_layer(member(2, 20));
    let mut unknown = session_layer(member(9, 10));

    // For 20 s, datagrams come from 50 addresses in turn.
    let mut notices = Vec::new();
    for ms in 0..20_000_u32 {
        let source = u8::try_from(ms % 50).unwrap_or(0);
        let forged = SocketAddr::from(([10, 9, 0, source], 5405));
        let sent = send(&mut unknown, &[hello(1)]);
        open(&mut n2, at(ms), forged, &sent[0]);
        notices.extend(n2.poll_unknown_sender_notice(at(ms)).map(|notice| (ms, notice)));
    }

    // The first of the 50 addresses is reported at once. The next notice, 10 s later, lists four
    // more and counts the other 45.
    let counts: Vec<_> =
        notices.iter().map(|(ms, notice)| (*ms, notice.named.len(), notice.others)).collect();
    assert_eq!(counts, [(0, 1, 0), (10_000, 4, 45)]);
    assert_eq!(n2.unknown_senders.next_notice_at(), None, "they are known now");
}

proptest! {
    /// Garbage yields no frames, and does not keep the genuine datagram from being accepted later.
    #[test]
    fn random_and_damaged_bytes_are_refused(
        noise in vec(vec(any::<u8>(), 0..200), 0..20),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
    ) {
        let (mut n1, mut n2) = verified_pair();
        let good = send(&mut n1, &[ordinary_frame(member(1, 10)), hello(3)]).remove(0);
        let mut bad = good.clone();
        for (at, value) in damage {
            let at = at.index(bad.len());
            bad[at] = value;
        }

        for bytes in noise {
            prop_assert!(open(&mut n2, at(1), address(1), &bytes).is_empty());
            let with_valid_header = [&good[..COUNTER_OFFSET], &bytes[..]].concat();
            prop_assert!(open(&mut n2, at(1), address(1), &with_valid_header).is_empty());
        }
        if bad != good {
            prop_assert!(open(&mut n2, at(1), address(1), &bad).is_empty());
        }

        prop_assert_eq!(open(&mut n2, at(1), address(1), &good).len(), 2);
    }
}
