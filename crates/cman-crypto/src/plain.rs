//! The cipher for clusters that have switched encryption off.
//!
//! A datagram then carries only a checksum, which also depends on the cluster's name. That detects
//! damaged datagrams, and those of other clusters. It does not protect against attackers.
//!
//! Here, to *seal* a datagram is to append that checksum, and to *open* it is to verify it. The
//! checksum covers the header (`clear`), the content (`plain`), and the datagram's `counter`.

use crate::{Cipher, Seal};
use cman_types::MemberId;

/// The size of the checksum in bytes.
const CHECKSUM_SIZE: usize = 8;

/// The cipher that does not encrypt.
#[derive(Clone, Debug)]
pub struct Plain {
    /// A hash of the cluster's name, from which every checksum starts.
    identity: u64,
}

impl Plain {
    /// Creates the cipher of the cluster with this name.
    #[must_use]
    pub fn new(cluster_name: &str) -> Self {
        let mut sum = Sum::new(0);
        sum.add(b"cman plain 1");
        sum.add(cluster_name.as_bytes());
        Self { identity: sum.0 }
    }
}

impl Cipher for Plain {
    fn derive(&self, _key: Option<u8>, _sender: &MemberId, lane: u8) -> Box<dyn Seal> {
        // The sender need not be added here, because the checksum covers the header that names it.
        let mut sum = Sum::new(self.identity);
        sum.add(&[lane]);
        Box::new(Checksum { identity: sum.0 })
    }
}

/// Computes the checksums for one *lane*, which is one of the cluster's two UDP ports.
#[derive(Debug)]
struct Checksum {
    /// A hash of the cluster's name and the lane.
    identity: u64,
}

impl Checksum {
    fn sum(&self, counter: u64, clear: &[u8], plain: &[u8]) -> [u8; CHECKSUM_SIZE] {
        let mut sum = Sum::new(self.identity ^ counter);
        sum.add(clear);
        sum.add(plain);
        sum.0.to_be_bytes()
    }
}

impl Seal for Checksum {
    fn seal(&self, counter: u64, clear: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(plain);
        out.extend_from_slice(&self.sum(counter, clear, plain));
    }

    fn open<'a>(&self, counter: u64, clear: &[u8], sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (plain, sum) = sealed.split_last_chunk::<CHECKSUM_SIZE>()?;
        if *sum == self.sum(counter, clear, plain) { Some(plain) } else { None }
    }
}

/// A 64-bit checksum. A bijection mixes each word of eight bytes, and each length, into the state.
/// So damage within one word is always detected, and other damage with a probability of 1 - 2^-64.
struct Sum(u64);

impl Sum {
    const fn new(start: u64) -> Self {
        Self(mix(start))
    }

    fn add(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.0 = mix(self.0 ^ u64::from_le_bytes(*word));
        }

        // The last word is padded with zeros. The length tells that padding from real zeros.
        let tail = rest.iter().rev().fold(0, |tail, byte| tail << 8 | u64::from(*byte));
        self.0 = mix(self.0 ^ tail);
        self.0 = mix(self.0 ^ u64::try_from(bytes.len()).unwrap_or(u64::MAX));
    }
}

/// The last step of splitmix64 (Steele, Lea and Flood, 2014): a bijection in which each bit of the
/// input affects all bits of the output.
const fn mix(state: u64) -> u64 {
    let z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
