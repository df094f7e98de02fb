//! Tests that a sealed datagram opens only if it is unchanged, and only with the same key and
//! counter. Most of them run both with encryption and with the plain checksum.
//!
//! A sender has one key for each of its two UDP ports, which are called *lanes*.

#[cfg(feature = "aws-lc")]
use crate::ClusterKey;
use crate::{Cipher, Plain, SEAL_MAX, Seal};
use cman_types::{Incarnation, MemberId, NodeId, Salt};
use proptest::{collection::vec, prelude::*};

const CLEAR: &[u8] = b"a clear header of some length, as long as that of a datagram";

const CONTROL_LANE: u8 = 0;
const DATA_LANE: u8 = 1;
/// A sender numbers its datagrams. Any number will do here.
const COUNTER: u64 = 9;

fn sender() -> MemberId {
    member(1, 2, 3)
}

/// A node id, the number of one run of its daemon, and the random salt of that run.
fn member(node: u32, incarnation: u64, salt: u8) -> MemberId {
    let node = NodeId::new(node).unwrap();
    MemberId { node, incarnation: Incarnation(incarnation), salt: Salt([salt; 16]) }
}

fn sealed(seal: &dyn Seal, counter: u64, plain: &[u8]) -> Vec<u8> {
    let mut out = b"before".to_vec();
    seal.seal(counter, CLEAR, plain, &mut out);
    assert!(out.starts_with(b"before"), "sealing must append");
    out.split_off(b"before".len())
}

fn open(seal: &dyn Seal, counter: u64, clear: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
    seal.open(counter, clear, &mut bytes.to_vec()).map(<[u8]>::to_vec)
}

/// Returns each cipher together with the id of its key, which is `None` without encryption.
fn ciphers() -> Vec<(Box<dyn Cipher>, Option<u8>)> {
    vec![
        (Box::new(Plain::new("alpha")), None),
        #[cfg(feature = "aws-lc")]
        (
            Box::new(crate::ClusterCipher::new("alpha", &[ClusterKey::from_random([7; 32])])),
            Some(0),
        ),
    ]
}

proptest! {
    #[test]
    fn sealed_datagrams_open(plain in vec(any::<u8>(), 0..1400), counter: u64, lane in 0..2u8) {
        for (cipher, key) in ciphers() {
            let seal = cipher.derive(key, &sender(), lane);
            let bytes = sealed(seal.as_ref(), counter, &plain);
            prop_assert!(bytes.len() <= plain.len() + SEAL_MAX);
            prop_assert_eq!(open(seal.as_ref(), counter, CLEAR, &bytes), Some(plain.clone()));
        }
    }

    #[test]
    fn a_flipped_bit_prevents_opening(plain in vec(any::<u8>(), 0..40)) {
        for (cipher, key) in ciphers() {
            let seal = cipher.derive(key, &sender(), CONTROL_LANE);
            let good = sealed(seal.as_ref(), COUNTER, &plain);
            for bit in 0..good.len() * 8 {
                let mut bytes = good.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                prop_assert_eq!(open(seal.as_ref(), COUNTER, CLEAR, &bytes), None);
            }
            for bit in 0..CLEAR.len() * 8 {
                let mut clear = CLEAR.to_vec();
                clear[bit / 8] ^= 1 << (bit % 8);
                prop_assert_eq!(open(seal.as_ref(), COUNTER, &clear, &good), None);
            }
            for bit in 0..64 {
                prop_assert_eq!(open(seal.as_ref(), COUNTER ^ (1 << bit), CLEAR, &good), None);
            }
        }
    }

    /// Tries several changed bytes, which might cancel out, every truncation, and random bytes.
    #[test]
    fn other_damage_prevents_opening(
        plain in vec(any::<u8>(), 1..60),
        damage in vec((any::<prop::sample::Index>(), 1..=255u8), 1..5),
        noise in vec(any::<u8>(), 0..60),
    ) {
        for (cipher, key) in ciphers() {
            let seal = cipher.derive(key, &sender(), CONTROL_LANE);
            let good = sealed(seal.as_ref(), COUNTER, &plain);
            let mut bytes = good.clone();
            for (at, change) in &damage {
                let at = at.index(bytes.len());
                bytes[at] ^= change;
            }
            if bytes != good {
                prop_assert_eq!(open(seal.as_ref(), COUNTER, CLEAR, &bytes), None);
            }
            for size in 0..good.len() {
                prop_assert_eq!(open(seal.as_ref(), COUNTER, CLEAR, &good[..size]), None);
            }
            prop_assert_eq!(open(seal.as_ref(), COUNTER, CLEAR, &noise), None);
        }
    }
}

