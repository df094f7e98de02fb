//! The unencrypted header at the start of every datagram. It tells the receiver who sent the
//! datagram, and with which key and nonce to decrypt the rest.

use crate::{error::WireError, field::Field, reader::Reader};
use cman_types::{Incarnation, MemberId, NodeId, Salt, hash::fnv_1a};

/// The first bytes of every datagram.
pub const MAGIC: [u8; 4] = *b"CMAN";

/// The version of the header's layout and of the encryption. No other version is accepted.
pub const HEADER_VERSION: u8 = 2;

/// The header's size in bytes: the magic, five single bytes, the cluster, the sender's node id,
/// incarnation and salt, the receiver, and the counter.
pub const HEADER_SIZE: usize = 4 + 5 + 8 + 4 + 8 + 16 + 4 + 8;

/// The flag that marks an encrypted datagram.
const ENCRYPTED: u8 = 1;

/// The header of a datagram. It is not encrypted, but is authenticated together with the
/// rest.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Header {
    /// The version of the encoding of the frames, which are the messages that follow the header.
    pub wire_version: u8,
    /// Which of the two UDP ports the datagram belongs to: 0 for control, 1 for data. The value 2
    /// marks the notice that a daemon has exited.
    pub lane: u8,
    /// The id of the cluster key with which the rest is encrypted, or `None` if the rest has only a
    /// checksum.
    pub key: Option<u8>,
    /// [`name_hash`] of the cluster's name.
    pub cluster: u64,
    /// The sending node, and its *incarnation*: the present run of its daemon.
    pub sender: MemberId,
    /// The only node that may accept the datagram, or `None` if it is for all. This prevents a
    /// datagram for one node from being replayed to another.
    pub receiver: Option<NodeId>,
    /// Counts the datagrams of this incarnation on this lane. It serves as the nonce.
    pub counter: u64,
}

impl Header {
    /// Appends the header to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&MAGIC);
        let flags = if self.key.is_some() { ENCRYPTED } else { 0 };
        let key_id = self.key.unwrap_or(0);
        out.extend_from_slice(&[HEADER_VERSION, self.wire_version, flags, self.lane, key_id]);
        self.cluster.write(out);
        self.sender.write(out);
        // No node has the id 0, so it stands for all nodes.
        self.receiver.map_or(0, NodeId::get).write(out);
        self.counter.write(out);
    }

    /// Parses the header, and returns it together with the rest of the datagram.
    ///
    /// Unknown flags are ignored. A change that older releases must not ignore needs a new header
    /// version.
    pub fn parse(datagram: &[u8]) -> Result<(Self, &[u8]), WireError> {
        let mut input = Reader::new(datagram);
        if input.array().map_err(|_| WireError::NoMagic)? != MAGIC {
            return Err(WireError::NoMagic);
        }
        let [version, wire_version, flags, lane, key_id] = input.array()?;
        if version != HEADER_VERSION {
            return Err(WireError::HeaderVersion(version));
        }

        let cluster = u64::read(&mut input)?;
        let sender = MemberId {
            node: NodeId::read(&mut input)?,
            incarnation: Incarnation::read(&mut input)?,
            salt: Salt::read(&mut input)?,
        };
        let receiver = NodeId::new(u32::read(&mut input)?);
        let counter = u64::read(&mut input)?;

        let key = (flags & ENCRYPTED != 0).then_some(key_id);
        let header = Self { wire_version, lane, key, cluster, sender, receiver, counter };
        Ok((header, input.rest()))
    }
}

/// Returns the 64-bit FNV-1a hash that stands for the cluster's name in the header. It tells
/// clusters on the same network apart, and gives no security.
#[must_use]
pub fn name_hash(name: &str) -> u64 {
    fnv_1a(name.as_bytes())
}
