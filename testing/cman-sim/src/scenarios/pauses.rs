//! Silence that leaves no side with quorum.
//!
//! All nodes carry state, so they never come together again if one has installed a view without
//! the others (R-80m).

use cman_node::{Command, Timing};
use cman_types::VoteChange;
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, coordinator, expect, few_views, kill, leave, others, settle, status, together,
        token, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    violation::{Check, Violation},
    world::World,
};

const PAUSE: &str = "a bare majority is left, and one of them stalls: they stay together";
const OUTAGE: &str = "the whole network fails, and its ports return one by one: no node is lost";

//
const CASES: [(&str, &str, usize, PlainPlay); 8] = [
    ("pause-two-of-three", PAUSE, 3, stalls),
    ("pause-four-of-seven", PAUSE, 7, stalls),
    ("pause-of-the-network-3", OUTAGE, 3, outages),
    ("pause-of-the-network-7", OUTAGE, 7, outages),
    (
        "pause-in-a-ballot",
        "a second node stalls at any instant of the ballot after a death: the two stay together",
        3,
        stalls_in_ballots,
    ),
    ("pause-without-end", "silent members are removed after the wait", 5, never_returns),
    (
        "pause-is-cut-short",
        "a declaration, a kill, a restart or another node ends the wait for a silent member",
        3,
        is_cut_short,
    ),
    ("pause-and-leave", "a node that waits for a silent member leaves at once", 3, leaves),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(|case| Scenario { needs_wait: true, ..Scenario::plain(case) }).collect()
}

fn command(world: &mut World, host: usize, command: Command) -> Check {
    let result = world.command(host, command);
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))
}

/// Starts all nodes anew.
fn begin(world: &mut World) -> Check {
    world.crash_together(&world.living());
    settle(world)
}

fn carry_state(world: &mut World) -> Check {
    world.living().into_iter().try_for_each(|host| command(world, host, Command::SetDirty))
}

/// Lets as many nodes die as the cluster can lose, and returns the others.
fn bare_majority(world: &mut World) -> Result<Vec<usize>, Violation> {
    begin(world)?;
    let rest: Vec<usize> = (0..=world.hosts.len() / 2).collect();
    world.crash_together(&others(world, &rest));
    go_on(world, &rest)?;
    Ok(rest)
}

fn go_on(world: &mut World, hosts: &[usize]) -> Check {
    let works = |world: &World, host| status(world, host).is_some_and(|it| it.working);
    until(world, token(world) * 4, "the nodes have quorum together", |world| {
        together(world, hosts)
            && all_claim(world, hosts)
            && hosts.iter().all(|&host| works(world, host))
    })?;
    world.run_for(token(world))
}

fn draw_time(world: &mut World, below: Duration) -> Duration {
    Duration::from_nanos(world.prng.below(nanos(below)))
}

/// From one token to 13, and mostly near the first, where the nodes give up their view.
fn draw_silence(world: &mut World) -> Duration {
    let tokens = if world.prng.chance(750_000) { 2 } else { 12 };
    token(world) + draw_time(world, token(world) * tokens)
}

fn lose_quorum_during(world: &mut World, silence: Duration) -> Check {
    let lease = token(world) * 9 / 10;
    world.run_for(lease)?;
    let acts = world.hosts.iter().any(|host| host.claims_quorum(world.now));
    expect(world, !acts, "all leases end on time")?;
    world.run_for(silence - lease)
}

fn stalls(world: &mut World) -> Check {
    let rest = bare_majority(world)?;
    carry_state(world)?;
    for &host in rest.iter().cycle().take(24) {
        let silence = draw_silence(world);
        world.installed.clear();
        world.stall(host, silence);
        lose_quorum_during(world, silence)?;
        go_on(world, &rest)?;
        few_views(world, 2)?;
    }
    Ok(())
}

fn outages(world: &mut World) -> Check {
    settle(world)?;
    carry_state(world)?;
    let all = world.living();
    for _ in 0..12 {
        let silence = draw_silence(world);
        for &host in &all {
            let later = draw_time(world, token(world) / 2);
            world.cut_for(silence + later, world.paths_of(host, true, true));
        }
        lose_quorum_during(world, silence)?;
        go_on(world, &all)?;
    }
    Ok(())
}

fn stalls_in_ballots(world: &mut World) -> Check {
    for round in 0..30 {
        begin(world)?;
        carry_state(world)?;
        let dead = world.draw_host();
        let rest = others(world, &[dead]);
        world.crash(dead);
        let is_calm = |world: &World| {
            world.hosts.iter().filter_map(|it| it.running.as_ref()).all(|it| it.node.is_working())
        };
        world.run_while(world.now + nanos(token(world) * 2), is_calm)?;
        let quality = world.options.quality;
        let instant = draw_time(world, (quality.latency + quality.jitter) * 6);
        world.run_for(instant)?;
        let silence = draw_silence(world);
        world.stall(rest[round % 2], silence);
        world.run_for(silence)?;
        go_on(world, &rest)?;
    }
    Ok(())
}

fn never_returns(world: &mut World) -> Check {
    let mut rest = bare_majority(world)?;
    let dead = coordinator(world);
    rest.retain(|&host| host != dead);
    world.installed.clear();
    world.crash(dead);
    lose_quorum_during(world, Timing::new(token(world)).silence_wait())?;
    expect(world, world.installed.is_empty(), "the view stays")?;
    wait_together(world, token(world) * 3, &rest)
}

/// Of three nodes, the third has been removed, and the first waits for the second.
fn begin_to_wait(world: &mut World) -> Check {
    bare_majority(world)?;
    world.crash(1);
    world.installed.clear();
    world.run_for(token(world) * 3)?;
    expect(world, world.installed.is_empty(), "the view stays")
}

fn is_cut_short(world: &mut World) -> Check {
    for returning in [1, 2] {
        begin_to_wait(world)?;
        world.start(returning);
        go_on(world, &[0, returning])?;
    }
    begin_to_wait(world)?;
    kill(world, 0, 1)?;
    wait_together(world, token(world) / 2, &[0])?;
    begin_to_wait(world)?;
    let change = VoteChange::Expected { votes: 1 };
    command(world, 0, Command::ChangeVotes { ticket: 1, change })?;
    until(world, token(world) / 2, "the last node has quorum", |world| all_claim(world, &[0]))
}

fn leaves(world: &mut World) -> Check {
    begin_to_wait(world)?;
    leave(world, 0)?;
    until(world, token(world) / 10, "the node has ended", |world| world.living().is_empty())
}
