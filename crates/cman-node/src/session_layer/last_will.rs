//! The *last will* is a datagram which says that an incarnation (one run of a daemon) has ended.
//!
//! A daemon that crashes cannot announce it, and the other nodes would have to wait for a timeout.
//! So the daemon seals (encrypts and authenticates) its last will in advance, and another process
//! on the same machine sends it when the daemon has exited.

use super::{SessionLayer, drop_counters::DropReason};
use cman_types::MemberId;
use cman_wire::{Header, header::HEADER_SIZE};

/// A *lane* is a stream of datagrams with its own derived key and counter. This lane number marks a
/// last will. Unlike the lanes for control (0) and data (1), it has no UDP port.
pub(super) const LANE: u8 = 2;

/// The counter, and so the nonce, of every last will. Reusing it is safe, because all wills that
/// an incarnation seals with one key are identical.
const COUNTER: u64 = 1;

impl SessionLayer {
    /// Seals the last will of this incarnation with the current key of the cluster.
    pub fn last_will(&self) -> Vec<u8> {
        let header = Header {
            wire_version: self.wire_version,
            lane: LANE,
            key: self.keys.current(),
            cluster: self.cluster_hash,
            sender: self.me,
            receiver: None,
            counter: COUNTER,
        };
        let mut clear = Vec::with_capacity(HEADER_SIZE);
        header.write(&mut clear);

        // The will has no content. Its seal only authenticates the header, which is in the clear.
        let mut bytes = clear.clone();
        self.cipher.derive(header.key, &self.me, LANE).seal(COUNTER, &clear, &[], &mut bytes);
        bytes
    }

    /// Returns the incarnation whose last will has arrived since the previous call, if any.
    pub fn poll_ended(&mut self) -> Option<MemberId> {
        self.ended.take()
    }

    /// Authenticates the last will of another incarnation, and records that it has ended.
    ///
    /// That such a datagram exists is the whole message, so its wire version and content are
    /// ignored. So is its source address, because it is sent from an arbitrary port.
    pub(super) fn open_last_will(
        &mut self,
        header: &Header,
        clear: &[u8],
        sealed: &mut [u8],
    ) -> Result<(), DropReason> {
        if header.counter != COUNTER {
            return Err(DropReason::Malformed);
        }
        let seal = self.cipher.derive(header.key, &header.sender, LANE);
        seal.open(COUNTER, clear, sealed).ok_or(DropReason::Unauthenticated)?;
        self.ended = Some(header.sender);
        Ok(())
    }
}
