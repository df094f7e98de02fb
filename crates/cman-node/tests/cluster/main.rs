//! Tests of a few complete nodes on a simulated network that loses no datagrams.
//!
//! A *view* is the list of members on which the nodes have agreed. Each view has a *coordinator*,
//! which in a fresh cluster is node 1. Removing a node from [`Cluster::nodes`] simulates a crash.

#![expect(clippy::unwrap_used, reason = "helpers of tests may panic")]

mod configuration;
mod damaged_member;

use cman_crypto::Plain;
use cman_node::{
    Command, CommandError, Destination, DeviceError, Event, Node, Setup, VoteChangeError,
};
use cman_types::{Incarnation, Instant, NodeId, Salt, ViewId, VoteChange};
use core::{net::SocketAddr, time::Duration};
use std::collections::BTreeMap;

/// The token timeout: how long a member may be silent before it counts as dead.
const TOKEN: Duration = Duration::from_secs(2);
const LATENCY: Duration = Duration::from_micros(200);
/// An arbitrary number, by which the result of a change of votes is matched with its request.
const TICKET: u64 = 7;
/// No test uses a node id above this one.
const NODE_ID_MAX: u32 = 9;

fn node_id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn address(id: u32) -> SocketAddr {
    format!("10.0.0.{id}:5405").parse().unwrap()
}

struct Datagram {
    arrives_at: Instant,
    to: u32,
    from: SocketAddr,
    multicast: bool,
    bytes: Vec<u8>,
}

/// The nodes and the network between them. It also stands in for the daemon around each node.
struct Cluster {
    now: Instant,
    /// The running nodes, by id.
    nodes: BTreeMap<u32, Node>,
    in_flight: Vec<Datagram>,
    /// All events so far, each with its time and the id of its node.
    events: Vec<(Instant, u32, Event)>,
    /// How many nodes have been started, which gives each start its own salt and seed.
    starts: u8,
    /// The number of nodes in the configuration file with which a node starts.
    size: u32,
    /// The version of that file.
    version: u64,
    /// The id of the encryption key that newly stored configurations use.
    key: Option<u8>,
    /// The node whose disk is full.
    disk_full: Option<u32>,
    /// The node that never finishes storing a configuration.
    disk_hangs: Option<u32>,
    /// Whether all nodes refuse received configurations, as the daemon does with a damaged one.
    configs_damaged: bool,
    /// For each node, the last view in which the members have finished exchanging their state.
    synced: BTreeMap<u32, ViewId>,
    /// The nodes that have left, and whether each has warned that its votes may still be expected
    /// although it wanted to give them up.
    left: BTreeMap<u32, bool>,
}

impl Cluster {
    /// Starts the nodes 1 to `size`.
    fn new(size: u32) -> Self {
        let mut cluster = Self {
            now: Instant::from_nanos(1_000_000_000),
            nodes: BTreeMap::new(),
            in_flight: Vec::new(),
            events: Vec::new(),
            starts: 0,
            size,
            version: 1,
            key: None,
            disk_full: None,
            disk_hangs: None,
            configs_damaged: false,
            synced: BTreeMap::new(),
            left: BTreeMap::new(),
        };
        for id in 1..=size {
            cluster.start(id);
        }
        cluster
    }

    fn start(&mut self, id: u32) {
        self.starts += 1;
        let config_content = configuration::file(self.version, TOKEN, 1..=self.size);
        let config = *configuration::parse(&config_content);
        let setup = Setup {
            // Use a wall clock in milliseconds, so that each start gets a higher number.
            incarnation: Incarnation(1_700_000_000_000 + self.now.as_nanos() / 1_000_000),
            salt: Salt([self.starts; 16]),
            seed: u64::from(self.starts),
            cluster_name: "test".to_owned(),
            config_content,
            wall_seconds: 1_700_000_000,
            ..Setup::plain(node_id(id), config)
        };
        let node = Node::new(self.now, setup, Box::new(Plain::new("test")));
        self.nodes.insert(id, node);
        self.drain(id);
    }

