//! Spreads services evenly over the nodes, both in normal operation and after a failover.
//!
//! Each service that names no nodes gets an *order* of preferred nodes, in its attribute
//! `spread_order`. The first node is its *home*, where it normally runs. The second is its
//! *standby*, which takes over if the home fails.
//!
//! The orders are stored in the file. If they followed from the position of a service in the file,
//! removing one service would move all later ones.

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    services::find_service,
};
use cman_config::{
    EditableFile, NodeConfig, Parsed, ServiceConfig, service_settings::SPREAD_ORDER,
};
use cman_types::NodeId;
use core::cmp::Reverse;
use std::collections::BTreeMap;

/// Three nodes are enough for two failovers in a row. All other nodes rank below them.
const ORDER_LENGTH_MAX: usize = 3;

/// The services that have been placed so far.
#[derive(Default)]
struct Load {
    /// How many services each node runs.
    services: BTreeMap<NodeId, usize>,
    /// How many services fail over from the first node to the second.
    failovers: BTreeMap<(NodeId, NodeId), usize>,
}

impl Load {
    fn on(&self, node: NodeId) -> usize {
        self.services.get(&node).copied().unwrap_or(0)
    }

    fn count_service(&mut self, home: NodeId) {
        *self.services.entry(home).or_default() += 1;
    }

    /// Counts a failover from `home` to the first other node in `order`.
    fn count_failover(&mut self, home: NodeId, order: &[NodeId]) {
        if let Some(&standby) = order.iter().find(|&&node| node != home) {
            *self.failovers.entry((home, standby)).or_default() += 1;
        }
    }

    /// Chooses the order for one more service of `home`. The other nodes take turns as its standby.
    fn next_order(&mut self, file: &Parsed, service: &ServiceConfig, home: NodeId) -> Vec<NodeId> {
        let mut others: Vec<_> =
            file.config.working_nodes().filter(|node| node.id != home).collect();
        // The best standby may run the service, takes over the fewest services from this home, and
        // has the fewest services of its own, in that order. The highest id wins a remaining tie,
        // because the lowest ids are preferred as homes. Ten services that are spread 4/3/3 then
        // end up as 5/5, whichever node dies.
        others.sort_by_key(|node| {
            let taken_over = self.failovers.get(&(home, node.id)).copied().unwrap_or(0);
            (is_excluded(file, service, node), taken_over, self.on(node.id), Reverse(node.id))
        });
        let mut order = vec![home];
        order.extend(others.iter().map(|node| node.id));
        order.truncate(ORDER_LENGTH_MAX);
        self.count_failover(home, &order);
        order
    }
}

/// Whether the configuration keeps the service off this node. Such a node is chosen last.
fn is_excluded(file: &Parsed, service: &ServiceConfig, node: &NodeConfig) -> bool {
    service.obstacle(node, &file.fencing).is_some()
}

/// Returns `None` if the file is invalid.
fn parse(file: &EditableFile) -> Option<Parsed> {
    cman_config::parse(file.name(), file.bytes()).ok()
}

fn names(file: &Parsed, order: &[NodeId]) -> String {
    let nodes = order.iter().filter_map(|&id| file.config.node(id));
    nodes.map(|node| node.name.as_str()).collect::<Vec<_>>().join(",")
}

/// Completes `change`, which is an edit of `present`. Each service that the edit adds without
/// naming nodes gets an order, whose home is the node with the fewest services.
pub fn spread_new_services(present: &EditableFile, change: Edited) -> Result<Edited, EditError> {
    let file = EditableFile::read(present.name(), &change.bytes)?;
    let Some(parsed) = parse(&file) else { return Ok(change) };

    let mut load = Load::default();
    for service in parsed.config.services.iter().filter(|service| service.enabled) {
        if let Some(&home) = service.preferred_nodes().first() {
            load.count_service(home);
            load.count_failover(home, service.preferred_nodes());
        }
    }

    let old_document = present.document()?;
    let document = file.document()?;
    let mut draft = Draft::new(&file);
    for service in &parsed.config.services {
        let is_new = find_service(present, old_document.root_element(), &service.name).is_err();
        if !is_new || !service.preferred_nodes().is_empty() {
            continue;
        }

        let least_busy = parsed
            .config
            .working_nodes()
            .min_by_key(|node| (is_excluded(&parsed, service, node), load.on(node.id), node.id));
        let Some(home) = least_busy else { continue };
        load.count_service(home.id);
        let order = load.next_order(&parsed, service, home.id);
        let element = find_service(&file, document.root_element(), &service.name)?;
        draft.set(element, SPREAD_ORDER.name, names(&parsed, &order));
    }
    Ok(Edited { bytes: draft.content()?, ..change })
}

