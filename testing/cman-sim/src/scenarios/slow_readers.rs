//! Scenarios in which a client program reads messages more slowly than another one sends them.
//!
//! The slow program's node then *pauses* the groups and ports of that program: it tells all members
//! to hold back their senders. Other groups and ports must not be affected. The node also
//! names the slow program, so that the operator can find it.
//!
//! Clients send messages either to a process group or to a numbered port. `Programs` simulates two
//! clients on each host: one takes part in a flood of messages, and a bystander measures the
//! latency of another group.

use cman_node::{Command, Session};
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    congestion::limit,
    helpers::{coordinator, deputy, expect, heal, member, settle, token_timeout},
    programs::Programs,
};
use crate::{violation::Check, world::World};

/// While senders wait for a slow program, its backlog stays below this size.
const BACKLOG_MAX: usize = 12 << 20;

/// The name, description, number of nodes and body of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 2] = [
    ("slow-reader", "a flood follows the pace of a slow reader, until that stops", 3, slow_reader),
    (
        "slow-reader-and-views",
        "a pause reaches new members, and ends with its node",
        3,
        changing_views,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// The coordinator floods a group faster than one of its members reads.
fn slow_reader(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    let slow = member(world);

    // The network carries 25 MB per second, but the slow program reads only 3 MB.
    let megabits_per_second = 200;
    let switch_queue = Duration::from_millis(50);
    limit(world, &world.running_hosts(), megabits_per_second, switch_queue);
    programs.hosts[slow].read_bytes_per_ms = Some(3000);
    let message_bytes = 64 * 1024;
    programs.flood(&[coordinator(world)], message_bytes);

    // For 6 s, check twice a second whether the node names the program as the bottleneck.
    let mut was_named = false;
    for _ in 0..12 {
        programs.run_for(world, Duration::from_millis(500))?;
        was_named |= programs.hosts[slow].readers.bottleneck().is_some();
    }

    expect(world, was_named, "the slow program is named")?;

    // In these 6 s the program can read 18 MB. The flood must keep it busy, but not outrun it.
    let reader = &mut programs.hosts[slow];
    let read = reader.read_bytes;
    let unread = reader.unread_bytes_max;
    let details = format!("the program has read {read} bytes, and was up to {unread} behind");
    expect(world, read > 17_000_000 && unread < BACKLOG_MAX, details)?;

    // When the program stops reading altogether, the flood must continue without it. That shows in
    // a backlog which exceeds the limit.
    reader.read_bytes_per_ms = Some(0);
    programs.run_for(world, Duration::from_millis(1500))?;
    let has_continued = programs.hosts[slow].unread_bytes_max > BACKLOG_MAX;
    expect(world, has_continued, "nobody waits for a program that has stopped reading")?;

    let bystander_wait_max = Duration::from_millis(200);
    programs.expect_undisturbed(world, bystander_wait_max)
}

/// A pause must reach a node that joins later, and must end when the slow program's node is lost.
fn changing_views(world: &mut World) -> Check {
    const PROGRAM: Session = Session(101);
    const PORT: u8 = 77;
    const SMALL_BYTES: usize = 100;
    let all_nodes = None;

    settle(world)?;
    let slow = member(world);
    let sender = deputy(world);
    let other = world.hosts[coordinator(world)].node;

    // The program binds its port when it is already slow. The pause must cover that port too.
    let is_set = world.command(slow, Command::SetSlowReaders(vec![PROGRAM])).is_ok();
    let is_bound = world.bind_port(slow, PROGRAM, PORT);
    expect(world, is_set && is_bound, "a slow program binds a port")?;

    // The sender restarts, so it has to learn of the pause in the new view.
    world.crash(sender);
    heal(world)?;
    world.run_for(token_timeout(world))?;

    // A sender may still send 32 KiB to a paused port. These 32 messages use that up, because each
    // counts as 1 KiB with its overhead of 64 bytes.
    let payload_bytes = 1024 - 64;
    for _ in 0..32 {
        let is_accepted = world.send_to_port(sender, PROGRAM, all_nodes, PORT, payload_bytes);
        expect(world, is_accepted, "an occasional sender does not wait for the slow program")?;
        world.run_for(Duration::from_millis(10))?;
    }

    // Now a message to that port on all nodes has to wait. A message to another node, or to another
    // port, does not.
    let accepted = [(all_nodes, PORT), (Some(other), PORT), (all_nodes, PORT + 1)]
        .map(|(to, port)| world.send_to_port(sender, PROGRAM, to, port, SMALL_BYTES));
    let what = format!("only messages for the slow program wait; accepted: {accepted:?}");
    expect(world, accepted == [false, true, true], what)?;

    world.crash(slow);
    world.run_for(token_timeout(world) * 2)?;
    let is_accepted = world.send_to_port(sender, PROGRAM, all_nodes, PORT, SMALL_BYTES);
    expect(world, is_accepted, "the pause ends when its node is lost")
}
