//! The paths to other nodes.
//!
//! Each path to a member is probed, and its state is measured. So are the paths to nodes that
//! cannot join because messages do not pass. Datagrams of the control port travel on all links. In
//! passive mode those of the data port, which carry the messages, travel on one path to each node.
//!
//! | module | what |
//! |---|---|
//! | `link_for_messages` | the choice of the path that carries messages |
//! | `path` | the state of one path: whether it works, its loss, its latency |
//! | `size_search` | the largest datagram that passes |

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

/// A probe to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PathProbe {
    pub(crate) node: NodeId,
    pub(crate) link: u8,
    pub(crate) probe: DataProbe,
}

/// The paths to members and other probed nodes.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    links: Links,
    /// The time between two probes of a path, for few nodes.
    interval: Duration,
    /// The longest round trip that the token bears.
    round_trip_max: Duration,
    nodes: BTreeMap<NodeId, PeerPaths>,
    next_probes: Instant,
    /// The paths of the only link are probed until then.
    measured_until: Instant,
    /// The number of the last probe.
    probes: u64,
    /// How often all paths were probed.
    rounds: u32,
}

#[derive(Debug, Default)]
struct PeerPaths {
    paths: BTreeMap<u8, Path>,
    is_member: bool,
    /// The path that carries messages. `None`: all of them do.
    chosen: Option<u8>,
}

/// A node probes this number of nodes at the usual interval, and more nodes less often.
const NODES_PER_INTERVAL: u32 = 16;
/// In each of so many rounds, a multicast is sent too.
const MULTICAST_ROUNDS: u32 = 4;
/// With one link there is nothing to choose, so its paths are probed only for this time after
/// somebody has asked for their state.
const MEASURED_FOR: Duration = Duration::from_secs(10);

impl Paths {
    /// Those of a node that has only the first link.
    pub(crate) fn new(token: Duration) -> Self {
        let mut paths = Self::default();
        paths.set_token(token);
        paths
    }

    /// The links are these from now on. Paths on links that stay keep their state.
    pub(crate) fn set_links(&mut self, now: Instant, links: Links) {
        for node in self.nodes.values_mut() {
            node.paths.retain(|link, _| links.numbers.contains(link));
            node.choose(now, links.passive);
        }
        if links.numbers.len() < 2 {
            // These are not probed any more.
            self.nodes.clear();
        }
        self.links = links;
        self.next_probes = now;
    }

    /// Somebody asks for the state of the paths.
    pub(crate) fn measure(&mut self, now: Instant) {
        if self.due() == Instant::FAR {
            self.nodes.clear();
        }
        self.measured_until = now + MEASURED_FOR;
        self.next_probes = self.next_probes.min(now + self.interval);
    }

    /// Sets the token, from which the interval of probes is derived: R-200.
    pub(crate) fn set_token(&mut self, token: Duration) {
        let timing = Timing::new(token);
        (self.interval, self.round_trip_max) =
            (timing.path_probe_interval(), timing.round_trip_max());
    }

    /// When [`Self::tick`] must be called at the latest.
    pub(crate) fn due(&self) -> Instant {
        let is_probed = self.probes_members() || self.nodes.values().any(|node| !node.is_member);
        if is_probed { self.next_probes } else { Instant::FAR }
    }

    fn probes_members(&self) -> bool {
        match self.links.numbers.len() {
            0 => false,
            1 => self.next_probes <= self.measured_until,
            _ => true,
        }
    }

    /// Returns the probes that are due, for these members and other nodes. R-200.
    pub(crate) fn tick(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = NodeId>,
        others: &[NodeId],
    ) -> Vec<PathProbe> {
        let due = if others.is_empty() { self.due() } else { self.next_probes };
        if now < due || self.links.numbers.is_empty() {
            return Vec::new();
        }
        let probes_members = self.probes_members();
        let members = members.filter(|_| probes_members).map(|node| (node, true));
        let nodes = members.chain(others.iter().map(|&node| (node, false)));
        let mut before = core::mem::take(&mut self.nodes);
        let mut due = Vec::new();
        for (id, is_member) in nodes {
            if self.nodes.contains_key(&id) {
                continue;
            }
            let mut node = before.remove(&id).unwrap_or_default();
            node.is_member = is_member;
            for &link in &self.links.numbers {
                let path = node.paths.entry(link).or_insert_with(|| Path::new(now));
                if !path.may_probe(now, self.round_trip_max) {
                    continue;
                }
                self.probes += 2;
                let (number, second) = (self.probes - 1, self.probes);
                path.probe(now, number);
                // A path that carries messages is tested with datagrams of their size.
                let size = if node.chosen == Some(link) { path.size_max() } else { 0 };
                due.push(PathProbe { node: id, link, probe: DataProbe::new(number, size) });
                if let Some(size) = path.probe_size(second) {
                    due.push(PathProbe {
                        node: id,
                        link,
                        probe: DataProbe::both_ways(second, size),
                    });
                }
            }
            let chosen = node.chosen;
            node.choose(now, self.links.passive && is_member);
            match node.chosen {
                same if same == chosen => {}
                Some(link) => debug!("sends messages to node {id} on link {link}: it is good"),
                None => debug!("sends messages to node {id} on all links: none of them is good"),
            }
            self.nodes.insert(id, node);
        }
        let spacing = 1 + u32::try_from(self.nodes.len()).unwrap_or(u32::MAX) / NODES_PER_INTERVAL;
        self.next_probes = now + self.interval * spacing;
        due
    }

