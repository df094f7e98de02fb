//! Scenarios that each show why one rule of the membership protocol is needed.
//!
//! A *mutant* is a patch in `testing/mutants` that breaks a rule on purpose. In most situations
//! other rules hide the damage, so each scenario here builds the rare situation in which its mutant
//! fails. A scenario without expectations of its own relies on the simulator's checkers, which
//! verify the invariants of views, messages and quorum throughout each run.
//!
//! A *ballot* is a proposed view. Its proposer collects an answer from each member, sends the
//! *plan* that ends the old view, collects the confirmations, and then tells the members to install
//! the view. It collects the answers in the stage `Flush`, and the confirmations in the stage
//! `Recover`. If it fails in between, the others may *complete* its view, by installing it without
//! its decision. A node that is lost repeatedly has to wait for a *rejoin delay*. T is the token
//! timeout, after which a silent member counts as dead.

use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        coordinator, expect, few_views, heal, member, others, paths_from, paths_to,
        paths_to_and_from, settle, token_timeout, wait_together,
    },
    message_helpers::{send, wait_for_moment, wait_stage},
};
use crate::{
    clock::nanos, cluster::Cluster, host::ProposalStage, schedules::members::heavy,
    violation::Check, world::World,
};

pub(super) fn all() -> Vec<Scenario> {
    let mut all = vec![
        Scenario::new(
            "deaf-while-held",
            "a node whose rejoin is delayed receives nothing meanwhile: it is never invited",
            Cluster::plain(5),
            |world, _| deaf_during_rejoin_delay(world),
        ),
        Scenario::new(
            "deaf-starter",
            "a node that restarts again and again receives nothing at last: it is never invited",
            Cluster::plain(5),
            |world, _| deaf_after_restarts(world),
        ),
        Scenario::new(
            "lone-install",
            "the coordinator installs a confirmed view, and no member receives the decision",
            Cluster::plain(5),
            |world, _| lone_install(world),
        ),
        Scenario::new(
            "lone-install-without-all",
            "a view that not all confirmed is completed by the others, then by its coordinator",
            Cluster::plain(5),
            |world, _| completed_without_all(world),
        ),
        Scenario::new(
            "completed-over-its-coordinator",
            "a view is completed whose coordinator lacks a message yet: it cannot come along",
            Cluster::plain(5),
            |world, _| completed_over_its_coordinator(world),
        ),
        Scenario::new(
            "woken-in-silence",
            "the coordinator wakes, and nothing lies in its socket: it does not blame the others",
            Cluster::plain(5),
            |world, _| woken_in_silence(world),
        ),
        Scenario::new(
            "replayed-answers",
            "nodes restart and are challenged over and over; their old answers come again",
            Cluster::plain(4),
            |world, _| replayed_answers(world),
        ),
    ];

    for (name, stall_tenths, period_tenths) in
        [("sleepy-heavy-coordinator", 19, 28), ("stalling-heavy-coordinator", 12, 18)]
    {
        all.push(Scenario::new(
            name,
            "the coordinator has most votes and stalls over and over: views are bounded",
            heavy(),
            move |world, _| heavy_coordinator_stalls(world, stall_tenths, period_tenths),
        ));
    }

    all
}

/// Views are counted over this time.
const MINUTE: Duration = Duration::from_secs(60);

/// A node proves that it is running during its rejoin delay, but stops receiving just before the
/// delay ends. It still sends hellos, the datagrams by which it looks for a view. The others must
/// not start a view change for it.
fn deaf_during_rejoin_delay(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    let rest = others(world, &[host]);
    let all = world.running_hosts();
    let away = paths_to_and_from(world, host);

    // The node is lost twice, so that its rejoin is delayed by a minute.
    world.cut(&away);
    wait_together(world, token_timeout(world) * 2, &rest)?;
    world.repair(&away);
    wait_together(world, token_timeout(world) * 4, &all)?;
    world.cut(&away);
    wait_together(world, token_timeout(world) * 2, &rest)?;
    world.repair(&away);

    // It stops receiving shortly before that minute is over.
    let before_the_end = Duration::from_millis(500);
    world.run_for(MINUTE - before_the_end)?;
    world.run_for(before_the_end / 2)?;
    expect_no_view_for_deaf_node(world, host)
}

