//! The sizes of frames, which are the messages between nodes.

/// The limit for the body of a frame, in bytes.
///
/// The largest frames are those of a change of membership, which list all messages that a node
/// still keeps for retransmission. They fit with room to spare.
pub const FRAME_BODY_MAX: usize = 2 * 1024 * 1024;

/// The size of what precedes the body of a frame: its kind (u8) and its length (u16).
pub(crate) const FRAME_HEAD: usize = 3;
