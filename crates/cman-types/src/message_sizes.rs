//! How large the message of a program may be.

/// Longest message to a group, in bytes.
pub const GROUP_MESSAGE_MAX: usize = 4 << 20;

/// Longest message to a port, in bytes.
pub const PORT_MESSAGE_MAX: usize = 1492;
