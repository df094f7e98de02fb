//! Scenarios in which some nodes miss a switch to a new configuration, or its end (CF-04 to CF-06).
//!
//! The members store a proposed configuration, and switch to it in a view change, whose plan the
//! coordinator (`hub`) sends to each of them. Quorum then needs a majority by both configurations,
//! until the change is complete. A node that has missed all this is refused when it returns, and
//! takes the configuration over from the others.
//!
//! The cluster must recover by itself, and the checkers of the simulator fail a run if two sides
//! have quorum. A node "acts" when it has quorum. A "token" is the token timeout, after which a
//! silent member counts as dead.

use cman_node::Command;
use cman_types::VoteChange;
use std::rc::Rc;

use super::{
    Scenario,
    bad_member::{propose_removal, without},
    helpers::{
        all_have_quorum, allow_different_configurations, coordinator, expect, member, others,
        propose, settle, split, together, token_timeout, until, wait_together,
    },
    undecided_votes::crash_and_withhold_plan,
};
use crate::{clock::nanos, cluster::Cluster, disk::DiskMode, violation::Check, world::World};

/// Builds a scenario that forms the cluster, allows its configuration to change, and calls `steps`.
pub(super) fn scenario(
    name: &str,
    text: &'static str,
    cluster: Cluster,
    steps: fn(&mut World) -> Check,
) -> Scenario {
    Scenario::new(name, text, cluster, move |world, _| {
        settle(world)?;
        allow_different_configurations(world);
        steps(world)
    })
}

pub(super) fn all() -> Vec<Scenario> {
    let mut one_without_votes = Cluster::plain(6);
    one_without_votes.votes[5].1 = 0;
    vec![
        scenario(
            "missed-by-the-majority",
            "only a minority gets the plan of a switch: it does not switch, and rejoins",
            Cluster::plain(5),
            missed_by_the_majority,
        ),
        scenario(
            "missed-by-the-absent",
            "a node without quorum is told to remove the others: it does not switch, and rejoins",
            Cluster::plain(3),
            missed_by_the_absent,
        ),
        scenario(
            "missed-by-the-removed",
            "two of three nodes do not know that they are removed: only they act",
            Cluster::plain(3),
            missed_by_the_removed,
        ),
        scenario(
            "missed-end-of-a-removal",
            "only the removed node stores that the change is complete: it votes once more",
            Cluster::plain(2),
            missed_end,
        ),
        scenario(
            "missed-departure-of-a-removed-node",
            "all nodes that stay restart while the removed one has a lease: they wait for it",
            Cluster::plain(3),
            missed_departure,
        ),
        scenario(
            "missed-behind-a-relay",
            "a node that was absent does not reach the coordinator: it gets the configuration",
            Cluster::plain(3),
            behind_a_relay,
        ),
        scenario(
            "missed-with-a-full-disk",
            "a node refuses a proposal after the others have switched: it takes that version over",
            Cluster::plain(3),
            refused_too_late,
        ),
        scenario(
            "missed-and-refused-two-switches-ago",
            "a node was refused, joined, and switched again: that refusal holds it back no more",
            Cluster::plain(3),
            refused_long_ago,
        ),
        scenario(
            "missed-with-a-removed-coordinator",
            "a removed node coordinates a view without quorum: it is found without multicast",
            Cluster { multicast: false, ..Cluster::plain(5) },
            removed_coordinator,
        ),
        scenario(
            "missed-by-the-quorum",
            "a node without quorum has a newer configuration: it takes no node from the quorum",
            one_without_votes,
            missed_by_the_quorum,
        ),
    ]
}

/// The version of the configuration that the node on a host runs on.
pub(crate) fn version(world: &World, host: usize) -> Option<u64> {
    world.hosts[host].running.as_ref().map(|running| running.node.config_id().version)
}

/// Runs up to the exact instant at which `holds` becomes true. Fails after eight tokens.
pub(super) fn until_exactly(
    world: &mut World,
    what: &str,
    holds: impl Fn(&World) -> bool,
) -> Check {
    let end = world.now + nanos(token_timeout(world) * 8);
    let is_reached = world.run_while(end, |world| !holds(world))?;
    expect(world, is_reached, what)
}

/// Waits until these hosts have quorum in a view that has no other members.
pub(super) fn act_together(world: &mut World, hosts: &[usize]) -> Check {
    let what = format!("hosts {hosts:?} act together");
    until(world, token_timeout(world) * 20, &what, |world| {
        together(world, hosts) && all_have_quorum(world, hosts)
    })
}

