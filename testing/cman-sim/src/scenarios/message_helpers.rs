//! Steps that scenarios about messages share: sending, and checking deliveries.
//!
//! A [`Key`] identifies one message. The checks read the delivery log of the world, so a scenario
//! has to call [`World::start_delivery_log`] before it sends.

use cman_node::StreamStats;
use core::time::Duration;

use super::helpers::{NOT_SAFE, coordinator, expect, member, nothing_changed, token_timeout};
use crate::{
    checkers::messages::Key,
    clock::nanos,
    host::ProposalStage,
    violation::{Check, Violation},
    world::{World, delivery_log::LoggedDelivery},
};

/// Sends a message of `length` bytes from a host. Fails if its node does not accept the message.
pub(super) fn send(world: &mut World, host: usize, length: usize) -> Result<Key, Violation> {
    let accepted = world.send_message(host, length, NOT_SAFE);
    expect(world, accepted.is_some(), format!("host {host} may send a message"))?;
    // `expect` has already failed if there is no key.
    accepted.ok_or_else(|| Violation::new("scenario", &[], "no message was accepted".to_owned()))
}

/// The deliveries of a message at a host.
pub(super) fn deliveries_of(
    world: &World,
    host: usize,
    key: Key,
) -> impl Iterator<Item = &LoggedDelivery> {
    world
        .logged_deliveries()
        .iter()
        .filter(move |delivery| delivery.host == host && delivery.key == key)
}

/// Whether all of these hosts have delivered a message.
pub(super) fn all_delivered(world: &World, hosts: &[usize], key: Key) -> bool {
    hosts.iter().all(|&host| deliveries_of(world, host, key).next().is_some())
}

/// Fails if one of these hosts has delivered the message. `what` says why none of them should.
pub(super) fn none_delivered(world: &mut World, hosts: &[usize], key: Key, what: &str) -> Check {
    let receiver =
        hosts.iter().find(|&&host| deliveries_of(world, host, key).next().is_some()).copied();
    expect(world, receiver.is_none(), format!("{what}: but {receiver:?} has delivered {key:?}"))
}

/// Fails unless each of these hosts has delivered each of the messages once, in this order.
pub(super) fn delivered_in_order(world: &mut World, hosts: &[usize], keys: &[Key]) -> Check {
    for &host in hosts {
        let deliveries = world.logged_deliveries().iter().filter(|delivery| delivery.host == host);
        let delivered: Vec<Key> =
            deliveries.map(|delivery| delivery.key).filter(|key| keys.contains(key)).collect();
        expect(
            world,
            delivered == keys,
            format!("host {host} delivered {delivered:?}, not {keys:?}"),
        )?;
    }
    Ok(())
}

/// Runs up to the exact instant at which `holds` becomes true. Fails if that takes longer than
/// `within`.
pub(super) fn wait_for_moment(
    world: &mut World,
    within: Duration,
    what: &str,
    holds: impl Fn(&World) -> bool,
) -> Check {
    let end = world.now + nanos(within);
    let is_reached = holds(world) || world.run_while(end, |world| !holds(world))?;
    expect(world, is_reached, format!("not within {} ms: {what}", within.as_millis()))
}

/// Waits for the instant at which all of these hosts have delivered a message.
pub(super) fn wait_delivered(
    world: &mut World,
    within: Duration,
    hosts: &[usize],
    key: Key,
) -> Check {
    let what = format!("hosts {hosts:?} deliver {key:?}");
    wait_for_moment(world, within, &what, |world| all_delivered(world, hosts, key))
}

/// Lets the coordinator and then a member send a message after a long idle time. Fails unless each
/// message is delivered everywhere at once, and the view stays the same.
pub(super) fn send_after_pauses(world: &mut World) -> Check {
    for sender in [coordinator(world), member(world)] {
        world.run_for(token_timeout(world) * 3)?;
        world.start_delivery_log();
        let length = 100;
        let key = send(world, sender, length)?;
        wait_delivered(world, token_timeout(world) / 10, &world.running_hosts(), key)?;
    }

    world.run_for(token_timeout(world) * 5)?;
    nothing_changed(world)
}

/// Waits until one of these hosts, while it proposes a new view, enters `stage`. Returns that host.
pub(super) fn wait_stage(
    world: &mut World,
    within: Duration,
    hosts: &[usize],
    stage: ProposalStage,
) -> Result<usize, Violation> {
    // A host that is in this stage already must not count until it makes another proposal.
    let before: Vec<_> = world.hosts.iter().map(|host| host.proposing).collect();
    let has_entered = |world: &World, host: usize| {
        let proposal = world.hosts[host].proposing;
        proposal != before[host] && proposal.is_some_and(|(_, current)| current == stage)
    };
    let find_proposer =
        |world: &World| hosts.iter().copied().find(|&host| has_entered(world, host));

    wait_for_moment(world, within, "a view change comes so far", |world| {
        find_proposer(world).is_some()
    })?;
    find_proposer(world)
        .ok_or_else(|| Violation::new("scenario", &[], "no node proposes".to_owned()))
}

/// Fails if a node has installed a view since the cluster settled. `what` says why none should.
pub(super) fn nothing_installed(world: &mut World, what: &str) -> Check {
    let views = world.installed.clone();
    expect(world, views.is_empty(), format!("{what}, but views were installed: {views:?}"))
}

/// The message counters of a host in its current view. They are zero if it has no view.
pub(super) fn stats(world: &World, host: usize) -> StreamStats {
    let running = world.hosts[host].running.as_ref();
    running.and_then(|running| running.node.stream_stats()).unwrap_or_default()
}

/// The network paths from each host in `from` to each host in `to`.
pub(super) fn paths(from: &[usize], to: &[usize]) -> Vec<(usize, usize)> {
    from.iter().flat_map(|&a| to.iter().map(move |&b| (a, b))).collect()
}
