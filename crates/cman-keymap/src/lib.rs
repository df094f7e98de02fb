//! The key map of a node: names with typed values, which clients read, change and track.
//!
//! The map belongs to one node and lives as long as its daemon. It has the same types, limits and
//! key names as corosync's `cmap`, so that programs written for corosync can use it. This crate
//! does no I/O.
//!
//! ```
//! use cman_keymap::{KeyMap, Tracker, Value, changes};
//!
//! let mut map = KeyMap::default();
//! map.track(Tracker { client: 1, track: 7 }, "quorum.", changes::ADD | changes::PREFIX)?;
//! let changed = map.set_as_client("quorum.expected_votes", Value::from(3_u32))?;
//! assert_eq!(changed[0].tracker.track, 7);
//! assert_eq!(map.get("quorum.expected_votes"), Some(&Value::from(3_u32)));
//! # Ok::<(), cman_keymap::KeyError>(())
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`value`] | typed values |
//! | [`map`] | the keys in order, and changes by clients and by the daemon |
//! | [`tracking`] | which clients are notified of which changes |
//! | [`names`] | valid names, and the names that clients cannot change |
#![forbid(unsafe_code)]

pub mod map;
pub mod names;
pub mod tracking;
pub mod value;

pub use map::KeyMap;
pub use tracking::{Notification, Tracker, changes};
pub use value::{Kind, Value};

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// The name is not valid for a key.
    #[error(
        "a key has {} to {} letters, digits and characters of `._-/:`",
        names::SIZE_MIN,
        names::SIZE_MAX
    )]
    BadName,
    /// The value does not fit its type, or the type does not fit the request.
    #[error("the value does not fit its type")]
    BadValue,
    /// There is no such key, or no such tracker.
    #[error("there is no such key")]
    NotFound,
    /// Only the daemon changes this key.
    #[error("only the daemon changes this key")]
    ReadOnly,
    /// There are no such statistics to clear.
    #[error("there are no such statistics to clear")]
    Unsupported,
}
