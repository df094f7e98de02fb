//! A scenario in which a restart could give two sides quorum at the same time.
//!
//! A node has quorum while it has a lease, which rests on promises of a majority. Here one member,
//! the carrier, misses the view change that admits a newcomer, and keeps its lease from the view
//! before. Then the members that have made promises for the newcomer's lease restart, and form a
//! view with the carrier. Nobody in that view knows of the newcomer, which is cut off and still has
//! quorum. The checkers of the simulator fail the run if the carrier takes its lease along into
//! that view too early.
//!
//! A ballot is one attempt to agree on a view. Its proposer sends each member a plan, which the
//! member has to confirm.

use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        all_have_quorum, expect, heal, hold_frames, lose_frames, split, start_hosts, token_timeout,
        wait_together,
    },
};
use crate::{
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{World, script::Loss},
};

/// The first coordinator, which crashes during the ballot that admits the newcomer.
const COORDINATOR: usize = 0;
/// The only member that confirms that ballot at once.
const EARLY: usize = 2;
/// The member that never receives the plan of that ballot.
const CARRIER: usize = 3;
const NEWCOMER: usize = 6;
/// The members that receive the plan late, and then complete the view with the newcomer.
const LATE: [usize; 3] = [1, 4, 5];

pub(super) fn all() -> Vec<Scenario> {
    let text = "all who know of an acting node restart, and join a node that still has a lease";
    vec![Scenario::plain(("carried-lease", text, 7, carried_lease))]
}

/// The restarted nodes have no view yet, but must still report that their earlier promises may be
/// running.
fn carried_lease(world: &mut World) -> Check {
    // The node that starts first becomes the coordinator.
    world.start(COORDINATOR);
    wait_together(world, token_timeout(world) * 4, &[COORDINATOR])?;
    let founders: Vec<usize> = (0..NEWCOMER).collect();
    start_hosts(world, &founders);
    wait_together(world, token_timeout(world) * 4, &founders)?;
    world.run_for(Duration::from_secs(5))?;

    admit_without_the_carrier(world)?;
    world.crash(EARLY);
    world.run_for(Duration::from_millis(700))?;
    let both_have_quorum = all_have_quorum(world, &[CARRIER, NEWCOMER]);
    expect(
        world,
        both_have_quorum,
        "the carrier acts in the old view, and the newcomer in the new one",
    )?;

    // All other nodes that know of the newcomer are down now, or crash here. The newcomer is cut
    // off, and they restart and join the carrier.
    world.crash_together(&LATE);
    world.release();
    split(world, &[NEWCOMER]);
    start_hosts(world, &founders);
    wait_together(world, token_timeout(world) * 4, &founders)?;
    heal(world)
}

/// Lets the [`LATE`] members complete the view with the newcomer, while the carrier stays in the
/// old view. The carrier stalls again and again, because a node does not count its own stalls as
/// silence of others. So it keeps waiting for the dead coordinator.
fn admit_without_the_carrier(world: &mut World) -> Check {
    // Lets `ms` milliseconds pass, and then stalls the carrier.
    let stall_after = |world: &mut World, ms| {
        world.run_for(Duration::from_millis(ms))?;
        world.stall(CARRIER, Duration::from_millis(700));
        Ok(())
    };

    // Only `EARLY` gets the plan, and the coordinator crashes at its confirmation.
    lose_frames(world, "RecoveryPlan", Some((COORDINATOR, CARRIER)));
    for &host in LATE.iter().chain(&[NEWCOMER]) {
        hold_frames(world, "RecoveryPlan", host);
    }
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Crash { back_after: None }, 1);
    world.start(NEWCOMER);
    stall_after(world, 1000)?;
    stall_after(world, 1000)?;

    // The plan reaches the late members and the newcomer.
    world.run_for(Duration::from_millis(980))?;
    world.release();
    for host in [EARLY, CARRIER] {
        keep_out_of_ballots(world, host);
    }
    stall_after(world, 100)?;
    world.run_for(Duration::from_millis(2750))
}

/// Drops the frames by which the host would take part in a ballot. Heartbeats still pass, so it
/// keeps its lease.
fn keep_out_of_ballots(world: &mut World, host: usize) {
    let loss = |from, to, kind: &str| Loss { from, to, kind: Some(kind.to_owned()), held: false };
    let losses = &mut world.script.get_or_insert_default().losses;
    for kind in ["Hello", "Probe", "Propose"] {
        losses.extend([loss(Some(host), None, kind), loss(None, Some(host), kind)]);
    }
    losses.extend(["ProbeAck", "ViewSuperseded"].map(|kind| loss(Some(host), None, kind)));
}
