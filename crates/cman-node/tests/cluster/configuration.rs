//! New configurations (`docs/spec/configuration.md`).

use super::{Bus, TOKEN, node_id};
use bytes::Bytes;
use cman_node::{ClusterConfig, Command, ConfigFile, Event, NodeConfig};
use cman_types::{ConfigId, FeatureLevel, NodeId, hash::fnv_1a};
use core::{ops::RangeInclusive, time::Duration};
use std::collections::BTreeMap;

/// A configuration of these nodes.
pub(super) fn file(version: u64, token: Duration, nodes: impl Iterator<Item = u32>) -> Bytes {
    let nodes = nodes.fold(String::new(), |list, node| format!("{list} {node}"));
    format!("{version} {}{nodes}", token.as_millis()).into()
}

pub(super) fn parse(content: &[u8]) -> Box<NodeConfig> {
    let text = core::str::from_utf8(content).unwrap();
    let (text, level) = text.split_once(" level ").unwrap_or((text, "1"));
    let mut numbers = text.split(' ').map(|number| number.parse::<u32>().unwrap());
    let (version, token) = (numbers.next().unwrap(), numbers.next().unwrap());
    let votes: BTreeMap<NodeId, u32> = numbers.map(|id| (node_id(id), 1)).collect();
    let mut cluster = ClusterConfig::plain(0, Duration::from_millis(token.into()));
    cluster.id = ConfigId { version: version.into(), hash: fnv_1a(content) };
    cluster.rules.expected_votes = u32::try_from(votes.len()).unwrap();
    cluster.rules.votes = votes;
    cluster.feature_level = FeatureLevel(level.parse().unwrap());
    Box::new(NodeConfig::plain(cluster))
}

/// A configuration as it is sent.
pub(super) fn sealed(content: Bytes) -> ConfigFile {
    ConfigFile { id: parse(&content).cluster.id, content }
}

impl Bus {
    /// What the daemon does with a proposed configuration.
    pub(super) fn store_configuration(&mut self, id: u32, file: &ConfigFile) {
        if self.disk_hangs == Some(id) {
            return;
        }
        let refuse =
            |reason: &str| Command::RefuseConfig { id: file.id, reason: reason.to_owned() };
        let is_later = || parse(&file.content).cluster.feature_level > FeatureLevel::BASE;
        let command = if self.disk_full == Some(id) {
            refuse("its disk is full")
        } else if self.configs_damaged {
            refuse("it does not open")
        } else if self.old_release == Some(id) && is_later() {
            refuse("it does not support the level")
        } else {
            let mut config = parse(&file.content);
            config.cluster.key = self.key;
            Command::AcceptConfig(config)
        };
        self.send_command(id, command).unwrap();
    }

    fn propose(&mut self, id: u32, version: u64, nodes: RangeInclusive<u32>) {
        let file = sealed(file(version, TOKEN, nodes));
        self.send_command(id, Command::ProposeConfig(file)).unwrap();
    }

    pub(super) fn switched(&self, version: u64) -> Vec<u32> {
        let switched = |event: &Event| match event {
            Event::ConfigSwitched { id, .. } => id.version == version,
            _ => false,
        };
        self.events.iter().filter(|(_, _, event)| switched(event)).map(|(_, id, _)| *id).collect()
    }
}

/// CF-02 to CF-04
#[test]
fn all_members_switch_together_and_keep_quorum() {
    for by in [1, 3] {
        let mut bus = Bus::new(3);
        bus.run(Duration::from_secs(10));
        bus.events.clear();
        bus.propose(by, 2, 1..=4);
        bus.run(Duration::from_millis(100));
        let mut switched = bus.switched(2);
        switched.sort_unstable();
        assert_eq!(switched, [1, 2, 3], "{:#?}", bus.events);
        let lost = |event: &Event| matches!(event, Event::Quorum { quorate: false, .. });
        assert!(!bus.events.iter().any(|(_, _, event)| lost(event)), "{:#?}", bus.events);
        assert_eq!(bus.counted(1), (3, 3, 2), "the new node is expected when it joins");
        bus.run(Duration::from_secs(10));
        (bus.version, bus.size) = (2, 4);
        bus.start(4);
        bus.run(Duration::from_secs(2));
        bus.assert_whole(&[1, 2, 3, 4]);
        assert_eq!(bus.counted(1), (4, 4, 3));
        assert!(!bus.events.iter().any(|(_, id, event)| *id != 4 && lost(event)));
    }
}

/// CF-04
#[test]
fn the_token_changes_while_nodes_run() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    let file = sealed(file(2, TOKEN / 4, 1..=3));
    bus.send_command(2, Command::ProposeConfig(file)).unwrap();
    bus.run(Duration::from_secs(1));
    let (events, died) = (bus.quorum_events(), bus.now);
    bus.nodes.remove(&1);
    bus.run(TOKEN / 2);
    bus.assert_whole(&[2, 3]);
    assert_eq!(bus.quorum_events(), events);
    assert_eq!(bus.views_since(died, 2).len(), 1);
}

