//! Limits on which several crates must agree.

/// The largest UDP payload that a node sends, in bytes. It fits into an Ethernet frame of 1500
/// bytes together with the headers of IPv6, UDP and a tunnel. On a path with a smaller MTU, IP
/// fragments the datagrams.
pub const DATAGRAM_MAX: usize = 1400;

/// The largest number of nodes in a configuration.
pub const NODES_MAX: usize = 4096;

/// For how long a node tries to carry out an administrator's change of votes before it reports a
/// failure. The unit is the token timeout, after which a silent node is declared dead.
pub const VOTE_CHANGE_TOKENS: u32 = 8;
