//! Limits of the whole product.

/// Largest UDP payload that we send, in bytes: 1500 less the headers of IPv6 and UDP, with room
/// for a tunnel. Where a path carries less, datagrams are fragmented on the way.
pub const DATAGRAM_MAX: usize = 1400;

/// Most nodes one configuration may name.
pub const NODES_MAX: usize = 4096;

/// A node tries a change of votes for so many tokens before it answers why that is not possible.
pub const VOTE_CHANGE_TOKENS: u32 = 8;
