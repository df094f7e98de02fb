//! Runs the simulator and the model checker as part of `cargo xtask test`.
//!
//! The simulator puts a cluster through random faults, all of which are derived from one number,
//! the *seed*. The few seeds here are only a regression test. A change of the protocol needs more:
//! `cargo xtask sim run --seeds 1000`.

use crate::{
    model, repository,
    runner::{Counting, Runner},
    simulation,
};
use anyhow::Result;

/// The name and the arguments of each simulation in `cargo xtask test --all`. A run with `--from`
/// repeats one seed that produces a rare situation.
const LONG: &[(&str, &str)] = &[
    ("work in large clusters", "scale --nodes 50,150"),
    ("simulation", "run --seeds 15"),
    ("simulation without messages", "run --silent --seeds 30"),
    // The coordinator of the cluster and its deputy die together. No fixed scenario has this
    //
    ("simulation of a known hard seed", "run --silent --from 61 --seeds 1"),
    // A node is still waiting for a quorum device when its network recovers.
    ("simulation of a late vote", "run --from 212 --seeds 1 --nodes 3"),
    ("simulation of different files", "run --only mixed-files --silent --seeds 100"),
    ("simulation of faults that do not end", "run --only permanent --seeds 4"),
    // A machine resumes with quorum and an outdated configuration, and rejects the third node
    //
    ("simulation of an outdated quorum", "run --only postgresql --from 1360 --seeds 1"),
    // A starting node must wait for the leases that it granted to expire before it adopts another
    // configuration, and that takes longer than a rejected node normally keeps running (CF-06).
    ("simulation of a late adoption", "run --only services --from 1798782839 --seeds 1 --nodes 2"),
    // The tie-breaker node returns, but the surviving node cannot admit it until a long lease has
    // expired.
    ("simulation of a late admission", "run --only services --from 3000437 --seeds 1"),
    // A node with a full disk takes over, and loses power while its epoch (the number of its member
    // list) is ahead of the clock.
    ("simulation of a forgotten epoch", "run --only disk-witness --from 71 --seeds 1 --nodes 2"),
    ("simulation of services", "run --only services --seeds 60"),
    ("simulation of DRBD", "run --only drbd --seeds 30"),
    ("simulation of PostgreSQL", "run --only postgresql --seeds 40"),
];

/// How many states the model checker visits from each initial state, counting repeated visits. This
/// takes seconds on two processors, whereas the full search of `cargo xtask model` takes minutes.
const STATES_MAX: &str = "50000";

/// Simulates seeds that are derived from the current commit, so that each commit tries new ones.
pub(super) fn short(runner: &mut Runner) -> Result<()> {
    let first = repository::seed();
    let arguments = format!("run --seeds 20 --from {first}");
    simulate(runner, "simulation of the seeds of this commit", &arguments)?;
    let arguments = format!("run --only services --seeds 20 --from {first}");
    simulate(runner, "simulation of services with the seeds of this commit", &arguments)
}

/// Simulates the fixed seeds, and runs the model checker.
pub(super) fn long(runner: &mut Runner) -> Result<()> {
    for (name, arguments) in LONG {
        simulate(runner, name, arguments)?;
    }
    let interleavings = model::command(&["--only-more", "--most", STATES_MAX])?;
    runner.command("interleavings of a view change", Counting::One, interleavings)
}

fn simulate(runner: &mut Runner, name: &str, arguments: &str) -> Result<()> {
    let arguments: Vec<_> = arguments.split(' ').collect();
    runner.command(name, Counting::One, simulation::command(&arguments))
}
