//! Scenarios on networks where multicast never works, or stops working.
//!
//! Nodes fall back to unicast for the members that multicast does not reach, so the loss of
//! multicast must neither change the view nor delay messages. T is the token timeout, after
//! which a silent member counts as dead.
//!
//! `settle` forms the cluster. `heal` ends all faults, and waits until all nodes are in one view.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_hosts, coordinator, heal, member, nothing_changed, others, settle, token_timeout,
        wait_together,
    },
    message_helpers::{send, send_after_pauses, wait_delivered},
};
use crate::{random_run::crash_and_time, violation::Check, world::World};

/// How long a scenario watches the cluster to see that nothing changes.
const WATCH: Duration = Duration::from_secs(60);

/// The name, description, number of nodes and body of each scenario.
const CASES: [(&str, &str, usize, PlainSteps); 7] = [
    (
        "multicast-dead",
        "multicast stops working everywhere: the cluster continues by unicast",
        5,
        |world| multicast_stops_for(world, all_hosts(world)),
    ),
    (
        "multicast-dead-at-one",
        "multicast does not reach one member any more: nothing happens",
        5,
        |world| multicast_stops_for(world, vec![member(world)]),
    ),
    (
        "multicast-dead-and-load",
        "messages after long pauses come everywhere at once also where no multicast does",
        5,
        messages_after_idle_periods,
    ),
    (
        "multicast-dead-and-cut",
        "no multicast, and a member cannot reach the coordinator: its messages are ordered",
        5,
        send_without_path_to_coordinator,
    ),
    (
        "multicast-never-and-deaths",
        "no multicast, and the coordinator crashes soon after a member: no node loses quorum",
        7,
        // Multicast reaches none of the hosts.
        |world| coordinator_crashes_in_new_view(world, &[0, 1, 2, 3, 4, 5, 6]),
    ),
    (
        "multicast-never-at-one-and-deaths",
        "one node receives no multicast, and the coordinator crashes soon after a member: the same",
        7,
        // Multicast reaches all hosts but host 5.
        |world| coordinator_crashes_in_new_view(world, &[5]),
    ),
    (
        "multicast-never",
        "a cluster on a network without multicast forms all the same",
        5,
        forms_without_multicast,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// Multicast stops reaching `hosts`. No view may change, and no node may lose quorum.
fn multicast_stops_for(world: &mut World, hosts: Vec<usize>) -> Check {
    settle(world)?;
    world.cut_multicast_for(WATCH, hosts);
    world.run_for(WATCH)?;
    nothing_changed(world)
}

/// Without multicast, a message that follows a long idle period must still reach all members at
/// once, so that none is evicted for lagging behind (R-56o).
fn messages_after_idle_periods(world: &mut World) -> Check {
    settle(world)?;
    let hosts = all_hosts(world);
    world.cut_multicast_for(WATCH, hosts);
    send_after_pauses(world)
}

/// Multicast fails, and so does the direct path between one member and the coordinator. The small
/// and large messages of that member must still be ordered and delivered everywhere.
fn send_without_path_to_coordinator(world: &mut World) -> Check {
    settle(world)?;
    let all = all_hosts(world);
    let coordinator = coordinator(world);
    let sender = member(world);
    world.cut_multicast_for(WATCH, all.clone());
    world.cut(&[(coordinator, sender), (sender, coordinator)]);
    world.run_for(token_timeout(world) * 3)?;

    world.start_delivery_log();

    for length in [100, 100, 300_000] {
        let key = send(world, sender, length)?;
        wait_delivered(world, token_timeout(world) / 4, &all, key)?;
        world.run_for(token_timeout(world) * 3)?;
    }

    nothing_changed(world)?;
    heal(world)
}

/// Multicast does not reach the hosts in `deaf`. A member crashes, and then the coordinator does,
/// in each round a little later in the first T of the new view. `crash_and_time` checks that the
/// survivors install one view in time, and keep quorum.
fn coordinator_crashes_in_new_view(world: &mut World, deaf: &[usize]) -> Check {
    const ROUNDS: u32 = 12;

    for round in 0..ROUNDS {
        world.cut_multicast_for(WATCH * 10, deaf.to_vec());
        settle(world)?;

        let victim = member(world);
        world.crash(victim);
        wait_together(world, token_timeout(world) * 2, &others(world, &[victim]))?;

        world.run_for(token_timeout(world) * round / ROUNDS)?;
        let coordinator = coordinator(world);
        crash_and_time(world, &[coordinator])?;
        heal(world)?;
    }
    Ok(())
}

/// A cluster must form, and stay stable, even if multicast has never worked.
fn forms_without_multicast(world: &mut World) -> Check {
    let all = all_hosts(world);
    world.cut_multicast_for(WATCH * 10, all);
    settle(world)?;
    world.run_for(WATCH)?;
    nothing_changed(world)
}
