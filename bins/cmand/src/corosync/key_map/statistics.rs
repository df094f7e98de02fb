//! The `stats.*` keys of the *key map*, which is cman's version of corosync's `cmap`. They describe
//! client connections and the links to other nodes. Their names are those of corosync, in which
//! `ipcs` stands for its clients, `knet` for its network layer, and `srp` and `totem` for its
//! membership protocol.
//!
//! The methods return the changes that the caller has to make in the map. The keys of a connection
//! share a prefix, and exist as long as the connection does. Its message counters change too often
//! to be written each time, so they are written when a client reads them.

use cman_keymap::Value;
use cman_types::{NodeId, View};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// The corosync libraries through which programs connect, each with corosync's number for its
/// service.
const LIBRARIES: &[(&str, u8)] =
    &[("libcmap", 0), ("libcfg", 1), ("libcpg", 2), ("libquorum", 3), ("libvotequorum", 5)];

/// The keys that a client writes to clear statistics begin with this.
pub(super) const CLEAR: &str = "stats.clear.";

/// A change of the map: without a value, the key disappears.
pub(super) type Change = (String, Option<Value>);

/// The messages of one connection.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) requests: AtomicU64,
    pub(crate) responses: AtomicU64,
}

#[derive(Debug, Default)]
pub(super) struct Statistics {
    /// The serial number of the latest connection.
    last_connection: u64,
    /// The open connections, by the prefix of their keys.
    connections: BTreeMap<String, Arc<Traffic>>,
    /// How many connections have been closed.
    closed: u64,
    links: BTreeMap<NodeId, Link>,
    /// How many views (lists of members) this node has installed. corosync calls them rings.
    rings: u64,
}

/// The link to a configured node. It counts as connected while that node is a member.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    is_connected: bool,
    ups: u32,
    downs: u32,
}

impl Link {
    fn changes(&self, node: NodeId) -> [Change; 4] {
        let change = |name, value| (format!("stats.knet.node{node}.link0.{name}"), Some(value));
        [
            change("enabled", 1_u8.into()),
            change("connected", u8::from(self.is_connected).into()),
            change("up_count", self.ups.into()),
            change("down_count", self.downs.into()),
        ]
    }
}

impl Statistics {
    /// The statistics of a daemon that has just started, in a cluster of these nodes.
    pub(super) fn new(nodes: impl Iterator<Item = NodeId>) -> Self {
        let links = nodes.map(|node| (node, Link::default())).collect();
        Self { links, ..Self::default() }
    }

    /// All keys that exist without a connection.
    pub(super) fn permanent(&self) -> Vec<Change> {
        self.totals().into_iter().chain(self.link_changes()).collect()
    }

    /// Adds a connection. The corosync libraries name their client `PROGRAM by LIBRARY`. Returns
    /// the prefix of the new keys and the changes, or `None` if `client` is not such a name.
    pub(super) fn connect(
        &mut self,
        client: &str,
        pid: i32,
        traffic: &Arc<Traffic>,
    ) -> Option<(String, Vec<Change>)> {
        let (program, library) = client.rsplit_once(" by ")?;
        let (_, service) = LIBRARIES.iter().find(|(name, _)| *name == library)?;

        self.last_connection += 1;
        let connection = format!("stats.ipcs.service{service}.{pid}.{}.", self.last_connection);
        self.connections.insert(connection.clone(), traffic.clone());
        let name = (format!("{connection}procname"), Some(program.into()));
        let traffic = self.traffic(&connection);
        Some((connection, [name].into_iter().chain(traffic).chain(self.totals()).collect()))
    }

    pub(super) fn disconnect(&mut self, connection: &str) -> Vec<Change> {
        self.connections.remove(connection);
        self.closed += 1;
        let gone = ["procname", "requests", "responses"].map(|name| format!("{connection}{name}"));
        gone.into_iter().map(|key| (key, None)).chain(self.totals()).collect()
    }

    fn totals(&self) -> [Change; 2] {
        let active = u64::try_from(self.connections.len()).unwrap_or(u64::MAX);
        [("active", active), ("closed", self.closed)]
            .map(|(name, number)| (format!("stats.ipcs.global.{name}"), Some(number.into())))
    }

    /// The current message counters of the connection to which `key` belongs, if any.
    pub(super) fn traffic(&self, key: &str) -> Vec<Change> {
        let connection = key.rfind('.').and_then(|end| key.get(..=end)).unwrap_or_default();
        let Some(traffic) = self.connections.get(connection) else { return Vec::new() };
        let change = |name, number: &AtomicU64| {
            (format!("{connection}{name}"), Some(number.load(Ordering::Relaxed).into()))
        };
        vec![change("requests", &traffic.requests), change("responses", &traffic.responses)]
    }

