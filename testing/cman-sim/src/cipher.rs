//! The simulator's replacement for authenticated encryption.
//!
//! To *seal* a datagram, a node normally encrypts it and appends an authentication tag. Here the
//! content stays in plain text, so that the simulator can inspect it, and the tag is a keyed
//! checksum. Each incarnation (one run of a daemon) derives a key for each lane (UDP port), and
//! uses a counter as the nonce. A [`Ledger`] records these counters, to detect a nonce that is used
//! twice.

use cman_crypto::{Cipher, Seal};
use cman_types::MemberId;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// The length of the authentication tag, in bytes.
pub const TAG: usize = 16;

/// Identifies a derived key by the cluster's key, the sending incarnation and the lane.
type KeyId = (u64, MemberId, u8);

/// All nonces used by all incarnations in one run.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The index of each key in `newest`. A seal keeps its index, to avoid a search for each
    /// datagram.
    indices: BTreeMap<KeyId, usize>,
    /// For each key, the newest counter, and the checksum of the content that was sealed with it.
    newest: Vec<Option<(u64, u64)>>,
    /// The description of the first reuse of a nonce.
    broken: Option<String>,
}

impl Ledger {
    /// Returns the index of a key, and adds the key if it is new.
    fn key_index(&mut self, key_id: KeyId) -> usize {
        let next = self.newest.len();
        let key_index = *self.indices.entry(key_id).or_insert(next);
        if key_index == next {
            self.newest.push(None);
        }
        key_index
    }

    /// No pair of key and nonce may be used for two different contents. To guarantee that,
    /// the counter of a key must never fall, and may repeat only with the same content.
    fn record_nonce(&mut self, key_index: usize, key_id: &KeyId, counter: u64, content: u64) {
        let Some(entry) = self.newest.get_mut(key_index) else { return };
        match *entry {
            Some((newest, _)) if counter < newest => self.report_reuse(key_id, counter, newest),
            Some((newest, previous)) if counter == newest && content != previous => {
                self.report_reuse(key_id, counter, newest);
            }
            _ => *entry = Some((counter, content)),
        }
    }

    fn report_reuse(&mut self, (_, member, lane): &KeyId, counter: u64, newest: u64) {
        self.broken.get_or_insert_with(|| {
            format!("{member:?} lane {lane}: counter {counter} sealed with again after {newest}")
        });
    }

    /// Describes the first reuse of a nonce, if there was one.
    pub fn broken(&self) -> Option<&str> {
        self.broken.as_deref()
    }
}

/// A [`Cipher`] that authenticates, but does not encrypt.
#[derive(Clone, Debug)]
pub struct SimCipher {
    /// Stands for the cluster's key.
    pub key: u64,
    /// Records the nonces. All nodes of a run share it.
    pub ledger: Arc<Mutex<Ledger>>,
}

impl Cipher for SimCipher {
    fn derive(&self, key: Option<u8>, sender: &MemberId, lane: u8) -> Box<dyn Seal> {
        // `key` says which of the cluster's keys is in use, and `None` means that encryption is
        // off. Each of these 257 cases must result in a different `cluster_key`.
        const NO_KEY: u16 = 0x100;
        let cluster_key = self.key ^ u64::from(key.map_or(NO_KEY, u16::from)) << 32;

        let mut derived = Checksum::new(cluster_key);
        derived.add(&sender.node.get().to_be_bytes());
        derived.add(&sender.incarnation.0.to_be_bytes());
        derived.add(&sender.salt.0);
        derived.add(&[lane]);

        let key_id = (cluster_key, *sender, lane);
        let key_index =
            self.ledger.lock().unwrap_or_else(PoisonError::into_inner).key_index(key_id);
        Box::new(SimSeal {
            key: derived.end(),
            key_id,
            key_index,
            ledger: Arc::clone(&self.ledger),
        })
    }
}

/// The key of one incarnation on one lane.
#[derive(Debug)]
struct SimSeal {
    key: u64,
    key_id: KeyId,
    /// The index of the key in the ledger.
    key_index: usize,
    ledger: Arc<Mutex<Ledger>>,
}

impl SimSeal {
    /// The checksum of a datagram. `clear` is its header, which is never encrypted, and `plain` is
    /// the content that a real cipher would encrypt.
    fn sum(&self, counter: u64, clear: &[u8], plain: &[u8]) -> u64 {
        let mut sum = Checksum::new(self.key ^ counter.rotate_left(32));
        sum.add(clear);
        sum.add(plain);
        sum.end()
    }

    /// Stretches a checksum to the length of a tag.
    fn tag(sum: u64) -> [u8; TAG] {
        let other = sum.rotate_left(17).wrapping_mul(Checksum::FACTOR);
        (u128::from(sum) << 64 | u128::from(other)).to_be_bytes()
    }
}

