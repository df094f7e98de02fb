//! A unit passes to another service while its holder has not stopped it (LK-15).

use super::{
    PlainPlay, Scenario,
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

const PAUSE: Duration = Duration::from_secs(20);
const HOLDER: usize = 1;
const OLD: &str = "<service name='old' unit='db'/>";

pub(super) fn all() -> Vec<Scenario> {
    let cases: [(_, _, PlainPlay); 3] = [
        ("work-renamed", "LK-15: the holder is cut off, and returns", renamed),
        ("work-redefined", "LK-15: the keeper has not noticed a change yet", redefined),
        ("work-of-removed-service", "LK-15: a member holds what no service has", removed),
    ];
    let scenario = |(name, text, play): (&str, _, PlainPlay)| {
        // A plain cluster has no locks, so an unusable file fails the scenario.
        let cluster = cluster(1, OLD).unwrap_or_else(|| Cluster::plain(3));
        Scenario::new(name, text, cluster, move |world, _| play(world))
    };
    cases.map(scenario).into()
}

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
        "<cluster name='alpha' config_version='{version}' feature_level='2'>\
         <fence_daemon automatic='1'/>\
         <clusternodes>{}</clusternodes><services>{services}</services><fencedevices>\
         <fencedevice name='power' agent='fence_apc'/></fencedevices></cluster>",
        [0, 1, 2].map(node).concat()
    );
    Cluster::of_conf(text).ok()
}

fn request(world: &mut World, host: usize, service: &str) {
    if let Ok(name) = LockName::of_service(service) {
        let terms = LockTerms { kind: LockKind::FencedUnit, ..LockTerms::new(name) };
        world.client_request(host, Session(1), LockRequest::Acquire { id: 1, terms });
    }
}

fn expect_grant(world: &mut World, is_expected: bool) -> Check {
    world.run_for(PAUSE)?;
    let is_granted =
        world.lock_events.drain(..).any(|(.., it)| matches!(it.outcome, LockOutcome::Granted(_)));
    expect(world, is_granted == is_expected, format!("the lock is granted: {is_expected}"))
}

fn hold(world: &mut World, service: &str) -> Check {
    settle(world)?;
    world.configurations_change = true;
    request(world, HOLDER, service);
    expect_grant(world, true)
}

fn release(world: &mut World) -> Check {
    world.client_request(HOLDER, Session(1), LockRequest::Release { id: 1 });
    world.run_for(PAUSE)
}

/// Proposes the next version with these services. Afterwards `in_force` is the version.
fn change(world: &mut World, services: &str, in_force: u64) -> Check {
    let next = version(world, 0).and_then(|version| cluster(version + 1, services));
    let Some(next) = next else { return expect(world, false, "the file is usable") };
    propose(world, 0, &Rc::new(next))?;
    world.run_for(PAUSE)?;
    let what = format!("version {in_force} is in force after the proposal of {services:?}");
    expect(world, version(world, 0) == Some(in_force), what)
}

/// Without fencing the new service would start at once, beside the absent holder.
fn renamed(world: &mut World) -> Check {
    let new = "<service name='new' unit='db' fencing='off'/>";
    hold(world, "old")?;
    split(world, &[HOLDER]);
    world.run_for(PAUSE)?;
    change(world, "", 2)?;
    change(world, new, 2)?;
    world.heal();
    world.run_for(PAUSE)?;
    change(world, new, 2)?;
    release(world)?;
    change(world, new, 3)
}

fn redefined(world: &mut World) -> Check {
    let changed = "<service name='old' unit='other'/>";
    let both = &format!("{changed}<service name='new' unit='db'/>");
    hold(world, "old")?;
    change(world, changed, 2)?;
    change(world, both, 2)?;
    release(world)?;
    change(world, both, 3)
}

fn removed(world: &mut World) -> Check {
    hold(world, "older")?;
    request(world, 0, "old");
    expect_grant(world, false)?;
    release(world)?;
    expect_grant(world, true)
}
