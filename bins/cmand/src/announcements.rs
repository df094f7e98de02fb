//! The *announcements* in which each daemon tells the others about itself (AN-01): its release, its
//! quorum device, the nodes that it cannot reach, and the problems of its machine. With them, every
//! node can show the state of the whole cluster.
//!
//! A cluster may use several networks, called *links*. A *path* is the connection to one node over
//! one link. If all paths between two members fail, a third member relays their traffic.

use crate::engine::EngineHandle;
use bytes::Bytes;
use cman_config::Config;
use cman_diagnosis::{
    Announced,
    announcement::{AnnouncedProblem, Announcement, FailedPath},
};
use cman_io::lock::Lock;
use cman_ipc::{nodes::NodeRelease, problems::Problem, status::PathTrouble};
use cman_node::{self as node, Command};
use cman_types::{Instant, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The last announcement of each node, including this one.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    latest: Lock<BTreeMap<NodeId, Announcement>>,
    /// Why nodes have left of their own accord. An entry is kept when its node is no longer a
    /// member, until that node announces something again.
    withdrawals: Lock<BTreeMap<NodeId, String>>,
    /// What this node has last given to the engine, unless that has failed.
    sent: Lock<Bytes>,
}

impl Announcements {
    /// Stores the announcement of another node.
    pub(crate) fn set(&self, node: NodeId, announcement: Announcement) {
        // When a node is lost, its announcement becomes empty, and so has no release. That must not
        // erase the reason why it left.
        if announcement.release.is_some() {
            self.note_withdrawal(node, &announcement);
        }
        self.latest.lock().insert(node, announcement);
    }

    fn note_withdrawal(&self, node: NodeId, announcement: &Announcement) {
        match &announcement.withdrawal {
            Some(reason) => self.withdrawals.lock().insert(node, reason.clone()),
            None => self.withdrawals.lock().remove(&node),
        };
    }

    /// Why nodes are leaving or have left of their own accord.
    pub(crate) fn withdrawals(&self) -> BTreeMap<NodeId, String> {
        self.withdrawals.lock().clone()
    }

    /// Changes what this node announces. The *engine*, which is the thread that runs the cluster
    /// protocol, sends the announcement if it differs from the last one.
    pub(crate) async fn announce(
        &self,
        own: NodeId,
        engine: &EngineHandle,
        change: impl FnOnce(&mut Announcement),
    ) {
        let value = {
            let mut all = self.latest.lock();
            let announcement = all.entry(own).or_default();
            announcement.release.get_or_insert_with(|| env!("CARGO_PKG_VERSION").to_owned());
            change(announcement);
            self.note_withdrawal(own, announcement);
            Bytes::from(announcement.encode())
        };
        if *self.sent.lock() == value {
            return;
        }
        *self.sent.lock() = value.clone();
        let result = engine.run_command(Command::Announce { value }).await;
        if !matches!(result, Ok(Ok(()))) {
            self.sent.lock().clear();
        }
        if let Ok(Err(error)) = result {
            tracing::warn!("other nodes do not see the state of this one: {error}");
        }
    }

    /// The releases of this node and of the members that have announced theirs.
    pub(crate) fn releases(&self) -> Vec<NodeRelease> {
        let release = |(&node, announcement): (&NodeId, &Announcement)| {
            Some(NodeRelease { node, release: announcement.release.clone()? })
        };
        self.latest.lock().iter().filter_map(release).collect()
    }

    pub(crate) fn member_since(&self, node: NodeId) -> Option<u64> {
        self.latest.lock().get(&node)?.member_since
    }

    /// For each other member, the digest of its list of overlaps, or `None` if it knows of none. An
    /// overlap is a time in which a service ran on two nodes.
    pub(crate) fn overlap_digests(&self, own: NodeId) -> Vec<Option<u32>> {
        let mut digests = Vec::new();
        for (node, announcement) in &*self.latest.lock() {
            // The announcement of a lost node is empty.
            if *node != own && announcement.release.is_some() {
                digests.push(announcement.overlaps.as_ref().map(|overlaps| overlaps.digest));
            }
        }
        digests
    }

