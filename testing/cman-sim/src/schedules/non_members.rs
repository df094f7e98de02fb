//! Nodes outside the view, one of them with the id of a member, and replayed datagrams.

use cman_node::Command;
use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled, wait_for};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    random_run::{is_whole, stay_quiet},
    scenarios::helpers::{expect, heal, others, together, token},
    violation::Violation,
    world::World,
};

/// The rejoin delay of a node that comes and goes. The schedules wait a little less, because the
/// coordinator's clock may be fast.
const REJOIN_DELAY: Duration = Duration::from_secs(60);

/// a second node with the id of a member, at another address.
pub(super) const TWIN: Schedule = Schedule {
    name: "twin",
    text: "a second node with the id of a member starts: rejected, no view changes",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::Twins,
    run: twin,
};

/// hellos sent before a view that arrive in it.
pub(super) const LATE_HELLO: Schedule = Schedule {
    name: "late-hello",
    text: "hellos of a node that joins arrive when it has joined already",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::LateHellos,
    run: late_hello,
};

/// a node that receives nothing is not invited.
pub(super) const DEAF_STARTER: Schedule = Schedule {
    name: "deaf-starter",
    text: "a node whose rejoin is delayed receives nothing any more: it is never invited",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::DeafStarters,
    run: deaf_starter,
};

/// Security: a response proves that a node runs only if it answers the present challenge.
pub(super) const ECHOES: Schedule = Schedule {
    name: "echoes",
    text: "a node restarts and coordinates, and its first datagrams are replayed",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::Echoes,
    run: echoes,
};

fn echoes(world: &mut World, _: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let host = world.draw_host();
    for _ in 0..2 {
        world.crash(host);
        world.run_for(Duration::from_millis(100))?;
        world.start(host);
        _ = wait_for(world, span, is_whole)?;
    }
    // It is the coordinator from now on, so a new incarnation of it would affect all nodes.
    world.crash_together(&others(world, &[host]));
    world.run_for(span)?;
    heal(world)?;
    world.run_for(span)?;
    for _ in 0..4 {
        world.replay_first_datagrams();
        stay_quiet(world, span / 2)?;
    }
    Ok(true)
}

/// A node that does not coordinate.
fn any_member(world: &World, prng: &mut Prng) -> Option<usize> {
    let first = faults::coordinator(world)?;
    shuffled(world, prng).into_iter().find(|&host| host != first)
}

fn twin(world: &mut World, _: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let original = world.draw_host();
    let cluster = (*world.cluster()).clone();
    let twin = world.add_host(cluster, world.hosts[original].node, false);
    world.start(twin);
    let watched = stay_quiet(world, span * 4);
    world.remove_last_host();
    watched?;
    Ok(true)
}

fn late_hello(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let Some(host) = any_member(world, prng) else { return Ok(false) };
    if world.command(host, Command::Leave { remove: false }).is_err() {
        return Ok(false);
    }
    let rest = others(world, &[host]);
    if !wait_for(world, span, |world| !world.hosts[host].is_alive() && together(world, &rest))? {
        return Ok(true);
    }
    world.run_for(span)?;
    world.late_hellos = Some((host, token(world) * 6 / 10));
    world.start(host);
    let joined = wait_for(world, span * 4, is_whole)?;
    world.late_hellos = None;
    if joined {
        stay_quiet(world, span)?;
    }
    Ok(true)
}

/// The rejoin of a node that came and went is delayed. It sends hellos, but receives nothing any
/// more when the delay is over.
fn deaf_starter(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let Some(host) = any_member(world, prng) else { return Ok(false) };
    let rest = others(world, &[host]);
    let cluster = world.cluster();
    // If its votes are needed, the delay is short.
    if cluster.two_node || !cluster.suffices(rest.iter().map(|&host| world.hosts[host].node)) {
        return Ok(false);
    }
    let Some(lost_at) = come_and_go(world, host, &rest)? else { return Ok(true) };
    world.run_until(lost_at + nanos(REJOIN_DELAY * 98 / 100))?;
    world.run_for(Duration::from_millis(200))?;
    let inward = world.paths_of(host, false, true);
    world.cut(&inward);
    world.installed.clear();
    world.run_for(span * 10)?;
    let views = world.installed.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, views == 0, format!("{views} views for a node that receives nothing"))?;
    heal(world)?;
    Ok(true)
}

/// A node comes and goes until its rejoin is delayed. Returns when it was lost, if that happens.
fn come_and_go(world: &mut World, host: usize, rest: &[usize]) -> Result<Option<Real>, Violation> {
    let (within, away) = (token(world) * 2, world.paths_of(host, true, true));
    for _ in 0..3 {
        world.cut(&away);
        let lost = wait_for(world, within, |world| together(world, rest))?;
        let lost_at = world.now;
        world.mend(&away);
        if !lost {
            return Ok(None);
        }
        // The first delay is only a second.
        if !wait_for(world, within * 2 + Duration::from_secs(2), is_whole)? {
            return Ok(Some(lost_at));
        }
    }
    Ok(None)
}
