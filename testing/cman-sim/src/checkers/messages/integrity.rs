//! Checks that each delivered message was really sent, and is complete and unchanged (P1).
//!
//! The simulator does not store the payloads of its test messages. A payload consists of a tag, the
//! number of the message, and pseudo-random bytes that follow from that number and the sender. So
//! the expected bytes can be computed again for each delivery.

use cman_node::Deliver;
use cman_types::{MemberId, Prng};
use core::iter;

use super::Key;
use crate::violation::Violation;

/// The header has one byte for the tag, and eight for the number of the message.
const HEADER_LENGTH: usize = 9;

/// The first byte of a message says which part of the node handles it, such as groups or locks. No
/// part has this tag, so a node delivers a test message without acting on it.
const TAG: u8 = 255;

/// Builds the payload of a test message. It has `length` bytes, but at least a complete header.
pub(super) fn payload(key: &Key, length: usize) -> Vec<u8> {
    let length = length.max(HEADER_LENGTH);
    let mut bytes = Vec::with_capacity(length);
    bytes.extend_from_slice(&header(key));
    for word in filler(key) {
        match length - bytes.len() {
            0 => break,
            remaining => bytes.extend_from_slice(&word[..remaining.min(word.len())]),
        }
    }
    bytes
}

/// Whether these are the bytes of [`payload`]. It compares without allocating, because most
/// messages are compared many times.
fn is_payload(bytes: &[u8], key: &Key, length: usize) -> bool {
    let Some((received, rest)) = bytes.split_first_chunk() else { return false };
    // After the header come whole words of eight bytes, and then the beginning of one more word.
    let (words, last) = rest.as_chunks();
    let mut filler = filler(key);
    bytes.len() == length.max(HEADER_LENGTH)
        && *received == header(key)
        && words.iter().zip(&mut filler).all(|(received, word)| *received == word)
        && filler.next().is_some_and(|word| word.starts_with(last))
}

fn header(key: &Key) -> [u8; HEADER_LENGTH] {
    let mut header = [TAG; HEADER_LENGTH];
    header[1..].copy_from_slice(&key.number.to_be_bytes());
    header
}

/// The endless pseudo-random words that follow the header.
fn filler(key: &Key) -> impl Iterator<Item = [u8; 8]> {
    let mut prng = Prng::new(key.number ^ key.sender.incarnation.0);
    iter::repeat_with(move || prng.next_u64().to_be_bytes())
}

/// Whether the simulator has sent this message, and not the node itself for its groups or locks.
pub(super) fn is_test_message(deliver: &Deliver) -> bool {
    deliver.payload.first() == Some(&TAG)
}

/// The number in a delivered message.
pub(super) fn number_of(deliver: &Deliver) -> Option<u64> {
    deliver.payload.get(1..HEADER_LENGTH)?.try_into().ok().map(u64::from_be_bytes)
}

/// Compares a delivery with the message that was sent, and returns the key of that message. `sent`
/// looks up a message of the sender by its number, and returns its length and its flag `safe`,
/// which asks for delivery only when all members have the message.
pub(super) fn check(
    me: &MemberId,
    deliver: &Deliver,
    sent: impl Fn(u64) -> Option<(usize, bool)>,
) -> Result<Key, Violation> {
    let fail = |what| Err(Violation::new("message integrity", &[me.node], what));
    let Some(number) = number_of(deliver) else {
        return fail(format!("{} bytes of {:?}", deliver.payload.len(), deliver.sender));
    };
    let key = Key { sender: deliver.sender, number };
    let Some((length, safe)) = sent(number) else {
        return fail(format!("{key:?} was never sent"));
    };

    if deliver.safe != safe {
        return fail(format!("{key:?} arrives with safe {}", deliver.safe));
    }
    if !is_payload(&deliver.payload, &key, length) {
        return fail(format!("{key:?} was changed on its way"));
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{member, view};

    fn deliver(payload: Vec<u8>) -> Deliver {
        let payload = payload.into();
        Deliver { view: view(5, &[1]).id, sender: member(2), number: 1, safe: false, payload }
    }

    #[test]
    fn changed_truncated_and_unsent_messages_are_violations() {
        let key = Key { sender: member(2), number: 3 };
        let good = payload(&key, 40);
        let sent = |number| if number == key.number { Some((good.len(), false)) } else { None };
        assert_eq!(check(&member(1), &deliver(good.clone()), sent).unwrap(), key);

        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(check(&member(1), &deliver(bad), sent).is_err(), "byte {at}");
        }

        // The last byte is missing.
        assert!(check(&member(1), &deliver(good[..39].to_vec()), sent).is_err());
        // The message was never sent.
        assert!(check(&member(1), &deliver(good), |_| None).is_err());
    }
}
