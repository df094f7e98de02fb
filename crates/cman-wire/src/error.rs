//! Why received bytes were refused.

use core::fmt;

/// Why received bytes are not a datagram, a frame or a part.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum WireError {
    /// The bytes do not begin with the magic number.
    NoMagic,
    /// The version of the header is unknown.
    HeaderVersion(u8),
    /// The bytes end before a required value.
    Truncated,
    /// Bytes are left over after the last value.
    Trailing,
    /// A value is invalid. The text names its field or type.
    Value(&'static str),
    /// A list is longer than its limit, or than the remaining bytes could hold. The text names the
    /// list.
    TooMany(&'static str),
    /// A list is not in ascending order. The text names the list.
    Unsorted(&'static str),
    /// A relayed frame is itself a relay.
    NestedRelay,
    /// The kind of the frame is unknown. It may come from a later release, so the decoder skips the
    /// frame and keeps the rest of the datagram.
    UnknownKind(u8),
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMagic => write!(f, "not a cman datagram"),
            Self::HeaderVersion(version) => write!(f, "unknown header version {version}"),
            Self::Truncated => write!(f, "ends too early"),
            Self::Trailing => write!(f, "bytes left over after the last value"),
            Self::Value(field) => write!(f, "impossible value of {field}"),
            Self::TooMany(list) => write!(f, "too many {list}"),
            Self::Unsorted(list) => write!(f, "{list} out of order"),
            Self::NestedRelay => write!(f, "a relay within a relay"),
            Self::UnknownKind(kind) => write!(f, "unknown kind of frame {kind}"),
        }
    }
}

impl core::error::Error for WireError {}
