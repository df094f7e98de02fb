//! Reads the element `services` into a list of [`ServiceConfig`].
//!
//! A service consists of IP addresses and *steps*, such as mounts and systemd units. This module
//! reads the service's own attributes, and checks that the cluster has the fencing that it needs.

mod addresses;
mod drbd;
mod mounts;
mod owners;
mod postgresql;
mod steps;
mod values;

use crate::{
    code::Code,
    config::{NodeConfig, comparable},
    diagnostic::Findings,
    fencing::Fencing,
    services::{
        OTHER_NODES, ReadyCheck, SERVICE_NAME_MAX, SERVICES_MAX, ServiceCheck, ServiceConfig,
        settings::{self, Order, Setting},
    },
    steps::Step,
    suggest::nearest,
    text::shown,
    value::{self, attribute, child, children, optional, span_of, tag_span},
};
use cman_types::{NodeId, lock::STOP_TIME};
use core::ops::Range;
use owners::Owners;
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// A value, with its position in the file.
type Placed<T> = (T, Range<usize>);

/// What a service is checked against.
#[derive(Debug)]
pub(crate) struct Cluster<'a> {
    pub(crate) nodes: &'a [NodeConfig],
    pub(crate) fencing: &'a Fencing,
    /// Whether the cluster uses `two_node` without fencing, so that both sides of a split can act.
    pub(crate) is_unfenced_pair: bool,
    /// Whether the cluster uses `two_node`, with which one of two nodes may continue alone.
    pub(crate) is_two_node: bool,
    pub(crate) has_quorum_device: bool,
}

/// The services of a file, in its order.
pub(crate) fn read(
    root: Node<'_, '_>,
    cluster: &Cluster<'_>,
    findings: &mut Findings<'_>,
) -> Vec<ServiceConfig> {
    let Some(list) = child(root, "services") else { return Vec::new() };
    if let Some(surplus) = children(list, "service").nth(SERVICES_MAX) {
        let count = children(list, "service").count();
        let message = format!("the cluster has {count} services, expected at most {SERVICES_MAX}");
        let help = "combine units that belong together into one target unit";
        findings.report(Code::BadService, tag_span(surplus), message, help);
        return Vec::new();
    }

    let by_name = cluster.nodes.iter().map(|node| (comparable(&node.name), node)).collect();
    let mut owners = Owners::of_nodes(cluster.nodes);
    let mut services = Vec::new();
    for element in children(list, "service") {
        let Some(service) = service(element, &by_name, &mut owners, findings) else { continue };
        check_fencing(element, &service, cluster, findings);
        drbd::check_nodes(element, &service, cluster, findings);
        services.push(service);
    }
    services
}

fn service(
    element: Node<'_, '_>,
    by_name: &BTreeMap<String, &NodeConfig>,
    owners: &mut Owners,
    findings: &mut Findings<'_>,
) -> Option<ServiceConfig> {
    let name = name(element, findings);
    let has = |name| has(element, name);
    if !has("address") && !has("unit") {
        let message = "the service has neither `address` nor `unit`";
        let help = "give it an address, a systemd unit such as nginx.service, or both";
        findings.report(Code::MissingAttribute, tag_span(element), message, help);
    }
    report_unmet_needs(element, findings);

    let (nodes, admits_others) = nodes(element, by_name, findings);
    // Here and below, `has("unit")` means that the service has any step. A service that consists
    // only of addresses needs no fencing.
    // Nor does PostgreSQL, whose former primary cannot commit without its standby.
    let may_need_fencing = has("unit") && !has("postgresql");
    let fencing = values::is_on(element, &settings::FENCING, findings) && may_need_fencing;
    // `stop_time` is how long the next node waits for a lost one to stop the service by itself.
    if fencing && has("stop_time") {
        let message = "`stop_time` has no effect in a service whose failover waits for fencing";
        let help = "remove it; or, if the unit writes no shared data, write fencing=\"off\"";
        findings.report(Code::ServiceOptionUnused, span_of(element, "stop_time"), message, help);
    }
    let stop_timeout = values::time(element, &settings::STOP_TIMEOUT, findings);
    let stop_time = values::time(element, &settings::STOP_TIME, findings);

    let addresses = addresses::read(element, findings);
    let steps = steps::read(element, findings);
    drbd::check_order(&steps, findings);
    let instance = steps.iter().find_map(|(step, _)| step.postgresql());
    if instance.is_some() {
        postgresql::check_alone(element, &steps, findings);
    }
    let default_check = instance.map(|name| format!("{} --cluster {name}", postgresql::CHECK));
    if let Some(name) = &name {
        // No two services may have the same name, address or step, so each of these is claimed in
        // `owners`. `claimant` is how an error about a later service refers to this one. If the
        // names are equal, only the line can identify it. Otherwise its name is used, because
        // somebody who uses the commands never sees the file.
        let line = findings.line_of(element.range().start);
        owners.claimant = format!("the service on line {line}");
        owners.claim("name", name, &span_of(element, "name"), findings);
        owners.claimant = format!("the service {name}");
        for (address, at) in &addresses {
            owners.claim("address", &address.ip.to_string(), at, findings);
        }
        for (index, (step, at)) in steps.iter().enumerate() {
            owners.claim_step((name, index), step, at, findings);
        }
    }

    let address_last = values::is_on(element, &settings::ADDRESS_LAST, findings);
    let address_source = values::is_on(element, &settings::ADDRESS_SOURCE, findings);
    Some(ServiceConfig {
        addresses: addresses.into_iter().map(|(address, _)| address).collect(),
        address_last: address_last && has("address") && has("unit"),
        address_source: address_source && has("address"),
        steps: steps.into_iter().map(|(step, _)| step).collect(),
        ready: ready(element, findings),
        discarded_copy: drbd::discarded_copy(element, &nodes, by_name, findings),
        generation: postgresql::generation(element, findings),
        replication_password: postgresql::password(element, findings),
        nodes,
        admits_others,
        spread_order: spread_order(element, by_name),
        check: check(element, has("unit"), default_check, findings),
        fencing,
        stop_time: if has("unit") && !fencing { stop_time } else { STOP_TIME },
        stop_timeout: (!stop_timeout.is_zero()).then_some(stop_timeout),
        storage_timeout: values::time(element, &settings::STORAGE_TIMEOUT, findings),
        failback: values::is_on(element, &settings::FAILBACK, findings),
        enabled: values::is_on(element, &settings::ENABLED, findings),
        name: name?,
    })
}

