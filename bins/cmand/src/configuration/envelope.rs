//! Seals a configuration so that each of several keys opens it (`docs/spec/configuration.md`).
//!
//! The sender cannot know which key a receiver has: a node that was absent lacks the newer ones,
//! and each node retires the earlier ones at its own time.

use cman_crypto::{Aead, Cipher, ClusterKey, SEAL_MAX, Seal, key::KEY_SIZE};
use cman_types::{Incarnation, MemberId, NodeId, Salt};
use zeroize::Zeroizing;

/// The ports have the lanes 0 and 1.
const LANE: u8 = 2;
/// The id of a cluster's key, and the content key that is sealed with it.
const SLOT_SIZE: usize = 1 + KEY_SIZE + SEAL_MAX;

/// Seals `plain` for these keys, which the cipher must have. Without any it adds only a checksum.
///
/// # Errors
/// The system has no random numbers.
pub(super) fn seal(
    cipher: &dyn Cipher,
    ids: &[u8],
    plain: &[u8],
) -> Result<Vec<u8>, getrandom::Error> {
    let (mut salt, mut content_key) = ([0; 16], Zeroizing::new([0; KEY_SIZE]));
    getrandom::fill(&mut salt)?;
    getrandom::fill(content_key.as_mut())?;
    // Each salt is used once, so each derived key seals one text.
    let sender = sender(salt);
    // A key file that can be read has less than a thousand keys.
    let count = u16::try_from(ids.len()).unwrap_or(u16::MAX);
    let mut sealed = [&salt[..], &count.to_be_bytes()].concat();
    for &id in ids {
        sealed.push(id);
        cipher.derive(Some(id), &sender, LANE).seal(0, &[], content_key.as_ref(), &mut sealed);
    }
    let seal = match ids {
        [] => cipher.derive(None, &sender, LANE),
        _ => content_seal(&content_key, &sender),
    };
    seal.seal(0, &[], plain, &mut sealed);
    Ok(sealed)
}

/// Returns the text, or `None` if the cipher has none of its keys or it is damaged.
pub(super) fn open(cipher: &dyn Cipher, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (salt, rest) = sealed.split_first_chunk()?;
    let (count, rest) = rest.split_first_chunk()?;
    let count = usize::from(u16::from_be_bytes(*count));
    let (slots, text) = rest.split_at_checked(count * SLOT_SIZE)?;
    let sender = sender(*salt);
    let open_slot = |slot: &[u8]| {
        let (&id, content_key) = slot.split_first()?;
        let content_key = open_copy(&*cipher.derive(Some(id), &sender, LANE), content_key)?;
        Some(content_seal(content_key.as_slice().try_into().ok()?, &sender))
    };
    let seal = match slots {
        [] => cipher.derive(None, &sender, LANE),
        _ => slots.chunks(SLOT_SIZE).find_map(open_slot)?,
    };
    open_copy(&*seal, text)
}

fn open_copy(seal: &dyn Seal, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut copy = Zeroizing::new(sealed.to_vec());
    seal.open(0, &[], &mut copy).map(|plain| plain.to_vec().into())
}

/// The content key is random, so it needs no name of a cluster.
fn content_seal(key: &[u8; KEY_SIZE], sender: &MemberId) -> Box<dyn Seal> {
    Aead::new(&ClusterKey::from_random(*key), "").derive(sender, LANE)
}

const fn sender(salt: [u8; 16]) -> MemberId {
    MemberId { node: NodeId::MIN, incarnation: Incarnation(0), salt: Salt(salt) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_crypto::ClusterCipher;

    const TEXT: &[u8] = b"a password of a fence device";

    /// A cipher with keys that are given by their id and their bytes.
    fn cipher(keys: &[(u8, u8)]) -> ClusterCipher {
        let key = |&(id, byte): &(u8, u8)| ClusterKey::from_random([byte; KEY_SIZE]).with_id(id);
        ClusterCipher::new("alpha", &keys.iter().map(key).collect::<Vec<_>>())
    }

    #[test]
    fn each_of_its_keys_opens_it_and_no_other() {
        let sealed = seal(&cipher(&[(1, 1), (0, 7)]), &[1, 0], TEXT).unwrap();
        assert!(!sealed.windows(TEXT.len()).any(|part| part == TEXT));
        for keys in [&[(0, 7)][..], &[(1, 1)], &[(1, 9), (0, 7)]] {
            assert_eq!(open(&cipher(keys), &sealed).unwrap().as_slice(), TEXT, "{keys:?}");
        }
        for keys in [&[][..], &[(2, 1)], &[(0, 9), (1, 9)]] {
            assert_eq!(open(&cipher(keys), &sealed), None, "{keys:?}");
        }
    }

    #[test]
    fn what_is_damaged_does_not_open() {
        let cipher = cipher(&[(0, 7)]);
        // A checksum does not depend on the salt.
        for (ids, first_checked) in [(&[][..], 16), (&[0], 0)] {
            let sealed = seal(&cipher, ids, TEXT).unwrap();
            assert_eq!(open(&cipher, &sealed).unwrap().as_slice(), TEXT);
            for at in first_checked..sealed.len() {
                assert_eq!(open(&cipher, &sealed[..at]), None, "{ids:?}, cut at {at}");
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert_eq!(open(&cipher, &changed), None, "{ids:?}, changed at {at}");
            }
        }
    }
}
