//! Counts, packs and seals outgoing frames.

use cman_crypto::{Cipher, SEAL_MAX, Seal};
use cman_types::{MemberId, NodeId, limits::DATAGRAM_MAX};
use cman_wire::{Frame, HEADER_SIZE, Header, Packer, WIRE_VERSION};

/// Bytes of frames that fit one datagram.
pub(crate) const PAYLOAD_MAX: usize = DATAGRAM_MAX - HEADER_SIZE - SEAL_MAX;

/// An outgoing lane.
#[derive(Debug)]
pub(super) struct OutgoingLane {
    /// The header of the last datagram. Its counter is the nonce, which is never reused.
    header: Header,
    /// The encoded header; kept to avoid an allocation.
    clear: Vec<u8>,
    /// The key of this node with the cluster's present key.
    seal: Box<dyn Seal>,
    packer: Packer,
}

impl OutgoingLane {
    pub(super) fn new(
        me: MemberId,
        cluster: u64,
        lane: u8,
        key: Option<u8>,
        cipher: &dyn Cipher,
    ) -> Self {
        let header = Header {
            wire_version: WIRE_VERSION,
            lane,
            key,
            cluster,
            sender: me,
            receiver: None,
            counter: 0,
        };
        Self {
            header,
            clear: Vec::with_capacity(HEADER_SIZE),
            seal: cipher.derive(key, &me, lane),
            packer: Packer::new(PAYLOAD_MAX),
        }
    }

    /// Seals with another key of the cluster from now on. The counter goes on.
    pub(super) fn set_key(&mut self, key: Option<u8>, cipher: &dyn Cipher) {
        if self.header.key != key {
            self.header.key = key;
            self.seal = cipher.derive(key, &self.header.sender, self.header.lane);
        }
    }

    /// Calls `send` with each sealed datagram.
    pub(super) fn seal(
        &mut self,
        wire_version: u8,
        receiver: Option<NodeId>,
        frames: &[Frame],
        mut send: impl FnMut(Vec<u8>),
    ) {
        let Self { header, clear, seal, packer } = self;
        (header.wire_version, header.receiver) = (wire_version, receiver);
        let left_out = packer.pack(frames, |plain| {
            send(seal_one(header, clear, seal.as_ref(), plain));
        });
        if left_out > 0 {
            tracing::error!(left_out, "frames were too long to send: please report this");
        }
    }

    /// Seals bytes that need not be frames.
    #[cfg(test)]
    pub(super) fn seal_raw(&mut self, plain: &[u8]) -> Vec<u8> {
        seal_one(&mut self.header, &mut self.clear, self.seal.as_ref(), plain)
    }
}

/// Builds the next datagram of the lane.
fn seal_one(header: &mut Header, clear: &mut Vec<u8>, seal: &dyn Seal, plain: &[u8]) -> Vec<u8> {
    header.counter += 1;
    clear.clear();
    header.write(clear);
    let mut bytes = Vec::with_capacity(HEADER_SIZE + plain.len() + SEAL_MAX);
    bytes.extend_from_slice(clear);
    seal.seal(header.counter, clear, plain, &mut bytes);
    bytes
}
