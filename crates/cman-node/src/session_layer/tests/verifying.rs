//! Tests of the verification of senders.

use super::*;
use cman_wire::frame::{Reject, RejectReason};

///
#[test]
fn hello_is_passed_on_when_its_sender_has_answered() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let sent = send(&mut a, &[hello(3), relay_request(member(1, 10))]);
    assert_eq!(open(&mut b, at(0), address(1), &sent[0]), []);
    assert!(!b.is_verified(&member(1, 10)));
    let (_, at_b, _) = exchange(at(0), &mut a, &mut b);
    assert_eq!(frames(&at_b), [&hello(3)], "the hello only");
    assert_eq!(at_b[0].from, member(1, 10));
    assert_eq!(at_b[0].address, address(1));
    assert!(b.is_verified(&member(1, 10)));
    assert_eq!(b.address_of(&member(1, 10)), Some(address(1)));
    assert!(a.is_verified(&member(2, 20)), "the answer went together with a challenge");
    assert_eq!(b.rejected(), Rejected::default());
}

///
#[test]
fn first_hello_of_a_node_that_is_not_configured_counts() {
    let (mut a, mut b) = (session_layer(member(9, 10)), session_layer(member(2, 20)));
    open(&mut b, at(0), address(9), &send(&mut a, &[hello(3)])[0]);
    let challenge = b.poll_transmit().unwrap();
    open(&mut a, at(0), address(2), &challenge.bytes);
    let answer = a.poll_transmit().unwrap();
    assert_eq!(frames(&open(&mut b, at(0), address(9), &answer.bytes)), [&hello(3)]);
}

#[test]
fn newest_hello_is_kept() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let first = send(&mut a, &[hello(1)]);
    let second = send(&mut a, &[hello(2)]);
    open(&mut b, at(0), address(1), &second[0]);
    open(&mut b, at(1), address(1), &first[0]);
    let (_, at_b, _) = exchange(at(2), &mut a, &mut b);
    assert_eq!(frames(&at_b), [&hello(2)]);
}

#[test]
fn frames_of_a_verified_incarnation_pass_at_once() {
    let (mut a, mut b) = verified_pair();
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    let received = b.open(at(5), 0, address(1), true, &mut sent[0].clone());
    assert_eq!(frames(&received), [&relay_request(a.me)]);
    assert!(received[0].multicast);
}

///
#[test]
fn replayed_incarnation_is_never_verified() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    // All datagrams to and from this incarnation of node 1.
    let mut recorded = send(&mut a, &[hello(1)]);
    open(&mut b, at(0), address(1), &recorded[0]);
    recorded.extend(exchange(at(0), &mut a, &mut b).2);
    recorded.extend(send(&mut a, &[relay_request(member(1, 10)), hello(2)]));
    assert!(b.is_verified(&a.me));

    // A new incarnation of node 2, and the old one after it forgot node 1.
    let mut fresh = session_layer_with(member(2, 21), "alpha", "key", 99);
    b.forget(&a.me);
    for session_layer in [&mut fresh, &mut b] {
        for round in 1..=3 {
            for bytes in &recorded {
                assert_eq!(open(session_layer, at(1000 * round), address(1), bytes), []);
            }
        }
        assert!(!session_layer.is_verified(&a.me));
    }
}

///
#[test]
fn second_node_with_the_same_id_is_reported_after_its_answer() {
    let (mut a, mut twin) = (session_layer(member(1, 10)), session_layer(member(1, 11)));
    let sent = send(&mut twin, &[hello(1)]);
    assert_eq!(open(&mut a, at(0), address(7), &sent[0]), []);
    assert_eq!(a.unknown_senders(), []);
    let challenge = a.poll_transmit().unwrap();
    open(&mut twin, at(1), address(1), &challenge.bytes);
    let answer = twin.poll_transmit().unwrap();
    assert_eq!(open(&mut a, at(2), address(7), &answer.bytes), []);
    let named = a.unknown_senders();
    assert_eq!(named[0].kind, UnknownSenderKind::SameNodeId);
    assert_eq!(named[0].address, address(7));
}

