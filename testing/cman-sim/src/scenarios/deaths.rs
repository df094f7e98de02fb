//! Nodes die, at bad moments and together.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        coordinator, deputy, expect, heal, member, nothing_changed, settle, token, until,
        wait_together,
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
    let mut all = in_a_phase();
    all.extend(timed());
    //
    all.push(Scenario::new(
        "twice-in-a-row",
        "the coordinator crashes during a view change, and so does the next proposer",
        Cluster::plain(7),
        |world, prng| rounds(world, prng, &[TriggerPoint::Proposes, TriggerPoint::Recovers], 2, 6),
    ));
    all.extend(killed_daemons());
    //
    all.push(Scenario::new(
        "half-install",
        "half of the members receive the decision, then the proposer crashes, is cut off or stalls",
        Cluster::plain(5),
        |world, prng| rounds(world, prng, &[TriggerPoint::InstallsHalf], 1, 16),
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

fn in_a_phase() -> Vec<Scenario> {
    let phases = [
        ("propose", TriggerPoint::Proposes),
        ("flush", TriggerPoint::FirstFlush),
        ("recover", TriggerPoint::Recovers),
        ("confirm", TriggerPoint::FirstRecovered),
        ("install", TriggerPoint::InstallsHalf),
    ];
    let make = |(phase, point)| {
        Scenario::new(
            //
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
    let (first, gone) = (coordinator(world), member(world));
    world.arm(point, TriggeredFault::Crash { back_after: None }, 1);
    world.crash(gone);
    // Detection, the coordinator's half view change, and its own death found out.
    let within = token(world) * 4;
    let rest = super::helpers::others(world, &[first, gone]);
    wait_together(world, within, &rest)?;
    heal(world)
}

fn timed() -> Vec<Scenario> {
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
            let rest = world.living().into_iter().filter(|&host| host != first);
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

/// only the daemon ends, and its machine reports that.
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
                victims.iter().for_each(|victim| world.kill_daemon(*victim));
                let rest = super::helpers::others(world, &victims);
                wait_together(world, Duration::from_millis(100), &rest)?;
                world.run_for(token(world) * 2)?;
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

fn reported_late(world: &mut World, _: &mut Prng) -> Check {
    settle(world)?;
    for host in 0..world.hosts.len() {
        let will = world.hosts[host].last_will.clone();
        world.crash(host);
        world.start(host);
        settle(world)?;
        world.hosts[host].last_will = will;
        world.send_last_will(host);
        let span = token(world);
        world.run_for(span)?;
        nothing_changed(world)?;
    }
    Ok(())
}

/// View changes in which proposers are hit by faults repeatedly.
fn rounds(
    world: &mut World,
    prng: &mut Prng,
    points: &[TriggerPoint],
    times: u8,
    count: u32,
) -> Check {
    settle(world)?;
    for round in 0..count {
        let point = points[round as usize % points.len()];
        let span = token(world) * (2 + round % 7) / 2;
        let fault = match round % 4 {
            0 => TriggeredFault::Crash { back_after: Some(span) },
            1 => TriggeredFault::CutOff(span),
            2 => TriggeredFault::Stall(span),
            _ => TriggeredFault::Mute(span),
        };
        world.arm(point, fault, times);
        let gone = if prng.below(2) == 0 { member(world) } else { coordinator(world) };
        world.crash(gone);
        world.later(token(world) * 3, Action::Start(gone));
        let span = token(world) * 8;
        world.run_for(span)?;
        heal(world)?;
    }
    Ok(())
}

/// Two lone coordinators do not reach each other, and both admit a third node with the next epoch.
/// It installs the view of the first one, which crashes, and then receives the second proposal.
fn twin_epoch(world: &mut World, _: &mut Prng) -> Check {
    let (span, first, second, third) = (token(world), 0, 1, 2);
    world.cut(&[(first, second), (second, first)]);
    world.start(first);
    world.start(second);
    world.run_for(span * 5)?;
    let kind = Some("Propose".to_owned());
    let mut script = Script::default();
    script.losses.push(Loss { from: Some(second), to: Some(third), kind, held: true });
    world.script = Some(script);
    world.start(third);
    until(world, span * 3, "the third node is admitted", |world| {
        world.hosts[third].view().is_some()
    })?;
    world.crash(first);
    world.run_for(span * 35 / 100)?;
    let held = world.script.as_ref().map_or(0, |script| script.held.len());
    expect(world, held > 0, "the second proposal is on its way")?;
    world.release();
    world.run_for(span * 2)?;
    heal(world)
}

fn late_install(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    let (late, late_max) = (250_000, token(world) * 6 / 10);
    world.apply(Action::Quality(Quality { late, late_max, ..Quality::QUIET }));
    for _ in 0..12 {
        let host = if prng.below(2) == 0 { member(world) } else { coordinator(world) };
        world.crash(host);
        world.later(Duration::from_millis(prng.below(3000)), Action::Start(host));
        let span = token(world) * 4;
        world.run_for(span)?;
    }
    heal(world)
}
