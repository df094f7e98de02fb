//! The ways in which a test or a benchmark overloads a cluster.
//!
//! In each case, the program `cpg_overload` floods a process group with messages.

use super::TOKEN_MS;
use crate::conf::Conf;
use clap::ValueEnum;
use std::fmt;

/// A kind of overload. If only one node sends, it is the first. The slow or lost node is the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Case {
    /// One program needs 20 ms for each message of 64 KiB
    SlowReader,
    /// The links have a gigabit, but one port has 100 Mbit/s
    SlowPort,
    /// All links have 100 Mbit/s, and all nodes send
    SlowLinks,
    /// One message of 1 MiB crosses links of 10 Mbit/s, by unicast
    LargeMessage,
    /// Each node sends 4 MiB over links of 20 Mbit/s
    Bursts,
    /// Five nodes flood with messages of 64 bytes
    SmallMessages,
    /// Five nodes flood with messages of 16 bytes, and one is cut off
    CutOff,
}

impl Case {
    /// The size of the cluster.
    #[must_use]
    pub const fn nodes(self) -> usize {
        match self {
            Self::SmallMessages | Self::CutOff => 5,
            _ => 3,
        }
    }

    /// Returns the `cluster.conf` for cman.
    #[must_use]
    pub fn configuration(self) -> String {
        let mut conf = Conf::new(self.nodes()).token(TOKEN_MS);
        if self == Self::LargeMessage {
            conf.cman = "transport=\"udpu\"".to_owned();
        }
        conf.to_xml()
    }

    /// The nodes that must keep their membership, their quorum and their locks.
    pub(super) fn healthy_nodes(self) -> Vec<usize> {
        let last = if self == Self::CutOff { self.nodes() - 1 } else { self.nodes() };
        (1..=last).collect()
    }

    /// The rate of a node's link in Mbit/s, if it is limited.
    pub(super) const fn megabits(self, node: usize) -> Option<u32> {
        match self {
            Self::SlowPort if node < self.nodes() => Some(1000),
            Self::SlowPort | Self::SlowLinks => Some(100),
            Self::LargeMessage => Some(10),
            Self::Bursts => Some(20),
            Self::SlowReader | Self::SmallMessages | Self::CutOff => None,
        }
    }

    /// Returns the arguments for the `cpg_overload` that is in the flooded group on `node`. It
    /// sends up to `count` messages of `size` bytes, spends `read_ms` on each that it receives, and
    /// exits early when it has received `total`.
    pub(super) fn bulk_arguments(self, node: usize) -> String {
        let size = match self {
            Self::LargeMessage => 1 << 20,
            Self::SmallMessages => 64,
            Self::CutOff => 16,
            _ => 64 << 10,
        };
        let count = match self {
            Self::SlowReader | Self::SlowPort | Self::LargeMessage if node > 1 => 0,
            Self::LargeMessage => 1,
            Self::Bursts => 64,
            _ => u64::MAX,
        };
        let total = match self {
            Self::LargeMessage => 1,
            Self::Bursts => count * self.nodes() as u64,
            _ => u64::MAX,
        };
        let read_ms = if self == Self::SlowReader && node == self.nodes() { 20 } else { 0 };
        format!("bulk {size} {count} {total} {read_ms}")
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}