/// Warns of each setting that has no effect, because the service lacks another one.
fn report_unmet_needs(service: Node<'_, '_>, findings: &mut Findings<'_>) {
    for &Setting { name, needs, .. } in Order::Validation.settings() {
        if !has(service, name) {
            continue;
        }
        for needed in needs {
            if needed.with_alternatives().any(|setting| has(service, setting.name)) {
                continue;
            }
            let message = format!("`{name}` has no effect in a service without `{}`", needed.name);
            let span = span_of(service, name);
            findings.report(Code::ServiceOptionUnused, span, message, "remove it");
        }
    }
}

/// Whether a service has a setting, as an attribute or as child elements. Any step counts as
/// `unit`, and PostgreSQL brings its own `check`.
fn has(service: Node<'_, '_>, name: &str) -> bool {
    attribute(service, name).is_some_and(|given| !given.value().trim().is_empty())
        || matches!(name, "address" | "postgresql") && child(service, name).is_some()
        || name == "check" && child(service, "postgresql").is_some()
        || name == "unit" && steps::elements(service).next().is_some()
}

/// The first `limit` elements. Further ones are an error.
fn within_limit<'a, 'input>(
    mut elements: impl Iterator<Item = Node<'a, 'input>>,
    limit: usize,
    what: &str,
    findings: &mut Findings<'_>,
) -> Vec<Node<'a, 'input>> {
    let first = elements.by_ref().take(limit).collect();
    if let Some(surplus) = elements.next() {
        let count = limit + 1 + elements.count();
        let message = format!("there are {count} {what}, expected at most {limit}");
        findings.report(Code::BadService, tag_span(surplus), message, "remove some of them");
    }
    first
}

fn name(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = value::required(element, "name", "name=\"...\", such as name=\"web\"", findings)?;
    let name = given.value();
    if name.len() <= SERVICE_NAME_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    {
        return Some(name.to_owned());
    }
    let message = format!(
        "the name of the service is \"{}\", expected 1 to {SERVICE_NAME_MAX} letters, digits, `-`, \
         `_` and `.`",
        shown(name)
    );
    let help = "choose a name such as \"web\", which begins with a letter or a digit";
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}

fn check(
    element: Node<'_, '_>,
    has_unit: bool,
    default_command: Option<String>,
    findings: &mut Findings<'_>,
) -> Option<ServiceCheck> {
    let interval = values::time(element, &settings::CHECK_INTERVAL, findings);
    let timeout = values::time(element, &settings::CHECK_TIMEOUT, findings);
    // Only a unit gets a grace period by default: a program may need time to start, whereas an
    // address works at once.
    let default = if has_unit { settings::CHECK_GRACE.default } else { None };
    let grace = values::time(element, &Setting { default, ..settings::CHECK_GRACE }, findings);
    let command = values::text(element, &settings::CHECK, findings).map(str::to_owned);
    let command = command.or(default_command);
    let port = values::port(element, &settings::CHECK_PORT, findings);
    let has_check = command.is_some() || port.is_some();
    has_check.then_some(ServiceCheck { command, port, interval, timeout, grace })
}

