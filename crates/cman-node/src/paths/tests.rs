//! Tests of the probing of paths, and of the choice of the link that carries messages.
//!
//! The node under test has two other members, nodes 2 and 3, and normally two links, 0 and 1. In
//! passive mode it should send messages on one link to each member, and in active mode on all.

use super::*;
use std::collections::VecDeque;

const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);

/// Nodes that cannot join are probed too, but these tests have none.
const NO_BLOCKED_NODES: &[NodeId] = &[];

const FIRST_LINK: LinkSet = LinkSet::only(0);
const SECOND_LINK: LinkSet = LinkSet::only(1);

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// A network that answers the probes of the node under test.
struct Network {
    paths: Paths,
    now: Instant,
    /// Whether the path to a node on a link works.
    works: fn(u32, u8) -> bool,
    /// Whether that path also carries multicasts.
    carries_multicast: fn(u32, u8) -> bool,
}

impl Network {
    const ROUND_TRIP: Duration = Duration::from_micros(300);

    fn passive() -> Self {
        Self::settled(Links { numbers: vec![0, 1], passive: true })
    }

    fn active() -> Self {
        Self::settled(Links { numbers: vec![0, 1], passive: false })
    }

    /// A network in which all paths have worked for a second.
    fn settled(links: Links) -> Self {
        let mut paths = Paths::new(TOKEN_TIMEOUT);
        paths.set_links(Instant::ZERO, links);
        let mut network =
            Self { paths, now: Instant::ZERO, works: |_, _| true, carries_multicast: |_, _| true };
        network.run(ms(1000));
        network
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.answer_unicast_probes();
            self.answer_multicast_probes();
            self.now = self.paths.due();
        }
    }

    fn answer_unicast_probes(&mut self) {
        let members = [node(2), node(3)].into_iter();
        for PathProbe { node, link, probe } in self.paths.tick(self.now, members, NO_BLOCKED_NODES)
        {
            if (self.works)(node.get(), link) {
                for reply in probe.replies() {
                    self.paths.on_reply(self.now + Self::ROUND_TRIP, node, link, reply);
                }
            }
        }
    }

    fn answer_multicast_probes(&mut self) {
        for (link, number) in self.paths.multicast_probes() {
            for id in [2, 3] {
                if (self.works)(id, link) && (self.carries_multicast)(id, link) {
                    let reply = DataProbe::new(number, NO_PADDING);
                    self.paths.on_reply(self.now, node(id), link, reply);
                }
            }
        }
    }

    /// For each link, whether the node under test believes that the path to this member works.
    fn working_paths(&self, id: u32) -> Vec<bool> {
        self.paths.status(node(id)).iter().map(|path| path.works).collect()
    }

    fn links_for_messages_to(&self, id: u32) -> LinkSet {
        self.paths.for_messages(Some(node(id)))
    }

    fn links_for_messages_to_all(&self) -> LinkSet {
        self.paths.for_messages(None)
    }

    fn missing_multicast_messages(&self) -> Vec<(NodeId, LinkSet)> {
        let is_message = true;
        self.paths.without_multicast(is_message).collect()
    }

    fn missing_other_multicasts(&self) -> Vec<(NodeId, LinkSet)> {
        let is_message = false;
        self.paths.without_multicast(is_message).collect()
    }
}

/// The link is chosen for each member separately.
#[test]
fn messages_use_the_first_link_while_it_works() {
    let mut network = Network::passive();
    assert_eq!(network.links_for_messages_to(2), FIRST_LINK);
    assert_eq!(network.links_for_messages_to(3), FIRST_LINK);

    // The first link fails, but only towards node 2.
    network.works = |node, link| (node, link) != (2, 0);
    network.run(ms(300));
    assert_eq!(network.working_paths(2), [false, true]);
    assert_eq!(network.working_paths(3), [true, true]);
    assert_eq!(network.links_for_messages_to(2), SECOND_LINK);
    assert_eq!(network.links_for_messages_to(3), FIRST_LINK);
    assert_eq!(network.links_for_messages_to_all(), FIRST_LINK.or(SECOND_LINK));

    // It recovers. Messages do not return at once, because it may fail again.
    network.works = |_, _| true;
    network.run(ms(1000));
    assert_eq!(network.working_paths(2), [true, true]);
    assert_eq!(network.links_for_messages_to(2), SECOND_LINK);

    // They return when the losses are old, and the link has been clean for 3 s.
    network.run(ms(6000));
    assert_eq!(network.links_for_messages_to(2), FIRST_LINK);
    assert_eq!(network.links_for_messages_to_all(), FIRST_LINK);
}

/// Without a good path, any link may be the one on which a message gets through.
#[test]
fn messages_use_all_links_if_none_works() {
    let mut network = Network::passive();
    network.works = |node, _| node != 2;
    network.run(ms(1000));

    assert_eq!(network.links_for_messages_to(2), LinkSet::ALL);
    assert_eq!(network.links_for_messages_to(3), FIRST_LINK);
    assert_eq!(network.links_for_messages_to(4), LinkSet::ALL, "node 4 is never probed");
}

