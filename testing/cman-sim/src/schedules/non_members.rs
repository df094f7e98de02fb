//! Schedules in which datagrams from outside the view must not disturb it: from a node with the id
//! of a member, from a node that cannot receive, or from the past.
//!
//! A hello is the datagram by which a node outside the view makes itself known. A node that was
//! lost soon after its last joins has to wait for a rejoin delay before it is invited again.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout. Once it has begun, it returns `true` even if the intended situation
//! does not come about.

use cman_node::Command;
use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled, wait_for};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    random_run::{is_fully_formed, stay_quiet},
    scenarios::helpers::{
        expect, heal, others, paths_to, paths_to_and_from, together, token_timeout,
    },
    violation::Violation,
    world::World,
};

/// The longest rejoin delay.
const REJOIN_DELAY: Duration = Duration::from_secs(60);

/// A second node with the id of a member, at another address, is rejected.
pub(super) const TWIN: Schedule = Schedule {
    name: "twin",
    text: "a second node with the id of a member starts: rejected, no view changes",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::Twins,
    run: twin,
};

/// A hello that a member sent before it joined does not mean that it has left the view.
pub(super) const LATE_HELLO: Schedule = Schedule {
    name: "late-hello",
    text: "hellos of a node that joins arrive when it has joined already",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::LateHellos,
    run: late_hello,
};

/// A node that receives nothing is not invited.
pub(super) const DEAF_STARTER: Schedule = Schedule {
    name: "deaf-starter",
    text: "a node whose rejoin is delayed receives nothing any more: it is never invited",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::DeafStarters,
    run: deaf_starter,
};

/// A node proves that it is running by answering a fresh challenge. So replayed
/// datagrams of an earlier daemon must have no effect.
pub(super) const ECHOES: Schedule = Schedule {
    name: "echoes",
    text: "a node restarts and coordinates, and its first datagrams are replayed",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::Echoes,
    run: echoes,
};

fn echoes(world: &mut World, _: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token_timeout(world) * 2;
    world.run_for(span)?;

    // Two restarts leave datagrams of earlier daemons behind.
    let host = world.draw_host();
    for _ in 0..2 {
        world.crash(host);
        world.run_for(Duration::from_millis(100))?;
        world.start(host);
        _ = wait_for(world, span, is_fully_formed)?;
    }

    // All others restart, which makes the host the coordinator. Then all nodes would be affected if
    // they mistook a replay for a restart of that host.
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

/// A random host other than the coordinator.
fn any_member(world: &World, prng: &mut Prng) -> Option<usize> {
    let coordinator = faults::coordinator(world)?;
    shuffled(world, prng).into_iter().find(|&host| host != coordinator)
}

fn twin(world: &mut World, _: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token_timeout(world) * 2;
    world.run_for(span)?;

    let original = world.draw_host();
    let cluster = (*world.cluster()).clone();
    let is_observed = false;
    let twin = world.add_host(cluster, world.hosts[original].node, is_observed);
    world.start(twin);

    // The host is removed even if the check fails.
    let result = stay_quiet(world, span * 4);
    world.remove_last_host();
    result?;
    Ok(true)
}

fn late_hello(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token_timeout(world) * 2;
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

    // The node joins again, and half of its hellos are delayed by up to 0.6 token timeouts.
    world.late_hellos = Some((host, token_timeout(world) * 6 / 10));
    world.start(host);
    let joined = wait_for(world, span * 4, is_fully_formed)?;
    world.late_hellos = None;
    if joined {
        stay_quiet(world, span)?;
    }
    Ok(true)
}

/// A node comes and goes until its rejoin is delayed. It keeps sending hellos, but stops receiving
/// just before the delay ends.
fn deaf_starter(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    let span = token_timeout(world) * 2;
    world.run_for(span)?;

    let Some(host) = any_member(world, prng) else { return Ok(false) };
    let rest = others(world, &[host]);
    let cluster = world.cluster();
    // If its votes are needed, the delay is short.
    if cluster.two_node || !cluster.suffices(rest.iter().map(|&host| world.hosts[host].node)) {
        return Ok(false);
    }

    let Some(lost_at) = come_and_go(world, host, &rest)? else { return Ok(true) };
    // The node must be deaf before the delay ends. The coordinator's clock may be fast, so this
    // waits a little less than the whole delay.
    world.run_until(lost_at + nanos(REJOIN_DELAY * 98 / 100))?;
    world.run_for(Duration::from_millis(200))?;
    let inward = paths_to(world, host);
    world.cut(&inward);

    world.installed.clear();
    world.run_for(span * 10)?;
    let views = world.installed.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, views == 0, format!("{views} views for a node that receives nothing"))?;
    heal(world)?;
    Ok(true)
}

/// Cuts a host off and reconnects it, until its rejoin is delayed for long. Returns when it was
/// last lost, or `None` if no such delay came about.
fn come_and_go(world: &mut World, host: usize, rest: &[usize]) -> Result<Option<Real>, Violation> {
    let within = token_timeout(world) * 2;
    let paths = paths_to_and_from(world, host);
    for _ in 0..3 {
        world.cut(&paths);
        let is_evicted = wait_for(world, within, |world| together(world, rest))?;
        let lost_at = world.now;
        world.repair(&paths);
        if !is_evicted {
            return Ok(None);
        }

        // The first delay is only a second. If the node is not back after this time, it has got a
        // long one.
        if !wait_for(world, within * 2 + Duration::from_secs(2), is_fully_formed)? {
            return Ok(Some(lost_at));
        }
    }
    Ok(None)
}
