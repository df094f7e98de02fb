//! The types with which clients track changes of the key map. A client registers a [`Tracker`] for
//! a key or a prefix, and gets a [`Notification`] for each matching change.

use crate::{Value, names};

/// Kinds of changes, as bits.
pub mod changes {
    /// A key was deleted.
    pub const DELETE: u8 = 1;
    /// A key has another value.
    pub const MODIFY: u8 = 2;
    /// A key was created.
    pub const ADD: u8 = 4;
    /// This bit is an option rather than a kind of change. It makes a tracker cover all keys that
    /// begin with the given name.
    pub const PREFIX: u8 = 8;
    /// All bits.
    pub(crate) const ALL: u8 = DELETE | MODIFY | ADD | PREFIX;
}

/// Identifies one request of a client to be notified.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Tracker {
    /// The client.
    pub client: u64,
    /// The number that the client gave the request.
    pub track: u64,
}

/// A notification for a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The request that it belongs to.
    pub tracker: Tracker,
    /// One bit of [`changes`].
    pub change: u8,
    /// The key.
    pub key: String,
    /// Its value after the change; `None` if it was deleted.
    pub new: Option<Value>,
    /// Its value before the change; `None` if it was created.
    pub old: Option<Value>,
}

/// What a tracker is interested in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Filter {
    /// The name of a key, or a prefix. An empty name stands for all keys.
    pub(crate) key: String,
    /// A combination of the bits in [`changes`].
    pub(crate) changes: u8,
}

impl Filter {
    pub(crate) fn covers(&self, key: &str) -> bool {
        let Self { key: wanted, changes } = self;
        let is_prefix = wanted.is_empty() || changes & changes::PREFIX != 0;
        if is_prefix { names::covers(wanted, key) } else { key == wanted }
    }
}

impl Notification {
    /// Describes the change of `key` from `old` to `new`. The caller ensures that the two differ.
    pub(crate) fn new(
        tracker: Tracker,
        key: &str,
        new: Option<&Value>,
        old: Option<&Value>,
    ) -> Self {
        let change = match (new, old) {
            (None, _) => changes::DELETE,
            (Some(_), None) => changes::ADD,
            (Some(_), Some(_)) => changes::MODIFY,
        };
        Self { tracker, change, key: key.to_owned(), new: new.cloned(), old: old.cloned() }
    }
}
