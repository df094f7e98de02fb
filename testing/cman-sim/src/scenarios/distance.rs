//! What a few messages cost, in one site and between distant ones.

use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{expect, member, nothing_changed, settle, token},
    message_helpers::{delivered_in_order, send},
};
use crate::{
    network::Quality,
    violation::{Check, Violation},
    world::World,
};

const CASES: [(&str, &str, usize, PlainPlay); 2] = [
    // R-54o, R-164, R-173.
    ("quiet-stream", "a message costs its unit, its record, and little else", 3, quiet_stream),
    //
    ("distant-sites", "a long round trip causes no repetitions and no view", 3, distant_sites),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

const MESSAGES: u64 = 300;

/// The datagrams and bytes that all nodes send while one member sends 100 messages a second.
fn cost(world: &mut World) -> Result<(u64, u64), Violation> {
    let sent = |world: &World| {
        let all = world.hosts.iter().map(|host| host.sent);
        all.fold((0, 0), |sum, it| (sum.0 + it.datagrams, sum.1 + it.bytes))
    };
    world.start_delivery_log();
    let (sender, before, mut keys) = (member(world), sent(world), Vec::new());
    for _ in 0..MESSAGES {
        keys.push(send(world, sender, 64)?);
        world.run_for(Duration::from_millis(10))?;
    }
    world.run_for(token(world) / 2)?;
    delivered_in_order(world, &world.living(), &keys)?;
    let after = sent(world);
    Ok((after.0 - before.0, after.1 - before.1))
}

fn quiet_stream(world: &mut World) -> Check {
    settle(world)?;
    let (datagrams, _) = cost(world)?;
    expect(world, datagrams <= MESSAGES * 3, format!("{datagrams} datagrams, {MESSAGES} messages"))
}

fn distant_sites(world: &mut World) -> Check {
    settle(world)?;
    let (_, needed) = cost(world)?;
    for round_trip in [Duration::from_millis(20), Duration::from_millis(100), token(world) / 12] {
        let (latency, jitter) = (round_trip * 9 / 20, round_trip / 20);
        world.network.heal(Quality { latency, jitter, ..Quality::QUIET });
        let (_, bytes) = cost(world)?;
        let what = format!("{bytes} bytes at {round_trip:?}, and {needed} in one site");
        expect(world, bytes * 2 <= needed * 3, what)?;
    }
    nothing_changed(world)
}
