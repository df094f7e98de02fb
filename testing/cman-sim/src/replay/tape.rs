//! The cipher that a node uses while a recording of a real daemon is replayed.
//!
//! A recording contains no keys and no encrypted bytes, only the plain content of each datagram. So
//! this cipher does no cryptography. To *open* (decrypt) a datagram, it returns the recorded
//! content from the [`Tape`]. To *seal* (encrypt) one, it puts the content on the tape, where the
//! replay compares it with the recording.

use cman_crypto::{Cipher, Seal};
use cman_types::MemberId;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

/// Data exchanged between the replay and the cipher of its node.
#[derive(Debug, Default)]
pub(super) struct Tape {
    /// The recorded content of the datagram that the node is about to receive, or `None` if the
    /// real daemon could not decrypt it.
    pub(super) plaintext: Option<Vec<u8>>,
    /// How often the node opened a datagram since this was reset.
    pub(super) opened: u32,
    /// Contents that the node sealed: the clear header and the frames.
    pub(super) sealed: VecDeque<(Vec<u8>, Vec<u8>)>,
}

/// Serves as the cipher, and as each key that is derived from it.
#[derive(Clone, Debug)]
pub(super) struct TapeCipher {
    pub(super) tape: Arc<Mutex<Tape>>,
}

impl Cipher for TapeCipher {
    fn derive(&self, _key: Option<u8>, _sender: &MemberId, _lane: u8) -> Box<dyn Seal> {
        Box::new(self.clone())
    }
}

impl Seal for TapeCipher {
    fn seal(&self, _counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let mut tape = self.tape.lock().unwrap_or_else(PoisonError::into_inner);
        tape.sealed.push_back((clear.to_vec(), plain.to_vec()));
        out.extend_from_slice(plain);
    }

    fn open<'a>(&self, _counter: u64, _clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let mut tape = self.tape.lock().unwrap_or_else(PoisonError::into_inner);
        tape.opened += 1;
        let plaintext = tape.plaintext.take()?;
        // The replay made the datagram long enough.
        let buffer = sealed.get_mut(..plaintext.len())?;
        buffer.copy_from_slice(&plaintext);
        Some(buffer)
    }
}
