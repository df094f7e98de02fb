//! Scenarios in which a view change is disturbed. The healthy members must keep quorum until a
//! later attempt succeeds.
//!
//! A *ballot* is a proposed view. Its proposer collects an answer from each member, sends the
//! *plan* that ends the old view, collects the confirmations, and then tells the members to install
//! the view. The *deputy* is the member that is first in line to replace the coordinator. A *relay*
//! forwards frames between nodes that have no direct path. T is the token timeout, after which a
//! silent member counts as dead. A *hello* is a datagram by which a node makes itself known to
//! nodes outside its view. A *deaf* node receives nothing, and a *mute* one can send nothing.
//!
//! `world.arm` sets up a fault that hits the proposer at a given step of its next ballot. `settle`
//! forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are in one
//! view again.

use cman_node::{Command, State};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainSteps, Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, kept_quorum, kill, leave, leave_remove,
        lose_frames, member, others, paths_to, paths_to_and_from, propose, settle, status,
        stop_losing_frames, token_timeout, until, wait_together,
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

/// How often an armed fault fires.
const ONCE: u8 = 1;

/// The size of a message that does not fit through a path which is limited to `PATH_LIMIT` bytes.
const LARGE_MESSAGE: usize = 1200;
const PATH_LIMIT: usize = 900;

/// The name, description, number of nodes and body of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 14] = [
    (
        "proposer-for-a-leaving-coordinator",
        "a coordinator leaves, but receives no proposal: the others follow the deputy without it",
        7,
        leaves_without_answer,
    ),
    (
        "proposer-outvoted-for-good",
        "coordinator and deputy outvote each other, and each has followers: one of them succeeds",
        7,
        competing_proposers,
    ),
    (
        "mute-after-the-plan",
        "no member learns of the install, and all ask on three routes: the answers are limited",
        9,
        mute_after_the_plan,
    ),
    (
        "cut-off-while-proposing",
        "the coordinator admits a node, and is cut off for a moment: it evicts no member",
        5,
        cut_off_while_proposing,
    ),
    (
        "undecided-view",
        "a view is completed that not all have confirmed: the node that it excludes acts no longer",
        7,
        undecided_view,
    ),
    (
        "deaf-after-some-confirmations",
        "the proposer repeats its plan to some members only, which wait longer: none is left out",
        7,
        deaf_after_some_confirmations,
    ),
    (
        "proposer-returns-alone",
        "a deaf proposer goes on alone, and returns as the others complete its view: none follows",
        7,
        returns_alone,
    ),
    (
        "proposer-installs-late",
        "the decision reaches two members just before the third gives up: they keep quorum",
        5,
        installs_late,
    ),
    (
        "proposer-loses-a-path",
        "the path to a member breaks just before the decision: it installs through a relay",
        5,
        loses_a_path,
    ),
    (
        "proposer-cut-off-with-some-answers",
        "the coordinator is cut off for most of a token when half have answered: it blames none",
        7,
        cut_off_with_some_answers,
    ),
    (
        "messages-of-one",
        "large messages of one member do not arrive when a node joins: the others keep quorum",
        5,
        large_messages_of_one_sender_are_lost,
    ),
    (
        "messages-and-hellos",
        "only the first hello of a coordinator that gave up arrives in time: it keeps quorum",
        7,
        only_first_hello,
    ),
    (
        "hellos-of-a-frozen-hub",
        "hellos of a proposer for absent nodes reach its members: they stay in its ballot",
        7,
        replayed_hellos_during_ballot,
    ),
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

/// The coordinator wants to leave, but never receives the ballot for its departure. Its heartbeats
/// continue, so it does not look dead. The members must still accept the deputy's view without it
///
fn leaves_without_answer(world: &mut World) -> Check {
    let requests: [fn(&mut World, usize) -> Check; 3] =
        [leave, leave_remove, |world, host| kill(world, host, host)];

    for request in requests {
        settle(world)?;
        let coordinator = coordinator(world);
        let rest = others(world, &[coordinator]);

        // The proposal must not reach the coordinator through a relay either.
        lose_frames(world, "Relay", None);
        for &host in &rest {
            lose_frames(world, "Propose", Some((host, coordinator)));
        }

        request(world, coordinator)?;
        wait_together(world, token_timeout(world) * 3 / 2, &rest)?;
        world.run_for(token_timeout(world) * 2)?;
        kept_quorum(world, &rest)?;
        stop_losing_frames(world);
        heal(world)?;
    }
    Ok(())
}

