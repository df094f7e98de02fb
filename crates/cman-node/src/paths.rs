//! Measures the network paths to other nodes, and chooses those that carry messages (R-199 to
//!
//!
//! Nodes may be connected by several networks, called *links*. A *path* is the way to one node over
//! one link. Heartbeats always travel on all links. So do the messages of clients, unless the links
//! are in *passive* mode, in which messages use only one good path to each node.
//!
//! To know which paths are good, the node sends a numbered *probe* on each of them in regular
//! rounds. It also probes *blocked* nodes, which cannot join because their heartbeats arrive but
//! messages do not. That can reveal the cause, such as a path that drops large datagrams.
//!
//! | module | job |
//! |---|---|
//! | `path` | tracks whether one path works, and its loss and latency |
//! | `size_search` | finds the largest datagram that passes one path |
//! | `link_for_messages` | chooses the path that carries messages |

mod link_for_messages;
mod path;
mod size_search;

use crate::link_set::{LinkSet, Links};
use cman_quorum::Timing;
use cman_types::{Instant, NodeId};
use cman_wire::frame::DataProbe;
use core::time::Duration;
use path::Path;
use std::collections::BTreeMap;
use tracing::debug;

pub use path::PathStatus;
pub use size_search::SizeLimit;

/// Limits the traffic in large clusters: the time between two rounds grows by one basic interval
/// for every so many probed nodes.
const NODES_PER_INTERVAL: u32 = 16;
/// One in this many rounds also tests multicast.
const MULTICAST_ROUNDS: u32 = 4;
/// With a single link there is nothing to choose. The members are then probed only for this long
/// after a tool has asked for the state of the paths.
const MEASURED_FOR: Duration = Duration::from_secs(10);
/// The size to request for a probe that should be as small as possible.
pub(crate) const NO_PADDING: u16 = 0;

/// A probe to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PathProbe {
    pub(crate) node: NodeId,
    pub(crate) link: u8,
    pub(crate) probe: DataProbe,
}

/// The paths to all nodes that are being probed.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    links: Links,
    /// The basic time between two rounds.
    interval: Duration,
    /// The longest round trip with which the configured timeouts work.
    round_trip_max: Duration,
    peers: BTreeMap<NodeId, PeerPaths>,
    next_round_at: Instant,
    /// With a single link, the members are probed until this time.
    measured_until: Instant,
    last_probe_number: u64,
    /// Counts the rounds, to tell which of them test multicast.
    rounds: u32,
}

/// The paths to one node.
#[derive(Debug, Default)]
struct PeerPaths {
    /// The path on each link.
    paths: BTreeMap<u8, Path>,
    /// False for a blocked node.
    is_member: bool,
    /// The link that carries messages, or `None` if all links do.
    chosen: Option<u8>,
}

impl Paths {
    /// Nothing is probed until [`Self::set_links`] is called.
    pub(crate) fn new(token_timeout: Duration) -> Self {
        let mut paths = Self::default();
        paths.set_token(token_timeout);
        paths
    }

    /// Derives the timing of probes from the token timeout, which is the silence after which a
    /// member counts as dead.
    pub(crate) fn set_token(&mut self, token_timeout: Duration) {
        let timing = Timing::new(token_timeout);
        self.interval = timing.path_probe_interval();
        self.round_trip_max = timing.round_trip_max();
    }

    /// Replaces the set of links. The paths on links that remain keep their state.
    pub(crate) fn set_links(&mut self, now: Instant, links: Links) {
        for peer in self.peers.values_mut() {
            peer.paths.retain(|link, _| links.numbers.contains(link));
            peer.choose(now, links.passive);
        }
        if links.numbers.len() < 2 {
            // Regular probing stops, so the results would become outdated.
            self.peers.clear();
        }

        self.links = links;
        self.next_round_at = now;
    }

    /// Makes sure that the members are probed for a while, even if there is only one link.
    pub(crate) fn measure(&mut self, now: Instant) {
        if !self.is_probing() {
            // Forget the results of an earlier measurement.
            self.peers.clear();
        }
        self.measured_until = now + MEASURED_FOR;
        self.next_round_at = self.next_round_at.min(now + self.interval);
    }

    /// When [`Self::tick`] must be called next, or `Instant::FAR` if nothing is being probed.
    pub(crate) fn due(&self) -> Instant {
        if self.is_probing() { self.next_round_at } else { Instant::FAR }
    }

    fn is_probing(&self) -> bool {
        self.is_probing_members() || self.peers.values().any(|peer| !peer.is_member)
    }

    fn is_probing_members(&self) -> bool {
        match self.links.numbers.len() {
            0 => false,
            // Only if a tool has asked for it, and the next round falls into that period.
            1 => self.next_round_at <= self.measured_until,
            _ => true,
        }
    }

