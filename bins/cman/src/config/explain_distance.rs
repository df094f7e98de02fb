//! Warns if the nodes are too far apart for the *token timeout*, which is how long a member may be
//! silent before it counts as dead.
//!
//! The protocol needs several round trips within that time. So the timeout is compared with the
//! round trips that the daemon has measured.

use super::node_names;
use crate::submit::Cluster;
use cman_client::ipc::NetworkPath;
use cman_config::Config;
use cman_quorum::Timing;
use cman_types::{NodeId, Span};
use core::time::Duration;
use std::collections::BTreeMap;

/// The timeout that a warning suggests is rounded up to a multiple of this.
const SUGGESTION_STEP_MS: u128 = 100;

/// The member with the longest round trip from this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Farthest {
    node: NodeId,
    pub(super) round_trip: Duration,
}

impl Farthest {
    /// `paths` has one entry for each member and each link (network). Heartbeats travel on all
    /// links, so the shortest path to each member counts.
    pub(super) fn of(paths: &[NetworkPath]) -> Option<Self> {
        let mut shortest = BTreeMap::new();
        for path in paths {
            let Some(micros) = path.latency_us else { continue };
            let least = shortest.entry(path.node).or_insert(micros);
            *least = micros.min(*least);
        }

        let (node, micros) = shortest.into_iter().max_by_key(|(_, micros)| *micros)?;
        Some(Self { node, round_trip: Duration::from_micros(micros) })
    }

    /// A line for the operator if the token timeout of `config` is too short for this member.
    pub(super) fn warning(self, config: &Config) -> Option<String> {
        let tolerated = Timing::new(config.token).round_trip_max();
        if self.round_trip <= tolerated {
            return None;
        }

        let name = node_names::name(config, self.node);
        // The tolerated round trip grows in proportion to the timeout.
        let needed = config.token.mul_f64(self.round_trip.div_duration_f64(tolerated));
        Some(format!(
            "Distance:   the token timeout is too short: the round trip to {name} takes {}, but \
             only {} is tolerated; set `token` to more than {}\n",
            Span(self.round_trip),
            Span(tolerated),
            needed.as_millis().next_multiple_of(SUGGESTION_STEP_MS)
        ))
    }
}

/// A warning if a change shortens the token timeout too much. Call this before the change is made,
/// because a distant node may then drop out of the cluster, and can no longer be measured.
pub(super) fn warning_of_change(cluster: &Cluster, old: &Config, new: &Config) -> Option<String> {
    if new.token >= old.token {
        return None;
    }
    let line = Farthest::of(&cluster.paths())?.warning(new)?;
    Some(line.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(node: u32, link: u8, latency_ms: Option<u64>) -> NetworkPath {
        NetworkPath {
            link,
            node: NodeId::new(node).unwrap(),
            up: latency_ms.is_some(),
            since: 0,
            latency_us: latency_ms.map(|ms| ms * 1000),
            jitter_us: 0,
            loss: 0,
            mtu: None,
            carries_messages: true,
        }
    }

    fn warning(token_ms: u32, paths: &[NetworkPath]) -> Option<String> {
        let nodes = (1..=3).map(|id| format!("<clusternode name='n{id}' nodeid='{id}'/>"));
        let text = format!(
            "<cluster name='a' config_version='1'><totem token='{token_ms}'/>\
             <clusternodes>{}</clusternodes></cluster>",
            nodes.collect::<String>()
        );
        Farthest::of(paths)?.warning(&cman_config::parse("", text.as_bytes()).unwrap().config)
    }

    /// Node 2 has a fast link and a slow one. Node 3 has a link of 101 ms, and one that is down.
    fn paths() -> [NetworkPath; 4] {
        [path(2, 0, Some(1)), path(2, 1, Some(400)), path(3, 0, Some(101)), path(3, 1, None)]
    }

    #[test]
    fn the_token_timeout_must_cover_the_best_path_to_the_farthest_member() {
        // The tolerated round trip is a twelfth of the timeout, here 150 ms.
        assert_eq!(warning(1800, &paths()), None);

        let expected = "Distance:   the token timeout is too short: the round trip to n3 takes \
                        101 ms, but only 25 ms is tolerated; set `token` to more than 1300\n";
        assert_eq!(warning(300, &paths()).unwrap(), expected);
    }

    #[test]
    fn a_link_that_is_down_causes_no_warning() {
        assert_eq!(warning(300, &[path(3, 1, None)]), None);
    }
}
