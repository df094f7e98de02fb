//! Scenarios in which the coordinator or a deputy is itself the node with the bad connection.
//!
//! The coordinator exchanges heartbeats with all members, which renews the leases on which their
//! quorum rests. While it is silent, the next member in line, its deputy, "acts" in its place, and
//! further deputies follow one by one. The node that sends the heartbeats is called the hub. A node
//! "has contact" while heartbeats and replies get through.
//!
//! A hub that hears too little takes healthy members for dead, and proposes a view (a list of
//! members) without them. The members that it still reaches must not follow it, because that would
//! cost the healthy majority its quorum. A ballot is one attempt to agree on a new view.
//!
//! A member that cannot reach the hub asks another member to relay its frames. That would hide most
//! of these faults, so many scenarios drop all `Relay` frames. A path is a pair of hosts
//! `(from, to)`. A "token" is the token timeout, after which a silent member counts as dead.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        PERCENT_LOST, all_hosts, coordinator, deputy, expect, few_views, heal, kept_quorum, leave,
        lose_frames, member, others, paths_from, paths_to, paths_to_and_from, settle,
        stop_losing_frames, token_timeout, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::REJOIN_DELAY_MAX,
    schedules::between,
    violation::{Check, Violation},
    world::{World, message_load::MessageLoad},
};

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests. A number that a closure passes on is a count of
/// members, which the function explains.
const CASES: [(&str, &str, usize, PlainSteps); 18] = [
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
        |world| deputies_meet(world, token_timeout(world) / 5),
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

fn percent_of_token(world: &World, percent: u32) -> Duration {
    token_timeout(world) * percent / 100
}

/// Ends all faults, and waits until the evictions of earlier rounds delay no node's rejoin.
fn start_new_round(world: &mut World) -> Check {
    heal(world)?;
    world.run_for(REJOIN_DELAY_MAX)
}

/// The last member in line gets a short lease, and then no more heartbeats. The others have
/// contact, so no earlier deputy steps in. The member must become a hub before its turn, or its
/// lease ends.
fn short_lease(world: &mut World) -> Check {
    for percent in [16, 20, 24] {
        settle(world)?;
        let hub = coordinator(world);
        let last = member(world);
        let timeout = token_timeout(world);

        // While the coordinator lacks fresh replies of a majority, it gives only short leases.
        for host in others(world, &[hub, last]) {
            lose_frames(world, "HeartbeatReply", Some((host, hub)));
        }
        world.run_for(percent_of_token(world, percent))?;
        stop_losing_frames(world);

        // The replies arrive again, but the last member gets no renewal of its short lease.
        lose_frames(world, "Relay", None);
        world.cut_for(percent_of_token(world, 60), vec![(hub, last)]);
        world.run_for(timeout)?;
        stop_losing_frames(world);

        kept_quorum(world, &all_hosts(world))?;
    }
    Ok(())
}

/// The host that `pick_deaf` picks hears nothing for most of a token, and then `heard_count`
/// members for a moment.
fn nearly_deaf(world: &mut World, pick_deaf: fn(&World) -> usize, heard_count: usize) -> Check {
    for percent in [80, 85, 90, 95] {
        start_new_round(world)?;
        receive_briefly(world, pick_deaf(world), heard_count, percent_of_token(world, percent))?;
    }
    heal(world)
}

/// Makes the host `deaf` receive nothing, except for a moment after `deaf_for`. In that moment it
/// hears `count` members, the deputy first. The other hosts must keep quorum.
pub(crate) fn receive_briefly(
    world: &mut World,
    deaf: usize,
    count: usize,
    deaf_for: Duration,
) -> Check {
    let rest = others(world, &[deaf]);
    let mut heard = others(world, &[deaf, coordinator(world)]);
    heard.sort_by_key(|&host| host != deputy(world));
    heard.truncate(count);

    // In that moment the direct paths work. The paths from the other members to the heard ones are
    // cut instead, so that the others cannot be heard through a relay.
    let direct: Vec<(usize, usize)> = heard.iter().map(|&host| (host, deaf)).collect();
    let mut to_relays = Vec::new();
    for &unheard in rest.iter().filter(|host| !heard.contains(host)) {
        to_relays.extend(heard.iter().map(|&relay| (unheard, relay)));
    }

    world.lost_quorum.clear();
    world.cut(&paths_to(world, deaf));
    let timeout = token_timeout(world);
    world.run_for(deaf_for)?;

    world.cut(&to_relays);
    world.repair(&direct);
    world.run_for(world.cluster().heartbeat_interval())?;
    world.cut(&direct);
    world.repair(&to_relays);

    wait_together(world, timeout * 4, &rest)?;
    kept_quorum(world, &rest)
}

/// A deaf coordinator recovers just when two members have given up on it. The other nodes must keep
/// quorum, and install at most one new view.
fn deaf_until_some_give_up(world: &mut World) -> Check {
    settle(world)?;
    let rest = others(world, &[coordinator(world)]);
    let deaf_for = percent_of_token(world, 72);
    let have_given_up = receive_again_when_given_up(world, deaf_for, 2)?;
    expect(world, have_given_up, "two members look for another view")?;

    world.run_for(token_timeout(world) * 2)?;
    kept_quorum(world, &rest)?;
    few_views(world, 1)?;
    heal(world)
}

/// Makes the coordinator deaf until `unheard_count` members have given up their view, and returns
/// whether they did so in time.
///
/// The deputy must not replace the coordinator before then. So after `deaf_for`, the coordinator
/// hears the deputy and the remaining members for a moment, which postpones the deputy's proposal.
pub(crate) fn receive_again_when_given_up(
    world: &mut World,
    deaf_for: Duration,
    unheard_count: usize,
) -> Result<bool, Violation> {
    let hub = coordinator(world);
    let timeout = token_timeout(world);
    let mut unheard_hosts = others(world, &[hub, deputy(world)]);
    unheard_hosts.truncate(unheard_count);
    let inbound = paths_to(world, hub);
    let heard: Vec<_> =
        inbound.iter().copied().filter(|(from, _)| !unheard_hosts.contains(from)).collect();

    world.cut(&inbound);
    world.run_for(deaf_for)?;

    lose_frames(world, "Relay", None);
    world.repair(&heard);
    world.run_for(world.cluster().token / 40)?;
    world.cut(&heard);
    stop_losing_frames(world);

    let is_any_still_in_view = |world: &World| {
        let mut running =
            unheard_hosts.iter().filter_map(|&host| world.hosts[host].running.as_ref());
        running.any(|running| running.node.is_working())
    };
    let have_given_up = world.run_while(world.now + nanos(timeout), is_any_still_in_view)?;
    world.repair(&inbound);
    Ok(have_given_up)
}

/// The coordinator gets only two answers to its proposal, and proposes a view with just these two
/// members. All members still have contact, so the small size of that view is the only reason for
/// the two to refuse it.
fn small_part(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let leaving = member(world);
    let rest = others(world, &[hub, leaving]);

    // The leave starts a ballot, in which `FlushReply` is a member's answer to the proposal.
    lose_frames(world, "Relay", None);
    for &host in rest.iter().skip(2) {
        lose_frames(world, "FlushReply", Some((host, hub)));
    }
    leave(world, leaving)?;
    world.run_for(token_timeout(world) * 5)?;

    kept_quorum(world, &rest)?;
    stop_losing_frames(world);
    heal(world)
}

/// The coordinator is about to evict a member that seems to lag behind with messages, when it stops
/// hearing the two other members. These two must take the coordinator for the faulty node, and must
/// not follow it into a view without the laggard.
fn blames_a_laggard(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let laggard = member(world);
    let timeout = token_timeout(world);
    let unheard = others(world, &[hub, laggard]);

    // Only the acknowledgements of the laggard are lost. It has contact, so it asks for no relay.
    world.set_load(Some(MessageLoad { gap: timeout / 20, ..MessageLoad::plain() }));
    lose_frames(world, "Relay", None);
    lose_frames(world, "Ack", Some((laggard, hub)));
    // By the end of this time, the coordinator is about to evict the laggard.
    world.run_for(percent_of_token(world, 145))?;

    let paths_to_hub = unheard.iter().map(|&host| (host, hub)).collect();
    world.cut_for(percent_of_token(world, 40), paths_to_hub);
    world.run_for(timeout * 4)?;
    kept_quorum(world, &others(world, &[hub]))?;

    stop_losing_frames(world);
    world.set_load(None);
    heal(world)
}

/// A coordinator that is cut off hears two of three members for a moment. It must not propose a
/// view with them: the proposal would wait in the network, and evict the healthy third member when
/// the network recovers.
fn after_a_gap(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let unheard = member(world);
    let timeout = token_timeout(world);
    let heard = others(world, &[hub, unheard]).into_iter().map(|host| (host, hub));
    let heard: Vec<(usize, usize)> = heard.collect();

    lose_frames(world, "Relay", None);
    world.cut(&paths_to_and_from(world, hub));
    world.run_for(percent_of_token(world, 60))?;

    world.repair(&heard);
    world.run_for(timeout / 8)?;
    world.cut(&heard);

    // By the end of this time, the third member has been silent for more than a token.
    world.run_for(timeout / 2)?;
    let keeps_view =
        world.hosts[hub].running.as_ref().is_some_and(|running| running.node.is_working());
    expect(world, keeps_view, "the coordinator proposes nothing yet")?;
    stop_losing_frames(world);
    heal(world)
}

/// The first deputy crashes shortly before it would propose a view. So the second deputy becomes
/// the hub when the coordinator has already been silent for a token. It must wait for the replies
/// of the members before it proposes, or it would leave them out.
fn late_deputy(world: &mut World) -> Check {
    settle(world)?;
    let has_proposed = crash_both_hubs(world, percent_of_token(world, 80))?;
    expect(world, !has_proposed, "the deputy crashes before it proposes")
}

/// Crashes the coordinator, and after `pause` its deputy. The others must install only one view, or
/// at most two if the deputy had already begun a ballot. Returns whether it had.
///
/// The deputy can begin earlier than a token after the crash, because its last contact may be a
/// quarter of a token old even without losses.
pub(crate) fn crash_both_hubs(world: &mut World, pause: Duration) -> Result<bool, Violation> {
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let rest = others(world, &[hub, first_deputy]);
    world.installed.clear();
    world.crash(hub);

    let newest_ballot = |world: &World| world.hosts.iter().map(|host| host.proposing).max();
    let before = newest_ballot(world);
    world.run_for(pause)?;
    let has_proposed = newest_ballot(world) > before;

    world.crash(first_deputy);
    wait_together(world, token_timeout(world) * 4, &rest)?;
    few_views(world, 1 + usize::from(has_proposed))?;
    heal(world)?;
    Ok(has_proposed)
}

/// The coordinator crashes. When the deputy has become the hub, it stops hearing `unheard_count`
/// members. These must reach it through a relay, so that all survivors keep quorum.
fn unheard_by_deputy(world: &mut World, unheard_count: usize) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let rest = others(world, &[hub]);
    let members = others(world, &[hub, first_deputy]);

    world.crash(hub);
    world.run_for(percent_of_token(world, 40))?;
    let paths: Vec<_> = members[..unheard_count].iter().map(|&host| (host, first_deputy)).collect();
    world.cut(&paths);

    wait_together(world, token_timeout(world) * 2, &rest)?;
    world.run_for(token_timeout(world) * 2)?;
    kept_quorum(world, &rest)?;
    heal(world)
}

