//! Protects the datagrams that the nodes of a cluster exchange.
//!
//! A datagram has a clear header, followed by its content. To *seal* it means to encrypt the
//! content, and to append a tag that authenticates both parts. The receiver *opens* it again.
//!
//! All nodes share one secret, the cluster's key. From that, each sender derives keys of its own:
//! one for each run of its daemon (an *incarnation*), and for each *lane*. The two lanes are
//! separate UDP ports, for the membership protocol (0) and for the messages of programs (1).
//!
//! | module | content |
//! |---|---|
//! | [`key`] | a key of the cluster |
//! | [`key_file`] | the file with the cluster's keys |
//! | `aead` | encryption, on by default (feature `aws-lc`) |
//! | `cluster_cipher` | the cipher of a cluster, whose keys change (feature `aws-lc`) |
//! | [`plain`] | `encryption off`: a checksum and the cluster's identity |
//! | [`replay`] | detects repeated counters of a sender |
//!
//! Keys never appear in `Debug` output or errors, and are wiped when dropped.
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]

#[cfg(feature = "aws-lc")]
pub mod aead;
#[cfg(feature = "aws-lc")]
pub mod cluster_cipher;
pub mod key;
pub mod key_file;
pub mod plain;
pub mod replay;
#[cfg(test)]
mod tests;

#[cfg(feature = "aws-lc")]
pub use aead::Aead;
#[cfg(feature = "aws-lc")]
pub use cluster_cipher::ClusterCipher;
pub use key::{ClusterKey, KeyError};
pub use key_file::KeyFile;
pub use plain::Plain;
pub use replay::ReplayWindow;

use cman_types::MemberId;
use core::fmt::Debug;

/// The most by which sealing lengthens a datagram, in bytes.
pub const SEAL_MAX: usize = 16;

/// Derives the keys of senders from the cluster's key. This is a trait so that the protocol depends
/// on no library for cryptography, and so that the simulator and the code that records a node's
/// inputs can supply their own ciphers.
pub trait Cipher: Send + Debug {
    /// Derives the key with which one incarnation of one node seals its datagrams on one lane.
    ///
    /// While the cluster's key is being replaced there are several, and `key` is the id of the one
    /// to use. If that id is unknown, the result opens nothing. `None` means that encryption is
    /// switched off, so that datagrams carry only a checksum.
    fn derive(&self, key: Option<u8>, sender: &MemberId, lane: u8) -> Box<dyn Seal>;
}

/// One sender's key on one lane.
pub trait Seal: Send + Debug {
    /// Appends the sealed form of `plain` to `out`, and authenticates `clear` with it. The result
    /// is at most [`SEAL_MAX`] bytes longer than `plain`. `counter` is the nonce: the caller must
    /// use each value once.
    fn seal(&self, counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>);

    /// Opens `sealed` in place and returns the content. Returns `None` if it was not sealed with
    /// this key, counter and clear header.
    fn open<'a>(&self, counter: u64, clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]>;
}
