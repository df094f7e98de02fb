//! The last will of an incarnation: a datagram that says that it has ended. It is sealed
//! while the node runs, and another process of its machine sends it afterwards.

use super::{SessionLayer, drop_counters::DropReason};
use cman_types::MemberId;
use cman_wire::{Header, header::HEADER_SIZE};

/// The number in the header and in the derivation of keys. No socket belongs to this lane.
pub(super) const LANE: u8 = 2;

/// The only counter of this lane. All wills of an incarnation are the same datagram, unless the
/// cluster's key changes.
const COUNTER: u64 = 1;

impl SessionLayer {
    /// Seals the last will of this incarnation with the present key of the cluster.
    pub fn last_will(&self) -> Vec<u8> {
        let header = Header {
            wire_version: self.wire_versions.0,
            lane: LANE,
            key: self.keys.current(),
            cluster: self.cluster,
            sender: self.me,
            receiver: None,
            counter: COUNTER,
        };
        let mut clear = Vec::with_capacity(HEADER_SIZE);
        header.write(&mut clear);
        let mut bytes = clear.clone();
        self.cipher.derive(header.key, &self.me, LANE).seal(COUNTER, &clear, &[], &mut bytes);
        bytes
    }

    /// An incarnation whose last will was opened since the last call.
    pub fn poll_ended(&mut self) -> Option<MemberId> {
        self.ended.take()
    }

    /// Opens the last will of another incarnation. Only that incarnation can have sealed it, so its
    /// wire version and content do not matter. It proves nothing about the address from which it
    /// comes.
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