    pub(crate) fn for_diagnosis(&self) -> BTreeMap<NodeId, Announced> {
        let problem = |AnnouncedProblem { code, text }: &AnnouncedProblem| {
            Problem::new(code.clone().into(), text)
        };
        let announced = |announcement: &Announcement| Announced {
            problems: announcement.problems.iter().map(problem).collect(),
            prepared_for: announcement.prepared_for,
            waits: announcement.waits.clone(),
            outage_digest: announcement.outages.as_ref().map(|outages| outages.digest),
        };
        self.latest
            .lock()
            .iter()
            .map(|(&node, announcement)| (node, announced(announcement)))
            .collect()
    }

    /// Describes each pair of members that cannot reach each other on some or all links. The text
    /// of an entry calls the first node of the pair "it".
    pub(crate) fn separated(&self, status: &node::Status, config: &Config) -> Vec<PathTrouble> {
        // A silent member may be kept in the list of members because there is no quorum without it
        // . Nobody relays for it, so it does not count here.
        let member = |id| {
            if status.awaited.contains(&id) {
                return None;
            }
            status.nodes.iter().find(|node| node.id == id && node.member.is_some())
        };
        let has_relays = status.nodes.iter().filter(|node| node.member.is_some()).count() > 2;

        let mut troubles = Vec::new();
        for ((one, other), links) in self.failed_links_by_pair() {
            let (Some(first), Some(second)) = (member(one), member(other)) else { continue };
            // The cluster has one link more than its `further_links`.
            let all_links_failed = links.len() > config.further_links.len();

            // The status of this node already reports its own failed links, and the nodes that it
            // reaches through a relay. Such problems must not be listed twice.
            let involves_this_node = [one, other].contains(&status.me.node);
            if involves_this_node && (!all_links_failed || first.relayed || second.relayed) {
                continue;
            }

            let other =
                config.node(other).map_or_else(|| other.to_string(), |node| node.name.clone());
            let text = if all_links_failed {
                let relay = if has_relays { "; other members relay for them" } else { "" };
                format!("it and {other} cannot reach each other{relay}")
            } else {
                let links: Vec<String> = links.iter().map(u8::to_string).collect();
                format!("it and {other} cannot reach each other on link {}", links.join(", "))
            };
            troubles.push(PathTrouble { node: one, text });
        }
        troubles
    }

    /// The links that either node of a pair has announced as failed. The lower id comes first.
    fn failed_links_by_pair(&self) -> BTreeMap<(NodeId, NodeId), BTreeSet<u8>> {
        let mut links: BTreeMap<_, BTreeSet<u8>> = BTreeMap::new();
        for (&from, announcement) in &*self.latest.lock() {
            for &FailedPath { node: to, link } in &announcement.failed_paths {
                links.entry((from.min(to), from.max(to))).or_default().insert(link);
            }
        }
        links
    }
}

/// Whether a member is alive although no probe reaches it. A dead node answers no probe either, so
/// that is certain only once it has outlasted the timeout after which the others would remove it.
pub(crate) fn is_behind_relay(
    now: Instant,
    status: &node::Status,
    node: &node::NodeStatus,
) -> bool {
    let has_been_down =
        |path: &node::PathStatus| path.is_down() && now.since(path.since) > status.timing.token;
    node.relayed
        || (status.working && !node.paths.is_empty() && node.paths.iter().all(has_been_down))
}

