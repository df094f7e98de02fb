//! Tests of a change of the cluster's key.
//!
//! A node first accepts the new key, then sets it as the one to send with, and finally retires the
//! old one. Here the nodes start without encryption (`None`), and change to key 1.
//!
//! `open` delivers a datagram, and returns the frames that were accepted. `retain_members` tells a
//! node who the members of the cluster now are.

use super::*;
use std::collections::BTreeSet;

const NOBODY_GONE: &[MemberId] = &[];

/// Returns the key id in the header of a datagram.
fn key_of(bytes: &[u8]) -> Option<u8> {
    Header::parse(bytes).unwrap().0.key
}

/// Seals a datagram for one node, without delivering it.
fn datagram_to(from: &mut SessionLayer, node: u32) -> Vec<u8> {
    let receiver = NodeId::new(node);
    let frame = ordinary_frame(from.me);
    let sealed = from.seal(Destination::Unicast(address(node)), receiver, Lane::Control, &[frame]);
    sealed.into_iter().next().unwrap().bytes
}

fn members(of: &[&SessionLayer]) -> Vec<Member> {
    of.iter().map(|node| Member { id: node.me, address: address(node.me.node.get()) }).collect()
}

#[test]
fn members_receive_each_other_while_they_switch() {
    let (mut n1, mut n2) = verified_pair();
    let view = members(&[&n1, &n2]);
    for node in [&mut n1, &mut n2] {
        node.retain_members(&view, NOBODY_GONE);
        node.accept_key(Some(1));
    }

    // n1 switches first, and n2 can already read the new key.
    n1.set_key(Some(1));
    let early = datagram_to(&mut n1, 2);
    assert_eq!(key_of(&early), Some(1));
    assert_eq!(open(&mut n2, at(1), address(1), &early).len(), 1);

    // n2 still sends with the old key, but that does not make n1 go back to it.
    let late = datagram_to(&mut n2, 1);
    assert_eq!(key_of(&late), None);
    assert_eq!(open(&mut n1, at(1), address(2), &late).len(), 1);
    assert_eq!(key_of(&datagram_to(&mut n1, 2)), Some(1), "a member knows the new key");
}

#[test]
fn an_absent_node_is_answered_with_the_key_that_it_knows() {
    let (mut n1, mut n2) = verified_pair();

    // n1 switches in a view without n2. It sends no plain text to n2 of its own accord.
    let alone = members(&[&n1]);
    n1.retain_members(&alone, NOBODY_GONE);
    n1.accept_key(Some(1));
    n1.set_key(Some(1));
    assert_eq!(key_of(&datagram_to(&mut n1, 2)), Some(1));

    // Once n2 has sent with the old key, it is answered with that key.
    let old = datagram_to(&mut n2, 1);
    assert_eq!(open(&mut n1, at(1), address(2), &old).len(), 1);
    assert_eq!(key_of(&datagram_to(&mut n1, 2)), None);

    // That ends when n2 has caught up.
    n2.accept_key(Some(1));
    n2.set_key(Some(1));
    let new = datagram_to(&mut n2, 1);
    open(&mut n1, at(2), address(2), &new);
    assert_eq!(key_of(&datagram_to(&mut n1, 2)), Some(1));
}

/// Nothing shows which key node 3 has, so successive datagrams try each one.
#[test]
fn each_key_is_tried_for_a_node_that_has_sent_nothing() {
    let (mut n1, _) = verified_pair();
    n1.accept_key(Some(1));
    let keys: BTreeSet<Option<u8>> = (0..2).map(|_| key_of(&datagram_to(&mut n1, 3))).collect();
    assert_eq!(keys, [None, Some(1)].into());
}

#[test]
fn a_retired_key_is_refused() {
    let (mut n1, mut n2) = verified_pair();
    n1.accept_key(Some(1));
    n1.set_key(Some(1));
    let old = datagram_to(&mut n2, 1);

    n1.retire_keys();
    assert_eq!(open(&mut n1, at(1), address(2), &old), []);
    assert_eq!(n1.rejected().unauthenticated, 1);
}
