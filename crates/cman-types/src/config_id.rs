//! The identity of a configuration.

/// Identifies a configuration by its version and its content.
///
/// Ids are ordered, and the greater one counts as newer. If two administrators have given the same
/// version to different files, the hash decides, so that all nodes prefer the same one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ConfigId {
    /// The version that its author gave it.
    pub version: u64,
    /// A hash of the file, of the votes and timeouts that follow from it, and of the cluster's
    /// encryption key (CF-08).
    pub hash: u64,
}
