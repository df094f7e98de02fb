//! Seeds of the simulator, and the model. A change of the protocol needs more than these:
//! `cargo xtask sim run --seeds 1000`.

use crate::{
    model, repository,
    runner::{Counting, Runner},
    simulation,
};
use anyhow::Result;

/// The runs of `cargo xtask test --all`, with the arguments of the simulator. The release checks
/// run many more of the same seeds.
const LONG: &[(&str, &str)] = &[
    ("work in large clusters", "scale --nodes 100,300"),
    ("simulation", "run --seeds 15"),
    ("simulation without messages", "run --silent --seeds 30"),
    // No scenario has the situation of this seed: coordinator and deputy die together.
    ("simulation of a known hard seed", "run --silent --from 61 --seeds 1"),
    // A node is still waiting for a quorum device when its network recovers.
    ("simulation of a late vote", "run --from 212 --seeds 1 --nodes 3"),
    ("simulation of different files", "run --only mixed-files --silent --seeds 100"),
    ("simulation of faults that do not end", "run --only permanent --seeds 4"),
    // A starting node has to keep its promises for longer than a refusal may last (CF-06).
    ("simulation of a late adoption", "run --only services --from 1798782839 --seeds 1 --nodes 2"),
    // A tie-breaker returns to a survivor that cannot admit it for a whole long lease.
    ("simulation of a late admission", "run --only services --from 3000437 --seeds 1"),
    // A node with a full disk takes over, and loses power while its epoch is ahead of the clock.
    ("simulation of a forgotten epoch", "run --only disk-witness --from 71 --seeds 1 --nodes 2"),
    ("simulation of services", "run --only services --seeds 60"),
    ("simulation of DRBD", "run --only drbd --seeds 30"),
];

/// States up to which each start of the model is explored, counting those reached again: seconds on
/// two processors. To the end it takes minutes: `cargo xtask model`.
const STATES: &str = "50000";

/// Seeds that no other commit simulates, in the hope of something new.
pub(super) fn short(runner: &mut Runner) -> Result<()> {
    let first = repository::seed();
    let arguments = format!("run --seeds 20 --from {first}");
    simulate(runner, "simulation of the seeds of this commit", &arguments)?;
    let arguments = format!("run --only services --seeds 20 --from {first}");
    simulate(runner, "simulation of services with the seeds of this commit", &arguments)
}

/// Seeds that every commit simulates, and the model.
pub(super) fn long(runner: &mut Runner) -> Result<()> {
    LONG.iter().try_for_each(|(name, arguments)| simulate(runner, name, arguments))?;
    let interleavings = model::command(&["--only-more", "--most", STATES])?;
    runner.command("interleavings of a view change", Counting::One, interleavings)
}

fn simulate(runner: &mut Runner, name: &str, arguments: &str) -> Result<()> {
    let arguments: Vec<_> = arguments.split(' ').collect();
    runner.command(name, Counting::One, simulation::command(&arguments))
}
