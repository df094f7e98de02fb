//! A ballot that fails: the members keep quorum until the next one succeeds.

use cman_node::{Command, State};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, kept_quorum, kill, leave, leave_remove,
        lose_frames, member, others, propose, settle, status, token, until, wait_together,
    },
    message_helpers::{send, wait_for_moment, wait_stage},
};
use crate::{
    clock::nanos,
    cluster::{Cluster, REJOIN_DELAY_MAX},
    host::ProposalStage,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{World, message_load::MessageLoad},
};

const CASES: [(&str, &str, usize, PlainPlay); 14] = [
    //
    (
        "proposer-for-a-leaving-coordinator",
        "a coordinator leaves, but receives no proposal: the others follow the deputy without it",
        7,
        leaves_without_answer,
    ),
    //
    (
        "proposer-outvoted-for-good",
        "coordinator and deputy outvote each other, and each has followers: one of them succeeds",
        7,
        outvoted_for_good,
    ),
    //
    (
        "mute-after-the-plan",
        "no member learns of the install, and all ask on three routes: the answers are limited",
        9,
        mute_after_the_plan,
    ),
    //
    (
        "cut-off-while-proposing",
        "the coordinator admits a node, and is cut off for a moment: it evicts no member",
        5,
        cut_off_while_proposing,
    ),
    //
    (
        "undecided-view",
        "a view is completed that not all have confirmed: the node that it excludes acts no longer",
        7,
        undecided_view,
    ),
    //
    (
        "deaf-after-some-confirmations",
        "the proposer repeats its plan to some members only, which wait longer: none is left out",
        7,
        deaf_after_some_confirmations,
    ),
    //
    (
        "proposer-returns-alone",
        "a deaf proposer goes on alone, and returns as the others complete its view: none follows",
        7,
        returns_alone,
    ),
    //
    (
        "proposer-installs-late",
        "the decision reaches two members just before the third gives up: they keep quorum",
        5,
        installs_late,
    ),
    //
    (
        "proposer-loses-a-path",
        "the path to a member breaks just before the decision: it installs through a relay",
        5,
        loses_a_path,
    ),
    //
    (
        "proposer-cut-off-with-some-answers",
        "the coordinator is cut off for most of a token when half have answered: it blames none",
        7,
        cut_off_with_some_answers,
    ),
    //
    (
        "messages-of-one",
        "large messages of one member do not arrive when a node joins: the others keep quorum",
        5,
        messages_of_one,
    ),
    //
    (
        "messages-and-hellos",
        "only the first hello of a coordinator that gave up arrives in time: it keeps quorum",
        7,
        only_first_hello,
    ),
    //
    (
        "hellos-of-a-frozen-hub",
        "hellos of a proposer for absent nodes reach its members: they stay in its ballot",
        7,
        hellos_of_a_frozen_hub,
    ),
    // CF-02.
    (
        "changes-at-once",
        "three administrators change the configuration at once: one change comes into force",
        3,
        changes_at_once,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// The heartbeats of the coordinator go on, so all members have contact with it.
fn leaves_without_answer(world: &mut World) -> Check {
    let requests: [fn(&mut World, usize) -> Check; 3] =
        [leave, leave_remove, |world, host| kill(world, host, host)];
    for request in requests {
        settle(world)?;
        let first = coordinator(world);
        let rest = others(world, &[first]);
        lose_frames(world, "Relay", None);
        for &host in &rest {
            lose_frames(world, "Propose", Some((host, first)));
        }
        request(world, first)?;
        wait_together(world, token(world) * 3 / 2, &rest)?;
        world.run_for(token(world) * 2)?;
        kept_quorum(world, &rest)?;
        world.script = None;
        heal(world)?;
    }
    Ok(())
}

fn hellos_of_a_frozen_hub(world: &mut World) -> Check {
    settle(world)?;
    let members = others(world, &[coordinator(world)]);
    let (absent, joining) = (&members[..2], members[2]);
    absent.iter().for_each(|&host| world.crash(host));
    let running = others(world, absent);
    let staying = others(world, &members[..3]);
    let span = token(world) * 4;
    // Only some datagrams are kept for replaying, so it takes several ballots to catch a hello.
    for _ in 0..8 {
        world.crash(joining);
        wait_together(world, span, &staying)?;
        world.run_for(REJOIN_DELAY_MAX * 2)?;
        world.installed.clear();
        lose_frames(world, "RecoveryStatus", None);
        world.start(joining);
        wait_stage(world, span, &staying, ProposalStage::Recover)?;
        for _ in 0..8 {
            world.run_for(token(world) / 10)?;
            world.replay(1000);
        }
        world.script = None;
        wait_together(world, span, &running)?;
        kept_quorum(world, &staying)?;
        few_views(world, 1)?;
    }
    heal(world)
}

fn cut_off_while_proposing(world: &mut World) -> Check {
    settle(world)?;
    let joining = member(world);
    let left = others(world, &[joining]);
    for percent in [46, 47, 48, 49] {
        world.crash(joining);
        let span = token(world) * 4;
        wait_together(world, span, &left)?;
        world.run_for(span + REJOIN_DELAY_MAX)?;
        let down = token(world) * percent / 100;
        world.installed.clear();
        world.arm(TriggerPoint::FirstFlush, TriggeredFault::CutOff(down), 1);
        world.start(joining);
        world.run_for(span)?;
        kept_quorum(world, &left)?;
        few_views(world, 1)?;
    }
    heal(world)
}

/// Lets the coordinator begin a view change, and crashes it when the members have its plan, except
/// one that lacks it.
pub(crate) fn crash_with_plan(
    world: &mut World,
    first: usize,
    lacking: usize,
    slow: usize,
) -> Check {
    let span = token(world);
    let before = world.hosts[first].proposing;
    let end = world.now + nanos(span * 2);
    world.run_while(end, |world| world.hosts[first].proposing == before)?;
    // The proposer waits for the answer of the slow member.
    world.cut(&[(slow, first)]);
    world.run_for(span / 100)?;
    world.cut(&[(first, lacking)]);
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, 1);
    world.mend(&[(slow, first)]);
    Ok(())
}

fn undecided_view(world: &mut World) -> Check {
    for wakes_after in [28, 30, 32, 34] {
        heal(world)?;
        world.run_for(REJOIN_DELAY_MAX)?;
        renew_excluded_lease(world, token(world) * wakes_after / 10)?;
    }
    heal(world)
}

/// The coordinator proposes a view without a member that sleeps, and crashes with its plan. One
/// member did not receive the plan. It renews the lease of the sleeper, which wakes up, and then
/// loses the others, who complete the view.
pub(crate) fn renew_excluded_lease(world: &mut World, sleeps_for: Duration) -> Check {
    let (first, lacking) = (coordinator(world), deputy(world));
    let sleeper = member(world);
    let slow = others(world, &[first, lacking, sleeper]).first().copied().unwrap_or(0);
    let span = token(world);
    world.stall(sleeper, sleeps_for);
    crash_with_plan(world, first, lacking, slow)?;
    world.run_for(span)?;
    world.close_data_port_for(span * 20, lacking);
    world.run_for(span * 10)
}

fn mute_after_the_plan(world: &mut World) -> Check {
    settle(world)?;
    let (first, span) = (coordinator(world), token(world));
    world.arm(TriggerPoint::Recovers, TriggeredFault::Mute(span * 2), 1);
    world.crash(deputy(world));
    until(world, span * 2, "it installs the view", |world| {
        world.hosts[first].view().is_some_and(|view| view.members.len() < world.hosts.len())
    })?;
    world.run_for(span / 4)?;
    let before = world.hosts[first].sent.datagrams;
    world.run_for(Duration::from_secs(1))?;
    let sent = world.hosts[first].sent.datagrams - before;
    // Each member may get two kinds of answers, on three routes, in each resend of 60 ms.
    let most = 2 * 3 * (1000 / 60) * (world.hosts.len() as u64 - 2);
    expect(world, sent <= most, format!("it sends {sent} datagrams a second, {most} at most"))?;
    heal(world)
}

fn deaf_after_some_confirmations(world: &mut World) -> Check {
    deafen_proposer(world, 400)
}

fn returns_alone(world: &mut World) -> Check {
    deafen_proposer(world, 125)
}

/// The proposer receives nothing after the first confirmation, for some hundredths of a token.
fn deafen_proposer(world: &mut World, percent: u32) -> Check {
    let deafen = TriggeredFault::Deafen(token(world) * percent / 100);
    for _ in 0..4 {
        heal(world)?;
        world.run_for(token(world) * 4)?;
        let (first, leaving) = (coordinator(world), member(world));
        world.lost_quorum.clear();
        world.arm(TriggerPoint::FirstRecovered, deafen, 1);
        leave(world, leaving)?;
        world.run_for(token(world) * 6)?;
        kept_quorum(world, &others(world, &[first, leaving]))?;
    }
    heal(world)
}

fn installs_late(world: &mut World) -> Check {
    settle(world)?;
    let (first, last, leaving) = (coordinator(world), deputy(world), member(world));
    let early = others(world, &[first, last, leaving]);
    let span = token(world);
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Mute(span * 13 / 10), 1);
    leave(world, leaving)?;
    world.run_for(span)?;
    // Nothing but the decision gets out: the others relay no heartbeat.
    let mut paths = world.paths_of(last, false, true);
    paths.retain(|&(from, _)| from == first);
    world.cut(&paths);
    let has_installed = |world: &World| {
        early.iter().all(|&host| world.installed.iter().any(|(_, installer)| *installer == host))
    };
    world.run_while(world.now + nanos(span), |world| !has_installed(world))?;
    world.crash(first);
    world.run_for(span * 4)?;
    kept_quorum(world, &others(world, &[first, leaving]))?;
    heal(world)
}

