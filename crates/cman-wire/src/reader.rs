//! A bounds-checked cursor over received bytes, from which all decoders read.

use crate::error::WireError;
use cman_types::limits::NODES_MAX;

/// How many nodes all node sets of one message may name together.
///
/// A set is encoded as ranges of ids, so eight bytes can name thousands of nodes. A valid message
/// names each node only a few times.
const TOTAL_NODES_MAX: usize = 8 * NODES_MAX;

/// Reads values from the front of received bytes. It never panics, and checks every length.
#[derive(Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    /// How much of [`TOTAL_NODES_MAX`] is left.
    nodes_left: usize,
    /// Whether the reader is inside a *relay*, a message that wraps another for forwarding.
    in_relay: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, nodes_left: TOTAL_NODES_MAX, in_relay: false }
    }

    /// Returns the bytes that have not been read yet.
    #[must_use]
    #[inline]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], WireError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads one byte.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, WireError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads the length of a list. Fails if it exceeds `max`, or if the remaining bytes cannot hold
    /// that many items of `size_min` bytes. So a forged length cannot make the caller allocate much
    /// memory. `name` is what the error calls the list.
    #[inline]
    pub(crate) fn count(
        &mut self,
        name: &'static str,
        max: usize,
        size_min: usize,
    ) -> Result<usize, WireError> {
        let claimed = u32::from_be_bytes(self.array()?);
        usize::try_from(claimed)
            .ok()
            .filter(|count| *count <= max && *count <= self.rest.len() / size_min.max(1))
            .ok_or(WireError::TooMany(name))
    }

    /// Counts `count` nodes against [`TOTAL_NODES_MAX`], and fails if that limit is exceeded.
    #[inline]
    pub(crate) fn spend_nodes(&mut self, count: usize) -> Result<(), WireError> {
        self.nodes_left = self.nodes_left.checked_sub(count).ok_or(WireError::TooMany("nodes"))?;
        Ok(())
    }

    /// Notes that a relay begins, and fails if it is inside another relay. This bounds the
    /// recursion of the decoder.
    #[inline]
    pub(crate) fn enter_relay(&mut self) -> Result<(), WireError> {
        if core::mem::replace(&mut self.in_relay, true) {
            return Err(WireError::NestedRelay);
        }
        Ok(())
    }

    /// Fails if any bytes are left over.
    #[inline]
    pub(crate) fn finish(&self) -> Result<(), WireError> {
        if self.rest.is_empty() { Ok(()) } else { Err(WireError::Trailing) }
    }
}