///
#[test]
fn rejection_of_this_incarnation_needs_no_challenge() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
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
    let sent = send(&mut a, &[reject(member(2, 20)), reject(member(2, 19))]);
    let received = open(&mut b, at(0), address(1), &sent[0]);
    assert_eq!(frames(&received), [&reject(member(2, 20))]);
    assert!(!b.is_verified(&member(1, 10)));
}

///
#[test]
fn incarnation_named_by_a_member_is_verified() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    b.mark_verified(at(0), &Member { id: a.me, address: address(1) });
    assert_eq!(b.address_of(&a.me), Some(address(1)));
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    assert_eq!(open(&mut b, at(0), address(1), &sent[0]).len(), 1);
    assert_eq!(b.poll_transmit(), None);
}

///
#[test]
fn silent_incarnation_is_challenged_four_times() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let sent = send(&mut a, &[hello(1)]);
    open(&mut b, at(0), address(1), &sent[0]);
    let mut challenges = 0;
    for ms in 0..3000 {
        b.handle_timeout(at(ms));
        challenges += core::iter::from_fn(|| b.poll_transmit()).count();
    }
    assert_eq!(challenges, 4);
    assert_eq!(b.poll_timeout(), None);
}

///
#[test]
fn long_frames_and_full_datagrams_pass() {
    use cman_wire::frame::{Echo, Heartbeat, Propose};
    let (mut a, mut b) = verified_pair();
    let members =
        (1..=1000).map(|id| Member { id: member(id, 1), address: address(id % 200) }).collect();
    let propose = Frame::Propose(Propose {
        ballot: view(a.me),
        wire_version: 1,
        wire_max: Default::default(),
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
        view: view(a.me),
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
    let sent = [relay_request(a.me), heartbeat.clone(), propose, heartbeat, relay_request(a.me)];
    let datagrams = send(&mut a, &sent);
    let mut received = Vec::new();
    for bytes in &datagrams {
        assert!(bytes.len() <= cman_types::limits::DATAGRAM_MAX);
        received.extend(open(&mut b, at(1), address(1), bytes));
    }
    assert_eq!(frames(&received), sent.iter().collect::<Vec<_>>());
}

/// One datagram of each of these former incarnations of node 1, the oldest first.
fn former_incarnations(count: u64) -> Vec<Vec<u8>> {
    (1..=count)
        .map(|incarnation| send(&mut session_layer(member(1, incarnation)), &[hello(1)]).remove(0))
        .collect()
}

///
#[test]
fn many_replayed_incarnations_do_not_displace_the_running_one() {
    let mut b = session_layer(member(2, 20));
    let mut a = session_layer(member(1, 100));
    let recorded = former_incarnations(20);
    let sent = send(&mut a, &[hello(5)]);
    for bytes in &recorded[..10] {
        open(&mut b, at(0), address(1), bytes);
    }
    open(&mut b, at(1), address(1), &sent[0]);
    for bytes in &recorded[10..] {
        open(&mut b, at(1), address(1), bytes);
    }
    let (_, at_b, _) = exchange(at(2), &mut a, &mut b);
    assert_eq!(frames(&at_b), [&hello(5)]);
}

#[test]
fn replayed_later_incarnation_delays_an_earlier_one_briefly() {
    // State was lost and the clock was set back: the running incarnation has the lowest number.
    let mut b = session_layer(member(2, 20));
    let mut a = session_layer(member(1, 1));
    for incarnation in 50..54 {
        open(
            &mut b,
            at(0),
            address(1),
            &send(&mut session_layer(member(1, incarnation)), &[hello(1)])[0],
        );
    }
    let sent = send(&mut a, &[hello(5)]);
    open(&mut b, at(999), address(1), &sent[0]);
    exchange(at(999), &mut a, &mut b);
    assert!(!b.is_verified(&member(1, 1)));
    let sent = send(&mut a, &[hello(5)]);
    open(&mut b, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut a, &mut b);
    assert!(b.is_verified(&member(1, 1)));
}

///
#[test]
fn unverified_incarnations_are_dropped_before_verified_ones() {
    let (_, mut b) = verified_pair();
    for (bytes, ms) in former_incarnations(30).iter().zip(5000..) {
        open(&mut b, at(ms), address(1), bytes);
    }
    assert!(b.is_verified(&member(1, 10)));
}

#[test]
fn verified_incarnation_is_not_challenged_again() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let sent = send(&mut a, &[hello(1)]);
    open(&mut b, at(0), address(1), &sent[0]);
    assert_eq!(b.poll_timeout(), Some(at(100)));
    exchange(at(1), &mut a, &mut b);
    assert_eq!((a.poll_timeout(), b.poll_timeout()), (None, None));
}

#[test]
fn newest_incarnation_stays_verified_while_silent() {
    let (mut a, mut b) = verified_pair();
    let mut new = session_layer(member(1, 11));
    let sent = send(&mut new, &[hello(1)]);
    open(&mut b, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut new, &mut b);
    let sent = send(&mut a, &[hello(2)]);
    assert_eq!(open(&mut b, at(90_000), address(1), &sent[0]), [], "dropped: challenged again");
    assert!(b.is_verified(&member(1, 11)));
}

///
#[test]
fn old_silent_incarnation_is_dropped_after_a_new_one_is_verified() {
    let (_, mut b) = verified_pair();
    let mut new = session_layer(member(1, 11));
    let sent = send(&mut new, &[hello(1)]);
    open(&mut b, at(1000), address(1), &sent[0]);
    exchange(at(1000), &mut new, &mut b);
    assert!(b.is_verified(&member(1, 10)) && b.is_verified(&member(1, 11)));
    for ms in [19_999, 20_000] {
        let sent = send(&mut new, &[hello(1)]);
        assert_eq!(open(&mut b, at(ms), address(1), &sent[0]).len(), 1);
        assert_eq!(b.is_verified(&member(1, 10)), ms < 20_000);
    }
    assert!(b.is_verified(&member(1, 11)));
}

#[test]
fn forgotten_incarnation_must_answer_again() {
    let (mut a, mut b) = verified_pair();
    b.forget(&member(1, 10));
    assert_eq!(b.address_of(&member(1, 10)), None);
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    assert_eq!(open(&mut b, at(1), address(1), &sent[0]), []);
    exchange(at(1), &mut a, &mut b);
    assert!(b.is_verified(&member(1, 10)));
}

///
#[test]
fn wrong_answer_does_not_verify() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let sent = send(&mut a, &[Frame::ChallengeResponse(ChallengeResponse { nonce: 0 }), hello(1)]);
    assert_eq!(open(&mut b, at(0), address(1), &sent[0]), []);
    assert!(!b.is_verified(&member(1, 10)));
}

