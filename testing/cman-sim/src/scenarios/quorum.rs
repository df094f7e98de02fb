//! Scenarios that try to give quorum to two partitions at the same time.
//!
//! A *hub* is the coordinator, or a deputy that stands in for it. Members answer its heartbeats
//! with *grants*, which are promises to support no other partition for a while. A hub with grants
//! from a majority hands out *leases*. A node *acts* while it has quorum and an unexpired lease. T
//! is the token timeout, after which a silent member counts as dead.
//!
//! Throughout each run, the simulator's checkers verify that no two partitions have quorum at the
//! same time. So many scenarios only inject faults, and need no expectations of their own. `settle`
//! forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are in one
//! view again.

use cman_types::Prng;
use core::{ops::Range, time::Duration};

use super::{
    Scenario,
    helpers::{
        PERCENT, all_have_quorum, all_hosts, coordinator, deputy, expect, heal, kill, lose_frames,
        member, others, paths_to, paths_to_and_from, settle, split, stop_losing_frames,
        token_timeout, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    network::Quality,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{World, action::Action},
};

pub(super) fn all() -> Vec<Scenario> {
    leases().into_iter().chain(start_and_two_nodes()).collect()
}

fn leases() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "lease-one-way-to-coordinator",
            "the coordinator sends but receives nothing: its lease ends before others act",
            Cluster::plain(5),
            |world, _| deaf_coordinator(world),
        ),
        Scenario::new(
            "forgotten-promise",
            "a voter restarts at once and joins the other side of a partition",
            Cluster::plain(3),
            forgotten_promise,
        ),
        Scenario::new(
            "forgotten-lease-of-a-hub",
            "the coordinator restarts, and two members go in turn within its last lease",
            Cluster::plain(5),
            |world, _| lease_of_former_hub(world),
        ),
        Scenario::new(
            "short-phase",
            "a member is cut off at the moment of a proposal, and left out before its lease ends",
            Cluster::plain(3),
            cut_off_at_proposal,
        ),
        Scenario::new(
            "slow-heartbeats",
            "heartbeats are half a token on the way while others take over",
            Cluster::plain(3),
            slow_heartbeats,
        ),
        Scenario::new(
            "dead-between-confirm-and-install",
            "the coordinator crashes between confirmation and install, and the rest is partitioned",
            Cluster::plain(5),
            confirm_and_partition,
        ),
        Scenario::new(
            "two-hubs",
            "coordinator and deputies are cut from each other, each with some members",
            Cluster::plain(7),
            two_hubs,
        ),
        Scenario::new(
            "deputy-reports-leases",
            "a deputy hands out leases, is replaced, and its leases are honoured",
            Cluster::plain(5),
            deputy_reports_leases,
        ),
        Scenario::new(
            "queued-heartbeats",
            "a coordinator wakes with its sockets full of old heartbeats, cut off meanwhile",
            Cluster::plain(5),
            queued_heartbeats,
        ),
    ]
}

fn start_and_two_nodes() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "two-node",
            "two nodes, either may act alone once both were there",
            Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
            |world, _| two_node(world),
        ),
        Scenario::new(
            "two-node-apart",
            "two nodes, either of which acts alone, are parted again and again: soon together",
            Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
            |world, _| two_node_apart(world),
        ),
        Scenario::new(
            "wait-for-all",
            "no node acts before all nodes were members together",
            Cluster { wait_for_all: true, ..Cluster::plain(3) },
            |world, _| wait_for_all(world),
        ),
    ]
}

/// The steps of a view change at which its proposer is made to crash: when the first confirmation
/// of its plan arrives, when it has just sent that plan, and when half of the members have got the
/// decision.
const CRASH_POINTS: [TriggerPoint; 3] =
    [TriggerPoint::FirstRecovered, TriggerPoint::Recovers, TriggerPoint::InstallsHalf];

/// A random time in this range of percentages of T.
fn draw_percent_of_token(world: &World, prng: &mut Prng, percent: Range<u32>) -> Duration {
    let offset = prng.below(u64::from(percent.end - percent.start));
    token_timeout(world) * (percent.start + u32::try_from(offset).unwrap_or(0)) / 100
}

/// The coordinator can send but not receive. It gets no grants, so its lease must end before the
/// others act without it.
fn deaf_coordinator(world: &mut World) -> Check {
    settle(world)?;

    for _ in 0..4 {
        let coordinator = coordinator(world);
        let rest = others(world, &[coordinator]);
        let paths = paths_to(world, coordinator);
        world.cut(&paths);

        // The coordinator forms a view of its own. The others still receive its datagrams, and wait
        // up to 3 T before they go on without it.
        let within = token_timeout(world) * 6;
        wait_together(world, within, &rest)?;
        until(world, within, "the others act without it", |world| all_have_quorum(world, &rest))?;
        let claims_quorum = world.hosts[coordinator].claims_quorum(world.now);
        expect(world, !claims_quorum, "the coordinator that receives nothing does not act")?;

        world.repair(&paths);
        heal(world)?;
    }
    Ok(())
}

