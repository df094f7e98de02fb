//! Random faults of machines that hold locks.

use cman_node::{Command, Session};
use cman_services::LockRequest;
use cman_types::{
    Prng,
    lock::{LockKind, MoveTarget},
};
use core::time::Duration;
use std::rc::Rc;

use super::{Keepers, cluster, name, with_stop_time};
use crate::{
    clock::nanos,
    cluster::Cluster,
    faults::{FaultKind, Faults},
    fencing::ATTEMPT_MAX,
    quorum_device,
    random_run::{Outcome, RunOptions, liveness_bound},
    scenarios::helpers::{settle, split, token},
    violation::Check,
    world::{Options, World},
};

pub(crate) const KINDS: [LockKind; 4] =
    [LockKind::Address, LockKind::Process, LockKind::Unit, LockKind::FencedUnit];

/// The stop time of the unit in every second run.
const LONG_STOP: Duration = Duration::from_secs(12);

const FAULTS: u64 = 14;

/// Faults that keep the disks and the wall clocks, on which tokens rest.
const NETWORK_FAULTS: [FaultKind; 9] = [
    FaultKind::Stall,
    FaultKind::OneWay,
    FaultKind::TwoWay,
    FaultKind::Node,
    FaultKind::Partition,
    FaultKind::Loss,
    FaultKind::Late,
    FaultKind::DataPort,
    FaultKind::Drift,
];

/// The connection of an operator.
const OPERATOR: Session = Session(1 << 31);

fn up_to(prng: &mut Prng, span: Duration) -> Duration {
    Duration::from_nanos(prng.below(nanos(span)))
}

fn draw_token(prng: &mut Prng) -> Duration {
    Duration::from_millis(prng.choose(&[400, 1000, 1800, 1800, 4000]).unwrap_or(1800))
}

/// Runs one seed.
pub(crate) fn run(order: &RunOptions) -> Outcome {
    let mut prng = Prng::new(order.seed ^ 0x006c_6f63_6b73);
    let nodes = order.nodes.unwrap_or(3 + prng.index(3));
    let mut cluster = Cluster { token: draw_token(&mut prng), ..cluster(nodes) };
    if nodes.is_multiple_of(2) && prng.below(2) == 0 {
        (cluster.device_votes, cluster.device_poll) = (1, quorum_device::PERIOD);
    }
    let unit = KINDS.iter().position(|kind| *kind == LockKind::Unit);
    if let Some(lock) = unit.filter(|_| order.seed.is_multiple_of(2)) {
        cluster = with_stop_time(cluster, lock, LONG_STOP);
    }
    let RunOptions { log, live, frames, .. } = *order;
    let drift = prng.below(2) == 0;
    let options = Options { log, live, frames, drift, ..Options::quiet(prng.next_u64()) };
    let mut world = World::new(cluster, options);
    // The other checkers know only one configuration.
    world.configurations_change = world.quorum_device.is_none() && prng.below(2) == 0;
    let is_observed = !world.configurations_change;
    world.hosts.iter_mut().for_each(|host| host.observed = is_observed);
    let check = settle(&mut world).and_then(|()| {
        let mut keepers = Keepers::new(&world, &KINDS, prng.next_u64());
        random_faults(&mut keepers, &mut world, &mut prng)
    });
    let (tail, simulated) = (world.columns.tail(), world.now);
    Outcome { nodes, coverage: world.coverage, check, tail, simulated, digest: world.digest }
}