///
#[test]
fn datagrams_sealed_before_the_answer_are_refused_after_it() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let recorded = send(&mut a, &[hello(1), relay_request(member(1, 10))]);
    let sent = send(&mut a, &[hello(2)]);
    open(&mut b, at(0), address(1), &sent[0]);
    exchange(at(0), &mut a, &mut b);
    assert!(b.is_verified(&member(1, 10)));
    assert_eq!(open(&mut b, at(1), address(1), &recorded[0]), []);
    assert_eq!(b.rejected(), Rejected { replayed: 1, ..Rejected::default() });
}

/// its sender may have left the state that an old hello describes.
#[test]
fn only_a_fresh_hello_is_handled_after_the_answer() {
    for (answered, handled) in [(400, 1), (600, 0)] {
        let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
        let sent = send(&mut a, &[hello(1)]);
        open(&mut b, at(0), address(1), &sent[0]);
        let frames = exchange(at(answered), &mut a, &mut b).1;
        assert_eq!(frames.len(), handled, "after {answered} ms");
        assert!(b.is_verified(&member(1, 10)));
    }
}

///
#[test]
fn fifty_challenges_a_second_are_answered() {
    let (mut a, mut b) = verified_pair();
    let mut answers_at = |ms| {
        for nonce in 0..60 {
            let sent = send(&mut a, &[Frame::Challenge(Challenge { nonce })]);
            open(&mut b, at(ms), address(1), &sent[0]);
        }
        core::iter::from_fn(|| b.poll_transmit()).count()
    };
    assert_eq!(answers_at(5000), 50);
    assert_eq!(answers_at(5999), 0);
    assert_eq!(answers_at(6000), 50);
}