    /// After [`Self::tick`]: returns the multicast probes that are due, by link and number. R-204.
    pub(crate) fn multicast_probes(&mut self) -> Vec<(u8, u64)> {
        self.rounds = self.rounds.wrapping_add(1);
        if self.links.numbers.len() < 2 || !self.rounds.is_multiple_of(MULTICAST_ROUNDS) {
            return Vec::new();
        }
        let mut probes = Vec::new();
        for &link in &self.links.numbers {
            self.probes += 1;
            for path in self.nodes.values_mut().filter_map(|node| node.paths.get_mut(&link)) {
                path.probe_multicast(self.probes);
            }
            probes.push((link, self.probes));
        }
        probes
    }

    /// The members that multicasts do not reach on some links, and these links. Messages travel on
    /// chosen paths, other datagrams on all. R-204.
    pub(crate) fn without_multicast(
        &self,
        is_message: bool,
    ) -> impl Iterator<Item = (NodeId, LinkSet)> {
        self.nodes.iter().filter_map(move |(&node, found)| {
            let used = if is_message { self.for_messages(Some(node)) } else { LinkSet::ALL };
            let lacking = found.paths.iter().filter(|(_, path)| path.lacks_multicast());
            let lacking = lacking.map(|(&link, _)| link).filter(|link| used.contains(*link));
            Some((node, lacking.map(LinkSet::only).reduce(LinkSet::or)?))
        })
    }

    /// A node has answered a probe on this link.
    pub(crate) fn on_reply(&mut self, now: Instant, node: NodeId, link: u8, reply: DataProbe) {
        let Some(found) = self.nodes.get_mut(&node) else { return };
        let Some(path) = found.paths.get_mut(&link) else { return };
        path.on_reply(now, reply.nonce, reply.padding > 0);
    }

    /// The largest datagram that passes between this node and another, if larger ones are lost on
    /// all links.
    pub(crate) fn size_limit(&self, node: NodeId) -> Option<SizeLimit> {
        let paths = self.nodes.get(&node)?.paths.values();
        let limits: Option<Vec<SizeLimit>> = paths.map(Path::size_limit).collect();
        limits?.into_iter().max_by_key(|limit| limit.bytes)
    }

