//! The configuration of a simulated cluster, and its translation into the [`Setup`] with which a
//! node starts.
//!
//! Most runs fill in the fields of a [`Cluster`] directly. Others derive them from a real
//! `cluster.conf` (see [`crate::conf`]), and then the nodes get their settings from that file.

use cman_node::{ClusterConfig, NodeConfig, Setup, Timing, VoteRules, WIRE_VERSION};
use cman_replicated::locks::{LockName, StopTime};
use cman_types::{
    ConfigId, Epoch, Incarnation, Instant, NodeId, Salt, VoteOptions, VoteState, hash::fnv_1a,
    timeouts::Timeouts,
};
use core::{net::SocketAddr, time::Duration};
use std::{collections::BTreeMap, sync::Arc};

use crate::{clock::nanos, conf::Conf};

/// The port for control datagrams.
pub const PORT: u16 = 5405;

/// How often a quorum disk must be polled.
pub const DEVICE_POLL: Duration = Duration::from_secs(10);

/// The longest delay before a node that was lost may join again.
pub const REJOIN_DELAY_MAX: Duration = Duration::from_secs(60);

/// A configured cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cluster {
    pub name: String,
    /// A number that stands for the cluster's secret key.
    pub key: u64,
    pub config_version: u64,
    /// The votes of its nodes, ascending by node id.
    pub votes: Vec<(NodeId, u32)>,
    /// The node id on each simulated host. With `None`, there is one host for each entry of
    /// `votes`, in that order.
    pub hosts: Option<Vec<NodeId>>,
    /// Two-node mode: each node may act alone.
    pub two_node: bool,
    /// The first quorum needs all nodes.
    pub wait_for_all: bool,
    /// The votes of a quorum device; 0 without one.
    pub device_votes: u32,
    /// Whether the configuration includes the votes of the device in the expected votes. Otherwise
    /// the nodes learn of them when a program registers the device.
    pub device_configured: bool,
    /// How often the device must be polled.
    pub device_poll: Duration,
    /// Further options for quorum.
    pub vote_options: VoteOptions,
    /// The token timeout, as the element `<totem>` of `cluster.conf` gives it: how long a node may
    /// be silent before it counts as dead. It also sets the pace of the heartbeats. A tolerance can
    /// make a death take longer to detect: see [`Self::silence_limit`].
    pub token: Duration,
    /// How long an interruption may last without any effect. Zero if none is configured.
    pub tolerance: Duration,
    /// The longer token timeout that applies during a maintenance, if one is in progress.
    pub long_token: Option<Duration>,
    /// Whether a node gets access to the shared storage by running its fence agent on itself.
    pub unfences: bool,
    /// Whether the nodes use multicast. Otherwise they send a copy to each receiver.
    pub multicast: bool,
    /// How many links connect the hosts.
    pub links: u8,
    /// Whether messages travel on only one of the links at a time.
    pub passive: bool,
    /// Nodes whose names do not resolve on the others.
    pub unresolved: Vec<NodeId>,
    /// For locks that do not use the default: how long their work may take to stop after the lock
    /// is lost.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// The real `cluster.conf` from which the other fields were derived, if there is one.
    pub conf: Option<Arc<Conf>>,
}

impl Cluster {
    /// Nodes 1 to `nodes` with a vote each, the default token, multicast, and nothing special.
    #[must_use]
    pub fn plain(nodes: usize) -> Self {
        let ids = (1..=nodes).filter_map(|id| u32::try_from(id).ok().and_then(NodeId::new));
        Self {
            name: "alpha".to_owned(),
            key: 1,
            config_version: 1,
            votes: ids.map(|id| (id, 1)).collect(),
            hosts: None,
            two_node: false,
            wait_for_all: false,
            device_votes: 0,
            device_configured: true,
            device_poll: DEVICE_POLL,
            vote_options: VoteOptions::default(),
            token: Duration::from_millis(2000),
            tolerance: Duration::ZERO,
            long_token: None,
            unfences: false,
            multicast: true,
            links: 1,
            passive: false,
            unresolved: Vec::new(),
            stop_times: BTreeMap::new(),
            conf: None,
        }
    }

    /// How many nodes are configured.
    #[must_use]
    pub fn len(&self) -> usize {
        self.votes.len()
    }

    /// Whether no node is configured.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }

    /// The index of a node in `votes`.
    #[must_use]
    pub fn position(&self, node: NodeId) -> Option<usize> {
        self.votes.binary_search_by_key(&node, |(id, _)| *id).ok()
    }

