//! Faults just after a switch to other times.

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, few_views, nothing_changed, others, propose, settle, until,
        wait_together,
    },
    missed_switches::version,
};
use crate::{cluster::Cluster, violation::Check, world::World};
use core::time::Duration;
use std::rc::Rc;

const SHORT: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(60);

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
