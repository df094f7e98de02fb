//! what other nodes learn when a daemon has ended.

use super::*;

#[test]
fn only_a_node_itself_can_seal_its_last_will() {
    let (mut a, b) = verified_pair();
    let foreign = session_layer_with(b.me, "alpha", "other key", 1).last_will();
    let mut renamed = session_layer(member(3, 30)).last_will();
    let own = b.last_will();
    // The clear header names node 2, but the seal is that of node 3.
    renamed[..HEADER_SIZE].copy_from_slice(&own[..HEADER_SIZE]);
    for forged in [foreign, renamed] {
        assert_eq!(open(&mut a, at(1), address(2), &forged), []);
        assert_eq!(a.poll_ended(), None);
    }
    assert_eq!(a.rejected().unauthenticated, 2);
    assert_eq!(open(&mut a, at(2), address(2), &own), []);
    assert_eq!((a.poll_ended(), a.poll_ended()), (Some(b.me), None));
}

#[test]
fn the_address_of_the_sender_stays() {
    let (mut a, b) = verified_pair();
    open(&mut a, at(1), "10.0.0.2:40000".parse().unwrap(), &b.last_will());
    assert_eq!(a.address_of(&b.me), Some(address(2)));
}

#[test]
fn a_last_will_counts_in_every_wire_version() {
    let (mut a, mut b) = verified_pair();
    for version in [a.wire_versions.0 - 1, a.wire_versions.1 + 1] {
        b.wire_versions = (version, version);
        open(&mut a, at(1), address(2), &b.last_will());
        assert_eq!(a.poll_ended(), Some(b.me));
    }
}