///
#[test]
fn challenges_are_spaced() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let mut challenges = 0;
    for ms in 0..=100 {
        let sent = send(&mut a, &[hello(1)]);
        open(&mut b, at(ms), address(1), &sent[0]);
        challenges += core::iter::from_fn(|| b.poll_transmit()).count();
    }
    assert_eq!(challenges, 2);
}

///
#[test]
fn one_answer_verifies_both_lanes() {
    let (mut a, mut b) = verified_pair();
    let from = SocketAddr::from(([10, 0, 0, 1], 5404));
    let sealed = a.seal(Destination::Multicast, None, Lane::Data, &[relay_request(member(1, 10))]);
    let received = b.open(at(1), 0, from, true, &mut sealed[0].bytes.clone());
    assert_eq!(frames(&received), [&relay_request(member(1, 10))]);
    assert_eq!(received[0].address, address(1), "the control address");
    assert_eq!(b.address_of(&member(1, 10)), Some(address(1)));
}

#[test]
fn challenge_uses_the_control_lane() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    let from = SocketAddr::from(([10, 0, 0, 1], 5404));
    let sealed = a.seal(Destination::Multicast, None, Lane::Data, &[relay_request(member(1, 10))]);
    assert_eq!(b.open(at(1), 0, from, true, &mut sealed[0].bytes.clone()), []);
    exchange(at(1), &mut a, &mut b);
    assert!(b.is_verified(&member(1, 10)));
}

#[test]
fn an_address_is_learnt_from_authentic_datagrams() {
    let (mut a, mut b) = verified_pair();
    let sent = send(&mut a, &[relay_request(member(1, 10))]);
    open(&mut b, at(1), address(77), &sent[0]);
    assert_eq!(b.address_of(&member(1, 10)), Some(address(77)));
    open(&mut b, at(1), address(78), &sent[0]);
    assert_eq!(b.address_of(&member(1, 10)), Some(address(77)), "repeated");
}

/// on a further link, the configured address stands for that of the sender.
#[test]
fn an_address_on_the_first_link_stays() {
    let (mut a, mut b) = verified_pair();
    let mut arrive = |link, from| {
        let mut sent = send(&mut a, &[relay_request(member(1, 10))]);
        b.open(at(1), link, from, false, &mut sent[0]);
        b.address_of(&member(1, 10))
    };
    assert_eq!(arrive(0, address(77)), Some(address(77)));
    assert_eq!(arrive(1, address(1)), Some(address(77)));
}

///
#[test]
fn parts_of_unverified_incarnations_are_not_kept() {
    let mut a = session_layer(member(1, 10));
    let mut b = session_layer(member(2, 20));
    let superseded = cman_wire::frame::ViewSuperseded {
        view: view(member(1, 10)),
        members: (1..2000).step_by(2).filter_map(NodeId::new).collect(),
    };
    let sent = send(&mut a, &[Frame::ViewSuperseded(superseded)]);
    assert!(sent.len() > 1);
    for bytes in &sent[1..] {
        open(&mut b, at(0), address(1), bytes);
    }
    exchange(at(0), &mut a, &mut b);
    assert!(b.is_verified(&member(1, 10)));
    assert_eq!(open(&mut b, at(0), address(1), &sent[0]), [], "the rest was not kept");
}

///
#[test]
fn nodes_without_a_common_wire_version_exchange_only_greetings() {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    a.wire_versions = (b.wire_versions.1 + 1, b.wire_versions.1 + 2);
    open(&mut b, at(0), address(1), &send(&mut a, &[hello(0)])[0]);
    exchange(at(0), &mut a, &mut b);
    let probe = Frame::DataProbe(cman_wire::frame::DataProbe::both_ways(7, 1000));
    let sent = [relay_request(a.me), hello(4), probe];
    let at_b = open(&mut b, at(1), address(1), &send(&mut a, &sent)[0]);
    let at_a = open(&mut a, at(1), address(2), &send(&mut b, &sent)[0]);
    assert_eq!([frames(&at_a), frames(&at_b)], [[&sent[1], &sent[2]]; 2]);
    assert_eq!(a.rejected().malformed + b.rejected().malformed, 0);
}