/// A coordinator keeps sending hellos to absent nodes during its ballot. Here the network replays
/// those hellos to the members. They must not conclude that the coordinator has given the ballot up
///
fn replayed_hellos_during_ballot(world: &mut World) -> Check {
    settle(world)?;
    let members = others(world, &[coordinator(world)]);
    let absent = &members[..2];
    let joining = members[2];

    for &host in absent {
        world.crash(host);
    }

    let running = others(world, absent);
    let staying = others(world, &[absent, &[joining]].concat());
    let within = token_timeout(world) * 4;

    // The simulator records only some datagrams for replaying, so it takes several ballots to catch
    // a hello.
    for _ in 0..8 {
        world.crash(joining);
        wait_together(world, within, &staying)?;
        world.run_for(REJOIN_DELAY_MAX * 2)?;

        // A join starts a ballot, which stays open because the confirmations are lost.
        world.installed.clear();
        lose_frames(world, "RecoveryStatus", None);
        world.start(joining);
        wait_stage(world, within, &staying, ProposalStage::Recover)?;
        for _ in 0..8 {
            world.run_for(token_timeout(world) / 10)?;
            let old_datagrams = 1000;
            world.replay(old_datagrams);
        }

        stop_losing_frames(world);
        wait_together(world, within, &running)?;
        kept_quorum(world, &staying)?;
        let views_max = 1;
        few_views(world, views_max)?;
    }

    heal(world)
}

/// The coordinator is cut off just as the first answer to its proposal arrives, for slightly less
/// than the 0.5 T that it waits for answers. It must not evict anybody.
fn cut_off_while_proposing(world: &mut World) -> Check {
    settle(world)?;
    let joining = member(world);
    let staying = others(world, &[joining]);

    for percent_of_token in [46, 47, 48, 49] {
        world.crash(joining);
        let span = token_timeout(world) * 4;
        wait_together(world, span, &staying)?;
        world.run_for(span + REJOIN_DELAY_MAX)?;

        let outage = token_timeout(world) * percent_of_token / 100;
        world.installed.clear();
        world.arm(TriggerPoint::FirstFlush, TriggeredFault::CutOff(outage), ONCE);
        world.start(joining);
        world.run_for(span)?;
        kept_quorum(world, &staying)?;
        let views_max = 1;
        few_views(world, views_max)?;
    }

    heal(world)
}

/// Waits until `proposer` begins a ballot, and arranges that it crashes right after sending the
/// plan. The plan reaches all members except `lacking`. `slow` is any third member, whose answer is
/// held up for a moment.
pub(crate) fn crash_with_plan(
    world: &mut World,
    proposer: usize,
    lacking: usize,
    slow: usize,
) -> Check {
    let token = token_timeout(world);
    let before = world.hosts[proposer].proposing;
    let end = world.now + nanos(token * 2);
    world.run_while(end, |world| world.hosts[proposer].proposing == before)?;

    // The answer of `slow` is delayed, so that the path to `lacking` can be cut after the proposal
    // has arrived there, but before the plan is sent.
    world.cut(&[(slow, proposer)]);
    world.run_for(token / 100)?;
    world.cut(&[(proposer, lacking)]);
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, ONCE);
    world.repair(&[(slow, proposer)]);
    Ok(())
}

/// Runs [`renew_excluded_lease`] with stalls of several lengths. The excluded node must never have
/// quorum beside the new view, which the simulator's checkers verify.
fn undecided_view(world: &mut World) -> Check {
    for stall_tenths in [28, 30, 32, 34] {
        heal(world)?;
        world.run_for(REJOIN_DELAY_MAX)?;
        renew_excluded_lease(world, token_timeout(world) * stall_tenths / 10)?;
    }
    heal(world)
}

