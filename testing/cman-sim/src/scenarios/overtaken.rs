//! A frame arrives when what it reports is true no longer.

use cman_types::Prng;

use super::{
    Scenario,
    helpers::{
        coordinator, deputy, expect, heal, hold_frames, is_holding, leave, lose_frames, member,
        nothing_changed, others, settle, token, until, wait_together,
    },
    message_helpers::wait_stage,
};
use crate::{cluster::Cluster, host::ProposalStage, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    let mut heavy_last = Cluster::plain(3);
    heavy_last.votes[2].1 = 3;
    vec![
        //
        Scenario::new(
            "overtaken-hello",
            "a relay delivers a hello of the coordinator's former incarnation: the view stays",
            heavy_last,
            |world: &mut World, _: &mut Prng| hello_of_former_incarnation(world),
        ),
        //
        Scenario::plain((
            "overtaken-install",
            "a member gives up its lease, and then learns of an earlier view: it gets none there",
            7,
            install_after_stopped,
        )),
    ]
}

fn hello_of_former_incarnation(world: &mut World) -> Check {
    let (light, heavy) = ([0, 1], 2);
    let span = token(world) * 6;
    light.iter().for_each(|&host| world.start(host));
    wait_together(world, span, &light)?;
    let first = coordinator(world);
    // It does not receive the coordinator, so the other member forwards its hellos (R-64r).
    lose_frames(world, "Hello", Some((first, heavy)));
    lose_frames(world, "Probe", Some((first, heavy)));
    hold_frames(world, "Relay", first);
    world.start(heavy);
    until(world, span, "a forwarded hello is on its way", is_holding)?;
    world.script.get_or_insert_default().losses.clear();
    world.crash(heavy);

    let paths = world.paths_of(heavy, true, true);
    world.cut(&paths);
    world.start(heavy);
    wait_together(world, span, &[heavy])?;
    world.mend(&paths);
    wait_together(world, span, &[0, 1, heavy])?;
    let has_roles = (coordinator(world), deputy(world)) == (heavy, first);
    expect(world, has_roles, "the restarted node coordinates, and the first one is its deputy")?;

    world.run_for(token(world))?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.release();
    world.run_for(token(world))?;
    nothing_changed(world)
}

fn install_after_stopped(world: &mut World) -> Check {
    settle(world)?;
    let (first, second, behind) = (coordinator(world), deputy(world), member(world));
    let rest = others(world, &[first, second, behind]);
    let (leaving, staying) = (rest[0], &rest[1..]);
    let lose_all_but_install = |world: &mut World| {
        world.script = None;
        lose_frames(world, "Relay", None);
        lose_frames(world, "Heartbeat", Some((first, second)));
        lose_frames(world, "ActingHeartbeat", Some((second, behind)));
    };
    let silence_coordinator = |world: &mut World| {
        staying.iter().for_each(|&host| lose_frames(world, "Heartbeat", Some((first, host))));
        lose_frames(world, "ViewSuperseded", Some((second, first)));
    };

    // One member misses the install of the next view, and the deputy loses the coordinator in it.
    lose_all_but_install(world);
    lose_frames(world, "Install", Some((first, behind)));
    lose_frames(world, "Heartbeat", Some((first, behind)));
    leave(world, leaving)?;
    wait_stage(world, token(world), &[first], ProposalStage::Install)?;
    // The stall makes the coordinator suspect later than the deputy.
    world.stall(first, token(world) / 4);
    world.run_for(token(world) * 6 / 10)?;
    silence_coordinator(world);
    wait_stage(world, token(world), &[second], ProposalStage::Flush)?;
    world.run_for(token(world) / 100)?;

    // That member has given up its lease by now. The coordinator does so last.
    lose_all_but_install(world);
    silence_coordinator(world);
    world.run_for(token(world) / 10)?;
    lose_all_but_install(world);
    world.run_for(token(world))?;
    world.script = None;
    heal(world)
}
