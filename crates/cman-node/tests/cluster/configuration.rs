//! Tests of changing the configuration while the cluster runs (`docs/spec/configuration.md`).
//!
//! A member *proposes* a new version. Every member stores it on disk, and then all *switch* to it
//! in one view change. If any member refuses to store it, none switches.
//!
//! All nodes start with version 1, and removing one from `cluster.nodes` simulates its crash.
//! `vote_counts` returns the votes that are present, expected, and needed for quorum. `TOKEN` is
//! the *token timeout*, the silence after which a member counts as dead.

use super::{Cluster, TOKEN, node_id};
use bytes::Bytes;
use cman_node::{ClusterConfig, Command, ConfigFile, Event, NodeConfig};
use cman_types::{ConfigId, NodeId, hash::fnv_1a};
use core::{ops::RangeInclusive, time::Duration};
use std::collections::BTreeMap;

/// The version that the tests propose.
const NEW_VERSION: u64 = 2;

/// Returns a configuration file in the format of these tests: the version, the token timeout in
/// milliseconds and the node ids, as in `2 2000 1 2 3`.
pub(super) fn file(version: u64, token: Duration, nodes: impl Iterator<Item = u32>) -> Bytes {
    let nodes = nodes.fold(String::new(), |list, node| format!("{list} {node}"));
    format!("{version} {}{nodes}", token.as_millis()).into()
}

pub(super) fn parse(content: &[u8]) -> Box<NodeConfig> {
    let text = core::str::from_utf8(content).unwrap();
    let mut numbers = text.split(' ').map(|number| number.parse::<u32>().unwrap());
    let version = numbers.next().unwrap();
    let token = numbers.next().unwrap();
    let votes: BTreeMap<NodeId, u32> = numbers.map(|id| (node_id(id), 1)).collect();

    // Begin without any nodes. They are filled in below.
    let mut config = ClusterConfig::plain(0, Duration::from_millis(token.into()));
    config.id = ConfigId { version: version.into(), hash: fnv_1a(content) };
    config.rules.expected_votes = u32::try_from(votes.len()).unwrap();
    config.rules.votes = votes;
    Box::new(NodeConfig::plain(config))
}

/// Adds the id to a configuration file, which gives the form in which it is proposed.
pub(super) fn with_id(content: Bytes) -> ConfigFile {
    ConfigFile { id: parse(&content).cluster.id, content }
}

impl Cluster {
    /// Answers a received configuration as the daemon would, subject to the simulated faults.
    pub(super) fn store_configuration(&mut self, id: u32, file: &ConfigFile) {
        if self.disk_hangs == Some(id) {
            return;
        }

        let refuse =
            |reason: &str| Command::RefuseConfig { id: file.id, reason: reason.to_owned() };
        let command = if self.disk_full == Some(id) {
            refuse("its disk is full")
        } else if self.configs_damaged {
            refuse("it does not open")
        } else {
            let mut config = parse(&file.content);
            config.cluster.key = self.key;
            Command::AcceptConfig(config)
        };
        self.send_command(id, command).unwrap();
    }

    /// Has node `id` propose a configuration with this version and these nodes.
    fn propose(&mut self, id: u32, version: u64, nodes: RangeInclusive<u32>) {
        let file = with_id(file(version, TOKEN, nodes));
        self.send_command(id, Command::ProposeConfig(file)).unwrap();
    }

    /// Returns the nodes that have switched to this version.
    pub(super) fn switched(&self, version: u64) -> Vec<u32> {
        let switched = |event: &Event| match event {
            Event::ConfigSwitched { id, .. } => id.version == version,
            _ => false,
        };
        self.events.iter().filter(|(_, _, event)| switched(event)).map(|(_, id, _)| *id).collect()
    }
}

/// The coordinator, or another member, proposes to add node 4 (CF-02 to CF-04).
#[test]
fn all_members_switch_together_and_keep_quorum() {
    for proposer in [1, 3] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(10));
        cluster.events.clear();

        cluster.propose(proposer, NEW_VERSION, 1..=4);
        cluster.run(Duration::from_millis(100));

        let mut switched = cluster.switched(NEW_VERSION);
        switched.sort_unstable();
        assert_eq!(switched, [1, 2, 3], "{:#?}", cluster.events);
        let is_quorum_loss = |event: &Event| matches!(event, Event::Quorum { quorate: false, .. });
        assert!(
            !cluster.events.iter().any(|(_, _, event)| is_quorum_loss(event)),
            "{:#?}",
            cluster.events
        );
        assert_eq!(cluster.vote_counts(1), (3, 3, 2), "the new node is expected when it joins");

        // Node 4 starts with the new file, and joins.
        cluster.run(Duration::from_secs(10));
        cluster.version = NEW_VERSION;
        cluster.size = 4;
        cluster.start(4);
        cluster.run(Duration::from_secs(2));
        cluster.assert_quorate_view(&[1, 2, 3, 4]);
        assert_eq!(cluster.vote_counts(1), (4, 4, 3));
        assert!(!cluster.events.iter().any(|(_, id, event)| *id != 4 && is_quorum_loss(event)));
    }
}

/// A shorter token timeout takes effect without a restart (CF-04).
#[test]
fn the_token_changes_while_nodes_run() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));
    let file = with_id(file(NEW_VERSION, TOKEN / 4, 1..=3));
    cluster.send_command(2, Command::ProposeConfig(file)).unwrap();
    cluster.run(Duration::from_secs(1));

    // Node 1 crashes. The others replace the view within half of the old timeout, and keep quorum.
    let events = cluster.quorum_events();
    let died_at = cluster.now;
    cluster.nodes.remove(&1);
    cluster.run(TOKEN / 2);
    cluster.assert_quorate_view(&[2, 3]);
    assert_eq!(cluster.quorum_events(), events);
    assert_eq!(cluster.views_since(died_at, 2).len(), 1);
}

