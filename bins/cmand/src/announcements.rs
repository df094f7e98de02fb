//! What each daemon makes known to the others (AN-01): its release, its quorum device, which
//! nodes it cannot reach on which links, and the problems of its machine. So every node can show
//! them.

use crate::engine::EngineHandle;
use cman_config::Config;
use cman_diagnosis::{
    Announced,
    announcement::{AnnouncedProblem, Announcement, FailedPath},
};
use cman_io::lock::Lock;
use cman_ipc::{nodes::NodeRelease, problems::Problem, status::PathTrouble};
use cman_node::{self as node, Command};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The last announcement of each node, including this one.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    latest: Lock<BTreeMap<NodeId, Announcement>>,
    /// These reasons outlast the membership, and end with the node's next announcement.
    withdrawals: Lock<BTreeMap<NodeId, String>>,
}

impl Announcements {
    /// Another node has announced this.
    pub(crate) fn set(&self, node: NodeId, announcement: Announcement) {
        // The announcement of a lost node is empty.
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

    /// Changes what this node announces. The engine sends it if it is new.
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
            announcement.encode().into()
        };
        if let Ok(Err(error)) = engine.run_command(Command::Announce { value }).await {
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

    /// The digest of the overlaps of each other member. It is `None` if the member knows of none.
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
        let problem = |it: &AnnouncedProblem| Problem::new(it.code.clone().into(), &it.text);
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

    /// The members that cannot reach each other. Of the paths of this node only those are included
    /// of which its status says nothing else.
    pub(crate) fn separated(&self, status: &node::Status, config: &Config) -> Vec<PathTrouble> {
        let mut links: BTreeMap<(NodeId, NodeId), BTreeSet<u8>> = BTreeMap::new();
        for (&from, announcement) in &*self.latest.lock() {
            for &FailedPath { node: to, link } in &announcement.failed_paths {
                links.entry((from.min(to), from.max(to))).or_default().insert(link);
            }
        }
        let member = |id| status.nodes.iter().find(|node| node.id == id && node.member.is_some());
        // No member relays for one that is silent.
        let member = |id| member(id).filter(|_| !status.awaited.contains(&id));
        links.retain(|&(one, other), links| {
            let Some((one, other)) = member(one).zip(member(other)) else { return false };
            let is_own = [one.id, other.id].contains(&status.me.node);
            !is_own || (links.len() > config.further_links.len() && !one.relayed && !other.relayed)
        });
        let has_relays = status.nodes.iter().filter(|node| node.member.is_some()).count() > 2;
        let trouble = |((one, other), links): ((NodeId, NodeId), BTreeSet<u8>)| {
            let other = config.node(other).map_or_else(|| other.to_string(), |n| n.name.clone());
            let text = if links.len() > config.further_links.len() {
                let relay = if has_relays { "; other members relay for them" } else { "" };
                format!("it and {other} cannot reach each other{relay}")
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
        down.chain(only).map(|link| FailedPath { node: node.id, link })
    });
    failed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::{
        outages::tests::sample_outages,
        test_support::{peer, status},
    };
    use cman_diagnosis::{Waits, announcement::DeviceState, outages::SharedOutages};
    use std::time::Duration;

    fn id(node: u32) -> NodeId {
        NodeId::new(node).unwrap()
    }

    fn failed(paths: &[(u32, u8)]) -> Announcement {
        let paths = paths.iter().map(|&(node, link)| FailedPath { node: id(node), link });
        Announcement { failed_paths: paths.collect(), ..Announcement::default() }
    }

    fn full() -> Announcement {
        let device =
            DeviceState { name: b"disk".to_vec(), votes: 2, flags: 1, extra_info: vec![7] };
        let paths = failed(&[(2, 0), (70_000, 7)]);
        Announcement { release: Some("0.2.0".into()), device: Some(device), ..paths }
    }

    fn assert_alike(sample: &Announcement, stored: &str) {
        let digits: String = stored.lines().filter(|line| !line.starts_with('#')).collect();
        let bytes = sample.encode();
        assert_eq!(data_encoding::HEXLOWER.encode(&bytes), digits);
        assert_eq!(&Announcement::decode(&bytes), sample);
    }

    /// AN-02
    #[test]
    fn the_announcement_of_release_0_2_0_is_read_and_written_alike() {
        assert_alike(&full(), include_str!("../../../testing/releases/0.2.0/announcement.txt"));
    }

    /// AN-02
    #[test]
    fn the_announcement_of_release_0_4_0_is_read_and_written_alike() {
        let [normal_in, grants_in, witness_in, removal_in] = [1, 2, 3, 4].map(Duration::from_secs);
        let late = [id(2), id(3)].into_iter().collect();
        let sample = Announcement {
            problems: vec![AnnouncedProblem { code: "code".into(), text: "text".into() }],
            prepared_for: Some(7),
            waits: Waits { normal_in, grants_in, witness_in, removal_in, late },
            ..Announcement::default()
        };
        assert_alike(&sample, include_str!("../../../testing/releases/0.4.0/announcement.txt"));
    }

    /// AN-02
    #[test]
    fn the_announcement_of_release_0_6_0_is_read_and_written_alike() {
        let sample = Announcement {
            outages: Some(SharedOutages { digest: 7, page: sample_outages() }),
            withdrawal: Some("reason".into()),
            ..Announcement::default()
        };
        assert_alike(&sample, include_str!("../../../testing/releases/0.6.0/announcement.txt"));
    }

    /// AN-02
    #[test]
    fn unknown_and_damaged_values_cost_only_themselves() {
        let later = [&*full().encode(), b"\x7f\0\0\0\x05later"].concat();
        assert_eq!(Announcement::decode(&later), full());
        let damaged = [b"\x02\0\0\0\x01x", &*failed(&[(2, 0)]).encode()].concat();
        assert_eq!(Announcement::decode(&damaged), failed(&[(2, 0)]));
        for nothing in [&[][..], &[9, 9, 1]] {
            assert_eq!(Announcement::decode(nothing), Announcement::default());
        }
    }

    #[test]
    fn the_release_of_a_lost_node_is_unknown() {
        let all = Announcements::default();
        all.set(id(2), full());
        all.set(id(3), full());
        all.set(id(3), Announcement::decode(&[]));
        assert_eq!(all.releases(), [NodeRelease { node: id(2), release: "0.2.0".into() }]);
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
