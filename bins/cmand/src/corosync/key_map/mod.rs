//! The *key map* is cman's version of corosync's `cmap`: a store of typed values with names such as
//! `totem.token`, which is local to this node. The daemon shows its configuration and state there.
//! Clients read and write keys, and may register *trackers*, which notify them of changes.
//!
//! | module | contents |
//! |---|---|
//! | [`content`] | the keys that describe the configuration and the members |
//! | [`devices`] | the keys about quorum devices |
//! | [`statistics`] | the keys that describe connections and links |
//! | [`user_limits`] | how many keys and trackers users other than root may have |

mod content;
mod devices;
pub(crate) mod statistics;
mod user_limits;

use crate::clients::queue::{ClientId, ClientQueue};
use cman_config::Config;
use cman_io::lock::Lock;
use cman_ipc::{
    CorosyncEvent, Message,
    corosync::{KEY_FILE, KeyChange, KeyEntry, KeyValue, change},
};
use cman_keymap::{KeyError, KeyMap, Notification, Tracker, Value, names::check_writable};
use cman_types::{NodeId, View};
use statistics::{Change, Statistics, Traffic};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::Path,
    sync::Arc,
};
use user_limits::UserEntries;

/// The key map and the clients that track it. Changes and their notifications are one step, so each
/// client receives them in order.
#[derive(Clone, Debug)]
pub(crate) struct SharedKeyMap(Arc<Lock<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    map: KeyMap,
    statistics: Statistics,
    /// The view (agreed list of members) that was installed last.
    view: Option<View>,
    /// The names of the keys of the configuration.
    configured: BTreeSet<String>,
    /// The names of the keys that admit the users and groups which the directory `uidgid.d` names.
    users: BTreeSet<String>,
    /// The clients that have trackers.
    clients: BTreeMap<u64, Arc<ClientQueue>>,
    user_entries: UserEntries,
}

impl SharedKeyMap {
    /// The keys of a node that has just started.
    pub(crate) fn new(config: &Config, own_node: NodeId) -> Self {
        let statistics = Statistics::new(config.nodes.iter().map(|node| node.id));
        let mut inner = Inner { statistics, ..Inner::default() };
        inner.set_configuration(config, own_node);
        inner.map.set(content::WAITS_FOR_ALL, u8::from(config.wait_for_all).into());
        let permanent = inner.statistics.permanent();
        inner.apply(permanent);
        Self(Arc::new(inner.into()))
    }

    /// Replaces the keys of the previous configuration. The changes are enclosed in the keys that
    /// mark a reload, so that programs can wait until the new configuration is complete.
    pub(crate) fn on_configuration(&self, config: &Config, own_node: NodeId) {
        let mut inner = self.0.lock();
        inner.apply(content::reload_begins());
        inner.set_configuration(config, own_node);
        inner.apply(content::reload_ends());
    }

    /// Shows the path of the file with the cluster's encryption key; `None` without encryption.
    pub(crate) fn set_key_file(&self, path: Option<&Path>) {
        let value = path.map(|path| Value::from(&*path.to_string_lossy()));
        self.0.lock().apply(vec![(KEY_FILE.to_owned(), value)]);
    }

    /// Shows why the last reload on this node has failed; `None` after a success.
    pub(crate) fn set_reload_error(&self, error: Option<&str>) {
        self.0.lock().apply(vec![(content::RELOAD_ERROR.to_owned(), error.map(Value::from))]);
    }

    /// Stores the members of a new view. `further` returns the addresses of a node on the further
    /// links (networks), given its address on the first one.
    pub(crate) fn on_view(&self, view: &View, further: impl Fn(IpAddr) -> Vec<IpAddr>) {
        let mut inner = self.0.lock();
        inner.view = Some(view.clone());
        inner.set_members(further);
        let links = inner.statistics.on_view(view);
        inner.apply(links);
    }

    /// Updates the members' keys after their addresses on the further links have changed.
    pub(crate) fn on_links(&self, further: impl Fn(IpAddr) -> Vec<IpAddr>) {
        self.0.lock().set_members(further);
    }

    /// Adds the statistics of a new connection. `client` is the name that the client has given.
    /// Returns the prefix of the new keys, or `None` if the client does not use a corosync library.
    pub(crate) fn connect(&self, client: &str, pid: i32, traffic: &Arc<Traffic>) -> Option<String> {
        let mut inner = self.0.lock();
        let (connection, changes) = inner.statistics.connect(client, pid, traffic)?;
        inner.apply(changes);
        Some(connection)
    }

