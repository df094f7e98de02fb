//! Decides whether a starting node may vote, given what it finds on its disk.
//!
//! The way in which votes are counted can change while a cluster runs, for example when a node is
//! removed. Each node stores these changes in its state file. A node that has lost the file might
//! count by outdated rules, and help to form a second majority. So it *abstains*: it can be a
//! member, but its votes do not count until the cluster has brought it up to date.

/// What a node finds at its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundState {
    pub state: StateFile,
    /// The configuration with which it starts.
    pub config: ConfigSource,
}

/// The condition of the state file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateFile {
    /// There is no state file.
    Missing,
    /// The state file or the stored configuration is damaged, or has an unknown format.
    Unreadable,
    /// The state file is intact.
    Read {
        /// Whether the node was still abstaining when its daemon last ran.
        abstains: bool,
    },
}

/// Where a configuration comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigSource {
    /// This node stored it as a member of the cluster.
    Agreed,
    /// The file was copied from a running cluster, and this node has no record of having been a
    /// member.
    WrittenByCluster,
    /// The file lacks the mark that a cluster puts into the files that it writes. So it counts as
    /// written by an administrator, to found a cluster.
    HandMade,
}

impl FoundState {
    /// Whether the node must abstain, because it may have missed or forgotten a change of votes.
    #[must_use]
    pub const fn abstains(self) -> bool {
        match (self.state, self.config) {
            (StateFile::Unreadable, _) => true,
            // The cluster has a history that this node does not know.
            (_, ConfigSource::WrittenByCluster) => true,
            // The node has been a member, so it must have had a state file.
            (StateFile::Missing, ConfigSource::Agreed) => true,
            // The node is founding a cluster, so there is nothing that it could have missed.
            (StateFile::Missing, ConfigSource::HandMade) => false,
            (StateFile::Read { abstains }, _) => abstains,
        }
    }
}
