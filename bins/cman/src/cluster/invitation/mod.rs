//! Invitations: a member waits for one new machine, and sends it the configuration and the key of
//! the cluster over an encrypted connection.
//!
//! | module | content |
//! |---|---|
//! | [`server`] | the member's side |
//! | [`validity`] | whether an invitation has ended before its time |
//! | [`client`] | the side of the new machine |
//! | [`stream`] | the connection with its time limit |
//!
//! The crate `cman-invitation` has the line that the operator copies, and the encryption.

pub(crate) mod client;
pub(crate) mod server;
mod stream;
#[cfg(test)]
mod tests;
pub(crate) mod validity;

use zeroize::Zeroizing;

/// What a new machine needs to join.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ClusterFiles {
    /// The content of `cluster.conf`. It may hold passwords of fence devices.
    pub(crate) config: Zeroizing<Vec<u8>>,
    /// The content of the key file. Empty if the cluster does not encrypt.
    pub(crate) key: Zeroizing<Vec<u8>>,
}

/// The largest key file, in bytes.
pub(crate) const KEY_BYTES_MAX: usize = 64 << 10;
