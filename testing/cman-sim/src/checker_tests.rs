//! Tests of the checks that simulated runs apply to a cluster as a whole, such as "a crash is
//! detected in time". A check that can never fail proves nothing, so each test disturbs a cluster
//! on purpose, and expects the violation by its name.

use core::time::Duration;

use crate::{
    clock::nanos,
    cluster::Cluster,
    faults::FaultKind,
    permanent_faults::{PermanentFault, check_view_changes, form},
    random_run::{
        self, RunOptions, become_fully_formed, crash_and_time, remain_fully_formed, stay_quiet,
    },
    runner::{RunKind, run_seed},
    violation::Check,
    world::{
        Options, World,
        action::{Action, Paths},
    },
};

/// The token timeout of [`Cluster::plain`]: a node that is silent for so long is evicted.
const TOKEN: Duration = Duration::from_secs(2);

/// Starts a cluster, and lets it run until the effects of its start are over.
fn settled_cluster(nodes: usize) -> World {
    let seed = 1;
    let mut world = World::new(Cluster::plain(nodes), Options::quiet(seed));
    form(&mut world).unwrap();
    world.run_for(TOKEN * 3).unwrap();
    world
}

/// Crashes the last of five hosts, and checks how the others detect that. After `delay`, the
/// actions of `disturbance` hit host 1, which the check expects to survive.
fn time_crash_while(delay: Duration, disturbance: fn(&World, usize) -> Vec<Action>) -> Check {
    let mut world = settled_cluster(5);
    for action in disturbance(&world, 1) {
        world.later(delay, action);
    }
    crash_and_time(&mut world, &[4])
}

/// The network paths to and from a host.
fn all_paths_of(world: &World, host: usize) -> Paths {
    let outgoing = true;
    let incoming = true;
    world.paths_of(host, outgoing, incoming)
}

fn violated_invariant(check: &Check) -> &'static str {
    check.as_ref().map_or_else(|violation| violation.invariant, |()| "nothing")
}

#[test]
fn a_view_change_in_a_quiet_period_is_noticed() {
    let mut world = settled_cluster(3);
    assert_eq!(violated_invariant(&stay_quiet(&mut world, TOKEN * 3)), "nothing");

    world.later(TOKEN / 2, Action::Crash(2));
    assert_eq!(violated_invariant(&stay_quiet(&mut world, TOKEN * 3)), "no change without faults");
}

#[test]
fn a_cluster_that_stays_partitioned_is_noticed() {
    let mut world = settled_cluster(3);
    let paths = all_paths_of(&world, 2);
    world.cut(&paths);
    world.run_for(TOKEN * 3).unwrap();

    assert_eq!(
        violated_invariant(&become_fully_formed(&mut world, TOKEN)),
        "liveness after healing"
    );
}

/// Starts three hosts of seven, which are too few for quorum. Soon after they have formed a view,
/// the last one is cut off until it is evicted, but at most for `limit`. Then the network heals.
/// Returns the world, and how long the host was cut off.
fn cut_off_last_host(limit: Duration) -> (World, Duration) {
    // An evicted node must wait before it may rejoin. That delay is as long as this token timeout.
    let token = Duration::from_secs(1);
    let seed = 2;
    let mut world = World::new(Cluster { token, ..Cluster::plain(7) }, Options::quiet(seed));
    for host in 0..3 {
        world.start(host);
    }
    become_fully_formed(&mut world, token * 4).unwrap();
    world.run_for(token).unwrap();

    let began = world.now;
    // `installed` lists the installations of views, so its next entry is the eviction.
    world.cut(&all_paths_of(&world, 2));
    world.installed.clear();
    world.run_while(began + nanos(limit), |world| world.installed.is_empty()).unwrap();
    let lasted = Duration::from_nanos(world.now - began);

    world.heal();
    (world, lasted)
}

/// If the network heals just before a node is evicted, all nodes are still in one view, but the
/// eviction can follow nevertheless. `remain_fully_formed` must wait until the node has rejoined.
#[test]
fn a_cluster_with_an_imminent_eviction_does_not_count_as_recovered() {
    let (world, time_to_eviction) = cut_off_last_host(TOKEN);
    let token = world.cluster().token;
    let just_before = time_to_eviction - Duration::from_millis(25);

    // With enough time, the check returns only when the view no longer changes.
    let (mut world, _) = cut_off_last_host(just_before);
    assert_eq!(violated_invariant(&remain_fully_formed(&mut world, token * 4)), "nothing");
    assert_eq!(violated_invariant(&stay_quiet(&mut world, token * 3)), "nothing");

    // With too little time for the eviction and the rejoin, the check fails.
    let (mut world, _) = cut_off_last_host(just_before);
    assert_eq!(
        violated_invariant(&remain_fully_formed(&mut world, token / 2)),
        "liveness after healing"
    );
}

#[test]
fn a_wrong_view_an_extra_view_or_lost_quorum_after_a_crash_is_noticed() {
    let restart: fn(&World, usize) -> Vec<Action> =
        |_, host| vec![Action::Crash(host), Action::Start(host)];
    let cut: fn(&World, usize) -> Vec<Action> =
        |world, host| vec![Action::Cut(all_paths_of(world, host))];

    // The crash is detected within `TOKEN` plus 300 ms, and the check then watches the cluster for
    // another `TOKEN`. This moment lies in that second period.
    let after_detection = TOKEN * 130 / 100;
    let at_once = Duration::ZERO;

    assert_eq!(violated_invariant(&time_crash_while(at_once, |_, _| Vec::new())), "nothing");
    // Host 1 is cut off, so the expected view of all four survivors never comes.
    assert_eq!(violated_invariant(&time_crash_while(at_once, cut)), "detection time");
    // The restart of host 1 causes a further view.
    assert_eq!(
        violated_invariant(&time_crash_while(after_detection, restart)),
        "one view for a crash"
    );
    // Host 1 is cut off, and loses quorum even before the others evict it.
    assert_eq!(
        violated_invariant(&time_crash_while(after_detection, cut)),
        "a majority keeps quorum"
    );
}

#[test]
fn too_many_views_are_noticed() {
    let mut world = settled_cluster(3);
    let began = world.now;
    world.installed.clear();
    world.run_for(Duration::from_secs(60)).unwrap();
    // No fault is injected. `OneWay` only stands for the fault of the run, during which no view may
    // be installed.
    let forbids_views = true;
    let check = |world: &mut World| {
        violated_invariant(&check_view_changes(world, began, PermanentFault::OneWay, forbids_views))
    };
    assert_eq!(check(&mut world), "nothing");

    // Pretend that host 0 has installed a view.
    world.installed.push((began, 0));
    assert_eq!(check(&mut world), "stability");
}

/// A single node has no network path that could be cut, so no fault is ever injected.
#[test]
fn a_run_without_faults_is_noticed() {
    let options =
        RunOptions { nodes: Some(1), only: Some(FaultKind::TwoWay), ..RunOptions::default() };
    assert_eq!(violated_invariant(&random_run::run(&options).check), "enough faults");
}

/// A cluster without nodes makes the simulator panic.
#[test]
fn a_panic_is_noticed() {
    let options = RunOptions { nodes: Some(0), ..RunOptions::default() };
    assert_eq!(
        violated_invariant(&run_seed(RunKind::RandomFaults(None), &options).check),
        "no panic"
    );
}
