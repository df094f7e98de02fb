//! The content of a valid `cluster.conf`.

use cman_types::{NodeId, timeouts::Timeouts};
use core::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ops::RangeInclusive,
    time::Duration,
};
use std::path::PathBuf;

use crate::{
    alert::AlertConfig, further_links::LinkConfig, guard::GuardConfig, maintenance::Maintenance,
    quorum_device::QuorumDevice, quorum_options::TieBreaker, services::ServiceConfig,
    witness::WitnessConfig,
};

/// The default path of the configuration.
pub const CONFIG_FILE: &str = "/etc/cluster/cluster.conf";
/// The environment variable that overrides [`CONFIG_FILE`].
pub const CONFIG_ENV: &str = "CMAN_CONFIG";
/// The default path of the cluster's key.
pub const KEY_FILE: &str = "/etc/cluster/cman.key";

/// The longest name of a cluster, in bytes. The C libraries have no room for more.
pub(crate) const CLUSTER_NAME_MAX: usize = 16;
/// The largest node id. The C libraries have a signed 32-bit number for it.
pub const NODE_ID_MAX: u32 = 2_147_483_647;
/// The default hop limit of multicasts, which keeps them on the local network.
pub const MULTICAST_TTL_DEFAULT: u8 = 1;
/// The default control port. The data port is one below.
pub const PORT_DEFAULT: u16 = 5405;
/// The default token timeout, which is how long a node may be silent before it counts as dead.
pub const TOKEN_DEFAULT: Duration = Duration::from_millis(1800);
/// The shortest token timeout. Twelve heartbeats are sent in this time, so with a shorter one their
/// interval would be no longer than the jitter of an ordinary scheduler.
pub const TOKEN_MIN: Duration = Duration::from_millis(200);
/// The longest token timeout. A higher value is almost certainly a mistake.
pub const TOKEN_MAX: Duration = Duration::from_millis(300_000);
/// The longest token timeout during a maintenance.
pub const MAINTENANCE_TOKEN_MAX: Duration = Duration::from_secs(1500);
/// The range of the *tolerance*, the longest interruption that has no effect. It begins at a
/// second, because the default token timeout already tolerates nearly that much.
pub const TOLERANCES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(300);
/// The default time that the daemon's clients have to object when their node is to leave.
pub const SHUTDOWN_TIMEOUT_DEFAULT: Duration = Duration::from_millis(5000);
/// The longest time that clients can be given to object.
pub const SHUTDOWN_TIMEOUT_MAX: Duration = Duration::from_millis(300_000);

/// The default interval in which a quorum device must be polled.
pub const DEVICE_POLL_DEFAULT: Duration = Duration::from_millis(10_000);
/// The longest interval in which a quorum device may be polled.
pub const DEVICE_POLL_MAX: Duration = Duration::from_millis(300_000);

/// How datagrams for all nodes travel.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Transport {
    /// `udp`: one datagram to the multicast address.
    Multicast,
    /// `udpu`: one datagram to each node's own address.
    Unicast,
}

/// A complete and consistent configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The name of the cluster, 1 to 16 bytes without control characters.
    pub cluster_name: String,
    /// The revision of the file, at least 1; its author increases it with each change.
    pub config_version: u64,
    /// The number of the cluster: as given, else computed from its name.
    pub cluster_id: u16,
    /// The nodes, ascending by id; at least one, each id and each name once.
    pub nodes: Vec<NodeConfig>,
    /// The votes that quorum is counted against: 1 with `two_node`, else as given, but never less
    /// than the nodes and the quorum disk have together. At least 1.
    pub expected_votes: u32,
    /// Whether one of two nodes may continue alone.
    pub two_node: bool,
    /// Whether a node of a `two_node` cluster has to fence the other one before it continues alone.
    /// This is the case if both nodes have a fence method, and fencing is automatic.
    pub survivor_acts: bool,
    /// Whether quorum is first reached only with every node present.
    pub wait_for_all: bool,
    /// Which node breaks a tie between two halves of the cluster, if any does.
    pub auto_tie_breaker: Option<TieBreaker>,
    /// The members must have been the same for this time before the votes of absent nodes are no
    /// longer expected; `None` if they always are.
    pub last_man_standing: Option<Duration>,
    /// corosync's option to remember the highest expected votes. cman always does that, so this
    /// only records whether the file has the option.
    pub expected_votes_tracking: bool,
    /// The control port, at least 2. See [`Config::data_port`] for the other one.
    pub port: u16,
    /// The file with the cluster's key, an absolute path, if it is not in the usual place.
    pub keyfile: Option<PathBuf>,
    /// The multicast address, if one is given. See [`Config::multicast_for`].
    pub multicast: Option<IpAddr>,
    /// The hop limit of multicasts: the number of routers between the nodes, plus one.
    pub multicast_ttl: u8,
    /// The additional networks between the nodes, at most 7.
    pub further_links: Vec<LinkConfig>,
    /// How messages travel if there are several links.
    pub link_mode: LinkMode,
    /// The class of service of all datagrams (DSCP), at most 63; `None` for the default.
    pub dscp: Option<u8>,
    /// How datagrams for all nodes travel.
    pub transport: Transport,
    /// Whether datagrams are encrypted and authenticated.
    pub encryption: bool,
    /// The cluster removes a node without heartbeats after this time, unless `tolerance` needs a
    /// longer one: [`TOKEN_MIN`] to [`TOKEN_MAX`].
    pub token: Duration,
    /// How long an interruption may last without any consequence: one of [`TOLERANCES`].
    pub tolerance: Option<Duration>,
    /// How long clients have to object when this node is to leave: 1 ms to
    /// [`SHUTDOWN_TIMEOUT_MAX`].
    pub shutdown_timeout: Duration,
    /// The quorum device on another machine, if there is one.
    pub quorum_device: Option<QuorumDevice>,
    /// Whether the file has the element `quorumd`, for either a quorum disk or a quorum device.
    pub has_quorumd: bool,
    /// The witness, a tie-breaker on shared storage, if there is one.
    pub witness: Option<WitnessConfig>,
    /// How often the quorum device of this node must be polled: 1 ms to [`DEVICE_POLL_MAX`].
    pub device_poll: Duration,
    /// The services, in the order of the file.
    pub services: Vec<ServiceConfig>,
    /// The settings of the guard, which resets a machine that has lost quorum.
    pub guard: Option<GuardConfig>,
    /// The maintenance that is in progress.
    pub maintenance: Option<Maintenance>,
    /// How the operator is told about failures.
    pub alert: Option<AlertConfig>,
}

