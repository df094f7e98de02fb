//! The identity of a node, and of each run of its daemon.
//!
//! A daemon that restarts has forgotten everything that it kept in memory, so the protocol must not
//! confuse it with its predecessor. Each run is therefore an *incarnation* with an identity of its
//! own, the [`MemberId`].

use core::{fmt, net::SocketAddr, num::NonZeroU32};

/// The configured identity of a node, stable across restarts. Never zero.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(NonZeroU32);

impl NodeId {
    /// The lowest node id.
    pub const MIN: Self = Self(NonZeroU32::MIN);

    /// A node id from a number; `None` for zero, which is no node id.
    #[must_use]
    pub const fn new(id: u32) -> Option<Self> {
        match NonZeroU32::new(id) {
            Some(id) => Some(Self(id)),
            None => None,
        }
    }

    /// Returns the id as a plain number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0.get()
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// The number of one run of a node's daemon.
///
/// At its start, the daemon takes the wall clock in milliseconds, or its last stored number plus 1
/// if that is greater. So the number can repeat only if the stored state was lost *and* the clock
/// was set back. The [`Salt`] covers that case.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "i{}", self.0)
    }
}

/// 128 random bits drawn at every start. They separate the keys of two incarnations of a node even
/// if its state was lost or rolled back, so that no (key, nonce) pair is ever used twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Salt(pub [u8; 16]);

impl fmt::Debug for Salt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, ..] = self.0;
        write!(f, "{a:02x}{b:02x}{c:02x}")
    }
}

/// Identifies one incarnation of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId {
    /// The configured identity.
    pub node: NodeId,
    /// The number of this run of the daemon.
    pub incarnation: Incarnation,
    /// Makes this incarnation unique even without stored state.
    pub salt: Salt,
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}/{:?}", self.node, self.incarnation, self.salt)
    }
}

/// A member together with the address its datagrams come from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Member {
    /// The node and its incarnation.
    pub id: MemberId,
    /// The address of the UDP port that it uses for the membership protocol.
    pub address: SocketAddr,
}
