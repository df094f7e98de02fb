//! A scenario in which clients use barriers at random while clients and nodes fail.
//!
//! Clients register for a named barrier, and wait at it until the required number of nodes has
//! arrived. The barrier checker of the simulator watches that nobody passes early, and that nobody
//! waits for a node that has stopped. This file provides the load, and checks that it was enough to
//! prove something.

use cman_node::{BarrierChange, BarrierName, BarrierOptions, BarrierRequest, Command, Session};
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{PERCENT, expect, heal, settle, split, token_timeout, until},
};
use crate::{
    checkers::barriers::ClientState,
    cluster::Cluster,
    host::RunningNode,
    network::Quality,
    violation::Check,
    world::{World, action::Action},
};

const NODES: usize = 5;

/// The name of each barrier, and how many nodes must arrive at it. 0 stands for all members.
const BARRIERS: [(&[u8], u32); 2] = [(b"all", 0), (b"some", 3)];

/// How long the clients run with faults, and then without.
const FAULTY_SPAN: Duration = Duration::from_secs(40);
const QUIET_SPAN: Duration = Duration::from_secs(10);
/// In each step, one client does one thing.
const STEP: Duration = Duration::from_millis(3);

/// Each of these faults happens once in so many steps on average.
const STEPS_PER_CLIENT_CRASH: u64 = 300;
const STEPS_PER_DEPARTURE: u64 = 1000;
const STEPS_PER_SPLIT: u64 = 2000;

/// At least so many waits must end because all nodes have arrived.
const PASSED_MIN: u64 = 200;
/// At least so many waits must end for another reason, such as a timeout.
const WOKEN_MIN: u64 = 3;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        // Tests the rules BR-05, BR-10 to BR-13 and G-18 of `docs/spec`.
        Scenario::new(
            "barriers",
            "clients meet at barriers while nodes and clients die and the network fails",
            Cluster::plain(NODES),
            meet_at_barriers,
        ),
    ]
}

/// The sessions of these clients are numbered upwards from here.
const SESSION_BASE: u64 = 1000;

/// Each host has one client for each of the [`BARRIERS`].
struct RandomClients {
    sessions: Vec<[Session; 2]>,
    /// The number of the latest session. No number is used twice.
    newest: u64,
}

impl RandomClients {
    fn new() -> Self {
        let mut clients = Self { sessions: Vec::new(), newest: SESSION_BASE };
        for _ in 0..NODES {
            let sessions = [clients.new_session(), clients.new_session()];
            clients.sessions.push(sessions);
        }
        clients
    }

    fn new_session(&mut self) -> Session {
        self.newest += 1;
        Session(self.newest)
    }

    /// Lets a random client crash, or send its next request.
    fn step(&mut self, world: &mut World, prng: &mut Prng) {
        let host = world.draw_host();
        let barrier = usize::from(prng.below(2) == 0);
        let session = self.sessions[host][barrier];

        if prng.below(STEPS_PER_CLIENT_CRASH) == 0 {
            world.close_client(host, session);
            self.sessions[host][barrier] = self.new_session();
            return;
        }

        let Some(me) = world.hosts[host].me() else { return };
        let (name, nodes) = BARRIERS[barrier];
        let Ok(name) = BarrierName::new(name) else { return };
        let request = match world.barriers.client_state(me, session) {
            ClientState::Requested | ClientState::Waiting => return,
            ClientState::Idle => {
                let options = BarrierOptions { autodelete: true, enabled: false };
                BarrierRequest::Register { name, nodes, options }
            }
            // Now and then a client gives the barrier a timeout, instead of waiting.
            ClientState::Registered if prng.below(8) == 0 => {
                BarrierRequest::Change { name, change: BarrierChange::Timeout(1) }
            }
            ClientState::Registered => BarrierRequest::Wait { name },
        };
        world.client_request(host, session, request);
    }
}

/// A node leaves or crashes, and comes back.
fn remove_node_for_a_while(world: &mut World, prng: &mut Prng) {
    let host = world.draw_host();
    if prng.below(2) == 0 {
        // The request fails if the node is down or leaving already.
        _ = world.command(host, Command::Leave { remove: false });
    } else {
        world.crash(host);
    }
    world.later(Duration::from_millis(prng.below(4000)), Action::Start(host));
}

/// Two nodes are cut off for some time.
fn split_for_a_while(world: &mut World, prng: &mut Prng) {
    let side = [world.draw_host(), world.draw_host()];
    let paths = split(world, &side);
    world.later(Duration::from_millis(prng.below(8000)), Action::Repair(paths));
}

/// Runs the clients for `span`, and calls `inject_faults` after each step.
fn run_steps(
    world: &mut World,
    prng: &mut Prng,
    clients: &mut RandomClients,
    span: Duration,
    inject_faults: fn(&mut World, &mut Prng),
) -> Check {
    for _ in 0..span.as_millis() / STEP.as_millis() {
        world.run_for(STEP)?;
        clients.step(world, prng);
        inject_faults(world, prng);
    }
    Ok(())
}

fn random_faults(world: &mut World, prng: &mut Prng) {
    if prng.below(STEPS_PER_DEPARTURE) == 0 {
        remove_node_for_a_while(world, prng);
    }
    if prng.below(STEPS_PER_SPLIT) == 0 {
        split_for_a_while(world, prng);
    }
}

fn meet_at_barriers(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut clients = RandomClients::new();
    world.network.quality = Quality { loss: PERCENT, ..world.network.quality };
    run_steps(world, prng, &mut clients, FAULTY_SPAN, random_faults)?;

    heal(world)?;
    until(world, token_timeout(world) * 2, "all are in step", |world| {
        let mut nodes = world.hosts.iter().filter_map(|host| host.running.as_ref());
        nodes.all(|running| !running.node.is_syncing())
    })?;

    // After all faults, the remaining clients pass barriers again.
    // `ended` counts the waits that were passed, and those that were woken for another reason.
    let (passed_with_faults, _) = world.barriers.ended;
    run_steps(world, prng, &mut clients, QUIET_SPAN, |_, _| {})?;
    let (passed, woken) = world.barriers.ended;
    world.log_world(&format!("{passed} waits ended with all there, {woken} without"));

    let has_recovered = passed >= passed_with_faults + PASSED_MIN;
    expect(
        world,
        has_recovered,
        format!("{passed_with_faults} passed under faults, {passed} in all"),
    )?;
    let is_meaningful = passed_with_faults >= PASSED_MIN && woken >= WOKEN_MIN;
    expect(
        world,
        is_meaningful,
        format!("only {passed_with_faults} passed and {woken} were woken"),
    )?;

    // In the end, all nodes list the same registrations.
    world.run_for(token_timeout(world))?;
    let registrations = |running: &RunningNode| -> Vec<_> {
        let entries = running.node.barriers();
        entries.map(|(name, node, registration)| (name.clone(), node, registration)).collect()
    };
    let mut all: Vec<_> =
        world.hosts.iter().filter_map(|host| host.running.as_ref()).map(registrations).collect();
    all.dedup();
    expect(world, all.len() == 1, format!("nodes hold different claims: {all:?}"))
}