/// A daemon that restarts has forgotten its grants. It must not help another partition to a
/// majority while a lease still rests on one of them.
fn forgotten_promise(world: &mut World, prng: &mut Prng) -> Check {
    for _ in 0..12 {
        heal(world)?;

        // At first `lone` is cut off, and the lease of `holder` rests on the grant of `voter`.
        let lone = 0;
        let voter = 1;
        let holder = 2;
        let away = paths_to_and_from(world, lone);
        world.cut(&away);
        let within = token_timeout(world) * 3;
        wait_together(world, within, &[voter, holder])?;
        until(world, within, "the two act", |world| all_have_quorum(world, &[voter, holder]))?;

        // The voter crashes, and restarts on the other side of the partition.
        world.crash(voter);
        let apart = paths_to_and_from(world, holder);
        world.cut(&apart);
        world.repair(&[(lone, voter), (voter, lone)]);
        let down = draw_percent_of_token(world, prng, 0..30);
        world.run_for(down)?;
        world.start(voter);
        world.run_for(token_timeout(world) * 4)?;
    }

    heal(world)
}

/// A coordinator that restarts has forgotten the leases that it gave. Right afterwards one member
/// dies, and another one, `holder`, is cut off and evicted. The new view must not act before the
/// old lease of `holder` has ended.
fn lease_of_former_hub(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let deputy = deputy(world);
    let holder = member(world);
    let dying = others(world, &[coordinator, deputy, holder])[0];
    let moment = token_timeout(world) / 10;

    // The faults begin right after a renewal, so that the old lease lasts as long as possible.
    let lease_end = |world: &World| world.hosts[holder].lease_page.deadline;
    let before = lease_end(world);
    until(world, moment * 2, "its lease is renewed", |world| lease_end(world) != before)?;

    // The deputy becomes the next hub. It never hears these two members, so it gives them no lease,
    // and knows of none to wait for.
    lose_frames(world, "HeartbeatReply", Some((holder, deputy)));
    lose_frames(world, "HeartbeatReply", Some((dying, deputy)));
    world.crash(coordinator);
    world.start(coordinator);
    wait_together(world, moment, &all_hosts(world))?;

    // Neither loss has to wait for the token timeout: the others are told that the daemon of
    // `dying` has ended, and an administrator on the deputy evicts `holder`.
    world.kill_daemon(dying);
    wait_together(world, moment, &others(world, &[dying]))?;
    split(world, &[holder]);
    kill(world, deputy, holder)?;
    wait_together(world, token_timeout(world), &others(world, &[dying, holder]))?;
    stop_losing_frames(world);
    heal(world)
}

/// A member is cut off at the moment when the coordinator proposes a view, so it is left out while
/// its lease is still running. The new view must wait for that lease to end.
fn cut_off_at_proposal(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..12 {
        heal(world)?;
        let coordinator = coordinator(world);
        let victim = others(world, &[coordinator]).into_iter().last().unwrap_or(0);

        // A quick restart of the third node starts a view change for which no member had to be
        // silent.
        let other = others(world, &[coordinator, victim]).into_iter().last().unwrap_or(0);
        world.crash(other);
        world.start(other);
        let before = world.hosts[coordinator].proposing;
        let end = world.now + nanos(token_timeout(world));
        world.run_while(end, |world| world.hosts[coordinator].proposing == before)?;

        let apart = paths_to_and_from(world, victim);
        world.cut(&apart);
        let two_to_four = 2 + u32::try_from(prng.below(3)).unwrap_or(0);
        world.run_for(token_timeout(world) * two_to_four)?;
    }

    heal(world)
}

/// Half of all datagrams are late by up to 0.6 T, and then one node is split off. A lease must
/// count from when its heartbeat was sent, and not from the late arrival.
fn slow_heartbeats(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..16 {
        heal(world)?;
        let late = 50 * PERCENT;
        let late_max = token_timeout(world) * 6 / 10;
        world.apply(Action::Quality(Quality { late, late_max, ..Quality::QUIET }));
        world.run_for(draw_percent_of_token(world, prng, 100..300))?;

        let isolated = if prng.below(2) == 0 { coordinator(world) } else { member(world) };
        let paths = split(world, &[isolated]);
        world.run_for(token_timeout(world) * 3)?;
        world.repair(&paths);
    }

    heal(world)
}

/// The coordinator crashes late in a view change, and then two random nodes are split off. Both
/// sides may complete the interrupted view, but only one may act.
fn confirm_and_partition(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for round in 0..12 {
        heal(world)?;
        let point = CRASH_POINTS[round % CRASH_POINTS.len()];
        let back_after = Some(token_timeout(world) * 6);
        let times = 1;
        world.arm(point, TriggeredFault::Crash { back_after }, times);
        let coordinator = coordinator(world);

        // The crash of a member starts the view change in which the armed fault hits the
        // coordinator.
        let gone = member(world);
        world.crash(gone);
        let end = world.now + nanos(token_timeout(world) * 2);
        world.run_while(end, |world| world.hosts[coordinator].is_alive())?;

        // Two different hosts of the five are split off.
        let one = world.draw_host();
        let another = (one + 1 + usize::try_from(prng.below(3)).unwrap_or(0)) % 5;
        let paths = split(world, &[one, another]);
        world.run_for(token_timeout(world) * 5)?;
        world.repair(&paths);
        world.run_for(token_timeout(world))?;
    }

    heal(world)
}