    /// The current message counters of all connections.
    pub(super) fn all_traffic(&self) -> Vec<Change> {
        self.connections.keys().flat_map(|connection| self.traffic(connection)).collect()
    }

    /// This node has installed a view.
    pub(super) fn on_view(&mut self, view: &View) -> Vec<Change> {
        self.rings += 1;
        for (node, link) in &mut self.links {
            let is_connected = view.member_of_node(*node).is_some();
            match (link.is_connected, is_connected) {
                (false, true) => link.ups += 1,
                (true, false) => link.downs += 1,
                _ => {}
            }
            link.is_connected = is_connected;
        }
        self.link_changes()
    }

    fn link_changes(&self) -> Vec<Change> {
        let rings = ("stats.srp.operational_entered".to_owned(), Some(self.rings.into()));
        let links = self.links.iter().flat_map(|(node, link)| link.changes(*node));
        links.chain([rings]).collect()
    }

    /// Sets counters to 0. Returns `None` if there are no statistics with this name.
    pub(super) fn clear(&mut self, what: &str) -> Option<Vec<Change>> {
        // corosync also knows `schedmiss`. It is accepted, although cman has no such counters.
        if !["all", "ipc", "knet", "schedmiss", "totem"].contains(&what) {
            return None;
        }

        let is_selected = |name| what == name || what == "all";
        if is_selected("ipc") {
            for traffic in self.connections.values() {
                traffic.requests.store(0, Ordering::Relaxed);
                traffic.responses.store(0, Ordering::Relaxed);
            }
        }
        if is_selected("knet") {
            for link in self.links.values_mut() {
                link.ups = 0;
                link.downs = 0;
            }
        }
        if is_selected("totem") {
            self.rings = 0;
        }
        Some(self.all_traffic().into_iter().chain(self.link_changes()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{id, view};
    use cman_keymap::KeyMap;

    fn apply(map: &mut KeyMap, changes: Vec<Change>) {
        for (key, value) in changes {
            match value {
                Some(value) => map.set(&key, value),
                None => map.delete(&key),
            };
        }
    }

    #[test]
    fn connections_have_keys_while_they_exist() {
        let mut statistics = Statistics::default();
        let mut map = KeyMap::default();
        let traffic = Arc::<Traffic>::default();
        // Both clients have the process id 7. The first one uses no library of corosync.
        assert!(statistics.connect("cman_tool", 7, &traffic).is_none());

        let (cpg, changes) = statistics.connect("a by b by libcpg", 7, &traffic).unwrap();
        apply(&mut map, changes);
        assert_eq!(map.get("stats.ipcs.service2.7.1.procname"), Some(&"a by b".into()));
        assert_eq!(map.get("stats.ipcs.global.active"), Some(&1_u64.into()));

        traffic.requests.store(5, Ordering::Relaxed);
        let key = "stats.ipcs.service2.7.1.requests";
        apply(&mut map, statistics.traffic(key));
        assert_eq!(map.get(key), Some(&5_u64.into()));

        apply(&mut map, statistics.clear("ipc").unwrap());
        assert_eq!(map.get(key), Some(&0_u64.into()));
        assert_eq!(statistics.clear("none"), None);

        apply(&mut map, statistics.disconnect(&cpg));
        assert_eq!(map.next("stats.ipcs.service", ""), None);
        assert_eq!(map.get("stats.ipcs.global.closed"), Some(&1_u64.into()));
    }

    #[test]
    fn links_are_connected_to_members() {
        let nodes = [1, 2].map(|node| NodeId::new(node).unwrap());
        let mut statistics = Statistics::new(nodes.into_iter());
        let mut map = KeyMap::default();
        // Installs a view of these nodes. Returns the three keys of the link to node 2.
        let mut install = |members: &[u32]| {
            let members: Vec<_> = members.iter().map(|node| id(*node, 1)).collect();
            let cman_node::Event::View(event) = view(5, &members, &[1]) else { panic!("no view") };
            apply(&mut map, statistics.on_view(&event.view));
            ["connected", "up_count", "down_count"]
                .map(|name| map.get(&format!("stats.knet.node2.link0.{name}")).cloned().unwrap())
        };

        assert_eq!(install(&[1]), [0_u8.into(), 0_u32.into(), 0_u32.into()]);
        assert_eq!(install(&[1, 2]), [1_u8.into(), 1_u32.into(), 0_u32.into()]);
        assert_eq!(install(&[1]), [0_u8.into(), 1_u32.into(), 1_u32.into()]);
    }
}
