//! How many clients may connect.

use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;

/// The limit with enough descriptors. A program with a thousand handles has two thousand
/// connections.
const CLIENTS_MAX: u64 = 4096;
/// Descriptors for each client: one to read, one to write, and one to wait for room when the client
/// reads slowly.
const DESCRIPTORS_PER_CLIENT: u64 = 3;
/// Descriptors for everything else.
const DESCRIPTORS_RESERVED: u64 = 128;
/// One connection in this many is reserved for administrators, so that other users cannot lock them
/// out.
const RESERVED_ONE_IN: u64 = 8;

/// A user other than root has at most one place in this many, so that none can lock out the others.
const USER_ONE_IN: usize = 2;

/// Enough descriptors for all clients.
pub(crate) const DESCRIPTORS_WANTED: u64 =
    DESCRIPTORS_RESERVED + CLIENTS_MAX * DESCRIPTORS_PER_CLIENT;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientLimits {
    /// Including the connections for administrators.
    pub(crate) all: usize,
    /// Without the connections for administrators.
    pub(crate) public: usize,
}

impl ClientLimits {
    /// The limits for the descriptors of this process.
    pub(crate) fn for_this_process() -> Self {
        // `None` means unlimited.
        Self::with_descriptors(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    fn with_descriptors(descriptors: u64) -> Self {
        // If there are few descriptors, clients may use half of them.
        let reserved = DESCRIPTORS_RESERVED.min(descriptors / 2);
        let all = ((descriptors - reserved) / DESCRIPTORS_PER_CLIENT).min(CLIENTS_MAX);
        let public = all - all / RESERVED_ONE_IN;
        let to_usize = |number| usize::try_from(number).unwrap_or(usize::MAX);
        Self { all: to_usize(all), public: to_usize(public) }
    }
}

/// The place of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) user: u32,
    /// How many clients it counts as.
    pub(crate) size: usize,
}

/// Which users have how many places.
#[derive(Debug)]
pub(crate) struct Places {
    limits: ClientLimits,
    taken: BTreeMap<u32, usize>,
}

impl Places {
    pub(crate) const fn new(limits: ClientLimits) -> Self {
        Self { limits, taken: BTreeMap::new() }
    }

    /// Takes a place.
    ///
    /// # Errors
    /// So many places are taken already, by all users or by this one, and there are no more.
    pub(crate) fn take(&mut self, place: Place, is_admin: bool) -> Result<(), usize> {
        let all: usize = self.taken.values().sum();
        let limit = if is_admin { self.limits.all } else { self.limits.public };
        if all + place.size > limit {
            return Err(limit);
        }
        let taken = self.taken.entry(place.user).or_default();
        let limit = self.limits.all / USER_ONE_IN;
        if place.user != 0 && *taken + place.size > limit {
            return Err(limit);
        }
        *taken += place.size;
        Ok(())
    }

    pub(crate) fn free(&mut self, place: Place) {
        if let Some(taken) = self.taken.get_mut(&place.user) {
            *taken -= place.size;
            if *taken == 0 {
                self.taken.remove(&place.user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_cannot_lock_out_the_others() {
        let mut places = Places::new(ClientLimits { all: 8, public: 7 });
        let place = |user, size| Place { user, size };
        for _ in 0..3 {
            assert_eq!(places.take(place(7, 1), false), Ok(()));
        }
        assert_eq!(places.take(place(7, 2), false), Err(4));
        assert_eq!(places.take(place(7, 1), false), Ok(()));
        assert_eq!(places.take(place(8, 2), false), Ok(()));
        assert_eq!(places.take(place(0, 1), false), Ok(()));
        assert_eq!(places.take(place(0, 1), false), Err(7));
        assert_eq!(places.take(place(0, 1), true), Ok(()), "it is reserved for administrators");
        assert_eq!(places.take(place(0, 1), true), Err(8));
        places.free(place(8, 2));
        assert_eq!(places.take(place(8, 1), false), Ok(()));
        assert_eq!(places.take(place(8, 1), false), Err(7));
    }

    #[test]
    fn limits_never_exceed_the_descriptors() {
        for descriptors in 0..20_000 {
            let ClientLimits { all, public } = ClientLimits::with_descriptors(descriptors);
            let taken = DESCRIPTORS_PER_CLIENT * u64::try_from(all).unwrap();
            assert!(taken <= descriptors - DESCRIPTORS_RESERVED.min(descriptors / 2));
            assert_eq!(all > public, all >= 8, "administrators have places of their own");
        }
        let all = |descriptors| ClientLimits::with_descriptors(descriptors).all;
        assert_eq!((all(64), all(DESCRIPTORS_WANTED), all(u64::MAX)), (10, 4096, 4096));
    }
}
