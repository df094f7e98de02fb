//! Cases that show why one rule is needed: without the rule they fail, although other rules hide
//! the failure in most other cases. Each belongs to a mutant in `testing/mutants`.

use core::time::Duration;

use super::{
    Scenario,
    helpers::{coordinator, expect, few_views, heal, member, others, settle, token, wait_together},
    message_helpers::{send, wait_for_moment, wait_stage},
};
use crate::{
    clock::nanos, cluster::Cluster, host::ProposalStage, schedules::members::heavy,
    violation::Check, world::World,
};

pub(super) fn all() -> Vec<Scenario> {
    let mut all = vec![
        //
        Scenario::new(
            "deaf-while-held",
            "a node whose rejoin is delayed receives nothing meanwhile: it is never invited",
            Cluster::plain(5),
            |world, _| deaf_while_held(world),
        ),
        //
        Scenario::new(
            "deaf-starter",
            "a node that restarts again and again receives nothing at last: it is never invited",
            Cluster::plain(5),
            |world, _| deaf_after_restarts(world),
        ),
        //
        Scenario::new(
            "lone-install",
            "the coordinator installs a confirmed view, and no member receives the decision",
            Cluster::plain(5),
            |world, _| lone_install(world),
        ),
        //
        Scenario::new(
            "lone-install-without-all",
            "a view that not all confirmed is completed by the others, then by its coordinator",
            Cluster::plain(5),
            |world, _| completed_without_all(world),
        ),
        //
        Scenario::new(
            "completed-over-its-coordinator",
            "a view is completed whose coordinator lacks a message yet: it cannot come along",
            Cluster::plain(5),
            |world, _| completed_over_its_coordinator(world),
        ),
        //
        Scenario::new(
            "woken-in-silence",
            "the coordinator wakes, and nothing lies in its socket: it does not blame the others",
            Cluster::plain(5),
            |world, _| woken_in_silence(world),
        ),
        //
        Scenario::new(
            "replayed-answers",
            "nodes restart and are challenged over and over; their old answers come again",
            Cluster::plain(4),
            |world, _| replayed_answers(world),
        ),
    ];
    // R-81h, R-91, R-92.
    for (name, stall, period) in
        [("sleepy-heavy-coordinator", 19, 28), ("stalling-heavy-coordinator", 12, 18)]
    {
        all.push(Scenario::new(
            name,
            "the coordinator has most votes and stalls over and over: views are bounded",
            heavy(),
            move |world, _| heavy_sleeper(world, stall, period),
        ));
    }
    all
}

/// Views are counted over this time.
const MINUTE: Duration = Duration::from_secs(60);

/// A node that has proved that it runs sends hellos, but receives nothing: no view may be frozen
/// for it.
fn deaf_while_held(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    let rest = others(world, &[host]);
    let (all, away) = (world.living(), world.paths_of(host, true, true));
    // It comes and goes until its rejoin is delayed by a minute.
    world.cut(&away);
    wait_together(world, token(world) * 2, &rest)?;
    world.mend(&away);
    wait_together(world, token(world) * 4, &all)?;
    world.cut(&away);
    wait_together(world, token(world) * 2, &rest)?;
    world.mend(&away);
    let before_the_end = Duration::from_millis(500);
    world.run_for(Duration::from_secs(60) - before_the_end)?;
    world.run_for(before_the_end / 2)?;
    let inward = world.paths_of(host, false, true);
    world.cut(&inward);
    world.installed.clear();
    world.run_for(Duration::from_secs(60))?;
    let views = world.installed.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, views == 0, format!("{views} views at the others, none expected"))?;
    heal(world)
}

/// Its admission is delayed from the fourth restart on. By then it has proved that it runs.
fn deaf_after_restarts(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    let (all, rest) = (world.living(), others(world, &[host]));
    for _ in 0..5 {
        world.crash(host);
        world.start(host);
        wait_together(world, token(world) * 4, &all)?;
    }
    world.crash(host);
    world.start(host);
    wait_together(world, token(world) * 2, &rest)?;
    let inward = world.paths_of(host, false, true);
    world.cut(&inward);
    world.installed.clear();
    world.run_for(Duration::from_secs(60))?;
    let views = world.installed.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, views == 0, format!("{views} views at the others, none expected"))?;
    heal(world)
}

fn lone_install(world: &mut World) -> Check {
    settle(world)?;
    for _ in 0..4 {
        heal(world)?;
        let first = coordinator(world);
        let gone = member(world);
        let rest = others(world, &[first, gone]);
        world.crash(gone);
        let before = world.hosts[first].proposing.map(|(ballot, _)| ballot);
        let all_confirmed = |world: &World| {
            let ballot = world.hosts[first].proposing.map(|(ballot, _)| ballot);
            ballot.filter(|ballot| Some(*ballot) != before).is_some_and(|ballot| {
                let confirmed = |me| world.history.has_confirmed(&me, ballot);
                rest.iter().all(|&host| world.hosts[host].me().is_some_and(confirmed))
            })
        };
        let end = world.now + nanos(token(world) * 2);
        world.run_while(end, |world| !all_confirmed(world))?;
        let paths = world.paths_of(first, true, false);
        world.cut(&paths);
        let span = token(world) * 4;
        world.run_for(span)?;
    }
    heal(world)
}

