//! Scenarios in which a delayed frame arrives when what it reports is no longer true.
//!
//! The *deputy* is the member that is first in line to replace the coordinator. A *relay* forwards
//! frames between two nodes that have no direct path. A node has quorum while it has a *lease*, and
//! a node without a view looks for one by sending *hellos*. The token timeout is the time after
//! which a silent member counts as dead. Throughout each run, the simulator's checkers verify that
//! no two partitions have quorum at the same time.

use cman_types::Prng;

use super::{
    Scenario,
    helpers::{
        coordinator, deputy, expect, heal, hold_frames, is_holding, leave, lose_frames, member,
        nothing_changed, others, paths_to_and_from, settle, stop_losing_frames, token_timeout,
        until, wait_together,
    },
    message_helpers::wait_stage,
};
use crate::{cluster::Cluster, host::ProposalStage, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    // The last of three nodes has more votes than the other two together.
    let mut heavy_last = Cluster::plain(3);
    let (_, heavy_votes) = &mut heavy_last.votes[2];
    *heavy_votes = 3;

    // The size of the cluster in the second scenario.
    let nodes = 7;

    vec![
        Scenario::new(
            "overtaken-hello",
            "a relay delivers a hello of the coordinator's former incarnation: the view stays",
            heavy_last,
            |world: &mut World, _: &mut Prng| hello_of_former_incarnation(world),
        ),
        Scenario::plain((
            "overtaken-install",
            "a member gives up its lease, and then learns of an earlier view: it gets none there",
            nodes,
            install_after_lease_was_given_up,
        )),
    ]
}

/// Members give their coordinator up when they get a hello from another *incarnation* of it, that
/// is, another run of its daemon. Here a relayed hello of an earlier incarnation arrives
/// when the node has restarted and become the coordinator. That hello must change nothing.
fn hello_of_former_incarnation(world: &mut World) -> Check {
    // The light nodes have one vote each, and the heavy node has three.
    let light = [0, 1];
    let heavy = 2;
    let within = token_timeout(world) * 6;

    for &host in &light {
        world.start(host);
    }

    wait_together(world, within, &light)?;
    let old_coordinator = coordinator(world);

    // The heavy node cannot hear the coordinator, so the other member relays its hellos (R-64r).
    // The network holds a relayed hello back, and the heavy node crashes.
    lose_frames(world, "Hello", Some((old_coordinator, heavy)));
    lose_frames(world, "Probe", Some((old_coordinator, heavy)));
    hold_frames(world, "Relay", old_coordinator);
    world.start(heavy);
    until(world, within, "a forwarded hello is on its way", is_holding)?;
    // That hello stays held back until `release` below. All later frames pass.
    world.script.get_or_insert_default().losses.clear();
    world.crash(heavy);

    // The heavy node restarts in a view of its own. It has a majority of the votes, so it becomes
    // the coordinator when the views merge.
    let paths = paths_to_and_from(world, heavy);
    world.cut(&paths);
    world.start(heavy);
    wait_together(world, within, &[heavy])?;
    world.repair(&paths);
    wait_together(world, within, &[light[0], light[1], heavy])?;
    let has_roles = (coordinator(world), deputy(world)) == (heavy, old_coordinator);
    expect(world, has_roles, "the restarted node coordinates, and the first one is its deputy")?;

    // Now the old hello arrives.
    world.run_for(token_timeout(world))?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.release();
    world.run_for(token_timeout(world))?;
    nothing_changed(world)
}

/// A member misses the install of a view. The deputy then proposes the next view, for which that
/// member gives up its lease. When the member finally learns of the missed view, it must not get a
/// new lease there. The scenario has no assertion for that: such a lease would overlap with
/// the quorum of the deputy's view, and the checkers would fail the run.
fn install_after_lease_was_given_up(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let deputy = deputy(world);
    let behind = member(world);
    let rest = others(world, &[coordinator, deputy, behind]);
    let leaving = rest[0];
    let staying = &rest[1..];

    // Replaces all losses of frames by these: the deputy does not hear the coordinator, the member
    // `behind` does not hear the heartbeats that the deputy sends in its place, and no relay helps.
    let set_base_losses = |world: &mut World| {
        stop_losing_frames(world);
        lose_frames(world, "Relay", None);
        lose_frames(world, "Heartbeat", Some((coordinator, deputy)));
        lose_frames(world, "ActingHeartbeat", Some((deputy, behind)));
    };

    // Keeps the coordinator's heartbeats from the remaining members, and keeps the coordinator from
    // learning of the deputy's proposal.
    let silence_coordinator = |world: &mut World| {
        for &host in staying {
            lose_frames(world, "Heartbeat", Some((coordinator, host)));
        }
        lose_frames(world, "ViewSuperseded", Some((deputy, coordinator)));
    };

    // One member misses the install of the view after a departure. In that view the deputy does not
    // hear the coordinator.
    set_base_losses(world);
    lose_frames(world, "Install", Some((coordinator, behind)));
    lose_frames(world, "Heartbeat", Some((coordinator, behind)));
    leave(world, leaving)?;
    wait_stage(world, token_timeout(world), &[coordinator], ProposalStage::Install)?;

    // Because of a stall, the coordinator suspects the deputy later than the deputy suspects it
    // . So the deputy proposes. The stall is too short for other members to suspect the
    // coordinator.
    world.stall(coordinator, token_timeout(world) / 4);

    // The deputy proposes about one timeout after it last heard the coordinator. From some time
    // before that, the other members do not hear the coordinator either.
    world.run_for(token_timeout(world) * 6 / 10)?;
    silence_coordinator(world);
    wait_stage(world, token_timeout(world), &[deputy], ProposalStage::Flush)?;
    // A moment later, the proposal has reached the members.
    world.run_for(token_timeout(world) / 100)?;

    // The member that is behind has given up its lease by now, and the coordinator's frames reach
    // it again, so it learns of the missed view.
    set_base_losses(world);
    silence_coordinator(world);
    world.run_for(token_timeout(world) / 10)?;

    // The coordinator learns of the proposal, and is the last to give up its lease.
    set_base_losses(world);
    world.run_for(token_timeout(world))?;
    stop_losing_frames(world);
    heal(world)
}
