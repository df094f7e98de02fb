//! Tests of raising the *feature level*, the number in the configuration that says which features
//! the cluster may use.
//!
//! Every node must support the level. So it rises only while all nodes are present and accept it,
//! and it never falls (CF-10, CF-11, G-26).
//!
//! A *view* is an agreed list of members. Removing a node from `cluster.nodes` simulates its crash.

use super::{
    Cluster, TOKEN,
    configuration::{file, with_id},
};
use cman_node::{Command, Event};
use cman_types::FeatureLevel;
use core::time::Duration;

/// Long enough for the nodes to form a view, or to notice that one of them has crashed.
const SETTLE: Duration = Duration::from_secs(10);

/// The version of the proposed configuration. The nodes start with version 1.
const NEW_VERSION: u64 = 2;

#[derive(PartialEq, Eq, Debug)]
struct Refusal {
    /// The node that has prevented the switch.
    by: u32,
    reason: String,
}

impl Cluster {
    /// Returns three nodes that have formed a view at level 1.
    fn formed() -> Self {
        let mut cluster = Self::new(3);
        cluster.run(SETTLE);
        cluster
    }

    /// Has node 2 propose a configuration with this version and level.
    fn propose_level(&mut self, version: u64, level: FeatureLevel) -> Result<(), Refusal> {
        let content =
            [&*file(version, TOKEN, 1..=3), format!(" level {}", level.0).as_bytes()].concat();
        let since = self.events.len();
        self.send_command(2, Command::ProposeConfig(with_id(content.into()))).unwrap();
        self.run(TOKEN);

        let refusal = self.events.iter().skip(since).find_map(|(_, _, event)| match event {
            Event::ConfigRefused { by, reason, .. } => {
                Some(Refusal { by: by.get(), reason: reason.clone() })
            }
            _ => None,
        });
        refusal.map_or(Ok(()), Err)
    }

    /// Returns the level that is in force on each running node.
    fn levels(&self) -> Vec<u16> {
        self.nodes.values().map(|node| node.feature_level().0).collect()
    }
}

#[test]
fn all_members_get_a_higher_level_in_one_view_change() {
    let mut cluster = Cluster::formed();
    let events = cluster.quorum_events();
    let since = cluster.now;
    assert_eq!(cluster.levels(), [1, 1, 1]);

    assert_eq!(cluster.propose_level(NEW_VERSION, FeatureLevel(2)), Ok(()));
    assert_eq!(cluster.levels(), [2, 2, 2]);

    // Node 3, like the others, has installed just one view, and no node has lost quorum.
    assert_eq!(cluster.views_since(since, 3).len(), 1, "no later view has told them");
    assert_eq!(cluster.quorum_events(), events);
}

#[test]
fn an_absent_node_keeps_the_level_from_rising() {
    let mut cluster = Cluster::formed();
    cluster.nodes.remove(&3);
    cluster.run(SETTLE);

    let Refusal { by, reason } = cluster.propose_level(NEW_VERSION, FeatureLevel(2)).unwrap_err();
    assert!(by == 3 && reason.contains("absent") && reason.contains("level 2"), "{reason}");
    assert_eq!(cluster.levels(), [1, 1]);
    assert!(cluster.switched(NEW_VERSION).is_empty());

    cluster.start(3);
    cluster.run(SETTLE);
    assert_eq!(cluster.propose_level(NEW_VERSION, FeatureLevel(2)), Ok(()));
    assert_eq!(cluster.levels(), [2, 2, 2]);
}

#[test]
fn a_member_of_an_earlier_release_keeps_the_level_from_rising() {
    for old in 1..=3 {
        let mut cluster = Cluster::formed();
        cluster.old_release = Some(old);
        assert_eq!(cluster.propose_level(NEW_VERSION, FeatureLevel(2)).unwrap_err().by, old);
        assert_eq!(cluster.levels(), [1, 1, 1]);
        assert!(cluster.switched(NEW_VERSION).is_empty());
    }
}

#[test]
fn the_level_does_not_fall() {
    let mut cluster = Cluster::formed();
    assert_eq!(cluster.propose_level(NEW_VERSION, FeatureLevel(2)), Ok(()));

    let Refusal { reason, .. } =
        cluster.propose_level(NEW_VERSION + 1, FeatureLevel(1)).unwrap_err();
    assert!(reason.contains("cannot fall from 2 to 1"), "{reason}");
    assert_eq!(cluster.levels(), [2, 2, 2]);
}

/// Node 3 restarts with a file of level 1, and has to take over the others' configuration to join.
#[test]
fn a_node_joins_a_higher_level_only_if_it_supports_it() {
    // In the second case, node 3 runs a release that supports only level 1, and stays out.
    for (old_release, members) in [(None, &[1, 2, 3][..]), (Some(3), &[1, 2])] {
        let mut cluster = Cluster::formed();
        assert_eq!(cluster.propose_level(NEW_VERSION, FeatureLevel(2)), Ok(()));
        cluster.nodes.remove(&3);
        cluster.run(SETTLE);

        cluster.old_release = old_release;
        cluster.start(3);
        cluster.run(SETTLE);
        cluster.assert_quorate_view(members);
        assert!(
            members.iter().all(|id| cluster.nodes[id].feature_level().0 == 2),
            "{old_release:?}"
        );
    }
}
