//! From the element `services` to a list of [`ServiceConfig`].

use crate::{
    code::Code,
    config::{NodeConfig, comparable},
    diagnostic::Findings,
    fencing::Fencing,
    own_units::{is_own_unit, is_refused_in_files},
    services::{
        OTHER_NODES, SERVICE_NAME_MAX, SERVICE_NEEDS, SERVICES_MAX, ServiceCheck, ServiceConfig,
    },
    suggest::nearest,
    text::shown,
    value::{
        self, Number, Outside, attribute, child, children, choice, optional, span_of, tag_span,
    },
};
use cman_types::{NodeId, lock::STOP_TIME};
use core::{net::IpAddr, time::Duration};
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// The limits of systemd and of Linux, in bytes.
const UNIT_NAME_MAX: usize = 255;
const INTERFACE_NAME_MAX: usize = 15;

/// The kinds of units that can be started and stopped.
const UNIT_SUFFIXES: [&str; 8] =
    ["service", "target", "mount", "automount", "socket", "timer", "path", "swap"];

/// The longest of all times of a service, in seconds.
const SECONDS_MAX: u64 = 3600;
/// The default of `check_grace` for a unit, whose program may answer late. An address has none.
const UNIT_GRACE_SECONDS: u64 = 30;

const SWITCH: [(&str, bool); 2] = [("1", true), ("0", false)];

/// What a service is checked against.
#[derive(Debug)]
pub(crate) struct Cluster<'a> {
    pub(crate) nodes: &'a [NodeConfig],
    pub(crate) fencing: &'a Fencing,
    /// Whether both sides of a split can act, because no fencing decides between them.
    pub(crate) is_unfenced_pair: bool,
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
        let Some(service) = service(element, &by_name, findings) else { continue };
        owners.claim(element, &service, findings);
        check_fencing(element, &service, cluster, findings);
        services.push(service);
    }
    services
}

