//! Scenarios in which network paths fail: in one direction or both, for a while or permanently.
//!
//! A *path* is a pair of hosts `(from, to)`. If a path is cut, another member relays the frames, so
//! most cuts must change nothing. The *deputy* is the member that is first in line to replace the
//! coordinator. T is the token timeout, after which a silent member counts as dead.
//!
//! `settle` forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are
//! in one view again.

use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        PERCENT, all_have_quorum, all_hosts, coordinator, deputy, expect, few_views, heal, member,
        nothing_changed, others, settle, split, token_timeout, until, wait_together,
    },
};
use crate::{
    cluster::Cluster,
    network::Quality,
    permanent_faults::{self, PermanentFault},
    violation::Check,
    world::{
        World,
        action::{Action, Paths},
    },
};

/// How long a scenario watches the cluster to see that nothing changes.
const WATCH: Duration = Duration::from_secs(60);

/// Chooses the paths to cut, once the cluster has formed.
type Cut = fn(&World) -> Paths;

/// Picks the host that a permanent fault hits.
type Victim = fn(&World) -> usize;

pub(super) fn all() -> Vec<Scenario> {
    let mut all = tolerated_cuts();
    all.extend(permanent_fault_scenarios());
    all.push(Scenario::new(
        "chain-of-five-around-coordinator",
        "each node receives only from its neighbours, the coordinator is in the middle: no change",
        Cluster::plain(5),
        |world, _| chain_around_coordinator(world),
    ));
    all.extend(unreliable_networks());
    all.extend(partitions());
    all
}

/// Cuts that must cause neither a view change nor a loss of quorum.
fn tolerated_cuts() -> Vec<Scenario> {
    let cuts: [(&str, &'static str, Cut); 7] = [
        // The member's replies reach the coordinator through a relay (R-60r, R-61r, R-110).
        (
            "one-way-to-coordinator",
            "the coordinator receives nothing from a member: no change",
            |world| vec![(member(world), coordinator(world))],
        ),
        // The heartbeats reach the member through a relay (R-60r, R-62r).
        (
            "one-way-from-coordinator",
            "a member receives nothing from the coordinator: no change",
            |world| vec![(coordinator(world), member(world))],
        ),
        // Members exchange heartbeats only with the coordinator.
        (
            "one-way-member-member",
            "a member receives nothing from another one: no change",
            |world| vec![(deputy(world), member(world))],
        ),
        (
            "two-way-member-member",
            "two members receive nothing from each other: no change",
            |world| both_directions(deputy(world), member(world)),
        ),
        // Both directions need a relay (R-60r to R-62r, R-114).
        ("two-way-coordinator-member", "a member is cut off the coordinator: nothing", |world| {
            both_directions(coordinator(world), member(world))
        }),
        // The deputy must not replace a coordinator that a relay still reaches (R-60r, R-152).
        ("two-way-coordinator-deputy", "the next in line is cut off: nothing", |world| {
            both_directions(coordinator(world), deputy(world))
        }),
        // The member stays, because the remaining nodes can relay for it (R-11, R-60r).
        ("half-cut", "a node is cut both ways from half of the others: nothing", |world| {
            let host = member(world);
            let rest = others(world, &[host]);
            rest.into_iter().take(2).flat_map(|far| both_directions(host, far)).collect()
        }),
    ];
    let mut all = Vec::new();
    for (name, text, cut) in cuts {
        all.push(Scenario::new(name, text, Cluster::plain(5), move |world, _| {
            settle(world)?;
            let paths = cut(world);
            world.cut(&paths);
            world.run_for(WATCH)?;
            nothing_changed(world)?;
            heal(world)
        }));
    }

    all
}

fn both_directions(a: usize, b: usize) -> Paths {
    vec![(a, b), (b, a)]
}

/// Faults that never end. `permanent_faults::watch` injects the fault, and checks that the number
/// of views stays bounded.
fn permanent_fault_scenarios() -> Vec<Scenario> {
    use PermanentFault::{Chain, Deaf, FlappingNode, FlappingPath, Loss30, Mute};

    let cases: [(&str, &'static str, PermanentFault, Victim); 8] = [
        // No relay helps a member that receives from nobody, or that reaches
        // nobody. It is evicted, and not admitted again.
        ("deaf-node", "a member receives nothing, permanently", Deaf, member),
        ("mute-node", "a member sends in vain, permanently", Mute, member),
        // A coordinator is replaced if it receives from nobody, or reaches nobody
        //
        ("deaf-coordinator", "the coordinator receives nothing, permanently", Deaf, coordinator),
        ("mute-coordinator", "the coordinator sends in vain, permanently", Mute, coordinator),
        // A node that is lost again and again has to wait before it rejoins (R-81h, R-124).
        ("flapping-path", "a path comes and goes, for ever", FlappingPath, coordinator),
        ("flapping-node", "a node crashes and comes back", FlappingNode, member),
        // Heavy packet loss and missing paths (R-64r) must not cause endless view changes.
        ("loss-30-everywhere", "30 % of all datagrams are lost", Loss30, member),
        ("chain-of-five", "each node receives only from its neighbours", Chain, member),
    ];

    let mut scenarios = vec![Scenario::new(
        "star-centre-dies",
        "only paths to and from one node are left; then it crashes",
        Cluster::plain(5),
        |world, _| star(world),
    )];

    for (name, text, fault, pick_victim) in cases {
        scenarios.push(Scenario::new(name, text, Cluster::plain(5), move |world, prng| {
            permanent_faults::form(world)?;
            let victim = pick_victim(world);
            permanent_faults::watch(world, prng, fault, victim)?;
            heal(world)
        }));
    }

    scenarios
}

/// Only the paths to and from one ordinary member are left. The view must hold while that member
/// relays for all others (R-61r). When it crashes, the others are isolated, and must have no quorum
///
fn star(world: &mut World) -> Check {
    settle(world)?;
    let centre = member(world);
    let each_host_on_its_own_side = all_hosts(world);
    let every_path = world.paths_between(&each_host_on_its_own_side);
    let outer_paths: Paths =
        every_path.into_iter().filter(|&(a, b)| a != centre && b != centre).collect();
    world.cut(&outer_paths);
    world.run_for(WATCH)?;
    nothing_changed(world)?;

    world.crash(centre);
    world.run_for(token_timeout(world) * 6)?;
    let claims_quorum =
        world.running_hosts().iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "isolated nodes have no quorum")?;
    heal(world)
}

/// Five nodes form a chain with the coordinator in the middle, so it reaches every node through at
/// most one relay, which is all that cman guarantees. The nodes at the ends request the messages
/// that they miss from their neighbours. The view must hold (R-60r, R-63r).
fn chain_around_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let middle = coordinator(world);
    let mut chain = others(world, &[middle]);
    chain.insert(chain.len() / 2, middle);

    // Cut the paths between all nodes that are not neighbours.
    let mut paths = Paths::new();
    for (position, &host) in chain.iter().enumerate() {
        for &other in chain.iter().skip(position + 2) {
            paths.extend(both_directions(host, other));
        }
    }

    world.cut(&paths);
    world.run_for(WATCH)?;
    nothing_changed(world)?;
    heal(world)
}

