//! The data port of a node is blocked while everything else works: a firewall that admits only the
//! control port.

use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, coordinator, deputy, expect, few_views, heal, kept_quorum, lose_frames, member,
        nothing_changed, others, settle, together, token, until, wait_together,
    },
    message_helpers::{send_after_pauses, wait_stage},
};
use crate::{
    clock::nanos,
    data_port::DataPorts,
    host::ProposalStage,
    violation::{Check, Violation},
    world::World,
};

const CASES: [(&str, &str, usize, PlainPlay); 13] = [
    //
    (
        "no-data-from-the-start",
        "a node starts and receives no messages: it is not admitted until it does",
        5,
        from_the_start,
    ),
    //
    (
        "no-data-anywhere",
        "all data ports are blocked: each node stays in a view of its own",
        5,
        |world| anywhere(world, DataPorts::close),
    ),
    //
    (
        "no-data-for-the-coordinator",
        "the coordinator gets no messages any more: the others go on without it, once",
        5,
        for_the_coordinator,
    ),
    //
    (
        "no-data-from-half",
        "half of the members report messages that the coordinator lacks: quorum needs them",
        5,
        from_half,
    ),
    //
    (
        "no-data-after-one-ack",
        "the coordinator's port fails between two acknowledgements: it evicts nobody",
        3,
        after_one_ack,
    ),
    //
    (
        "no-data-after-one-snapshot",
        "the coordinator's port fails between two snapshots: it evicts nobody",
        3,
        after_one_snapshot,
    ),
    //
    (
        "no-data-for-two-tokens",
        "the coordinator's port opens again while it probes: nobody is evicted",
        3,
        opens_again,
    ),
    // G-24, R-207.
    (
        "no-data-until-the-deadline",
        "a snapshot arrives just after its deadline: nobody is evicted",
        3,
        late_snapshot,
    ),
    //
    (
        "no-data-by-multicast",
        "multicast passes on the control port alone: messages after pauses come all the same",
        5,
        by_multicast,
    ),
    //
    (
        "no-data-but-answers",
        "all firewalls admit only replies: each node stays in a view of its own",
        5,
        |world| anywhere(world, DataPorts::guard),
    ),
    //
    (
        "no-data-but-answers-later",
        "a firewall that admits only replies is switched on: its node is evicted once",
        5,
        firewall_later,
    ),
    // G-24, R-56o.
    (
        "no-data-for-two",
        "two members receive no messages any more: both are evicted at once",
        7,
        for_two,
    ),
    // G-24.
    (
        "no-data-after-joining",
        "a new member receives no messages, and safe ones wait for it: only it is evicted",
        7,
        after_joining,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// Two tokens (R-56o), three heartbeats, and the view change.
fn eviction_time(world: &World) -> Duration {
    token(world) * 235 / 100
}

fn from_the_start(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let left = others(world, &[victim]);
    world.crash(victim);
    wait_together(world, token(world) * 2, &left)?;
    world.installed.clear();
    world.network.data.close(victim);
    world.start(victim);
    world.run_for(token(world) * 30)?;
    let calm = together(world, &left) && all_claim(world, &left);
    expect(world, calm, "the others do not notice it")?;
    // Its own view, in which it is alone.
    few_views(world, 1)?;
    heal(world)
}

fn anywhere(world: &mut World, close: fn(&mut DataPorts, usize)) -> Check {
    (0..5).for_each(|host| close(&mut world.network.data, host));
    (0..5).for_each(|host| world.start(host));
    world.run_for(token(world) * 30)?;
    few_views(world, 1)?;
    let alone = (0..5).all(|host| together(world, &[host]));
    expect(world, alone, "each is in a view of its own")?;
    heal(world)
}

/// To the coordinator it looks as if all the others were behind.
fn for_the_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let first = coordinator(world);
    let left = others(world, &[first]);
    world.network.data.close(first);
    _ = world.send_message(left[0], 100, false);
    world.run_for(token(world) * 19 / 10)?;
    nothing_changed(world)?;
    wait_together(world, token(world) / 2, &left)?;
    until(world, token(world), "the others act", |world| all_claim(world, &left))?;
    world.run_for(token(world) * 30)?;
    few_views(world, 1)?;
    heal(world)
}

/// Only two members hold the message, so only they report it. All answer the probes.
fn from_half(world: &mut World) -> Check {
    settle(world)?;
    let (first, absent) = (coordinator(world), member(world));
    let left = others(world, &[first, absent]);
    world.crash(absent);
    world.run_for(token(world) * 5)?;
    world.lost_quorum.clear();
    left.iter().for_each(|&host| lose_frames(world, "Data", Some((host, first))));
    let limit = |world: &mut World, limit| {
        left.iter().for_each(|&host| world.network.set_size_limit(host, left[1], limit));
    };
    limit(world, Some(900));
    _ = world.send_message(left[0], 1200, false);
    let works = |world: &World| {
        world.hosts[first].running.as_ref().is_some_and(|running| running.node.is_working())
    };
    world.run_while(world.now + nanos(token(world) * 4), works)?;
    limit(world, None);
    wait_together(world, token(world) * 6, &left)?;
    kept_quorum(world, &left)?;
    world.script = None;
    heal(world)
}

/// Only the second member seems to lag.
fn after_one_ack(world: &mut World) -> Check {
    let first = withhold_ack(world)?;
    close_for_coordinator(world, first)
}

/// The coordinator has sent a message, and only the first member's acknowledgement reaches it.
/// Returns the coordinator.
fn withhold_ack(world: &mut World) -> Result<usize, Violation> {
    settle(world)?;
    let first = coordinator(world);
    let left = others(world, &[first]);
    lose_frames(world, "Ack", Some((left[1], first)));
    _ = world.send_message(first, 100, false);
    world.run_for(token(world) / 10)?;
    Ok(first)
}

/// Only the snapshot of a member that returns seems to be missing.
fn after_one_snapshot(world: &mut World) -> Check {
    let first = withhold_snapshot(world)?;
    world.run_for(token(world) / 2)?;
    close_for_coordinator(world, first)
}

fn late_snapshot(world: &mut World) -> Check {
    withhold_snapshot(world)?;
    world.run_for(token(world) * 105 / 100)?;
    world.script = None;
    world.installed.clear();
    world.run_for(token(world) * 5)?;
    nothing_changed(world)
}

/// A member has just returned, and its snapshot reaches nobody. Returns the coordinator.
fn withhold_snapshot(world: &mut World) -> Result<usize, Violation> {
    settle(world)?;
    let (first, returning) = (coordinator(world), member(world));
    world.crash(returning);
    world.run_for(token(world) * 5)?;
    lose_frames(world, "Data", Some((returning, first)));
    lose_frames(world, "Data", Some((returning, others(world, &[first, returning])[0])));
    world.start(returning);
    wait_together(world, token(world) * 2, &others(world, &[]))?;
    world.lost_quorum.clear();
    Ok(first)
}

/// The second member repeats its acknowledgement only after the first has answered a probe.
fn opens_again(world: &mut World) -> Check {
    let first = withhold_ack(world)?;
    world.network.data.close(first);
    world.run_for(token(world) * 21 / 10)?;
    world.network.data.open(first);
    world.run_for(token(world) / 10)?;
    world.script = None;
    world.run_for(token(world) * 5)?;
    nothing_changed(world)
}

/// From now on the port of the coordinator is the only fault, and the others go on without it.
fn close_for_coordinator(world: &mut World, first: usize) -> Check {
    let left = others(world, &[first]);
    world.network.data.close(first);
    world.script = None;
    wait_together(world, token(world) * 3, &left)?;
    kept_quorum(world, &left)?;
    heal(world)
}

fn by_multicast(world: &mut World) -> Check {
    world.network.data.unicast_alone = true;
    settle(world)?;
    send_after_pauses(world)
}

fn firewall_later(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let left = others(world, &[victim]);
    world.network.data.guard(victim);
    // By then the firewall has forgotten the receivers of the node's datagrams.
    world.run_for(Duration::from_secs(60))?;
    nothing_changed(world)?;
    _ = world.send_message(left[0], 100, false);
    wait_together(world, eviction_time(world), &left)?;
    world.run_for(token(world) * 30)?;
    few_views(world, 1)?;
    let calm = together(world, &left) && all_claim(world, &left);
    expect(world, calm, "the others keep quorum")?;
    heal(world)
}

/// They take part in view changes for a crash and a new node, but receive no messages of the new
/// views.
fn for_two(world: &mut World) -> Check {
    settle(world)?;
    let victim = member(world);
    let first = coordinator(world);
    let left = others(world, &[victim]);
    let mut deaf = others(world, &[victim, first]);
    let rest_of = [vec![first], deaf.split_off(2)].concat();
    deaf.iter().for_each(|&host| world.network.data.close(host));
    world.crash(victim);
    wait_together(world, token(world) * 2, &left)?;
    world.start(victim);
    wait_together(world, token(world) * 2, &others(world, &[]))?;
    let connected = [rest_of, vec![victim]].concat();
    wait_together(world, eviction_time(world), &connected)?;
    few_views(world, 3)?;
    heal(world)
}

/// The synchronisation after the merge follows a safe message, and that one waits for the member
/// that receives nothing.
fn after_joining(world: &mut World) -> Check {
    settle(world)?;
    let (victim, sender) = (member(world), deputy(world));
    let left = others(world, &[victim]);
    world.crash(victim);
    wait_together(world, token(world) * 2, &left)?;
    world.start(victim);
    wait_stage(world, token(world) * 2, &left, ProposalStage::Flush)?;
    world.network.data.close(victim);
    let all = others(world, &[]);
    let end = world.now + nanos(token(world) * 2);
    while world.now < end && !together(world, &all) {
        world.send_message(sender, 50, true);
        world.run_for(Duration::from_micros(100))?;
    }
    world.installed.clear();
    wait_together(world, eviction_time(world), &left)?;
    few_views(world, 1)?;
    heal(world)
}
