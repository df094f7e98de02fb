//! A few whole nodes on a perfect network: what must work before anything is broken on purpose.

#![expect(clippy::unwrap_used, reason = "helpers of tests may panic")]

mod configuration;
mod damaged_member;
mod feature_level;

use cman_crypto::Plain;
use cman_node::{
    Command, CommandError, Destination, DeviceError, Event, Lane, Node, Setup, VoteChangeError,
};
use cman_types::{Incarnation, Instant, NodeId, Salt, ViewId, VoteChange};
use core::{net::SocketAddr, time::Duration};
use std::collections::BTreeMap;

const TOKEN: Duration = Duration::from_secs(2);
const HOP: Duration = Duration::from_micros(200);

fn node_id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn address(id: u32) -> SocketAddr {
    format!("10.0.0.{id}:5405").parse().unwrap()
}

/// A datagram in transit: the time of its arrival, destination, source, whether by multicast, and
/// its bytes.
type Flight = (Instant, u32, (SocketAddr, Lane), bool, Vec<u8>);

/// Nodes and the datagrams between them.
struct Bus {
    now: Instant,
    nodes: BTreeMap<u32, Node>,
    flying: Vec<Flight>,
    events: Vec<(Instant, u32, Event)>,
    starts: u8,
    size: u32,
    /// Of the configuration that nodes start with.
    version: u64,
    /// The id of the key of proposed configurations.
    key: Option<u8>,
    /// The node whose disk is full.
    disk_full: Option<u32>,
    /// The disk of this node does not answer.
    disk_hangs: Option<u32>,
    /// Configurations are sealed, so a damaged one does not open.
    configs_damaged: bool,
    /// This node has a release that supports only the first feature level.
    old_release: Option<u32>,
    /// The last view of each node whose state transfer has ended.
    synced: BTreeMap<u32, ViewId>,
    /// The nodes that have left, and whether their votes are still expected.
    left: BTreeMap<u32, bool>,
}

impl Bus {
    fn new(size: u32) -> Self {
        let mut bus = Self {
            now: Instant::from_nanos(1_000_000_000),
            nodes: BTreeMap::new(),
            flying: Vec::new(),
            events: Vec::new(),
            starts: 0,
            size,
            version: 1,
            key: None,
            disk_full: None,
            disk_hangs: None,
            configs_damaged: false,
            old_release: None,
            synced: BTreeMap::new(),
            left: BTreeMap::new(),
        };
        for id in 1..=size {
            bus.start(id);
        }
        bus
    }