/// The removal of three of five nodes reaches only the two that would stay. These two must not
/// switch, because the three could never take over a configuration that names none of them.
fn missed_by_the_majority(world: &mut World) -> Check {
    let hub = coordinator(world);
    let mut removed = others(world, &[hub]);
    let staying = [hub, removed.remove(0)];

    propose_removal(world, &removed, hub)?;
    crash_and_withhold_plan(world, hub, &removed)?;
    let paths = split(world, &staying);
    world.run_for(token_timeout(world) * 8)?;

    world.start(hub);
    act_together(world, &removed)?;
    world.repair(&paths);
    act_together(world, &others(world, &[]))
}

/// A node that is cut off is asked to remove the two others, which would give it quorum alone. It
/// must not switch.
fn missed_by_the_absent(world: &mut World) -> Check {
    let alone = member(world);
    let absent = others(world, &[alone]);
    let paths = split(world, &[alone]);
    world.run_for(token_timeout(world) * 8)?;

    let file = world.config_file(&Rc::new(without(world, &absent)), world.hosts[alone].keys[0]);
    // It does not matter whether the request is refused, as long as the node does not switch.
    _ = world.command(alone, Command::ProposeConfig(file));
    world.run_for(token_timeout(world) * 8)?;
    expect(world, version(world, alone) == Some(1), "the node keeps its configuration")?;

    world.repair(&paths);
    act_together(world, &others(world, &[]))
}

/// The coordinator crashes, and only the node that stays has its plan. With the help of a restarted
/// node it completes the switch, and is cut off before that node switches too.
fn missed_by_the_removed(world: &mut World) -> Check {
    let hub = coordinator(world);
    let restarted = member(world);
    let stays = others(world, &[hub, restarted])[0];

    propose_removal(world, &[hub, restarted], hub)?;
    crash_and_withhold_plan(world, hub, &[restarted])?;
    world.crash(restarted);

    world.run_for(token_timeout(world) * 3 / 2)?;
    world.start(restarted);
    until_exactly(world, "the third node switches", |world| version(world, stays) == Some(2))?;

    split(world, &[stays]);
    world.start(hub);
    // The two removed nodes are a majority by the old configuration, so the third must not act.
    act_together(world, &[hub, restarted])?;
    world.run_for(token_timeout(world) * 4)
}

/// One node of a pair is removed, and only that node stores that the change is complete. After a
/// restart, the coordinator needs the vote of the removed node once more, and then acts alone.
fn missed_end(world: &mut World) -> Check {
    let hub = coordinator(world);
    let removed = 1 - hub;
    propose_removal(world, &[removed], hub)?;
    until_exactly(world, "the coordinator switches", |world| version(world, hub) == Some(2))?;

    // The reply that completes the change is delayed until the coordinator has stored the
    // configuration. Then its disk hangs, so it cannot store the completion.
    world.cut(&[(removed, hub)]);
    world.run_for(token_timeout(world) / 20)?;
    world.set_disk_mode(hub, DiskMode::Hangs);
    world.repair(&[(removed, hub)]);
    world.run_for(token_timeout(world) * 4)?;

    world.crash(hub);
    world.heal();
    world.start(hub);
    world.start(removed);
    act_together(world, &[hub])
}

/// After their restart, the two nodes that stay have a configuration that does not mention the
/// third. They must still wait for the end of its lease, which rests on their promises.
fn missed_departure(world: &mut World) -> Check {
    let hub = coordinator(world);
    let removed = member(world);
    let stay = others(world, &[removed]);
    propose_removal(world, &[removed], hub)?;
    until_exactly(world, "the coordinator switches", |world| version(world, hub) == Some(2))?;

    split(world, &[removed]);
    world.run_for(token_timeout(world) / 20)?;
    for &host in &stay {
        world.crash(host);
        world.start(host);
    }

    // The checkers fail the run if they act earlier.
    act_together(world, &stay)
}

/// A node misses a switch, and returns without a direct path to the coordinator. It must get the
/// configuration through the third node.
fn behind_a_relay(world: &mut World) -> Check {
    let hub = coordinator(world);
    let absent = member(world);
    world.crash(absent);
    act_together(world, &others(world, &[absent]))?;

    let changed = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    propose(world, hub, &Rc::new(changed))?;
    world.run_for(token_timeout(world))?;

    world.cut(&[(hub, absent), (absent, hub)]);
    world.start(absent);
    until(world, token_timeout(world) * 4, "it switches", |world| version(world, absent) == Some(2))
}

