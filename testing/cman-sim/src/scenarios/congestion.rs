//! Scenarios in which programs send more than a link can carry.
//!
//! The flooding programs have to slow down, and nobody else may suffer. To measure that, each host
//! also runs a bystander: a program that sends a small message now and then, and notes how long its
//! delivery takes.
//!
//! Messages travel in units of one datagram each. The protocol adds order records, which give each
//! unit its place in the common order, acknowledgements, and repairs of lost units.

use cman_node::Session;
use cman_replicated::{LockOutcome, LockRequest};
use cman_types::{Prng, lock::LockTerms};
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{PERCENT, SAFE, coordinator, deputy, expect, member, nothing_changed},
    message_helpers::stats,
    programs::Programs,
};
use crate::{
    capacity::{Cable, Capacity},
    cluster::Cluster,
    locks,
    violation::Check,
    world::World,
};

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// The longest time that a bystander may wait for its message.
const RESPONSIVE: Duration = Duration::from_millis(500);

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
const MESSAGE_BYTES: usize = 64 * KIB;

/// The size of a full frame on the wire, and of the payload in it.
const FRAME_BYTES: u64 = 1442;
const FRAME_PAYLOAD_BYTES: u64 = 1270;
const BYTES_PER_MEGABIT: u64 = 125_000;

/// The function of a scenario. Its `Duration` is the length of the queue in front of each cable,
/// given as the time that the cable needs to drain it.
type QueueSteps = fn(&mut World, Duration) -> Check;

/// Scenarios that run with both a short and a long queue. Senders must adapt to the slowest link,
/// and must not repeat units that are merely delayed.
const ON_EACH_NETWORK: [(&str, &str, QueueSteps); 4] = [
    ("slow-port", "one member has 100 Mbit/s, and the sender a gigabit", |world, queue| {
        slow_port(world, queue, member)
    }),
    (
        "slow-coordinator",
        "the coordinator has 100 Mbit/s, and the sender a gigabit",
        |world, queue| slow_port(world, queue, coordinator),
    ),
    ("slow-links", "all links have 20 Mbit/s, and all nodes flood", slow_links),
    ("slow-large-messages", "messages of 1 MiB cross links of 10 Mbit/s", large_messages),
];

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
const CASES: [(&str, &str, usize, PlainSteps); 4] = [
    //
    (
        "flood-behind-safe-message",
        "no backlog grows while a dead member blocks the delivery",
        5,
        blocked_delivery,
    ),
    //
    ("port-falls-back", "a port drops to 100 Mbit/s in the middle of a flood", 3, port_falls_back),
    ("flood-with-loss", "random loss is not mistaken for congestion", 5, random_loss),
    ("flood-at-a-distance", "a long round trip is not mistaken for a queue", 3, distance),
];

pub(super) fn all() -> Vec<Scenario> {
    let mut all: Vec<_> = CASES.into_iter().map(Scenario::plain).collect();

    for (name, text, steps) in ON_EACH_NETWORK {
        // A short queue drops datagrams before it delays them much; a long one does the reverse.
        for (network, multicast, queue) in
            [("multicast-short-queue", true, 10 * MS), ("unicast-long-queue", false, 2 * SECOND)]
        {
            let cluster = Cluster { multicast, ..Cluster::plain(3) };
            let steps = move |world: &mut World, _: &mut Prng| steps(world, queue);
            all.push(Scenario::new(format!("{name}-{network}"), text, cluster, steps));
        }
    }

    let text = "one member has 4 Mbit/s, and a program beside the sender takes free locks";
    all.push(Scenario::new("lock-beside-flood", text, Cluster::plain(3), |world, _| {
        lock_beside_flood(world)
    }));
    all
}

/// Gives these hosts cables that carry `megabits` per second.
pub(super) fn limit(world: &mut World, hosts: &[usize], megabits: u64, queue: Duration) {
    // A switch keeps the order of the datagrams on each path.
    world.network.quality.jitter = Duration::ZERO;
    for &host in hosts {
        world.network.cables.insert(host, Cable::new(Capacity { megabits, queue }));
    }
}