fn service(
    element: Node<'_, '_>,
    by_name: &BTreeMap<String, &NodeConfig>,
    findings: &mut Findings<'_>,
) -> Option<ServiceConfig> {
    let name = name(element, findings);
    let has = |name| attribute(element, name).is_some_and(|it| !it.value().trim().is_empty());
    if !has("address") && !has("unit") {
        let message = "the service has neither `address` nor `unit`";
        let help = "give it an address, a systemd unit such as nginx.service, or both";
        findings.report(Code::MissingAttribute, tag_span(element), message, help);
    }
    for (given, needed) in SERVICE_NEEDS.into_iter().filter(|it| has(it.0) && !has(it.1)) {
        let message = format!("`{given}` has no effect in a service without `{needed}`");
        findings.report(Code::ServiceOptionUnused, span_of(element, given), message, "remove it");
    }
    let (nodes, admits_others) = nodes(element, by_name, findings);
    let fencing = choice(element, "fencing", &[("on", true), ("off", false)], findings);
    let fencing = has("unit") && fencing.unwrap_or(true);
    if fencing && has("stop_time") {
        let message = "`stop_time` has no effect in a service whose successor waits for fencing";
        let help = "remove it; or, if the unit writes no shared data, write fencing=\"off\"";
        findings.report(Code::ServiceOptionUnused, span_of(element, "stop_time"), message, help);
    }
    let stop_time = stop_time(element, findings).filter(|_| has("unit") && !fencing);
    Some(ServiceConfig {
        address: address(element, findings),
        interface: interface(element, findings),
        unit: unit(element, findings),
        nodes,
        admits_others,
        check: check(element, has("unit"), findings),
        fencing,
        stop_time: stop_time.unwrap_or(STOP_TIME),
        failback: choice(element, "failback", &SWITCH, findings).unwrap_or(false),
        enabled: choice(element, "enabled", &SWITCH, findings).unwrap_or(true),
        name: name?,
    })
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

fn address(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<IpAddr> {
    let given = optional(element, "address", findings)?;
    let text = given.value().trim();
    let Ok(address) = text.parse().map(|address: IpAddr| address.to_canonical()) else {
        let message = format!("`address` is \"{}\", expected an IPv4 or IPv6 address", shown(text));
        let help =
            "write one address, without the length of its prefix; a host name cannot be used";
        findings.report(Code::BadAddress, given.range_value(), message, help);
        return None;
    };
    let is_special = match address {
        IpAddr::V4(v4) => v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    if is_special || address.is_loopback() || address.is_multicast() || address.is_unspecified() {
        let message = format!("{address} cannot move between machines, expected a unicast address");
        let help = "write a free address of the network in which clients reach the nodes";
        findings.report(Code::BadService, given.range_value(), message, help);
        return None;
    }
    Some(address)
}

fn interface(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = optional(element, "interface", findings)?;
    let name = given.value().trim();
    if name.len() <= INTERFACE_NAME_MAX
        && name.chars().all(|c| c.is_ascii_graphic() && !"/:".contains(c))
    {
        return Some(name.to_owned());
    }
    let message = format!("`interface` is \"{}\", expected the name of an interface", shown(name));
    let help = "write the name as `ip link` shows it, or leave it out: the subnet then decides";
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}

/// The name of the unit. As for `systemctl`, one without a suffix is a service.
fn unit(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = optional(element, "unit", findings)?;
    let text = given.value().trim();
    let split = text.rsplit_once('.').filter(|(_, suffix)| UNIT_SUFFIXES.contains(suffix));
    let (stem, suffix) = split.unwrap_or((text, "service"));
    let unit = format!("{stem}.{suffix}");
    let is_name = unit.len() <= UNIT_NAME_MAX
        && !unit.starts_with(['-', '.', '@'])
        && stem.chars().all(|c| c.is_ascii_alphanumeric() || ":-_.\\@".contains(c));
    let (problem, help) = if !is_name {
        (
            "is no name of a unit",
            "write one name, such as nginx.service; a target can combine units",
        )
    } else if stem.ends_with('@') {
        ("is a template", "write the name of an instance, such as postgresql@15-main.service")
    } else if is_own_unit(&unit) {
        ("is a part of the cluster itself", "write a unit that must run on one node only")
    } else {
        return Some(unit);
    };
    let message = format!("the unit \"{}\" {problem}", shown(text));
    let is_usable = is_name && !stem.ends_with('@') && !is_refused_in_files(&unit);
    let code = if is_usable { Code::OwnUnit } else { Code::BadService };
    findings.report(code, given.range_value(), message, help);
    is_usable.then_some(unit)
}

fn stop_time(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<Duration> {
    let help = "write the seconds that the unit may need to stop, such as 15";
    seconds(STOP_TIME.as_secs(), help).of(element, "stop_time", findings).map(Duration::from_secs)
}

const fn seconds(least: u64, help: &'static str) -> Number<u64> {
    Number { range: least..=SECONDS_MAX, outside: Outside::Refused, unit: " s", help }
}

fn check(
    element: Node<'_, '_>,
    has_unit: bool,
    findings: &mut Findings<'_>,
) -> Option<ServiceCheck> {
    let mut time = |name, least, default, help| {
        Duration::from_secs(seconds(least, help).of(element, name, findings).unwrap_or(default))
    };
    let interval = time("check_interval", 1, 2, "write the seconds between two checks, such as 2");
    let timeout = time("check_timeout", 1, 5, "write the seconds that a check may take, such as 5");
    let help = "write the seconds from a start until the check must pass, such as 30";
    let grace = time("check_grace", 0, if has_unit { UNIT_GRACE_SECONDS } else { 0 }, help);
    let command = optional(element, "check", findings)?.value().to_owned();
    Some(ServiceCheck { command, interval, timeout, grace })
}

/// The named nodes, and whether the others are admitted.
fn nodes(
    element: Node<'_, '_>,
    by_name: &BTreeMap<String, &NodeConfig>,
    findings: &mut Findings<'_>,
) -> (Vec<NodeId>, bool) {
    let Some(given) = optional(element, "nodes", findings) else { return (Vec::new(), true) };
    let mut names: Vec<&str> = node_names(given.value()).collect();
    let admits_others = names.pop_if(|last| *last == OTHER_NODES).is_some() || names.is_empty();
    let (mut nodes, mut seen) = (Vec::new(), BTreeSet::new());
    for name in names {
        let (problem, help) = match by_name.get(&comparable(name)) {
            Some(node) if node.votes_only => ("only votes", "remove it from the list".to_owned()),
            Some(node) if !seen.insert(node.id) => ("is named twice", "name it once".to_owned()),
            Some(node) => {
                nodes.push(node.id);
                continue;
            }
            None if name == OTHER_NODES => ("is not the last entry", "write it last".to_owned()),
            None => ("is no node of the cluster", help_for_node(name, by_name)),
        };
        let message = format!("\"{}\" in `nodes` {problem}", shown(name));
        findings.report(Code::ServiceNodeUnusable, given.range_value(), message, help);
        // A list that is cut short would cause false errors about fencing.
        return (nodes, true);
    }
    (nodes, admits_others)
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

/// What has each name, address and unit, by attribute and value.
struct Owners(BTreeMap<(&'static str, String), String>);

impl Owners {
    fn of_nodes(nodes: &[NodeConfig]) -> Self {
        let mut owners = BTreeMap::new();
        for node in nodes {
            let further = node.further_names.iter().flatten().map(String::as_str);
            for host in further.chain([node.name.as_str(), node.host()]) {
                owners.insert(("address", comparable(host)), format!("the node {}", node.name));
            }
        }
        Self(owners)
    }

    fn claim(
        &mut self,
        element: Node<'_, '_>,
        service: &ServiceConfig,
        findings: &mut Findings<'_>,
    ) {
        let line = findings.line_of(element.range().start);
        let claims = [
            ("name", Some(service.name.clone())),
            ("address", service.address.map(|address| address.to_string())),
            ("unit", service.unit.clone()),
        ];
        for (what, value) in claims {
            let Some(value) = value else { continue };
            let own = format!("the service {} on line {line}", service.name);
            if let Some(owner) = self.0.insert((what, value.clone()), own) {
                let message = format!("the {what} \"{}\" belongs to {owner}", shown(&value));
                let help = format!("give each service its own {what}");
                findings.report(Code::ServiceConflict, span_of(element, what), message, help);
            }
        }
    }
}

/// A node that is admitted without being named may lack a fence method, as each new node does at
/// first. It does not run the service until it has one.
fn check_fencing(
    element: Node<'_, '_>,
    service: &ServiceConfig,
    cluster: &Cluster<'_>,
    findings: &mut Findings<'_>,
) {
    let Cluster { nodes, fencing, is_unfenced_pair } = *cluster;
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
    if !service.fencing {
        return;
    }
    let is_fenced = |node: &&NodeConfig| fencing.devices(node.id).next().is_some();
    let mut unfenced = nodes.iter().filter(|node| !is_fenced(node));
    let problem = if !nodes.iter().filter(is_fenced).any(|node| service.rank(node).is_some()) {
        "none of its nodes has a fence method".to_owned()
    } else if let Some(node) = unfenced.find(|node| service.nodes.contains(&node.id)) {
        format!("{} has no fence method", node.name)
    } else if fencing.automatic.is_none() {
        "`<fence_daemon automatic=\"1\"/>` is missing".to_owned()
    } else {
        return;
    };
    report(
        format!("the service {name} waits until a lost node is fenced, but {problem}"),
        "set up fencing, for example with `cman fence watchdog`; or, if the unit writes no shared \
         data, write fencing=\"off\" (`cman service add --fencing off`)",
    );
}
