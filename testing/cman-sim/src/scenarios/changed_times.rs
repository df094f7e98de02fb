//! Scenarios with a fault just after the cluster has switched to other timeouts.
//!
//! Two settings change. The "token" is the token timeout, after which a silent member counts as
//! dead. After it was lowered, leases of the old length may still be running, so the nodes wait for
//! that long before they declare a member dead. The poll period is that of a quorum device,
//! an external server with a vote. While the nodes may disagree on that period, the vote must not
//! decide anything.

use super::{
    Scenario,
    helpers::{
        SAFE, all_have_quorum, allow_different_configurations, coordinator, expect, few_views,
        nothing_changed, others, propose, settle, split, until, wait_together,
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

const SHORT_TOKEN: Duration = Duration::from_secs(2);
/// The token before it is lowered. It also serves as a generous limit for all waits.
const LONG: Duration = Duration::from_secs(60);
/// A poll period that is longer than the usual [`PERIOD`].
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

/// Forms the cluster, and lowers its token from [`LONG`] to [`SHORT_TOKEN`].
fn lower_token(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;

    let next = Cluster { config_version: 2, token: SHORT_TOKEN, ..(*world.cluster()).clone() };
    propose(world, 0, &Rc::new(next))?;
    until(world, LONG, "all switch", |world| (0..3).all(|host| version(world, host) == Some(2)))?;

    world.run_for(SHORT_TOKEN)?;
    // The switch itself takes one new view.
    few_views(world, 1)
}

fn outage(world: &mut World) -> Check {
    lower_token(world)?;

    // Each node is cut off from both others, and sends one message. A safe message is delivered
    // only when all members have it.
    world.start_delivery_log();
    world.cut_for(SHORT_TOKEN * 2, world.paths_between(&[0, 1, 2]));
    let bytes = 100;
    let are_sent = (0..3).all(|host| world.send_message(host, bytes, SAFE).is_some());
    expect(world, are_sent, "each node accepts a message")?;

    // Each of the three nodes delivers three messages.
    until(world, SHORT_TOKEN * 5 / 2, "all deliver all", |world| {
        world.logged_deliveries().len() >= 3 * 3
    })?;
    world.run_for(LONG * 2)?;
    nothing_changed(world)
}

fn death(world: &mut World) -> Check {
    lower_token(world)?;
    let dead = coordinator(world);
    let rest = others(world, &[dead]);

    world.crash(dead);
    wait_together(world, LONG, &rest)?;
    expect(world, all_have_quorum(world, &rest), "the others have quorum")
}

fn with_device(device_poll: Duration) -> Cluster {
    Cluster { device_votes: 1, device_poll, ..Cluster::plain(2) }
}

/// Changes the poll period of a pair to `device_poll`. The coordinator switches, and is cut off
/// before the other node does.
fn missed_poll(world: &mut World, device_poll: Duration) -> Check {
    settle(world)?;
    world.run_for(LONG)?;
    allow_different_configurations(world);

    let switched = coordinator(world);
    let behind = 1 - switched;
    let next = Cluster { config_version: 2, device_poll, ..(*world.cluster()).clone() };
    // Only the coordinator installs the view that brings the new configuration.
    withhold_installs(world);
    propose(world, switched, &Rc::new(next))?;
    world.run_while(world.now + nanos(LONG), |world| version(world, switched) == Some(1))?;
    split(world, &[switched]);

    // The node with the longer period notices late that it has lost the server. The checkers of the
    // simulator fail the run if both nodes have quorum meanwhile.
    let with_long_poll = if device_poll == LONG_POLL { switched } else { behind };
    lose_server(world, with_long_poll, LONG_POLL);
    world.run_for(LONG)?;
    expect(world, version(world, behind) == Some(1), "one has missed the switch")?;

    // The other node catches up. When the switch is complete, the vote of the device lets one node
    // survive the other.
    world.release();
    world.heal();
    wait_together(world, LONG, &[0, 1])?;
    world.run_for(LONG)?;
    world.crash(1);
    world.run_for(LONG)?;
    expect(world, all_have_quorum(world, &[0]), "the device counts again")
}
