//! Gives each service that names no nodes its own order of preference, so that services spread
//! over the cluster.
//!
//! The orders are stored. If they followed from the position of a service in the file, removing
//! one service would change the preferred node of all later ones.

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

/// An order covers two failovers in a row. The nodes that it does not name come after them.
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

    fn count_failover(&mut self, home: NodeId, order: &[NodeId]) {
        if let Some(&standby) = order.iter().find(|&&node| node != home) {
            *self.failovers.entry((home, standby)).or_default() += 1;
        }
    }

    /// Chooses the order for one more service of `home`. The other nodes take turns as its standby.
    fn next_order(&mut self, file: &Parsed, service: &ServiceConfig, home: NodeId) -> Vec<NodeId> {
        let mut others: Vec<_> =
            file.config.working_nodes().filter(|node| node.id != home).collect();
        // If the services do not divide evenly, the first nodes get one more of them. So the last
        // nodes take one more in a failover, and 4/3/3 becomes 5/5 whichever node dies.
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

fn is_excluded(file: &Parsed, service: &ServiceConfig, node: &NodeConfig) -> bool {
    service.obstacle(node, &file.fencing).is_some()
}

/// `None` if the file is invalid, or if its feature level is too low to store the orders.
fn parse(file: &EditableFile) -> Option<Parsed> {
    let parsed = cman_config::parse(file.name(), file.bytes()).ok()?;
    (parsed.config.feature_level >= SPREAD_ORDER.level).then_some(parsed)
}

fn names(file: &Parsed, order: &[NodeId]) -> String {
    let nodes = order.iter().filter_map(|&id| file.config.node(id));
    nodes.map(|node| node.name.as_str()).collect::<Vec<_>>().join(",")
}

/// Completes a change of `present`: each service that it adds without naming nodes prefers the node
/// with the fewest services. This never raises the feature level.
///
/// # Errors
/// A file is not XML.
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

    let (old_document, document) = (present.document()?, file.document()?);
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

/// Lets each service in `homes` that names no nodes prefer the node that is given for it, and
/// chooses its standbys again. This never raises the feature level.
///
/// # Errors
/// The file is not XML.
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

    fn cluster(nodes: usize, level: u16) -> EditableFile {
        let all = [(1, "n1"), (2, "n2"), (3, "n3"), (4, "n4"), (5, "n5")];
        let text = cman_config::template("alpha", &all[..nodes], None);
        let file = EditableFile::read("", text.as_bytes()).unwrap();
        read(crate::require_level(&file, cman_types::FeatureLevel(level)))
    }

    fn add(file: &EditableFile, number: usize, nodes: &[String]) -> EditableFile {
        let name = &format!("s{number}");
        let addresses = &[format!("10.0.0.{number}")];
        let service = NewService { name, addresses, nodes, ..NewService::default() };
        read(spread_new_services(file, add_service(file, &service).unwrap()))
    }

    /// How many services each node runs while the one with the id `dead` is off.
    fn shares(file: &EditableFile, dead: Option<u32>) -> Vec<usize> {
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
            let mut file = cluster(nodes, 4);
            for number in 1..=25 {
                file = add(&file, number, &[]);
                for dead in (1..).map(Some).take(nodes).chain([None]) {
                    let shares = shares(&file, dead);
                    let difference = shares.iter().max().unwrap() - shares.iter().min().unwrap();
                    assert!(difference <= 1, "{shares:?} without {dead:?}");
                }
            }
        }
    }

    #[test]
    fn a_new_service_goes_where_there_is_room() {
        assert_eq!(shares(&add(&cluster(3, 4), 1, &[]), None), [1, 0, 0]);
        let named = add(&cluster(3, 4), 1, &["n1".into(), "*".into()]);
        assert!(!named.text().contains(SPREAD_ORDER.name));
        let full = add(&add(&named, 2, &[]), 3, &[]);
        assert_eq!(shares(&add(&read(remove_service(&full, "s2")), 4, &[]), None), [1, 1, 1]);
        assert_eq!(
            shares(&read(replace_node(&full, "n2", "m2", crate::NewAddress::Inherited)), None),
            [1, 1, 1]
        );
        let grown = read(add_node(&full, &NewNode { name: "n4", ..NewNode::default() }));
        assert_eq!(shares(&add(&grown, 4, &[]), None), [1, 1, 1, 1]);
    }

    #[test]
    fn the_failovers_follow_the_nodes_on_which_services_run() {
        let file = (1..=10).fold(cluster(3, 4), |file, number| add(&file, number, &[]));
        let names: Vec<_> = (1..=10).map(|number| format!("s{number}")).collect();
        let nodes = [3, 3, 3, 3, 1, 1, 1, 2, 2, 2].map(|id| NodeId::new(id).unwrap());
        let homes = names.iter().map(String::as_str).zip(nodes).collect();
        let file = read(spread_failovers(&file, &homes));
        assert_eq!(shares(&file, None), [3, 3, 4]);
        for dead in 1..=3 {
            assert_eq!(shares(&file, Some(dead)), [5, 5]);
        }
        assert_eq!(read(spread_failovers(&file, &homes)).bytes(), file.bytes());
    }

    #[test]
    fn a_cluster_that_may_have_older_releases_gets_no_orders() {
        assert!(!add(&cluster(3, 3), 1, &[]).text().contains(SPREAD_ORDER.name));
    }
}