/// Retiring old keys must not retire the key of a configuration that is about to come into force
///
#[test]
fn the_key_of_a_stored_configuration_stays_accepted() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    // Version 2 has a new key. Node 3 is slow to store it, and meanwhile the others retire keys.
    cluster.key = Some(1);
    cluster.disk_hangs = Some(3);
    cluster.propose(1, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(1));
    let retire = Command::RetireKeys { version: 1, config_content: file(1, TOKEN, 1..=3) };
    for id in [1, 2] {
        cluster.send_command(id, retire.clone()).unwrap();
    }

    // Node 3 finishes storing, and all switch without refusing a single datagram.
    let events = cluster.quorum_events();
    cluster.disk_hangs = None;
    cluster.store_configuration(3, &with_id(file(NEW_VERSION, TOKEN, 1..=3)));
    cluster.run(Duration::from_secs(10));
    assert_eq!(cluster.switched(NEW_VERSION).len(), 3, "{:#?}", cluster.events);
    assert_eq!(cluster.quorum_events(), events);
    for (id, node) in &cluster.nodes {
        assert_eq!(node.status(cluster.now).rejected.unauthenticated, 0, "node {id}");
    }

    // After the switch, the command for version 1 is out of date.
    assert!(cluster.send_command(3, retire).is_err(), "it would offer version 1 as version 2");
}

/// Nodes 1 and 2 accept the new key when they store the configuration, but node 3 refuses to store
/// it, so the switch never comes (CF-03, R-198).
#[test]
fn the_key_of_a_refused_configuration_is_accepted_only_for_a_while() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    cluster.key = Some(1);
    cluster.disk_full = Some(3);
    cluster.propose(1, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(1));
    let accepts = |cluster: &Cluster| [1, 2].map(|id| cluster.nodes[&id].accepts_key(Some(1)));
    assert_eq!(accepts(&cluster), [true; 2]);

    // They give up waiting for the switch.
    cluster.run(Duration::from_secs(40));
    assert_eq!(accepts(&cluster), [false; 2]);

    cluster.disk_full = None;
    cluster.propose(1, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.switched(NEW_VERSION).len(), 3, "it can be proposed again");
    assert_eq!(accepts(&cluster), [true; 2]);
    cluster.assert_quorate_view(&[1, 2, 3]);
}

/// The proposer is told who has refused and why, and can try again later (CF-03).
#[test]
fn no_member_switches_if_one_cannot_store_the_configuration() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    cluster.disk_full = Some(2);
    cluster.propose(3, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(1));

    let reason = "its disk is full".to_owned();
    let id = parse(&file(NEW_VERSION, TOKEN, 1..=3)).cluster.id;
    let refused = Event::ConfigRefused { id, by: node_id(2), reason };
    let refusals = cluster.events.iter().filter(|(_, _, event)| *event == refused);
    assert_eq!(refusals.map(|(_, id, _)| *id).collect::<Vec<_>>(), [3], "the node that asked");
    assert_eq!(cluster.switched(NEW_VERSION), [0_u32; 0]);

    cluster.disk_full = None;
    cluster.propose(3, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.switched(NEW_VERSION).len(), 3);
}

/// The proposed configuration names only node 1, and would give it quorum by itself. Node 1 must
/// not switch to it after the other members have gone (CF-06).
#[test]
fn a_proposal_is_not_used_without_the_others() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    cluster.disk_hangs = Some(1);
    cluster.propose(2, NEW_VERSION, 1..=1);
    cluster.run(Duration::from_millis(100));
    cluster.nodes.remove(&2);
    cluster.nodes.remove(&3);
    cluster.run(TOKEN * 5);

    // Only now does node 1 finish storing the proposal.
    let stored = Command::AcceptConfig(parse(&file(NEW_VERSION, TOKEN, 1..=1)));
    cluster.send_command(1, stored).unwrap();
    cluster.run(TOKEN * 5);
    assert_eq!(cluster.switched(NEW_VERSION), [0_u32; 0]);
}

/// The new configuration leaves out an ordinary member, or the proposer itself (CF-04).
#[test]
fn a_removed_member_leaves() {
    for (nodes, removed) in [(1..=3, 4), (2..=4, 1)] {
        let mut cluster = Cluster::new(4);
        cluster.run(Duration::from_secs(10));
        cluster.propose(1, NEW_VERSION, nodes.clone());
        cluster.run(Duration::from_secs(2));
        cluster.assert_quorate_view(&nodes.collect::<Vec<_>>());
        assert!(cluster.left.contains_key(&removed), "{:#?}", cluster.events);
        assert_eq!(cluster.vote_counts(2), (3, 3, 2));
    }
}

/// Whichever side has the older version takes over the newer one (CF-06).
#[test]
fn a_starting_node_brings_or_gets_the_newer_configuration() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    // Node 3 misses the switch to version 2, and restarts with version 1.
    cluster.nodes.remove(&3);
    cluster.propose(1, NEW_VERSION, 1..=3);
    cluster.run(Duration::from_secs(5));
    assert_eq!(cluster.switched(NEW_VERSION).len(), 2);
    cluster.start(3);
    cluster.run(Duration::from_secs(10));
    cluster.assert_quorate_view(&[1, 2, 3]);

    // Node 4 is unknown to the others, and starts with a newer file that includes it.
    cluster.version = 3;
    cluster.size = 4;
    cluster.start(4);
    cluster.run(Duration::from_secs(15));
    cluster.assert_quorate_view(&[1, 2, 3, 4]);
}
