//! Scenarios in which a new configuration moves a systemd unit from one service to another.
//!
//! Each service has a lock of its own, and runs on the node that holds it. If the unit still ran
//! under the old service's lock, it could start a second time under the new one. So the members
//! must refuse such a configuration, or withhold the lock, until the holder has stopped the unit
//! (LK-15). The scenarios request and release the locks themselves, in place of the *keeper*, the
//! program that runs services.

use super::{
    PlainSteps, Scenario,
    helpers::{expect, propose, settle, split},
    missed_switches::version,
};
use crate::{
    cluster::{Cluster, address},
    violation::Check,
    world::World,
};
use cman_node::Session;
use cman_replicated::{LockOutcome, LockRequest};
use cman_types::lock::{LockKind, LockName, LockTerms};
use core::time::Duration;
use std::rc::Rc;

/// Long enough for a view change, a grant or a switch of the configuration.
const SETTLE_TIME: Duration = Duration::from_secs(20);
/// The host that holds the lock.
const HOLDER: usize = 1;
/// The host that proposes configurations, and competes for locks.
const OTHER: usize = 0;
/// The client that makes the requests on each host, and the id of its only request.
const SESSION: Session = Session(1);
const REQUEST_ID: u64 = 1;
/// The `<services>` of the first configuration, which is version 1.
const INITIAL_SERVICES: &str = "<service name='old' unit='db'/>";

pub(super) fn all() -> Vec<Scenario> {
    let cases: [(_, _, PlainSteps); 3] = [
        ("work-renamed", "LK-15: the holder is cut off, and returns", renamed),
        ("work-redefined", "LK-15: the keeper has not noticed a change yet", redefined),
        (
            "work-of-removed-service",
            "LK-15: a member holds what no service has",
            lock_of_unknown_service,
        ),
    ];
    let scenario = |(name, text, steps): (&str, _, PlainSteps)| {
        // If the configuration is invalid, the scenario fails, because a plain cluster grants no
        // locks.
        let cluster = cluster(1, INITIAL_SERVICES).unwrap_or_else(|| Cluster::plain(3));
        Scenario::new(name, text, cluster, move |world, _| steps(world))
    };
    cases.map(scenario).into()
}

/// Three nodes with fence devices, and with `services` as the content of `<services>`. Returns
/// `None` if that configuration is invalid.
fn cluster(version: u64, services: &str) -> Option<Cluster> {
    let node = |host: usize| {
        format!(
            "<clusternode name='{}' nodeid='{}'><fence><method name='1'>\
             <device name='power' port='{host}'/></method></fence></clusternode>",
            address(host).ip(),
            host + 1
        )
    };
    let text = format!(
        "<cluster name='alpha' config_version='{version}'>\
         <fence_daemon automatic='1'/>\
         <clusternodes>{}</clusternodes><services>{services}</services><fencedevices>\
         <fencedevice name='power' agent='fence_apc'/></fencedevices></cluster>",
        [0, 1, 2].map(node).concat()
    );
    Cluster::of_conf(text).ok()
}

fn request_lock(world: &mut World, host: usize, service: &str) {
    if let Ok(name) = LockName::of_service(service) {
        let terms = LockTerms { kind: LockKind::FencedUnit, ..LockTerms::new(name) };
        world.client_request(host, SESSION, LockRequest::Acquire { id: REQUEST_ID, terms });
    }
}

/// What a scenario expects of a request for a lock.
#[derive(PartialEq)]
enum Grant {
    Given,
    Withheld,
}

/// Waits, and checks whether a lock has been granted since the previous call.
fn expect_grant_to_be(world: &mut World, expected: Grant) -> Check {
    let is_expected = expected == Grant::Given;
    world.run_for(SETTLE_TIME)?;
    let is_granted = world
        .lock_events
        .drain(..)
        .any(|(.., event)| matches!(event.outcome, LockOutcome::Granted(_)));
    expect(world, is_granted == is_expected, format!("the lock is granted: {is_expected}"))
}

/// Forms the cluster, and lets `HOLDER` take the lock of `service`.
fn start_with_lock_of(world: &mut World, service: &str) -> Check {
    settle(world)?;
    world.configurations_change = true;
    request_lock(world, HOLDER, service);
    expect_grant_to_be(world, Grant::Given)
}

fn release_lock(world: &mut World) -> Check {
    world.client_request(HOLDER, SESSION, LockRequest::Release { id: REQUEST_ID });
    world.run_for(SETTLE_TIME)
}

/// Proposes `services`, and checks that the cluster switches to them as `new_version`.
fn expect_accepted(world: &mut World, services: &str, new_version: u64) -> Check {
    propose_services(world, services, new_version)
}

/// Proposes `services`, and checks that the cluster stays on `old_version`.
fn expect_refused(world: &mut World, services: &str, old_version: u64) -> Check {
    propose_services(world, services, old_version)
}

/// Proposes the next version of the configuration with these services, and expects the version
/// `in_force` afterwards.
fn propose_services(world: &mut World, services: &str, in_force: u64) -> Check {
    let next = version(world, OTHER).and_then(|version| cluster(version + 1, services));
    let Some(next) = next else { return expect(world, false, "the file is usable") };
    propose(world, OTHER, &Rc::new(next))?;
    world.run_for(SETTLE_TIME)?;
    let what = format!("version {in_force} is in force after the proposal of {services:?}");
    expect(world, version(world, OTHER) == Some(in_force), what)
}

/// The holder is cut off, and its service is removed. A new service with the same unit and without
/// fencing would start at once, beside the absent holder. So it is refused until the holder has
/// returned and released the lock.
fn renamed(world: &mut World) -> Check {
    let new = "<service name='new' unit='db' fencing='off'/>";
    start_with_lock_of(world, "old")?;

    split(world, &[HOLDER]);
    world.run_for(SETTLE_TIME)?;
    let no_services = "";
    expect_accepted(world, no_services, 2)?;
    expect_refused(world, new, 2)?;

    world.heal();
    world.run_for(SETTLE_TIME)?;
    expect_refused(world, new, 2)?;

    release_lock(world)?;
    expect_accepted(world, new, 3)
}

/// The old service gets another unit, but its holder has not reacted, and still runs the previous
/// one. That unit cannot go to a new service until the lock is released.
fn redefined(world: &mut World) -> Check {
    let changed = "<service name='old' unit='other'/>";
    let both = &format!("{changed}<service name='new' unit='db'/>");
    start_with_lock_of(world, "old")?;

    expect_accepted(world, changed, 2)?;
    expect_refused(world, both, 2)?;

    release_lock(world)?;
    expect_accepted(world, both, 3)
}

/// A member holds the lock of the service "older", which is not configured, as if it had been
/// removed. Nobody knows which unit runs under that lock. So the lock of the configured service
/// "old" is withheld until the holder releases "older".
fn lock_of_unknown_service(world: &mut World) -> Check {
    start_with_lock_of(world, "older")?;
    request_lock(world, OTHER, "old");
    expect_grant_to_be(world, Grant::Withheld)?;
    release_lock(world)?;
    expect_grant_to_be(world, Grant::Given)
}
