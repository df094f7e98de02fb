//! The table of the handles that a C program has opened. Both C libraries use this file.
//!
//! A handle is not an address but a number. Each call looks it up, so a handle that was closed is
//! an error and not undefined behaviour. The upper half of a number is random and not 0, because a
//! process may contain several libraries, or one twice, and each must refuse the handles of the
//! others. The numbers are odd, which pointers to C structures never are.

use crate::{
    error::{Result, UNKNOWN_HANDLE},
    guard::lock,
};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

/// Handles by number.
#[derive(Debug)]
pub(crate) struct Table<T> {
    /// The lower half of the next number.
    next: AtomicU32,
    known: Mutex<BTreeMap<u64, Arc<T>>>,
}

impl<T> Table<T> {
    pub(crate) const fn new() -> Self {
        Self { next: AtomicU32::new(1), known: Mutex::new(BTreeMap::new()) }
    }

    /// Adds an entry. Returns its number.
    pub(crate) fn add(&self, entry: T) -> u64 {
        // The keys of hash tables are the only source of randomness in the standard library.
        let random = RandomState::new().hash_one(0) | 1;
        let id = random << 32 | u64::from(self.next.fetch_add(2, Ordering::Relaxed));
        lock(&self.known).insert(id, Arc::new(entry));
        id
    }

    pub(crate) fn find(&self, id: u64) -> Result<Arc<T>> {
        lock(&self.known).get(&id).cloned().ok_or(UNKNOWN_HANDLE)
    }

    /// Removes an entry. It is dropped when the last thread leaves its calls.
    pub(crate) fn remove(&self, id: u64) -> Result<Arc<T>> {
        lock(&self.known).remove(&id).ok_or(UNKNOWN_HANDLE)
    }

    /// Removes the entries for which this is false.
    pub(crate) fn retain(&self, keep: impl Fn(&T) -> bool) {
        lock(&self.known).retain(|_, entry| keep(entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_is_known_only_to_its_own_table_and_until_it_is_removed() {
        let one = Table::new();
        let other = Table::new();
        let id = one.add('a');
        assert!(id >> 32 != 0 && id % 2 == 1, "{id:x}");
        assert_eq!((one.find(id), other.find(id)), (Ok(Arc::new('a')), Err(UNKNOWN_HANDLE)));
        other.add('b');
        assert_eq!(
            (one.find(0), one.find(id & 0xffff_ffff)),
            (Err(UNKNOWN_HANDLE), Err(UNKNOWN_HANDLE))
        );
        assert_eq!((one.remove(id), one.remove(id)), (Ok(Arc::new('a')), Err(UNKNOWN_HANDLE)));
    }
}
