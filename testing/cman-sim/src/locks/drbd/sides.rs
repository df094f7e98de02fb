//! The two sides of a simulated DRBD resource, indexed by the hosts that have them.
//!
//! These are hosts 0 and 1 at first, but that changes when a machine is replaced. Indexing is only
//! for these two hosts. Use [`Sides::get`] for a host that may have no copy.

use core::ops::{Index, IndexMut};

use super::side::Side;

#[derive(Debug)]
pub(super) struct Sides {
    pub(super) hosts: [usize; 2],
    sides: [Side; 2],
}

impl Default for Sides {
    fn default() -> Self {
        Self { hosts: [0, 1], sides: Default::default() }
    }
}

impl Sides {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Side> {
        self.sides.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Side> {
        self.sides.iter_mut()
    }

    pub(super) fn get(&self, host: usize) -> Option<&Side> {
        self.hosts.contains(&host).then(|| &self[host])
    }

    pub(super) fn get_mut(&mut self, host: usize) -> Option<&mut Side> {
        self.hosts.contains(&host).then(|| &mut self[host])
    }

    /// The side of a host, and that of its peer.
    pub(super) fn pair(&mut self, host: usize) -> (&mut Side, &mut Side) {
        let is_first = self.position(host) == 0;
        let [first, second] = &mut self.sides;
        if is_first { (first, second) } else { (second, first) }
    }

    fn position(&self, host: usize) -> usize {
        debug_assert!(self.hosts.contains(&host), "host {host} has no copy");
        usize::from(host != self.hosts[0])
    }
}

impl Index<usize> for Sides {
    type Output = Side;

    fn index(&self, host: usize) -> &Side {
        &self.sides[self.position(host)]
    }
}

impl IndexMut<usize> for Sides {
    fn index_mut(&mut self, host: usize) -> &mut Side {
        self.pair(host).0
    }
}
