//! Sequences of faults that the scenarios of fencing share.
//!
//! These scenarios have no services. Instead, each machine has plain programs that write to the
//! shared storage without a lock, and the checks in [`Machines`] verify at every step that a fenced
//! machine no longer writes.

use cman_node::Command;
use cman_types::Prng;
use core::time::Duration;

use super::{ATTEMPT_MAX, Machines, observe, service::PAIR_WAIT};
use crate::{
    clock::up_to,
    random_run::{is_fully_formed, liveness_bound},
    scenarios::helpers::{expect, split, token_timeout},
    violation::{Check, Violation},
    world::World,
};

/// How often [`random_faults`] injects a series of faults and lets the cluster recover.
const ROUNDS: u32 = 2;
/// The most faults in one series.
const FAULTS_MAX: u64 = 10;
/// A node whose switch port is back needs at most this many token timeouts (the time after which a
/// silent node counts as dead) to join.
const JOIN_TOKENS: u32 = 2;
/// If a fence device takes this long to answer, the node concludes that it was out of reach.
const SLOW_PROBE: Duration = Duration::from_secs(3);

/// Simulates the reboot of a switch: all ports go down, and return one by one. The nodes that
/// return first must not fence the others (INV-PATIENCE).
pub(crate) fn outage(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    // Begin at a random moment, and count only the fencings from then on.
    machines.run(world, token_timeout(world) + up_to(prng, token_timeout(world)))?;
    machines.fenced.clear();

    let mut down: Vec<usize> = (0..world.hosts.len()).collect();
    for &host in &down {
        let is_plugged = false;
        machines.plug(world, host, is_plugged);
    }
    let outage_length = token_timeout(world) * 3 + up_to(prng, Duration::from_secs(20));
    machines.run(world, outage_length)?;

    // Each port returns early enough for its node to join before the others stop waiting for it. In
    // a pair, the ports may also return much later.
    let is_late = machines.is_pair() && prng.below(2) == 0;
    let timely_gap_max =
        machines.settings.after_join.saturating_sub(token_timeout(world) * JOIN_TOKENS);
    let mut last_gap = Duration::ZERO;
    while !down.is_empty() {
        last_gap = up_to(prng, if is_late { ATTEMPT_MAX } else { timely_gap_max });
        machines.run(world, last_gap)?;
        let is_plugged = true;
        machines.plug(world, down.swap_remove(prng.index(down.len())), is_plugged);
    }
    // Wait until all nodes are in one view, and the devices have carried out all commands.
    machines.run_until(world, ATTEMPT_MAX, |machines, world| {
        is_fully_formed(world) && machines.commands.is_empty()
    })?;

    // In a pair, a node can tell an outage from the death of its partner only because the fence
    // devices were out of reach too. It then waits `PAIR_WAIT` for the partner (FR-11). So one node
    // may be fenced if the outage was too short to notice, or if the partner rejoins too late. See
    // "Fencing" in `docs/manual/two-nodes.md`.
    let is_noticed =
        outage_length >= token_timeout(world) + machines.settings.after_loss + SLOW_PROBE;
    let rejoins_after = last_gap + token_timeout(world) * JOIN_TOKENS;
    let may_lose_one = machines.is_pair() && (!is_noticed || rejoins_after > PAIR_WAIT);
    machines.fenced.dedup();
    if machines.fenced.len() > usize::from(may_lose_one) {
        let nodes: Vec<_> = machines.fenced.iter().map(|host| world.hosts[*host].node).collect();
        world.fail(Violation::new("an outage fences no node", &nodes, "these are off".to_owned()));
    }
    world.failure()?;

    machines.restore(world)
}

/// Injects random faults, also into machines that are fencing or being fenced. After each series,
/// all lost nodes must get fenced, and the cluster must recover.
pub(crate) fn random_faults(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    let count = world.hosts.len();
    // On about half of the machines, the programs survive even SIGKILL.
    machines.unstoppable = (0..count).filter(|_| prng.below(2) == 0).collect();
    for _ in 0..ROUNDS {
        // Some attempts at fencing fail, and fenced machines boot again.
        machines.fails_once_in = 4;
        machines.boots_within = Some(Duration::from_secs(8));

        // Half of the faults hit one machine, so that it is lost again and again.
        let unlucky = prng.index(count);
        for _ in 0..=prng.below(FAULTS_MAX) {
            let host = if prng.below(2) == 0 { unlucky } else { prng.index(count) };
            inject_fault(machines, world, prng, host);
            machines.run(world, up_to(prng, Duration::from_secs(12)))?;
            if prng.below(2) == 0 {
                heal(machines, world);
                machines.run(world, up_to(prng, token_timeout(world) * 2))?;
            }
        }

        machines.fails_once_in = 0;
        heal(machines, world);
        let attempts = 2;
        wait_fenced(machines, world, attempts)?;
        machines.restore(world)?;
    }
    Ok(())
}

/// Repairs the network, and starts the daemons of the machines that have power.
fn heal(machines: &Machines, world: &mut World) {
    world.heal();
    for host in 0..world.hosts.len() {
        if !machines.is_off(host) {
            world.start(host);
        }
    }
}

/// Injects one random fault, which usually hits `host`.
fn inject_fault(machines: &mut Machines, world: &mut World, prng: &mut Prng, host: usize) {
    let other = prng.index(world.hosts.len());
    match prng.below(12) {
        // A machine dies while it is fencing another one, if there is such a machine.
        0 => machines.power_off(world, machines.fencer().unwrap_or(other)),
        1 => machines.power_off(world, host),
        2 => world.kill_daemon(host),
        3 => _ = world.command(host, Command::Leave { remove: false }),
        4 => world.stall(host, up_to(prng, token_timeout(world) * 5)),
        // A program on `other` asks for `host` to be fenced.
        5..8 => machines.request(world, other, host),
        // The network splits, and cuts off either two hosts or one.
        8 | 9 => drop(split(world, &[host, other])),
        _ => drop(split(world, &[host])),
    }
}

/// Waits until the members with quorum have noticed all losses, and have fenced the lost nodes.
/// Fails if that takes longer than the given number of attempts may need.
pub(crate) fn wait_fenced(machines: &mut Machines, world: &mut World, attempts: u32) -> Check {
    machines.run(world, token_timeout(world) * 3)?;
    let within = liveness_bound(token_timeout(world)) + ATTEMPT_MAX * attempts;
    let is_done = machines.run_until(world, within, |_, world| {
        let mut all = (0..world.hosts.len()).filter_map(|host| observe(world, host));
        all.all(|status| !status.quorate || status.is_safe())
    })?;
    expect(world, is_done, "all lost nodes are fenced")
}