    /// Takes all outputs of a node, and reacts to them as the daemon would.
    fn drain(&mut self, id: u32) {
        self.send_datagrams(id);

        let Some(node) = self.nodes.get_mut(&id) else { return };
        let mut stores = Vec::new();
        let mut received_configs = Vec::new();
        loop {
            if let Some(view) = node.poll_synced() {
                self.synced.insert(id, view);
            }
            let Some(event) = node.poll_event() else { break };
            match &event {
                Event::Store(store) => stores.push(store.clone()),
                Event::ConfigReceived { file, .. } => received_configs.push(file.clone()),
                Event::Left => {
                    self.left.insert(id, node.votes_kept().is_some());
                }
                _ => {}
            }
            self.events.push((self.now, id, event));
        }

        if self.left.contains_key(&id) {
            self.nodes.remove(&id);
        }
        for store in stores {
            let Some(node) = self.nodes.get_mut(&id) else { return };
            if self.disk_full != Some(id) {
                node.handle_stored(self.now, store.vote_state.version);
            }
        }
        for file in received_configs {
            self.store_configuration(id, &file);
        }
    }

    fn send_datagrams(&mut self, id: u32) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        while let Some(transmit) = node.poll_transmit() {
            for other in (1..=NODE_ID_MAX).filter(|&other| other != id) {
                let is_receiver = match transmit.to {
                    Destination::Multicast => true,
                    Destination::Unicast(to) | Destination::DataPort(to) => to == address(other),
                };
                if is_receiver {
                    self.in_flight.push(Datagram {
                        arrives_at: self.now + LATENCY,
                        to: other,
                        from: transmit.lane.address_of(address(id)),
                        multicast: transmit.to == Destination::Multicast,
                        bytes: transmit.bytes.clone(),
                    });
                }
            }
        }
    }

    /// Lets `span` pass. A datagram is delivered before a timer that is due at the same time.
    fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            let timers =
                self.nodes.iter().filter_map(|(&id, node)| Some((node.poll_timeout()?, id)));
            let timer = timers.min().filter(|&(at, _)| at <= end);
            let arrivals = self.in_flight.iter().enumerate();
            let arrivals = arrivals.map(|(index, datagram)| (datagram.arrives_at, index));
            let arrival = arrivals.min().filter(|&(at, _)| at <= end);

            if let Some((at, index)) = arrival
                && timer.is_none_or(|(timer_at, _)| at <= timer_at)
            {
                self.now = self.now.max(at);
                let datagram = self.in_flight.swap_remove(index);
                self.deliver(datagram);
            } else if let Some((at, id)) = timer {
                self.now = self.now.max(at);
                self.nodes.get_mut(&id).unwrap().handle_timeout(self.now);
                self.drain(id);
            } else {
                break;
            }
        }
        self.now = end;
    }

    fn deliver(&mut self, datagram: Datagram) {
        let Datagram { to, from, multicast, mut bytes, .. } = datagram;
        let Some(node) = self.nodes.get_mut(&to) else { return };
        let link = 0;
        node.handle_datagram(self.now, link, from, multicast, &mut bytes);
        node.handle_drained(self.now);
        self.drain(to);
    }

    fn send_command(&mut self, id: u32, command: Command) -> Result<(), CommandError> {
        let answer = self.nodes.get_mut(&id).unwrap().handle_command(self.now, command);
        self.drain(id);
        answer
    }

    /// Clears the events, and has node `id` request a change of votes. Returns the result, unless
    /// that takes longer than 100 ms.
    fn change_votes(&mut self, id: u32, change: VoteChange) -> Option<Result<(), VoteChangeError>> {
        self.events.clear();
        self.send_command(id, Command::ChangeVotes { ticket: TICKET, change }).unwrap();
        self.run(Duration::from_millis(100));
        self.events.iter().find_map(|(_, node, event)| match event {
            Event::VoteChangeDone { ticket: TICKET, result } if *node == id => Some(*result),
            _ => None,
        })
    }

    /// Returns the votes that are present, expected, and needed for quorum, as node `id` sees them.
    fn vote_counts(&self, id: u32) -> (u32, u32, u32) {
        let status = self.nodes[&id].status(self.now);
        (status.votes, status.expected_votes, status.needed)
    }

    /// Asserts that these nodes have quorum, in a view that consists of exactly them.
    fn assert_quorate_view(&self, members: &[u32]) {
        for id in members {
            let status = self.nodes[id].status(self.now);
            let view: Vec<u32> =
                status.view.iter().flat_map(|view| view.nodes()).map(NodeId::get).collect();
            assert_eq!(view, members, "node {id}: {:#?}", self.events);
            assert!(status.quorate, "node {id} is not quorate: {:#?}", self.events);
        }
    }

    /// Whether the node has reported a fatal error.
    fn has_stopped(&self, id: u32) -> bool {
        let fatal = |event: &Event| matches!(event, Event::Fatal { .. });
        self.events.iter().any(|(_, node, event)| *node == id && fatal(event))
    }

    /// Counts the reports of a change of quorum, from all nodes.
    fn quorum_events(&self) -> usize {
        self.events.iter().filter(|(_, _, event)| matches!(event, Event::Quorum { .. })).count()
    }

    /// Returns the times at which node `id` has installed a view, from `at` on. It searches
    /// `events`, and so misses any view from before those were last cleared.
    fn views_since(&self, at: Instant, id: u32) -> Vec<Instant> {
        self.events
            .iter()
            .filter(|(when, node, event)| {
                *when >= at && *node == id && matches!(event, Event::View(_))
            })
            .map(|(when, _, _)| *when)
            .collect()
    }
}