/// A cable has carried `carried_bytes` within `span` to transport `payload_bytes`. Fails unless the
/// payload has kept it at least 70 % busy, and the protocol has added at most 30 %. Order records
/// and acknowledgements alone add up to 15 %, if each unit gets an order record of its own.
fn expect_efficient(
    world: &mut World,
    megabits: u64,
    span: Duration,
    (payload_bytes, carried_bytes): (u64, u64),
) -> Check {
    let needed_bytes = (payload_bytes * FRAME_BYTES / FRAME_PAYLOAD_BYTES).max(1);
    // Both shares are in percent.
    let used = needed_bytes * 100 / (megabits * BYTES_PER_MEGABIT * span.as_secs());
    let added = carried_bytes.saturating_sub(needed_bytes) * 100 / needed_bytes;

    let what =
        format!("the flood has used {used} % of the link, and the protocol has added {added} %");
    world.log_world(&what);
    expect(world, used >= 70 && added <= 30, what)
}

/// The host that `choose` picks has a slow port, and the coordinator's deputy floods.
fn slow_port(world: &mut World, queue: Duration, choose: fn(&World) -> usize) -> Check {
    let mut programs = Programs::start(world)?;
    let slow = choose(world);
    let span = 4 * SECOND;
    limit(world, &world.running_hosts(), 1000, queue);
    limit(world, &[slow], 100, queue);

    programs.flood(&[deputy(world)], MESSAGE_BYTES);
    programs.run_for(world, span)?;
    programs.expect_undisturbed(world, RESPONSIVE)?;

    // The operator learns which node is slow.
    let sender = &world.hosts[deputy(world)];
    let now = sender.clock.local(world.now);
    let named = sender.running.as_ref().and_then(|running| running.node.bottleneck(now));
    expect(world, named == Some(world.hosts[slow].node), format!("the sender blames {named:?}"))?;

    let carried_bytes = world.network.cables[&slow].incoming.carried_bytes;
    expect_efficient(world, 100, span, (programs.hosts[slow].delivered_bytes, carried_bytes))
}

fn slow_links(world: &mut World, queue: Duration) -> Check {
    let mut programs = Programs::start(world)?;
    let all = world.running_hosts();
    let span = 6 * SECOND;
    limit(world, &all, 20, queue);

    programs.flood(&all, MESSAGE_BYTES);
    programs.run_for(world, span)?;
    programs.expect_undisturbed(world, RESPONSIVE)?;

    // The senders do not get equal shares, so only the busiest direction of one cable is checked.
    // Each pair is its payload and the bytes that it has carried.
    let mut busiest = (0, 0);
    for (host, cable) in programs.hosts.iter().zip(world.network.cables.values()) {
        let incoming = (host.delivered_bytes - host.own_bytes, cable.incoming.carried_bytes);
        let outgoing = (host.own_bytes * copies(world), cable.outgoing.carried_bytes);
        busiest = busiest.max(incoming).max(outgoing);
    }
    expect_efficient(world, 20, span, busiest)
}

/// How many copies of each unit cross the sender's cable: one for all receivers, or one for each.
fn copies(world: &World) -> u64 {
    if world.hosts[0].cluster.multicast { 1 } else { world.hosts.len() as u64 - 1 }
}

fn large_messages(world: &mut World, queue: Duration) -> Check {
    let mut programs = Programs::start(world)?;
    let sender = member(world);
    let span = 20 * SECOND;
    limit(world, &world.running_hosts(), 10, queue);

    programs.flood(&[sender], MIB);
    programs.run_for(world, span)?;
    // The sender's bystander has to wait for one large message, which takes 2 s with unicast.
    programs.expect_undisturbed(world, 3 * SECOND)?;

    let payload_bytes = programs.hosts[sender].delivered_bytes * copies(world);
    let carried_bytes = world.network.cables[&sender].outgoing.carried_bytes;
    expect_efficient(world, 10, span, (payload_bytes, carried_bytes))
}

