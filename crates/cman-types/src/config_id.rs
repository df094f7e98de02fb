//! The identity of a configuration.

/// Identifies a configuration by its version and its content. The greater of two is newer; the hash
/// decides between two contents of one version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ConfigId {
    /// The version that its author gave it.
    pub version: u64,
    /// A hash of its content, of the rules that follow from it, and of the cluster's key
    /// that belongs to it (CF-08).
    pub hash: u64,
}
