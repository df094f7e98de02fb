//! Tests of how the session layer verifies that a sender is running, and is not a recording.
//!
//! An *incarnation* is one run of a node's daemon, and `member(1, 10)` is incarnation 10 of node 1.
//! A receiver challenges each new incarnation, and drops its frames until it has answered. Only the
//! newest *hello* frame is kept, and passed on after the answer.
//!
//! In these tests, n1 is `member(1, 10)` and n2 is `member(2, 20)`, unless a test says otherwise.
//! The number in `hello(3)` only tells hellos apart. Times are in milliseconds. The *token
//! timeout*, from which the other timeouts are derived, is 2 s.

use super::*;
use cman_wire::frame::{Reject, RejectReason};

/// Of the frames that arrive before the answer, only the hello is kept.
#[test]
fn hello_is_passed_on_when_its_sender_has_answered() {
    let (mut n1, mut n2) = unverified_pair();
    let sent = send(&mut n1, &[hello(3), ordinary_frame(member(1, 10))]);
    assert_eq!(open(&mut n2, at(0), address(1), &sent[0]), []);
    assert!(!n2.is_verified(&member(1, 10)));

    let at_n2 = exchange(at(0), &mut n1, &mut n2).received_by_b;
    assert_eq!(frames(&at_n2), [&hello(3)], "the hello only");
    assert_eq!(at_n2[0].from, member(1, 10));
    assert_eq!(at_n2[0].address, address(1));
    assert!(n2.is_verified(&member(1, 10)));
    assert_eq!(n2.address_of(&member(1, 10)), Some(address(1)));
    assert!(n1.is_verified(&member(2, 20)), "the answer went together with a challenge");
    assert_eq!(n2.rejected(), Rejected::default());
}

/// Only nodes 1 to 4 are configured, but the hello of another node may show that this
/// configuration is outdated.
#[test]
fn first_hello_of_an_unconfigured_node_is_passed_on() {
    let mut n9 = session_layer(member(9, 10));
    let mut n2 = session_layer(member(2, 20));
    open(&mut n2, at(0), address(9), &send(&mut n9, &[hello(3)])[0]);

    let challenge = n2.poll_transmit().unwrap();
    open(&mut n9, at(0), address(2), &challenge.bytes);
    let answer = n9.poll_transmit().unwrap();
    assert_eq!(frames(&open(&mut n2, at(0), address(9), &answer.bytes)), [&hello(3)]);
}

#[test]
fn newest_hello_is_kept() {
    let (mut n1, mut n2) = unverified_pair();
    let first = send(&mut n1, &[hello(1)]);
    let second = send(&mut n1, &[hello(2)]);

    // The network reorders the two hellos.
    open(&mut n2, at(0), address(1), &second[0]);
    open(&mut n2, at(1), address(1), &first[0]);

    let at_n2 = exchange(at(2), &mut n1, &mut n2).received_by_b;
    assert_eq!(frames(&at_n2), [&hello(2)]);
}

#[test]
fn frames_of_a_verified_incarnation_pass_at_once() {
    let (mut n1, mut n2) = verified_pair();
    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    let received = n2.open(at(5), FIRST_LINK, address(1), BY_MULTICAST, &mut sent[0].clone());
    assert_eq!(frames(&received), [&ordinary_frame(n1.me)]);
    assert!(received[0].multicast);
}

/// A recorded answer is useless, because each session has its own nonce.
#[test]
fn replayed_incarnation_is_never_verified() {
    let (mut n1, mut n2) = unverified_pair();
    // An eavesdropper records all datagrams to and from n1, including its answer to a challenge.
    let mut recorded = send(&mut n1, &[hello(1)]);
    open(&mut n2, at(0), address(1), &recorded[0]);
    recorded.extend(exchange(at(0), &mut n1, &mut n2).datagrams);
    recorded.extend(send(&mut n1, &[ordinary_frame(member(1, 10)), hello(2)]));
    assert!(n2.is_verified(&n1.me));

    // The recording is replayed to a restarted node 2, and to n2 after it has forgotten n1.
    let fresh_seed = 99;
    let mut fresh = session_layer_with(member(2, 21), "alpha", "key", fresh_seed);
    n2.forget(&n1.me);
    for session_layer in [&mut fresh, &mut n2] {
        for round in 1..=3 {
            for bytes in &recorded {
                assert_eq!(open(session_layer, at(1000 * round), address(1), bytes), []);
            }
        }
        assert!(!session_layer.is_verified(&n1.me));
    }
}

