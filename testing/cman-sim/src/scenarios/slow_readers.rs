//! A program reads more slowly than another one sends. Only the senders of its group wait for it.

use cman_node::{Command, Session};
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    congestion::limit,
    helpers::{coordinator, deputy, expect, heal, member, settle, token},
    programs::Programs,
};
use crate::{violation::Check, world::World};

//
const CASES: [(&str, &str, usize, PlainPlay); 2] = [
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

fn slow_reader(world: &mut World) -> Check {
    let mut programs = Programs::start(world)?;
    let slow = member(world);
    limit(world, &world.living(), 200, Duration::from_millis(50));
    programs.hosts[slow].read_bytes_per_ms = Some(3000);
    programs.flood(&[coordinator(world)], 64 << 10);
    let mut was_named = false;
    for _ in 0..12 {
        programs.run_for(world, Duration::from_millis(500))?;
        was_named |= programs.hosts[slow].readers.bottleneck().is_some();
    }
    expect(world, was_named, "the slow program is named")?;
    let reader = &mut programs.hosts[slow];
    let (read, unread) = (reader.read_bytes, reader.unread_bytes_max);
    let what = format!("the program has read {read} bytes, and was up to {unread} behind");
    expect(world, read > 17_000_000 && unread < 12 << 20, what)?;

    reader.read_bytes_per_ms = Some(0);
    programs.run_for(world, Duration::from_millis(1500))?;
    let has_continued = programs.hosts[slow].unread_bytes_max > 12 << 20;
    expect(world, has_continued, "nobody waits for a program that has stopped reading")?;
    programs.expect_undisturbed(world, Duration::from_millis(200))
}

fn changing_views(world: &mut World) -> Check {
    const PROGRAM: Session = Session(101);
    const PORT: u8 = 77;
    settle(world)?;
    let (slow, sender) = (member(world), deputy(world));
    let other = world.hosts[coordinator(world)].node;
    // A pause also covers what the program binds when it is already slow.
    let is_set = world.command(slow, Command::SetSlowReaders(vec![PROGRAM])).is_ok();
    let is_bound = world.bind_port(slow, PROGRAM, PORT);
    expect(world, is_set && is_bound, "a slow program binds a port")?;
    world.crash(sender);
    heal(world)?;
    world.run_for(token(world))?;
    for _ in 0..32 {
        let is_accepted = world.send_to_port(sender, PROGRAM, None, PORT, 960);
        expect(world, is_accepted, "an occasional sender does not wait for the slow program")?;
        world.run_for(Duration::from_millis(10))?;
    }
    let accepted = [(None, PORT), (Some(other), PORT), (None, PORT + 1)]
        .map(|(to, port)| world.send_to_port(sender, PROGRAM, to, port, 100));
    let what = format!("only messages for the slow program wait; accepted: {accepted:?}");
    expect(world, accepted == [false, true, true], what)?;
    world.crash(slow);
    world.run_for(token(world) * 2)?;
    let is_accepted = world.send_to_port(sender, PROGRAM, None, PORT, 100);
    expect(world, is_accepted, "the pause ends when its node is lost")
}