/// The coordinator stalls after it sent its plan, which one member did not receive. The others have
/// no sign of that, and complete the view. The coordinator resumes, and is behind its own view.
fn completed_without_all(world: &mut World) -> Check {
    settle(world)?;
    let (first, gone) = (coordinator(world), member(world));
    let rest = others(world, &[first, gone]);
    let Some((&far, near)) = rest.split_last() else {
        return expect(world, false, "a member is left");
    };
    let within = token(world) * 3;
    world.crash(gone);
    wait_stage(world, within, &[first], ProposalStage::Flush)?;
    let away = world.paths_of(far, true, true);
    world.cut(&away);
    world.mend(&[(far, first)]);
    wait_stage(world, within, &[first], ProposalStage::Recover)?;
    let ballot = world.hosts[first].proposing.map(|(ballot, _)| ballot);
    world.stall(first, within);
    let successor = wait_stage(world, within, near, ProposalStage::Recover)?;
    // Its plan is under way; a moment later it could go on without the coordinator.
    world.run_for(Duration::from_micros(1))?;
    world.crash(successor);
    wait_for_moment(world, within * 2, "the coordinator completes its own view", |world| {
        world.hosts[first].view().map(|view| view.id) == ballot
    })?;
    let far = world.hosts[far].me();
    let confirmed = |(far, ballot)| world.history.has_confirmed(&far, ballot);
    let unconfirmed = far.zip(ballot).is_some_and(|words| !confirmed(words));
    expect(world, unconfirmed, "one of its members never confirmed it")?;
    heal(world)
}

/// Seed 1183065: the coordinator stalls while it requests units of its own plan. The others hold
/// them and complete the view. The coordinator never delivers what they delivered before it.
fn completed_over_its_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let (first, gone) = (coordinator(world), member(world));
    let mut rest = others(world, &[first, gone]);
    let within = token(world) * 3;
    world.crash(gone);
    world.run_for(token(world) * 9 / 10)?;
    world.network.data.close(first);
    send(world, rest[0], 100)?;
    wait_stage(world, within, &[first], ProposalStage::Recover)?;
    let ballot = world.hosts[first].proposing.map(|(ballot, _)| ballot);
    world.stall(first, token(world) * 7 / 4);
    let successor = wait_stage(world, within, &rest, ProposalStage::Flush)?;
    wait_for_moment(world, within, "the others complete the view", |world| {
        let view_of = |&host: &usize| world.hosts[host].view().map(|view| view.id);
        rest.iter().all(|host| view_of(host) == ballot)
    })?;
    world.crash(successor);
    world.network.data.open(first);
    rest.retain(|&host| host != successor);
    rest.push(first);
    wait_together(world, within * 2, &rest)?;
    let lacked = ballot.is_some_and(|own| !world.history.has_confirmed(&own.coordinator, own));
    expect(world, lacked, "the coordinator never had all that its plan asked for")?;
    heal(world)
}

fn woken_in_silence(world: &mut World) -> Check {
    settle(world)?;
    for hundredths in [90, 110, 150, 300] {
        heal(world)?;
        let first = coordinator(world);
        let paths = world.paths_of(first, true, true);
        let span = token(world) * hundredths / 100;
        world.stall(first, span);
        world.cut(&paths);
        world.run_for(span)?;
        world.mend(&paths);
        let span = token(world) * 6;
        world.run_for(span)?;
    }
    heal(world)
}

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
            world.replay(40);
            world.run_for(Duration::from_millis(150))?;
        }
    }
    heal(world)
}

/// Views a minute that a node may cause without which no quorum exists: it is lost after T, and as
/// a candidate it ignores delays after 4 T, so it comes and goes once in 5 T of 2 s. One
/// more, because minutes begin at any time.
const NEEDED_NODE_MAX: usize = 13;

/// It stalls for `stall` tenths of the token in each `period` tenths.
fn heavy_sleeper(world: &mut World, stall: u32, period: u32) -> Check {
    // The longest-lived coordinates.
    world.start(0);
    world.run_for(token(world) * 3)?;
    settle(world)?;
    let first = coordinator(world);
    expect(world, first == 0, "the node with most votes coordinates")?;
    let (stall, period) = (token(world) * stall / 10, token(world) * period / 10);
    let mut until_counted = MINUTE;
    for time in 0..4 * u32::try_from(nanos(MINUTE) / nanos(period)).unwrap_or(1) {
        world.stall(first, stall);
        world.run_for(period)?;
        if period * (time + 1) >= until_counted {
            until_counted += MINUTE;
            few_views(world, NEEDED_NODE_MAX)?;
        }
    }
    heal(world)
}