    /// The votes of a node, or 0 if it is not configured.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        self.position(node).and_then(|at| self.votes.get(at)).map_or(0, |(_, votes)| *votes)
    }

    /// The sum of all configured votes.
    #[must_use]
    pub fn expected_votes(&self) -> u32 {
        let device_votes = if self.device_configured { self.device_votes } else { 0 };
        device_votes + self.votes.iter().map(|(_, votes)| votes).sum::<u32>()
    }

    /// The fewest votes that can give quorum when `expected` votes are expected. That is normally a
    /// majority. With a tie-breaker half can be enough, and with `two_node` or `last_man_standing`
    /// a single vote.
    #[must_use]
    pub fn fewest(&self, expected: u32) -> u32 {
        if self.two_node || self.vote_options.last_man_standing.is_some() {
            1
        } else if self.vote_options.tie_breakers.is_empty() {
            expected / 2 + 1
        } else {
            expected.div_ceil(2).max(1)
        }
    }

    /// The fewest votes that can give quorum after nodes have left and given up `removed` votes in
    /// total.
    #[must_use]
    pub fn needed(&self, removed: u32) -> u32 {
        self.fewest(self.expected_votes() - removed)
    }

    /// Whether the nodes certainly have enough votes for quorum, without the quorum device, when no
    /// node has given up its vote. The device's votes count towards the total even if they are not
    /// configured, because the device may register at any time.
    #[must_use]
    pub fn suffices(&self, nodes: impl Iterator<Item = NodeId>) -> bool {
        let votes = nodes.map(|node| self.votes_of(node)).sum::<u32>();
        let node_votes = self.votes.iter().map(|(_, votes)| votes).sum::<u32>();
        self.two_node && votes > 0 || votes > (node_votes + self.device_votes) / 2
    }

    /// The time between two heartbeats. The specification calls it B.
    #[must_use]
    pub fn heartbeat_interval(&self) -> Duration {
        self.token / 12
    }

    /// How long a node may be silent before it is declared dead, outside of a maintenance. Without
    /// a tolerance, this is the token timeout. The specification calls it T.
    #[must_use]
    pub fn silence_limit(&self) -> Duration {
        self.timing().usual_token
    }

    /// Whether the nodes count votes and measure times in the same way under both configurations.
    #[must_use]
    pub fn has_same_rules(&self, other: &Self) -> bool {
        self.votes == other.votes
            && self.two_node == other.two_node
            && self.wait_for_all == other.wait_for_all
            && self.vote_options == other.vote_options
            && self.device_votes == other.device_votes
            && self.device_poll == other.device_poll
            && self.timing() == other.timing()
    }

    /// How long a node may act with quorum unless a majority renews its permission. The
    /// specification calls it L.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.timing().lease
    }

    /// The timers of its nodes.
    #[must_use]
    pub fn timing(&self) -> Timing {
        let plain = Timeouts {
            token: self.token,
            tolerance: self.tolerance,
            maintenance_token: self.long_token.unwrap_or_default(),
            ..Timeouts::default()
        };
        Timing::of(self.parsed().map_or(plain, |parsed| parsed.config.timeouts()))
    }

    /// The version and hash by which nodes compare their configurations. `key` is the id of the
    /// cluster key in use, or `None` without encryption.
    #[must_use]
    pub fn config_id(&self, key: Option<u8>) -> ConfigId {
        if let Some(parsed) = self.parsed() {
            return cman_node_config::identity(parsed, key.map(|id| id.to_string()).as_deref());
        }

        // Without a file, the hash covers the fields instead. The shift makes a configured device
        // differ from an unconfigured one with the same votes.
        let Self { votes, two_node, wait_for_all, vote_options, token, multicast, .. } = self;
        let content = (votes, two_node, wait_for_all, vote_options, token, multicast, key);
        let device_votes = u64::from(self.device_votes) << (u8::from(self.device_configured) * 32);
        let hash = fnv_1a(format!("{content:?}").as_bytes()) ^ device_votes ^ nanos(self.tolerance);
        ConfigId { version: self.config_version, hash }
    }

    /// The configuration as the node `me` sees it. It lacks the addresses of other nodes that are
    /// listed in `unresolved`.
    #[must_use]
    pub fn node_config(&self, me: NodeId, key: Option<u8>) -> NodeConfig {
        if let Some(parsed) = self.parsed() {
            // In a cluster with a file, node n runs on host n - 1.
            let own = address(me.get() as usize - 1).ip();
            return cman_node_config::node_config(parsed, self.config_id(key), key, me, own);
        }

        let host_of = |id| match &self.hosts {
            Some(hosts) => hosts.iter().position(|host| *host == id),
            None => self.position(id),
        };
        let resolves = |id| id == me || !self.unresolved.contains(&id);
        let nodes = self.votes.iter().map(|(id, _)| *id).filter(|id| resolves(*id));
        let addresses = nodes.filter_map(|id| Some((id, address(host_of(id)?)))).collect();

        let rules = VoteRules {
            votes: self.votes.iter().copied().collect(),
            expected_votes: self.expected_votes(),
            two_node: self.two_node,
            wait_for_all: self.wait_for_all,
            options: self.vote_options.clone(),
        };
        let cluster = ClusterConfig {
            id: self.config_id(key),
            rules,
            timing: self.timing(),
            device_poll: self.device_poll,
            key,
            safeguards: Default::default(),
        };
        NodeConfig {
            cluster,
            port: PORT,
            multicast: self.multicast,
            addresses,
            names: Default::default(),
            stop_times: self.stop_times.clone(),
            works: BTreeMap::new(),
            votes_only: Default::default(),
            // In a pair, the survivor may have to fence its partner without quorum. So it must
            // install its view at once, and not wait for the silent partner to return.
            needs_quick_views: self.len() == 2,
            has_tie_breaker: self.two_node || self.device_votes > 0,
            unfencing: self.votes.iter().filter(|_| self.unfences).map(|(node, _)| *node).collect(),
            fenceable: self.votes.iter().map(|(node, _)| *node).collect(),
        }
    }

    /// The setup with which the node `me` starts on host `host`. `keys` lists the ids of the
    /// cluster keys that it has, beginning with the one in use. `None` stands for no encryption.
    #[must_use]
    pub fn setup(
        &self,
        me: NodeId,
        host: usize,
        keys: Vec<Option<u8>>,
        start: &NodeStart,
    ) -> Setup {
        Setup {
            me,
            incarnation: start.incarnation,
            salt: start.salt,
            seed: start.seed,
            address: address(host),
            cluster_name: self.name.clone(),
            // Any number will do, as long as all nodes have the same.
            cluster_id: 7,
            config: self.node_config(me, keys.first().copied().flatten()),
            wire_version: WIRE_VERSION,
            epoch_ceiling: start.epoch_ceiling,
            wall_seconds: start.wall_seconds,
            promised_until: start.promised_until,
            vote_state: start.vote_state.clone(),
            abstains: false,
            config_content: "".into(),
            config_agreed: true,
            inherited_locks: Vec::new(),
            machine: 0,
            memory: Default::default(),
            observe: true,
            keys,
        }
    }
}