fn loses_a_path(world: &mut World) -> Check {
    settle(world)?;
    let (first, victim, leaving) = (coordinator(world), deputy(world), member(world));
    let before = world.hosts[first].proposing;
    leave(world, leaving)?;
    let has_plan = |world: &World| {
        let stage = world.hosts[first].proposing;
        stage != before && stage.is_some_and(|(_, stage)| stage == ProposalStage::Recover)
    };
    world.run_while(world.now + nanos(token(world)), |world| !has_plan(world))?;
    world.cut(&[(first, victim)]);
    world.run_for(token(world) * 4)?;
    kept_quorum(world, &others(world, &[leaving]))?;
    few_views(world, 1)?;
    heal(world)
}

fn cut_off_with_some_answers(world: &mut World) -> Check {
    settle(world)?;
    let (first, leaving) = (coordinator(world), member(world));
    let left = others(world, &[leaving]);
    let unheard: Vec<_> =
        others(world, &[first, leaving])[..3].iter().map(|&it| (it, first)).collect();
    let span = token(world);
    world.cut_for(span / 100, unheard);
    leave(world, leaving)?;
    world.run_for(span / 200)?;
    world.cut_for(span * 7 / 10, world.paths_of(first, true, true));
    world.run_for(span * 4)?;
    kept_quorum(world, &others(world, &[first, leaving]))?;
    wait_together(world, span, &left)?;
    few_views(world, 1)?;
    heal(world)
}