    /// The state of the paths to a member, by link. It is unknown while they are not probed.
    pub(crate) fn status(&self, node: NodeId) -> Vec<PathStatus> {
        let found = self.nodes.get(&node).filter(|node| node.is_member && self.probes_members());
        let Some(PeerPaths { paths, chosen, .. }) = found else { return Vec::new() };
        let carries = |link: u8| chosen.is_none_or(|chosen| chosen == link);
        paths.iter().map(|(&link, path)| path.status(link, carries(link))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const TOKEN: Duration = Duration::from_secs(2);

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    /// Probes two members on two links, and answers on those that work.
    struct Network {
        paths: Paths,
        now: Instant,
        works: fn(u32, u8) -> bool,
        carries_multicast: fn(u32, u8) -> bool,
    }

    impl Network {
        fn new(passive: bool) -> Self {
            let mut paths = Paths::new(TOKEN);
            paths.set_links(Instant::ZERO, Links { numbers: vec![0, 1], passive });
            let mut network = Self {
                paths,
                now: Instant::ZERO,
                works: |_, _| true,
                carries_multicast: |_, _| true,
            };
            network.run(10);
            network
        }

        /// Lets time pass, in tenths of a second.
        fn run(&mut self, tenths: u32) {
            let end = self.now + Duration::from_millis(100) * tenths;
            while self.now < end {
                let members = [node(2), node(3)].into_iter();
                for PathProbe { node, link, probe } in self.paths.tick(self.now, members, &[]) {
                    if (self.works)(node.get(), link) {
                        let back = self.now + Duration::from_micros(300);
                        let replies = probe.replies();
                        replies.for_each(|reply| self.paths.on_reply(back, node, link, reply));
                    }
                }
                for (link, number) in self.paths.multicast_probes() {
                    for id in [2, 3] {
                        if (self.works)(id, link) && (self.carries_multicast)(id, link) {
                            let reply = DataProbe::new(number, 0);
                            self.paths.on_reply(self.now, node(id), link, reply);
                        }
                    }
                }
                self.now = self.paths.due();
            }
        }

        /// Whether the two paths to a member work.
        fn works(&self, id: u32) -> Vec<bool> {
            self.paths.status(node(id)).iter().map(|path| path.works).collect()
        }

        fn used(&self, id: u32) -> u8 {
            self.paths.for_messages(Some(node(id))).bits()
        }
    }

    ///
    #[test]
    fn messages_use_the_first_link_while_it_works() {
        let mut network = Network::new(true);
        assert_eq!((network.used(2), network.used(3)), (0b01, 0b01));
        network.works = |node, link| (node, link) != (2, 0);
        network.run(3);
        assert_eq!((network.works(2), network.works(3)), (vec![false, true], vec![true; 2]));
        assert_eq!((network.used(2), network.used(3)), (0b10, 0b01));
        assert_eq!(network.paths.for_messages(None).bits(), 0b11, "a multicast uses both");
        network.works = |_, _| true;
        network.run(10);
        assert_eq!(network.works(2), [true; 2]);
        assert_eq!(network.used(2), 0b10, "the first link may fail again");
        network.run(60);
        assert_eq!((network.used(2), network.paths.for_messages(None).bits()), (0b01, 0b01));
    }

    ///
    #[test]
    fn messages_use_all_links_if_none_works() {
        let mut network = Network::new(true);
        network.works = |node, _| node != 2;
        network.run(10);
        assert_eq!((network.used(2), network.used(3)), (0xff, 0b01));
        assert_eq!(network.used(4), 0xff, "it is no member");
    }

    ///
    #[test]
    fn messages_use_all_links_in_active_mode() {
        let network = Network::new(false);
        assert_eq!((network.used(2), network.paths.for_messages(None)), (0xff, LinkSet::ALL));
    }

    ///
    #[test]
    fn messages_leave_a_lossy_path() {
        let mut network = Network::new(true);
        let mut count = 0;
        for _ in 0..200 {
            // Every third answer on the first link is lost.
            count += 1;
            network.works = if count % 3 == 0 { |_, link| link != 0 } else { |_, _| true };
            network.run(1);
        }
        assert_eq!(network.used(2), 0b10);
        let status = network.paths.status(node(2));
        assert!((20..=45).contains(&status[0].loss_percent), "{status:?}");
        assert_eq!((status[1].loss_percent, status[1].carries_messages), (0, true));
    }

    ///
    #[test]
    fn members_without_multicast_are_known_for_each_link() {
        let mut network = Network::new(true);
        let lacking = |network: &Network, is_message| {
            network.paths.without_multicast(is_message).collect::<Vec<_>>()
        };
        assert_eq!(lacking(&network, false), []);
        network.carries_multicast = |node, link| (node, link) != (3, 1);
        network.run(20);
        assert_eq!(lacking(&network, false), [(node(3), LinkSet::only(1))]);
        assert_eq!(lacking(&network, true), [], "its messages travel on the other link");
        network.works = |_, link| link != 0;
        network.run(10);
        assert_eq!(lacking(&network, true), [(node(3), LinkSet::only(1))]);
        network.carries_multicast = |_, _| true;
        network.run(10);
        assert_eq!(lacking(&network, false), []);
    }

    /// The token bears 167 ms.
    #[test]
    fn a_long_path_works_and_has_its_latency() {
        for round_trip in [20, 62, 66, 100, 160, 400].map(Duration::from_millis) {
            let mut paths = Paths::new(TOKEN);
            paths.set_links(Instant::ZERO, Links { numbers: vec![0, 1], passive: true });
            let mut replies = VecDeque::<(Instant, u8, DataProbe)>::new();
            for now in (0..30_000).map(|ms| Instant::ZERO + Duration::from_millis(ms)) {
                while replies.front().is_some_and(|(at, ..)| *at <= now) {
                    let (_, link, reply) = replies.pop_front().unwrap();
                    paths.on_reply(now, node(2), link, reply);
                }
                for PathProbe { link, probe, .. } in paths.tick(now, [node(2)].into_iter(), &[]) {
                    replies.extend(probe.replies().map(|reply| (now + round_trip, link, reply)));
                }
                let is_borne = round_trip < TOKEN / 12;
                let is_down = paths.status(node(2)).iter().any(PathStatus::is_down);
                assert!(!(is_borne && is_down), "{round_trip:?} at {now:?}");
            }
            let path = paths.status(node(2))[0];
            let found = (path.works, path.loss_percent, path.is_narrow, path.latency);
            assert_eq!(found, (true, 0, false, Some(round_trip)));
        }
    }

    ///
    #[test]
    fn the_only_link_is_probed_on_request() {
        let mut network = Network::new(false);
        network.paths = Paths::new(TOKEN);
        network.paths.set_links(network.now, Links { numbers: vec![0], passive: true });
        assert_eq!(network.paths.due(), Instant::FAR);
        network.paths.measure(network.now);
        network.run(2);
        assert_eq!((network.works(2), network.works(3)), (vec![true], vec![true]));
        let end = network.now + MEASURED_FOR;
        while network.paths.due() < Instant::FAR {
            assert!(network.now <= end);
            network.run(1);
        }
        assert_eq!(network.works(2), [false; 0], "a failure would be shown for ever");
    }

    #[test]
    fn nothing_is_probed_before_the_links_are_known() {
        let mut paths = Paths::new(TOKEN);
        assert_eq!(
            (paths.due(), paths.tick(Instant::ZERO, [node(2)].into_iter(), &[])),
            (Instant::FAR, vec![])
        );
        assert_eq!(paths.for_messages(Some(node(2))), LinkSet::ALL);
    }
}
