//! The limits for the messages that programs send to each other through the cluster.

/// The longest message to a process group, in bytes.
pub const GROUP_MESSAGE_MAX: usize = 4 << 20;

/// The longest message to a numbered port, which is how programs that use libcman communicate.
pub const PORT_MESSAGE_MAX: usize = 1492;
