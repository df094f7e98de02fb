//! The names of barriers. A barrier lets programs on several nodes wait until all have arrived.

use core::{error::Error, fmt};
use std::sync::Arc;

/// The name of a barrier, which consists of 1 to [`BarrierName::SIZE_MAX`] arbitrary bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BarrierName(Arc<[u8]>);

impl BarrierName {
    /// The length of the longest name, in bytes.
    pub const SIZE_MAX: usize = 32;

    /// Checks the bytes, and makes a name of them.
    ///
    /// # Errors
    /// Fails if the name is empty, or longer than [`Self::SIZE_MAX`].
    pub fn new(bytes: &[u8]) -> Result<Self, BadBarrierName> {
        if (1..=Self::SIZE_MAX).contains(&bytes.len()) {
            Ok(Self(bytes.into()))
        } else {
            Err(BadBarrierName { size: bytes.len() })
        }
    }

    /// Returns the name as it was given.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// The name of a barrier is empty or has too many bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BadBarrierName {
    /// The length of the rejected name, in bytes.
    pub size: usize,
}

impl fmt::Display for BadBarrierName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let max = BarrierName::SIZE_MAX;
        write!(f, "the name of the barrier has {} bytes, 1 to {max} are possible", self.size)
    }
}

impl Error for BadBarrierName {}

impl fmt::Display for BarrierName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.escape_ascii())
    }
}

impl fmt::Debug for BarrierName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_to_thirty_two_bytes() {
        assert_eq!(BarrierName::new(b""), Err(BadBarrierName { size: 0 }));
        assert!(BarrierName::new(&[b'x'; 32]).is_ok());
        assert_eq!(BarrierName::new(&[b'x'; 33]), Err(BadBarrierName { size: 33 }));
    }
}
