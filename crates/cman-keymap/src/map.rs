//! [`KeyMap`], the equivalent of corosync's `cmap`: a sorted map from names to typed values.
//!
//! The daemon may change any key, while clients may change only the writable ones. A client can
//! register a *tracker* to be notified when a key, or any key with a prefix, changes.
//!
//! Keys that begin with `stats.` are *statistics*. corosync keeps them in a separate map, so a
//! prefix matches them only if it begins with `stats.` itself.

use crate::{
    KeyError, Value,
    names::{STATISTICS, check, check_writable, covers},
    tracking::{Filter, Notification, Tracker, changes},
};
use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Included, Unbounded},
};

/// The key map of a node. Each change returns the notifications that it causes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyMap {
    values: BTreeMap<String, Value>,
    trackers: BTreeMap<Tracker, Filter>,
}

impl KeyMap {
    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    /// Iterates over the keys that begin with `prefix`, in byte order. Returns the first such key
    /// after `after`. Pass an empty `after` to begin.
    #[must_use]
    pub fn next(&self, prefix: &str, after: &str) -> Option<(&str, &Value)> {
        let from = if after < prefix { Included(prefix) } else { Excluded(after) };
        let mut following = self.values.range::<str, _>((from, Unbounded));
        let wants_statistics = prefix.starts_with(STATISTICS);
        let (key, value) =
            following.find(|(key, _)| wants_statistics || !key.starts_with(STATISTICS))?;
        if covers(prefix, key) { Some((key, value)) } else { None }
    }

    /// Whether a client is notified of changes of statistics.
    #[must_use]
    pub fn tracks_statistics(&self) -> bool {
        self.trackers.values().any(|filter| filter.key.starts_with(STATISTICS))
    }

    /// Creates or changes a key for the daemon.
    pub fn set(&mut self, key: &str, value: Value) -> Vec<Notification> {
        let old = self.values.insert(key.to_owned(), value);
        let new = self.values.get(key);
        if new == old.as_ref() {
            return Vec::new();
        }
        self.notifications(key, new, old.as_ref())
    }

    /// Deletes a key for the daemon.
    pub fn delete(&mut self, key: &str) -> Vec<Notification> {
        match self.values.remove(key) {
            Some(old) => self.notifications(key, None, Some(&old)),
            None => Vec::new(),
        }
    }

    /// Creates or changes a key for a client.
    ///
    /// # Errors
    /// The key is read-only, or no key can have this name.
    pub fn set_as_client(
        &mut self,
        key: &str,
        value: Value,
    ) -> Result<Vec<Notification>, KeyError> {
        check_writable(key)?;
        if !self.values.contains_key(key) {
            check(key)?;
        }
        Ok(self.set(key, value))
    }

    /// Deletes a key for a client.
    ///
    /// # Errors
    /// The key is read-only, or does not exist.
    pub fn delete_as_client(&mut self, key: &str) -> Result<Vec<Notification>, KeyError> {
        check_writable(key)?;
        self.values.get(key).ok_or(KeyError::NotFound)?;
        Ok(self.delete(key))
    }

    /// Adds a number to an integer for a client. The result wraps around.
    ///
    /// # Errors
    /// The key is read-only, does not exist, or is no integer.
    pub fn add_as_client(&mut self, key: &str, number: i8) -> Result<Vec<Notification>, KeyError> {
        check_writable(key)?;
        let sum = self.values.get(key).ok_or(KeyError::NotFound)?.add(number)?;
        Ok(self.set(key, sum))
    }

    /// Registers a tracker for `key`, which need not exist. An empty `key` stands for all keys.
    /// `bits` is a combination of the constants in [`changes`].
    ///
    /// # Errors
    /// `bits` has an unknown bit.
    pub fn track(&mut self, tracker: Tracker, key: &str, bits: u8) -> Result<(), KeyError> {
        if bits & !changes::ALL != 0 {
            return Err(KeyError::BadValue);
        }
        self.trackers.insert(tracker, Filter { key: key.to_owned(), changes: bits });
        Ok(())
    }

    /// Returns an `ADD` notification for each existing key that a tracker covers, so that its
    /// client learns the current values.
    #[must_use]
    pub fn present(&self, tracker: Tracker) -> Vec<Notification> {
        let Some(filter) = self.trackers.get(&tracker) else { return Vec::new() };
        let covered = self.values.iter().filter(|(key, _)| filter.covers(key));
        covered.map(|(key, value)| Notification::new(tracker, key, Some(value), None)).collect()
    }

    /// Ends a tracker.
    ///
    /// # Errors
    /// There is no such tracker.
    pub fn untrack(&mut self, tracker: Tracker) -> Result<(), KeyError> {
        self.trackers.remove(&tracker).map(drop).ok_or(KeyError::NotFound)
    }

    /// Ends all trackers of a client.
    pub fn remove_client(&mut self, client: u64) {
        self.trackers.retain(|tracker, _| tracker.client != client);
    }

