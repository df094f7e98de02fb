//! Encrypts ("seals") a configuration so that any one of several cluster keys opens it
//! (`docs/spec/configuration.md`).
//!
//! The sender cannot know which key a receiver has: a node that was absent lacks the newer keys,
//! and each node deletes the earlier keys at its own time. So the text is sealed once, with
//! a random *content key*, and the content key is sealed with each cluster key:
//!
//! | part | content |
//! |---|---|
//! | salt | 16 random bytes |
//! | count | the number of slots, as a big-endian `u16` |
//! | slots | for each cluster key, its id and the content key sealed with it |
//! | text | the configuration, sealed with the content key |
//!
//! If encryption is off, there are no slots, and the text only has a checksum.

use cman_crypto::{Aead, Cipher, ClusterKey, SEAL_MAX, Seal, key::KEY_SIZE};
use cman_types::{Incarnation, MemberId, NodeId, Salt};
use zeroize::Zeroizing;

/// The cipher derives a separate key for each sender and *lane*, which is a kind of traffic. The
/// two UDP ports use lanes 0 and 1, so sealed configurations (*envelopes*) have a lane of their
/// own.
const LANE: u8 = 2;
/// The salt is new for each envelope, so each derived key seals only one text, and the nonce can be
/// constant.
const NONCE: u64 = 0;
/// No unencrypted data is authenticated along with a text.
const NO_HEADER: &[u8] = &[];
const SALT_SIZE: usize = 16;
/// The id of a cluster key, followed by the sealed content key.
const SLOT_SIZE: usize = 1 + KEY_SIZE + SEAL_MAX;

/// Seals `plain` for the keys with these ids, which the cipher must have.
pub(super) fn seal(
    cipher: &dyn Cipher,
    ids: &[u8],
    plain: &[u8],
) -> Result<Vec<u8>, getrandom::Error> {
    let mut salt = [0; SALT_SIZE];
    let mut content_key = Zeroizing::new([0; KEY_SIZE]);
    getrandom::fill(&mut salt)?;
    getrandom::fill(content_key.as_mut())?;
    let sender = pseudo_sender(salt);
    // The count always fits, because a readable key file has fewer than a thousand keys.
    let count = u16::try_from(ids.len()).unwrap_or(u16::MAX);
    let mut sealed = [&salt[..], &count.to_be_bytes()].concat();
    for &id in ids {
        sealed.push(id);
        cipher.derive(Some(id), &sender, LANE).seal(
            NONCE,
            NO_HEADER,
            content_key.as_ref(),
            &mut sealed,
        );
    }

    let seal = match ids {
        [] => cipher.derive(None, &sender, LANE),
        _ => content_seal(&content_key, &sender),
    };
    seal.seal(NONCE, NO_HEADER, plain, &mut sealed);
    Ok(sealed)
}

/// Returns the text, or `None` if the cipher has none of its keys or it is damaged.
pub(super) fn open(cipher: &dyn Cipher, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (salt, rest) = sealed.split_first_chunk()?;
    let (count, rest) = rest.split_first_chunk()?;
    let count = usize::from(u16::from_be_bytes(*count));
    let (slots, text) = rest.split_at_checked(count * SLOT_SIZE)?;
    let sender = pseudo_sender(*salt);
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

/// Opens a copy of `sealed`, because a [`Seal`] decrypts in place.
fn open_copy(seal: &dyn Seal, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut copy = Zeroizing::new(sealed.to_vec());
    seal.open(NONCE, NO_HEADER, &mut copy).map(|plain| plain.to_vec().into())
}

/// Keys are normally bound to the name of the cluster. A random key needs no such name.
fn content_seal(key: &[u8; KEY_SIZE], sender: &MemberId) -> Box<dyn Seal> {
    Aead::new(&ClusterKey::from_random(*key), "").derive(sender, LANE)
}

/// The cipher derives its keys from the identity of a member. An envelope uses a made-up identity,
/// in which only the salt varies.
const fn pseudo_sender(salt: [u8; SALT_SIZE]) -> MemberId {
    MemberId { node: NodeId::MIN, incarnation: Incarnation(0), salt: Salt(salt) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_crypto::ClusterCipher;

    const TEXT: &[u8] = b"a password of a fence device";

    /// A cipher with keys that are each given by an id, and by one byte that is repeated.
    fn cipher(keys: &[(u8, u8)]) -> ClusterCipher {
        let key = |&(id, byte): &(u8, u8)| ClusterKey::from_random([byte; KEY_SIZE]).with_id(id);
        ClusterCipher::new("alpha", &keys.iter().map(key).collect::<Vec<_>>())
    }

    #[test]
    fn only_the_keys_of_an_envelope_open_it() {
        let sealed = seal(&cipher(&[(1, 1), (0, 7)]), &[1, 0], TEXT).unwrap();
        assert!(!sealed.windows(TEXT.len()).any(|part| part == TEXT));
        // Either key alone, and a right key beside a wrong one.
        for keys in [&[(0, 7)][..], &[(1, 1)], &[(1, 9), (0, 7)]] {
            assert_eq!(open(&cipher(keys), &sealed).unwrap().as_slice(), TEXT, "{keys:?}");
        }
        // No key, a right secret under another id, and the right ids with wrong secrets.
        for keys in [&[][..], &[(2, 1)], &[(0, 9), (1, 9)]] {
            assert_eq!(open(&cipher(keys), &sealed), None, "{keys:?}");
        }
    }

    #[test]
    fn a_damaged_envelope_does_not_open() {
        let cipher = cipher(&[(0, 7)]);
        // Without keys there is only a checksum, which does not cover the salt.
        for (ids, first_checked) in [(&[][..], SALT_SIZE), (&[0], 0)] {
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
