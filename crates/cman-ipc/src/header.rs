//! The fixed-size header that precedes the body of each message on the daemon's sockets.

use crate::hello::VERSIONS;

/// The length of the header in bytes.
pub const HEADER_LEN: usize = 8;

pub(crate) struct Header {
    /// The length of the body in bytes.
    pub(crate) len: u32,
    /// The number that says which message the body contains.
    pub(crate) kind: u16,
    /// The protocol version of the body.
    pub(crate) version: u16,
}

impl Header {
    pub(crate) const fn new(len: u32, kind: u16) -> Self {
        Self { len, kind, version: *VERSIONS.end() }
    }

    pub(crate) fn to_bytes(&self) -> [u8; HEADER_LEN] {
        let [a, b, c, d] = self.len.to_le_bytes();
        let [e, f] = self.kind.to_le_bytes();
        let [g, h] = self.version.to_le_bytes();
        [a, b, c, d, e, f, g, h]
    }

    pub(crate) const fn from_bytes([a, b, c, d, e, f, g, h]: [u8; HEADER_LEN]) -> Self {
        Self {
            len: u32::from_le_bytes([a, b, c, d]),
            kind: u16::from_le_bytes([e, f]),
            version: u16::from_le_bytes([g, h]),
        }
    }
}