    fn start(&mut self, id: u32) {
        self.starts += 1;
        let config_content = configuration::file(self.version, TOKEN, 1..=self.size);
        let config = *configuration::parse(&config_content);
        let setup = Setup {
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

    fn drain(&mut self, id: u32) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        while let Some(transmit) = node.poll_transmit() {
            let at = self.now + HOP;
            for other in (1..=9).filter(|&other| other != id) {
                let meant = match transmit.to {
                    Destination::Multicast => true,
                    Destination::Unicast(to) | Destination::DataPort(to) => to == address(other),
                };
                if meant {
                    let multicast = transmit.to == Destination::Multicast;
                    let bytes = transmit.bytes.clone();
                    let from = (transmit.lane.address_of(address(id)), transmit.lane);
                    self.flying.push((at, other, from, multicast, bytes));
                }
            }
        }
        let (mut stores, mut proposed) = (Vec::new(), Vec::new());
        loop {
            if let Some(view) = node.poll_synced() {
                self.synced.insert(id, view);
            }
            let Some(event) = node.poll_event() else { break };
            if let Event::Store(store) = &event {
                stores.push(store.clone());
            }
            if let Event::ConfigReceived { file, .. } = &event {
                proposed.push(file.clone());
            }
            if event == Event::Left {
                self.left.insert(id, node.votes_kept().is_some());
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
        for file in proposed {
            self.store_configuration(id, &file);
        }
    }

    fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            let timer =
                self.nodes.iter().filter_map(|(&id, n)| Some((n.poll_timeout()?, id))).min();
            let flight = self.flying.iter().enumerate().map(|(at, f)| (f.0, at)).min();
            let next = [timer.map(|t| t.0), flight.map(|f| f.0)].into_iter().flatten().min();
            let Some(next) = next.filter(|&next| next <= end) else { break };
            self.now = self.now.max(next);
            match (timer, flight) {
                (_, Some((at, index))) if at == next => {
                    let (_, to, (from, _), multicast, mut bytes) = self.flying.swap_remove(index);
                    if let Some(node) = self.nodes.get_mut(&to) {
                        node.handle_datagram(self.now, 0, from, multicast, &mut bytes);
                        node.handle_drained(self.now);
                        self.drain(to);
                    }
                }
                (Some((_, id)), _) => {
                    if let Some(node) = self.nodes.get_mut(&id) {
                        node.handle_timeout(self.now);
                        self.drain(id);
                    }
                }
                _ => break,
            }
        }
        self.now = end;
    }

    fn assert_whole(&self, members: &[u32]) {
        for id in members {
            let status = self.nodes[id].status(self.now);
            let view: Vec<u32> =
                status.view.iter().flat_map(|v| v.nodes()).map(NodeId::get).collect();
            assert_eq!(view, members, "node {id}: {:#?}", self.events);
            assert!(status.quorate, "node {id} is not quorate: {:#?}", self.events);
        }
    }

    /// Whether the node had to stop.
    fn has_stopped(&self, id: u32) -> bool {
        let fatal = |event: &Event| matches!(event, Event::Fatal { .. });
        self.events.iter().any(|(_, which, event)| *which == id && fatal(event))
    }

    fn quorum_events(&self) -> usize {
        self.events.iter().filter(|(_, _, e)| matches!(e, Event::Quorum { .. })).count()
    }

    fn views_since(&self, at: Instant, id: u32) -> Vec<Instant> {
        self.events
            .iter()
            .filter(|(when, which, event)| {
                *when >= at && *which == id && matches!(event, Event::View(_))
            })
            .map(|(when, _, _)| *when)
            .collect()
    }
}

/// G-22
#[test]
fn each_view_is_synced_soon_after_its_install() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(2));
    let first = bus.nodes[&1].status(bus.now).view.unwrap().id;
    assert_eq!(bus.synced, BTreeMap::from([(1, first), (2, first), (3, first)]));
    bus.nodes.remove(&3);
    bus.run(Duration::from_secs(5));
    let second = bus.nodes[&1].status(bus.now).view.unwrap().id;
    assert_eq!(bus.synced, BTreeMap::from([(1, second), (2, second), (3, first)]));
}

///
#[test]
fn three_nodes_form_one_view() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(2));
    bus.assert_whole(&[1, 2, 3]);
    assert_eq!(bus.views_since(Instant::ZERO, 1).len(), 1, "{:#?}", bus.events);
    let events = bus.quorum_events();
    bus.run(Duration::from_secs(60));
    bus.assert_whole(&[1, 2, 3]);
    assert_eq!(bus.quorum_events(), events);
    assert_eq!(bus.views_since(Instant::ZERO, 1).len(), 1);
}

///
#[test]
fn the_death_of_any_node_costs_one_view_and_no_quorum() {
    for dead in 1..=5 {
        let mut bus = Bus::new(5);
        bus.run(Duration::from_secs(10));
        let events = bus.quorum_events();
        let died = bus.now;
        bus.nodes.remove(&dead);
        bus.run(Duration::from_secs(10));
        let rest: Vec<u32> = (1..=5).filter(|&id| id != dead).collect();
        bus.assert_whole(&rest);
        assert_eq!(bus.quorum_events(), events, "{:#?}", bus.events);
        for &id in &rest {
            let views = bus.views_since(died, id);
            assert_eq!(views.len(), 1, "{:#?}", bus.events);
            assert!(views[0].since(died) <= TOKEN + Duration::from_millis(300));
        }
    }
}