    /// Runs a round if one is due, and returns its probes. Nodes that are in neither list are
    /// forgotten.
    pub(crate) fn tick(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = NodeId>,
        blocked: &[NodeId],
    ) -> Vec<PathProbe> {
        let has_work = self.is_probing() || !blocked.is_empty();
        if !has_work || now < self.next_round_at || self.links.numbers.is_empty() {
            return Vec::new();
        }

        // `self.peers` is rebuilt from the nodes that are probed now, which keep their state.
        let mut previous = core::mem::take(&mut self.peers);
        let mut probes = Vec::new();
        if self.is_probing_members() {
            for node in members {
                let peer =
                    PeerPaths { is_member: true, ..previous.remove(&node).unwrap_or_default() };
                self.probe_peer(now, node, peer, &mut probes);
            }
        }
        for &node in blocked {
            let peer = PeerPaths { is_member: false, ..previous.remove(&node).unwrap_or_default() };
            self.probe_peer(now, node, peer, &mut probes);
        }

        let peer_count = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
        self.next_round_at = now + self.interval * (1 + peer_count / NODES_PER_INTERVAL);
        probes
    }

    /// Adds the probes for one node to `probes`, chooses its path for messages anew, and puts it
    /// back into `self.peers`.
    fn probe_peer(
        &mut self,
        now: Instant,
        node: NodeId,
        mut peer: PeerPaths,
        probes: &mut Vec<PathProbe>,
    ) {
        // After a restart, a node's old daemon can still be a member while the new one is blocked.
        // Such a node is probed only once.
        if self.peers.contains_key(&node) {
            return;
        }

        for &link in &self.links.numbers {
            let path = peer.paths.entry(link).or_insert_with(|| Path::new(now));
            if !path.may_probe(now, self.round_trip_max) {
                continue;
            }

            // The regular probe. On the path that carries messages it is as large as they are, so
            // that it is lost whenever they would be.
            self.last_probe_number += 1;
            let number = self.last_probe_number;
            path.probe(now, number);
            let size = if peer.chosen == Some(link) { path.size_max() } else { NO_PADDING };
            probes.push(PathProbe { node, link, probe: DataProbe::new(number, size) });

            // A second probe, while the largest size that passes is being searched.
            self.last_probe_number += 1;
            let number = self.last_probe_number;
            if let Some(size) = path.probe_size(number) {
                probes.push(PathProbe { node, link, probe: DataProbe::both_ways(number, size) });
            }
        }

        let chosen_before = peer.chosen;
        peer.choose(now, self.links.passive && peer.is_member);
        if peer.chosen != chosen_before {
            match peer.chosen {
                Some(link) => debug!("sends messages to node {node} on link {link}: it is good"),
                None => debug!("sends messages to node {node} on all links: none of them is good"),
            }
        }
        self.peers.insert(node, peer);
    }

    /// Returns the link and the number of each multicast probe that is due. Call it once after each
    /// round.
    pub(crate) fn multicast_probes(&mut self) -> Vec<(u8, u64)> {
        self.rounds = self.rounds.wrapping_add(1);
        if self.links.numbers.len() < 2 || !self.rounds.is_multiple_of(MULTICAST_ROUNDS) {
            return Vec::new();
        }

        let mut probes = Vec::new();
        for &link in &self.links.numbers {
            self.last_probe_number += 1;
            for path in self.peers.values_mut().filter_map(|peer| peer.paths.get_mut(&link)) {
                path.probe_multicast(self.last_probe_number);
            }
            probes.push((link, self.last_probe_number));
        }
        probes
    }

    /// Returns each node that would miss a multicast on some links, together with these links. If
    /// the multicast is a message, only the links that carry the node's messages matter.
    pub(crate) fn without_multicast(
        &self,
        is_message: bool,
    ) -> impl Iterator<Item = (NodeId, LinkSet)> {
        self.peers.iter().filter_map(move |(&node, peer)| {
            let used = if is_message { self.for_messages(Some(node)) } else { LinkSet::ALL };
            let lacking = peer
                .paths
                .iter()
                .filter(|&(&link, path)| used.contains(link) && path.lacks_multicast())
                .map(|(&link, _)| LinkSet::only(link))
                .reduce(LinkSet::or)?;
            Some((node, lacking))
        })
    }

    /// Handles the reply to a probe.
    pub(crate) fn on_reply(&mut self, now: Instant, node: NodeId, link: u8, reply: DataProbe) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(path) = peer.paths.get_mut(&link) else { return };
        let is_padded = reply.padding > 0;
        path.on_reply(now, reply.nonce, is_padded);
    }

    /// The largest datagram that passes between this node and `node` on any link. It is `None`
    /// unless every link is known to drop large datagrams.
    pub(crate) fn size_limit(&self, node: NodeId) -> Option<SizeLimit> {
        let paths = self.peers.get(&node)?.paths.values();
        let limits: Option<Vec<SizeLimit>> = paths.map(Path::size_limit).collect();
        limits?.into_iter().max_by_key(|limit| limit.bytes)
    }

    /// The state of each path to a member. The list is empty while the members are not probed.
    pub(crate) fn status(&self, node: NodeId) -> Vec<PathStatus> {
        let Some(peer) = self.peers.get(&node) else { return Vec::new() };
        if !peer.is_member || !self.is_probing_members() {
            return Vec::new();
        }

        let carries_messages = |link: u8| peer.chosen.is_none_or(|chosen| chosen == link);
        peer.paths.iter().map(|(&link, path)| path.status(link, carries_messages(link))).collect()
    }
}

#[cfg(test)]
mod tests;
