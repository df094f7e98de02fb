//! Encrypts and authenticates datagrams with AES-256-GCM-SIV.
//!
//! The nonce is a counter, which starts again whenever a daemon starts. So each run of a daemon (an
//! *incarnation*) needs a key of its own, and so does each of its two UDP ports (its *lanes*). That
//! key is derived from the cluster's key with HKDF-SHA256. The inputs include a salt that the
//! daemon draws at its start, so a key never repeats, even if the node has lost its stored state.
//!
//! One case remains. A virtual machine that is restored from a snapshot of its memory uses its
//! counters a second time, and programs cannot detect that. With plain GCM, an attacker who has
//! recorded both datagrams could then forge others. With GCM-SIV, the attacker learns only whether
//! the two are equal.

use crate::{ClusterKey, SEAL_MAX, Seal};
use aws_lc_rs::{
    aead::{AES_256_GCM_SIV, Aad, LessSafeKey, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Prk, Salt},
};
use cman_types::MemberId;
use core::fmt;

/// Separates these keys from others that may be derived from a cluster's key.
const PURPOSE: &[u8] = b"cman datagrams 2";

/// Derives the keys of senders from one key of the cluster.
pub struct Aead {
    root: Prk,
    cluster_name: String,
}

impl Aead {
    /// Prepares the derivation from one key of the cluster with this name.
    #[must_use]
    pub fn new(key: &ClusterKey, cluster_name: &str) -> Self {
        let root = Salt::new(HKDF_SHA256, PURPOSE).extract(key.bytes());
        Self { root, cluster_name: cluster_name.to_owned() }
    }

    /// The key of one incarnation of one sender on one lane.
    #[must_use]
    pub fn derive(&self, sender: &MemberId, lane: u8) -> Box<dyn Seal> {
        let info: [&[u8]; 5] = [
            &sender.node.get().to_be_bytes(),
            &sender.incarnation.0.to_be_bytes(),
            &sender.salt.0,
            &[lane],
            // Only the name varies in length. It comes last, so that the input is unambiguous.
            self.cluster_name.as_bytes(),
        ];
        let key = self.root.expand(&info, &AES_256_GCM_SIV).ok().map(UnboundKey::from);
        // HKDF fails only for outputs of more than 255 hashes. Without a key, nothing is sealed and
        // nothing opens.
        Box::new(SenderKey { key: key.map(LessSafeKey::new) })
    }
}

impl fmt::Debug for Aead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aead").field("cluster_name", &self.cluster_name).finish_non_exhaustive()
    }
}

/// The key of one incarnation of one sender on one lane.
struct SenderKey {
    /// `LessSafeKey` is the library's name for a key whose caller chooses the nonces.
    key: Option<LessSafeKey>,
}

/// The counter is the nonce: 32 bits of zeros, then the counter, big endian.
fn nonce(counter: u64) -> Nonce {
    let mut nonce = [0; 12];
    if let Some(place) = nonce.last_chunk_mut() {
        *place = counter.to_be_bytes();
    }
    Nonce::assume_unique_for_key(nonce)
}

// To *seal* is to encrypt, and to *open* is to decrypt. `clear` is the datagram's header, which is
// authenticated but not encrypted.
impl Seal for SenderKey {
    fn seal(&self, counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let Some(key) = &self.key else { return };

        out.reserve(plain.len() + SEAL_MAX);
        let start = out.len();
        out.extend_from_slice(plain);
        let Some(sealed) = out.get_mut(start..) else { return };
        let tag = key.seal_in_place_separate_tag(nonce(counter), Aad::from(clear), sealed);
        match tag {
            Ok(tag) => out.extend_from_slice(tag.as_ref()),
            // Sealing fails only beyond 64 GiB. Even then, no plain text may be left in `out`.
            Err(_) => out.truncate(start),
        }
    }

    fn open<'a>(&self, counter: u64, clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let key = self.key.as_ref()?;
        key.open_in_place(nonce(counter), Aad::from(clear), sealed).ok().map(|plain| &*plain)
    }
}

impl fmt::Debug for SenderKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SenderKey(..)")
    }
}
