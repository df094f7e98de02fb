//! Scenarios in which a node cannot write to its state directory (FR-20).
//!
//! A service with fencing starts only when enough members have stored the grant of its lock on
//! disk. In a pair, one node with a broken disk would therefore block every start on its healthy
//! partner. So the broken node leaves the cluster, but only if the others can go on without it.
//!
//! In each scenario, two services begin on host 0. A keeper is the program on each node that
//! requests their locks and runs them. Most pairs have a witness, a tie-breaker that keeps a log on
//! shared storage, its *store*.

use cman_config::combinations::{Arbiter, FenceKind};
use cman_node::Session;
use cman_replicated::{LockRequest, locks::MoveTarget};
use cman_types::{
    Prng,
    lock::{LockKind, LockName},
};
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{expect, kept_quorum, settle},
};
use crate::{
    cluster::{Cluster, address},
    deployment::layout::Layout,
    disk::{DiskMode, USUAL_LATENCY},
    locks::{Keepers, system::UNITS},
    random_run::is_fully_formed,
    violation::{Check, Violation},
    witness,
    world::World,
};

/// The indices of the locks of the two services.
const SERVICE_A: usize = 0;
const SERVICE_B: usize = 1;

/// Enough for a node to leave or to join.
const VIEW_CHANGE: Duration = Duration::from_secs(20);
/// Enough for a node to notice that it blocks the others, and for two slow stops in a row.
const LONG: Duration = Duration::from_secs(120);
/// The client that asks for a move.
const SESSION: Session = Session(2_000_000);

