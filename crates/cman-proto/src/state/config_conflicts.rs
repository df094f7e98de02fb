//! Keeps two groups of nodes with different configurations from both having quorum.
//!
//! Suppose that the files on n1 and n2 list {n1, n2, n3}, and those on n4 and n5 list
//! {n1, n4, n5}. Each pair is a majority by its own file. But the pairs hear each other's periodic
//! announcements, called *hellos*. So each node records the hellos with another configuration, and
//! forms no new quorum while the other side may have one. If neither side has quorum yet, or both
//! have, the side whose configuration ranks higher goes on.
//!
//! Times are multiples of `window`, the time for which an ordinary hello is valid. It is five
//! heartbeat intervals, or more in a large cluster.

use cman_types::{ConfigId, Instant, NodeId, NodeSet};
use cman_wire::frame::{Configuration, Hello};
use core::time::Duration;
use std::collections::BTreeMap;

/// Decides which of two configurations prevails. An agreed one ranks above one that is not, and
/// otherwise the newer one ranks higher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ConfigRank {
    /// Whether a cluster has switched to it or has had quorum with it, unlike a file that was only
    /// copied to a node.
    pub agreed: bool,
    pub id: ConfigId,
}

impl ConfigRank {
    pub(crate) const fn of(configuration: &Configuration) -> Self {
        Self { agreed: configuration.agreed, id: configuration.file.id }
    }

    pub(crate) const fn of_sender(hello: &Hello) -> Self {
        Self { agreed: hello.config_agreed, id: hello.config }
    }

    /// Whether nothing but the hash of the content could decide between the two.
    pub(crate) const fn ties_with(self, other: Self) -> bool {
        self.agreed == other.agreed && self.id.version == other.id.version
    }
}

/// The longest time for which any hello has an effect, in windows.
pub(crate) const WINDOWS_MAX: u32 = 6;

/// The newest conflicting hello for each pair of node and configuration.
///
/// An entry stays even if its node restarts with a matching configuration, because other nodes may
/// still have quorum by the old one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ConfigConflicts(BTreeMap<(NodeId, ConfigRank), ConflictingHello>);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct ConflictingHello {
    quorate: bool,
    /// The nodes that the sender hears.
    receives_from: NodeSet,
    at: Instant,
}

impl ConfigConflicts {
    /// Records a hello, and forgets those from before `oldest`.
    pub(crate) fn record(&mut self, now: Instant, from: NodeId, hello: &Hello, oldest: Instant) {
        self.0.retain(|_, known| known.at >= oldest);
        let conflicting = ConflictingHello {
            quorate: hello.quorate,
            receives_from: hello.receives_from.clone(),
            at: now,
        };
        self.0.insert((from, ConfigRank::of_sender(hello)), conflicting);
    }

