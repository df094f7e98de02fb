//! Rounds of the scenarios of fencing, whose programs write without a lock.

use cman_node::Command;
use cman_types::Prng;
use core::time::Duration;

use super::{ATTEMPT_MAX, Machines, observe, service::PAIR_WAIT};
use crate::{
    clock::up_to,
    random_run::{is_whole, liveness_bound},
    scenarios::helpers::{expect, split, token},
    violation::{Check, Violation},
    world::World,
};

const ROUNDS: u32 = 2;
const FAULTS_MAX: u64 = 10;
/// A node whose port is back needs at most this many tokens to join.
const JOIN_TOKENS: u32 = 2;
/// Devices that answer after this time count as having been out of reach.
const SLOW_PROBE: Duration = Duration::from_secs(3);

/// INV-PATIENCE: all ports go down, and return one by one. Those of two nodes may take any time.
pub(crate) fn outage(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    machines.run(world, token(world) + up_to(prng, token(world)))?;
    machines.fenced.clear();
    let mut down: Vec<usize> = (0..world.hosts.len()).collect();
    down.iter().for_each(|host| machines.plug(world, *host, false));
    let length = token(world) * 3 + up_to(prng, Duration::from_secs(20));
    machines.run(world, length)?;
    let is_late = machines.is_pair() && prng.below(2) == 0;
    let in_time = machines.settings.after_join.saturating_sub(token(world) * JOIN_TOKENS);
    let mut gap = Duration::ZERO;
    while !down.is_empty() {
        gap = up_to(prng, if is_late { ATTEMPT_MAX } else { in_time });
        machines.run(world, gap)?;
        machines.plug(world, down.swap_remove(prng.index(down.len())), true);
    }
    machines
        .run_until(world, ATTEMPT_MAX, |it, world| is_whole(world) && it.commands.is_empty())?;
    machines.fenced.dedup();
    // One of two nodes can tell an outage from a death only by devices that were out of reach, and
    // then waits half a round (FR-11). Otherwise one node may be fenced, but never both.
    let is_noticed = length >= token(world) + machines.settings.after_loss + SLOW_PROBE;
    let rejoin = gap + token(world) * JOIN_TOKENS;
    let may_lose_one = machines.is_pair() && (!is_noticed || rejoin > PAIR_WAIT);
    if machines.fenced.len() > usize::from(may_lose_one) {
        let nodes: Vec<_> = machines.fenced.iter().map(|host| world.hosts[*host].node).collect();
        world.fail(Violation::new("an outage fences no node", &nodes, "these are off".to_owned()));
    }
    world.failure()?;
    machines.restore(world)
}

/// Machines lose power, are cut off, stall, leave and return, also while they fence or are fenced.
pub(crate) fn random_faults(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    let count = world.hosts.len();
    machines.unstoppable = (0..count).filter(|_| prng.below(2) == 0).collect();
    for _ in 0..ROUNDS {
        (machines.fails_once_in, machines.boots_within) = (4, Some(Duration::from_secs(8)));
        // Half of the faults hit one machine, so that it is lost again and again.
        let unlucky = prng.index(count);
        for _ in 0..=prng.below(FAULTS_MAX) {
            let host = if prng.below(2) == 0 { unlucky } else { prng.index(count) };
            disturb(machines, world, prng, host);
            machines.run(world, up_to(prng, Duration::from_secs(12)))?;
            if prng.below(2) == 0 {
                heal(machines, world);
                machines.run(world, up_to(prng, token(world) * 2))?;
            }
        }
        machines.fails_once_in = 0;
        heal(machines, world);
        wait_fenced(machines, world, 2)?;
        machines.restore(world)?;
    }
    Ok(())
}

/// The network works again, and the machines that have power start their daemons.
fn heal(machines: &Machines, world: &mut World) {
    world.heal();
    (0..world.hosts.len())
        .filter(|host| !machines.is_off(*host))
        .for_each(|host| world.start(host));
}

fn disturb(machines: &mut Machines, world: &mut World, prng: &mut Prng, host: usize) {
    let other = prng.index(world.hosts.len());
    match prng.below(12) {
        0 => machines.power_off(world, machines.fencer().unwrap_or(other)),
        1 => machines.power_off(world, host),
        2 => world.kill_daemon(host),
        3 => _ = world.command(host, Command::Leave { remove: false }),
        4 => world.stall(host, up_to(prng, token(world) * 5)),
        5..8 => machines.request(world, other, host),
        8 | 9 => drop(split(world, &[host, other])),
        _ => drop(split(world, &[host])),
    }
}

/// Waits until the members with quorum have noticed all losses, and have no open fencing.
pub(crate) fn wait_fenced(machines: &mut Machines, world: &mut World, attempts: u32) -> Check {
    machines.run(world, token(world) * 3)?;
    let within = liveness_bound(token(world)) + ATTEMPT_MAX * attempts;
    let is_done = machines.run_until(world, within, |_, world| {
        let mut all = (0..world.hosts.len()).filter_map(|host| observe(world, host));
        all.all(|status| !status.quorate || status.is_safe())
    })?;
    expect(world, is_done, "all lost nodes are fenced")
}
