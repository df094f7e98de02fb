//! Compares the token with the measured round trips, for `explain` and for changes.

use crate::submit::Cluster;
use cman_client::ipc::NetworkPath;
use cman_config::{Config, shown};
use cman_quorum::Timing;
use cman_types::{NodeId, Span};
use core::time::Duration;
use std::collections::BTreeMap;

/// The member with the longest round trip from this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Farthest {
    node: NodeId,
    pub(super) round_trip: Duration,
}

impl Farthest {
    /// Heartbeats travel on all links, so the shortest path to each member counts.
    pub(super) fn of(paths: &[NetworkPath]) -> Option<Self> {
        let mut shortest = BTreeMap::new();
        for (node, us) in paths.iter().filter_map(|path| Some((path.node, path.latency_us?))) {
            shortest
                .entry(node)
                .and_modify(|least: &mut u64| *least = us.min(*least))
                .or_insert(us);
        }
        let (node, us) = shortest.into_iter().max_by_key(|(_, us)| *us)?;
        Some(Self { node, round_trip: Duration::from_micros(us) })
    }

    /// A line for the operator if the token is too short.
    pub(super) fn warning(self, config: &Config) -> Option<String> {
        let borne = Timing::new(config.token).round_trip_max();
        if self.round_trip <= borne {
            return None;
        }
        let name =
            config.node(self.node).map_or_else(|| self.node.to_string(), |it| shown(&it.name));
        let needed = config.token.mul_f64(self.round_trip.div_duration_f64(borne));
        Some(format!(
            "Distance:   the token timeout is too short: the round trip to {name} takes {}, but \
             only {} is tolerated; set `token` to more than {}\n",
            Span(self.round_trip),
            Span(borne),
            needed.as_millis().next_multiple_of(100)
        ))
    }
}

/// A warning if a change shortens the token too much. It has to be asked for before the change:
/// afterwards a distant node is no member, and cannot be measured.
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

    #[test]
    fn the_token_has_to_bear_the_best_path_to_the_farthest_member() {
        let paths =
            [path(2, 0, Some(1)), path(2, 1, Some(400)), path(3, 0, Some(101)), path(3, 1, None)];
        assert_eq!(warning(1800, &paths), None);
        assert_eq!(warning(300, &paths[3..]), None);
        let expected = "Distance:   the token timeout is too short: the round trip to n3 takes \
                        101 ms, but only 25 ms is tolerated; set `token` to more than 1300\n";
        assert_eq!(warning(300, &paths).unwrap(), expected);
    }
}
