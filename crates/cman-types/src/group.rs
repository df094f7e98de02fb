//! Process groups. A group is a named set of processes, on any nodes, that all receive the same
//! messages in the same order.

use crate::NodeId;
use core::{borrow::Borrow, error::Error, fmt};
use std::sync::Arc;

pub use crate::message_sizes::GROUP_MESSAGE_MAX;

/// The name of a group, which consists of up to [`GroupName::SIZE_MAX`] arbitrary bytes.
///
/// Some C programs include the terminating zero byte in a name. It counts like any other byte, so
/// `x` and `x\0` are different groups.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupName(Arc<[u8]>);

impl GroupName {
    /// The length of the longest name, in bytes.
    pub const SIZE_MAX: usize = 128;

    /// Checks the bytes, and makes a name of them.
    ///
    /// # Errors
    /// Fails if the name is longer than [`Self::SIZE_MAX`].
    pub fn new(bytes: &[u8]) -> Result<Self, NameTooLong> {
        if bytes.len() > Self::SIZE_MAX {
            return Err(NameTooLong { size: bytes.len() });
        }
        Ok(Self(bytes.into()))
    }

    /// Returns the name as it was given.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for GroupName {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

/// A name of a group has too many bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NameTooLong {
    /// The length of the rejected name, in bytes.
    pub size: usize,
}

impl fmt::Display for NameTooLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { size } = self;
        let max = GroupName::SIZE_MAX;
        write!(f, "the name of the group has {size} bytes, at most {max} are possible")
    }
}

impl Error for NameTooLong {}

/// Shows the name without the zero byte that C programs put at its end.
impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.strip_suffix(&[0]).unwrap_or(&self.0);
        write!(f, "{}", text.escape_ascii())
    }
}

impl fmt::Debug for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

/// A process that can be a member of groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Process {
    /// The node on which it runs.
    pub node: NodeId,
    /// The process id that the process itself reports. In a container, this may differ from the id
    /// that the node's kernel uses for it.
    pub pid: u32,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.pid)
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.node, self.pid)
    }
}

/// Why a process joined or left a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Reason {
    /// The process asked to join the group.
    Join,
    /// The process asked to leave the group.
    Leave,
    /// Its node dropped out of the cluster.
    NodeDown,
    /// Its node joined the cluster, and the process was already in the group there.
    NodeUp,
    /// It died, or closed its connection without leaving.
    ProcessDown,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_at_most_128_bytes() {
        assert!(GroupName::new(&[b'x'; GroupName::SIZE_MAX]).is_ok());
        assert_eq!(GroupName::new(&[b'x'; 129]), Err(NameTooLong { size: 129 }));
    }

    #[test]
    fn a_final_zero_byte_is_part_of_the_name() {
        assert_ne!(GroupName::new(b"x"), GroupName::new(b"x\0"));
    }

    #[test]
    fn a_name_is_shown_escaped_and_without_its_final_zero_byte() {
        assert_eq!(GroupName::new(b"cpg\0").unwrap().to_string(), "cpg");
        assert_eq!(GroupName::new(b"a\xff\0b").unwrap().to_string(), "a\\xff\\x00b");
    }
}