#[test]
fn plain_datagrams_of_another_cluster_or_lane_do_not_open() {
    let seal = Plain::new("alpha").derive(None, &sender(), CONTROL_LANE);
    let bytes = sealed(seal.as_ref(), COUNTER, b"beat");
    let others = [
        Plain::new("beta").derive(None, &sender(), CONTROL_LANE),
        Plain::new("").derive(None, &sender(), CONTROL_LANE),
    ];
    for other in others {
        assert_eq!(open(other.as_ref(), COUNTER, CLEAR, &bytes), None);
    }
    let other_lane = Plain::new("alpha").derive(None, &sender(), DATA_LANE);
    assert_eq!(open(other_lane.as_ref(), COUNTER, CLEAR, &bytes), None);
}

/// The value was computed by another implementation, from the description in `docs/spec/wire.md`.
#[test]
fn the_checksum_has_not_changed() {
    let seal = Plain::new("alpha").derive(None, &sender(), CONTROL_LANE);
    let counter = 1;
    let bytes = sealed(seal.as_ref(), counter, b"beat of a node");
    let hex: String =
        bytes[b"beat of a node".len()..].iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, "58390e1880003e8c");
}

#[cfg(feature = "aws-lc")]
mod aead {
    use super::*;
    use crate::Aead;

    #[test]
    fn each_incarnation_lane_cluster_and_key_is_separate() {
        let key = |byte| ClusterKey::from_random([byte; 32]);
        let seal = Aead::new(&key(7), "alpha").derive(&sender(), CONTROL_LANE);
        let bytes = sealed(seal.as_ref(), COUNTER, b"beat");

        // These differ from `seal` in one thing each: the cluster's key, the cluster's name, the
        // node, the incarnation, the salt, the lane, and the cipher.
        let others = [
            Aead::new(&key(8), "alpha").derive(&sender(), CONTROL_LANE),
            Aead::new(&key(7), "alphb").derive(&sender(), CONTROL_LANE),
            Aead::new(&key(7), "alpha").derive(&member(2, 2, 3), CONTROL_LANE),
            Aead::new(&key(7), "alpha").derive(&member(1, 3, 3), CONTROL_LANE),
            Aead::new(&key(7), "alpha").derive(&member(1, 2, 4), CONTROL_LANE),
            Aead::new(&key(7), "alpha").derive(&sender(), DATA_LANE),
            Plain::new("alpha").derive(None, &sender(), CONTROL_LANE),
        ];
        for other in others {
            assert_eq!(open(other.as_ref(), COUNTER, CLEAR, &bytes), None, "{other:?}");
        }
    }

    /// The value was computed by another implementation (AES-GCM-SIV of OpenSSL).
    #[test]
    fn the_derivation_has_not_changed() {
        let key: [u8; 32] = core::array::from_fn(|at| u8::try_from(at).unwrap());
        let cipher = Aead::new(&ClusterKey::from_random(key), "alpha");
        let seal = cipher.derive(&member(2, 1_763_821_000_123, 5), DATA_LANE);
        let counter = 258;
        let bytes = sealed(seal.as_ref(), counter, b"beat of a node");
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "1a74d23bad493e3e04bcd4f16e61b3eec23ad8c72485a204ad566343c72e");
    }

    #[test]
    fn debug_output_shows_no_key() {
        let cipher = Aead::new(&ClusterKey::from_random([0xab; 32]), "alpha");
        let seal = cipher.derive(&sender(), CONTROL_LANE);
        assert_eq!(format!("{cipher:?}"), "Aead { cluster_name: \"alpha\", .. }");
        assert_eq!(format!("{seal:?}"), "SenderKey(..)");
    }
}