    /// The notifications of one change.
    fn notifications(
        &self,
        key: &str,
        new: Option<&Value>,
        old: Option<&Value>,
    ) -> Vec<Notification> {
        let mut notifications = Vec::new();
        for (&tracker, filter) in &self.trackers {
            if filter.covers(key) {
                let notification = Notification::new(tracker, key, new, old);
                if filter.changes & notification.change != 0 {
                    notifications.push(notification);
                }
            }
        }
        notifications
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A map in which each of these keys has the value 1.
    fn map(keys: &[&str]) -> KeyMap {
        let mut map = KeyMap::default();
        for key in keys {
            map.set(key, Value::from(1_u32));
        }
        map
    }

    fn walk(map: &KeyMap, prefix: &str) -> Vec<String> {
        let mut keys = vec![String::new()];
        while let Some((key, _)) = map.next(prefix, keys.last().unwrap()) {
            keys.push(key.to_owned());
        }
        keys.split_off(1)
    }

    #[test]
    fn keys_are_listed_in_the_order_of_bytes() {
        let map = map(&["b.2", "a.1", "b.10", "b-x", "c.1"]);
        assert_eq!(walk(&map, ""), ["a.1", "b-x", "b.10", "b.2", "c.1"]);
        assert_eq!(walk(&map, "b."), ["b.10", "b.2"]);
        assert_eq!(walk(&map, "b.1"), ["b.10"]);
        assert_eq!(walk(&map, "d"), [""; 0]);
    }

    #[test]
    fn statistics_are_listed_and_tracked_only_on_request() {
        let mut map = map(&["a.1", "stats.1", "stats.2", "totem.1"]);
        assert_eq!(walk(&map, ""), ["a.1", "totem.1"]);
        assert_eq!(walk(&map, "stats."), ["stats.1", "stats.2"]);

        map.track(Tracker { client: 5, track: 1 }, "", changes::MODIFY).unwrap();
        assert_eq!(map.set("stats.1", 2_u32.into()), []);
        assert!(!map.tracks_statistics());

        map.track(Tracker { client: 5, track: 2 }, "stats.1", changes::MODIFY).unwrap();
        assert_eq!(map.set("stats.1", 3_u32.into()).len(), 1);
        assert!(map.tracks_statistics());
    }

    #[test]
    fn keys_may_disappear_during_a_walk() {
        let mut map = map(&["b.1", "b.2", "b.3"]);
        map.delete("b.1");
        assert_eq!(map.next("b.", "b.1").unwrap().0, "b.2");
        assert_eq!(map.next("b.", "a"), map.next("b.", ""));
    }

    #[test]
    fn trackers_see_each_change_once() {
        let mut map = map(&["b.1"]);
        let tracker = |track| Tracker { client: 5, track };
        let all = changes::ADD | changes::MODIFY | changes::DELETE;
        map.track(tracker(1), "b.", all | changes::PREFIX).unwrap();
        map.track(tracker(2), "b.1", changes::DELETE).unwrap();
        map.track(tracker(3), "", changes::ADD).unwrap();
        let seen = |changed: Vec<Notification>| -> Vec<_> {
            changed.iter().map(|one| (one.tracker.track, one.change)).collect()
        };

        assert_eq!(seen(map.set("b.1", Value::from(1_u32))), [], "the same value");
        assert_eq!(seen(map.set("b.1", Value::from(1_u64))), [(1, changes::MODIFY)]);
        assert_eq!(seen(map.set("b.2", "x".into())), [(1, changes::ADD), (3, changes::ADD)]);

        let deleted = map.delete("b.1");
        assert_eq!((&deleted[0].new, &deleted[0].old), (&None, &Some(Value::from(1_u64))));
        assert_eq!(seen(deleted), [(1, changes::DELETE), (2, changes::DELETE)]);

        assert_eq!(map.untrack(tracker(1)), Ok(()));
        assert_eq!(map.untrack(tracker(1)), Err(KeyError::NotFound));
        map.remove_client(5);
        assert_eq!(seen(map.set("b.3", "x".into())), []);

        let unknown_bit = 16;
        assert_eq!(map.track(tracker(1), "b.", unknown_bit), Err(KeyError::BadValue));
    }

    #[test]
    fn clients_change_only_writable_keys_with_valid_names() {
        let mut map = map(&["nodelist.node.0.nodeid", "abc"]);
        let read_only = "nodelist.node.0.nodeid";
        assert_eq!(map.set_as_client(read_only, 1_u8.into()), Err(KeyError::ReadOnly));
        assert_eq!(map.delete_as_client(read_only), Err(KeyError::ReadOnly));
        assert_eq!(map.add_as_client(read_only, 1), Err(KeyError::ReadOnly));

        assert_eq!(map.set_as_client("a b c", 1_u8.into()), Err(KeyError::BadName));
        assert_eq!(map.delete_as_client("abcd"), Err(KeyError::NotFound));
        assert_eq!(map.add_as_client("abcd", 1), Err(KeyError::NotFound));

        assert_eq!(map.add_as_client("abc", 1), Ok(Vec::new()));
        assert_eq!(map.get("abc"), Some(&Value::from(2_u32)));
    }
}