/// Until it answers, the twin could be a recording of an earlier run of n1.
#[test]
fn second_node_with_the_same_id_is_reported_after_its_answer() {
    let mut n1 = session_layer(member(1, 10));
    let mut twin = session_layer(member(1, 11));

    let sent = send(&mut twin, &[hello(1)]);
    assert_eq!(open(&mut n1, at(0), address(7), &sent[0]), []);
    assert_eq!(n1.unknown_senders(), []);

    let challenge = n1.poll_transmit().unwrap();
    open(&mut twin, at(1), address(1), &challenge.bytes);
    let answer = twin.poll_transmit().unwrap();
    assert_eq!(open(&mut n1, at(2), address(7), &answer.bytes), []);

    let named = n1.unknown_senders();
    assert_eq!(named[0].kind, UnknownSenderKind::SameNodeId);
    assert_eq!(named[0].address, address(7));
}

/// A rejection that names the running incarnation of n2 cannot be an old recording, whereas one
/// that names an earlier incarnation can.
#[test]
fn rejection_of_this_incarnation_needs_no_challenge() {
    let (mut n1, mut n2) = unverified_pair();
    let reject = |target| {
        Frame::Reject(Reject {
            target,
            reason: RejectReason::NotConfigured,
            ours: 0,
            theirs: 0,
            other_address: None,
            retry_after: MS,
            quorate: true,
        })
    };

    let sent = send(&mut n1, &[reject(member(2, 20)), reject(member(2, 19))]);
    let received = open(&mut n2, at(0), address(1), &sent[0]);
    assert_eq!(frames(&received), [&reject(member(2, 20))]);
    assert!(!n2.is_verified(&member(1, 10)));
}

/// A node that is listed in the view of a verified node needs no challenge.
#[test]
fn incarnation_named_by_a_member_is_verified() {
    let (mut n1, mut n2) = unverified_pair();
    n2.mark_verified(at(0), &Member { id: n1.me, address: address(1) });
    assert_eq!(n2.address_of(&n1.me), Some(address(1)));

    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    assert_eq!(open(&mut n2, at(0), address(1), &sent[0]).len(), 1);
    assert_eq!(n2.poll_transmit(), None);
}

/// The first challenge is followed by three retries.
#[test]
fn silent_incarnation_is_challenged_four_times() {
    let (mut n1, mut n2) = unverified_pair();
    let sent = send(&mut n1, &[hello(1)]);
    open(&mut n2, at(0), address(1), &sent[0]);

    let mut challenges = 0;
    for ms in 0..3000 {
        n2.handle_timeout(at(ms));
        challenges += core::iter::from_fn(|| n2.poll_transmit()).count();
    }
    assert_eq!(challenges, 4);
    assert_eq!(n2.poll_timeout(), None);
}

/// The proposal is too long for one datagram and travels in parts, while each heartbeat nearly
/// fills a datagram. All frames arrive in order.
#[test]
fn long_frames_and_full_datagrams_pass() {
    use cman_wire::frame::{Echo, Heartbeat, Propose};
    let (mut n1, mut n2) = verified_pair();
    let members =
        (1..=1000).map(|id| Member { id: member(id, 1), address: address(id % 200) }).collect();
    let propose = Frame::Propose(Propose {
        ballot: view(n1.me),
        config: Default::default(),
        quorate: false,
        members,
        departing: NodeSet::new(),
        removing: NodeSet::new(),
        stopped: Vec::new(),
        vote_change: None,
        configuration: None,
        changes: Vec::new(),
    });
    let heartbeat = Frame::Heartbeat(Heartbeat {
        view: view(n1.me),
        number: 1,
        acting: false,
        urgent: false,
        lease_left: MS,
        vote_change_complete: true,
        late: NodeSet::new(),
        relayed: NodeSet::new(),
        echoes_from: 0,
        echoes: vec![Echo { age: 1, repeat: 0, members: 1 }; 300],
    });

    let sent =
        [ordinary_frame(n1.me), heartbeat.clone(), propose, heartbeat, ordinary_frame(n1.me)];
    let datagrams = send(&mut n1, &sent);
    let mut received = Vec::new();
    for bytes in &datagrams {
        assert!(bytes.len() <= cman_types::limits::DATAGRAM_MAX);
        received.extend(open(&mut n2, at(1), address(1), bytes));
    }
    assert_eq!(frames(&received), sent.iter().collect::<Vec<_>>());
}