/// The coordinator has a short outage, and later loses its connection to one member for good. The
/// third node must follow it into a view without that member, because the outage is over and no
/// longer suggests that the coordinator is at fault.
fn cut_off_after_outage(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let lost = member(world);
    let rest = others(world, &[lost]);

    world.cut_for(percent_of_token(world, 40), paths_to_and_from(world, hub));
    world.run_for(token_timeout(world))?;
    world.lost_quorum.clear();

    lose_frames(world, "Relay", None);
    world.cut(&between(&[hub], &[lost]));
    wait_together(world, token_timeout(world) * 4, &rest)?;
    kept_quorum(world, &rest)?;

    stop_losing_frames(world);
    heal(world)
}

/// The coordinator can no longer send, and the deputy becomes the hub. Then the deputy alone hears
/// the coordinator for a moment. It must remain the hub, because another change of hubs would leave
/// a gap in the leases of the members.
fn one_echo(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let rest = others(world, &[hub]);

    lose_frames(world, "Relay", None);
    world.cut(&paths_from(world, hub));
    world.run_for(percent_of_token(world, 35))?;

    world.repair(&[(hub, first_deputy)]);
    world.run_for(token_timeout(world) / 10)?;
    world.cut(&[(hub, first_deputy)]);

    wait_together(world, token_timeout(world) * 4, &rest)?;
    kept_quorum(world, &rest)?;
    let view = world.hosts[first_deputy].view();
    let deputy_has_proposed =
        view.is_some_and(|view| view.id.coordinator.node == world.hosts[first_deputy].node);
    expect(world, deputy_has_proposed, "the deputy that began to act proposes the next view")?;

    stop_losing_frames(world);
    heal(world)
}

