//! Faults just after a switch to other times.

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, few_views, nothing_changed, others, propose, settle, split,
        until, wait_together,
    },
    missed_switches::version,
    quorum_device::lose_server,
};
use crate::{
    clock::nanos, cluster::Cluster, quorum_device::PERIOD, violation::Check,
    witness::withhold_installs, world::World,
};
use core::time::Duration;
use std::rc::Rc;

const SHORT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(60);
const LONG_POLL: Duration = Duration::from_secs(10);

pub(super) fn all() -> Vec<Scenario> {
    let slow = || Cluster { token: LONG, ..Cluster::plain(3) };
    vec![
        Scenario::new(
            "lower-token-outage",
            "R-245: the network is away for two new tokens, and only delays messages",
            slow(),
            |world, _| outage(world),
        ),
        Scenario::new(
            "lower-token-death",
            "R-245: a dead coordinator goes when its long lease has ended",
            slow(),
            |world, _| death(world),
        ),
        Scenario::new(
            "device-missed-shorter-poll",
            "R-246: the node with the earlier, longer period loses the server",
            with_device(LONG_POLL),
            |world, _| missed_poll(world, PERIOD),
        ),
        Scenario::new(
            "device-missed-longer-poll",
            "R-246: the node with the new, longer period loses the server",
            with_device(PERIOD),
            |world, _| missed_poll(world, LONG_POLL),
        ),
    ]
}

fn lower_token(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;
    let next = Cluster { config_version: 2, token: SHORT, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, LONG, "all switch", |world| (0..3).all(|host| version(world, host) == Some(2)))?;
    world.run_for(SHORT)?;
    few_views(world, 1)
}

fn outage(world: &mut World) -> Check {
    lower_token(world)?;
    world.start_delivery_log();
    world.cut_for(SHORT * 2, world.paths_between(&[0, 1, 2]));
    let are_sent = (0..3).all(|host| world.send_message(host, 100, true).is_some());
    expect(world, are_sent, "each node accepts a message")?;
    until(world, SHORT * 5 / 2, "all deliver all", |world| world.logged_deliveries().len() >= 9)?;
    world.run_for(LONG * 2)?;
    nothing_changed(world)
}

fn death(world: &mut World) -> Check {
    lower_token(world)?;
    let dead = coordinator(world);
    let rest = others(world, &[dead]);
    world.crash(dead);
    wait_together(world, LONG, &rest)?;
    expect(world, all_claim(world, &rest), "the others have quorum")
}

fn with_device(device_poll: Duration) -> Cluster {
    Cluster { device_votes: 1, device_poll, ..Cluster::plain(2) }
}

/// The coordinator switches, and is cut off before the other node does.
fn missed_poll(world: &mut World, device_poll: Duration) -> Check {
    settle(world)?;
    world.run_for(LONG)?;
    world.configurations_change = true;
    world.hosts.iter_mut().for_each(|host| host.observed = false);
    let new = coordinator(world);
    let next = Cluster { config_version: 2, device_poll, ..(*world.cluster()).clone() };
    withhold_installs(world);
    propose(world, new, &Rc::new(next))?;
    world.run_while(world.now + nanos(LONG), |world| version(world, new) == Some(1))?;
    split(world, &[new]);
    lose_server(world, if device_poll == LONG_POLL { new } else { 1 - new }, LONG_POLL);
    // The checkers notice if both act.
    world.run_for(LONG)?;
    expect(world, version(world, 1 - new) == Some(1), "one has missed the switch")?;
    world.release();
    world.heal();
    wait_together(world, LONG, &[0, 1])?;
    world.run_for(LONG)?;
    world.crash(1);
    world.run_for(LONG)?;
    expect(world, all_claim(world, &[0]), "the device counts again")
}
