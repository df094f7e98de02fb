//! Limits how many clients may connect, so that the daemon does not run out of file descriptors.
//!
//! Each connection takes a *place*. Some places are reserved, so that no client can lock out a more
//! important one: users other than root get at most half of them, and the last ones are only for
//! the admin socket.

use crate::clients::queue::party::Party;
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;

/// The limit if there are enough descriptors. It is high because each handle of a client library
/// may use two connections, and a program may have a thousand handles.
const CLIENTS_MAX: u64 = 4096;
/// Descriptors for each client: one to read, one to write, and one to wait for room when the client
/// reads slowly.
const DESCRIPTORS_PER_CLIENT: u64 = 3;
/// Descriptors for everything else.
const DESCRIPTORS_RESERVED: u64 = 128;
/// An eighth of the places is reserved for the admin socket, so that other users cannot lock
/// administrators out.
const RESERVED_ONE_IN: u64 = 8;

/// Of the places for users other than root, the last sixteenth is only for users who have few
/// connections. So a program that leaks connections does not lock out other users.
const FOR_SMALL_USERS_ONE_IN: usize = 16;
/// A user has few connections up to this many, which is more than Pacemaker needs.
const SMALL_USER_PLACES_MAX: usize = 32;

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

/// What one connection takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) user: u32,
    pub(crate) party: Party,
    /// How many clients it counts as.
    pub(crate) size: usize,
}

/// Which users have how many places.
#[derive(Debug)]
pub(crate) struct Places {
    limits: ClientLimits,
    taken_by_root: usize,
    /// The places of [`Party::Users`], for each user.
    taken_by_users: BTreeMap<u32, usize>,
}

impl Places {
    pub(crate) const fn new(limits: ClientLimits) -> Self {
        Self { limits, taken_by_root: 0, taken_by_users: BTreeMap::new() }
    }

    /// Takes a place, or returns the limit that the client would exceed.
    pub(crate) fn take(&mut self, place: Place, is_admin_socket: bool) -> Result<(), usize> {
        let by_users: usize = self.taken_by_users.values().sum();
        let limit = if is_admin_socket { self.limits.all } else { self.limits.public };
        if self.taken_by_root + by_users + place.size > limit {
            return Err(limit);
        }
        if place.party == Party::Root {
            self.taken_by_root += place.size;
            return Ok(());
        }

        let by_this_user = self.taken_by_users.get(&place.user).copied().unwrap_or(0) + place.size;
        let mut limit = self.limits.all / 2;
        if by_this_user > SMALL_USER_PLACES_MAX {
            limit -= limit / FOR_SMALL_USERS_ONE_IN;
        }
        if by_users + place.size > limit {
            return Err(limit);
        }
        self.taken_by_users.insert(place.user, by_this_user);
        Ok(())
    }

    pub(crate) fn free(&mut self, place: Place) {
        if place.party == Party::Root {
            self.taken_by_root -= place.size;
        } else if let Some(taken) = self.taken_by_users.get_mut(&place.user) {
            *taken -= place.size;
            if *taken == 0 {
                self.taken_by_users.remove(&place.user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: Place = Place { user: 0, party: Party::Root, size: 1 };

    /// Values of `is_admin_socket`.
    const ADMIN_SOCKET: bool = true;
    const OTHER_SOCKET: bool = false;

    const fn of_user(user: u32) -> Place {
        Place { user, party: Party::Users, size: 1 }
    }

    fn usual_places() -> Places {
        Places::new(ClientLimits::with_descriptors(DESCRIPTORS_WANTED))
    }

    /// Takes places until there are no more, and returns their number.
    fn take_all(places: &mut Places, place: Place, is_admin_socket: bool) -> usize {
        std::iter::from_fn(|| places.take(place, is_admin_socket).ok()).count()
    }

    #[test]
    fn all_users_together_leave_half_of_the_places_to_root() {
        let mut places = usual_places();
        let by_users: usize =
            (1..100).map(|user| take_all(&mut places, of_user(user), OTHER_SOCKET)).sum();
        // There are 4096 places. Users get half of them, and an eighth is only for the admin
        // socket.
        assert_eq!(by_users, 2048);
        assert_eq!(take_all(&mut places, ROOT, OTHER_SOCKET), 1536);
        assert_eq!(take_all(&mut places, ROOT, ADMIN_SOCKET), 512);
    }

    #[test]
    fn a_user_who_leaks_connections_does_not_lock_out_other_users() {
        let mut places = usual_places();
        // One user gets the users' 2048 places, except for the last sixteenth.
        assert_eq!(take_all(&mut places, of_user(1), OTHER_SOCKET), 1920);
        assert_eq!(take_all(&mut places, of_user(2), OTHER_SOCKET), SMALL_USER_PLACES_MAX);
        assert_eq!(places.take(of_user(3), OTHER_SOCKET), Ok(()));
    }

    #[test]
    fn a_freed_place_can_be_taken_again() {
        for place in [ROOT, of_user(1)] {
            let mut places = usual_places();
            take_all(&mut places, place, OTHER_SOCKET);
            places.free(place);
            assert_eq!(take_all(&mut places, place, OTHER_SOCKET), 1);
        }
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
        // Of 64 descriptors, clients may use 32, and each client needs 3.
        assert_eq!(all(64), 10);
        assert_eq!(all(DESCRIPTORS_WANTED), 4096);
        assert_eq!(all(u64::MAX), 4096);
    }
}