/// Datagrams that are late or arrive twice must change nothing.
fn unreliable_networks() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "reorder-0.6T",
            "2 % of all datagrams are late by up to 0.6 T: nothing happens",
            Cluster::plain(5),
            |world, _| {
                let late = 2 * PERCENT;
                let late_max = token_timeout(world) * 6 / 10;
                expect_no_change_with(world, Quality { late, late_max, ..Quality::QUIET })
            },
        ),
        Scenario::new(
            "duplicate-20-percent",
            "a fifth of all datagrams arrives twice: nothing happens",
            Cluster::plain(5),
            |world, _| {
                expect_no_change_with(world, Quality { duplicate: 20 * PERCENT, ..Quality::QUIET })
            },
        ),
    ]
}

fn expect_no_change_with(world: &mut World, quality: Quality) -> Check {
    settle(world)?;
    world.apply(Action::Quality(quality));
    world.run_for(WATCH)?;
    nothing_changed(world)
}

fn partitions() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "partition-and-merge-x10",
            "three against two, ten times: the minority loses quorum before the majority acts",
            Cluster::plain(5),
            |world, _| partition_ten_times(world),
        ),
        Scenario::new(
            "three-way-merge",
            "three parts find each other at once",
            Cluster::plain(6),
            |world, _| three_way_merge(world),
        ),
        Scenario::new(
            "all-but-one-hop",
            "two views whose members reach each other only partly: few views, whatever comes",
            Cluster::plain(6),
            |world, _| one_link_between_partitions(world),
        ),
    ]
}

/// In each round, another pair of nodes is split off. The pair must have lost quorum by the time
/// the majority has it, and the two sides must merge soon after the paths are restored
///
fn partition_ten_times(world: &mut World) -> Check {
    settle(world)?;

    for round in 0..10 {
        let minority = [round % 5, (round + 1) % 5];
        let majority = others(world, &minority);
        let paths = split(world, &minority);
        let within = token_timeout(world) * 2;
        wait_together(world, within, &majority)?;
        until(world, within, "the majority acts", |world| all_have_quorum(world, &majority))?;
        let claims_quorum = minority.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
        expect(world, !claims_quorum, "the minority has no quorum")?;

        // A node that is lost repeatedly has to wait for up to a minute before it may rejoin.
        world.run_for(Duration::from_secs(60))?;
        world.repair(&paths);
        wait_together(world, Duration::from_secs(3), &[0, 1, 2, 3, 4])?;
        world.run_for(Duration::from_secs(5))?;
    }
    Ok(())
}

/// Three partitions of two nodes each get their paths back at the same moment. They must merge in
/// at most three view changes.
fn three_way_merge(world: &mut World) -> Check {
    settle(world)?;
    let side_of_each_host = [0, 0, 1, 1, 2, 2];
    let paths = world.paths_between(&side_of_each_host);
    world.cut(&paths);
    let within = token_timeout(world) * 4;

    for pair in [[0, 1], [2, 3], [4, 5]] {
        wait_together(world, within, &pair)?;
    }

    world.run_for(Duration::from_secs(30))?;
    world.installed.clear();
    world.repair(&paths);
    wait_together(world, within, &[0, 1, 2, 3, 4, 5])?;
    few_views(world, 3)
}

/// Two partitions are connected by a single pair of nodes. Whether or not they merge, they must not
/// keep changing views.
fn one_link_between_partitions(world: &mut World) -> Check {
    settle(world)?;
    let side_of_each_host = [0, 0, 0, 1, 1, 1];
    let paths = world.paths_between(&side_of_each_host);
    world.cut(&paths);
    wait_together(world, token_timeout(world) * 4, &[0, 1, 2])?;
    wait_together(world, token_timeout(world) * 4, &[3, 4, 5])?;

    world.installed.clear();
    // Only one pair of nodes across the partition is connected again.
    world.repair(&[(2, 3), (3, 2)]);
    world.run_for(WATCH)?;
    few_views(world, permanent_faults::FIRST_MINUTE_VIEWS_MAX)?;
    world.run_for(WATCH)?;
    few_views(world, permanent_faults::MINUTE_VIEWS_MAX)?;
    heal(world)
}
