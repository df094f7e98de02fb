//! A scenario in which many processes join groups, send to them and leave them at random, while
//! nodes come and go.
//!
//! The group checker of the simulator compares the events that the members of each group receive.
//! This file provides the load, and checks that it was enough to prove something.

use cman_node::{Command, GroupName, GroupRequest, Session};
use cman_types::Prng;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{
    Scenario,
    helpers::{coordinator, expect, heal, member, settle, token_timeout, until, wait_fully_formed},
};
use crate::{
    cluster::Cluster,
    random_run::{is_fully_formed, liveness_bound},
    violation::Check,
    world::{World, action::Action, clients::pid},
};

const NODES: usize = 16;
const GROUPS: u64 = 64;
const PROCESSES_PER_NODE: usize = 6;

/// How long the processes run.
const SPAN: Duration = Duration::from_secs(30);
/// In each step, one process does one thing.
const STEP: Duration = Duration::from_millis(2);

/// Each of these faults happens once in so many steps on average.
const STEPS_PER_PROCESS_CRASH: u64 = 100;
const STEPS_PER_DEPARTURE: u64 = 1500;

/// The sessions of the processes are numbered upwards from here.
const SESSION_BASE: u64 = 1000;

/// The checker must have compared at least so many events.
const COMPARED_MIN: u64 = 100_000;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        // All members of a group see its messages and changes in the same order (G-02, G-03).
        Scenario::new(
            "groups-64-nodes-16",
            "64 groups, 16 nodes: processes and nodes come and go; the same history everywhere",
            Cluster::plain(NODES),
            random_clients,
        ),
    ]
}

/// The session of each process, by host. A process that crashes is replaced by one with a new
/// session.
struct RandomClients {
    sessions: Vec<Vec<Session>>,
    /// The number of the latest session.
    newest: u64,
}

impl RandomClients {
    fn new() -> Self {
        let mut clients = Self { sessions: Vec::new(), newest: SESSION_BASE };
        for _ in 0..NODES {
            let sessions = (0..PROCESSES_PER_NODE).map(|_| clients.new_session()).collect();
            clients.sessions.push(sessions);
        }
        clients
    }

    fn new_session(&mut self) -> Session {
        self.newest += 1;
        Session(self.newest)
    }

    /// Lets a random process crash, or send a request for a random group.
    fn step(&mut self, world: &mut World, prng: &mut Prng) {
        let host = world.draw_host();
        let process = prng.index(PROCESSES_PER_NODE);
        let number = prng.below(GROUPS);
        let Ok(group) = GroupName::new(format!("group {number}").as_bytes()) else { return };
        let session = self.sessions[host][process];

        if prng.below(STEPS_PER_PROCESS_CRASH) == 0 {
            world.close_client(host, session);
            self.sessions[host][process] = self.new_session();
            return;
        }

        let request = match prng.below(10) {
            0..=2 => GroupRequest::Join { group, pid: pid(session) },
            3 => GroupRequest::Leave { group },
            _ => {
                let length = prng.index(300);
                // The content does not matter. It repeats the lowest byte of the group's number.
                let payload = vec![number.to_be_bytes()[7]; length].into();
                GroupRequest::Send { group, payload, safe: prng.below(10) == 0 }
            }
        };
        // The request may be invalid, such as a second join. The node then rejects it.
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
    let away = Duration::from_millis(prng.below(4000));
    world.later(away, Action::Start(host));
}

fn random_clients(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut clients = RandomClients::new();
    let steps = SPAN.as_millis() / STEP.as_millis();
    for _ in 0..steps {
        world.run_for(STEP)?;
        clients.step(world, prng);
        if prng.below(STEPS_PER_DEPARTURE) == 0 {
            remove_node_for_a_while(world, prng);
        }
    }

    heal(world)?;
    until(world, token_timeout(world) * 2, "all agree on all groups", |world| {
        let is_syncing = |host: &usize| {
            world.hosts[*host].running.as_ref().is_none_or(|running| running.node.is_syncing())
        };
        is_fully_formed(world) && !world.running_hosts().iter().any(is_syncing)
    })?;
    world.run_for(token_timeout(world))?;
    // No message may still be waiting for its delivery.
    world.check_idle(coordinator(world))?;

    let groups = groups_with_members(world);
    let are_all_used = u64::try_from(groups.len()).is_ok_and(|count| count == GROUPS);
    expect(world, are_all_used, format!("only {} groups have members", groups.len()))?;

    // The checker compares the events of a view when it ends, so a crash ends the last one.
    world.crash(member(world));
    world.run_for(token_timeout(world) * 2)?;
    let compared = world.groups.compared();
    world.log_world(&format!("{compared} events compared"));
    expect(world, compared >= COMPARED_MIN, format!("only {compared} events were compared"))?;
    wait_fully_formed(world, liveness_bound(token_timeout(world)))
}

fn groups_with_members(world: &World) -> BTreeSet<GroupName> {
    let nodes = world.hosts.iter().filter_map(|host| host.running.as_ref());
    nodes.flat_map(|running| running.node.groups().map(|(group, _)| group.clone())).collect()
}