/// Returns one recorded datagram from each of the incarnations 1 to `count` of node 1.
fn former_incarnations(count: u64) -> Vec<Vec<u8>> {
    (1..=count)
        .map(|incarnation| send(&mut session_layer(member(1, incarnation)), &[hello(1)]).remove(0))
        .collect()
}

/// There is room for four sessions per node, and the highest incarnation keeps its place.
#[test]
fn many_replayed_incarnations_do_not_displace_the_running_one() {
    let mut n2 = session_layer(member(2, 20));
    let mut n1 = session_layer(member(1, 100));
    let recorded = former_incarnations(20);
    let sent = send(&mut n1, &[hello(5)]);

    // The hello of the running incarnation arrives in the middle of 20 replays.
    for bytes in &recorded[..10] {
        open(&mut n2, at(0), address(1), bytes);
    }
    open(&mut n2, at(1), address(1), &sent[0]);
    for bytes in &recorded[10..] {
        open(&mut n2, at(1), address(1), bytes);
    }

    let at_n2 = exchange(at(2), &mut n1, &mut n2).received_by_b;
    assert_eq!(frames(&at_n2), [&hello(5)]);
}

/// Node 1 has lost its state and had its clock set back, so it runs with a lower incarnation number
/// than the four recordings that fill its sessions.
#[test]
fn replayed_later_incarnation_delays_an_earlier_one_briefly() {
    let mut n2 = session_layer(member(2, 20));
    let mut n1 = session_layer(member(1, 1));
    for incarnation in 50..54 {
        let recorded = send(&mut session_layer(member(1, incarnation)), &[hello(1)]);
        open(&mut n2, at(0), address(1), &recorded[0]);
    }

    // The replayed sessions are protected for one second.
    let sent = send(&mut n1, &[hello(5)]);
    open(&mut n2, at(999), address(1), &sent[0]);
    exchange(at(999), &mut n1, &mut n2);
    assert!(!n2.is_verified(&member(1, 1)));

    let sent = send(&mut n1, &[hello(5)]);
    open(&mut n2, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut n1, &mut n2);
    assert!(n2.is_verified(&member(1, 1)));
}

/// However many incarnations are replayed, the verified one keeps its session.
#[test]
fn unverified_incarnations_are_dropped_before_verified_ones() {
    let (_, mut n2) = verified_pair();
    for (bytes, ms) in former_incarnations(30).iter().zip(5000..) {
        open(&mut n2, at(ms), address(1), bytes);
    }
    assert!(n2.is_verified(&member(1, 10)));
}

#[test]
fn verified_incarnation_is_not_challenged_again() {
    let (mut n1, mut n2) = unverified_pair();
    let sent = send(&mut n1, &[hello(1)]);
    open(&mut n2, at(0), address(1), &sent[0]);
    // Without an answer, the challenge would be repeated after 100 ms.
    assert_eq!(n2.poll_timeout(), Some(at(100)));

    exchange(at(1), &mut n1, &mut n2);
    assert_eq!((n1.poll_timeout(), n2.poll_timeout()), (None, None));
}

#[test]
fn newest_incarnation_stays_verified_while_silent() {
    let (mut n1, mut n2) = verified_pair();
    let mut restarted = session_layer(member(1, 11));
    let sent = send(&mut restarted, &[hello(1)]);
    open(&mut n2, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut restarted, &mut n2);

    // Long after, a datagram of the old incarnation turns up. Only the old session has expired.
    let sent = send(&mut n1, &[hello(2)]);
    assert_eq!(open(&mut n2, at(90_000), address(1), &sent[0]), [], "dropped: challenged again");
    assert!(n2.is_verified(&member(1, 11)));
}