fn port_falls_back(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    limit(world, &world.running_hosts(), 1000, 50 * MS);
    programs.flood(&[deputy(world)], MESSAGE_BYTES);
    programs.run_for(world, 200 * MS)?;

    limit(world, &[member(world)], 100, 20 * MS);
    programs.run_for(world, 3 * SECOND)?;
    // What was accepted at the old rate takes ten times as long now.
    programs.expect_undisturbed(world, 2 * RESPONSIVE)
}

/// Runs the programs for `seconds`. Each host must receive at least `kilobytes_min` per second.
fn expect_rate(
    world: &mut World,
    programs: &mut Programs,
    seconds: u64,
    kilobytes_min: u64,
) -> Check {
    for host in &mut programs.hosts {
        host.delivered_bytes = 0;
    }
    programs.run_for(world, Duration::from_secs(seconds))?;

    let kilobytes = programs.hosts.iter().map(|host| host.delivered_bytes / 1000 / seconds).min();
    let what =
        format!("the flood has reached {kilobytes:?} kB/s; at least {kilobytes_min} expected");
    world.log_world(&what);
    expect(world, kilobytes >= Some(kilobytes_min), what)
}

fn random_loss(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    limit(world, &world.running_hosts(), 200, 200 * MS);
    programs.flood(&[member(world)], MESSAGE_BYTES);

    world.network.quality.loss = 5 * PERCENT;
    let seconds = 1;
    let kilobytes_min = 10_000;
    expect_rate(world, &mut programs, seconds, kilobytes_min)?;

    // Under heavy loss, one unlucky repair can take a second, so the average needs more time.
    world.network.quality.loss = 30 * PERCENT;
    let seconds = 5;
    let kilobytes_min = 500;
    expect_rate(world, &mut programs, seconds, kilobytes_min)
}

fn distance(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    limit(world, &world.running_hosts(), 50, SECOND);
    world.network.quality.latency = 25 * MS;

    programs.flood(&[member(world)], MESSAGE_BYTES);
    programs.run_for(world, 3 * SECOND)?;

    // That is about 70 % of the payload that 50 Mbit/s can carry.
    let kilobytes_min = 3_800;
    let seconds = 1;
    expect_rate(world, &mut programs, seconds, kilobytes_min)?;
    programs.expect_undisturbed(world, RESPONSIVE)
}

fn blocked_delivery(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    let sender = deputy(world);
    limit(world, &world.running_hosts(), 200, 50 * MS);
    programs.flood(&[sender], MESSAGE_BYTES);
    programs.run_for(world, 200 * MS)?;

    // A safe message waits until all members have it, and holds up all later messages. The flood
    // must stop instead of piling up behind it.
    world.crash(member(world));
    world.send_message(coordinator(world), 10, SAFE);
    programs.run_for(world, SECOND)?;

    let held_bytes = stats(world, sender).held_bytes;
    expect(world, held_bytes < 2 * MIB, format!("{held_bytes} bytes wait for their delivery"))
}

/// A request for a lock waits behind the messages of its own node, which have to pass the slowest
/// link. On a still slower link the grant would take longer than this scenario allows,
/// which is a known limit (R-55o).
fn lock_beside_flood(world: &mut World) -> Check {
    /// The client that requests the locks.
    const KEEPER: Session = Session(103);
    const MEGABITS: u64 = 4;
    /// A queue of 256 KB at that rate.
    const QUEUE: Duration = Duration::from_millis(512);
    const REQUESTS: usize = 4;

    let mut programs = Programs::start(world)?;
    let sender = deputy(world);
    limit(world, &[member(world)], MEGABITS, QUEUE);
    programs.flood(&[sender], MESSAGE_BYTES);

    for (id, name) in (0..).zip((0..REQUESTS).filter_map(locks::name)) {
        programs.run_for(world, 3 * SECOND)?;
        let request = LockRequest::Acquire { id, terms: LockTerms::new(name) };
        world.client_request(sender, KEEPER, request);
        programs.run_for(world, SECOND)?;

        let is_granted = world
            .lock_events
            .drain(..)
            .any(|(_, _, event)| matches!(event.outcome, LockOutcome::Granted(_)));
        expect(world, is_granted, "a free lock is granted within a second")?;
    }
    nothing_changed(world)
}