/// Large datagrams do not reach half of the members, so they lag behind with messages. Evicting
/// them would cost quorum, so the coordinator blames itself and gives up its view. All other nodes
/// must keep quorum, even if `unaware_count` of them do not learn that it has given up, because
/// they miss its hellos (the datagrams of a node without a view).
fn without_messages(world: &mut World, unaware_count: usize) -> Check {
    const DATAGRAM_BYTES_MAX: usize = 900;
    const MESSAGE_BYTES_MAX: usize = 1200;

    for _ in 0..2 {
        start_new_round(world)?;
        let hub = coordinator(world);
        let gap = token_timeout(world) / 4;
        let rest = others(world, &[hub]);
        // These are four of the eight nodes.
        let lagging = &rest[3..];

        for (from, to) in between(&others(world, lagging), lagging) {
            world.network.set_size_limit(from, to, Some(DATAGRAM_BYTES_MAX));
        }
        for &host in &rest[..unaware_count] {
            lose_frames(world, "Hello", Some((hub, host)));
        }

        world.lost_quorum.clear();
        world.set_load(Some(MessageLoad { gap, small: MESSAGE_BYTES_MAX, ..MessageLoad::plain() }));
        let has_given_up = |world: &World| {
            world.hosts[hub].running.as_ref().is_some_and(|running| !running.node.is_working())
        };
        until(world, token_timeout(world) * 8, "the coordinator gives up", has_given_up)?;

        // Large datagrams get through again. The coordinator could now propose a view with only the
        // members that did not lag, and these must not follow it.
        world.heal();
        world.run_for(token_timeout(world) * 2)?;
        kept_quorum(world, &rest)?;
        stop_losing_frames(world);
        world.set_load(None);
    }
    heal(world)
}

