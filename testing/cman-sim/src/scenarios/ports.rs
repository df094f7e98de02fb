//! A scenario in which clients on all nodes bind the same port, and keep sending to it through
//! packet loss, a crash and a partition.
//!
//! A *port* is a number to which cman's clients address messages, and a *binder* is the client that
//! has bound it on a node. The simulator compares the events that the binders receive, and fails
//! the run if they differ (PT-07 to PT-09, G-02). The scenario itself checks that the nodes agree
//! on how many of them have bound the port.
//!
//! `settle` forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are
//! in one view again.

use cman_node::Session;
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        all_hosts, coordinator, expect, heal, member, others, settle, split, token_timeout, until,
        wait_together,
    },
};
use crate::{
    cluster::Cluster,
    random_run::is_fully_formed,
    violation::Check,
    world::{World, action::Action},
};

const NODES: usize = 5;
const PORT: u8 = 11;

/// One datagram in twenty is lost.
const LOSS_PER_MILLION: u64 = 50_000;

/// The time between two messages.
const SEND_INTERVAL: Duration = Duration::from_millis(5);
/// The largest message, in bytes.
const LENGTH_MAX: u64 = 1492;

/// The simulator must have compared at least this many events, or the run proves too little.
const COMPARED_MIN: u64 = 4_000;

pub(super) fn all() -> Vec<Scenario> {
    vec![Scenario::new(
        "ports-of-all-nodes",
        "5 % loss, a crash, a partition: binders receive the same events and bindings",
        Cluster::plain(NODES),
        port_clients,
    )]
}

/// The client that binds the port on each host.
const BINDER: Session = Session(1000);

/// Lets random binders send messages for `span`. One message in four goes to a single node, and the
/// others go to all nodes.
fn send_for(world: &mut World, prng: &mut Prng, span: Duration) -> Check {
    for _ in 0..span.as_millis() / SEND_INTERVAL.as_millis() {
        world.run_for(SEND_INTERVAL)?;
        let host = world.draw_host();
        let receiver = world.draw_host();
        let to = if prng.below(4) == 0 { Some(world.hosts[receiver].node) } else { None };
        let length = usize::try_from(prng.below(LENGTH_MAX + 1)).unwrap_or(0);
        world.send_to_port(host, BINDER, to, PORT, length);
    }
    Ok(())
}

/// The number of nodes that have bound the port, according to the node of a host.
fn bound_nodes(world: &World, host: usize) -> usize {
    let running = world.hosts[host].running.as_ref();
    running.map_or(0, |running| {
        running.node.all_ports().filter(|(_, ports)| ports.contains(PORT)).count()
    })
}

/// Waits until `count` nodes have bound the port according to these hosts.
fn wait_bound(world: &mut World, hosts: &[usize], count: usize) -> Check {
    let what = format!("{count} nodes have bound the port, according to hosts {hosts:?}");
    let all_agree = |world: &World| hosts.iter().all(|&host| bound_nodes(world, host) == count);
    until(world, token_timeout(world) * 2, &what, all_agree)
}

fn port_clients(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut quality = world.options.quality;
    quality.loss = LOSS_PER_MILLION;
    world.apply(Action::Quality(quality));

    let all = all_hosts(world);

    for &host in &all {
        let bound = world.bind_port(host, BINDER, PORT);
        expect(world, bound, "each node has its own port")?;
    }

    send_for(world, prng, Duration::from_secs(4))?;
    wait_bound(world, &all, NODES)?;

    // A member crashes, and its binding disappears.
    let restarting = member(world);
    let rest = others(world, &[restarting]);
    world.crash(restarting);
    send_for(world, prng, token_timeout(world) * 2)?;
    wait_together(world, token_timeout(world) * 4, &rest)?;
    wait_bound(world, &rest, NODES - 1)?;

    // The member returns without its client, which then binds the port again. `heal` also ends the
    // packet loss, so that is switched on again.
    heal(world)?;
    world.apply(Action::Quality(quality));
    until(world, token_timeout(world) * 2, "all are in step", is_fully_formed)?;
    wait_bound(world, &all, NODES - 1)?;
    let bound = world.bind_port(restarting, BINDER, PORT);
    expect(world, bound, "the port is free for the new incarnation")?;
    send_for(world, prng, Duration::from_secs(2))?;
    wait_bound(world, &all, NODES)?;

    // Two nodes are partitioned off for a while, and then know only their own bindings.
    let another_member = others(world, &[restarting, coordinator(world)])[0];
    let side = [restarting, another_member];
    let paths = split(world, &side);
    send_for(world, prng, token_timeout(world) * 3)?;
    wait_together(world, token_timeout(world) * 4, &side)?;
    wait_bound(world, &side, side.len())?;
    world.repair(&paths);
    heal(world)?;
    wait_bound(world, &all, NODES)?;

    // When the senders have stopped, every accepted message must have been delivered, which
    // `check_idle` verifies.
    send_for(world, prng, Duration::from_secs(2))?;
    world.run_for(token_timeout(world))?;
    world.check_idle(coordinator(world))?;

    // The events of a view are compared when it ends, so a crash ends the last one.
    world.crash(member(world));
    world.run_for(token_timeout(world) * 2)?;
    let compared = world.ports.compared();
    world.log_world(&format!("{compared} events compared"));
    expect(world, compared >= COMPARED_MIN, format!("only {compared} events were compared"))
}
