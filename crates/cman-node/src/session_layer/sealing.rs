//! Turns outgoing frames into datagrams.
//!
//! A datagram consists of a header in the clear, followed by frames that are *sealed*: encrypted
//! and authenticated, or only checksummed if encryption is off. The control port and the data port
//! each form a *lane*, which has its own derived key and numbers its datagrams with a counter.

use cman_crypto::{Cipher, SEAL_MAX, Seal};
use cman_types::{MemberId, NodeId, limits::DATAGRAM_MAX};
use cman_wire::{Frame, HEADER_SIZE, Header, Packer, WIRE_VERSION};

/// How many bytes of frames fit into one datagram.
pub(crate) const PAYLOAD_MAX: usize = DATAGRAM_MAX - HEADER_SIZE - SEAL_MAX;

/// The state for sending on one lane.
#[derive(Debug)]
pub(super) struct OutgoingLane {
    /// The header of the last datagram. Its counter is the nonce, which is never reused.
    header: Header,
    /// A buffer for the encoded header, which saves an allocation per datagram.
    header_bytes: Vec<u8>,
    /// The key of this incarnation and lane, derived from the cluster key that `header` names.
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
            header_bytes: Vec::with_capacity(HEADER_SIZE),
            seal: cipher.derive(key, &me, lane),
            packer: Packer::new(PAYLOAD_MAX),
        }
    }

    /// Switches to another cluster key. The counter is not reset, so that receivers detect replays
    /// across keys.
    pub(super) fn set_key(&mut self, key: Option<u8>, cipher: &dyn Cipher) {
        if self.header.key != key {
            self.header.key = key;
            self.seal = cipher.derive(key, &self.header.sender, self.header.lane);
        }
    }

    /// Packs the frames into datagrams, and calls `send` with each one.
    pub(super) fn seal(
        &mut self,
        wire_version: u8,
        receiver: Option<NodeId>,
        frames: &[Frame],
        mut send: impl FnMut(Vec<u8>),
    ) {
        let Self { header, header_bytes, seal, packer } = self;
        header.wire_version = wire_version;
        header.receiver = receiver;

        let left_out = packer.pack(frames, |plain| {
            send(seal_one(header, header_bytes, seal.as_ref(), plain));
        });
        if left_out > 0 {
            tracing::error!(left_out, "frames were too long to send: please report this");
        }
    }

    /// Seals bytes that need not be frames.
    #[cfg(test)]
    pub(super) fn seal_raw(&mut self, plain: &[u8]) -> Vec<u8> {
        seal_one(&mut self.header, &mut self.header_bytes, self.seal.as_ref(), plain)
    }
}

/// Builds the next datagram of the lane.
fn seal_one(
    header: &mut Header,
    header_bytes: &mut Vec<u8>,
    seal: &dyn Seal,
    plain: &[u8],
) -> Vec<u8> {
    header.counter += 1;
    header_bytes.clear();
    header.write(header_bytes);

    let mut bytes = Vec::with_capacity(HEADER_SIZE + plain.len() + SEAL_MAX);
    bytes.extend_from_slice(header_bytes);
    seal.seal(header.counter, header_bytes, plain, &mut bytes);
    bytes
}
