//! Decides where `cman service rebalance` puts each service, so that all nodes run about the same
//! number of services. The size or load of a service is not taken into account.

use cman_types::NodeId;
use std::collections::BTreeMap;

/// A service that is running.
#[derive(Clone, Debug)]
pub struct Running<'a> {
    pub name: &'a str,
    /// The node that runs it.
    pub node: NodeId,
    /// The other nodes to which it may move now.
    pub standbys: Vec<NodeId>,
    /// The nodes that the operator has named for it, in order of preference.
    pub named_nodes: &'a [NodeId],
}

/// The node for each service. A service that names nodes goes to the first of them that can run it.
/// The others move only as far as that evens out the nodes, because each move is a short outage.
#[must_use]
pub fn balance<'a>(services: &[Running<'a>]) -> BTreeMap<&'a str, NodeId> {
    let mut targets = BTreeMap::new();
    for service in services {
        let can_run = |node: &NodeId| *node == service.node || service.standbys.contains(node);
        let first_named = service.named_nodes.iter().copied().find(can_run);
        targets.insert(service.name, first_named.unwrap_or(service.node));
    }
    // Each move narrows the gap between two nodes, so this ends.
    while let Some((name, node)) = best_move(services, &targets) {
        targets.insert(name, node);
    }
    targets
}

/// The move between the two nodes whose numbers of services differ most. That difference is the
/// *gap*. If several moves have the same gap, the service that is last in the list moves.
/// Returns `None` if no move would narrow a gap. `targets` is the placement chosen so far.
fn best_move<'a>(
    services: &[Running<'a>],
    targets: &BTreeMap<&str, NodeId>,
) -> Option<(&'a str, NodeId)> {
    let mut counts = BTreeMap::<NodeId, usize>::new();
    for &node in targets.values() {
        *counts.entry(node).or_default() += 1;
    }
    let count = |node: &NodeId| counts.get(node).copied().unwrap_or(0);

    let mut best = None;
    // A move across a gap of one would only swap the two counts.
    let mut widest_gap = 1;
    for service in services.iter().rev().filter(|service| service.named_nodes.is_empty()) {
        let from = targets.get(service.name)?;
        // An earlier move may have taken the service from its present node, so it can also go back.
        for to in [&service.node].into_iter().chain(&service.standbys) {
            let gap = count(from).saturating_sub(count(to));
            if gap > widest_gap {
                widest_gap = gap;
                best = Some((service.name, *to));
            }
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// One service for each entry of `holders`, in a cluster of three nodes.
    fn running_on(holders: &[u32]) -> Vec<Running<'static>> {
        let service = |(name, &holder)| Running {
            name,
            node: node(holder),
            standbys: (1..=3).filter(|&id| id != holder).map(node).collect(),
            named_nodes: &[],
        };
        "a b c d e f g h i j".split(' ').zip(holders).map(service).collect()
    }

    #[test]
    fn no_more_services_move_than_necessary() {
        // Each list names the nodes that run ten services. An even share is 3, 3 and 4.
        let all_on_one = [1; 10];
        let on_two = [1, 1, 1, 1, 1, 3, 3, 3, 3, 3];
        let balanced = [3, 3, 3, 3, 1, 1, 1, 2, 2, 2];
        for (holders, moves) in [(all_on_one, 6), (on_two, 3), (balanced, 0)] {
            let services = running_on(&holders);
            let targets = balance(&services);

            let mut shares =
                [1, 2, 3].map(|id| targets.values().filter(|target| target.get() == id).count());
            shares.sort_unstable();
            let moved = services.iter().filter(|service| targets[service.name] != service.node);
            assert_eq!((shares, moved.count()), ([3, 3, 4], moves), "{holders:?}");
        }
    }

    #[test]
    fn other_services_make_room_for_those_that_name_nodes_or_cannot_move() {
        // Service a prefers n4, which is absent, and then n2. Service c cannot leave n2.
        let absent_first = [4, 2, 1].map(node);
        let mut services = running_on(&[1, 2, 2]);
        services[0].named_nodes = &absent_first;
        services[2].standbys.clear();

        // So b has to move from n2 to n1.
        assert!(balance(&services).into_values().eq([2, 1, 2].map(node)));
    }
}