/// A member stalls for `sleeps_for`. The coordinator proposes a view without it, and crashes after
/// sending the plan, which the deputy misses. When the sleeper wakes, the deputy renews its lease.
/// The deputy then loses the other members, who complete the view that excludes the sleeper.
pub(crate) fn renew_excluded_lease(world: &mut World, sleeps_for: Duration) -> Check {
    let coordinator = coordinator(world);
    let lacking = deputy(world);
    let sleeper = member(world);
    let slow = others(world, &[coordinator, lacking, sleeper]).first().copied().unwrap_or(0);
    let token = token_timeout(world);

    world.stall(sleeper, sleeps_for);
    crash_with_plan(world, coordinator, lacking, slow)?;
    world.run_for(token)?;
    world.close_data_port_for(token * 20, lacking);
    world.run_for(token * 10)
}

/// The coordinator can no longer send after its plan. It installs the view, but no member learns of
/// that, so all keep asking, directly and through relays. The coordinator must limit the rate of
/// its answers.
fn mute_after_the_plan(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let token = token_timeout(world);
    world.arm(TriggerPoint::Recovers, TriggeredFault::Mute(token * 2), ONCE);
    world.crash(deputy(world));
    until(world, token * 2, "it installs the view", |world| {
        world.hosts[coordinator].view().is_some_and(|view| view.members.len() < world.hosts.len())
    })?;

    world.run_for(token / 4)?;
    let before = world.hosts[coordinator].sent.datagrams;
    world.run_for(Duration::from_secs(1))?;
    let sent = world.hosts[coordinator].sent.datagrams - before;

    // Each remaining member may get each kind of answer on each route (directly, or through a
    // relay) once per resend interval.
    const ANSWER_KINDS: u64 = 2;
    const ROUTES: u64 = 3;
    const RESEND_MS: u64 = 60;
    // These are all hosts but the coordinator and the crashed deputy.
    let members = world.hosts.len() as u64 - 2;
    let most = ANSWER_KINDS * ROUTES * (1000 / RESEND_MS) * members;
    expect(world, sent <= most, format!("it sends {sent} datagrams a second, {most} at most"))?;
    heal(world)
}

/// The proposer is deaf for 4 T. It repeats its plan only to the members whose confirmations it
/// lacks, so those wait longer than the others. The next view must not leave them out.
fn deaf_after_some_confirmations(world: &mut World) -> Check {
    deafen_proposer(world, token_timeout(world) * 4)
}

/// The proposer is deaf for 1.25 T, and goes on alone. It returns while the others are completing
/// its view. None of them may follow it.
fn returns_alone(world: &mut World) -> Check {
    deafen_proposer(world, token_timeout(world) * 125 / 100)
}

/// A member leaves, and the proposer stops receiving when the first confirmation arrives. The
/// other members must keep quorum.
fn deafen_proposer(world: &mut World, deaf_for: Duration) -> Check {
    let deafen = TriggeredFault::Deafen(deaf_for);

    for _ in 0..4 {
        heal(world)?;
        world.run_for(token_timeout(world) * 4)?;

        let coordinator = coordinator(world);
        let leaving = member(world);
        world.lost_quorum.clear();
        world.arm(TriggerPoint::FirstRecovered, deafen, ONCE);
        leave(world, leaving)?;
        world.run_for(token_timeout(world) * 6)?;
        kept_quorum(world, &others(world, &[coordinator, leaving]))?;
    }

    heal(world)
}