    /// Returns the nodes that have sent a conflicting hello since `cutoff`.
    pub(crate) fn recent(&self, cutoff: Instant) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().filter(move |(_, hello)| hello.at >= cutoff).map(|(&(node, _), _)| node)
    }

    /// Whether `node` has recently reported quorum with another configuration.
    pub(crate) fn has_quorum(&self, now: Instant, node: NodeId, window: Duration) -> bool {
        self.0.iter().any(|((sender, _), hello)| {
            *sender == node && hello.quorate && now.since(hello.at) <= window * 2
        })
    }

    /// Whether any node has reported quorum with the configuration `id` since `cutoff`.
    pub(crate) fn had_quorum_with(&self, id: ConfigId, cutoff: Instant) -> bool {
        self.0.iter().any(|((_, rank), hello)| rank.id == id && hello.quorate && hello.at >= cutoff)
    }

    /// Whether this node has to give way to a node whose configuration ranks higher. If this node
    /// has quorum, it gives way only to another node with quorum, and not to a configuration of
    /// which it `has_confirmed` the switch. It counts by the votes of both then, so the other side
    /// cannot get a new lease without a majority by the count of this one (R-144, CF-05).
    pub(crate) fn overrule(
        &self,
        now: Instant,
        own: ConfigRank,
        is_quorate: bool,
        window: Duration,
        has_confirmed: impl Fn(ConfigId) -> bool,
    ) -> bool {
        // A node with quorum gives way by not renewing its lease. Without multicast, the other
        // side's hellos arrive more than two windows apart, and a renewal in each gap would keep
        // the quorum alive for ever.
        let lifetime = if is_quorate { window * 3 } else { window * 2 };
        self.0.iter().any(|((_, rank), hello)| {
            let is_rival = !is_quorate || (hello.quorate && !has_confirmed(rank.id));
            *rank > own && is_rival && now.since(hello.at) <= lifetime
        })
    }

    /// Returns a node that keeps this side from forming a new quorum, together with the version of
    /// its configuration. `own_side` is this node and all that may share a view with it.
    ///
    /// The side with the lower rank waits whenever it hears the other. The side with the higher
    /// rank waits only if the other has quorum already, or does not hear it and so would not wait.
    /// That is safe, because a hello makes the lower side wait for [`WINDOWS_MAX`] windows, which
    /// is longer than that side goes on listing the hello's sender as heard.
    pub(crate) fn blocking(
        &self,
        now: Instant,
        own: ConfigRank,
        own_side: &NodeSet,
        window: Duration,
    ) -> Option<(NodeId, u64)> {
        for (&(node, rank), hello) in &self.0 {
            // This node may have switched to that configuration since.
            if rank.id == own.id {
                continue;
            }

            let age = now.since(hello.at);
            let blocks = if rank > own || hello.quorate {
                // The other side sends no hellos for a while if it loses its coordinator, so its
                // last one has to count for long.
                age <= window * WINDOWS_MAX
            } else {
                let hears_own_side = hello.receives_from.iter().any(|id| own_side.contains(id));
                age <= window * 2 && !hears_own_side
            };
            if blocks {
                return Some((node, rank.id.version));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, NodeId};
    use cman_wire::frame::HelloKind;

    const WINDOW: Duration = Duration::from_millis(800);

    /// The configuration of the node under test. As in [`hello`], the hash is 7 times the version.
    const OWN: ConfigRank = ConfigRank { agreed: true, id: ConfigId { version: 2, hash: 14 } };

    fn ids(ids: &[u32]) -> NodeSet {
        ids.iter().filter_map(|&id| NodeId::new(id)).collect()
    }

    fn hello_with_quorum(version: u64, receives_from: &[u32]) -> Hello {
        Hello { quorate: true, ..hello(version, receives_from) }
    }

    /// The hello of a node without quorum that has an agreed configuration.
    fn hello(version: u64, receives_from: &[u32]) -> Hello {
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
            quorate: false,
            dirty: false,
            had_quorum: false,
            config_agreed: true,
            grants_after: Duration::ZERO,
        }
    }

    /// The node under test has version 2, and its side consists of nodes 1 and 4. Returns whether
    /// that side still waits `ms` milliseconds after this hello of node 3.
    fn waits(hello: &Hello, ms: u64) -> bool {
        let start = Instant::ZERO + Duration::from_secs(9);
        let sender = NodeId::new(3).unwrap();
        let mut conflicts = ConfigConflicts::default();
        conflicts.record(start, sender, hello, Instant::ZERO);

        let now = start + Duration::from_millis(ms);
        let blocking = conflicts.blocking(now, OWN, &ids(&[1, 4]), WINDOW);
        assert!(blocking.is_none_or(|by| by == (sender, hello.config.version)));
        blocking.is_some()
    }

    /// A side goes on only if it can be sure that the other side waits.
    #[test]
    fn of_two_sides_only_one_forms_a_quorum() {
        assert!(waits(&hello_with_quorum(1, &[1]), 0), "an older configuration has quorum");
        assert!(!waits(&hello(1, &[1]), 0), "the other side waits");
        assert!(waits(&hello(1, &[2]), 0), "the other side receives nothing from this one");
        assert!(waits(&hello(3, &[1]), 0), "this node needs the newer configuration");

        let copied = Hello { config_agreed: false, ..hello(3, &[1]) };
        assert!(!waits(&copied, 0), "the newer file was only copied");
    }

    /// A node that renewed its lease between two such hellos would keep its quorum.
    #[test]
    fn a_node_with_quorum_gives_way_until_the_next_hello_by_unicast() {
        let start = Instant::ZERO + Duration::from_secs(9);
        let sender = NodeId::new(3).unwrap();
        let mut conflicts = ConfigConflicts::default();
        conflicts.record(start, sender, &hello_with_quorum(3, &[1]), Instant::ZERO);

        // The next hello by unicast comes after 12 heartbeats, and three windows are 15.
        let heartbeat = WINDOW / 5;
        let is_quorate = true;
        assert!(conflicts.overrule(start + heartbeat * 13, OWN, is_quorate, WINDOW, |_| false));
        assert!(!conflicts.overrule(start + heartbeat * 16, OWN, is_quorate, WINDOW, |_| false));
    }

    #[test]
    fn a_hello_blocks_for_longer_if_it_has_quorum_or_a_higher_rank() {
        // Two windows are 1600 ms.
        let older = hello(1, &[]);
        assert!(waits(&older, 1600) && !waits(&older, 1601));

        // Six windows are 4800 ms.
        let newer = hello(3, &[]);
        assert!(waits(&newer, 4800) && !waits(&newer, 4801));
        let older_with_quorum = hello_with_quorum(1, &[]);
        assert!(waits(&older_with_quorum, 4800) && !waits(&older_with_quorum, 4801));
    }
}