/// Cuts all paths to `host`, which is not a member. The others must keep their view for a minute.
fn expect_no_view_for_deaf_node(world: &mut World, host: usize) -> Check {
    let rest = others(world, &[host]);
    world.cut(&paths_to(world, host));
    world.installed.clear();
    world.run_for(MINUTE)?;

    let views = world.installed.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, views == 0, format!("{views} views at the others, none expected"))?;
    heal(world)
}

/// A node restarts so often that its admission is delayed, which happens from the fourth restart on
/// . It proves that it is running, and then stops receiving. The others must not start a
/// view change for it.
fn deaf_after_restarts(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    let all = world.running_hosts();
    let rest = others(world, &[host]);

    // After these five restarts, the delay is long enough for the others to get a view of their
    // own.
    for _ in 0..5 {
        world.crash(host);
        world.start(host);
        wait_together(world, token_timeout(world) * 4, &all)?;
    }

    world.crash(host);
    world.start(host);
    wait_together(world, token_timeout(world) * 2, &rest)?;
    expect_no_view_for_deaf_node(world, host)
}

/// The coordinator can no longer send from the moment when all members have confirmed its ballot,
/// so it installs the view alone. The others must complete that view before they form the next one
///
fn lone_install(world: &mut World) -> Check {
    settle(world)?;

    for _ in 0..4 {
        heal(world)?;
        let coordinator = coordinator(world);
        let gone = member(world);
        let rest = others(world, &[coordinator, gone]);

        world.crash(gone);

        // Run up to the instant at which all members have confirmed a new ballot.
        let old_ballot = world.hosts[coordinator].proposing.map(|(ballot, _)| ballot);
        let all_confirmed = |world: &World| {
            let ballot = world.hosts[coordinator].proposing.map(|(ballot, _)| ballot);
            let new_ballot = ballot.filter(|ballot| Some(*ballot) != old_ballot);
            new_ballot.is_some_and(|ballot| {
                let confirmed = |member_id| world.history.has_confirmed(&member_id, ballot);
                rest.iter().all(|&host| world.hosts[host].me().is_some_and(confirmed))
            })
        };
        let end = world.now + nanos(token_timeout(world) * 2);
        world.run_while(end, |world| !all_confirmed(world))?;

        let paths = paths_from(world, coordinator);
        world.cut(&paths);
        world.run_for(token_timeout(world) * 4)?;
    }

    heal(world)
}

/// The coordinator stalls after it has sent its plan, which one member has missed. The others
/// cannot know that, so they complete the view. When the coordinator resumes, it must install its
/// own view too, although not all members have confirmed it.
fn completed_without_all(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let gone = member(world);
    let rest = others(world, &[coordinator, gone]);
    let Some((&cut_off, connected)) = rest.split_last() else {
        return expect(world, false, "a member is left");
    };

    // A crash starts a ballot. One member answers the proposal, but does not get the plan.
    let within = token_timeout(world) * 3;
    world.crash(gone);
    wait_stage(world, within, &[coordinator], ProposalStage::Flush)?;
    let away = paths_to_and_from(world, cut_off);
    world.cut(&away);
    world.repair(&[(cut_off, coordinator)]);
    wait_stage(world, within, &[coordinator], ProposalStage::Recover)?;

    // The coordinator stalls, and another member takes over.
    let ballot = world.hosts[coordinator].proposing.map(|(ballot, _)| ballot);
    world.stall(coordinator, within);
    let successor = wait_stage(world, within, connected, ProposalStage::Recover)?;

    // The successor crashes as soon as its plan has left. A moment later it could have gone on
    // without the coordinator.
    world.run_for(Duration::from_micros(1))?;
    world.crash(successor);
    wait_for_moment(world, within * 2, "the coordinator completes its own view", |world| {
        world.hosts[coordinator].view().map(|view| view.id) == ballot
    })?;

    let unconfirmed = match (world.hosts[cut_off].me(), ballot) {
        (Some(member_id), Some(ballot)) => !world.history.has_confirmed(&member_id, ballot),
        _ => false,
    };
    expect(world, unconfirmed, "one of its members never confirmed it")?;
    heal(world)
}