/// The paths from this node to other members that are down.
pub(crate) fn failed_paths(now: Instant, status: &node::Status) -> BTreeSet<FailedPath> {
    let mut failed = BTreeSet::new();
    let is_alive = |node: &node::NodeStatus| {
        node.paths.iter().any(|path| path.works) || is_behind_relay(now, status, node)
    };
    for node in status.nodes.iter().filter(|node| node.member.is_some() && is_alive(node)) {
        for path in node.paths.iter().filter(|path| path.is_down()) {
            failed.insert(FailedPath { node: node.id, link: path.link });
        }
        // With a single link, paths are not probed. The use of a relay then shows the failure.
        if node.relayed && node.paths.is_empty() {
            failed.insert(FailedPath { node: node.id, link: 0 });
        }
    }
    failed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::{
        outages::tests::sample_outages,
        overlaps::tests::sample_overlap,
        test_support::{peer, status},
    };
    use cman_diagnosis::{
        Waits, announcement::DeviceState, outages::SharedOutages, overlaps::SharedOverlaps,
    };
    use std::time::Duration;

    fn id(node: u32) -> NodeId {
        NodeId::new(node).unwrap()
    }

    /// An announcement of failed paths, each given by its node and its link.
    fn failed(paths: &[(u32, u8)]) -> Announcement {
        let paths = paths.iter().map(|&(node, link)| FailedPath { node: id(node), link });
        Announcement { failed_paths: paths.collect(), ..Announcement::default() }
    }

    fn with_release_and_device() -> Announcement {
        let device =
            DeviceState { name: b"disk".to_vec(), votes: 2, flags: 1, extra_info: vec![7] };
        let paths = failed(&[(2, 0), (70_000, 7)]);
        Announcement { release: Some("1.2.3".into()), device: Some(device), ..paths }
    }

    #[test]
    fn every_field_is_read_as_it_was_written() {
        let [normal_in, grants_in, witness_in, removal_in] = [1, 2, 3, 4].map(Duration::from_secs);
        let late = [id(2), id(3)].into_iter().collect();
        let sample = Announcement {
            problems: vec![AnnouncedProblem { code: "code".into(), text: "text".into() }],
            prepared_for: Some(7),
            waits: Waits { normal_in, grants_in, witness_in, removal_in, late },
            outages: Some(SharedOutages { digest: 7, page: sample_outages() }),
            withdrawal: Some("reason".into()),
            overlaps: Some(SharedOverlaps { digest: 7, page: vec![sample_overlap()] }),
            ..with_release_and_device()
        };

        assert_eq!(Announcement::decode(&sample.encode()), sample);
    }

    /// A later release may add fields (AN-02). Each field has a tag byte, a 32-bit length and a
    /// value.
    #[test]
    fn unknown_and_damaged_fields_are_skipped() {
        // A field with the unknown tag 0x7f.
        let later = [&*with_release_and_device().encode(), b"\x7f\0\0\0\x05later"].concat();
        assert_eq!(Announcement::decode(&later), with_release_and_device());

        // The field of the quorum device, tag 2, with a value that is too short.
        let damaged = [b"\x02\0\0\0\x01x", &*failed(&[(2, 0)]).encode()].concat();
        assert_eq!(Announcement::decode(&damaged), failed(&[(2, 0)]));

        // An empty announcement, and one that ends within the length of its first field.
        for nothing in [&[][..], &[9, 9, 1]] {
            assert_eq!(Announcement::decode(nothing), Announcement::default());
        }
    }

    #[test]
    fn the_release_of_a_lost_node_is_unknown() {
        let all = Announcements::default();
        all.set(id(2), with_release_and_device());
        all.set(id(3), with_release_and_device());
        all.set(id(3), Announcement::decode(&[]));
        assert_eq!(all.releases(), [NodeRelease { node: id(2), release: "1.2.3".into() }]);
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
        // There are two links. n2 has lost n1 on link 0, and n2 and n3 have lost each other on link
        // 1.
        all.set(id(2), failed(&[(1, 0), (3, 1)]));
        all.set(id(3), failed(&[(2, 1)]));

        // What the node `own` shows. Each line begins with the id of the node that is called "it".
        let texts = |own| {
            let epoch = 1;
            let votes = 3;
            let mut status = status(epoch, votes);
            status.nodes = (1..=3).map(|node| peer(&status, node)).collect();
            status.me.node = id(own);
            let troubles = all.separated(&status, &config).into_iter();
            troubles.map(|trouble| format!("{} {}", trouble.node, trouble.text)).collect::<Vec<_>>()
        };

        // Each node leaves out the pair that it belongs to, because its own status reports that.
        assert_eq!(texts(1), ["2 it and n3 cannot reach each other on link 1"]);
        assert_eq!(texts(3), ["1 it and n2 cannot reach each other on link 0"]);

        // Now n2 and n3 have lost each other on both links.
        all.set(id(3), failed(&[(2, 0)]));
        let relayed = "2 it and n3 cannot reach each other; other members relay for them";
        assert_eq!(texts(1), [relayed]);
        assert_eq!(texts(2), [relayed], "a node of the pair shows it too");

        all.set(id(3), Announcement::default());
        all.set(id(2), Announcement::default());
        assert_eq!(texts(1), [""; 0]);
    }
}
