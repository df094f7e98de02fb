//! Scenarios in which nodes crash, several at once or in the middle of a view change.
//!
//! In a view change, a proposer (usually the coordinator, or else its deputy) collects the state of
//! the members, lets them recover missing messages, and tells them to install the view. One such
//! attempt is a ballot. `World::arm` sets up a fault that hits a given number of proposers in a
//! row, each at a given point of its ballot.
//!
//! A "token" is the token timeout, after which a silent member counts as dead. The descriptions
//! also call it T. The comments name the rules in `docs/spec` that a scenario tests.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        PERCENT, coordinator, deputy, expect, heal, member, nothing_changed, others, settle,
        token_timeout, until, wait_together,
    },
};
use crate::{
    cluster::Cluster,
    network::Quality,
    random_run::crash_and_time,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{
        World,
        action::Action,
        script::{Loss, Script},
    },
};

pub(super) fn all() -> Vec<Scenario> {
    let mut all = crashes_in_each_phase();
    all.extend(timed_crashes());
    //
    all.push(Scenario::new(
        "twice-in-a-row",
        "the coordinator crashes during a view change, and so does the next proposer",
        Cluster::plain(7),
        |world, prng| {
            let points = &[TriggerPoint::Proposes, TriggerPoint::Recovers];
            hit_proposers(world, prng, ProposerFaults { points, per_round: 2, rounds: 6 })
        },
    ));
    all.extend(killed_daemons());
    //
    all.push(Scenario::new(
        "half-install",
        "half of the members receive the decision, then the proposer crashes, is cut off or stalls",
        Cluster::plain(5),
        |world, prng| {
            let points = &[TriggerPoint::InstallsHalf];
            hit_proposers(world, prng, ProposerFaults { points, per_round: 1, rounds: 16 })
        },
    ));
    //
    all.push(Scenario::new(
        "twin-epoch",
        "two nodes propose one epoch, and no member installs it twice",
        Cluster::plain(5),
        twin_epoch,
    ));
    //
    all.push(Scenario::new(
        "late-install",
        "decisions are late by up to 0.6 T and meet the next ballot",
        Cluster::plain(5),
        late_install,
    ));
    all
}

/// The others must get a new view, in whichever phase of its ballot the coordinator crashes.
fn crashes_in_each_phase() -> Vec<Scenario> {
    let phases = [
        ("propose", TriggerPoint::Proposes),
        ("flush", TriggerPoint::FirstFlush),
        ("recover", TriggerPoint::Recovers),
        ("confirm", TriggerPoint::FirstRecovered),
        ("install", TriggerPoint::InstallsHalf),
    ];
    let make = |(phase, point)| {
        Scenario::new(
            format!("coordinator-crash-in-{phase}"),
            "a member crashes; the coordinator crashes while it changes the view",
            Cluster::plain(5),
            move |world: &mut World, _: &mut Prng| crash_in(world, point),
        )
    };
    phases.into_iter().map(make).collect()
}

fn crash_in(world: &mut World, point: TriggerPoint) -> Check {
    settle(world)?;
    let proposer = coordinator(world);
    let gone = member(world);
    world.arm(point, TriggeredFault::Crash { back_after: None }, 1);
    world.crash(gone);

    // The time covers the detection of both crashes, and the interrupted ballot between them.
    let within = token_timeout(world) * 4;
    let rest = others(world, &[proposer, gone]);
    wait_together(world, within, &rest)?;
    heal(world)
}