/// The part of the setup that differs from one start of a node to the next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStart {
    /// The number of this run of the daemon. It grows with each start.
    pub incarnation: Incarnation,
    /// Random bits that make the incarnation unique even if its number is used again.
    pub salt: Salt,
    /// The seed of the node's random number generator.
    pub seed: u64,
    /// The upper bound of the view numbers used so far, as found on disk.
    pub epoch_ceiling: Option<Epoch>,
    /// The wall clock, in seconds.
    pub wall_seconds: u64,
    /// An earlier run of the daemon may have helped other nodes to renew their leases. This is the
    /// time on the host's clock by which those leases have ended.
    pub promised_until: Instant,
    /// The removed nodes and changed votes, as found on disk.
    pub vote_state: VoteState,
}

/// The control address of a host.
#[must_use]
pub fn address(host: usize) -> SocketAddr {
    let [high, low] = u16::try_from(host + 1).unwrap_or(u16::MAX).to_be_bytes();
    SocketAddr::from(([10, 0, high, low], PORT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needed_votes_depend_on_removed_nodes_tie_breaker_and_two_node() {
        let mut cluster = Cluster::plain(5);
        // The argument is the number of removed votes: a majority of five is 3, and of three it is
        // 2.
        assert_eq!((cluster.needed(0), cluster.needed(2)), (3, 2));

        // With a tie-breaker, 2 of the remaining four votes are enough.
        cluster.vote_options.tie_breakers = vec![cluster.votes[0].0];
        assert_eq!((cluster.needed(0), cluster.needed(1)), (3, 2));

        cluster.two_node = true;
        assert_eq!(cluster.needed(0), 1);
    }

    #[test]
    fn hosts_have_addresses_of_their_own() {
        assert_eq!(address(0).to_string(), "10.0.0.1:5405");
        assert_eq!(address(999).to_string(), "10.0.3.232:5405");
    }
}
