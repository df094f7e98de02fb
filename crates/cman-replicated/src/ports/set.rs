//! The set of the ports that are bound on a node, as a bitmap that is also its wire format.

use cman_wire::record;
use core::fmt;

/// The size of the bitmap in bytes, with one bit for each of the 256 ports.
const SIZE: usize = 32;

/// The ports that a node has bound. Port 0 is always among them, as it belongs to the daemon
/// (PT-17).
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PortSet {
    /// Port `p` is bit `p % 8` of byte `p / 8`.
    bits: [u8; SIZE],
}

impl Default for PortSet {
    /// Returns the set that contains only port 0.
    fn default() -> Self {
        let mut bits = [0; SIZE];
        bits[0] = 1; // port 0
        Self { bits }
    }
}

impl fmt::Debug for PortSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// Returns the index of a port's byte, and the mask of its bit.
const fn bit_position(port: u8) -> (usize, u8) {
    ((port / 8) as usize, 1 << (port % 8))
}

impl PortSet {
    /// Whether the port is bound.
    #[must_use]
    pub fn contains(&self, port: u8) -> bool {
        let (index, mask) = bit_position(port);
        self.bits.get(index).is_some_and(|byte| byte & mask != 0)
    }

    /// Returns the ports in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u8> {
        let set = *self;
        (0..=u8::MAX).filter(move |port| set.contains(*port))
    }

    /// Adds a port. Returns whether that changed the set.
    pub(crate) fn insert(&mut self, port: u8) -> bool {
        let is_added = port != 0 && !self.contains(port);
        if is_added {
            self.flip(port);
        }
        is_added
    }

    /// Removes a port other than 0. Returns whether that changed the set.
    pub(crate) fn remove(&mut self, port: u8) -> bool {
        let is_removed = port != 0 && self.contains(port);
        if is_removed {
            self.flip(port);
        }
        is_removed
    }

    fn flip(&mut self, port: u8) {
        let (index, mask) = bit_position(port);
        if let Some(byte) = self.bits.get_mut(index) {
            *byte ^= mask;
        }
    }
}

// A set without port 0 is refused when it is decoded.
record!(PortSet { bits: [u8; SIZE] }, |set| set.contains(0));

#[cfg(test)]
mod tests {
    use super::*;
    use cman_wire::field::read_all;
    use proptest::{collection::vec, prelude::*};
    use std::collections::BTreeSet;

    #[test]
    fn port_0_is_always_in_the_set() {
        let mut set = PortSet::default();
        assert!(!set.insert(0));
        assert!(!set.remove(0));
        assert_eq!(set.iter().collect::<Vec<_>>(), [0]);

        let without_port_0 = [0xfe; SIZE];
        assert!(read_all::<PortSet>(&without_port_0).is_err());
    }

    #[test]
    fn bits_match_the_specification() {
        let mut set = PortSet::default();
        assert!(set.insert(11));
        assert!(set.insert(255));

        let mut expected = [0; SIZE];
        expected[0] = 1; // port 0
        expected[1] = 1 << 3; // port 11
        expected[31] = 1 << 7; // port 255
        assert_eq!(set.bits, expected);
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_set(steps in vec((any::<bool>(), 1u8..), 0..200)) {
            let mut set = PortSet::default();
            let mut model = BTreeSet::from([0]);
            for (is_insert, port) in steps {
                if is_insert {
                    prop_assert_eq!(set.insert(port), model.insert(port));
                } else {
                    prop_assert_eq!(set.remove(port), model.remove(&port));
                }
                prop_assert_eq!(set.iter().collect::<BTreeSet<_>>(), model.clone());
            }
            prop_assert_eq!(read_all(&set.bits), Ok(set));
        }
    }
}