    /// A client has disconnected. `key_prefix` is what [`Self::connect`] returned for it.
    pub(crate) fn disconnect(&self, ClientId(client): ClientId, key_prefix: Option<&str>) {
        let mut inner = self.0.lock();
        inner.user_entries.remove_client(client);
        if inner.clients.remove(&client).is_some() {
            inner.map.remove_client(client);
        }
        let changes = key_prefix.map(|prefix| inner.statistics.disconnect(prefix));
        inner.apply(changes.unwrap_or_default());
    }

    /// Writes the current message counters to the map, if any client tracks statistics.
    pub(crate) fn refresh_statistics(&self) {
        let mut inner = self.0.lock();
        if inner.map.tracks_statistics() {
            let changes = inner.statistics.all_traffic();
            inner.apply(changes);
        }
    }

    /// Shows that the wait for all nodes (`wait_for_all`) is over, as it must be once there is
    /// quorum.
    pub(crate) fn on_quorum_gained(&self) {
        self.set_by_daemon(content::WAITS_FOR_ALL, 0_u8.into());
    }

    /// The unsigned integer in a key.
    pub(crate) fn number(&self, key: &str) -> Option<u64> {
        self.0.lock().map.get(key).and_then(Value::as_number)
    }

    /// Sets a key, even one that is read-only for clients.
    pub(crate) fn set_by_daemon(&self, key: &str, value: Value) {
        self.0.lock().apply(vec![(key.to_owned(), Some(value))]);
    }

    /// Sets the keys that admit the users and groups of `uidgid.d`, and removes the earlier ones.
    pub(crate) fn set_users(&self, keys: BTreeSet<String>) {
        let mut inner = self.0.lock();
        let removed = inner.users.difference(&keys).map(|key| (key.clone(), None));
        let added = keys.difference(&inner.users).map(|key| (key.clone(), Some(1_u8.into())));
        let changes = removed.chain(added).collect();
        inner.apply(changes);
        inner.users = keys;
    }

    /// Whether the map permits a user or its group to use this daemon.
    pub(crate) fn permits(&self, uid: u32, gid: u32) -> bool {
        let inner = self.0.lock();
        let keys = [
            format!("uidgid.uid.{uid}"),
            format!("uidgid.config.uid.{uid}"),
            format!("uidgid.gid.{gid}"),
            format!("uidgid.config.gid.{gid}"),
        ];
        keys.iter().any(|key| inner.map.get(key) == Some(&1_u8.into()))
    }

    /// The value of a key. If it is a message counter, it is brought up to date first.
    pub(crate) fn get(&self, key: &str) -> Result<KeyValue, KeyError> {
        let mut inner = self.0.lock();
        let traffic = inner.statistics.traffic(key);
        inner.apply(traffic);
        inner.map.get(key).map(to_ipc_value).ok_or(KeyError::NotFound)
    }

    /// The next key after `after` that begins with `prefix`.
    pub(crate) fn next(&self, prefix: &str, after: &str) -> Result<KeyEntry, KeyError> {
        let inner = self.0.lock();
        let (key, value) = inner.map.next(prefix, after).ok_or(KeyError::NotFound)?;
        let size = u32::try_from(value.bytes().len()).unwrap_or(u32::MAX);
        Ok(KeyEntry { key: key.to_owned(), kind: value.kind().number(), size })
    }

    /// Creates or changes a key for a client. Writing `stats.clear.NAME` resets statistics instead.
    pub(crate) fn set(&self, key: &str, value: KeyValue) -> Result<(), KeyError> {
        if let Some(what) = key.strip_prefix(statistics::CLEAR) {
            let mut inner = self.0.lock();
            let cleared = inner.statistics.clear(what).ok_or(KeyError::Unsupported)?;
            inner.apply(cleared);
            return Ok(());
        }

        // A key that is read-only is refused whatever the value is.
        check_writable(key)?;
        self.change(|map| map.set_as_client(key, Value::new(value.kind, value.bytes)?))
    }

    /// Deletes a key for a client.
    pub(crate) fn delete(&self, key: &str) -> Result<(), KeyError> {
        self.change(|map| map.delete_as_client(key))
    }

    /// Adds a number to an integer key for a client.
    pub(crate) fn add(&self, key: &str, number: i8) -> Result<(), KeyError> {
        self.change(|map| map.add_as_client(key, number))
    }