/// Faults, most of them on a holder. Afterwards each lock must be granted again.
pub(crate) fn random_faults(keepers: &mut Keepers, world: &mut World, prng: &mut Prng) -> Check {
    keepers.is_worst_case = false;
    keepers.machines.boots_within = Some(Duration::from_secs(8));
    keepers.machines.fails_once_in = 4;
    keepers.machines.settings.after_loss = Duration::from_secs(prng.below(2) * prng.below(12));
    let mut faults = Faults::new(prng.next_u64(), token(world));
    for _ in 0..FAULTS {
        let lock = prng.index(KINDS.len());
        let any = prng.index(world.hosts.len());
        let host = keepers.holder(lock).filter(|_| prng.below(4) != 0).unwrap_or(any);
        match prng.choose(&NETWORK_FAULTS).filter(|_| prng.below(4) == 0) {
            Some(kind) => _ = faults.inject(world, kind),
            None => disturb(keepers, world, prng, (host, lock))?,
        }
        let pause = if prng.below(3) == 0 { token(world) / 2 } else { token(world) * 4 };
        keepers.run(world, up_to(prng, pause))?;
        if prng.below(2) == 0 {
            heal(keepers, world);
            keepers.run(world, up_to(prng, Duration::from_secs(8)))?;
        }
    }
    keepers.machines.fails_once_in = 0;
    let before = keepers.starts.clone();
    let has_all = |it: &Keepers| it.starts.iter().zip(&before).all(|(now, before)| now > before);
    let end = world.now + nanos(liveness_bound(Duration::from_secs(4)) + ATTEMPT_MAX * 2);
    // Nodes that were about to leave, or to be fenced, start again.
    while !has_all(keepers) && world.now < end {
        heal(keepers, world);
        keepers.run(world, Duration::from_secs(1))?;
    }
    keepers.until(world, Duration::ZERO, "each lock is granted again", has_all)
}

fn heal(keepers: &mut Keepers, world: &mut World) {
    world.heal();
    for host in 0..world.hosts.len() {
        if world.hosts[host].running.as_ref().is_some_and(|it| it.is_handing_over) {
            leave(world, host);
        }
        keepers.machines.power_on(world, host);
    }
}

/// The daemon stops without leaving if the node refuses that (LK-09).
pub(crate) fn leave(world: &mut World, host: usize) {
    if world.command(host, Command::Leave { remove: false }).is_err() {
        world.kill_daemon(host);
    }
}

fn disturb(
    keepers: &mut Keepers,
    world: &mut World,
    prng: &mut Prng,
    (host, lock): (usize, usize),
) -> Check {
    let other = prng.index(world.hosts.len());
    let all = 0..world.hosts.len();
    match prng.below(14) {
        0 => keepers.machines.power_off(world, host),
        1 => world.kill_daemon(host),
        2 => restart(keepers, world, host),
        3 => all.for_each(|host| restart(keepers, world, host)),
        4 => {
            split(world, &[host]);
            all.filter(|it| *it != host && *it != other).for_each(|it| restart(keepers, world, it));
        }
        5 => world.stall(host, up_to(prng, token(world) * 4)),
        6 => drop(split(world, &[host, other])),
        7 => drop(split(world, &[host])),
        8 => keepers.freeze(world, host, lock, up_to(prng, Duration::from_secs(4))),
        9 => keepers.kill(world, host, lock, up_to(prng, Duration::from_secs(5))),
        10 => {
            if prng.below(2) == 0 && world.command(host, Command::HandOverLocks).is_ok() {
                keepers.run(world, up_to(prng, Duration::from_secs(3)))?;
            }
            leave(world, host);
        }
        11 | 12 if world.configurations_change => change_configuration(world, prng, other),
        _ => {
            let node = MoveTarget::Node(world.hosts[other].node);
            let target = prng.choose(&[node, MoveTarget::Elsewhere, MoveTarget::HereIfBetter]);
            let request = name(lock).zip(target).filter(|_| !world.is_stalled(other));
            if let Some((name, target)) = request {
                world.client_request(other, OPERATOR, LockRequest::Move { name, target });
            }
        }
    }
    Ok(())
}

/// The daemon of a host is killed, and starts again at once.
pub(crate) fn restart(keepers: &Keepers, world: &mut World, host: usize) {
    if !keepers.machines.is_off(host) {
        world.kill_daemon(host);
        world.start(host);
    }
}

/// Proposes another token, and other votes for one node.
fn change_configuration(world: &mut World, prng: &mut Prng, on: usize) {
    let mut next = (*world.hosts[on].cluster).clone();
    next.config_version += 1;
    next.token = draw_token(prng);
    let votes = u32::try_from(1 + prng.below(2)).unwrap_or(1);
    next.votes[prng.index(world.hosts.len())].1 = votes;
    let file = world.config_file(&Rc::new(next), world.hosts[on].keys[0]);
    // The node may have no quorum.
    let _refused = world.command(on, Command::ProposeConfig(file));
}