/// How messages travel if there are several links.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LinkMode {
    /// Each message is sent on all links, and the first copy to arrive is used.
    #[default]
    Active,
    /// Each message is sent only on the best path to its receiver.
    Passive,
}

/// One configured node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeConfig {
    pub id: NodeId,
    /// Its name, as given; 1 to 254 bytes.
    pub name: String,
    /// The host name or address by which others find it, if that is not its name.
    pub address: Option<String>,
    /// Its votes; may be 0.
    pub votes: u32,
    /// Whether the node only contributes a vote. corosync's programs neither run on it nor see it.
    pub votes_only: bool,
    /// Whether it is kept free of services.
    pub drained: bool,
    /// Its name or address on each further link, if it has one there.
    pub further_names: Vec<Option<String>>,
}

impl NodeConfig {
    /// The host name or address by which others find the node on the first link.
    #[must_use]
    pub fn host(&self) -> &str {
        self.address.as_deref().unwrap_or(&self.name)
    }
}

impl Config {
    /// The settings that decide when a silent node is dead.
    #[must_use]
    pub fn timeouts(&self) -> Timeouts {
        let maintenance = self.maintenance.as_ref();
        Timeouts {
            token: self.token,
            tolerance: self.tolerance.unwrap_or_default(),
            maintenance_token: maintenance
                .and_then(|maintenance| maintenance.token)
                .unwrap_or_default(),
            maintenance_tolerance: maintenance
                .and_then(|maintenance| maintenance.tolerance)
                .unwrap_or_default(),
        }
    }

    /// Returns the nodes that may run programs, which excludes those that only vote.
    pub fn working_nodes(&self) -> impl Iterator<Item = &NodeConfig> + Clone {
        self.nodes.iter().filter(|node| !node.votes_only)
    }

    /// The data port: one below the control port.
    #[must_use]
    pub const fn data_port(&self) -> u16 {
        self.port.saturating_sub(1)
    }

    /// The multicast address for a node whose own address is `ip`: the one given if it is of the
    /// same family, else the default of the cluster id, 239.192.x.y or ff15::id.
    #[must_use]
    pub fn multicast_for(&self, ip: IpAddr) -> IpAddr {
        given_or_default(self.multicast, self.cluster_id, ip)
    }

    /// The multicast group that a node with this address uses; `None` with unicast only.
    #[must_use]
    pub fn multicast_group(&self, ip: IpAddr) -> Option<IpAddr> {
        (self.transport == Transport::Multicast).then(|| self.multicast_for(ip))
    }

    /// Returns the multicast group of the additional link at `index`, for a node with the address
    /// `ip` on that link. The result is `None` if the cluster uses only unicast. Each link has its
    /// own default group, so that it does not receive the datagrams of another link.
    #[must_use]
    pub fn further_group(&self, index: usize, ip: IpAddr) -> Option<IpAddr> {
        let given = self.further_links.get(index)?.multicast;
        let number = u16::try_from(index + 1).unwrap_or_default();
        let group = given_or_default(given, self.cluster_id.wrapping_add(number), ip);
        (self.transport == Transport::Multicast).then_some(group)
    }