/// A view is *synced* once its members have exchanged their replicated state (G-22).
#[test]
fn each_view_is_synced_soon_after_its_install() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(2));
    let first = cluster.nodes[&1].status(cluster.now).view.unwrap().id;
    assert_eq!(cluster.synced, BTreeMap::from([(1, first), (2, first), (3, first)]));

    cluster.nodes.remove(&3);
    cluster.run(Duration::from_secs(5));
    let second = cluster.nodes[&1].status(cluster.now).view.unwrap().id;
    // The crashed node keeps its last entry.
    assert_eq!(cluster.synced, BTreeMap::from([(1, second), (2, second), (3, first)]));
}

/// Nodes that start together need a single view, and nothing changes afterwards.
#[test]
fn three_nodes_form_one_view() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(2));
    cluster.assert_quorate_view(&[1, 2, 3]);
    assert_eq!(cluster.views_since(Instant::ZERO, 1).len(), 1, "{:#?}", cluster.events);

    let events = cluster.quorum_events();
    cluster.run(Duration::from_secs(60));
    cluster.assert_quorate_view(&[1, 2, 3]);
    assert_eq!(cluster.quorum_events(), events);
    assert_eq!(cluster.views_since(Instant::ZERO, 1).len(), 1);
}

/// The survivors keep quorum throughout, even if it is the coordinator that dies.
#[test]
fn the_death_of_any_node_costs_one_view_and_no_quorum() {
    for dead in 1..=5 {
        let mut cluster = Cluster::new(5);
        cluster.run(Duration::from_secs(10));
        let events = cluster.quorum_events();

        let died_at = cluster.now;
        cluster.nodes.remove(&dead);
        cluster.run(Duration::from_secs(10));

        let survivors: Vec<u32> = (1..=5).filter(|&id| id != dead).collect();
        cluster.assert_quorate_view(&survivors);
        assert_eq!(cluster.quorum_events(), events, "{:#?}", cluster.events);
        for &id in &survivors {
            let views = cluster.views_since(died_at, id);
            assert_eq!(views.len(), 1, "{:#?}", cluster.events);
            assert!(views[0].since(died_at) <= TOKEN + Duration::from_millis(300));
        }
    }
}

/// Node 2 is the first to stand in for the coordinator. If both die, the next in line does.
#[test]
fn coordinator_and_deputy_die_together() {
    let mut cluster = Cluster::new(5);
    cluster.run(Duration::from_secs(10));
    let events = cluster.quorum_events();

    let died_at = cluster.now;
    cluster.nodes.remove(&1);
    cluster.nodes.remove(&2);
    cluster.run(Duration::from_secs(10));

    cluster.assert_quorate_view(&[3, 4, 5]);
    assert_eq!(cluster.quorum_events(), events, "{:#?}", cluster.events);
    for id in 3..=5 {
        let views = cluster.views_since(died_at, id);
        assert_eq!(views.len(), 1, "{:#?}", cluster.events);
        assert!(views[0].since(died_at) <= TOKEN + Duration::from_millis(500));
    }
}