/// The coordinator and the deputy cannot reach each other, so both are hubs. Then the network
/// splits at random. The leases of the two hubs must not give quorum to both sides.
fn two_hubs(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..20 {
        heal(world)?;
        let coordinator = coordinator(world);
        let deputy = deputy(world);

        // Each other member loses the coordinator in both directions or in one, or loses the
        // deputy, or keeps both hubs.
        let mut paths = vec![(coordinator, deputy), (deputy, coordinator)];
        for host in others(world, &[coordinator, deputy]) {
            match prng.below(5) {
                0 => paths.extend([(coordinator, host), (host, coordinator)]),
                1 => paths.push((host, coordinator)),
                2 => paths.push((coordinator, host)),
                3 => paths.extend([(deputy, host), (host, deputy)]),
                _ => {}
            }
        }
        world.cut(&paths);
        world.run_for(draw_percent_of_token(world, prng, 40..240))?;

        // One side of the split has the coordinator, and each other host is put on either side at
        // random.
        let side: Vec<usize> =
            (0..7).filter(|&host| host == coordinator || prng.below(2) == 0).collect();
        let split_paths = split(world, &side);
        world.run_for(token_timeout(world) * 3)?;
        world.repair(&split_paths);
        world.repair(&paths);
    }

    heal(world)
}

/// The deputy hands out leases while the coordinator is stalled. Then the deputy is split off,
/// alone or with one member. The others must wait for the deputy's leases to end.
fn deputy_reports_leases(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..16 {
        heal(world)?;
        let coordinator = coordinator(world);
        let deputy = deputy(world);

        world.stall(coordinator, token_timeout(world) * 3);
        world.run_for(draw_percent_of_token(world, prng, 50..110))?;

        let mut side = vec![deputy];
        if prng.below(2) == 0 {
            side.extend(others(world, &[coordinator, deputy]).first());
        }
        let paths = split(world, &side);
        world.run_for(token_timeout(world) * 4)?;
        world.repair(&paths);
    }

    heal(world)
}

/// A node stalls, and is cut off shortly before it resumes. It then reads old heartbeats or replies
/// from its sockets, which must not renew its lease.
fn queued_heartbeats(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..16 {
        heal(world)?;
        let host = if prng.below(2) == 0 { coordinator(world) } else { member(world) };
        let stall = draw_percent_of_token(world, prng, 30..230);
        world.stall(host, stall);

        world.run_for(stall * 9 / 10)?;
        let paths = paths_to_and_from(world, host);
        world.cut(&paths);
        world.run_for(token_timeout(world) * 4)?;
        world.repair(&paths);
    }

    heal(world)
}

/// With `two_node`, either node may act alone, but only after both have met once.
fn two_node(world: &mut World) -> Check {
    world.start(0);
    world.run_for(Duration::from_secs(20))?;
    let alone = world.hosts[0].claims_quorum(world.now);
    expect(world, !alone, "the first quorum waits for both")?;

    world.start(1);
    let within = token_timeout(world) * 4;
    wait_together(world, within, &[0, 1])?;
    until(world, within, "both act", |world| all_have_quorum(world, &[0, 1]))?;

    world.crash(1);
    wait_together(world, within, &[0])?;
    world.run_for(token_timeout(world))?;
    let claims_quorum = world.hosts[0].claims_quorum(world.now);
    expect(world, claims_quorum, "one of two goes on alone")
}

/// A node that is lost repeatedly has to wait before it may rejoin. Two nodes that are split
/// repeatedly both impose that delay on the other, but they must still merge soon each time
///
fn two_node_apart(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 6;
    for _ in 0..3 {
        let paths = split(world, &[0]);
        world.run_for(within / 4)?;
        world.repair(&paths);
        wait_together(world, within, &[0, 1])?;
    }
    Ok(())
}

/// With `wait_for_all`, a majority has no quorum until all nodes have met once.
fn wait_for_all(world: &mut World) -> Check {
    world.start(0);
    world.start(1);
    let within = token_timeout(world) * 4;
    wait_together(world, within, &[0, 1])?;
    world.run_for(Duration::from_secs(20))?;
    let claims_quorum =
        world.hosts[0].claims_quorum(world.now) || world.hosts[1].claims_quorum(world.now);
    expect(world, !claims_quorum, "two of three wait for the third")?;

    world.start(2);
    wait_together(world, within, &[0, 1, 2])?;
    until(world, within, "all act", |world| all_have_quorum(world, &[0, 1, 2]))?;

    world.crash(2);
    wait_together(world, within, &[0, 1])?;
    world.run_for(token_timeout(world))?;
    let has_quorum = all_have_quorum(world, &[0, 1]);
    expect(world, has_quorum, "two go on after all were seen")
}