/// The deputy and one member stop receiving the coordinator, and so answer only the deputy. All
/// others answer only the coordinator, which has a node to admit.
fn outvoted_for_good(world: &mut World) -> Check {
    settle(world)?;
    let (first, second, joining) = (coordinator(world), deputy(world), member(world));
    world.crash(joining);
    world.run_for(token(world) * 4)?;
    let follower = others(world, &[first, second, joining])[0];
    let left = others(world, &[second, follower, joining]);
    world.lost_quorum.clear();
    lose_frames(world, "Relay", None);
    world.cut(&[(first, second), (first, follower)]);
    let proposes = |world: &World| status(world, second).is_some_and(|status| !status.working);
    wait_for_moment(world, token(world) * 2, "the deputy proposes", proposes)?;
    world.run_for(token(world) / 50)?;
    world.heal();
    world.script = None;
    world.start(joining);
    world.run_for(token(world) / 2)?;
    let works = |world: &World| status(world, first).is_some_and(|status| status.working);
    until(world, token(world) * 3, "the coordinator installs a view", works)?;
    kept_quorum(world, &left)?;
    heal(world)
}

fn messages_of_one(world: &mut World) -> Check {
    for pick in [coordinator, deputy] {
        settle(world)?;
        join_without_messages_of(world, pick(world))?;
        world.run_for(REJOIN_DELAY_MAX)?;
    }
    Ok(())
}