/// Active mode does not choose, even if all paths are good.
#[test]
fn messages_use_all_links_in_active_mode() {
    let network = Network::active();
    assert_eq!(network.links_for_messages_to(2), LinkSet::ALL);
    assert_eq!(network.links_for_messages_to_all(), LinkSet::ALL);
}

/// A path that never fails completely can still be too bad for messages.
#[test]
fn messages_leave_a_lossy_path() {
    let mut network = Network::passive();
    for step in 1..=200 {
        // The first link is down for a third of the time.
        network.works = if step % 3 == 0 { |_, link| link != 0 } else { |_, _| true };
        network.run(ms(100));
    }

    assert_eq!(network.links_for_messages_to(2), SECOND_LINK);
    let status = network.paths.status(node(2));
    assert!((20..=45).contains(&status[0].loss_percent), "{status:?}");
    assert_eq!(status[1].loss_percent, 0);
    assert!(status[1].carries_messages);
}

/// A member that gets no multicasts on a link needs unicast copies of them there.
#[test]
fn members_without_multicast_are_known_for_each_link() {
    let mut network = Network::passive();
    assert_eq!(network.missing_other_multicasts(), []);

    // Node 3 stops receiving multicasts on the second link. Messages do not use that link.
    network.carries_multicast = |node, link| (node, link) != (3, 1);
    network.run(ms(2000));
    assert_eq!(network.missing_other_multicasts(), [(node(3), SECOND_LINK)]);
    assert_eq!(network.missing_multicast_messages(), []);

    // The first link fails, so messages move to the second one.
    network.works = |_, link| link != 0;
    network.run(ms(1000));
    assert_eq!(network.missing_multicast_messages(), [(node(3), SECOND_LINK)]);

    network.carries_multicast = |_, _| true;
    network.run(ms(1000));
    assert_eq!(network.missing_other_multicasts(), []);
}

/// A round is due every 62.5 ms. A reply that takes longer must not count as lost.
#[test]
fn a_long_path_works_and_has_its_latency() {
    // The longest round trip that the timeouts allow for, about 167 ms. A longer path may seem to
    // be down until its first reply has arrived.
    let supported_round_trip = TOKEN_TIMEOUT / 12;

    for round_trip in [20, 62, 66, 100, 160, 400].map(ms) {
        let mut paths = Paths::new(TOKEN_TIMEOUT);
        paths.set_links(Instant::ZERO, Links { numbers: vec![0, 1], passive: true });
        // The time of arrival, the link and the reply.
        let mut in_flight = VecDeque::<(Instant, u8, DataProbe)>::new();

        for now in (0..30_000).map(|elapsed| Instant::ZERO + ms(elapsed)) {
            while in_flight.front().is_some_and(|(arrival, ..)| *arrival <= now) {
                let (_, link, reply) = in_flight.pop_front().unwrap();
                paths.on_reply(now, node(2), link, reply);
            }
            for PathProbe { link, probe, .. } in
                paths.tick(now, [node(2)].into_iter(), NO_BLOCKED_NODES)
            {
                in_flight.extend(probe.replies().map(|reply| (now + round_trip, link, reply)));
            }

            if round_trip < supported_round_trip {
                let is_down = paths.status(node(2)).iter().any(PathStatus::is_down);
                assert!(!is_down, "{round_trip:?} at {now:?}");
            }
        }

        let path = paths.status(node(2))[0];
        assert!(path.works && !path.is_narrow, "{path:?}");
        assert_eq!(path.loss_percent, 0);
        assert_eq!(path.latency, Some(round_trip));
    }
}

/// With one link, probes only serve the tools that show the paths.
#[test]
fn the_only_link_is_probed_on_request() {
    let mut network = Network::active();
    network.paths = Paths::new(TOKEN_TIMEOUT);
    network.paths.set_links(network.now, Links { numbers: vec![0], passive: true });
    assert_eq!(network.paths.due(), Instant::FAR);

    network.paths.measure(network.now);
    network.run(ms(200));
    assert_eq!(network.working_paths(2), [true]);
    assert_eq!(network.working_paths(3), [true]);

    // The probing stops by itself, and its results are then no longer shown.
    let end = network.now + MEASURED_FOR;
    while network.paths.due() < Instant::FAR {
        assert!(network.now <= end);
        network.run(ms(100));
    }
    assert!(network.working_paths(2).is_empty());
}

#[test]
fn nothing_is_probed_before_the_links_are_known() {
    let mut paths = Paths::new(TOKEN_TIMEOUT);
    assert_eq!(paths.due(), Instant::FAR);
    assert_eq!(paths.tick(Instant::ZERO, [node(2)].into_iter(), NO_BLOCKED_NODES), []);
    assert_eq!(paths.for_messages(Some(node(2))), LinkSet::ALL);
}