/// A superseded session expires after ten token timeouts of silence.
#[test]
fn old_silent_incarnation_is_dropped_after_a_new_one_is_verified() {
    let (_, mut n2) = verified_pair();
    let mut restarted = session_layer(member(1, 11));
    let sent = send(&mut restarted, &[hello(1)]);
    open(&mut n2, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut restarted, &mut n2);
    assert!(n2.is_verified(&member(1, 10)) && n2.is_verified(&member(1, 11)));

    // Incarnation 10 was last heard at 0 ms. Only the new incarnation keeps sending.
    for ms in [19_999, 20_000] {
        let sent = send(&mut restarted, &[hello(1)]);
        assert_eq!(open(&mut n2, at(ms), address(1), &sent[0]).len(), 1);
        assert_eq!(n2.is_verified(&member(1, 10)), ms < 20_000);
    }
    assert!(n2.is_verified(&member(1, 11)));
}

#[test]
fn forgotten_incarnation_must_answer_again() {
    let (mut n1, mut n2) = verified_pair();
    n2.forget(&member(1, 10));
    assert_eq!(n2.address_of(&member(1, 10)), None);

    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    assert_eq!(open(&mut n2, at(1), address(1), &sent[0]), []);
    exchange(at(1), &mut n1, &mut n2);
    assert!(n2.is_verified(&member(1, 10)));
}

/// A response counts only if it has the nonce of the challenge.
#[test]
fn wrong_answer_does_not_verify() {
    let (mut n1, mut n2) = unverified_pair();
    let sent = send(&mut n1, &[Frame::ChallengeResponse(ChallengeResponse { nonce: 0 }), hello(1)]);
    assert_eq!(open(&mut n2, at(0), address(1), &sent[0]), []);
    assert!(!n2.is_verified(&member(1, 10)));
}