///
#[test]
fn coordinator_and_deputy_die_together() {
    let mut bus = Bus::new(5);
    bus.run(Duration::from_secs(10));
    let (events, died) = (bus.quorum_events(), bus.now);
    bus.nodes.remove(&1);
    bus.nodes.remove(&2);
    bus.run(Duration::from_secs(10));
    bus.assert_whole(&[3, 4, 5]);
    assert_eq!(bus.quorum_events(), events, "{:#?}", bus.events);
    for id in 3..=5 {
        let views = bus.views_since(died, id);
        assert_eq!(views.len(), 1, "{:#?}", bus.events);
        assert!(views[0].since(died) <= TOKEN + Duration::from_millis(500));
    }
}

///
#[test]
fn a_restarted_node_is_back_within_a_second() {
    for dead in [1, 3] {
        let mut bus = Bus::new(3);
        bus.run(Duration::from_secs(10));
        bus.nodes.remove(&dead);
        bus.run(Duration::from_millis(100));
        let back = bus.now;
        bus.start(dead);
        bus.run(Duration::from_secs(1));
        let views = bus.views_since(back, dead);
        assert_eq!(views.len(), 1, "{dead}: {:#?}", bus.events);
        bus.run(Duration::from_secs(3));
        bus.assert_whole(&[1, 2, 3]);
    }
}

///
#[test]
fn leaving_is_quick_and_removing_lowers_expected_votes() {
    for (leaver, remove) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut bus = Bus::new(3);
        bus.run(Duration::from_secs(10));
        let left = bus.now;
        let now = bus.now;
        let node = bus.nodes.get_mut(&leaver).unwrap();
        node.handle_command(now, Command::Leave { remove }).unwrap();
        bus.drain(leaver);
        bus.run(Duration::from_millis(200));
        let rest: Vec<u32> = (1..=3).filter(|&id| id != leaver).collect();
        bus.assert_whole(&rest);
        assert_eq!(bus.views_since(left, rest[0]).len(), 1);
        let expected = bus.nodes[&rest[0]].status(bus.now).expected_votes;
        assert_eq!(expected, if remove { 2 } else { 3 });
        let why = bus.nodes[&rest[0]].status(bus.now).why_quorate;
        assert_eq!(why, format!("2 of {expected} votes present, 2 needed"));
        assert!(bus.events.iter().any(|(_, id, e)| *id == leaver && *e == Event::Left));
    }
}

///
#[test]
fn a_node_that_lost_its_view_reports_that_it_keeps_its_votes() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    let stalled = bus.nodes.remove(&3).unwrap();
    bus.run(TOKEN * 3);
    bus.nodes.insert(3, stalled);
    let until = bus.now + TOKEN;
    while bus.nodes[&3].is_working() && bus.now < until {
        bus.run(HOP);
    }
    let now = bus.now;
    bus.nodes.get_mut(&3).unwrap().handle_command(now, Command::Leave { remove: true }).unwrap();
    bus.drain(3);
    assert_eq!(bus.left, BTreeMap::from([(3, true)]));
    bus.run(TOKEN * 3);
    assert_eq!(bus.nodes[&1].status(bus.now).expected_votes, 3);
}

///
#[test]
fn a_node_with_a_full_disk_gives_up_its_votes_to_the_others() {
    for disk_full in [None, Some(3)] {
        let mut bus = Bus::new(3);
        bus.run(Duration::from_secs(10));
        bus.disk_full = disk_full;
        let now = bus.now;
        bus.nodes
            .get_mut(&3)
            .unwrap()
            .handle_command(now, Command::Leave { remove: true })
            .unwrap();
        bus.drain(3);
        bus.run(TOKEN * 3);
        bus.assert_whole(&[1, 2]);
        let reason = bus.events.iter().rev().find_map(|(_, id, event)| match event {
            Event::View(view) if *id == 1 => view.reasons.first().map(|one| one.reason),
            _ => None,
        });
        // The others do not take it for a dead node.
        let expected = if disk_full.is_some() { "Some(Left)" } else { "Some(Removed)" };
        assert_eq!(format!("{reason:?}"), expected);
        assert_eq!(bus.nodes[&1].status(bus.now).expected_votes, 2, "they have stored it");
        assert_eq!(bus.left, BTreeMap::from([(3, disk_full.is_some())]));
    }
}

