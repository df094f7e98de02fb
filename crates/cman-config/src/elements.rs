//! Reads the elements `clusternode` and `cman`.
//!
//! The results may be incomplete. A value that cannot be used is reported and left out, and reading
//! continues, so that the author sees all problems at once.

use crate::{
    cluster_settings::{self, DSCP, EXPECTED_VOTES, MULTICAST_TTL, PORT, SHUTDOWN_TIMEOUT},
    code::Code,
    config::{NODE_ID_MAX, NodeConfig, Transport},
    diagnostic::Findings,
    further_links::AltName,
    lookalikes::describe,
    text::shown,
    value::{self, Number, child, choice, reaches_other_machines, switch},
};
use cman_types::NodeId;
use core::{net::IpAddr, time::Duration};
use roxmltree::{Attribute, Node};
use std::path::PathBuf;

/// The longest name of a node, in bytes. The C libraries have no room for more.
const NODE_NAME_MAX: usize = 254;

/// The content of one `clusternode`, as far as it could be read.
#[derive(Debug)]
pub(crate) struct NodeRead<'a, 'input> {
    pub(crate) element: Node<'a, 'input>,
    pub(crate) id: Option<NodeId>,
    pub(crate) name: Option<&'a str>,
    /// Its host name or IP address, if that differs from its name.
    pub(crate) address: Option<&'a str>,
    pub(crate) votes: Option<u32>,
    pub(crate) votes_only: bool,
    pub(crate) drained: bool,
    /// Its names on the additional networks between the nodes.
    pub(crate) altnames: Vec<AltName<'a, 'input>>,
}

impl<'a, 'input> NodeRead<'a, 'input> {
    pub(crate) fn read(element: Node<'a, 'input>, findings: &mut Findings<'_>) -> Self {
        let name = value::required(element, "name", "name=\"...\", its host name", findings)
            .and_then(|attribute| node_name(&attribute, findings));
        let address = value::optional(element, "address", findings)
            .and_then(|attribute| node_name(&attribute, findings));

        let example = "nodeid=\"...\", a number that no other node has; never change it later";
        let id = value::required(element, "nodeid", example, findings)
            .and_then(|attribute| node_id(&attribute, findings));

        let altnames = AltName::read_all(element, findings);
        let votes = votes(element, findings);
        let votes_only = switch(element, "votes_only", findings);
        let drained = switch(element, "drained", findings);
        Self { element, id, name, address, votes, votes_only, drained, altnames }
    }

    /// The host name or address by which others find the node.
    pub(crate) fn host(&self) -> Option<&'a str> {
        self.address.or(self.name)
    }

    /// Returns the configuration of the node, or `None` if a value is missing or unusable.
    pub(crate) fn complete(&self) -> Option<NodeConfig> {
        let further = self.altnames.iter().map(|altname| altname.name.map(str::to_owned));
        Some(NodeConfig {
            id: self.id?,
            name: self.name?.to_owned(),
            address: self.address.map(str::to_owned),
            votes: self.votes?,
            votes_only: self.votes_only,
            drained: self.drained,
            further_names: further.collect(),
        })
    }
}

fn votes(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u32> {
    let Some(attribute) = value::optional(element, "votes", findings) else { return Some(1) };
    let help = "write votes=\"1\", or leave it out; votes=\"0\" for a node that does not count for \
                quorum";
    Number::new(0..=65535, help).read(&attribute, findings)
}

fn node_id(attribute: &Attribute<'_, '_>, findings: &mut Findings<'_>) -> Option<NodeId> {
    let help = "give each node a small number of its own, such as nodeid=\"1\"";
    Number::new(1..=NODE_ID_MAX, help).read(attribute, findings).and_then(NodeId::new)
}

/// Checks that an attribute is a host name, or an IP address that other machines can reach.
pub(crate) fn node_name<'a>(
    attribute: &Attribute<'a, '_>,
    findings: &mut Findings<'_>,
) -> Option<&'a str> {
    let name = attribute.value();
    let allowed = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
    if let Ok(address) = name.parse::<IpAddr>()
        && let Some(kind) = unreachable_kind(address)
    {
        let message = format!("the node \"{name}\" is {kind}, which no other node can reach");
        let help = "write the host name of the node, or the address of its network interface";
        findings.report(Code::UnusableNodeAddress, attribute.range_value(), message, help);
        return None;
    }

    let problem = match name.len() {
        0 => "is empty".to_owned(),
        len if len > NODE_NAME_MAX => format!("has {len} bytes"),
        _ => match name.chars().find(|&c| !allowed(c)) {
            Some(wrong) => describe(wrong),
            None => return Some(name),
        },
    };
    let message = format!(
        "the node name \"{}\" {problem}, expected a host name or an IP address of 1 to \
         {NODE_NAME_MAX} characters",
        shown(name),
    );
    let help = "write the host name as `uname -n` prints it on that node";
    findings.report(Code::BadNodeName, attribute.range_value(), message, help);
    None
}

