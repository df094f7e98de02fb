//! Nodes on the network with another configuration.

use cman_types::{ConfigId, Instant, NodeId, NodeSet};
use cman_wire::frame::Hello;
use core::time::Duration;
use std::collections::BTreeMap;

/// Orders configurations: one on which a cluster agreed is preferred to a file that was only
/// copied, then the newer one.
pub(crate) type ConfigRank = (bool, ConfigId);

/// The configuration of the sender of a hello.
pub(crate) const fn rank_of(hello: &Hello) -> ConfigRank {
    (hello.config_agreed.0, hello.config)
}

/// For how many hello windows a hello counts at most.
pub(crate) const WINDOWS_MAX: u32 = 6;

/// The newest hello of each node with each configuration that conflicts with the own one. A node
/// that restarts with a matching file leaves its old hello behind: others may still have quorum by
/// the old file.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ConfigConflicts(BTreeMap<(NodeId, ConfigRank), ConflictingNode>);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct ConflictingNode {
    quorate: bool,
    receives_from: NodeSet,
    at: Instant,
}

impl ConfigConflicts {
    /// Records a hello, and forgets those from before `oldest`.
    pub(crate) fn record(&mut self, now: Instant, from: NodeId, hello: &Hello, oldest: Instant) {
        self.0.retain(|_, node| node.at >= oldest);
        let node = ConflictingNode {
            quorate: hello.quorate,
            receives_from: hello.receives_from.clone(),
            at: now,
        };
        self.0.insert((from, rank_of(hello)), node);
    }

    /// Nodes whose hellos came since `limit`.
    pub(crate) fn recent(&self, limit: Instant) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().filter(move |(_, node)| node.at >= limit).map(|(&(id, _), _)| id)
    }

    /// Whether this node has quorum by another configuration.
    pub(crate) fn has_quorum(&self, now: Instant, id: NodeId, window: Duration) -> bool {
        let mut nodes = self.0.iter().filter(|((node, _), _)| *node == id);
        nodes.any(|(_, node)| node.quorate && now.since(node.at) <= window * 2)
    }

    /// Whether a node had quorum with this configuration in a hello since `limit`.
    pub(crate) fn had_quorum_with(&self, id: ConfigId, limit: Instant) -> bool {
        self.0.iter().any(|((_, rank), node)| rank.1 == id && node.quorate && node.at >= limit)
    }

    /// Whether another node has a preferred configuration. Then the own side gives way; if it has
    /// quorum, only to a node with quorum.
    pub(crate) fn overrule(
        &self,
        now: Instant,
        own: ConfigRank,
        is_quorate: bool,
        window: Duration,
    ) -> bool {
        // Without multicast, a coordinator's hellos arrive more than two windows apart. A hub that
        // renewed its lease between them would keep its quorum for ever.
        let lasts = if is_quorate { window * 3 } else { window * 2 };
        let overrules = |config: ConfigRank, node: &ConflictingNode| {
            (node.quorate || !is_quorate) && config > own && now.since(node.at) <= lasts
        };
        self.0.iter().any(|((_, config), node)| overrules(*config, node))
    }

    /// The node, and the version of its configuration, because of which no quorum may form here.
    /// Two sides never both go on: the one with the older configuration waits if it receives hellos
    /// of the other; the newer one waits if the older has quorum, or does not receive its hellos.
    ///
    /// `window`: how long a hello counts. `own_side`: this node and those that may be in its view.
    pub(crate) fn blocking(
        &self,
        now: Instant,
        own: ConfigRank,
        own_side: &NodeSet,
        window: Duration,
    ) -> Option<(NodeId, u64)> {
        let blocks = |config: ConfigRank, node: &ConflictingNode| {
            let is_preferred = config > own;
            let waits_for_us = || node.receives_from.iter().any(|id| own_side.contains(id));
            if is_preferred || node.quorate {
                // Its view may have lost its coordinator, and send no hellos for a while.
                now.since(node.at) <= window * WINDOWS_MAX
            } else {
                now.since(node.at) <= window * 2 && !waits_for_us()
            }
        };
        let mut others = self.0.iter().filter(|((_, config), _)| config.1 != own.1);
        let first = others.find(|((_, config), node)| blocks(*config, node));
        first.map(|(&(id, (_, config)), _)| (id, config.version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, NodeId};
    use cman_wire::frame::{Appended, HelloKind};

    const WINDOW: Duration = Duration::from_millis(800);

    fn ids(ids: &[u32]) -> NodeSet {
        ids.iter().filter_map(|&id| NodeId::new(id)).collect()
    }

    fn hello(version: u64, quorate: bool, receives_from: &[u32]) -> Hello {
        Hello {
            kind: HelloKind::Candidate,
            wire_min: 1,
            wire_max: 1,
            cluster_id: 1,
            config: ConfigId { version, hash: version * 7 },
            epoch_seen: Epoch(1),
            view: None,
            members: NodeSet::new(),
            votes: 1,
            nodes: 1,
            last_view_size: 0,
            receives_from: ids(receives_from),
            quorate,
            dirty: false,
            had_quorum: false,
            config_agreed: Appended(true),
            grants_after: Appended::default(),
        }
    }

    /// Whether a node with version 2, in contact with nodes 1 and 4, waits `ms` after the hello.
    fn waits(hello: &Hello, ms: u64) -> bool {
        let start = Instant::ZERO + Duration::from_secs(9);
        let mut conflicts = ConfigConflicts::default();
        let other = NodeId::new(3).unwrap();
        conflicts.record(start, other, hello, Instant::ZERO);
        let now = start + Duration::from_millis(ms);
        let blocking = conflicts.blocking(
            now,
            (true, ConfigId { version: 2, hash: 14 }),
            &ids(&[1, 4]),
            WINDOW,
        );
        assert!(blocking.is_none_or(|by| by == (other, hello.config.version)));
        blocking.is_some()
    }

    ///
    #[test]
    fn of_two_sides_only_one_forms_a_quorum() {
        assert!(waits(&hello(1, true, &[1]), 0), "an older configuration has quorum");
        assert!(!waits(&hello(1, false, &[1]), 0), "the other side waits");
        assert!(waits(&hello(1, false, &[2]), 0), "the other side receives nothing from this one");
        assert!(waits(&hello(3, false, &[1]), 0), "this node needs the newer configuration");
        let copied = Hello { config_agreed: Appended(false), ..hello(3, false, &[1]) };
        assert!(!waits(&copied, 0), "the newer file was only copied");
    }

    ///
    #[test]
    fn a_hub_with_quorum_gives_way_until_the_next_hello_by_unicast() {
        let start = Instant::ZERO + Duration::from_secs(9);
        let mut conflicts = ConfigConflicts::default();
        conflicts.record(start, NodeId::new(3).unwrap(), &hello(3, true, &[1]), Instant::ZERO);
        let own = (true, ConfigId { version: 2, hash: 14 });

        // A window has 5 heartbeats, and that hello comes after 12.
        let heartbeat = WINDOW / 5;
        assert!(conflicts.overrule(start + heartbeat * 13, own, true, WINDOW));
        assert!(!conflicts.overrule(start + heartbeat * 16, own, true, WINDOW));
    }

    #[test]
    fn the_older_side_waits_longer_than_the_newer_relies_on_it() {
        assert!(waits(&hello(1, false, &[]), 1600) && !waits(&hello(1, false, &[]), 1601));
        assert!(waits(&hello(3, false, &[]), 4800) && !waits(&hello(3, false, &[]), 4801));
        assert!(waits(&hello(1, true, &[]), 4800) && !waits(&hello(1, true, &[]), 4801));
    }
}