    /// Registers a tracker. `track` is the client's id for it, and `changes` is a set of [`change`]
    /// bits. With `change::CURRENT`, the client is also notified of the keys that exist already.
    pub(crate) fn track(
        &self,
        queue: &Arc<ClientQueue>,
        track: u64,
        key: &str,
        changes: u8,
    ) -> Result<(), KeyError> {
        let mut inner = self.0.lock();
        let ClientId(client) = queue.id();
        let tracker = Tracker { client, track };
        inner.map.track(tracker, key, changes & !change::CURRENT)?;
        inner.clients.insert(client, queue.clone());
        if changes & change::CURRENT != 0 {
            let present = inner.map.present(tracker);
            inner.notify(present);
        }
        Ok(())
    }

    /// Removes a tracker.
    pub(crate) fn untrack(&self, ClientId(client): ClientId, track: u64) -> Result<(), KeyError> {
        let tracker = Tracker { client, track };
        let mut inner = self.0.lock();
        inner.user_entries.remove_tracker(tracker);
        inner.map.untrack(tracker)
    }

    /// Makes a change, and notifies the trackers while the map is still locked.
    fn change(
        &self,
        change: impl FnOnce(&mut KeyMap) -> Result<Vec<Notification>, KeyError>,
    ) -> Result<(), KeyError> {
        let mut inner = self.0.lock();
        let changed = change(&mut inner.map)?;
        inner.notify(changed);
        Ok(())
    }
}

impl Inner {
    /// Stores the keys of a configuration, and removes those that only the last one had.
    fn set_configuration(&mut self, config: &Config, own_node: NodeId) {
        let keys = content::configuration(config, own_node);
        let names = keys.iter().map(|(key, _)| key.clone()).collect();
        let before = std::mem::replace(&mut self.configured, names);
        let removed = before.difference(&self.configured).map(|key| (key.clone(), None));
        let removed: Vec<Change> = removed.collect();
        self.apply(removed);
        self.apply(keys.into_iter().map(|(key, value)| (key, Some(value))).collect());
    }

    fn set_members(&mut self, further: impl Fn(IpAddr) -> Vec<IpAddr>) {
        let Some(view) = &self.view else { return };
        for (key, value) in content::members(&self.map, view, further) {
            let changed = self.map.set(&key, value);
            self.notify(changed);
        }
    }

    /// Makes changes on behalf of the daemon, and notifies the trackers.
    fn apply(&mut self, changes: Vec<Change>) {
        for (key, value) in changes {
            let changed = match value {
                Some(value) => self.map.set(&key, value),
                None => self.map.delete(&key),
            };
            self.notify(changed);
        }
    }

    fn notify(&mut self, changed: Vec<Notification>) {
        for Notification { tracker, change, key, new, old } in changed {
            let value = |value: Option<Value>| value.as_ref().map(to_ipc_value).unwrap_or_default();
            let event =
                KeyChange { track: tracker.track, change, key, new: value(new), old: value(old) };
            if let Some(queue) = self.clients.get(&tracker.client) {
                queue.send(&Message::Corosync(CorosyncEvent::KeyChanged(event)));
            }
        }
    }
}

