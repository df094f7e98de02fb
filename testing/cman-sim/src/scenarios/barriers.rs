//! Barriers under faults: all members arrive before any passes, and no client waits for a stopped
//! node.

use cman_node::{BarrierChange, BarrierName, BarrierOptions, BarrierRequest, Command, Session};
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{expect, heal, settle, split, token, until},
};
use crate::{
    checkers::barriers::ClientState,
    cluster::Cluster,
    network::Quality,
    violation::Check,
    world::{World, action::Action},
};

/// How many nodes there are, and for how many of them one of the barriers is.
const NODES: usize = 5;
const SOME: u32 = 3;

/// How long they meet under faults, and without; and the time between two things that clients do.
const SPAN: Duration = Duration::from_secs(40);
const QUIET_SPAN: Duration = Duration::from_secs(10);
const STEP: Duration = Duration::from_millis(3);

/// A client crashes, a node stops, or the network partitions once in this number of steps.
const CLIENT_DIES: u64 = 300;
const NODE_GOES: u64 = 1000;
const PARTS: u64 = 2000;

/// Waits that must have ended because all came, and otherwise, so that it proves something.
const PASSED_MIN: u64 = 200;
const WOKEN_MIN: u64 = 3;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        // BR-05, BR-10 to BR-13, G-18.
        Scenario::new(
            "barriers",
            "clients meet at barriers while nodes and clients die and the network fails",
            Cluster::plain(NODES),
            meet,
        ),
    ]
}

/// On each node one client for each barrier.
struct RandomClients {
    sessions: Vec<[Session; 2]>,
    newest: u64,
}

impl RandomClients {
    fn new() -> Self {
        let mut clients = Self { sessions: Vec::new(), newest: 1000 };
        for _ in 0..NODES {
            let sessions = [clients.another(), clients.another()];
            clients.sessions.push(sessions);
        }
        clients
    }

    fn another(&mut self) -> Session {
        self.newest += 1;
        Session(self.newest)
    }

    /// A client does the next thing.
    fn step(&mut self, world: &mut World, prng: &mut Prng) {
        let host = world.draw_host();
        let at = usize::from(prng.below(2) == 0);
        let session = self.sessions[host][at];
        if prng.below(CLIENT_DIES) == 0 {
            world.close_client(host, session);
            self.sessions[host][at] = self.another();
            return;
        }
        let Some(me) = world.hosts[host].me() else { return };
        let (name, nodes) = if at == 0 { (&b"all"[..], 0) } else { (&b"some"[..], SOME) };
        let Ok(name) = BarrierName::new(name) else { return };
        let request = match world.barriers.client_state(me, session) {
            ClientState::Requested | ClientState::Waiting => return,
            ClientState::Idle => {
                let options = BarrierOptions { autodelete: true, enabled: false };
                BarrierRequest::Register { name, nodes, options }
            }
            ClientState::Registered if prng.below(8) == 0 => {
                BarrierRequest::Change { name, change: BarrierChange::Timeout(1) }
            }
            ClientState::Registered => BarrierRequest::Wait { name },
        };
        world.client_request(host, session, request);
    }
}

/// A node leaves or crashes, and comes back.
fn departure(world: &mut World, prng: &mut Prng) {
    let host = world.draw_host();
    if prng.below(2) == 0 {
        // It may be on its way out already.
        _ = world.command(host, Command::Leave { remove: false });
    } else {
        world.crash(host);
    }
    world.later(Duration::from_millis(prng.below(4000)), Action::Start(host));
}

/// Two nodes are cut off for some time.
fn parting(world: &mut World, prng: &mut Prng) {
    let side = [world.draw_host(), world.draw_host()];
    let paths = split(world, &side);
    world.later(Duration::from_millis(prng.below(8000)), Action::Mend(paths));
}

fn steps(world: &mut World, prng: &mut Prng, clients: &mut RandomClients, faults: bool) -> Check {
    let span = if faults { SPAN } else { QUIET_SPAN };
    for _ in 0..span.as_millis() / STEP.as_millis() {
        world.run_for(STEP)?;
        clients.step(world, prng);
        if faults && prng.below(NODE_GOES) == 0 {
            departure(world, prng);
        }
        if faults && prng.below(PARTS) == 0 {
            parting(world, prng);
        }
    }
    Ok(())
}

fn meet(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut clients = RandomClients::new();
    world.network.quality = Quality { loss: 10_000, ..world.network.quality };
    steps(world, prng, &mut clients, true)?;
    heal(world)?;
    until(world, token(world) * 2, "all are in step", |world| {
        let incarnations = world.hosts.iter().filter_map(|host| host.running.as_ref());
        incarnations.into_iter().all(|running| !running.node.is_syncing())
    })?;
    // After all faults, the remaining clients pass barriers again.
    let before = world.barriers.ended.0;
    steps(world, prng, &mut clients, false)?;
    let (passed, woken) = world.barriers.ended;
    world.log_world(&format!("{passed} waits ended with all there, {woken} without"));
    let whole = passed >= before + PASSED_MIN;
    expect(world, whole, format!("{before} passed under faults, {passed} in all"))?;
    let enough = before >= PASSED_MIN && woken >= WOKEN_MIN;
    expect(world, enough, format!("only {before} passed and {woken} were woken"))?;
    world.run_for(token(world))?;
    let claims_quorum = |running: &crate::host::RunningNode| {
        let claims_quorum = running
            .node
            .barriers()
            .map(|(name, node, lease_page)| (name.clone(), node, lease_page));
        claims_quorum.collect::<Vec<_>>()
    };
    let mut all: Vec<_> =
        world.hosts.iter().filter_map(|host| host.running.as_ref()).map(claims_quorum).collect();
    all.dedup();
    expect(world, all.len() == 1, format!("nodes hold different claims: {all:?}"))
}