/// An attacker withholds a datagram, and delivers it once its sender is verified.
#[test]
fn datagrams_sealed_before_the_answer_are_refused_after_it() {
    let (mut n1, mut n2) = unverified_pair();
    let recorded = send(&mut n1, &[hello(1), ordinary_frame(member(1, 10))]);

    let sent = send(&mut n1, &[hello(2)]);
    open(&mut n2, at(0), address(1), &sent[0]);
    exchange(at(0), &mut n1, &mut n2);
    assert!(n2.is_verified(&member(1, 10)));

    assert_eq!(open(&mut n2, at(1), address(1), &recorded[0]), []);
    assert_eq!(n2.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

/// The sender may have left the state that an old hello describes.
#[test]
fn only_a_fresh_hello_is_handled_after_the_answer() {
    // The limit is a quarter of the token timeout, which is 500 ms.
    for (answered_at, hellos_handled) in [(400, 1), (600, 0)] {
        let (mut n1, mut n2) = unverified_pair();
        let sent = send(&mut n1, &[hello(1)]);
        open(&mut n2, at(0), address(1), &sent[0]);

        let frames = exchange(at(answered_at), &mut n1, &mut n2).received_by_b;
        assert_eq!(frames.len(), hellos_handled, "after {answered_at} ms");
        assert!(n2.is_verified(&member(1, 10)));
    }
}

/// Of 60 challenges at a time, only those within the rate limit get a response.
#[test]
fn fifty_challenges_a_second_are_answered() {
    let (mut n1, mut n2) = verified_pair();
    let mut answers_at = |ms| {
        for nonce in 0..60 {
            let sent = send(&mut n1, &[Frame::Challenge(Challenge { nonce })]);
            open(&mut n2, at(ms), address(1), &sent[0]);
        }
        core::iter::from_fn(|| n2.poll_transmit()).count()
    };

    assert_eq!(answers_at(5000), 50);
    assert_eq!(answers_at(5999), 0);
    assert_eq!(answers_at(6000), 50);
}

/// A datagram arrives every millisecond, but challenges go out only at 0 and 100 ms.
#[test]
fn challenges_are_at_least_100_ms_apart() {
    let (mut n1, mut n2) = unverified_pair();
    let mut challenges = 0;
    for ms in 0..=100 {
        let sent = send(&mut n1, &[hello(1)]);
        open(&mut n2, at(ms), address(1), &sent[0]);
        challenges += core::iter::from_fn(|| n2.poll_transmit()).count();
    }
    assert_eq!(challenges, 2);
}

/// The challenge was answered on the control port, and now a frame comes from the data port, which
/// is the next lower one.
#[test]
fn one_answer_verifies_both_lanes() {
    let (mut n1, mut n2) = verified_pair();
    let data_port = SocketAddr::from(([10, 0, 0, 1], 5404));
    let sealed =
        n1.seal(Destination::Multicast, None, Lane::Data, &[ordinary_frame(member(1, 10))]);

    let received =
        n2.open(at(1), FIRST_LINK, data_port, BY_MULTICAST, &mut sealed[0].bytes.clone());
    assert_eq!(frames(&received), [&ordinary_frame(member(1, 10))]);
    assert_eq!(received[0].address, address(1), "the control address");
    assert_eq!(n2.address_of(&member(1, 10)), Some(address(1)));
}

/// The first datagram comes from the data port, but `exchange` delivers only to control ports.
#[test]
fn challenge_uses_the_control_lane() {
    let (mut n1, mut n2) = unverified_pair();
    let data_port = SocketAddr::from(([10, 0, 0, 1], 5404));
    let sealed =
        n1.seal(Destination::Multicast, None, Lane::Data, &[ordinary_frame(member(1, 10))]);
    assert_eq!(
        n2.open(at(1), FIRST_LINK, data_port, BY_MULTICAST, &mut sealed[0].bytes.clone()),
        []
    );

    exchange(at(1), &mut n1, &mut n2);
    assert!(n2.is_verified(&member(1, 10)));
}

#[test]
fn an_address_is_learnt_from_authentic_datagrams() {
    let (mut n1, mut n2) = verified_pair();
    let sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
    open(&mut n2, at(1), address(77), &sent[0]);
    assert_eq!(n2.address_of(&member(1, 10)), Some(address(77)));

    // A replay from elsewhere must not redirect the traffic for n1.
    open(&mut n2, at(1), address(78), &sent[0]);
    assert_eq!(n2.address_of(&member(1, 10)), Some(address(77)), "repeated");
}

/// A datagram on a second network (link) appears to come from the configured address. That must not
/// replace the real address, which was seen on the first link.
#[test]
fn an_address_on_the_first_link_stays() {
    let (mut n1, mut n2) = verified_pair();
    let mut arrive = |link, from| {
        let mut sent = send(&mut n1, &[ordinary_frame(member(1, 10))]);
        n2.open(at(1), link, from, BY_UNICAST, &mut sent[0]);
        n2.address_of(&member(1, 10))
    };

    assert_eq!(arrive(FIRST_LINK, address(77)), Some(address(77)));
    assert_eq!(arrive(FIRST_LINK + 1, address(1)), Some(address(77)));
}

/// A frame that is too long for one datagram travels in parts.
#[test]
fn parts_of_unverified_incarnations_are_not_kept() {
    let (mut n1, mut n2) = unverified_pair();
    let superseded = cman_wire::frame::ViewSuperseded {
        view: view(member(1, 10)),
        members: (1..2000).step_by(2).filter_map(NodeId::new).collect(),
    };
    let sent = send(&mut n1, &[Frame::ViewSuperseded(superseded)]);
    assert!(sent.len() > 1);

    // All parts but the last arrive, although n1 is not verified.
    for bytes in &sent[..sent.len() - 1] {
        open(&mut n2, at(0), address(1), bytes);
    }

    let sender = member(1, 10);
    let session = n2.nodes.get_mut(&sender.node).unwrap().get_mut(&sender).unwrap();
    assert_eq!(session.incoming(Lane::Control).assembly, cman_wire::Assembly::default());
}

/// Hellos and probes are *greetings*, which every release can read. Other frames in an unknown
/// version are skipped, and do not make the datagram malformed.
#[test]
fn nodes_with_different_wire_versions_exchange_only_greetings() {
    let (mut n1, mut n2) = unverified_pair();
    n1.wire_version = n2.wire_version + 1;
    open(&mut n2, at(0), address(1), &send(&mut n1, &[hello(0)])[0]);
    exchange(at(0), &mut n1, &mut n2);

    let probe = Frame::DataProbe(cman_wire::frame::DataProbe::both_ways(7, 1000));
    let sent = [ordinary_frame(n1.me), hello(4), probe];
    let at_n2 = open(&mut n2, at(1), address(1), &send(&mut n1, &sent)[0]);
    let at_n1 = open(&mut n1, at(1), address(2), &send(&mut n2, &sent)[0]);

    assert_eq!([frames(&at_n1), frames(&at_n2)], [[&sent[1], &sent[2]]; 2]);
    assert_eq!(n1.rejected().malformed + n2.rejected().malformed, 0);
}
