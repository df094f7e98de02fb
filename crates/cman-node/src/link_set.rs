//! The links of a node. A *link* is one of up to eight networks that connect the nodes, and is
//! identified by a number from 0 to 7.

/// A set of links, by number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LinkSet(u8);

cman_wire::record!(LinkSet(u8));

impl LinkSet {
    /// All links that there are.
    pub const ALL: Self = Self(u8::MAX);

    /// The set of just this link, whose number must be below 8.
    #[must_use]
    pub const fn only(link: u8) -> Self {
        Self(1_u8.wrapping_shl(link as u32))
    }

    /// One bit for each link.
    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// Whether the link is in the set.
    #[must_use]
    pub const fn contains(self, link: u8) -> bool {
        self.0 & Self::only(link).0 != 0
    }

    /// The union of the two sets.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// The links of this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Links {
    /// Their numbers, ascending. With equal quality, messages prefer the first one.
    pub numbers: Vec<u8>,
    /// Whether the messages for a node travel only on the best link, instead of on all.
    pub passive: bool,
}
