//! Whether a node that starts may vote with what it finds on its disk.

/// What a node finds at its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundState {
    /// The state file.
    pub state: StateFile,
    /// The configuration with which it starts.
    pub config: ConfigSource,
}

/// The condition of the state file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateFile {
    /// There is none.
    Missing,
    /// It or the agreed configuration is damaged, or has an unknown format.
    Unreadable,
    /// It was read.
    Read {
        /// Whether the last incarnation abstained.
        abstains: bool,
    },
}

/// Where a configuration comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigSource {
    /// This node stored it as a member of the cluster.
    Agreed,
    /// A cluster wrote it, but this node has no record of having been a member.
    WrittenByCluster,
    /// No cluster has written it, so it may found one.
    HandMade,
}

impl FoundState {
    /// Whether other nodes may count votes in a way that this node should know and does not.
    #[must_use]
    pub const fn abstains(self) -> bool {
        match (self.state, self.config) {
            (StateFile::Unreadable, _)
            | (_, ConfigSource::WrittenByCluster)
            | (StateFile::Missing, ConfigSource::Agreed) => true,
            (StateFile::Missing, ConfigSource::HandMade) => false,
            (StateFile::Read { abstains }, _) => abstains,
        }
    }
}