/// Rewrites the orders after services have moved. `homes` gives the new home of each service, and
/// the standbys are chosen anew. Services that name their nodes are left alone.
pub fn spread_failovers(
    file: &EditableFile,
    homes: &BTreeMap<&str, NodeId>,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    let Some(parsed) = parse(file) else { return draft.finish(root) };

    let mut load = Load::default();
    let mut to_spread = Vec::new();
    for service in &parsed.config.services {
        let Some(&home) = homes.get(service.name.as_str()) else { continue };
        load.count_service(home);
        if service.nodes.is_empty() {
            to_spread.push((service, home));
        } else {
            load.count_failover(home, &service.nodes);
        }
    }

    for (service, home) in to_spread {
        let order = load.next_order(&parsed, service, home);
        let element = find_service(file, root, &service.name)?;
        draft.set(element, SPREAD_ORDER.name, names(&parsed, &order));
    }
    draft.finish(root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NewNode, NewService, add_node, add_service, remove_service, replace_node};

    fn read(edited: Result<Edited, EditError>) -> EditableFile {
        EditableFile::read("", &edited.unwrap().bytes).unwrap()
    }

    /// A cluster without services.
    fn cluster(nodes: usize) -> EditableFile {
        let all = [(1, "n1"), (2, "n2"), (3, "n3"), (4, "n4"), (5, "n5")];
        let text = cman_config::template("alpha", &all[..nodes], None);
        EditableFile::read("", text.as_bytes()).unwrap()
    }

    /// Adds the service `s<number>`, restricted to `nodes` unless that list is empty.
    fn add(file: &EditableFile, number: usize, nodes: &[String]) -> EditableFile {
        let name = &format!("s{number}");
        let addresses = &[format!("10.0.0.{number}")];
        let service = NewService { name, addresses, nodes, ..NewService::default() };
        read(spread_new_services(file, add_service(file, &service).unwrap()))
    }

    /// How many services each node runs while the one with the id `dead` is off.
    fn services_per_node(file: &EditableFile, dead: Option<u32>) -> Vec<usize> {
        let config = parse(file).unwrap().config;
        let alive = || config.nodes.iter().filter(|node| Some(node.id.get()) != dead);
        let mut load = Load::default();
        for service in &config.services {
            load.count_service(alive().min_by_key(|node| service.rank(node).unwrap()).unwrap().id);
        }
        alive().map(|node| load.on(node.id)).collect()
    }

    #[test]
    fn any_number_of_services_is_even_before_and_after_the_loss_of_any_node() {
        for nodes in 2..=5 {
            let mut file = cluster(nodes);
            for number in 1..=25 {
                file = add(&file, number, &[]);
                for dead in (1..).map(Some).take(nodes).chain([None]) {
                    let services_per_node = services_per_node(&file, dead);
                    let difference = services_per_node.iter().max().unwrap()
                        - services_per_node.iter().min().unwrap();
                    assert!(difference <= 1, "{services_per_node:?} without {dead:?}");
                }
            }
        }
    }

    #[test]
    fn a_new_service_goes_where_there_is_room() {
        assert_eq!(services_per_node(&add(&cluster(3), 1, &[]), None), [1, 0, 0]);

        // A service that names its nodes gets no order, but counts as load on its first node.
        let named = add(&cluster(3), 1, &["n1".into(), "*".into()]);
        assert!(!named.text().contains(SPREAD_ORDER.name));
        let full = add(&add(&named, 2, &[]), 3, &[]);
        let without_s2 = read(remove_service(&full, "s2"));
        assert_eq!(services_per_node(&add(&without_s2, 4, &[]), None), [1, 1, 1]);

        // A renamed replacement of n2 inherits its service.
        assert_eq!(
            services_per_node(
                &read(replace_node(&full, "n2", "m2", crate::NewAddress::Inherited)),
                None
            ),
            [1, 1, 1]
        );

        // A new node has no service yet, so it gets the next one.
        let grown = read(add_node(&full, &NewNode { name: "n4", ..NewNode::default() }));
        assert_eq!(services_per_node(&add(&grown, 4, &[]), None), [1, 1, 1, 1]);
    }

    #[test]
    fn the_failovers_follow_the_nodes_on_which_services_run() {
        let file = (1..=10).fold(cluster(3), |file, number| add(&file, number, &[]));
        let names: Vec<_> = (1..=10).map(|number| format!("s{number}")).collect();
        // The services have moved: four run on n3, and three each on n1 and n2.
        let nodes = [3, 3, 3, 3, 1, 1, 1, 2, 2, 2].map(|id| NodeId::new(id).unwrap());
        let homes = names.iter().map(String::as_str).zip(nodes).collect();

        let file = read(spread_failovers(&file, &homes));
        assert_eq!(services_per_node(&file, None), [3, 3, 4]);
        for dead in 1..=3 {
            assert_eq!(services_per_node(&file, Some(dead)), [5, 5]);
        }
        assert_eq!(read(spread_failovers(&file, &homes)).bytes(), file.bytes());
    }
}