/// The others need not wait for the token timeout to replace the crashed daemon.
#[test]
fn a_restarted_node_is_back_within_a_second() {
    for dead in [1, 3] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(10));
        cluster.nodes.remove(&dead);
        cluster.run(Duration::from_millis(100));

        let restarted_at = cluster.now;
        cluster.start(dead);
        cluster.run(Duration::from_secs(1));
        let views = cluster.views_since(restarted_at, dead);
        assert_eq!(views.len(), 1, "{dead}: {:#?}", cluster.events);
        cluster.run(Duration::from_secs(3));
        cluster.assert_quorate_view(&[1, 2, 3]);
    }
}

/// A node that leaves with `remove` also gives up its vote.
#[test]
fn leaving_is_quick_and_removing_lowers_expected_votes() {
    // The coordinator or an ordinary member leaves, each with and without `remove`.
    for (leaver, remove) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(10));

        let left_at = cluster.now;
        cluster.send_command(leaver, Command::Leave { remove }).unwrap();
        cluster.run(Duration::from_millis(200));

        let survivors: Vec<u32> = (1..=3).filter(|&id| id != leaver).collect();
        cluster.assert_quorate_view(&survivors);
        assert_eq!(cluster.views_since(left_at, survivors[0]).len(), 1);
        let expected = cluster.nodes[&survivors[0]].status(cluster.now).expected_votes;
        assert_eq!(expected, if remove { 2 } else { 3 });
        let why = cluster.nodes[&survivors[0]].status(cluster.now).why_quorate;
        assert_eq!(why, format!("2 of {expected} votes present, 2 needed"));
        assert!(cluster.events.iter().any(|(_, id, event)| *id == leaver && *event == Event::Left));
    }
}

/// A node that is no longer a member cannot give up its vote when it leaves.
#[test]
fn a_node_that_lost_its_view_reports_that_it_keeps_its_votes() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    // Node 3 is paused until the others have dropped it, and then runs until it notices.
    let stalled = cluster.nodes.remove(&3).unwrap();
    cluster.run(TOKEN * 3);
    cluster.nodes.insert(3, stalled);
    let until = cluster.now + TOKEN;
    while cluster.nodes[&3].is_working() && cluster.now < until {
        cluster.run(LATENCY);
    }

    cluster.send_command(3, Command::Leave { remove: true }).unwrap();
    let has_warned = true;
    assert_eq!(cluster.left, BTreeMap::from([(3, has_warned)]));
    cluster.run(TOKEN * 3);
    assert_eq!(cluster.nodes[&1].status(cluster.now).expected_votes, 3);
}

/// Node 3 leaves and gives up its vote, once with a working disk and once with a full one. With a
/// full disk it cannot store the new vote count, and so must not confirm the view change. The
/// others have stored that count already, and complete the change without node 3.
#[test]
fn a_node_with_a_full_disk_gives_up_its_votes_to_the_others() {
    for disk_full in [None, Some(3)] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(10));

        cluster.disk_full = disk_full;
        cluster.send_command(3, Command::Leave { remove: true }).unwrap();
        cluster.run(TOKEN * 3);

        cluster.assert_quorate_view(&[1, 2]);
        let reason = cluster.events.iter().rev().find_map(|(_, id, event)| match event {
            Event::View(view) if *id == 1 => view.reasons.first().map(|change| change.reason),
            _ => None,
        });

        // In neither case do the others take node 3 for dead, and in both they now expect 2 votes.
        // But the reason is `Removed` only if node 3 has taken part in the change to its end.
        let expected = if disk_full.is_some() { "Some(Left)" } else { "Some(Removed)" };
        assert_eq!(format!("{reason:?}"), expected);
        assert_eq!(cluster.nodes[&1].status(cluster.now).expected_votes, 2, "they have stored it");

        // With a full disk, node 3 never learns of that result. So it warns, to be on the safe
        // side, that its vote may still be expected.
        assert_eq!(cluster.left, BTreeMap::from([(3, disk_full.is_some())]));
    }
}

