//! A set of ports.

use cman_wire::record;
use core::fmt;

/// Bytes of a set.
const SIZE: usize = 32;

/// The ports that a node has bound. Port 0 is always among them: it is the node's own (PT-17).
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PortSet {
    /// Port `p` is bit `p % 8` of byte `p / 8`.
    bits: [u8; SIZE],
}

impl Default for PortSet {
    /// Port 0 only.
    fn default() -> Self {
        let mut bits = [0; SIZE];
        bits[0] = 1;
        Self { bits }
    }
}

impl fmt::Debug for PortSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// The byte and the bit of a port.
const fn place(port: u8) -> (usize, u8) {
    ((port / 8) as usize, 1 << (port % 8))
}

impl PortSet {
    /// Whether the port is bound.
    #[must_use]
    pub fn contains(&self, port: u8) -> bool {
        let (byte, bit) = place(port);
        self.bits.get(byte).is_some_and(|bits| bits & bit != 0)
    }

    /// The ports, ascending.
    pub fn iter(&self) -> impl Iterator<Item = u8> {
        let set = *self;
        (0..=u8::MAX).filter(move |port| set.contains(*port))
    }

    /// Adds or removes a port. Returns whether that changed the set; port 0 never does.
    pub(crate) fn set(&mut self, port: u8, is_bound: bool) -> bool {
        let (byte, bit) = place(port);
        let changes = port != 0 && self.contains(port) != is_bound;
        if let Some(bits) = self.bits.get_mut(byte).filter(|_| changes) {
            *bits ^= bit;
        }
        changes
    }
}

record!(PortSet { bits: [u8; SIZE] }, |set| set.contains(0));

#[cfg(test)]
mod tests {
    use super::*;
    use cman_wire::field::read_all;
    use proptest::{collection::vec, prelude::*};
    use std::collections::BTreeSet;

    #[test]
    fn port_0_stays() {
        let mut set = PortSet::default();
        assert!(!set.set(0, true) && !set.set(0, false));
        assert_eq!(set.iter().collect::<Vec<_>>(), [0]);
        assert!(read_all::<PortSet>(&[0xfe; SIZE]).is_err());
    }

    #[test]
    fn bits_match_the_specification() {
        let mut set = PortSet::default();
        assert!(set.set(11, true) && set.set(255, true));
        let mut expected = [0; SIZE];
        (expected[0], expected[1], expected[31]) = (1, 8, 128);
        assert_eq!(set.bits, expected);
    }

    proptest! {
        #[test]
        fn it_is_a_set(steps in vec((any::<bool>(), 1u8..), 0..200)) {
            let (mut set, mut model) = (PortSet::default(), BTreeSet::from([0]));
            for (comes, port) in steps {
                if comes {
                    prop_assert_eq!(set.set(port, true), model.insert(port));
                } else {
                    prop_assert_eq!(set.set(port, false), model.remove(&port));
                }
                prop_assert_eq!(set.iter().collect::<BTreeSet<_>>(), model.clone());
            }
            prop_assert_eq!(read_all(&set.bits), Ok(set));
        }
    }
}