/// The coordinator can send nothing for so long that its `Install` reaches two members just before
/// the deputy gives the ballot up. All three must keep quorum.
fn installs_late(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let deputy = deputy(world);
    let leaving = member(world);
    let first_installers = others(world, &[coordinator, deputy, leaving]);
    let token = token_timeout(world);

    let mute_for = token * 13 / 10;
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Mute(mute_for), ONCE);
    leave(world, leaving)?;
    world.run_for(token)?;

    // The deputy never gets the `Install`. The coordinator crashes as soon as the other two have
    // it, so that they cannot relay a heartbeat of the new view to the deputy.
    let mut paths = paths_to(world, deputy);
    paths.retain(|&(from, _)| from == coordinator);
    world.cut(&paths);
    let has_installed = |world: &World| {
        first_installers
            .iter()
            .all(|&host| world.installed.iter().any(|(_, installer)| *installer == host))
    };
    world.run_while(world.now + nanos(token), |world| !has_installed(world))?;
    world.crash(coordinator);
    world.run_for(token * 4)?;
    kept_quorum(world, &others(world, &[coordinator, leaving]))?;
    heal(world)
}

/// The path from the coordinator to the deputy fails just after the plan. The deputy must learn of
/// the install through a relay, without another view change.
fn loses_a_path(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let victim = deputy(world);
    let leaving = member(world);
    let before = world.hosts[coordinator].proposing;
    leave(world, leaving)?;
    let has_plan = |world: &World| {
        let stage = world.hosts[coordinator].proposing;
        stage != before && stage.is_some_and(|(_, stage)| stage == ProposalStage::Recover)
    };
    world.run_while(world.now + nanos(token_timeout(world)), |world| !has_plan(world))?;

    world.cut(&[(coordinator, victim)]);
    world.run_for(token_timeout(world) * 4)?;
    kept_quorum(world, &others(world, &[leaving]))?;
    let views_max = 1;
    few_views(world, views_max)?;
    heal(world)
}

/// The coordinator is cut off for 0.7 T when only some members have answered its proposal. It must
/// not leave the others out.
fn cut_off_with_some_answers(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let leaving = member(world);
    let staying = others(world, &[leaving]);
    let unheard_count = 3;
    let lost_answers: Vec<_> = others(world, &[coordinator, leaving])[..unheard_count]
        .iter()
        .map(|&host| (host, coordinator))
        .collect();
    let token = token_timeout(world);

    // A departure starts a ballot, in which three answers are lost. The coordinator is cut off
    // before those can be repeated.
    world.cut_for(token / 100, lost_answers);
    leave(world, leaving)?;
    world.run_for(token / 200)?;
    world.cut_for(token * 7 / 10, paths_to_and_from(world, coordinator));

    world.run_for(token * 4)?;
    kept_quorum(world, &others(world, &[coordinator, leaving]))?;
    wait_together(world, token, &staying)?;
    let views_max = 1;
    few_views(world, views_max)?;
    heal(world)
}

/// The deputy and one follower stop hearing the coordinator, so the deputy proposes a view. Then
/// the coordinator proposes one too, to admit a node, and all other members follow it. Each ballot
/// supersedes the other, but the coordinator must succeed in the end.
fn competing_proposers(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let deputy = deputy(world);
    let joining = member(world);
    world.crash(joining);
    world.run_for(token_timeout(world) * 4)?;
    let follower = others(world, &[coordinator, deputy, joining])[0];
    let staying = others(world, &[deputy, follower, joining]);

    world.lost_quorum.clear();
    // A node does not count as `working` while it takes part in a ballot.
    lose_frames(world, "Relay", None);
    world.cut(&[(coordinator, deputy), (coordinator, follower)]);
    let proposes = |world: &World| status(world, deputy).is_some_and(|status| !status.working);
    wait_for_moment(world, token_timeout(world) * 2, "the deputy proposes", proposes)?;
    world.run_for(token_timeout(world) / 50)?;

    // The network recovers, and the join makes the coordinator propose its own ballot.
    world.heal();
    stop_losing_frames(world);
    world.start(joining);
    world.run_for(token_timeout(world) / 2)?;
    let works = |world: &World| status(world, coordinator).is_some_and(|status| status.working);
    until(world, token_timeout(world) * 3, "the coordinator installs a view", works)?;
    kept_quorum(world, &staying)?;
    heal(world)
}

