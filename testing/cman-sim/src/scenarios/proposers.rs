//! A ballot that fails: the members keep quorum until the next one succeeds.

use cman_node::Command;
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, kept_quorum, leave, lose_frames, member,
        others, propose, settle, token, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::{Cluster, REJOIN_DELAY_MAX},
    host::ProposalStage,
    schedules::between,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{World, message_load::MessageLoad},
};

const CASES: [(&str, &str, usize, PlainPlay); 21] = [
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
        "nearly-deaf-coordinator",
        "the coordinator receives a few datagrams of one member: the others keep quorum",
        7,
        |world| nearly_deaf(world, coordinator, 1),
    ),
    //
    (
        "nearly-deaf-deputy",
        "the deputy receives three of six members for a moment: it does not take them along",
        7,
        |world| nearly_deaf(world, deputy, 3),
    ),
    //
    (
        "proposer-of-a-small-part",
        "the coordinator receives only two answers: these members do not follow it",
        9,
        small_part,
    ),
    //
    (
        "cut-off-after-an-outage",
        "all lacked contact a moment ago, and now only one does: the other follows the coordinator",
        3,
        cut_off_after_outage,
    ),
    //
    (
        "proposer-blames-a-laggard",
        "half of the members have trouble with a coordinator that evicts a third: that one stays",
        4,
        blames_a_laggard,
    ),
    //
    (
        "proposer-after-a-gap",
        "a coordinator that is cut off receives two members once: it does not propose them",
        4,
        after_a_gap,
    ),
    //
    (
        "deputy-begins-late",
        "the deputy dies just before it would propose: the next one waits for answers first",
        7,
        late_deputy,
    ),
    //
    (
        "deputy-with-one-echo",
        "the deputy has contact for a moment, and the others have none: it goes on acting",
        5,
        one_echo,
    ),
    //
    (
        "proposer-without-messages",
        "the coordinator gives up because its messages are lost: it takes no members along",
        8,
        |world| without_messages(world, 0),
    ),
    //
    (
        "proposer-without-hellos",
        "the coordinator gives up, and some members do not learn that: the others take them along",
        8,
        |world| without_messages(world, 3),
    ),
    (
        "nearly-deaf-proposer",
        "the coordinator receives few of the datagrams sent to it: the others keep quorum",
        7,
        lossy_coordinator,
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
        "proposer-against-proposer",
        "coordinator and deputy leave each other out: the third node stays with its relay",
        3,
        against_each_other,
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

/// `heard`: how many members the deaf host receives for a moment.
fn nearly_deaf(world: &mut World, deaf: fn(&World) -> usize, heard: usize) -> Check {
    for percent in [80, 85, 90, 95] {
        heal(world)?;
        world.run_for(REJOIN_DELAY_MAX)?;
        receive_briefly(world, deaf(world), heard, token(world) * percent / 100)?;
    }
    heal(world)
}

/// A host receives nothing any more, except for a moment after `deaf_for`: then it receives so many
/// members, beginning with the deputy.
pub(crate) fn receive_briefly(
    world: &mut World,
    deaf: usize,
    count: usize,
    deaf_for: Duration,
) -> Check {
    let left = others(world, &[deaf]);
    let mut heard = others(world, &[deaf, coordinator(world)]);
    heard.sort_by_key(|&host| host != deputy(world));
    heard.truncate(count);
    let direct: Vec<(usize, usize)> = heard.iter().map(|&host| (host, deaf)).collect();
    // The members that it receives relay no others.
    let unheard = left.iter().filter(|host| !heard.contains(host));
    let relayed = unheard.flat_map(|&host| heard.iter().map(move |&relay| (host, relay)));
    let relayed: Vec<(usize, usize)> = relayed.collect();
    world.lost_quorum.clear();
    world.cut(&world.paths_of(deaf, false, true));
    let span = token(world);
    world.run_for(deaf_for)?;
    world.cut(&relayed);
    world.mend(&direct);
    world.run_for(span / 12)?;
    world.cut(&direct);
    world.mend(&relayed);
    wait_together(world, span * 4, &left)?;
    kept_quorum(world, &left)
}

/// No member lacks contact at first, so nothing but their number tells the two to stay.
fn small_part(world: &mut World) -> Check {
    settle(world)?;
    let (first, leaving) = (coordinator(world), member(world));
    let left = others(world, &[first, leaving]);
    lose_frames(world, "Relay", None);
    for &host in left.iter().skip(2) {
        lose_frames(world, "FlushReply", Some((host, first)));
    }
    leave(world, leaving)?;
    world.run_for(token(world) * 5)?;
    kept_quorum(world, &left)?;
    world.script = None;
    heal(world)
}

/// The member that seems to lag has contact, so it asks for no relay.
fn blames_a_laggard(world: &mut World) -> Check {
    settle(world)?;
    let (first, laggard, span) = (coordinator(world), member(world), token(world));
    let troubled = others(world, &[first, laggard]);
    world.set_load(Some(MessageLoad { gap: span / 20, ..MessageLoad::plain() }));
    lose_frames(world, "Relay", None);
    lose_frames(world, "Ack", Some((laggard, first)));
    world.run_for(span * 12 / 10)?;
    world.cut_for(span * 4 / 10, troubled.iter().map(|&host| (host, first)).collect());
    world.run_for(span * 4)?;
    kept_quorum(world, &others(world, &[first]))?;
    world.script = None;
    world.set_load(None);
    heal(world)
}

/// The proposal would wait in the network, and evict a healthy member when that heals.
fn after_a_gap(world: &mut World) -> Check {
    settle(world)?;
    let (first, unheard, span) = (coordinator(world), member(world), token(world));
    let heard = others(world, &[first, unheard]).into_iter().map(|host| (host, first));
    let heard: Vec<(usize, usize)> = heard.collect();
    lose_frames(world, "Relay", None);
    world.cut(&world.paths_of(first, true, true));
    world.run_for(span * 6 / 10)?;
    world.mend(&heard);
    world.run_for(span / 8)?;
    world.cut(&heard);
    world.run_for(span / 2)?;
    let waits = world.hosts[first].running.as_ref().is_some_and(|it| it.node.is_working());
    expect(world, waits, "the coordinator proposes nothing yet")?;
    world.script = None;
    heal(world)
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

/// The next deputy begins to act when the coordinator has been silent for a token already.
fn late_deputy(world: &mut World) -> Check {
    settle(world)?;
    crash_both_hubs(world, token(world) * 8 / 10)
}

/// The coordinator crashes, and after `pause` its deputy, which has not proposed yet. The others
/// install one view.
pub(crate) fn crash_both_hubs(world: &mut World, pause: Duration) -> Check {
    let (first, second) = (coordinator(world), deputy(world));
    let left = others(world, &[first, second]);
    world.installed.clear();
    world.crash(first);
    world.run_for(pause)?;
    world.crash(second);
    wait_together(world, token(world) * 4, &left)?;
    few_views(world, 1)?;
    heal(world)
}

/// The trouble of the third node is over, and says nothing about the coordinator any more.
fn cut_off_after_outage(world: &mut World) -> Check {
    settle(world)?;
    let (first, lost) = (coordinator(world), member(world));
    let left = others(world, &[lost]);
    world.cut_for(token(world) * 4 / 10, world.paths_of(first, true, true));
    world.run_for(token(world))?;
    world.lost_quorum.clear();
    lose_frames(world, "Relay", None);
    world.cut(&between(&[first], &[lost]));
    wait_together(world, token(world) * 4, &left)?;
    kept_quorum(world, &left)?;
    world.script = None;
    heal(world)
}

/// A change of the deputy would leave a gap in the leases of the members.
fn one_echo(world: &mut World) -> Check {
    settle(world)?;
    let (first, second) = (coordinator(world), deputy(world));
    let left = others(world, &[first]);
    lose_frames(world, "Relay", None);
    world.cut(&world.paths_of(first, true, false));
    world.run_for(token(world) * 35 / 100)?;
    world.mend(&[(first, second)]);
    world.run_for(token(world) / 10)?;
    world.cut(&[(first, second)]);
    wait_together(world, token(world) * 4, &left)?;
    kept_quorum(world, &left)?;
    let view = world.hosts[second].view();
    let proposed = view.is_some_and(|view| view.id.coordinator.node == world.hosts[second].node);
    expect(world, proposed, "the deputy that began to act proposes the next view")?;
    world.script = None;
    heal(world)
}

/// Half of the members lag behind. The coordinator is not needed for quorum, and they are.
/// `unaware`: how many members receive no hellos of the coordinator.
fn without_messages(world: &mut World, unaware: usize) -> Check {
    for _ in 0..2 {
        heal(world)?;
        world.run_for(REJOIN_DELAY_MAX)?;
        let (first, gap) = (coordinator(world), token(world) / 4);
        let left = others(world, &[first]);
        let lagging = &left[3..];
        for (from, to) in between(&others(world, lagging), lagging) {
            world.network.set_size_limit(from, to, Some(900));
        }
        for &host in &left[..unaware] {
            lose_frames(world, "Hello", Some((first, host)));
        }
        world.lost_quorum.clear();
        world.set_load(Some(MessageLoad { gap, small: 1200, ..MessageLoad::plain() }));
        let has_given_up = |world: &World| {
            world.hosts[first].running.as_ref().is_some_and(|running| !running.node.is_working())
        };
        until(world, token(world) * 8, "the coordinator gives up", has_given_up)?;
        // Its probes pass now, so it may propose those that it does not take for the fault.
        world.heal();
        world.run_for(token(world) * 2)?;
        kept_quorum(world, &left)?;
        world.script = None;
        world.set_load(None);
    }
    heal(world)
}

/// The coordinator may leave out the member that it received least. The majority is what counts,
/// and the invariants observe that.
fn lossy_coordinator(world: &mut World) -> Check {
    for lost in [900_000, 950_000, 980_000] {
        heal(world)?;
        world.run_for(REJOIN_DELAY_MAX)?;
        let first = coordinator(world);
        world.lose_for(token(world) * 4, world.paths_of(first, false, true), lost);
        world.run_for(token(world) * 4)?;
    }
    heal(world)
}

fn deaf_after_some_confirmations(world: &mut World) -> Check {
    for _ in 0..4 {
        heal(world)?;
        world.run_for(token(world) * 4)?;
        let (first, leaving) = (coordinator(world), member(world));
        world.lost_quorum.clear();
        world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Deafen(token(world) * 4), 1);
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

fn against_each_other(world: &mut World) -> Check {
    settle(world)?;
    let (first, second, third) = (coordinator(world), deputy(world), member(world));
    let span = token(world);
    world.cut(&[(first, third)]);
    world.run_for(span * 4)?;
    world.cut(&[(second, first)]);
    let before = world.hosts[second].proposing;
    world
        .run_while(world.now + nanos(span * 2), |world| world.hosts[second].proposing == before)?;
    world.mend(&[(first, third)]);
    world.run_for(span)?;
    kept_quorum(world, &[second, third])?;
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

fn messages_of_one(world: &mut World) -> Check {
    for pick in [coordinator, deputy] {
        settle(world)?;
        join_without_messages_of(world, pick(world))?;
        world.run_for(REJOIN_DELAY_MAX)?;
    }
    Ok(())
}

/// A node joins, and from then on the large messages of `sender` reach no other node.
pub(crate) fn join_without_messages_of(world: &mut World, sender: usize) -> Check {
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
