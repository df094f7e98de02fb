//! `libcmap`: access to the daemon's map of keys and values, which holds its configuration, its
//! state and its statistics.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions for handles, keys and trackers |
//! | `typed` | the exported functions for values of one type |
//! | `keys` | the names and values that programs pass |
//! | `layouts` | the C structures |

mod entry;
mod keys;
mod layouts;
mod typed;

use crate::{
    error::{Error, Result},
    guard::lock,
    handle::{Handle, Library},
    handle_table::Table,
};
use cman_client::ipc::{
    CorosyncEvent, Message,
    corosync::{KeyChange, KeyValue, change},
};
use layouts::{Notify, NotifyValue};
use std::{
    collections::BTreeMap,
    ffi::{CString, c_void},
    sync::Mutex,
};

static HANDLES: Table<Handle<Cmap>> = Table::new();

/// The part of a handle that only this library has.
#[derive(Debug)]
pub(crate) struct Cmap {
    map: Map,
    numbers: Mutex<Numbers>,
}

/// corosync has two separate maps. cman has one, and shows the keys that begin with `stats.` as the
/// second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Map {
    /// `CMAP_MAP_DEFAULT`
    Default,
    /// `CMAP_MAP_STATS`: the keys of statistics.
    Statistics,
}

/// The beginning of the names of all statistics.
const STATISTICS: &str = "stats.";

impl Map {
    fn contains(self, key: &str) -> bool {
        key.starts_with(STATISTICS) == (self == Self::Statistics)
    }

    /// Narrows a prefix that matches all statistics, such as the empty one, so that it matches
    /// nothing else.
    fn prefix(self, prefix: String) -> String {
        let all = self == Self::Statistics && STATISTICS.starts_with(&prefix);
        if all { STATISTICS.to_owned() } else { prefix }
    }

    /// Adapts the key and the flags of a new tracker to this map. A tracker for a prefix of
    /// statistics must ask for both added and deleted keys.
    fn tracked(self, key: String, changes: u8) -> Result<(String, u8)> {
        if self == Self::Default {
            return Ok((key, changes));
        }
        let changes = if key.is_empty() { changes | change::PREFIX } else { changes };
        let is_prefix = changes & change::PREFIX != 0;
        let both = change::ADD | change::DELETE;
        if is_prefix && changes & both != both {
            return Err(Error::NOT_SUPPORTED);
        }
        Ok((if is_prefix { self.prefix(key) } else { key }, changes))
    }
}

/// The open iterators and trackers of a handle, by the numbers that the program has for them. No
/// number is used twice.
#[derive(Debug, Default)]
struct Numbers {
    last: u64,
    iterators: BTreeMap<u64, Iterator>,
    trackers: BTreeMap<u64, Tracker>,
}

/// The position of an iteration.
#[derive(Clone, Debug)]
struct Iterator {
    prefix: String,
    /// The last returned key; empty before the first one.
    last: String,
}

/// A callback for the changes of a key, and the pointer that it receives.
#[derive(Clone, Copy, Debug)]
struct Tracker {
    notify: Notify,
    context: *mut c_void,
}

// SAFETY: the pointer is only passed back to the program.
unsafe impl Send for Tracker {}

impl Numbers {
    const fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}

impl Library for Cmap {
    fn table() -> &'static Table<Handle<Self>> {
        &HANDLES
    }

    fn deliver(&self, id: u64, message: Message) {
        let Message::Corosync(CorosyncEvent::KeyChanged(change)) = message else { return };
        let KeyChange { track, change, key, mut new, mut old } = change;
        // The program may have deleted the tracker since.
        let tracker = lock(&self.numbers).trackers.get(&track).copied();
        let (Some(Tracker { notify, context }), Ok(key)) = (tracker, CString::new(key)) else {
            return;
        };

        // When a statistic is added or deleted, programs expect its value as both the old and the
        // new.
        let is_statistic = self.map == Map::Statistics;
        if is_statistic && new == KeyValue::default() {
            new.clone_from(&old);
        } else if is_statistic && old == KeyValue::default() {
            old.clone_from(&new);
        }
        let [new, old] = [&new, &old].map(NotifyValue::of);
        // SAFETY: the program gave the function with this signature. The values live until it
        // returns.
        unsafe { notify(id, track, change.into(), key.as_ptr(), new, old, context) }
    }
}