///
#[test]
fn killed_node_is_informed_and_evicted() {
    for victim in [1, 2] {
        let mut bus = Bus::new(3);
        bus.run(Duration::from_secs(10));
        let now = bus.now;
        let node = bus.nodes.get_mut(&3).unwrap();
        let kill = Command::Kill { node: node_id(victim), because: "disk full".into() };
        node.handle_command(now, kill).unwrap();
        bus.drain(3);
        bus.run(Duration::from_millis(600));
        let rest: Vec<u32> = (1..=3).filter(|&id| id != victim).collect();
        bus.assert_whole(&rest);
        let reported =
            |(_, id, e): &&(Instant, u32, Event)| *id == victim && matches!(e, Event::Fatal { .. });
        assert_eq!(bus.events.iter().filter(reported).count(), 1, "{:#?}", bus.events);
        let why = format!("a program on node 3 kills node {victim}: disk full");
        let is_why = |event: &Event| matches!(event, Event::Notice { text, .. } if *text == why);
        for node in 1..=3 {
            let logged = bus.events.iter().filter(|(_, id, event)| *id == node && is_why(event));
            assert_eq!(logged.count(), 1, "node {node} logs the reason");
        }
    }
}

impl Bus {
    fn send_command(&mut self, id: u32, command: Command) -> Result<(), CommandError> {
        let now = self.now;
        let answer = self.nodes.get_mut(&id).unwrap().handle_command(now, command);
        self.drain(id);
        answer
    }

    /// Requests a change of votes. Returns its result after a tenth of a second.
    fn change_votes(&mut self, id: u32, change: VoteChange) -> Option<Result<(), VoteChangeError>> {
        self.events.clear();
        self.send_command(id, Command::ChangeVotes { ticket: 7, change }).unwrap();
        self.run(Duration::from_millis(100));
        self.events.iter().find_map(|(_, which, event)| match event {
            Event::VoteChangeDone { ticket: 7, result } if *which == id => Some(*result),
            _ => None,
        })
    }

    /// Votes here, expected, needed.
    fn counted(&self, id: u32) -> (u32, u32, u32) {
        let status = self.nodes[&id].status(self.now);
        (status.votes, status.expected_votes, status.needed)
    }
}

///
#[test]
fn node_is_evicted_during_a_view_change_or_its_leave() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    let change = VoteChange::Votes { node: node_id(1), votes: 2 };
    bus.send_command(1, Command::ChangeVotes { ticket: 7, change }).unwrap();
    assert!(!bus.nodes[&1].status(bus.now).working, "a ballot is under way");
    bus.send_command(1, Command::Kill { node: node_id(2), because: String::new() }).unwrap();
    bus.run(Duration::from_millis(600));
    bus.assert_whole(&[1, 3]);

    bus.send_command(3, Command::Leave { remove: false }).unwrap();
    assert!(
        bus.send_command(3, Command::Kill { node: node_id(1), because: String::new() }).is_err(),
        "it has left"
    );
    bus.send_command(3, Command::Kill { node: node_id(3), because: String::new() }).unwrap();
    bus.run(Duration::from_millis(600));
    let is_end = |event: &Event| matches!(event, Event::Fatal { .. } | Event::Left);
    let ends: Vec<_> = bus.events.iter().filter(|(_, id, e)| *id == 3 && is_end(e)).collect();
    assert!(matches!(&ends[..], [(_, _, Event::Fatal { .. })]), "killed, not left: {ends:?}");
}

