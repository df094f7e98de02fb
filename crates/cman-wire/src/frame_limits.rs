//! Sizes that several modules need.

/// Largest body of a frame, in bytes. A report about a full repair buffer and the plan of a view
/// change fit with room to spare.
pub const FRAME_BODY_MAX: usize = 2 * 1024 * 1024;

/// Bytes in front of a frame's body: kind and length.
pub(crate) const FRAME_HEAD: usize = 3;
