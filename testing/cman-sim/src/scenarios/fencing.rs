//! Scenarios in which the cluster fences its lost nodes automatically.
//!
//! A member with quorum runs a fence agent, which powers the lost machine off. The checkers of the
//! simulator fail a run if a node counts as fenced while it can still write, or is fenced without
//! need. So some scenarios only inject faults.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{all_have_quorum, expect, leave, settle, split, start_hosts, token_timeout},
};
use crate::{
    cluster::Cluster,
    fencing::{
        ATTEMPT_MAX, Machines, Method,
        rounds::{outage, random_faults, wait_fenced},
    },
    random_run::is_fully_formed,
    violation::{Check, Violation},
    world::World,
};

/// One round of a scenario.
pub(super) type Round = fn(&mut Machines, &mut World, &mut Prng) -> Check;

/// The name, description, number of nodes, number of rounds and function of each scenario.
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

/// Builds a scenario that repeats `round`. Before each round, all machines are running and in one
/// view.
pub(super) fn in_rounds(
    method: Method,
    (name, text, nodes, rounds, round): (&str, &'static str, usize, u32, Round),
) -> Scenario {
    // The nodes of a pair must have met before either may have quorum.
    let cluster = Cluster { wait_for_all: nodes == 2, ..Cluster::plain(nodes) };
    Scenario::new(name, text, cluster, move |world, prng| {
        settle(world)?;
        let mut machines = Machines::new(world, method, prng.next_u64());
        for _ in 0..rounds {
            // The guards need a moment to make their promises.
            machines.run(world, token_timeout(world))?;
            round(&mut machines, world, prng)?;
            world.heal();
            machines.restore(world)?;
        }
        Ok(())
    })
}

/// Waits until an agent runs, and returns its host. [`ATTEMPT_MAX`] is enough time for one attempt
/// at fencing.
fn wait_for_agent(machines: &mut Machines, world: &mut World) -> Result<usize, Violation> {
    let begun =
        machines.run_until(world, ATTEMPT_MAX, |machines, _| machines.fencer().is_some())?;
    expect(world, begun, "a member fences a lost node")?;
    Ok(machines.fencer().unwrap_or(0))
}

/// Each lost node must be fenced exactly once, even if the first attempt fails (FR-06, FR-07). A
/// majority survives in each case.
fn failures(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    // The member that runs the agent dies as well.
    machines.fenced.clear();
    machines.power_off(world, 4);
    let fencer = wait_for_agent(machines, world)?;
    machines.power_off(world, fencer);
    expect_fenced_once(machines, world, vec![4, fencer])?;

    // The agent fails three times. Host 4 has left cleanly, and must not be fenced.
    machines.fenced.clear();
    machines.failures_left = 3;
    leave(world, 4)?;
    machines.run(world, token_timeout(world))?;
    machines.power_off(world, 3);
    wait_for_agent(machines, world)?;
    expect_fenced_once(machines, world, vec![3])?;

    // Two nodes die at once.
    machines.fenced.clear();
    machines.power_off(world, 1);
    machines.power_off(world, 2);
    wait_for_agent(machines, world)?;
    expect_fenced_once(machines, world, vec![1, 2])
}

/// Waits until all fencing is over, and checks that it has hit each of the `lost` hosts once and no
/// other host. Then starts all machines again.
fn expect_fenced_once(machines: &mut Machines, world: &mut World, mut lost: Vec<usize>) -> Check {
    /// Enough for three failures of the agent and one success.
    const ATTEMPTS: u32 = 4;
    wait_fenced(machines, world, ATTEMPTS)?;
    machines.run(world, ATTEMPT_MAX)?;

    machines.fenced.sort_unstable();
    lost.sort_unstable();
    let what = format!("{lost:?} are fenced once, not {:?}", machines.fenced);
    expect(world, machines.fenced == lost, what)?;
    machines.restore(world)
}

/// A node that has not joined since the cluster started may still be writing, so it is fenced
/// (FR-08).
fn unknown(world: &mut World, prng: &mut Prng) -> Check {
    let mut machines = Machines::new(world, Method::Power, prng.next_u64());
    start_hosts(world, &[0, 1]);
    machines.run(world, ATTEMPT_MAX)?;
    let what = format!("host 2 is fenced once, not {:?}", machines.fenced);
    expect(world, machines.fenced == [2], what)
}

/// The round ends as soon as an agent runs. The network is then repaired, so the lost node returns
/// during its own fencing (FR-10).
fn returns(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    split(world, &[prng.index(3)]);
    wait_for_agent(machines, world).map(drop)
}

/// An agent powers a node off, but reports that late. By then the node has booted, rejoined and
/// been lost again. The report must not count for this second loss (FR-01, INV-FENCED).
fn late_report(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    // Nodes are fenced only on request.
    machines.settings.after_loss = Duration::MAX;
    machines.boots_within = Some(token_timeout(world));
    machines.run(world, ATTEMPT_MAX)?;

    // Host 0 fences host 2.
    machines.request(world, 0, 2);
    machines.run(world, token_timeout(world) * 2)?;
    machines.run_until(world, ATTEMPT_MAX, |_, world| {
        is_fully_formed(world) && all_have_quorum(world, &[2])
    })?;

    split(world, &[2]);
    machines.run(world, ATTEMPT_MAX)
}

/// Each node of a split pair tries to fence the other. The checkers fail the run if both have
/// quorum at the same time.
fn two_nodes(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    // The first zero, one or two agents fail, and the split comes at a random moment.
    machines.failures_left = u32::try_from(prng.below(3)).unwrap_or(0);
    machines.run(world, Duration::from_millis(prng.below(2_000)))?;
    split(world, &[0]);

    let one_has_won = |machines: &Machines, world: &World| {
        [0, 1].iter().any(|host| machines.is_off(1 - host) && all_have_quorum(world, &[*host]))
    };
    let survives = machines.run_until(world, ATTEMPT_MAX * 4, one_has_won)?;
    expect(world, survives, "one node acts when the other one is off")
}