/// Describes an address to which other machines cannot send. Any other address gives `None`.
fn unreachable_kind(address: IpAddr) -> Option<&'static str> {
    if cman_types::address::is_refused_loopback(address.to_canonical()) {
        Some("a loopback address")
    } else if address.to_canonical().is_unspecified() {
        Some("the unspecified address")
    } else if address.to_canonical().is_multicast() {
        Some("a multicast address")
    } else {
        None
    }
}

/// The content of the element `cman`. A field is `None` if its value is absent or unusable.
#[derive(Default, Debug)]
pub(crate) struct Cman<'a, 'input> {
    pub(crate) element: Option<Node<'a, 'input>>,
    pub(crate) cluster_id: Option<u16>,
    pub(crate) device_poll: Option<Duration>,
    pub(crate) dscp: Option<u8>,
    pub(crate) encryption: Option<bool>,
    pub(crate) expected_votes: Option<u32>,
    pub(crate) keyfile: Option<PathBuf>,
    pub(crate) multicast: Option<IpAddr>,
    pub(crate) multicast_ttl: Option<u8>,
    pub(crate) port: Option<u16>,
    pub(crate) shutdown_timeout: Option<Duration>,
    pub(crate) transport: Option<Transport>,
    pub(crate) two_node: bool,
    pub(crate) wait_for_all: Option<bool>,
}

impl<'a, 'input> Cman<'a, 'input> {
    /// `shortest_poll` is the lowest value that `quorum_dev_poll` may have.
    pub(crate) fn read(
        cman: Node<'a, 'input>,
        shortest_poll: Duration,
        findings: &mut Findings<'_>,
    ) -> Self {
        let transport = transport(cman, findings);
        let multicast = child(cman, "multicast");
        let device_poll = cluster_settings::device_poll(shortest_poll);
        Self {
            element: Some(cman),
            device_poll: device_poll.read(cman, findings).map(Duration::from_millis),
            shutdown_timeout: SHUTDOWN_TIMEOUT.read(cman, findings).map(Duration::from_millis),
            cluster_id: cluster_id(cman, findings),
            dscp: DSCP.read(cman, findings),
            encryption: choice(cman, "encryption", &[("on", true), ("off", false)], findings),
            expected_votes: EXPECTED_VOTES.read(cman, findings),
            keyfile: keyfile(cman, findings),
            multicast: multicast
                .and_then(|element| multicast_address(element, transport, findings)),
            multicast_ttl: multicast.and_then(|element| MULTICAST_TTL.read(element, findings)),
            // The port may also be given in `multicast`, but the one in `cman` takes precedence.
            port: PORT
                .read(cman, findings)
                .or(multicast.and_then(|element| PORT.read(element, findings))),
            transport,
            two_node: switch(cman, "two_node", findings),
            wait_for_all: choice(cman, "wait_for_all", &[("1", true), ("0", false)], findings),
        }
    }
}

