//! Clusters that fence their lost nodes by themselves.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{all_claim, expect, leave, settle, split, token},
};
use crate::{
    cluster::Cluster,
    fencing::{
        ATTEMPT_MAX, Machines, Method,
        rounds::{outage, random_faults, wait_fenced},
    },
    random_run::is_whole,
    violation::{Check, Violation},
    world::World,
};

/// One round of a scenario.
pub(super) type Round = fn(&mut Machines, &mut World, &mut Prng) -> Check;

/// With the numbers of nodes and of rounds.
const CASES: [(&str, &str, usize, u32, Round); 7] = [
    (
        "fencing-random",
        "machines fail and return, also while they fence others",
        5,
        4,
        random_faults,
    ),
    (
        "fencing-failures",
        "the fencing member dies, agents fail, two nodes die at once",
        5,
        1,
        failures,
    ),
    ("fencing-outage", "the switch restarts, and its ports return one by one", 5, 10, outage),
    (
        "fencing-outage-of-two",
        "two nodes and their power switches share that switch",
        2,
        40,
        outage,
    ),
    ("fencing-two-nodes", "two nodes are cut apart, and one of them survives", 2, 40, two_nodes),
    ("fencing-return", "a node returns while its agent runs", 3, 20, returns),
    (
        "fencing-late-report",
        "a node boots and is lost again before its agent ends",
        3,
        20,
        late_report,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    let text = "a node that is absent when the cluster starts may be in any state";
    let unknown = Scenario::new("fencing-unknown", text, Cluster::plain(3), unknown);
    CASES.into_iter().map(|case| in_rounds(Method::Power, case)).chain([unknown]).collect()
}

/// A scenario whose rounds each begin with a whole cluster.
pub(super) fn in_rounds(
    method: Method,
    (name, text, nodes, rounds, round): (&str, &'static str, usize, u32, Round),
) -> Scenario {
    let cluster = Cluster { wait_for_all: nodes == 2, ..Cluster::plain(nodes) };
    Scenario::new(name, text, cluster, move |world, prng| {
        settle(world)?;
        let mut machines = Machines::new(world, method, prng.next_u64());
        (0..rounds).try_for_each(|_| {
            round(&mut machines, world, prng)?;
            world.heal();
            machines.restore(world)
        })
    })
}

/// Waits until an agent runs, and returns its host.
fn wait_begun(machines: &mut Machines, world: &mut World) -> Result<usize, Violation> {
    let begun = machines.run_until(world, ATTEMPT_MAX, |it, _| it.fencer().is_some())?;
    expect(world, begun, "a member fences a lost node")?;
    Ok(machines.fencer().unwrap_or(0))
}

/// FR-06, FR-07. Each case leaves a majority.
fn failures(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    for mut lost in [vec![4], vec![3], vec![1, 2]] {
        machines.fenced.clear();
        if lost == [3] {
            machines.failures_left = 3;
            leave(world, 4)?;
            machines.run(world, token(world))?;
        }
        lost.iter().for_each(|host| machines.power_off(world, *host));
        let fencer = wait_begun(machines, world)?;
        if lost == [4] {
            machines.power_off(world, fencer);
            lost.push(fencer);
        }
        wait_fenced(machines, world, 4)?;
        machines.run(world, ATTEMPT_MAX)?;
        machines.fenced.sort_unstable();
        lost.sort_unstable();
        let what = format!("{lost:?} are fenced once, not {:?}", machines.fenced);
        expect(world, machines.fenced == lost, what)?;
        machines.restore(world)?;
    }
    Ok(())
}

/// FR-08.
fn unknown(world: &mut World, prng: &mut Prng) -> Check {
    let mut machines = Machines::new(world, Method::Power, prng.next_u64());
    [0, 1].into_iter().for_each(|host| world.start(host));
    machines.run(world, ATTEMPT_MAX)?;
    let what = format!("host 2 is fenced once, not {:?}", machines.fenced);
    expect(world, machines.fenced == [2], what)
}

/// FR-10.
fn returns(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    split(world, &[prng.index(3)]);
    wait_begun(machines, world).map(drop)
}

/// FR-01, INV-FENCED.
fn late_report(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    // Only the request fences.
    machines.settings.after_loss = Duration::MAX;
    machines.boots_within = Some(token(world));
    machines.run(world, ATTEMPT_MAX)?;
    machines.request(world, 0, 2);
    machines.run(world, token(world) * 2)?;
    machines.run_until(world, ATTEMPT_MAX, |_, world| is_whole(world) && all_claim(world, &[2]))?;
    split(world, &[2]);
    machines.run(world, ATTEMPT_MAX)
}

/// The checkers notice if both act at the same time.
fn two_nodes(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    machines.failures_left = u32::try_from(prng.below(3)).unwrap_or(0);
    machines.run(world, Duration::from_millis(prng.below(2_000)))?;
    split(world, &[0]);
    let acts = |machines: &Machines, world: &World| {
        [0, 1].iter().any(|host| machines.is_off(1 - host) && all_claim(world, &[*host]))
    };
    let survives = machines.run_until(world, ATTEMPT_MAX * 4, acts)?;
    expect(world, survives, "one node acts when the other one is off")
}