fn to_ipc_value(value: &Value) -> KeyValue {
    KeyValue { kind: value.kind().number(), bytes: value.bytes().to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::{Decoder, corosync::change};

    /// The `kind` of a value that is a `u8`.
    const U8_KIND: u8 = 2;
    /// The id that a client gives its tracker.
    const TRACK: u64 = 7;

    fn map() -> SharedKeyMap {
        let text = "<cluster name=\"alpha\" config_version=\"1\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>";
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        SharedKeyMap::new(&config, config.nodes[0].id)
    }

    fn received(queue: &ClientQueue) -> Vec<KeyChange> {
        let mut decoder = Decoder::new();
        decoder.feed(&queue.take().concat());
        std::iter::from_fn(|| match decoder.next_message().unwrap()? {
            Message::Corosync(CorosyncEvent::KeyChanged(change)) => Some(change),
            other => panic!("{other:?}"),
        })
        .collect()
    }

    #[test]
    fn users_are_permitted_by_keys_that_may_change_at_any_time() {
        let map = map();
        // The user has the id 108, and its group has the id 107.
        assert!(!map.permits(108, 107));
        let set = |key, value| map.set(key, KeyValue { kind: U8_KIND, bytes: vec![value] });
        set("uidgid.gid.107", 0).unwrap();
        assert!(!map.permits(108, 107));
        set("uidgid.gid.107", 1).unwrap();
        assert!(map.permits(108, 107) && !map.permits(107, 108));
        assert_eq!(set("uidgid.config.uid.0", 1), Err(KeyError::ReadOnly));
    }

    #[test]
    fn users_of_files_are_permitted_until_their_file_is_gone() {
        let map = map();
        map.set_users(["uidgid.config.uid.108", "uidgid.config.gid.7"].map(str::to_owned).into());
        assert!(map.permits(108, 1) && map.permits(1, 7) && !map.permits(7, 108));
        map.set_users(["uidgid.config.gid.7".to_owned()].into());
        assert!(!map.permits(108, 1) && map.permits(1, 7));
    }

    #[test]
    fn programs_see_when_a_reload_begins_and_ends() {
        let map = map();
        let queue = ClientQueue::new(&Arc::default());
        let all = change::ADD | change::MODIFY | change::DELETE | change::PREFIX;
        // The second tracker replaces the first one, because it has the same id. It sees nothing:
        // the version is already 2 by then. So all changes below come from the first reload.
        for prefix in ["config.", "totem.config_version"] {
            map.track(&queue, TRACK, prefix, all).unwrap();
            let text = "<cluster name=\"alpha\" config_version=\"2\"><clusternodes>\
                        <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>";
            let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
            map.on_configuration(&config, config.nodes[0].id);
        }

        let changes = received(&queue);
        let shown = changes.iter().map(|change| (&*change.key, change.new.bytes[0]));
        let totem = "config.totemconfig_reload_in_progress";
        let reload = "config.reload_in_progress";
        let expected =
            [(totem, 1), (reload, 1), ("config.reload_status", 1), (totem, 0), (reload, 0)];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_new_configuration_changes_its_own_keys_only() {
        let config = |cman: &str| {
            let text = format!(
                "<cluster name=\"alpha\" config_version=\"1\"><cman {cman}/><clusternodes>\
                 <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
            );
            cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
        };
        let before = config("wait_for_all=\"1\" last_man_standing=\"1\"");
        let map = SharedKeyMap::new(&before, before.nodes[0].id);
        let has = |key: &str, value: u8| map.get(key).is_ok_and(|found| found.bytes == [value]);
        assert!(has(content::WAITS_FOR_ALL, 1) && has("quorum.last_man_standing", 1));

        map.on_quorum_gained();
        map.set("quorum.own", KeyValue { kind: U8_KIND, bytes: vec![5] }).unwrap();
        map.on_configuration(&config("wait_for_all=\"1\""), before.nodes[0].id);

        assert!(has(content::WAITS_FOR_ALL, 0), "it does not wait again");
        assert_eq!(map.get("quorum.last_man_standing"), Err(KeyError::NotFound));
        assert!(has("quorum.own", 5), "a program made it");
    }

    #[test]
    fn a_client_may_receive_the_keys_that_exist_already() {
        let map = map();
        let queue = ClientQueue::new(&Arc::default());
        let present = |key, more_bits| {
            map.track(&queue, TRACK, key, change::CURRENT | more_bits).unwrap();
            received(&queue)
                .into_iter()
                .map(|change| (change.change, change.key))
                .collect::<Vec<_>>()
        };

        let name = "totem.cluster_name".to_owned();
        assert_eq!(present("totem.cluster_name", 0), [(change::ADD, name)]);
        assert_eq!(present("totem.cluster_", 0), []);
        assert_eq!(present("totem.cluster_", change::PREFIX).len(), 1);
    }

    #[test]
    fn a_client_is_notified_until_it_disconnects() {
        let map = map();
        let staying = ClientQueue::new(&Arc::default());
        let leaving = ClientQueue::new(&Arc::default());
        let all = change::ADD | change::MODIFY | change::DELETE | change::PREFIX;
        for queue in [&staying, &leaving] {
            map.track(queue, TRACK, "test.", all).unwrap();
        }

        let value = KeyValue { kind: U8_KIND, bytes: vec![5] };
        map.set("test.a", value.clone()).unwrap();
        map.disconnect(leaving.id(), None);
        map.add("test.a", 1).unwrap();
        map.delete("test.a").unwrap();

        let changes = received(&staying);
        let kinds: Vec<_> = changes.iter().map(|change| (change.track, change.change)).collect();
        assert_eq!(kinds, [(TRACK, change::ADD), (TRACK, change::MODIFY), (TRACK, change::DELETE)]);
        assert_eq!((&changes[0].new, &changes[0].old), (&value, &KeyValue::default()));
        assert_eq!(received(&leaving).len(), 1);

        assert_eq!(map.untrack(staying.id(), TRACK), Ok(()));
        assert_eq!(map.untrack(staying.id(), TRACK), Err(KeyError::NotFound));
        assert_eq!(map.untrack(leaving.id(), TRACK), Err(KeyError::NotFound));
    }
}