fn only_first_hello(world: &mut World) -> Check {
    settle(world)?;
    let (first, sender) = (coordinator(world), deputy(world));
    join_and_lose_messages(world, sender, |world| {
        send(world, sender, 1200)?;
        let looks_for_view = |world: &World| {
            status(world, first).is_some_and(|status| status.state == State::Joining)
        };
        until(world, token(world) * 3, "the coordinator gives up", looks_for_view)?;
        world.run_for(token(world) / 20)?;
        for host in others(world, &[first]) {
            lose_frames(world, "Hello", Some((first, host)));
        }
        world.run_for(token(world) / 5)?;
        world.script = None;
        Ok(())
    })
}

/// A node joins, and from then on the large messages of `sender` reach no other node.
pub(crate) fn join_without_messages_of(world: &mut World, sender: usize) -> Check {
    join_and_lose_messages(world, sender, |_| Ok(()))
}

/// See [`join_without_messages_of`]. `meanwhile` runs when the join has begun.
fn join_and_lose_messages(
    world: &mut World,
    sender: usize,
    meanwhile: impl FnOnce(&mut World) -> Check,
) -> Check {
    let (joining, usual) = (member(world), world.load());
    let left = others(world, &[joining, sender]);
    world.crash(joining);
    world.run_for(token(world) * 4)?;
    let gap = token(world) / 50;
    world.set_load(Some(MessageLoad { gap, small: 1200, ..MessageLoad::plain() }));
    world.run_for(token(world))?;
    world.lost_quorum.clear();
    world.start(joining);
    for host in others(world, &[sender]) {
        world.network.set_size_limit(sender, host, Some(900));
    }
    meanwhile(world)?;
    world.run_for(token(world) * 4)?;
    kept_quorum(world, &left)?;
    world.set_load(usual);
    heal(world)
}

fn changes_at_once(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;
    for host in 0..3 {
        let token = Duration::from_millis(900 + 100 * host as u64);
        let changed = Cluster { config_version: 2, token, ..(*world.cluster()).clone() };
        propose(world, host, &Rc::new(changed))?;
    }
    // One of them repeats it until another change is in force. The last message is ordered after
    // the switch.
    let token_of_last = Duration::from_millis(800);
    let last = Cluster { config_version: 2, token: token_of_last, ..(*world.cluster()).clone() };
    let last = world.config_file(&Rc::new(last), world.hosts[1].keys[0]);
    let version = |world: &World| world.hosts[0].cluster.config_version;
    for _ in 0..10_000 {
        if version(world) == 2 {
            break;
        }
        world.run_for(Duration::from_micros(50))?;
        let _in_force = world.command(1, Command::ProposeConfig(last.clone()));
    }
    let first = Rc::clone(&world.hosts[0].cluster);
    expect(world, first.config_version == 2, "one comes into force")?;
    world.run_for(token(world) * 4)?;
    let is_alone = world.hosts.iter().all(|host| host.cluster == first);
    expect(world, is_alone, "version 2 keeps its content on all nodes")
}
