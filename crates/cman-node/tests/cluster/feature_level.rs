//! Configurations with a higher feature level than any release has (CF-10, CF-11, G-26).

use super::{
    Bus, TOKEN,
    configuration::{file, sealed},
};
use cman_node::{Command, Event};
use core::time::Duration;

const SETTLE: Duration = Duration::from_secs(10);

impl Bus {
    fn formed() -> Self {
        let mut bus = Self::new(3);
        bus.run(SETTLE);
        bus
    }

    /// Node 2 proposes a level. Returns the node that prevents it, with the reason.
    fn propose_level(&mut self, version: u64, level: u16) -> Option<(u32, String)> {
        let content =
            [&*file(version, TOKEN, 1..=3), format!(" level {level}").as_bytes()].concat();
        let since = self.events.len();
        self.send_command(2, Command::ProposeConfig(sealed(content.into()))).unwrap();
        self.run(TOKEN);
        self.events.iter().skip(since).find_map(|(_, _, event)| match event {
            Event::ConfigRefused { by, reason, .. } => Some((by.get(), reason.clone())),
            _ => None,
        })
    }

    /// The level that the services of each node know.
    fn levels(&self) -> Vec<u16> {
        self.nodes.values().map(|node| node.feature_level().0).collect()
    }
}

#[test]
fn services_get_a_higher_level_with_the_view_of_the_switch() {
    let mut bus = Bus::formed();
    let (events, since) = (bus.quorum_events(), bus.now);
    assert_eq!(bus.levels(), [1, 1, 1]);
    assert_eq!(bus.propose_level(2, 2), None);
    assert_eq!(bus.levels(), [2, 2, 2]);
    assert_eq!(bus.views_since(since, 3).len(), 1, "no later view has told them");
    assert_eq!(bus.quorum_events(), events);
}

#[test]
fn an_absent_node_keeps_the_level_from_rising() {
    let mut bus = Bus::formed();
    bus.nodes.remove(&3);
    bus.run(SETTLE);
    let (node, reason) = bus.propose_level(2, 2).unwrap();
    assert!(node == 3 && reason.contains("absent") && reason.contains("level 2"), "{reason}");
    assert_eq!((bus.levels(), bus.switched(2)), (vec![1, 1], vec![]));
    bus.start(3);
    bus.run(SETTLE);
    assert_eq!(bus.propose_level(2, 2), None);
    assert_eq!(bus.levels(), [2, 2, 2]);
}

#[test]
fn a_member_of_an_earlier_release_keeps_the_level_from_rising() {
    for old in 1..=3 {
        let mut bus = Bus::formed();
        bus.old_release = Some(old);
        assert_eq!(bus.propose_level(2, 2).unwrap().0, old);
        assert_eq!((bus.levels(), bus.switched(2)), (vec![1, 1, 1], vec![]));
    }
}

#[test]
fn the_level_does_not_fall() {
    let mut bus = Bus::formed();
    assert_eq!(bus.propose_level(2, 2), None);
    let (_, reason) = bus.propose_level(3, 1).unwrap();
    assert!(reason.contains("cannot fall from 2 to 1"), "{reason}");
    assert_eq!(bus.levels(), [2, 2, 2]);
}

/// The node starts with the file of the first level, and takes over that of the others.
#[test]
fn a_node_joins_a_higher_level_only_if_it_supports_it() {
    for (old_release, members) in [(None, &[1, 2, 3][..]), (Some(3), &[1, 2])] {
        let mut bus = Bus::formed();
        assert_eq!(bus.propose_level(2, 2), None);
        bus.nodes.remove(&3);
        bus.run(SETTLE);
        bus.old_release = old_release;
        bus.start(3);
        bus.run(SETTLE);
        bus.assert_whole(members);
        assert!(members.iter().all(|id| bus.nodes[id].feature_level().0 == 2), "{old_release:?}");
    }
}
