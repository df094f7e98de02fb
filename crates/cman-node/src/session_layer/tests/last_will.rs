//! Tests of the *last will*, a datagram that a daemon seals in advance. Another process sends it
//! after a crash, to tell the other nodes that the daemon has ended.

use super::*;

#[test]
fn only_a_node_itself_can_seal_its_last_will() {
    let (mut n1, n2) = verified_pair();
    let seed = 1;
    let with_wrong_key = session_layer_with(n2.me, "alpha", "other key", seed).last_will();
    let genuine = n2.last_will();
    // The header of this forgery names node 2, but its seal is that of node 3.
    let mut renamed = session_layer(member(3, 30)).last_will();
    renamed[..HEADER_SIZE].copy_from_slice(&genuine[..HEADER_SIZE]);

    for forged in [with_wrong_key, renamed] {
        assert_eq!(open(&mut n1, at(1), address(2), &forged), []);
        assert_eq!(n1.poll_ended(), None);
    }
    assert_eq!(n1.rejected().unauthenticated, 2);

    // Even the genuine will contains no frames. It is reported by `poll_ended`, once.
    assert_eq!(open(&mut n1, at(2), address(2), &genuine), []);
    assert_eq!(n1.poll_ended(), Some(n2.me));
    assert_eq!(n1.poll_ended(), None);
}

/// The process that sends the will uses an arbitrary port.
#[test]
fn a_last_will_does_not_change_the_address_of_its_sender() {
    let (mut n1, n2) = verified_pair();
    open(&mut n1, at(1), "10.0.0.2:40000".parse().unwrap(), &n2.last_will());
    assert_eq!(n1.address_of(&n2.me), Some(address(2)));
}

#[test]
fn a_last_will_counts_in_every_wire_version() {
    let (mut n1, mut n2) = verified_pair();
    // Try the versions just below and just above that of n1.
    for version in [n1.wire_version - 1, n1.wire_version + 1] {
        n2.wire_version = version;
        open(&mut n1, at(1), address(2), &n2.last_will());
        assert_eq!(n1.poll_ended(), Some(n2.me));
    }
}