///
#[test]
fn votes_change_in_one_view_without_loss_of_quorum() {
    let mut bus = Bus::new(3);
    bus.run(Duration::from_secs(10));
    for by in [3, 1] {
        for votes in [3, 1] {
            let change = VoteChange::Votes { node: node_id(2), votes };
            assert_eq!(bus.change_votes(by, change), Some(Ok(())), "{:#?}", bus.events);
            bus.assert_whole(&[1, 2, 3]);
            for id in 1..=3 {
                let sum = votes + 2;
                assert_eq!(bus.counted(id), (sum, sum, sum / 2 + 1));
                assert_eq!(bus.views_since(Instant::ZERO, id).len(), 1);
            }
            let reported = |event: &Event| {
                matches!(event, Event::Quorum { quorate: true, text, .. }
                    if text.starts_with("votes recounted") && text.ends_with("quorum stays"))
            };
            assert_eq!(bus.events.iter().filter(|(_, _, event)| reported(event)).count(), 3);
            assert_eq!(bus.quorum_events(), 3, "{:#?}", bus.events);
        }
    }
    let same = VoteChange::Expected { votes: 3 };
    assert_eq!(bus.change_votes(2, same), Some(Ok(())), "it is so already");
    assert!(bus.views_since(Instant::ZERO, 1).is_empty());
}

///
#[test]
fn votes_that_make_no_sense_are_refused_at_once() {
    let mut bus = Bus::new(3);
    let early = VoteChange::Expected { votes: 3 };
    assert_eq!(bus.change_votes(1, early), Some(Err(VoteChangeError::NoView)));
    bus.run(Duration::from_secs(10));
    let high = VoteChangeError::TooHigh { needed: 6, present: 3 };
    for (change, error) in [
        (VoteChange::Expected { votes: 0 }, VoteChangeError::Range(0)),
        (VoteChange::Expected { votes: 10 }, high),
        (
            VoteChange::Votes { node: node_id(9), votes: 1 },
            VoteChangeError::NotConfigured(node_id(9)),
        ),
    ] {
        assert_eq!(bus.change_votes(2, change), Some(Err(error)));
    }
    bus.nodes.remove(&3);
    bus.run(Duration::from_secs(4));
    let away = VoteChange::Votes { node: node_id(3), votes: 2 };
    assert_eq!(bus.change_votes(1, away), Some(Err(VoteChangeError::NotMember(node_id(3)))));
    bus.nodes.remove(&2);
    bus.run(Duration::from_secs(6));
    let own = VoteChange::Votes { node: node_id(1), votes: 5 };
    assert_eq!(bus.change_votes(1, own), Some(Err(VoteChangeError::NotQuorate)));
    // An administrator declares the others dead.
    assert_eq!(bus.change_votes(1, VoteChange::Expected { votes: 1 }), Some(Ok(())));
    bus.run(Duration::from_secs(2));
    bus.assert_whole(&[1]);
}

///
#[test]
fn the_votes_of_a_device_are_expected_by_all() {
    let mut bus = Bus::new(3);
    let register = |votes| Command::DeviceRegister { name: b"disk".to_vec(), votes };
    let poll = || Command::DevicePoll { available: true, ring: None };
    bus.run(Duration::from_secs(10));
    bus.send_command(1, register(2)).unwrap();
    let other = Command::DeviceRegister { name: b"other".to_vec(), votes: 1 };
    assert_eq!(bus.send_command(1, other), Err(DeviceError::Exists.into()));
    assert_eq!(bus.counted(1), (3, 3, 2));
    bus.send_command(1, poll()).unwrap();
    bus.run(Duration::from_secs(4));
    assert_eq!((bus.counted(1), bus.counted(2)), ((5, 5, 3), (3, 5, 3)));
    // More votes than are expected do not count, unless the members agree.
    bus.send_command(1, register(3)).unwrap();
    assert_eq!(bus.counted(1), (5, 5, 3));
    bus.send_command(1, register(2)).unwrap();
    assert_eq!(bus.send_command(1, Command::DeviceUnregister), Err(DeviceError::Alive.into()));
    bus.nodes.remove(&2);
    bus.nodes.remove(&3);
    bus.run(Duration::from_secs(5));
    bus.assert_whole(&[1]);
    let why = bus.nodes[&1].status(bus.now).why_quorate;
    assert!(why.contains(", quorum device), "), "{why}");
    bus.run(Duration::from_secs(20));
    assert!(!bus.nodes[&1].status(bus.now).quorate, "it was not polled");
    bus.send_command(1, Command::DeviceUnregister).unwrap();
    assert_eq!(bus.send_command(1, Command::DeviceUnregister), Err(DeviceError::Missing.into()));
}
