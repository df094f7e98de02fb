//! Scenarios in which machines are fenced by their own guard, without a fence device (FR-09).
//!
//! When a node loses quorum, its guard, a program on the same machine, ends the programs that write
//! to shared storage. If it cannot, a watchdog resets the machine. The other nodes count the node
//! as fenced once they have had quorum for as long as that may take. The checkers of the simulator
//! fail the run if a machine still writes by then.

use cman_node::Command;
use cman_quorum::{Timing, guard::Guard};
use cman_replicated::fencing::Standing;
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    fencing::{Round, in_rounds},
    helpers::{all_have_quorum, expect, token_timeout},
};
use crate::{
    clock::nanos,
    fencing::{
        ATTEMPT_MAX, Machines, Method, WATCHDOG, observe,
        rounds::{outage, random_faults},
    },
    violation::Check,
    world::World,
};

/// The states of a network cable, for `Machines::plug`.
const PLUGGED: bool = true;
const UNPLUGGED: bool = false;

/// The name, description, number of nodes, number of rounds and function of each scenario.
const CASES: [(&str, &str, usize, u32, Round); 5] = [
    (
        "guards",
        "machines are cut off, stopped and killed; none writes that counts as fenced",
        5,
        4,
        random_faults,
    ),
    ("guards-outage", "an outage resets no machine whose programs can be stopped", 5, 5, outage),
    (
        "guards-short-outage",
        "the outages that `ccs_tool explain` calls harmless",
        5,
        10,
        short_outage,
    ),
    ("guards-in-turn", "two nodes that are apart have quorum in turns", 5, 1, alternating_quorum),
    ("guards-new-view", "the wait for a guard goes on in a new view", 5, 1, new_view),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(|case| in_rounds(Method::Guard, case)).collect()
}

/// Even if no program can be stopped, an outage of the network up to the length that the product
/// calls harmless must reset no machine.
fn short_outage(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    let all = world.running_hosts();
    machines.unstoppable.clone_from(&all);
    // For this long after a loss of quorum, the guard still feeds the watchdog.
    let patience = machines.stop_time + Guard::gives_up_after(WATCHDOG);
    let longest_harmless = Guard::outage_within(&Timing::new(token_timeout(world)), patience);

    for span in [longest_harmless, Duration::from_nanos(prng.below(nanos(longest_harmless)))] {
        // The pause is long, because nodes that fail in quick succession have to wait before they
        // may rejoin.
        machines.run(world, ATTEMPT_MAX * 2 + Duration::from_millis(prng.below(1000)))?;

        for &host in &all {
            machines.plug(world, host, UNPLUGGED);
        }
        machines.run(world, span)?;
        for &host in &all {
            machines.plug(world, host, PLUGGED);
        }

        machines.run(world, WATCHDOG * 2)?;
        let is_unharmed = machines.fenced.is_empty() && all_have_quorum(world, &all);
        expect(world, is_unharmed, format!("{span:?} reset {:?}", machines.fenced))?;
    }
    Ok(())
}

/// Hosts 0 and 3 stay apart, and the other hosts change sides, so that the two have quorum in
/// turns. Host 0 keeps asking for host 3 to be fenced. It must not count the time in which it had
/// no quorum itself, because host 3 may have had quorum then.
fn alternating_quorum(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    // A long wait for the guard spans several phases, and host 3 writes until it is reset.
    machines.stop_time *= 3;
    machines.unstoppable = vec![3];
    // Nodes are fenced only on request.
    machines.settings.after_loss = Duration::MAX;

    // The side of each host, and for how many milliseconds the network is split like that.
    let phases = [
        // Host 0 has the majority.
        ([0, 0, 0, 1, 1], 2_400),
        // Host 3 has it.
        ([0, 1, 1, 1, 1], 9_500),
        // No side has it.
        ([0, 1, 1, 2, 2], 2_200),
        // Host 0 has it again.
        ([0, 0, 0, 1, 1], 15_000),
    ];
    for (sides, milliseconds) in phases {
        world.heal();
        let paths = world.paths_between(&sides);
        world.cut(&paths);
        machines.run(world, Duration::from_millis(milliseconds))?;
        machines.request(world, 0, 3);
    }
    Ok(())
}

/// A view that changes the members without interrupting quorum does not delay a fencing.
fn new_view(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    let reset_time = Guard::resets_within(machines.stop_time, WATCHDOG);
    let is_fenced = |_: &Machines, world: &World| {
        observe(world, 0).is_some_and(|status| status.nodes[4].standing == Standing::Fenced)
    };

    // Host 4 dies. Halfway through the wait for its guard, host 3 leaves, which changes the view.
    machines.run(world, ATTEMPT_MAX)?;
    machines.power_off(world, 4);
    machines.run(world, token_timeout(world) + reset_time / 2)?;
    _ = world.command(3, Command::Leave { remove: false });

    let is_early = machines.run_until(world, reset_time / 4, is_fenced)?;
    expect(world, !is_early, "the guard gets its whole time")?;
    let is_done = machines.run_until(world, reset_time / 2, is_fenced)?;
    expect(world, is_done, "the node is fenced afterwards")
}