/// Node 3 kills the coordinator, or an ordinary member.
#[test]
fn killed_node_is_informed_and_evicted() {
    for victim in [1, 2] {
        let mut cluster = Cluster::new(3);
        cluster.run(Duration::from_secs(10));

        let kill = Command::Kill { node: node_id(victim), because: "disk full".into() };
        cluster.send_command(3, kill).unwrap();
        cluster.run(Duration::from_millis(600));

        let survivors: Vec<u32> = (1..=3).filter(|&id| id != victim).collect();
        cluster.assert_quorate_view(&survivors);
        let is_fatal = |event: &Event| matches!(event, Event::Fatal { .. });
        let fatal_events =
            cluster.events.iter().filter(|(_, id, event)| *id == victim && is_fatal(event));
        assert_eq!(fatal_events.count(), 1, "{:#?}", cluster.events);

        let why = format!("a program on node 3 kills node {victim}: disk full");
        let is_why = |event: &Event| matches!(event, Event::Notice { text, .. } if *text == why);
        for node in 1..=3 {
            let logged =
                cluster.events.iter().filter(|(_, id, event)| *id == node && is_why(event));
            assert_eq!(logged.count(), 1, "node {node} logs the reason");
        }
    }
}

/// A kill is not lost if it coincides with another change of the view.
#[test]
fn node_is_evicted_during_a_view_change_or_its_leave() {
    let kill = |id| Command::Kill { node: node_id(id), because: String::new() };
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    // Node 2 is killed during the view change that a change of votes has started.
    let change = VoteChange::Votes { node: node_id(1), votes: 2 };
    cluster.send_command(1, Command::ChangeVotes { ticket: TICKET, change }).unwrap();
    assert!(!cluster.nodes[&1].status(cluster.now).working, "a ballot is under way");
    cluster.send_command(1, kill(2)).unwrap();
    cluster.run(Duration::from_millis(600));
    cluster.assert_quorate_view(&[1, 3]);

    // A node that is leaving can kill no other node, but can still be killed itself.
    cluster.send_command(3, Command::Leave { remove: false }).unwrap();
    assert!(cluster.send_command(3, kill(1)).is_err(), "it has left");
    cluster.send_command(3, kill(3)).unwrap();
    cluster.run(Duration::from_millis(600));
    let is_end = |event: &Event| matches!(event, Event::Fatal { .. } | Event::Left);
    let ends: Vec<_> =
        cluster.events.iter().filter(|(_, id, event)| *id == 3 && is_end(event)).collect();
    assert!(matches!(&ends[..], [(_, _, Event::Fatal { .. })]), "killed, not left: {ends:?}");
}

/// Node 2 gets three votes and then one again, at the request of a member and then of the
/// coordinator.
#[test]
fn votes_change_in_one_view_without_loss_of_quorum() {
    let mut cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(10));

    for requester in [3, 1] {
        for votes in [3, 1] {
            let change = VoteChange::Votes { node: node_id(2), votes };
            assert_eq!(
                cluster.change_votes(requester, change),
                Some(Ok(())),
                "{:#?}",
                cluster.events
            );
            cluster.assert_quorate_view(&[1, 2, 3]);
            for id in 1..=3 {
                // Nodes 1 and 3 keep one vote each.
                let sum = votes + 2;
                assert_eq!(cluster.vote_counts(id), (sum, sum, sum / 2 + 1));

                // `change_votes` has cleared the earlier events, so this is the view of the change.
                assert_eq!(cluster.views_since(Instant::ZERO, id).len(), 1);
            }

            // Each of the three nodes reports the new count once, and nothing else about quorum.
            let reported = |event: &Event| {
                matches!(event, Event::Quorum { quorate: true, text, .. }
                    if text.starts_with("votes recounted") && text.ends_with("quorum stays"))
            };
            assert_eq!(cluster.events.iter().filter(|(_, _, event)| reported(event)).count(), 3);
            assert_eq!(cluster.quorum_events(), 3, "{:#?}", cluster.events);
        }
    }

    // A request that changes nothing succeeds without a new view.
    let same = VoteChange::Expected { votes: 3 };
    assert_eq!(cluster.change_votes(2, same), Some(Ok(())), "it is so already");
    assert!(cluster.views_since(Instant::ZERO, 1).is_empty());
}