/// Scenarios that check how soon the survivors of a crash have a new view.
fn timed_crashes() -> Vec<Scenario> {
    type Pick = fn(&World) -> Vec<usize>;
    let cases: [(&str, &'static str, Pick); 5] = [
        //
        ("kill-9-member", "a member crashes: one view within token + 300 ms", |world| {
            vec![member(world)]
        }),
        //
        (
            "kill-9-coordinator",
            "the coordinator crashes: one view, no node loses quorum",
            |world| vec![coordinator(world)],
        ),
        ("kill-9-coordinator-and-deputy", "both die at once: one view, quorum stays", |world| {
            vec![coordinator(world), deputy(world)]
        }),
        ("kill-9-coordinator-and-member", "both die at once: one view, quorum stays", |world| {
            vec![coordinator(world), member(world)]
        }),
        //
        ("kill-9-half", "half of the cluster crashes at once, with the coordinator", |world| {
            let first = coordinator(world);
            let rest = world.running_hosts().into_iter().filter(|&host| host != first);
            core::iter::once(first).chain(rest).take(world.hosts.len() / 2).collect()
        }),
    ];

    let mut all = Vec::new();
    for nodes in [5, 16] {
        for (name, text, pick) in cases {
            all.push(Scenario::new(
                format!("{name}-of-{nodes}"),
                text,
                Cluster::plain(nodes),
                move |world: &mut World, _: &mut Prng| {
                    settle(world)?;
                    let victims = pick(world);
                    crash_and_time(world, &victims)
                },
            ));
        }
    }
    all
}

/// If only the daemon is killed, a companion process on its machine tells the others at once, with
/// a message called the last will. They need not wait for the token timeout.
fn killed_daemons() -> Vec<Scenario> {
    type Pick = fn(&World) -> Vec<usize>;
    let cases: [(&str, Pick); 3] = [
        ("member", |world| vec![member(world)]),
        ("coordinator", |world| vec![coordinator(world)]),
        ("coordinator-and-deputy", |world| vec![coordinator(world), deputy(world)]),
    ];

    let make = |(who, pick): (&str, Pick)| {
        Scenario::new(
            format!("killed-daemon-{who}"),
            "the daemon is killed: the others have a new view within 100 ms, and keep quorum",
            Cluster::plain(5),
            move |world: &mut World, _: &mut Prng| {
                settle(world)?;
                let victims = pick(world);
                for &victim in &victims {
                    world.kill_daemon(victim);
                }

                let rest = others(world, &victims);
                wait_together(world, Duration::from_millis(100), &rest)?;
                world.run_for(token_timeout(world) * 2)?;
                let is_kept = world.lost_quorum.is_empty();
                expect(world, is_kept, "quorum was lost".to_owned())?;
                heal(world)
            },
        )
    };

    let late = Scenario::new(
        "killed-daemon-reported-late",
        "the daemon runs again when its machine reports the end of the former one",
        Cluster::plain(3),
        reported_late,
    );
    cases.into_iter().map(make).chain([late]).collect()
}

/// The last will of a former daemon must not remove the daemon that has replaced it.
fn reported_late(world: &mut World, _: &mut Prng) -> Check {
    settle(world)?;
    for host in 0..world.hosts.len() {
        let will = world.hosts[host].last_will.clone();
        world.crash(host);
        world.start(host);
        settle(world)?;

        // The will of the former daemon is sent only now.
        world.hosts[host].last_will = will;
        world.send_last_will(host);
        world.run_for(token_timeout(world))?;
        nothing_changed(world)?;
    }
    Ok(())
}

/// The faults that [`hit_proposers`] injects.
#[derive(Clone, Copy)]
struct ProposerFaults {
    /// The points of a ballot at which a proposer is hit. The rounds use them in turn.
    points: &'static [TriggerPoint],
    /// How many proposers in a row are hit in each round.
    per_round: u8,
    rounds: u32,
}

/// In each round, a crash starts a view change, and another fault hits its proposer.
fn hit_proposers(world: &mut World, prng: &mut Prng, faults: ProposerFaults) -> Check {
    settle(world)?;
    for round in 0..faults.rounds {
        let point = faults.points[round as usize % faults.points.len()];
        // The fault lasts between one and four tokens.
        let span = token_timeout(world) * (2 + round % 7) / 2;
        let fault = match round % 4 {
            0 => TriggeredFault::Crash { back_after: Some(span) },
            1 => TriggeredFault::CutOff(span),
            2 => TriggeredFault::Stall(span),
            _ => TriggeredFault::Mute(span),
        };
        world.arm(point, fault, faults.per_round);

        let gone = if prng.below(2) == 0 { member(world) } else { coordinator(world) };
        world.crash(gone);
        world.later(token_timeout(world) * 3, Action::Start(gone));
        world.run_for(token_timeout(world) * 8)?;
        heal(world)?;
    }
    Ok(())
}

/// Two nodes cannot reach each other. Each coordinates a view of its own, and both propose a view
/// with a third node under the same epoch (view number). The third node installs the view of the
/// first one, which crashes. Then the second proposal arrives. The checkers fail the run if the
/// node installs that epoch again.
fn twin_epoch(world: &mut World, _: &mut Prng) -> Check {
    let timeout = token_timeout(world);
    let first = 0;
    let second = 1;
    let third = 2;
    world.cut(&[(first, second), (second, first)]);
    world.start(first);
    world.start(second);
    world.run_for(timeout * 5)?;

    // The proposal of the second node is held back in the network, until `release` below.
    let kind = Some("Propose".to_owned());
    let mut script = Script::default();
    script.losses.push(Loss { from: Some(second), to: Some(third), kind, held: true });
    world.script = Some(script);
    world.start(third);
    until(world, timeout * 3, "the third node is admitted", |world| {
        world.hosts[third].view().is_some()
    })?;

    world.crash(first);
    // The wait is well below the token timeout, so the third node has not yet given up on the first
    // one for its silence.
    world.run_for(timeout * 35 / 100)?;
    let held = world.script.as_ref().map_or(0, |script| script.held.len());
    expect(world, held > 0, "the second proposal is on its way")?;

    world.release();
    world.run_for(timeout * 2)?;
    heal(world)
}

fn late_install(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    // A quarter of the datagrams is late.
    let late = 25 * PERCENT;
    let late_max = token_timeout(world) * 6 / 10;
    world.apply(Action::Quality(Quality { late, late_max, ..Quality::QUIET }));

    for _ in 0..12 {
        let host = if prng.below(2) == 0 { member(world) } else { coordinator(world) };
        world.crash(host);
        world.later(Duration::from_millis(prng.below(3000)), Action::Start(host));
        world.run_for(token_timeout(world) * 4)?;
    }
    heal(world)
}
