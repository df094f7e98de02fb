//! The cipher with which the daemon *seals* datagrams, by encrypting and authenticating them, and
//! *opens* those that it receives. Each sender derives a key of its own from the cluster's key, for
//! each of its two UDP ports, the *lanes*.
//!
//! An operator can replace the cluster's key, or switch encryption on or off, while the cluster
//! runs. The nodes do not all switch at the same instant, so the header of each datagram names its
//! key by an id, and this cipher holds all keys that are currently accepted.

use crate::{Aead, Cipher, ClusterKey, Plain, Seal};
use cman_types::MemberId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Seals with any key of the cluster, or without encryption. Clones share the keys.
#[derive(Clone, Debug)]
pub struct ClusterCipher {
    cluster_name: String,
    /// The accepted keys, each with its id.
    keys: Arc<Mutex<Vec<(u8, Aead)>>>,
}

impl ClusterCipher {
    /// Creates the cipher of the cluster with this name, which accepts these keys.
    #[must_use]
    pub fn new(cluster_name: &str, keys: &[ClusterKey]) -> Self {
        let cipher = Self { cluster_name: cluster_name.to_owned(), keys: Arc::default() };
        cipher.set_keys(keys);
        cipher
    }

    /// Replaces all keys. Those that are not used any more are wiped.
    pub fn set_keys(&self, keys: &[ClusterKey]) {
        *self.keys() =
            keys.iter().map(|key| (key.id(), Aead::new(key, &self.cluster_name))).collect();
    }

    fn keys(&self) -> MutexGuard<'_, Vec<(u8, Aead)>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cipher for ClusterCipher {
    fn derive(&self, key: Option<u8>, sender: &MemberId, lane: u8) -> Box<dyn Seal> {
        let Some(id) = key else {
            // Encryption is switched off, so datagrams carry only a checksum.
            return Plain::new(&self.cluster_name).derive(None, sender, lane);
        };
        let keys = self.keys();
        match keys.iter().find(|(known_id, _)| *known_id == id) {
            Some((_, aead)) => aead.derive(sender, lane),
            None => Box::new(NoKey),
        }
    }
}

/// Stands for a key that is not known: nothing is sealed, and nothing opens.
#[derive(Debug)]
struct NoKey;

impl Seal for NoKey {
    fn seal(&self, _counter: u64, _clear: &[u8], _plain: &[u8], _out: &mut Vec<u8>) {}

    fn open<'a>(&self, _counter: u64, _clear: &[u8], _sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, NodeId, Salt};

    const SENDER: MemberId =
        MemberId { node: NodeId::MIN, incarnation: Incarnation(1), salt: Salt([0; 16]) };
    const LANE: u8 = 0;
    const COUNTER: u64 = 1;

    fn key(id: u8) -> ClusterKey {
        ClusterKey::from_random([id; 32]).with_id(id)
    }

    fn seal(cipher: &ClusterCipher, key_id: u8) -> Vec<u8> {
        let mut sealed = Vec::new();
        cipher.derive(Some(key_id), &SENDER, LANE).seal(COUNTER, b"header", b"text", &mut sealed);
        sealed
    }

    fn opens(cipher: &ClusterCipher, key_id: Option<u8>, sealed: &[u8]) -> bool {
        let key = cipher.derive(key_id, &SENDER, LANE);
        key.open(COUNTER, b"header", &mut sealed.to_vec()).is_some()
    }

    #[test]
    fn a_datagram_opens_only_with_the_key_that_sealed_it() {
        let cipher = ClusterCipher::new("alpha", &[key(1), key(2)]);
        let sealed = seal(&cipher, 2);

        assert!(opens(&cipher, Some(2), &sealed));
        assert!(!opens(&cipher, Some(1), &sealed), "another key");
        assert!(!opens(&cipher, Some(3), &sealed), "an unknown key");
        assert!(!opens(&cipher, None, &sealed), "no encryption");
    }

    #[test]
    fn a_dropped_key_is_refused_by_all_clones() {
        let cipher = ClusterCipher::new("alpha", &[key(1), key(2)]);
        let clone = cipher.clone();
        let sealed = seal(&cipher, 2);

        cipher.set_keys(&[key(1)]);

        assert!(!opens(&clone, Some(2), &sealed));
    }
}