/// Each kind of invalid change of votes gets its own error.
#[test]
fn invalid_changes_of_votes_are_refused_at_once() {
    let mut cluster = Cluster::new(3);
    let early = VoteChange::Expected { votes: 3 };
    assert_eq!(cluster.change_votes(1, early), Some(Err(VoteChangeError::NoView)));

    cluster.run(Duration::from_secs(10));
    // With 10 expected votes, a quorum would need 6.
    let high = VoteChangeError::TooHigh { needed: 6, present: 3 };
    for (change, error) in [
        (VoteChange::Expected { votes: 0 }, VoteChangeError::Range(0)),
        (VoteChange::Expected { votes: 10 }, high),
        (
            VoteChange::Votes { node: node_id(9), votes: 1 },
            VoteChangeError::NotConfigured(node_id(9)),
        ),
    ] {
        assert_eq!(cluster.change_votes(2, change), Some(Err(error)));
    }

    cluster.nodes.remove(&3);
    cluster.run(Duration::from_secs(4));
    let away = VoteChange::Votes { node: node_id(3), votes: 2 };
    assert_eq!(cluster.change_votes(1, away), Some(Err(VoteChangeError::NotMember(node_id(3)))));

    cluster.nodes.remove(&2);
    cluster.run(Duration::from_secs(6));
    let own = VoteChange::Votes { node: node_id(1), votes: 5 };
    assert_eq!(cluster.change_votes(1, own), Some(Err(VoteChangeError::NotQuorate)));

    // Without quorum, an operator may still declare the others dead by lowering the expected votes.
    assert_eq!(cluster.change_votes(1, VoteChange::Expected { votes: 1 }), Some(Ok(())));
    cluster.run(Duration::from_secs(2));
    cluster.assert_quorate_view(&[1]);
}

/// A quorum device is a voter that is not a node. Its votes count only on a node that keeps polling
/// it, but all members add them to the expected votes.
#[test]
fn the_votes_of_a_device_are_expected_by_all() {
    let mut cluster = Cluster::new(3);
    let register = |votes| Command::DeviceRegister { name: b"disk".to_vec(), votes };
    let poll = || Command::DevicePoll { available: true, ring: None };
    cluster.run(Duration::from_secs(10));

    // A node has at most one device, whose votes do not count before the first poll.
    cluster.send_command(1, register(2)).unwrap();
    let other = Command::DeviceRegister { name: b"other".to_vec(), votes: 1 };
    assert_eq!(cluster.send_command(1, other), Err(DeviceError::Exists.into()));
    assert_eq!(cluster.vote_counts(1), (3, 3, 2));

    // Node 1 has 5 votes, including the device's 2. Node 2 expects those too, but has only 3.
    cluster.send_command(1, poll()).unwrap();
    cluster.run(Duration::from_secs(4));
    assert_eq!((cluster.vote_counts(1), cluster.vote_counts(2)), ((5, 5, 3), (3, 5, 3)));

    // Registering again with more votes has no effect until the members expect them.
    cluster.send_command(1, register(3)).unwrap();
    assert_eq!(cluster.vote_counts(1), (5, 5, 3));
    cluster.send_command(1, register(2)).unwrap();

    // A device that is voting cannot be unregistered.
    assert_eq!(cluster.send_command(1, Command::DeviceUnregister), Err(DeviceError::Alive.into()));

    // Node 1 and the device have 3 of 5 votes, until the poll expires.
    cluster.nodes.remove(&2);
    cluster.nodes.remove(&3);
    cluster.run(Duration::from_secs(5));
    cluster.assert_quorate_view(&[1]);
    let why = cluster.nodes[&1].status(cluster.now).why_quorate;
    assert!(why.contains(", quorum device), "), "{why}");
    cluster.run(Duration::from_secs(20));
    assert!(!cluster.nodes[&1].status(cluster.now).quorate, "it was not polled");
    cluster.send_command(1, Command::DeviceUnregister).unwrap();
    assert_eq!(
        cluster.send_command(1, Command::DeviceUnregister),
        Err(DeviceError::Missing.into())
    );
}