fn ready(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<ReadyCheck> {
    let interval = values::time(element, &settings::READY_INTERVAL, findings);
    let timeout = values::time(element, &settings::READY_TIMEOUT, findings);
    let is_required = values::text(element, &settings::IF_NONE_READY, findings) == Some("stop");
    let command = values::text(element, &settings::READY, findings)?.to_owned();
    Some(ReadyCheck { command, interval, timeout, is_required })
}

/// Reads `nodes`. Returns the named nodes, and whether all others may run the service too.
fn nodes(
    element: Node<'_, '_>,
    by_name: &BTreeMap<String, &NodeConfig>,
    findings: &mut Findings<'_>,
) -> (Vec<NodeId>, bool) {
    let Some(given) = optional(element, "nodes", findings) else { return (Vec::new(), true) };
    let mut names: Vec<&str> = node_names(given.value()).collect();
    // A final `*` (`OTHER_NODES`) admits all nodes that are not named.
    let admits_others = names.pop_if(|last| *last == OTHER_NODES).is_some() || names.is_empty();

    let mut nodes = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        let (problem, help) = match by_name.get(&comparable(name)) {
            Some(node) if node.votes_only => ("only votes", "remove it from the list".to_owned()),
            Some(node) if !seen.insert(node.id) => ("is named twice", "name it once".to_owned()),
            Some(node) => {
                nodes.push(node.id);
                continue;
            }
            None if name == OTHER_NODES => ("is not the last entry", "write it last".to_owned()),
            None => ("is not a node of the cluster", help_for_node(name, by_name)),
        };
        let message = format!("\"{}\" in `nodes` {problem}", shown(name));
        findings.report(Code::ServiceNodeUnusable, given.range_value(), message, help);
        // Admit all other nodes, because an incomplete list would cause false errors about fencing.
        return (nodes, true);
    }
    (nodes, admits_others)
}

/// Reads `spread_order`, an order of nodes that cman generates to spread the services. Unusable
/// names are skipped, because an operator who removes a node by hand should not have to correct a
/// list that cman has generated.
fn spread_order(element: Node<'_, '_>, by_name: &BTreeMap<String, &NodeConfig>) -> Vec<NodeId> {
    let Some(list) = attribute(element, settings::SPREAD_ORDER.name) else { return Vec::new() };
    let mut seen = BTreeSet::new();
    node_names(list.value())
        .filter_map(|name| by_name.get(&comparable(name)))
        .filter(|node| !node.votes_only && seen.insert(node.id))
        .map(|node| node.id)
        .collect()
}

/// The entries of the attribute `nodes` of a service.
pub fn node_names(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c == ',' || c.is_whitespace()).filter(|name| !name.is_empty())
}

fn help_for_node(name: &str, by_name: &BTreeMap<String, &NodeConfig>) -> String {
    match nearest(name, by_name.values().map(|node| node.name.as_str())) {
        Some(meant) => format!("did you mean \"{meant}\"? Write the `name` of a `<clusternode>`"),
        None => "write the `name` of a `<clusternode>`, or remove it from the list".to_owned(),
    }
}

/// Reports a service that could run twice, or could never fail over, for lack of fencing.
///
/// Every node that the service names must have a fence method. Other nodes may lack one, as each
/// new node does at first, and then do not run the service until they have one.
fn check_fencing(
    element: Node<'_, '_>,
    service: &ServiceConfig,
    cluster: &Cluster<'_>,
    findings: &mut Findings<'_>,
) {
    let Cluster { nodes, fencing, is_unfenced_pair, .. } = *cluster;
    let name = &service.name;
    let mut report = |message: String, help: &str| {
        findings.report(Code::ServiceUnfenced, tag_span(element), message, help);
    };
    if is_unfenced_pair {
        return report(
            format!("with `two_node` and no fencing, both nodes would run {name} after a split"),
            "give both nodes a power switch, or add a third vote; see cman-two-nodes(7)",
        );
    }

    // A systemd unit can be killed, but a mount, an OCF agent or DRBD may go on writing until its
    // node is fenced.
    let unkillable_step =
        service.steps.iter().find(|step| !matches!(step, Step::Unit(_) | Step::Postgresql(_)));
    if !service.fencing {
        if let Some(step) = unkillable_step {
            report(
                format!("the service {name} has fencing off, but only fencing ends its {step}"),
                "leave fencing on, and set it up, for example with `cman fence watchdog`",
            );
        }
        return;
    }

    let is_fenced = |node: &&NodeConfig| fencing.devices(node.id).next().is_some();
    let mut unfenced = nodes.iter().filter(|node| !is_fenced(node));
    let problem = if !nodes.iter().filter(is_fenced).any(|node| service.is_meant_for(node)) {
        "none of its nodes has a fence method".to_owned()
    } else if let Some(node) = unfenced.find(|node| service.nodes.contains(&node.id)) {
        format!("{} has no fence method", node.name)
    } else if fencing.automatic.is_none() {
        "`<fence_daemon automatic=\"1\"/>` is missing".to_owned()
    } else {
        return;
    };

    let help = "set up fencing, for example with `cman fence watchdog`";
    let other_way = "; or, if the unit writes no shared data, write fencing=\"off\" (`cman service \
                     add --fencing off`), but note that cman copies no data between the nodes";
    report(
        format!("the service {name} waits until a lost node is fenced, but {problem}"),
        &format!("{help}{}", if unkillable_step.is_some() { "" } else { other_way }),
    );
}