/// A node with a full disk refuses a proposal. But if the others have switched meanwhile, it has to
/// take their configuration over all the same.
fn refused_too_late(world: &mut World) -> Check {
    let hub = coordinator(world);
    let late = member(world);
    // The hanging disk delays the node's answer to the proposal.
    world.set_disk_mode(late, DiskMode::Hangs);
    let changed = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    propose(world, hub, &Rc::new(changed))?;
    world.run_for(token_timeout(world) / 4)?;

    let paths = split(world, &[late]);
    until(world, token_timeout(world) * 4, "the others switch", |world| {
        version(world, hub) == Some(2)
    })?;
    world.repair(&paths);
    world.run_for(token_timeout(world) * 3)?;

    // Only now does its write fail.
    world.set_disk_mode(late, DiskMode::Fails);
    until(world, token_timeout(world) * 4, "it switches", |world| version(world, late) == Some(2))
}

/// A node that was refused for its old configuration helps no side to get quorum for a while. That
/// must end once it has caught up, even if the configuration changes again.
fn refused_long_ago(world: &mut World) -> Check {
    let hub = coordinator(world);
    let absent = member(world);
    let original = world.cluster();
    let file = |config_version| Rc::new(Cluster { config_version, ..(*original).clone() });

    // The node misses version 2, so it is refused at first when it returns.
    world.crash(absent);
    act_together(world, &others(world, &[absent]))?;
    propose(world, hub, &file(2))?;
    world.run_for(token_timeout(world))?;
    world.start(absent);
    act_together(world, &others(world, &[]))?;

    propose(world, hub, &file(3))?;
    until(world, token_timeout(world), "it switches again", |world| {
        version(world, absent) == Some(3)
    })?;
    world.run_for(token_timeout(world) / 4)?;

    // A refusal holds a node back only while it has no quorum and the refusing node is not a
    // member. The crash and the cut bring both about.
    world.crash(hub);
    let paths = split(world, &[absent]);
    world.run_for(token_timeout(world) * 3 / 2)?;
    world.repair(&paths);
    let rest = others(world, &[hub]);
    until(world, token_timeout(world) * 3, "the two act", |world| all_have_quorum(world, &rest))
}

/// The coordinator removes itself, and the network splits before the change is complete. The four
/// nodes that stay must find each other again without multicast.
fn removed_coordinator(world: &mut World) -> Check {
    let hub = coordinator(world);
    let staying = others(world, &[hub]);
    propose_removal(world, &[hub], hub)?;
    until_exactly(world, "the coordinator switches", |world| version(world, hub) == Some(2))?;

    let paths = split(world, &staying[..2]);
    wait_together(world, token_timeout(world) * 8, &staying[..2])?;
    world.run_for(token_timeout(world) * 4)?;

    world.repair(&paths);
    act_together(world, &staying)
}

/// An administrator forces quorum on two nodes that are cut off, and changes the configuration
/// there. One of the two later reaches a node of the real quorum. That node must not take the new
/// configuration over, because the others need its vote.
fn missed_by_the_quorum(world: &mut World) -> Check {
    let quorum = [0, 1, 2, 3];
    let apart = [4, 5];

    // Both sides have quorum on purpose, so the check against that is turned off.
    world.configurations_change = false;
    split(world, &apart);
    wait_together(world, token_timeout(world) * 4, &apart)?;
    let change = VoteChange::Expected { votes: 1 };
    let result = world.command(4, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;
    act_together(world, &apart)?;

    let mut changed = Cluster { config_version: 2, ..(*world.cluster()).clone() };
    changed.hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    // The new configuration has host 0 with one vote, and hosts 4 and 5 with three each.
    changed.votes =
        [(0, 1), (4, 3), (5, 3)].map(|(host, votes)| (world.hosts[host].node, votes)).into();
    propose(world, 4, &Rc::new(changed))?;
    world.run_for(token_timeout(world))?;
    world.crash(5);

    // Host 0 hears the rest of the quorum, but cannot join it for a while. Meanwhile it meets host
    // 4.
    let mute = [(0, 1), (0, 2), (0, 3)];
    world.cut(&mute);
    world.run_for(token_timeout(world))?;
    world.repair(&[(0, 4), (4, 0)]);
    world.run_for(token_timeout(world))?;

    world.repair(&mute);
    act_together(world, &quorum)
}