impl Seal for SimSeal {
    fn seal(&self, counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let sum = self.sum(counter, clear, plain);
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        ledger.record_nonce(self.key_index, &self.key_id, counter, sum);
        out.extend_from_slice(plain);
        out.extend_from_slice(&Self::tag(sum));
    }

    fn open<'a>(&self, counter: u64, clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (plain, tag) = sealed.split_last_chunk::<TAG>()?;
        let is_authentic = Self::tag(self.sum(counter, clear, plain)) == *tag;
        if is_authentic { Some(plain) } else { None }
    }
}

/// A fast keyed checksum, sixteen bytes at a time. It is not cryptography: the simulator has no
/// attackers.
struct Checksum(u64);

impl Checksum {
    /// An odd number with well-mixed bits: 2^64 divided by the golden ratio.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

    fn new(key: u64) -> Self {
        Self(key ^ Self::FACTOR)
    }

    /// Multiplies the two halves of a block and folds the product into the state, so that each bit
    /// of the block affects all bits of the checksum.
    fn mix(&mut self, block: [u8; 16]) {
        let (low, high) = halves(u128::from_le_bytes(block));
        // Two 64-bit factors cannot overflow. `wrapping_mul` only saves the overflow check.
        let product = u128::from(self.0 ^ low).wrapping_mul(u128::from(high ^ Self::FACTOR));
        let (low, high) = halves(product);
        self.0 = high ^ low.wrapping_add(self.0);
    }

    fn add(&mut self, bytes: &[u8]) {
        // The last block is padded with zeros, so the length must be a part of the checksum.
        self.0 = self.0.wrapping_add(bytes.len() as u64);

        let (blocks, rest) = bytes.as_chunks::<16>();
        for block in blocks {
            self.mix(*block);
        }

        let mut last = [0; 16];
        last[..rest.len()].copy_from_slice(rest);
        self.mix(last);
    }

    fn end(mut self) -> u64 {
        self.mix([0; 16]);
        self.0
    }
}

/// The lower and the upper half.
#[expect(clippy::cast_possible_truncation, reason = "halves are what is wanted")]
fn halves(wide: u128) -> (u64, u64) {
    (wide as u64, (wide >> 64) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, NodeId, Salt};

    fn member(salt: u8) -> MemberId {
        let node = NodeId::new(3).unwrap();
        MemberId { node, incarnation: Incarnation(9), salt: Salt([salt; 16]) }
    }

    #[test]
    fn only_the_same_key_counter_and_header_open() {
        let cipher = SimCipher { key: 5, ledger: Arc::default() };
        let mut sealed = Vec::new();
        cipher.derive(Some(1), &member(1), 0).seal(7, b"clear", b"plain text", &mut sealed);
        let open = |cipher: &SimCipher, salt, lane, counter, clear: &[u8]| {
            let mut copy = sealed.clone();
            let seal = cipher.derive(Some(1), &member(salt), lane);
            seal.open(counter, clear, &mut copy).map(<[u8]>::to_vec)
        };

        // The datagram was sealed with salt 1, on lane 0, with counter 7.
        assert_eq!(open(&cipher, 1, 0, 7, b"clear"), Some(b"plain text".to_vec()));
        assert_eq!(open(&cipher, 2, 0, 7, b"clear"), None, "another salt");
        assert_eq!(open(&cipher, 1, 1, 7, b"clear"), None, "another lane");
        assert_eq!(open(&cipher, 1, 0, 8, b"clear"), None, "another counter");
        assert_eq!(open(&cipher, 1, 0, 7, b"cleaR"), None, "another header");
        let other = SimCipher { key: 6, ..cipher };
        assert_eq!(open(&other, 1, 0, 7, b"clear"), None, "another cluster key");
    }

    #[test]
    fn a_nonce_used_twice_is_noticed() {
        let cipher = SimCipher { key: 5, ledger: Arc::default() };
        let seal = cipher.derive(Some(1), &member(1), 0);
        for counter in [1, 2, 3] {
            seal.seal(counter, b"", b"x", &mut Vec::new());
        }

        // An incarnation with another salt has another key, so it may use the same counters.
        cipher.derive(Some(1), &member(2), 0).seal(1, b"", b"another life", &mut Vec::new());
        assert_eq!(cipher.ledger.lock().unwrap().broken(), None);

        // The first incarnation uses counter 3 again, for another content.
        cipher.derive(Some(1), &member(1), 0).seal(3, b"", b"y", &mut Vec::new());
        assert!(cipher.ledger.lock().unwrap().broken().is_some());
    }
}