/// Most datagrams to the coordinator are lost. It may evict the member that it has heard least, so
/// only a majority has to keep quorum. The checkers of the simulator fail the run otherwise.
fn lossy_coordinator(world: &mut World) -> Check {
    for percent in [90, 95, 98] {
        start_new_round(world)?;
        let hub = coordinator(world);
        world.lose_for(token_timeout(world) * 4, paths_to(world, hub), percent * PERCENT_LOST);
        world.run_for(token_timeout(world) * 4)?;
    }
    heal(world)
}

/// The coordinator and the deputy each propose a view without the other. The third node must side
/// with the deputy, which has been its relay.
fn against_each_other(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let third = member(world);
    let timeout = token_timeout(world);

    // The third node hears the coordinator only through the deputy, as its relay.
    world.cut(&[(hub, third)]);
    world.run_for(timeout * 4)?;

    // The coordinator stops hearing the deputy. As soon as the deputy proposes a view, the third
    // node hears the coordinator directly again, and so can receive both proposals.
    world.cut(&[(first_deputy, hub)]);
    let before = world.hosts[first_deputy].proposing;
    world.run_while(world.now + nanos(timeout * 2), |world| {
        world.hosts[first_deputy].proposing == before
    })?;
    world.repair(&[(hub, third)]);

    world.run_for(timeout)?;
    kept_quorum(world, &[first_deputy, third])?;
    heal(world)
}

/// Two deputies that cannot reach each other both propose a view, and each waits for the lease of
/// the other to end. After `pause`, the path between them recovers. The deputy whose ballot has the
/// higher number must keep quorum, and so must all ordinary members.
fn deputies_meet(world: &mut World, pause: Duration) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let rival = member(world);
    let apart = between(&[first_deputy], &[rival]);
    let timeout = token_timeout(world);
    let old_proposals = [first_deputy, rival].map(|host| (host, world.hosts[host].proposing));

    world.cut(&apart);
    world.crash(hub);
    let both_propose = |world: &World| {
        old_proposals
            .iter()
            .all(|&(host, old_proposal)| world.hosts[host].proposing != old_proposal)
    };
    let have_proposed =
        world.run_while(world.now + nanos(timeout * 2), |world| !both_propose(world))?;
    expect(world, have_proposed, "both deputies propose")?;

    world.run_for(pause)?;
    let higher = if world.hosts[first_deputy].proposing > world.hosts[rival].proposing {
        first_deputy
    } else {
        rival
    };
    world.repair(&apart);
    world.run_for(timeout * 2)?;

    kept_quorum(world, &others(world, &[hub, first_deputy, rival]))?;

    // Without a pause, the deputy with the lower ballot may still propose again and win.
    // Then it is enough that one of the two keeps quorum.
    let has_kept_quorum = |deputy| world.lost_quorum.iter().all(|&(_, host)| host != deputy);
    let has_winner_kept_quorum = if pause.is_zero() {
        has_kept_quorum(first_deputy) || has_kept_quorum(rival)
    } else {
        has_kept_quorum(higher)
    };
    expect(world, has_winner_kept_quorum, "the deputy with the higher ballot keeps quorum")?;
    heal(world)
}
