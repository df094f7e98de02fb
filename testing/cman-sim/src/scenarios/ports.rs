//! Clients of all nodes have bound the same port and write to it, whatever happens to the network.

use cman_node::Session;
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        coordinator, expect, heal, member, others, settle, split, token, until, wait_together,
    },
};
use crate::{
    cluster::Cluster,
    random_run::is_whole,
    violation::Check,
    world::{World, action::Action},
};

const NODES: usize = 5;
const PORT: u8 = 11;

/// One datagram in twenty is lost.
const LOSS: u64 = 50_000;

/// The time between two messages, and their length.
const STEP: Duration = Duration::from_millis(5);
const LENGTH: u64 = 1492;

/// Events that must have been compared at least, so that the scenario proves something.
const COMPARED_MIN: u64 = 4_000;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        // PT-07 to PT-09, G-02.
        Scenario::new(
            "ports-of-all-nodes",
            "5 % loss, a crash, a partition: binders receive the same events and bindings",
            Cluster::plain(NODES),
            port_clients,
        ),
    ]
}

/// The client of each host that has the port.
const BINDER: Session = Session(1000);

/// For this time, random clients send to the port of all nodes or of one.
fn write(world: &mut World, prng: &mut Prng, span: Duration) -> Check {
    for _ in 0..span.as_millis() / STEP.as_millis() {
        world.run_for(STEP)?;
        let host = world.draw_host();
        let to = world.draw_host();
        let to = (prng.below(4) == 0).then_some(world.hosts[to].node);
        let length = usize::try_from(prng.below(LENGTH + 1)).unwrap_or(0);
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
    let all = |world: &World| hosts.iter().all(|&host| bound_nodes(world, host) == count);
    until(world, token(world) * 2, &what, all)
}

fn port_clients(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let mut quality = world.options.quality;
    quality.loss = LOSS;
    world.apply(Action::Quality(quality));
    let all = others(world, &[]);
    for &host in &all {
        let bound = world.bind_port(host, BINDER, PORT);
        expect(world, bound, "each node has its own port")?;
    }
    write(world, prng, Duration::from_secs(4))?;
    wait_bound(world, &all, NODES)?;
    // One dies, and comes back without its client.
    let lost = member(world);
    let rest = others(world, &[lost]);
    world.crash(lost);
    write(world, prng, token(world) * 2)?;
    wait_together(world, token(world) * 4, &rest)?;
    wait_bound(world, &rest, NODES - 1)?;
    heal(world)?;
    world.apply(Action::Quality(quality));
    until(world, token(world) * 2, "all are in step", is_whole)?;
    wait_bound(world, &all, NODES - 1)?;
    let bound = world.bind_port(lost, BINDER, PORT);
    expect(world, bound, "the port is free for the new incarnation")?;
    write(world, prng, Duration::from_secs(2))?;
    wait_bound(world, &all, NODES)?;
    // Two are apart for a while, and go on by themselves.
    let side = [lost, others(world, &[lost, coordinator(world)])[0]];
    let paths = split(world, &side);
    write(world, prng, token(world) * 3)?;
    wait_together(world, token(world) * 4, &side)?;
    wait_bound(world, &side, 2)?;
    world.mend(&paths);
    heal(world)?;
    wait_bound(world, &all, NODES)?;
    write(world, prng, Duration::from_secs(2))?;
    world.run_for(token(world))?;
    world.check_idle(coordinator(world))?;
    // Events of the last view are compared when it ends.
    world.crash(member(world));
    world.run_for(token(world) * 2)?;
    let compared = world.ports.compared();
    world.log_world(&format!("{compared} events compared"));
    expect(world, compared >= COMPARED_MIN, format!("only {compared} events were compared"))
}
