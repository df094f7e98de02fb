//! A coordinator or deputy whose own contact is bad: it takes no healthy members along.

use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, kept_quorum, leave, lose_frames, member,
        others, settle, token, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::REJOIN_DELAY_MAX,
    schedules::between,
    violation::{Check, Violation},
    world::{World, message_load::MessageLoad},
};

const CASES: [(&str, &str, usize, PlainPlay); 18] = [
    //
    (
        "deputy-with-a-short-lease",
        "a member gets a short lease, then no heartbeats: it acts before its turn and keeps quorum",
        7,
        short_lease,
    ),
    // R-60r.
    (
        "cut-off-from-the-deputy",
        "the coordinator crashes, and the path of a member to the deputy breaks: it keeps quorum",
        5,
        |world| unheard_by_deputy(world, 1),
    ),
    // R-60r.
    (
        "cut-off-from-the-deputy-but-one",
        "the coordinator crashes, and the deputy receives only one member: it relays for all",
        7,
        |world| unheard_by_deputy(world, 4),
    ),
    //
    (
        "deaf-until-some-give-up",
        "the coordinator receives again when some members look for another view: none is evicted",
        5,
        deaf_until_some_give_up,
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
        "proposer-against-proposer",
        "coordinator and deputy leave each other out: the third node stays with its relay",
        3,
        against_each_other,
    ),
    //
    (
        "deputy-against-deputy",
        "two deputies leave each other out, and then meet: the higher ballot keeps quorum",
        7,
        |world| deputies_meet(world, token(world) / 5),
    ),
    //
    (
        "deputy-outvoted-by-deputy",
        "a deputy gives up its lease before it would propose again: the other keeps quorum",
        7,
        |world| deputies_meet(world, Duration::ZERO),
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// The lease that a coordinator passes on is short if the grants of the others are old. These have
/// contact again before their turn, so no earlier deputy acts.
fn short_lease(world: &mut World) -> Check {
    for percent in [16, 20, 24] {
        settle(world)?;
        let (first, last, span) = (coordinator(world), member(world), token(world));
        for host in others(world, &[first, last]) {
            lose_frames(world, "HeartbeatReply", Some((host, first)));
        }
        world.run_for(span * percent / 100)?;
        world.script = None;
        lose_frames(world, "Relay", None);
        world.cut_for(span * 6 / 10, vec![(first, last)]);
        world.run_for(span)?;
        world.script = None;
        kept_quorum(world, &others(world, &[]))?;
    }
    Ok(())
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
    world.run_for(world.cluster().heartbeat_interval())?;
    world.cut(&direct);
    world.mend(&relayed);
    wait_together(world, span * 4, &left)?;
    kept_quorum(world, &left)
}

fn deaf_until_some_give_up(world: &mut World) -> Check {
    settle(world)?;
    let left = others(world, &[coordinator(world)]);
    let have_given_up = receive_again_when_given_up(world, token(world) * 72 / 100, 2)?;
    expect(world, have_given_up, "two members look for another view")?;
    world.run_for(token(world) * 2)?;
    kept_quorum(world, &left)?;
    few_views(world, 1)?;
    heal(world)
}

/// The coordinator receives nothing, except for a moment after `deaf_for`: then it receives its
/// deputy and the others but `unheard` members. That delays the proposal of the deputy. It receives
/// all again when those have stopped waiting. Returns whether they did so within a token.
pub(crate) fn receive_again_when_given_up(
    world: &mut World,
    deaf_for: Duration,
    unheard: usize,
) -> Result<bool, Violation> {
    let (first, span) = (coordinator(world), token(world));
    let mut unheard_hosts = others(world, &[first, deputy(world)]);
    unheard_hosts.truncate(unheard);
    let all = world.paths_of(first, false, true);
    let heard: Vec<_> = all.iter().copied().filter(|it| !unheard_hosts.contains(&it.0)).collect();
    world.cut(&all);
    world.run_for(deaf_for)?;
    lose_frames(world, "Relay", None);
    world.mend(&heard);
    world.run_for(world.cluster().token / 40)?;
    world.cut(&heard);
    world.script = None;
    let waits = |world: &World| {
        let mut running = unheard_hosts.iter().filter_map(|&it| world.hosts[it].running.as_ref());
        running.any(|running| running.node.is_working())
    };
    let have_given_up = world.run_while(world.now + nanos(span), waits)?;
    world.mend(&all);
    Ok(have_given_up)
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
    world.run_for(span * 145 / 100)?;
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

/// The next deputy begins to act when the coordinator has been silent for a token already.
fn late_deputy(world: &mut World) -> Check {
    settle(world)?;
    let has_proposed = crash_both_hubs(world, token(world) * 8 / 10)?;
    expect(world, !has_proposed, "the deputy crashes before it proposes")
}

/// The coordinator crashes, and after `pause` its deputy. Returns whether a ballot came between the
/// crashes, as a contact can be T/4 old even without losses. If none came, the others
/// install one view.
pub(crate) fn crash_both_hubs(world: &mut World, pause: Duration) -> Result<bool, Violation> {
    let (first, second) = (coordinator(world), deputy(world));
    let left = others(world, &[first, second]);
    world.installed.clear();
    world.crash(first);
    let newest_ballot = |world: &World| world.hosts.iter().map(|host| host.proposing).max();
    let before = newest_ballot(world);
    world.run_for(pause)?;
    let has_proposed = newest_ballot(world) > before;
    world.crash(second);
    wait_together(world, token(world) * 4, &left)?;
    few_views(world, 1 + usize::from(has_proposed))?;
    heal(world)?;
    Ok(has_proposed)
}

/// The deputy stops receiving so many members when it has begun to act.
fn unheard_by_deputy(world: &mut World, unheard: usize) -> Check {
    settle(world)?;
    let (first, second) = (coordinator(world), deputy(world));
    let (left, members) = (others(world, &[first]), others(world, &[first, second]));
    world.crash(first);
    world.run_for(token(world) * 4 / 10)?;
    let paths: Vec<_> = members[..unheard].iter().map(|&host| (host, second)).collect();
    world.cut(&paths);
    wait_together(world, token(world) * 2, &left)?;
    world.run_for(token(world) * 2)?;
    kept_quorum(world, &left)?;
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

/// Two deputies that are apart propose, and meet after `pause`. Each waits for the lease of the
/// other to end.
fn deputies_meet(world: &mut World, pause: Duration) -> Check {
    settle(world)?;
    let (first, second, rival) = (coordinator(world), deputy(world), member(world));
    let (apart, span) = (between(&[second], &[rival]), token(world));
    let before = [second, rival].map(|host| (host, world.hosts[host].proposing));
    world.cut(&apart);
    world.crash(first);
    let propose = |world: &World| before.iter().all(|&(at, was)| world.hosts[at].proposing != was);
    let have_proposed = world.run_while(world.now + nanos(span * 2), |world| !propose(world))?;
    expect(world, have_proposed, "both deputies propose")?;
    world.run_for(pause)?;
    let higher =
        if world.hosts[second].proposing > world.hosts[rival].proposing { second } else { rival };
    world.mend(&apart);
    world.run_for(span * 2)?;
    kept_quorum(world, &others(world, &[first, second, rival]))?;
    let has_lost = |deputy| world.lost_quorum.iter().any(|&(_, host)| host == deputy);
    // Without a pause, the other one may still propose again, and outvote it.
    let stays = !has_lost(higher) || (pause.is_zero() && !(has_lost(second) && has_lost(rival)));
    expect(world, stays, "the deputy with the higher ballot keeps quorum")?;
    heal(world)
}
