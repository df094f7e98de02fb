//! Paths that fail, one way, both ways, partly, for good.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, deputy, expect, few_views, heal, member, nothing_changed, others,
        settle, split, token, until, wait_together,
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

/// How long a cut is watched that must change nothing.
const WATCH: Duration = Duration::from_secs(60);

type Cut = fn(&World) -> Paths;

pub(super) fn all() -> Vec<Scenario> {
    let cuts: [(&str, &'static str, Cut); 7] = [
        // R-60r, R-61r, R-110.
        (
            "one-way-to-coordinator",
            "the coordinator receives nothing from a member: no change",
            |world| vec![(member(world), coordinator(world))],
        ),
        // R-60r, R-62r.
        (
            "one-way-from-coordinator",
            "a member receives nothing from the coordinator: no change",
            |world| vec![(coordinator(world), member(world))],
        ),
        //
        (
            "one-way-member-member",
            "a member receives nothing from another one: no change",
            |world| vec![(deputy(world), member(world))],
        ),
        (
            "two-way-member-member",
            "two members receive nothing from each other: no change",
            |world| both(deputy(world), member(world)),
        ),
        // R-60r to R-62r, R-114.
        ("two-way-coordinator-member", "a member is cut off the coordinator: nothing", |world| {
            both(coordinator(world), member(world))
        }),
        // R-60r, R-152.
        ("two-way-coordinator-deputy", "the next in line is cut off: nothing", |world| {
            both(coordinator(world), deputy(world))
        }),
        // R-11, R-60r.
        ("half-cut", "a node is cut both ways from half of the others: nothing", |world| {
            let host = member(world);
            let half = others(world, &[host]);
            half.into_iter().take(2).flat_map(|far| both(host, far)).collect()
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
    all.extend(lasting());
    // R-60r, R-63r.
    all.push(Scenario::new(
        "chain-of-five-around-coordinator",
        "each node receives only from its neighbours, the coordinator is in the middle: no change",
        Cluster::plain(5),
        |world, _| chain_around_coordinator(world),
    ));
    all.extend(weather());
    all.extend(partitions());
    all
}

fn both(a: usize, b: usize) -> Paths {
    vec![(a, b), (b, a)]
}

fn lasting() -> Vec<Scenario> {
    let cases = [
        // R-34, R-61r.
        ("star-centre-dies", "only paths to and from one node are left; then it crashes", None),
        //
        (
            "deaf-node",
            "a member receives nothing, permanently",
            Some((PermanentFault::Deaf, false)),
        ),
        //
        ("mute-node", "a member sends in vain, permanently", Some((PermanentFault::Mute, false))),
        //
        (
            "deaf-coordinator",
            "the coordinator receives nothing, permanently",
            Some((PermanentFault::Deaf, true)),
        ),
        //
        (
            "mute-coordinator",
            "the coordinator sends in vain, permanently",
            Some((PermanentFault::Mute, true)),
        ),
        // R-81h.
        (
            "flapping-path",
            "a path comes and goes, for ever",
            Some((PermanentFault::FlappingPath, true)),
        ),
        // R-81h, R-124.
        (
            "flapping-node",
            "a node crashes and comes back",
            Some((PermanentFault::FlappingNode, false)),
        ),
        //
        (
            "loss-30-everywhere",
            "30 % of all datagrams are lost",
            Some((PermanentFault::Loss30, false)),
        ),
        // R-64r.
        (
            "chain-of-five",
            "each node receives only from its neighbours",
            Some((PermanentFault::Chain, false)),
        ),
    ];
    let make = |(name, text, fault): (&str, &'static str, Option<(PermanentFault, bool)>)| {
        Scenario::new(name, text, Cluster::plain(5), move |world: &mut World, prng: &mut Prng| {
            let Some((fault, first)) = fault else {
                return star(world);
            };
            permanent_faults::form(world)?;
            let victim = if first { coordinator(world) } else { member(world) };
            permanent_faults::watch(world, prng, fault, victim)?;
            heal(world)
        })
    };
    cases.into_iter().map(make).collect()
}

/// All paths go through one node, which is not the coordinator. Then it crashes.
fn star(world: &mut World) -> Check {
    settle(world)?;
    let centre = member(world);
    let all = world.paths_between(&(0..world.hosts.len()).collect::<Vec<_>>());
    let rim: Paths = all.into_iter().filter(|&(a, b)| a != centre && b != centre).collect();
    world.cut(&rim);
    world.run_for(WATCH)?;
    nothing_changed(world)?;
    world.crash(centre);
    let span = token(world) * 6;
    world.run_for(span)?;
    let claims_quorum =
        world.living().iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "isolated nodes have no quorum")?;
    heal(world)
}

/// The coordinator reaches every node through at most one other; nothing more is guaranteed. When
/// the ends miss messages of the far half, they request them along the chain.
fn chain_around_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let middle = coordinator(world);
    let mut chain = others(world, &[middle]);
    chain.insert(chain.len() / 2, middle);
    let far = |(at, &host): (usize, &usize)| {
        chain.iter().skip(at + 2).flat_map(|&other| both(host, other)).collect::<Paths>()
    };
    let paths: Paths = chain.iter().enumerate().flat_map(far).collect();
    world.cut(&paths);
    world.run_for(WATCH)?;
    nothing_changed(world)?;
    heal(world)
}

fn weather() -> Vec<Scenario> {
    vec![
        //
        Scenario::new(
            "reorder-0.6T",
            "2 % of all datagrams are late by up to 0.6 T: nothing happens",
            Cluster::plain(5),
            |world, _| {
                let (late, late_max) = (20_000, token(world) * 6 / 10);
                bad_weather(world, Quality { late, late_max, ..Quality::QUIET })
            },
        ),
        //
        Scenario::new(
            "duplicate-20-percent",
            "a fifth of all datagrams arrives twice: nothing happens",
            Cluster::plain(5),
            |world, _| bad_weather(world, Quality { duplicate: 200_000, ..Quality::QUIET }),
        ),
    ]
}

fn bad_weather(world: &mut World, quality: Quality) -> Check {
    settle(world)?;
    world.apply(Action::Quality(quality));
    world.run_for(WATCH)?;
    nothing_changed(world)
}

fn partitions() -> Vec<Scenario> {
    vec![
        //
        Scenario::new(
            "partition-and-merge-x10",
            "three against two, ten times: the minority loses quorum before the majority acts",
            Cluster::plain(5),
            |world, _| partition_x10(world),
        ),
        //
        Scenario::new(
            "three-way-merge",
            "three parts find each other at once",
            Cluster::plain(6),
            |world, _| three_way(world),
        ),
        //
        Scenario::new(
            "all-but-one-hop",
            "two views whose members reach each other only partly: few views, whatever comes",
            Cluster::plain(6),
            |world, _| all_but_one_hop(world),
        ),
    ]
}

fn partition_x10(world: &mut World) -> Check {
    settle(world)?;
    for round in 0..10 {
        let minority = [round % 5, (round + 1) % 5];
        let majority = others(world, &minority);
        let paths = split(world, &minority);
        let within = token(world) * 2;
        wait_together(world, within, &majority)?;
        until(world, within, "the majority acts", |world| all_claim(world, &majority))?;
        let claims_quorum = minority.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
        expect(world, !claims_quorum, "the minority has no quorum")?;
        world.run_for(Duration::from_secs(60))?;
        world.mend(&paths);
        wait_together(world, Duration::from_secs(3), &[0, 1, 2, 3, 4])?;
        world.run_for(Duration::from_secs(5))?;
    }
    Ok(())
}

fn three_way(world: &mut World) -> Check {
    settle(world)?;
    let paths = world.paths_between(&[0, 0, 1, 1, 2, 2]);
    world.cut(&paths);
    let within = token(world) * 4;
    for pair in [[0, 1], [2, 3], [4, 5]] {
        wait_together(world, within, &pair)?;
    }
    world.run_for(Duration::from_secs(30))?;
    world.installed.clear();
    world.mend(&paths);
    wait_together(world, within, &[0, 1, 2, 3, 4, 5])?;
    few_views(world, 3)
}

fn all_but_one_hop(world: &mut World) -> Check {
    settle(world)?;
    let sides = [0, 0, 0, 1, 1, 1];
    let paths = world.paths_between(&sides);
    world.cut(&paths);
    wait_together(world, token(world) * 4, &[0, 1, 2])?;
    wait_together(world, token(world) * 4, &[3, 4, 5])?;
    world.installed.clear();
    // Only one pair of nodes across the partition is connected again.
    world.mend(&[(2, 3), (3, 2)]);
    world.run_for(WATCH)?;
    few_views(world, permanent_faults::FIRST_MINUTE_VIEWS_MAX)?;
    world.run_for(WATCH)?;
    few_views(world, permanent_faults::MINUTE_VIEWS_MAX)?;
    heal(world)
}
