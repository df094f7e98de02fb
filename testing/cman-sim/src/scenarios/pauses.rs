//! Scenarios in which a stall or a network outage leaves no side with quorum.
//!
//! A view without the silent members would have no quorum either, so the nodes keep their view for
//! a while, and wait for those members to return. To detect a node that does not wait, most
//! scenarios mark all nodes as *dirty*. Dirty nodes carry state that must not be merged, so they
//! never come together again once one has installed a view without the others (R-80m).
//!
//! T is the token timeout, after which a silent member counts as dead. A *ballot* is a view change
//! in progress. A node has quorum only while its *lease* is valid, which a majority has to keep
//! renewing.

use cman_node::{Command, Timing};
use cman_types::VoteChange;
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        PERCENT, all_have_quorum, coordinator, expect, few_views, kill, leave, others,
        paths_to_and_from, settle, status, together, token_timeout, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    violation::{Check, Violation},
    world::World,
};

/// After [`begin_to_wait`], this host is the only one that runs.
const WAITING: usize = 0;
/// This host has crashed, but is still in the view of the waiting host.
const SILENT: usize = 1;
/// This host has crashed earlier, and has been evicted.
const EVICTED: usize = 2;

const PAUSE: &str = "a bare majority is left, and one of them stalls: they stay together";
const OUTAGE: &str = "the whole network fails, and its ports return one by one: no node is lost";

/// The name, description, number of nodes and body of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 8] = [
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
        wait_ends_early,
    ),
    (
        "pause-and-leave",
        "a node that waits for a silent member leaves at once",
        3,
        leaves_while_waiting,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(|case| Scenario { needs_wait: true, ..Scenario::plain(case) }).collect()
}

fn command(world: &mut World, host: usize, command: Command) -> Check {
    let result = world.command(host, command);
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))
}

/// Starts all nodes anew.
fn restart_cluster(world: &mut World) -> Check {
    world.crash_together(&world.running_hosts());
    settle(world)
}

fn set_all_dirty(world: &mut World) -> Check {
    for host in world.running_hosts() {
        command(world, host, Command::SetDirty)?;
    }
    Ok(())
}

/// Restarts the cluster, and crashes as many nodes as it can lose without losing quorum. Returns
/// the survivors.
fn bare_majority(world: &mut World) -> Result<Vec<usize>, Violation> {
    restart_cluster(world)?;
    let survivors: Vec<usize> = (0..=world.hosts.len() / 2).collect();
    world.crash_together(&others(world, &survivors));
    wait_for_quorum_of(world, &survivors)?;
    Ok(survivors)
}

/// Waits until exactly these hosts share a view that has quorum and is not being changed.
fn wait_for_quorum_of(world: &mut World, hosts: &[usize]) -> Check {
    let works = |world: &World, host| status(world, host).is_some_and(|status| status.working);
    until(world, token_timeout(world) * 4, "the nodes have quorum together", |world| {
        together(world, hosts)
            && all_have_quorum(world, hosts)
            && hosts.iter().all(|&host| works(world, host))
    })?;
    world.run_for(token_timeout(world))
}

/// A random time that is shorter than `below`.
fn draw_time(world: &mut World, below: Duration) -> Duration {
    Duration::from_nanos(world.prng.below(nanos(below)))
}

/// A random length of a silence, from T to 13 T. Three in four are drawn from the range up to 3 T,
/// because that is when nodes decide whether to give up their view.
fn draw_silence(world: &mut World) -> Duration {
    let extra_tokens_max = if world.prng.chance(75 * PERCENT) { 2 } else { 12 };
    token_timeout(world) + draw_time(world, token_timeout(world) * extra_tokens_max)
}

/// Runs until the silence is over. A lease is shorter than 0.9 T, and waiting must not prolong it,
/// so all nodes must have lost quorum by then.
fn lose_quorum_during(world: &mut World, silence: Duration) -> Check {
    let leases_ended_after = token_timeout(world) * 9 / 10;
    world.run_for(leases_ended_after)?;
    let has_quorum = world.hosts.iter().any(|host| host.claims_quorum(world.now));
    expect(world, !has_quorum, "all leases end on time")?;
    world.run_for(silence - leases_ended_after)
}