pub(super) fn all() -> Vec<Scenario> {
    let witness = cluster(2, Arbiter::Witness, "");
    let pinned = cluster(2, Arbiter::Witness, &format!(r#"nodes="{}""#, address(0).ip()));
    let two_node = cluster(2, Arbiter::TwoNode, "");
    let three = cluster(3, Arbiter::Majority, "");

    let cases: [(&str, &str, &Option<Cluster>, PlainSteps); 9] = [
        (
            "holder",
            "FR-20: the holder leaves, and returns after the repair",
            &witness,
            broken_holder,
        ),
        ("standby", "FR-20: a standby whose disk hangs leaves", &witness, hanging_standby),
        ("two-node", "FR-20: one of a pair without a witness is fenced", &two_node, two_node_pair),
        ("full", "FR-18: a full disk blocks nobody", &witness, full_disk),
        ("all", "FR-20: nobody leaves if all have the fault", &witness, all_broken),
        ("no-witness", "FR-20: it stays if the other has lost the witness", &witness, no_witness),
        ("only-server", "FR-20: it stays if only it can run a service", &pinned, only_server),
        ("majority", "FR-20: it stays if a majority can write", &three, majority),
        ("needed-vote", "FR-20: it stays if the others need its vote", &three, needed_vote),
    ];

    let scenario = |(name, text, cluster, steps): (&str, _, &Option<Cluster>, PlainSteps)| {
        let steps = move |world: &mut World, _: &mut Prng| steps(world);
        Some(Scenario::new(format!("blockade-{name}"), text, cluster.clone()?, steps))
    };
    cases.into_iter().filter_map(scenario).collect()
}

/// A cluster with the two fenced services. `arbiter` decides who wins a split, and `attributes`
/// are added to service b.
fn cluster(nodes: usize, arbiter: Arbiter, attributes: &str) -> Option<Cluster> {
    let layout = Layout::new(nodes, arbiter, FenceKind::Power);
    let drawn = layout.cluster(&mut Prng::new(1)).ok()?;

    let [first, second, ..] = UNITS;
    let services = format!(
        r#"<services><service name="a" unit="{first}"/>
<service name="b" unit="{second}" {attributes}/></services></cluster>"#
    );
    Cluster::of_conf(drawn.conf?.text.replace("</cluster>", &services)).ok()
}

/// Starts the cluster with both services on host 0.
fn start_services(world: &mut World) -> Result<Keepers, Violation> {
    if world.cluster().device_votes > 0 {
        witness::add(world);
    }
    world.rules_vary = true;
    settle(world)?;

    // The keepers of the other hosts are down at first, so host 0 gets both locks.
    let mut keepers = Keepers::new(world, &[LockKind::FencedUnit; 2], 1);
    for host in 1..world.hosts.len() {
        // One keeper runs both services, so naming either lock kills it.
        keepers.kill(world, host, SERVICE_A, LONG / 4);
    }
    keepers.run(world, LONG / 2)?;

    let is_placed = keepers.holder(SERVICE_A) == Some(0) && keepers.holder(SERVICE_B) == Some(0);
    expect(world, is_placed, "the services run on the first host")?;
    world.lost_quorum.clear();
    Ok(keepers)
}

/// Asks for a move of service a, so that another node needs a new grant of its lock.
fn move_service(world: &mut World) {
    if let Ok(name) = LockName::of_service("a") {
        world.client_request(0, SESSION, LockRequest::Move { name, target: MoveTarget::Elsewhere });
    }
}

fn expect_services_on(keepers: &mut Keepers, world: &mut World, host: usize) -> Check {
    keepers.until(world, LONG, "the services run on the healthy node", |keepers| {
        keepers.holder(SERVICE_A) == Some(host) && keepers.holder(SERVICE_B) == Some(host)
    })
}

/// Runs for a long time. No node may stop, be fenced, or lose quorum.
fn expect_no_departure(keepers: &mut Keepers, world: &mut World) -> Check {
    let living = world.running_hosts();
    keepers.run(world, LONG)?;
    expect(
        world,
        world.running_hosts() == living && keepers.machines.fenced.is_empty(),
        "all stay",
    )?;
    kept_quorum(world, &living)
}

fn broken_holder(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;

    // The fault has no effect as long as no grant has to be stored.
    world.set_state_unwritable(0, true);
    expect_no_departure(&mut keepers, world)?;

    move_service(world);
    expect_services_on(&mut keepers, world, 1)?;
    expect_no_departure(&mut keepers, world)?;
    expect(world, world.running_hosts() == [1], "the broken node stays out")?;

    world.set_state_unwritable(0, false);
    keepers.run(world, VIEW_CHANGE)?;
    expect(world, is_fully_formed(world) && world.running_hosts() == [0, 1], "it returns")
}

fn hanging_standby(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    world.set_disk_mode(1, DiskMode::Hangs);
    expect_no_departure(&mut keepers, world)?;

    // The keeper of the standby stays down, and that of the holder restarts and needs new grants.
    keepers.kill(world, 1, SERVICE_A, LONG * 10);
    keepers.kill(world, 0, SERVICE_A, Duration::from_secs(1));

    let starts = keepers.starts[SERVICE_A];
    keepers.until(world, LONG, "it starts again", |keepers| keepers.starts[SERVICE_A] > starts)?;
    expect(
        world,
        world.running_hosts() == [0] && keepers.machines.fenced.is_empty(),
        "the standby left",
    )?;
    kept_quorum(world, &[0])
}

/// Without a witness, the healthy node gets the services by fencing the broken one.
fn two_node_pair(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    expect_services_on(&mut keepers, world, 1)
}

/// A full disk fails each write, but the node can still delete files. That is enough not to block
/// the start (FR-18).
fn full_disk(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    world.set_disk_mode(0, DiskMode::Fails);
    move_service(world);
    expect_no_departure(&mut keepers, world)?;
    expect(world, keepers.holder(SERVICE_A) == Some(1), "the service has moved")
}

/// Leaving would help nobody, so the service stays down until the disks are repaired.
fn all_broken(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;

    for host in 0..2 {
        world.set_state_unwritable(host, true);
    }
    move_service(world);
    expect_no_departure(&mut keepers, world)?;

    for host in 0..2 {
        world.set_disk_mode(host, DiskMode::Works(USUAL_LATENCY));
    }
    expect_no_departure(&mut keepers, world)?;
    expect(world, keepers.holder(SERVICE_A) == Some(1), "the service returns by itself")
}

fn no_witness(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;

    // Host 1 cannot reach the store of the witness, so it would have no quorum alone.
    world.set_store_hanging(1, true);
    world.set_state_unwritable(0, true);
    move_service(world);
    expect_no_departure(&mut keepers, world)?;

    world.set_store_hanging(1, false);
    expect_services_on(&mut keepers, world, 1)?;
    kept_quorum(world, &[1])
}

/// Service b is restricted to host 0.
fn only_server(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    expect_no_departure(&mut keepers, world)?;
    expect(world, keepers.holder(SERVICE_B) == Some(0), "the other service still runs")
}

fn majority(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    expect_no_departure(&mut keepers, world)?;
    expect(world, keepers.holder(SERVICE_A).is_some_and(|host| host != 0), "the service has moved")
}

/// Host 2 has left, so host 1 would have no quorum without the broken host 0.
fn needed_vote(world: &mut World) -> Check {
    let mut keepers = start_services(world)?;
    crate::locks::leave(world, 2);
    keepers.run(world, VIEW_CHANGE)?;
    world.set_state_unwritable(0, true);
    move_service(world);
    expect_no_departure(&mut keepers, world)
}