/// one member is slow to store a configuration with a new key, and meanwhile the others
/// retire earlier keys.
#[test]
fn the_key_of_a_stored_configuration_stays_accepted() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    (bus.key, bus.disk_hangs) = (Some(1), Some(3));
    bus.propose(1, 2, 1..=3);
    bus.run(Duration::from_secs(1));
    let retire = Command::RetireKeys { version: 1, config_content: file(1, TOKEN, 1..=3) };
    for id in [1, 2] {
        bus.send_command(id, retire.clone()).unwrap();
    }
    let events = bus.quorum_events();
    bus.disk_hangs = None;
    bus.store_configuration(3, &sealed(file(2, TOKEN, 1..=3)));
    bus.run(Duration::from_secs(10));
    assert_eq!(bus.switched(2).len(), 3, "{:#?}", bus.events);
    assert_eq!(bus.quorum_events(), events);
    for (id, node) in &bus.nodes {
        assert_eq!(node.status(bus.now).rejected.unauthenticated, 0, "node {id}");
    }
    assert!(bus.send_command(3, retire).is_err(), "it would offer version 1 as version 2");
}

/// CF-03, R-198
#[test]
fn the_key_of_a_refused_configuration_is_accepted_only_for_a_while() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    (bus.key, bus.disk_full) = (Some(1), Some(3));
    bus.propose(1, 2, 1..=3);
    bus.run(Duration::from_secs(1));
    let accepts = |bus: &Bus| [1, 2].map(|id| bus.nodes[&id].accepts_key(Some(1)));
    assert_eq!(accepts(&bus), [true; 2]);
    bus.run(Duration::from_secs(40));
    assert_eq!(accepts(&bus), [false; 2]);
    bus.disk_full = None;
    bus.propose(1, 2, 1..=3);
    bus.run(Duration::from_secs(60));
    assert_eq!(bus.switched(2).len(), 3, "it can be proposed again");
    assert_eq!(accepts(&bus), [true; 2]);
    bus.assert_whole(&[1, 2, 3]);
}

/// CF-03
#[test]
fn if_one_member_cannot_store_it_none_switches() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    bus.disk_full = Some(2);
    bus.propose(3, 2, 1..=3);
    bus.run(Duration::from_secs(1));
    let reason = "its disk is full".to_owned();
    let id = parse(&file(2, TOKEN, 1..=3)).cluster.id;
    let refused = Event::ConfigRefused { id, by: node_id(2), reason };
    let refusals = bus.events.iter().filter(|(_, _, event)| *event == refused);
    assert_eq!(refusals.map(|(_, id, _)| *id).collect::<Vec<_>>(), [3], "the node that asked");
    assert_eq!(bus.switched(2), [0_u32; 0]);
    bus.disk_full = None;
    bus.propose(3, 2, 1..=3);
    bus.run(Duration::from_secs(1));
    assert_eq!(bus.switched(2).len(), 3);
}

/// CF-06: by the proposal, this node alone would have quorum.
#[test]
fn a_proposal_is_not_used_without_the_others() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    bus.disk_hangs = Some(1);
    bus.propose(2, 2, 1..=1);
    bus.run(Duration::from_millis(100));
    (2..=3).for_each(|id| drop(bus.nodes.remove(&id)));
    bus.run(TOKEN * 5);
    let stored = Command::AcceptConfig(parse(&file(2, TOKEN, 1..=1)));
    bus.send_command(1, stored).unwrap();
    bus.run(TOKEN * 5);
    assert_eq!(bus.switched(2), [0_u32; 0]);
}

/// CF-04
#[test]
fn a_removed_member_leaves() {
    for (nodes, removed) in [(1..=3, 4), (2..=4, 1)] {
        let mut bus = Bus::new(4);
        bus.run(Duration::from_secs(10));
        bus.propose(1, 2, nodes.clone());
        bus.run(Duration::from_secs(2));
        bus.assert_whole(&nodes.collect::<Vec<_>>());
        assert!(bus.left.contains_key(&removed), "{:#?}", bus.events);
        assert_eq!(bus.counted(2), (3, 3, 2));
    }
}

/// CF-06
#[test]
fn a_starting_node_brings_or_gets_the_newer_configuration() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    bus.nodes.remove(&3);
    bus.propose(1, 2, 1..=3);
    bus.run(Duration::from_secs(5));
    assert_eq!(bus.switched(2).len(), 2);
    bus.start(3);
    bus.run(Duration::from_secs(10));
    bus.assert_whole(&[1, 2, 3]);
    // A node that the others do not know brings a file that names it.
    (bus.version, bus.size) = (3, 4);
    bus.start(4);
    bus.run(Duration::from_secs(15));
    bus.assert_whole(&[1, 2, 3, 4]);
}
