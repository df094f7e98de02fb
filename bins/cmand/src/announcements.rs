//! What each daemon makes known to the others (AN-01): its quorum device, and which nodes it cannot
//! reach on which links. So every node can show which others cannot reach each other.

use crate::{engine::EngineHandle, key_map::DeviceState};
use cman_config::Config;
use cman_io::lock::Lock;
use cman_ipc::status::PathTrouble;
use cman_node::{self as node, Command};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Most failed paths that a node announces. The others are shown on the node itself.
const PATHS_MAX: usize = 256;

/// The number of a link that carries no datagrams between a node and this one.
type FailedPath = (NodeId, u8);

/// What one node announces.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Announcement {
    pub(crate) device: Option<DeviceState>,
    pub(crate) failed_paths: BTreeSet<FailedPath>,
}

impl Announcement {
    /// The length of the device's state (2 bytes), the state, then for each failed path the node
    /// (4) and the link (1). Nothing if there is nothing to announce.
    fn encode(&self) -> Vec<u8> {
        if *self == Self::default() {
            return Vec::new();
        }
        let device = self.device.as_ref().map(DeviceState::encode).unwrap_or_default();
        let mut bytes = u16::try_from(device.len()).unwrap_or(u16::MAX).to_be_bytes().to_vec();
        bytes.extend(device);
        for (node, link) in self.failed_paths.iter().take(PATHS_MAX) {
            bytes.extend(node.get().to_be_bytes());
            bytes.push(*link);
        }
        bytes
    }

    /// Leaves out what it cannot read.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let Some((&length, rest)) = bytes.split_first_chunk() else { return Self::default() };
        let length = usize::from(u16::from_be_bytes(length));
        let Some((device, paths)) = rest.split_at_checked(length) else { return Self::default() };
        let path = |&[a, b, c, d, link]: &[u8; 5]| {
            Some((NodeId::new(u32::from_be_bytes([a, b, c, d]))?, link))
        };
        let (paths, _) = paths.as_chunks();
        Self {
            device: DeviceState::decode(device),
            failed_paths: paths.iter().filter_map(path).collect(),
        }
    }
}

/// The last announcement of each node, including this one.
#[derive(Debug, Default)]
pub(crate) struct Announcements(Lock<BTreeMap<NodeId, Announcement>>);

impl Announcements {
    /// Another node has announced this.
    pub(crate) fn set(&self, node: NodeId, announcement: Announcement) {
        self.0.lock().insert(node, announcement);
    }

    /// Changes what this node announces. The engine sends it if it is new.
    pub(crate) async fn announce(
        &self,
        own: NodeId,
        engine: &EngineHandle,
        change: impl FnOnce(&mut Announcement),
    ) {
        let value = {
            let mut all = self.0.lock();
            let announcement = all.entry(own).or_default();
            change(announcement);
            announcement.encode().into()
        };
        if let Ok(Err(error)) = engine.run_command(Command::Announce { value }).await {
            tracing::warn!("other nodes do not see the state of this one: {error}");
        }
    }

    /// The members that cannot reach each other. Of the paths of this node only those are included
    /// of which its status says nothing else.
    pub(crate) fn separated(&self, status: &node::Status, config: &Config) -> Vec<PathTrouble> {
        let mut links: BTreeMap<(NodeId, NodeId), BTreeSet<u8>> = BTreeMap::new();
        for (&from, announcement) in &*self.0.lock() {
            for &(to, link) in &announcement.failed_paths {
                links.entry((from.min(to), from.max(to))).or_default().insert(link);
            }
        }
        let member = |id| status.nodes.iter().find(|node| node.id == id && node.member.is_some());
        links.retain(|&(one, other), links| {
            let Some((one, other)) = member(one).zip(member(other)) else { return false };
            let is_own = [one.id, other.id].contains(&status.me.node);
            !is_own || (links.len() > config.further_links.len() && !one.relayed && !other.relayed)
        });
        let trouble = |((one, other), links): ((NodeId, NodeId), BTreeSet<u8>)| {
            let other = config.node(other).map_or_else(|| other.to_string(), |n| n.name.clone());
            let text = if links.len() > config.further_links.len() {
                format!("it and {other} cannot reach each other; other members relay for them")
            } else {
                let links: Vec<String> = links.iter().map(u8::to_string).collect();
                format!("it and {other} cannot reach each other on link {}", links.join(", "))
            };
            PathTrouble { node: one, text }
        };
        links.into_iter().map(trouble).collect()
    }
}

/// The paths to members that carry nothing.
pub(crate) fn failed_paths(status: &node::Status) -> BTreeSet<FailedPath> {
    let others = status.nodes.iter().filter(|node| node.member.is_some());
    let failed = others.flat_map(|node| {
        let down = node.paths.iter().filter(|path| path.is_down()).map(|path| path.link);
        // The paths of the only link are not probed.
        let only = (node.relayed && node.paths.is_empty()).then_some(0);
        down.chain(only).map(|link| (node.id, link))
    });
    failed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{peer, status};

    fn id(node: u32) -> NodeId {
        NodeId::new(node).unwrap()
    }

    fn failed(paths: &[(u32, u8)]) -> Announcement {
        let failed_paths = paths.iter().map(|&(node, link)| (id(node), link)).collect();
        Announcement { device: None, failed_paths }
    }

    #[test]
    fn announcements_arrive_whole() {
        let device =
            DeviceState { name: b"disk".to_vec(), votes: 2, flags: 1, extra_info: vec![7] };
        let both = Announcement { device: Some(device), ..failed(&[(2, 0), (3, 1)]) };
        for announcement in [Announcement::default(), failed(&[(70_000, 7)]), both] {
            assert_eq!(Announcement::decode(&announcement.encode()), announcement);
        }
        assert_eq!(Announcement::default().encode(), [0; 0]);
        assert_eq!(Announcement::decode(&[9, 9, 1]), Announcement::default(), "damaged");
    }

    #[test]
    fn nodes_that_cannot_reach_each_other_are_named_once() {
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"><altname name=\"m1\"/></clusternode>\
                    <clusternode name=\"n2\" nodeid=\"2\"><altname name=\"m2\"/></clusternode>\
                    <clusternode name=\"n3\" nodeid=\"3\"><altname name=\"m3\"/></clusternode>\
                    </clusternodes></cluster>";
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let all = Announcements::default();
        all.set(id(2), failed(&[(1, 0), (3, 1)]));
        all.set(id(3), failed(&[(2, 1)]));
        let texts = |own| {
            let mut status = status(1, 3);
            status.nodes = (1..=3).map(|node| peer(&status, node)).collect();
            status.me.node = id(own);
            let troubles = all.separated(&status, &config).into_iter();
            troubles.map(|trouble| format!("{} {}", trouble.node, trouble.text)).collect::<Vec<_>>()
        };
        assert_eq!(texts(1), ["2 it and n3 cannot reach each other on link 1"]);
        assert_eq!(texts(3), ["1 it and n2 cannot reach each other on link 0"]);
        all.set(id(3), failed(&[(2, 0)]));
        let relayed = "2 it and n3 cannot reach each other; other members relay for them";
        assert_eq!(texts(1), [relayed]);
        assert_eq!(texts(2), [relayed], "also at its ends");
        all.set(id(3), Announcement::default());
        all.set(id(2), Announcement::default());
        assert_eq!(texts(1), [""; 0]);
    }
}
