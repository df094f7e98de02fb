//! Limits how many keys and trackers (subscriptions to changes of keys) users other than root may
//! have in the *key map*, which is cman's version of corosync's `cmap`. These users could otherwise
//! fill the daemon's memory.

use super::{Inner, SharedKeyMap};
use crate::clients::queue::ClientId;
use cman_ipc::CorosyncRequest;
use cman_keymap::{Tracker, names};
use std::collections::BTreeSet;

/// With values of the largest size, these keys take 32 MiB.
const KEYS_MAX: usize = 2048;
const TRACKERS_MAX: usize = 2048;

/// What all users other than root have in the key map.
#[derive(Debug, Default)]
pub(super) struct UserEntries {
    /// The keys that they have written. Some may not exist any more.
    keys: BTreeSet<String>,
    trackers: BTreeSet<Tracker>,
}

impl UserEntries {
    pub(super) fn remove_tracker(&mut self, tracker: Tracker) {
        self.trackers.remove(&tracker);
    }

    pub(super) fn remove_client(&mut self, client: u64) {
        self.trackers.retain(|tracker| tracker.client != client);
    }
}

impl SharedKeyMap {
    /// Counts the key or the tracker that a user's request would create. Fails with the reason if
    /// that exceeds a limit.
    pub(crate) fn reserve_for_user(
        &self,
        ClientId(client): ClientId,
        request: &CorosyncRequest,
    ) -> Result<(), String> {
        match request {
            // A longer name need not be counted, because the map refuses it.
            CorosyncRequest::KeySet { key, .. } if key.len() <= names::SIZE_MAX => {
                self.0.lock().reserve_key(key)
            }
            // The map does not check the name in a tracker, so its length is limited here.
            CorosyncRequest::KeyTrack { key, .. } if key.len() > names::SIZE_MAX => {
                Err(format!("the name of a key has at most {} bytes", names::SIZE_MAX))
            }
            CorosyncRequest::KeyTrack { track, .. } => {
                self.0.lock().reserve_tracker(Tracker { client, track: *track })
            }
            _ => Ok(()),
        }
    }
}

impl Inner {
    fn reserve_key(&mut self, key: &str) -> Result<(), String> {
        let keys = &mut self.user_entries.keys;
        if keys.len() >= KEYS_MAX && !keys.contains(key) {
            // Keys that have been deleted since no longer count.
            keys.retain(|written| self.map.get(written).is_some());
            if keys.len() >= KEYS_MAX {
                return Err(format!("users other than root have written {KEYS_MAX} keys already"));
            }
        }
        keys.insert(key.to_owned());
        Ok(())
    }

    fn reserve_tracker(&mut self, tracker: Tracker) -> Result<(), String> {
        let trackers = &mut self.user_entries.trackers;
        if trackers.len() >= TRACKERS_MAX && !trackers.contains(&tracker) {
            return Err(format!("users other than root track {TRACKERS_MAX} keys already"));
        }
        trackers.insert(tracker);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::corosync::{KeyValue, change};
    use std::sync::Arc;

    const CLIENT: ClientId = ClientId(1);

    #[test]
    fn a_deleted_key_makes_room_for_another() {
        let map = SharedKeyMap(Arc::default());
        let write = |number: usize| {
            let key = format!("test.{number}");
            let value =
                KeyValue { kind: cman_keymap::Value::from(1_u8).kind().number(), bytes: vec![1] };
            let request = CorosyncRequest::KeySet { key: key.clone(), value: value.clone() };
            map.reserve_for_user(CLIENT, &request).is_ok() && map.set(&key, value).is_ok()
        };
        assert!((0..KEYS_MAX).all(write));
        assert!(!write(KEYS_MAX));
        assert!(write(0), "an existing key may change");

        map.delete("test.0").unwrap();
        assert!(write(KEYS_MAX));
    }

    #[test]
    fn trackers_count_until_their_client_disconnects() {
        let map = SharedKeyMap(Arc::default());
        let track = |number: usize| {
            let track = number.try_into().unwrap();
            let request =
                CorosyncRequest::KeyTrack { track, key: "a".into(), changes: change::ADD };
            map.reserve_for_user(CLIENT, &request).is_ok()
        };
        assert!((0..TRACKERS_MAX).all(track));
        assert!(!track(TRACKERS_MAX));

        map.disconnect(CLIENT, None);
        assert!(track(TRACKERS_MAX));
    }
}
