//! Scenarios that measure how much traffic a light stream of messages causes, within one site and
//! between distant sites.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{expect, member, nothing_changed, settle, token_timeout},
    message_helpers::{delivered_in_order, send},
};
use crate::{
    network::Quality,
    violation::{Check, Violation},
    world::World,
};

/// The name, description, number of nodes and function of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 2] = [
    // Besides the datagram with the message (its unit), only the record of its place in the common
    // order has to be sent (R-54o, R-164, R-173).
    ("quiet-stream", "a message costs its unit, its record, and little else", 3, quiet_stream),
    // A datagram that is still on its way must not be taken for lost.
    ("distant-sites", "a long round trip causes no repetitions and no view", 3, distant_sites),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

const MESSAGE_BYTES: usize = 64;
const MESSAGES: u64 = 300;

/// Lets one member send [`MESSAGES`] messages, 100 per second. Returns how many datagrams and how
/// many bytes all nodes have sent meanwhile.
fn measure_traffic(world: &mut World) -> Result<(u64, u64), Violation> {
    let datagrams = |world: &World| world.hosts.iter().map(|host| host.sent.datagrams).sum::<u64>();
    let bytes = |world: &World| world.hosts.iter().map(|host| host.sent.bytes).sum::<u64>();
    let datagrams_before = datagrams(world);
    let bytes_before = bytes(world);

    world.start_delivery_log();
    let sender = member(world);
    let mut keys = Vec::new();
    for _ in 0..MESSAGES {
        keys.push(send(world, sender, MESSAGE_BYTES)?);
        world.run_for(Duration::from_millis(10))?;
    }
    world.run_for(token_timeout(world) / 2)?;
    delivered_in_order(world, &world.running_hosts(), &keys)?;

    Ok((datagrams(world) - datagrams_before, bytes(world) - bytes_before))
}

fn quiet_stream(world: &mut World) -> Check {
    settle(world)?;
    let (datagrams, _) = measure_traffic(world)?;
    // One datagram has the message and one its order record. A third allows for all other traffic.
    expect(world, datagrams <= MESSAGES * 3, format!("{datagrams} datagrams, {MESSAGES} messages"))
}

/// Distance may add at most half to the bytes that the same messages need within one site.
fn distant_sites(world: &mut World) -> Check {
    settle(world)?;
    let (_, local_bytes) = measure_traffic(world)?;

    for round_trip in
        [Duration::from_millis(20), Duration::from_millis(100), token_timeout(world) / 12]
    {
        // Each direction takes between 45 % and 50 % of the round trip.
        let latency = round_trip * 9 / 20;
        let jitter = round_trip / 20;
        world.network.heal(Quality { latency, jitter, ..Quality::QUIET });

        let (_, bytes) = measure_traffic(world)?;
        let what = format!("{bytes} bytes at {round_trip:?}, and {local_bytes} in one site");
        expect(world, bytes * 2 <= local_bytes * 3, what)?;
    }
    nothing_changed(world)
}