/// A ballot cannot end while members lack messages that its plan requires. Whether their sender is
/// the coordinator or the deputy, the other members must keep quorum.
fn large_messages_of_one_sender_are_lost(world: &mut World) -> Check {
    for pick in [coordinator, deputy] {
        settle(world)?;
        join_without_messages_of(world, pick(world))?;
        world.run_for(REJOIN_DELAY_MAX)?;
    }
    Ok(())
}

/// The coordinator cannot fetch the deputy's messages, and gives its ballot up. The members learn
/// that from its hellos, but only the first one reaches them in time. It must keep quorum all the
/// same.
fn only_first_hello(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let sender = deputy(world);
    join_and_lose_messages(world, sender, |world| {
        send(world, sender, LARGE_MESSAGE)?;
        let looks_for_view = |world: &World| {
            status(world, coordinator).is_some_and(|status| status.state == State::Joining)
        };
        until(world, token_timeout(world) * 3, "the coordinator gives up", looks_for_view)?;

        world.run_for(token_timeout(world) / 20)?;
        for host in others(world, &[coordinator]) {
            lose_frames(world, "Hello", Some((coordinator, host)));
        }
        world.run_for(token_timeout(world) / 5)?;
        stop_losing_frames(world);
        Ok(())
    })
}

/// A node joins, and from then on the large messages of `sender` reach no other node.
pub(crate) fn join_without_messages_of(world: &mut World, sender: usize) -> Check {
    join_and_lose_messages(world, sender, |_| Ok(()))
}

/// Restarts a member under load, and from its start on drops the large messages of `sender`. Runs
/// `meanwhile` at that point. All other members must keep quorum.
fn join_and_lose_messages(
    world: &mut World,
    sender: usize,
    meanwhile: impl FnOnce(&mut World) -> Check,
) -> Check {
    let joining = member(world);
    let usual_load = world.load();
    let staying = others(world, &[joining, sender]);
    world.crash(joining);
    world.run_for(token_timeout(world) * 4)?;

    let gap = token_timeout(world) / 50;
    world.set_load(Some(MessageLoad { gap, small: LARGE_MESSAGE, ..MessageLoad::plain() }));
    world.run_for(token_timeout(world))?;

    world.lost_quorum.clear();
    world.start(joining);

    for host in others(world, &[sender]) {
        world.network.set_size_limit(sender, host, Some(PATH_LIMIT));
    }

    meanwhile(world)?;

    world.run_for(token_timeout(world) * 4)?;
    kept_quorum(world, &staying)?;
    world.set_load(usual_load);
    heal(world)
}

/// All three nodes propose a different version 2 of the configuration at the same time. Exactly one
/// of them must come into force (CF-02).
fn changes_at_once(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;

    // The proposals differ in their token timeout.
    for host in 0..3 {
        let token = Duration::from_millis(900 + 100 * host as u64);
        let changed = Cluster { config_version: 2, token, ..(*world.cluster()).clone() };
        propose(world, host, &Rc::new(changed))?;
    }

    // Host 1 keeps proposing a fourth variant until version 2 is in force, so that its last
    // proposal is ordered after the switch. It does not matter whether the node accepts each
    // request.
    let late_token = Duration::from_millis(800);
    let late_proposal =
        Cluster { config_version: 2, token: late_token, ..(*world.cluster()).clone() };
    let current_key = world.hosts[1].keys[0];
    let late_proposal = world.config_file(&Rc::new(late_proposal), current_key);
    let version = |world: &World| world.hosts[0].cluster.config_version;

    let attempts_max = 10_000;
    for _ in 0..attempts_max {
        if version(world) == 2 {
            break;
        }
        world.run_for(Duration::from_micros(50))?;
        _ = world.command(1, Command::ProposeConfig(late_proposal.clone()));
    }

    let winner = Rc::clone(&world.hosts[0].cluster);
    expect(world, winner.config_version == 2, "one comes into force")?;
    world.run_for(token_timeout(world) * 4)?;
    let all_agree = world.hosts.iter().all(|host| host.cluster == winner);
    expect(world, all_agree, "version 2 keeps its content on all nodes")
}