/// The coordinator stalls while it is still fetching a message that its own plan requires. The
/// others have that message, and complete the view. The coordinator never delivers the message, so
/// it must not install that view with them. Seed 1183065 found this case.
fn completed_over_its_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let gone = member(world);
    let mut rest = others(world, &[coordinator, gone]);
    let within = token_timeout(world) * 3;

    // A crash is detected after T. Just before that, the coordinator misses a message.
    world.crash(gone);
    world.run_for(token_timeout(world) * 9 / 10)?;
    world.network.data.close(coordinator);
    send(world, rest[0], 100)?;
    wait_stage(world, within, &[coordinator], ProposalStage::Recover)?;

    // It stalls after sending its plan, for long enough that the others complete the view.
    let ballot = world.hosts[coordinator].proposing.map(|(ballot, _)| ballot);
    world.stall(coordinator, token_timeout(world) * 7 / 4);
    let successor = wait_stage(world, within, &rest, ProposalStage::Flush)?;
    wait_for_moment(world, within, "the others complete the view", |world| {
        let view_of = |&host: &usize| world.hosts[host].view().map(|view| view.id);
        rest.iter().all(|host| view_of(host) == ballot)
    })?;

    // The coordinator resumes, and forms a view with the survivors.
    world.crash(successor);
    world.network.data.open(coordinator);
    rest.retain(|&host| host != successor);
    rest.push(coordinator);
    wait_together(world, within * 2, &rest)?;
    let lacked = ballot.is_some_and(|own| !world.history.has_confirmed(&own.coordinator, own));
    expect(world, lacked, "the coordinator never had all that its plan asked for")?;
    heal(world)
}

/// The coordinator stalls while it is cut off, so no heartbeat replies are waiting in its socket
/// when it wakes. It must blame its own stall for the silence, and not the members.
fn woken_in_silence(world: &mut World) -> Check {
    settle(world)?;

    for percent_of_token in [90, 110, 150, 300] {
        heal(world)?;
        let coordinator = coordinator(world);
        let paths = paths_to_and_from(world, coordinator);
        let span = token_timeout(world) * percent_of_token / 100;
        world.stall(coordinator, span);
        world.cut(&paths);
        world.run_for(span)?;
        world.repair(&paths);
        world.run_for(token_timeout(world) * 6)?;
    }

    heal(world)
}

/// A node proves that it is alive by answering a challenge. Here nodes restart in quick succession,
/// and the network then repeats old datagrams. An old answer must not count as the answer to a new
/// challenge.
fn replayed_answers(world: &mut World) -> Check {
    settle(world)?;

    for _ in 0..20 {
        let host = world.draw_host();
        for _ in 0..3 {
            world.crash(host);
            world.start(host);
            world.run_for(Duration::from_millis(200))?;
        }

        for _ in 0..10 {
            let old_datagrams = 40;
            world.replay(old_datagrams);
            world.run_for(Duration::from_millis(150))?;
        }
    }

    heal(world)
}

/// How many views a minute a stalling node may cause if there is no quorum without it. The node is
/// evicted after T, and its rejoin delay is ignored after another 4 T. With a T of 2 s it
/// therefore leaves and joins 6 times a minute, which makes 12 views. One more is allowed, because
/// a minute may begin at any point of that cycle.
const VIEWS_PER_MINUTE_MAX: usize = 13;

/// For four minutes, a coordinator with so many votes that quorum depends on it stalls once in each
/// period. The number of views must stay bounded (R-81h, R-91, R-92). Both times are in tenths of
/// T.
fn heavy_coordinator_stalls(world: &mut World, stall_tenths: u32, period_tenths: u32) -> Check {
    // Host 0 starts first, because the node that has run longest becomes the coordinator.
    world.start(0);
    world.run_for(token_timeout(world) * 3)?;
    settle(world)?;
    let coordinator = coordinator(world);
    expect(world, coordinator == 0, "the node with most votes coordinates")?;

    let stall = token_timeout(world) * stall_tenths / 10;
    let period = token_timeout(world) * period_tenths / 10;
    let periods_per_minute = u32::try_from(nanos(MINUTE) / nanos(period)).unwrap_or(1);
    let mut next_count_at = MINUTE;

    for round in 0..4 * periods_per_minute {
        world.stall(coordinator, stall);
        world.run_for(period)?;
        if period * (round + 1) >= next_count_at {
            next_count_at += MINUTE;
            few_views(world, VIEWS_PER_MINUTE_MAX)?;
        }
    }

    heal(world)
}
