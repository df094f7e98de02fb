//! A node that cannot write its state directory gives way, but only if that helps (FR-20).

use cman_config::combinations::{Arbiter, FenceKind};
use cman_node::Session;
use cman_replicated::{LockRequest, locks::MoveTarget};
use cman_types::{
    FeatureLevel, Prng,
    lock::{LockKind, LockName},
};
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{expect, kept_quorum, settle},
};
use crate::{
    cluster::{Cluster, address},
    deployment::layout::Layout,
    disk::{DiskMode, USUAL_LATENCY},
    locks::{Keepers, system::UNITS},
    violation::{Check, Violation},
    witness,
    world::World,
};

/// Enough for a node to leave or to join.
const VIEW_CHANGE: Duration = Duration::from_secs(20);
/// Enough for a blockade, and for two slow stops in a row.
const LONG: Duration = Duration::from_secs(120);
const SESSION: Session = Session(2_000_000);

pub(super) fn all() -> Vec<Scenario> {
    let witness = cluster(2, Arbiter::Witness, "");
    let pinned = cluster(2, Arbiter::Witness, &format!(r#"nodes="{}""#, address(0).ip()));
    let two_node = cluster(2, Arbiter::TwoNode, "");
    let three = cluster(3, Arbiter::Majority, "");
    let cases: [(&str, &str, &Option<Cluster>, PlainPlay); 9] = [
        ("holder", "FR-20: the holder leaves, and returns after the repair", &witness, holder),
        ("standby", "FR-20: a standby whose disk hangs leaves", &witness, standby),
        ("two-node", "FR-20: one of a pair without a witness is fenced", &two_node, two_node_pair),
        ("full", "FR-18: a full disk blocks nobody", &witness, full),
        ("all", "FR-20: nobody leaves if all have the fault", &witness, all_broken),
        ("no-witness", "FR-20: it stays if the other has lost the witness", &witness, no_witness),
        ("only-server", "FR-20: it stays if only it can run a service", &pinned, only_server),
        ("majority", "FR-20: it stays if a majority can write", &three, majority),
        ("needed-vote", "FR-20: it stays if the others need its vote", &three, needed_vote),
    ];
    let scenario = |(name, text, cluster, play): (&str, _, &Option<Cluster>, PlainPlay)| {
        let play = move |world: &mut World, _: &mut Prng| play(world);
        Some(Scenario::new(format!("blockade-{name}"), text, cluster.clone()?, play))
    };
    cases.into_iter().filter_map(scenario).collect()
}

/// The lowest level at which the members store anything, with two fenced services. The second one
/// has these further attributes.
fn cluster(nodes: usize, arbiter: Arbiter, attributes: &str) -> Option<Cluster> {
    let layout = Layout {
        level: FeatureLevel::STORED_FENCING,
        ..Layout::new(nodes, arbiter, FenceKind::Power)
    };
    let drawn = layout.cluster(&mut Prng::new(1)).ok()?;
    let [first, second, ..] = UNITS;
    let services = format!(
        r#"<services><service name="a" unit="{first}"/>
<service name="b" unit="{second}" {attributes}/></services></cluster>"#
    );
    Cluster::of_conf(drawn.conf?.text.replace("</cluster>", &services)).ok()
}

/// Starts the cluster with both services on host 0.
fn begin(world: &mut World) -> Result<Keepers, Violation> {
    if world.cluster().device_votes > 0 {
        witness::add(world);
    }
    world.rules_vary = true;
    settle(world)?;
    let mut keepers = Keepers::new(world, &[LockKind::FencedUnit; 2], 1);
    for host in 1..world.hosts.len() {
        keepers.kill(world, host, 0, LONG / 4);
    }
    keepers.run(world, LONG / 2)?;
    let is_placed = keepers.holder(0) == Some(0) && keepers.holder(1) == Some(0);
    expect(world, is_placed, "the services run on the first host")?;
    world.lost_quorum.clear();
    Ok(keepers)
}

/// The first service gives its lock up, so that another node needs a grant.
fn move_service(world: &mut World) {
    if let Ok(name) = LockName::of_service("a") {
        world.client_request(0, SESSION, LockRequest::Move { name, target: MoveTarget::Elsewhere });
    }
}

fn moves_to(keepers: &mut Keepers, world: &mut World, host: usize) -> Check {
    keepers.until(world, LONG, "the services run on the healthy node", |keepers| {
        keepers.holder(0) == Some(host) && keepers.holder(1) == Some(host)
    })
}

fn all_stay(keepers: &mut Keepers, world: &mut World) -> Check {
    let living = world.living();
    keepers.run(world, LONG)?;
    expect(world, world.living() == living && keepers.machines.fenced.is_empty(), "all stay")?;
    kept_quorum(world, &living)
}

fn holder(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_state_unwritable(0, true);
    all_stay(&mut keepers, world)?;
    move_service(world);
    moves_to(&mut keepers, world, 1)?;
    all_stay(&mut keepers, world)?;
    expect(world, world.living() == [1], "the broken node stays out")?;
    world.set_state_unwritable(0, false);
    keepers.run(world, VIEW_CHANGE)?;
    expect(world, crate::random_run::is_whole(world) && world.living() == [0, 1], "it returns")
}

fn standby(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_disk_mode(1, DiskMode::Hangs);
    all_stay(&mut keepers, world)?;
    // The holder needs new grants after a restart of its keeper.
    keepers.kill(world, 1, 0, LONG * 10);
    keepers.kill(world, 0, 0, Duration::from_secs(1));
    let starts = keepers.starts[0];
    keepers.until(world, LONG, "it starts again", |keepers| keepers.starts[0] > starts)?;
    expect(world, world.living() == [0] && keepers.machines.fenced.is_empty(), "the standby left")?;
    kept_quorum(world, &[0])
}

fn two_node_pair(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    moves_to(&mut keepers, world, 1)
}

fn full(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_disk_mode(0, DiskMode::Fails);
    move_service(world);
    all_stay(&mut keepers, world)?;
    expect(world, keepers.holder(0) == Some(1), "the service has moved")
}

fn all_broken(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    (0..2).for_each(|host| world.set_state_unwritable(host, true));
    move_service(world);
    all_stay(&mut keepers, world)?;
    (0..2).for_each(|host| world.set_disk_mode(host, DiskMode::Works(USUAL_LATENCY)));
    all_stay(&mut keepers, world)?;
    expect(world, keepers.holder(0) == Some(1), "the service returns by itself")
}

fn no_witness(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_store_hanging(1, true);
    world.set_state_unwritable(0, true);
    move_service(world);
    all_stay(&mut keepers, world)?;
    world.set_store_hanging(1, false);
    moves_to(&mut keepers, world, 1)?;
    kept_quorum(world, &[1])
}

fn only_server(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    all_stay(&mut keepers, world)?;
    expect(world, keepers.holder(1) == Some(0), "the other service still runs")
}

fn majority(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    all_stay(&mut keepers, world)?;
    expect(world, keepers.holder(0).is_some_and(|host| host != 0), "the service has moved")
}

fn needed_vote(world: &mut World) -> Check {
    let mut keepers = begin(world)?;
    crate::locks::leave(world, 2);
    keepers.run(world, VIEW_CHANGE)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    all_stay(&mut keepers, world)
}