    /// Returns the expected votes, and whether one of two nodes has quorum by itself. With
    /// `survivor_acts`, a node has no quorum by itself: it first has to fence the other node, so
    /// both votes are expected.
    #[must_use]
    pub const fn quorum_rule(&self) -> (u32, bool) {
        if self.survivor_acts { (2, false) } else { (self.expected_votes, self.two_node) }
    }

    /// The node with this id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeConfig> {
        let at = self.nodes.binary_search_by_key(&id, |node| node.id).ok()?;
        self.nodes.get(at)
    }

    /// The name of a node, or its number if it is not configured any more.
    #[must_use]
    pub fn node_name(&self, id: NodeId) -> String {
        self.node(id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }
}

/// Normalises a name for comparisons: a host name to lower case, an address to its shortest form.
pub(crate) fn comparable(name: &str) -> String {
    match name.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => name.to_ascii_lowercase(),
    }
}

/// Returns the given multicast address if it has the same family as `ip`, or else the default.
///
/// The default is the same as in the original cman, so that existing firewall rules still match.
/// That is why the last byte is the cluster id modulo 255, and not modulo 256.
fn given_or_default(given: Option<IpAddr>, cluster_id: u16, ip: IpAddr) -> IpAddr {
    let [high, _] = cluster_id.to_be_bytes();
    let low = u8::try_from(cluster_id % 255).unwrap_or_default();
    match (given, ip) {
        (Some(given), _) if given.is_ipv4() == ip.is_ipv4() => given,
        (_, IpAddr::V4(_)) => Ipv4Addr::new(239, 192, high, low).into(),
        (_, IpAddr::V6(_)) => Ipv6Addr::new(0xff15, 0, 0, 0, 0, 0, 0, cluster_id).into(),
    }
}

/// Truncates the name of a cluster to [`CLUSTER_NAME_MAX`] bytes, at a character boundary.
pub(crate) fn usable_name(name: &str) -> &str {
    let end = (0..=CLUSTER_NAME_MAX).rev().find(|&end| name.is_char_boundary(end)).unwrap_or(0);
    name.get(..end).unwrap_or(name)
}

/// Computes the cluster id if none is given: each byte of the name is added to twice the previous
/// value, in 16 bits. This is the algorithm of the original cman, whose bytes were signed.
pub(crate) fn cluster_id_of(name: &str) -> u16 {
    let signed = |byte: u8| i16::from(byte.cast_signed()).cast_unsigned();
    name.bytes().fold(0, |id: u16, byte| (id << 1).wrapping_add(signed(byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(names: &[&str]) -> Config {
        let nodes: Vec<(u32, &str)> = (1..).zip(names.iter().copied()).collect();
        let text = crate::template("alpha", &nodes, None);
        crate::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    #[test]
    fn the_cluster_id_is_the_historic_one() {
        assert_eq!(cluster_id_of("alpha"), 3169);
        assert_eq!(cluster_id_of("a"), u16::from(b'a'));
    }

    #[test]
    fn programs_see_the_beginning_of_a_long_name() {
        assert_eq!(usable_name("alpha"), "alpha");
        assert_eq!(usable_name("0123456789abcdefgh"), "0123456789abcdef");
        // `ß` has two bytes, of which only one would fit.
        assert_eq!(usable_name("0123456789abcdeß"), "0123456789abcde");
    }

    /// Clusters on the same network get different groups without any setting.
    #[test]
    fn default_multicast_addresses_hold_the_cluster_id() {
        let config = cluster(&["n1"]);
        let v4: IpAddr = "10.0.0.1".parse().unwrap();
        let v6: IpAddr = "2001:db8::1".parse().unwrap();
        // The id of "alpha" is 3169, or 0xc61. Its high byte is 12, and 3169 modulo 255 is 109.
        assert_eq!(config.multicast_for(v4).to_string(), "239.192.12.109");
        assert_eq!(config.multicast_for(v6).to_string(), "ff15::c61");
    }

    #[test]
    fn a_given_multicast_address_serves_its_own_family() {
        let mut config = cluster(&["n1"]);
        config.multicast = Some("239.1.2.3".parse().unwrap());
        assert_eq!(config.multicast_for("10.0.0.1".parse().unwrap()).to_string(), "239.1.2.3");
        assert_eq!(config.multicast_for("2001:db8::1".parse().unwrap()).to_string(), "ff15::c61");
    }

    #[test]
    fn nodes_are_found_by_id() {
        let config = cluster(&["n1", "n2"]);
        assert_eq!(config.node(NodeId::new(2).unwrap()).unwrap().name, "n2");
        assert_eq!(config.node(NodeId::new(3).unwrap()), None);
        assert_eq!(config.data_port(), 5404);
    }
}
