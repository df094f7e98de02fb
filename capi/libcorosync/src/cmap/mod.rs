//! `libcmap`: the key map of this node.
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

/// Programs see the key map of a node as two maps.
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

    /// A prefix that stands for the same keys of this map, and for no others.
    fn prefix(self, prefix: String) -> String {
        let all = self == Self::Statistics && STATISTICS.starts_with(&prefix);
        if all { STATISTICS.to_owned() } else { prefix }
    }

    /// The key and the changes of a tracker that covers only this map. Statistics appear and
    /// disappear, so a prefix is tracked in both or not at all.
    fn tracked(self, key: String, changes: u8) -> Result<(String, u8)> {
        if self == Self::Default {
            return Ok((key, changes));
        }
        let changes = if key.is_empty() { changes | change::PREFIX } else { changes };
        let both = change::ADD | change::DELETE;
        if changes & change::PREFIX != 0 && changes & both != both {
            return Err(Error::NOT_SUPPORTED);
        }
        let is_prefix = changes & change::PREFIX != 0;
        Ok((if is_prefix { self.prefix(key) } else { key }, changes))
    }
}

/// Iterators and trackers by number. A number belongs to one of them and is used once.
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
        let KeyChange { track, change, key, new, old } = change;
        // The program may have deleted the tracker since.
        let tracker = lock(&self.numbers).trackers.get(&track).copied();
        let (Some(Tracker { notify, context }), Ok(key)) = (tracker, CString::new(key)) else {
            return;
        };
        // Of statistics that appear or disappear, programs receive the value twice.
        let or = |value, other| match self.map {
            Map::Statistics if value == KeyValue::default() => other,
            _ => value,
        };
        let (new, old) = (or(new.clone(), old.clone()), or(old, new));
        let [new, old] = [&new, &old].map(NotifyValue::of);
        // SAFETY: the program gave the function with this signature. The values live until it
        // returns.
        unsafe { notify(id, track, change.into(), key.as_ptr(), new, old, context) }
    }
}