/// Reads `cluster_id`. Of a number that is too large, the lower 16 bits are used, as in the
/// original cman.
fn cluster_id(cman: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u16> {
    let attribute = value::optional(cman, "cluster_id", findings)?;
    let help = "leave it out: it is then derived from the name of the cluster";
    let too_large = attribute.value().trim().parse::<u32>().ok().filter(|&id| id > u16::MAX.into());
    let Some(too_large) = too_large else {
        return Number::or_zero(1..=u16::MAX, help).read(&attribute, findings);
    };

    // If the lower 16 bits are 0, the id is derived from the name, as if none were given.
    let [.., high, low] = too_large.to_be_bytes();
    let id = Some(u16::from_be_bytes([high, low])).filter(|&id| id > 0);
    let used = id.map_or_else(|| "the default".to_owned(), |id| id.to_string());
    let message =
        format!("`cluster_id` is \"{too_large}\", expected at most {}; {used} is used", u16::MAX);
    findings.report(Code::ValueReplaced, attribute.range_value(), message, help);
    id
}

/// Reads `transport` and the older attribute `broadcast`.
///
/// The original cman also offered broadcasts and InfiniBand's RDMA. Broadcasts are replaced by
/// unicast, and RDMA by multicast, each with a warning.
fn transport(cman: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<Transport> {
    let transport = value::optional(cman, "transport", findings);
    let is_one_of = |attribute: &Attribute<'_, '_>, words: &[&str]| {
        words.iter().any(|word| attribute.value().trim().eq_ignore_ascii_case(word))
    };
    let broadcast = value::optional(cman, "broadcast", findings)
        .filter(|attribute| !is_one_of(attribute, &["no", "off", "0"]));

    match (&transport, &broadcast) {
        (Some(transport), _) if is_one_of(transport, &["udpb"]) => {
            report_replaced(transport, NO_BROADCAST, findings);
            Some(Transport::Unicast)
        }
        (Some(transport), _) if is_one_of(transport, &["rdma"]) => {
            report_replaced(transport, NO_RDMA, findings);
            Some(Transport::Multicast)
        }
        // Multicast always falls back to unicast for the nodes that it does not reach.
        (Some(transport), _) if is_one_of(transport, &["auto"]) => Some(Transport::Multicast),
        (Some(_), _) => {
            let transports = [("udp", Transport::Multicast), ("udpu", Transport::Unicast)];
            let chosen = choice(cman, "transport", &transports, findings);
            if let (Some(Transport::Multicast), Some(broadcast)) = (chosen, &broadcast) {
                report_replaced(broadcast, TRANSPORT_DECIDES, findings);
            }
            chosen
        }
        (None, Some(broadcast)) if is_one_of(broadcast, &["yes"]) => {
            report_replaced(broadcast, NO_BROADCAST, findings);
            Some(Transport::Unicast)
        }
        // `broadcast` is neither "yes" nor a word for off.
        (None, Some(broadcast)) => {
            report_replaced(broadcast, NEITHER_YES_NOR_NO, findings);
            None
        }
        (None, None) => None,
    }
}

/// A sentence about what cman does instead of a setting, and the advice for the author.
type Replacement = (&'static str, &'static str);

const NO_BROADCAST: Replacement = (
    "nothing is broadcast: messages for all nodes are sent to each node's own address",
    "write transport=\"udpu\" alone, which means the same, or transport=\"udp\" for multicasts",
);
const NO_RDMA: Replacement = (
    "datagrams travel by UDP, to the addresses that the names of the nodes resolve to",
    "write transport=\"udp\", or leave it out",
);
const TRANSPORT_DECIDES: Replacement = ("`transport` decides", "remove it");
const NEITHER_YES_NOR_NO: Replacement =
    ("\"no\" is used", "write broadcast=\"no\", or leave it out");

fn report_replaced(
    attribute: &Attribute<'_, '_>,
    (instead, help): Replacement,
    findings: &mut Findings<'_>,
) {
    let name = attribute.name();
    let value = shown(attribute.value());
    let message = format!("`{name}` is \"{value}\"; {instead}");
    findings.report(Code::WayReplaced, attribute.range_value(), message, help);
}

fn keyfile(cman: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<PathBuf> {
    let attribute = value::optional(cman, "keyfile", findings)?;
    let path = attribute.value();
    if path.starts_with('/') && !path.ends_with('/') && !path.chars().any(char::is_control) {
        return Some(PathBuf::from(path));
    }
    let message = format!("`keyfile` is \"{}\", expected the absolute path of a file", shown(path));
    let help = "write keyfile=\"/etc/cluster/cman.key\", or leave it out for that default";
    findings.report(Code::BadKeyfile, attribute.range_value(), message, help);
    None
}

fn multicast_address(
    multicast: Node<'_, '_>,
    transport: Option<Transport>,
    findings: &mut Findings<'_>,
) -> Option<IpAddr> {
    if transport == Some(Transport::Unicast) {
        // The address is not used with unicast, so a wrong one is not an error.
        let given = value::optional(multicast, "addr", findings)?;
        return given.value().trim().parse().ok().filter(|&ip| reaches_other_machines(ip));
    }
    let help = "write an address such as addr=\"239.192.1.1\" or addr=\"ff15::1\", or leave it out \
                for the default";
    value::multicast_address(multicast, "addr", help, findings)
}