/// The members of a bare majority stall in turn. Each time they must regain quorum together.
fn stalls(world: &mut World) -> Check {
    let rest = bare_majority(world)?;
    set_all_dirty(world)?;

    let rounds = 24;
    for &host in rest.iter().cycle().take(rounds) {
        let silence = draw_silence(world);
        world.installed.clear();
        world.stall(host, silence);
        lose_quorum_during(world, silence)?;
        wait_for_quorum_of(world, &rest)?;
        let views_max = 2;
        few_views(world, views_max)?;
    }
    Ok(())
}

/// All nodes are cut off at once, and each gets its paths back at a slightly different time.
fn outages(world: &mut World) -> Check {
    settle(world)?;
    set_all_dirty(world)?;
    let all = world.running_hosts();

    for _ in 0..12 {
        let silence = draw_silence(world);
        for &host in &all {
            let later = draw_time(world, token_timeout(world) / 2);
            world.cut_for(silence + later, paths_to_and_from(world, host));
        }
        lose_quorum_during(world, silence)?;
        wait_for_quorum_of(world, &all)?;
    }
    Ok(())
}

/// One of three nodes crashes, and a second one stalls at a random moment of the resulting ballot.
fn stalls_in_ballots(world: &mut World) -> Check {
    for round in 0..30 {
        restart_cluster(world)?;
        set_all_dirty(world)?;

        let dead = world.draw_host();
        let rest = others(world, &[dead]);
        world.crash(dead);
        let no_ballot_yet = |world: &World| {
            let mut daemons = world.hosts.iter().filter_map(|host| host.running.as_ref());
            daemons.all(|daemon| daemon.node.is_working())
        };
        world.run_while(world.now + nanos(token_timeout(world) * 2), no_ballot_yet)?;

        // A ballot takes about as long as six datagrams in a row.
        let quality = world.options.quality;
        let instant = draw_time(world, (quality.latency + quality.jitter) * 6);
        world.run_for(instant)?;
        let silence = draw_silence(world);
        world.stall(rest[round % 2], silence);
        world.run_for(silence)?;
        wait_for_quorum_of(world, &rest)?;
    }
    Ok(())
}

/// If a silent member never returns, the others keep their view for the whole wait, and then remove
/// it.
fn never_returns(world: &mut World) -> Check {
    let mut rest = bare_majority(world)?;
    let dead = coordinator(world);
    rest.retain(|&host| host != dead);
    world.installed.clear();
    world.crash(dead);

    let whole_wait = Timing::new(token_timeout(world)).silence_wait();
    lose_quorum_during(world, whole_wait)?;
    expect(world, world.installed.is_empty(), "the view stays")?;
    wait_together(world, token_timeout(world) * 3, &rest)
}

/// Brings three nodes into the situation that `WAITING`, `SILENT` and `EVICTED` describe.
fn begin_to_wait(world: &mut World) -> Check {
    bare_majority(world)?;
    world.crash(SILENT);
    world.installed.clear();
    world.run_for(token_timeout(world) * 3)?;
    expect(world, world.installed.is_empty(), "the view stays")
}

/// A node stops waiting as soon as it can have quorum without the silent member, or knows that
/// this member has ended.
fn wait_ends_early(world: &mut World) -> Check {
    // If the silent node restarts, its old daemon has ended. If the evicted node starts, the two
    // have quorum without the silent one.
    for returning in [SILENT, EVICTED] {
        begin_to_wait(world)?;
        world.start(returning);
        wait_for_quorum_of(world, &[WAITING, returning])?;
    }

    // An administrator kills the silent node.
    begin_to_wait(world)?;
    kill(world, WAITING, SILENT)?;
    wait_together(world, token_timeout(world) / 2, &[WAITING])?;

    // An administrator declares the others off, by lowering the expected votes.
    begin_to_wait(world)?;
    let change = VoteChange::Expected { votes: 1 };
    command(world, WAITING, Command::ChangeVotes { ticket: 1, change })?;
    until(world, token_timeout(world) / 2, "the last node has quorum", |world| {
        all_have_quorum(world, &[WAITING])
    })
}

/// The wait must not hold up a node that is told to leave.
fn leaves_while_waiting(world: &mut World) -> Check {
    begin_to_wait(world)?;
    leave(world, WAITING)?;
    until(world, token_timeout(world) / 10, "the node has ended", |world| {
        world.running_hosts().is_empty()
    })
}
