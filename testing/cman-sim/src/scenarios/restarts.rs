//! Scenarios about nodes that restart, possibly with lost or outdated state, and about nodes that
//! do not belong to the cluster.
//!
//! A node numbers its runs (*incarnations*) and its views (*epochs*) with the help of its state
//! directory and the wall clock. The simulator's checkers verify the invariants of views and quorum
//! throughout each run, so some scenarios only inject faults. `settle` forms the cluster. `heal`
//! ends all faults, starts all nodes, and waits until they are in one view again.

use cman_node::Command;
use cman_types::{NodeId, Prng};
use cman_wire::frame::RejectReason;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{
    Scenario,
    helpers::{
        all_have_quorum, coordinator, expect, few_views, heal, member, nothing_changed, others,
        paths_to_and_from, settle, together, token_timeout, until, wait_fully_formed,
    },
};
use crate::{cluster::Cluster, host::StopReason, violation::Check, world::World};

/// A node that restarts more than three times in a row has to wait before it may rejoin. Restarts
/// that are this far apart do not count as in a row.
const RESTARTS_FORGOTTEN: Duration = Duration::from_secs(130);

/// In the scenarios about configurations, this host joins when the three others have formed a view.
const LATECOMER: usize = 3;

const HOUR_MS: u64 = 3_600_000;

/// The flag of `add_host` for a host outside the cluster, which the checkers ignore.
const UNOBSERVED: bool = false;

/// A restarted node must be a member again within this time.
const BACK_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn all() -> Vec<Scenario> {
    let mut all = restarts();
    all.push(Scenario::new(
        "restart-after-power-cuts",
        "a machine loses power three times within a minute, and is back at once each time",
        Cluster::plain(3),
        |world, _| repeated_power_cuts(world),
    ));
    all.push(Scenario::new(
        "state-rolled-back",
        "a state directory is rolled back to older and older contents, the clock with it",
        Cluster::plain(3),
        rolled_back,
    ));
    all.push(Scenario::new(
        "replayed-past",
        "all datagrams of stopped nodes are replayed",
        Cluster::plain(4),
        |world, _| replayed(world),
    ));
    all.push(Scenario::new(
        "lonely-epochs",
        "a node restarts alone with its wall clock stepped back: epochs grow all the same",
        Cluster::plain(3),
        |world, _| restarts_in_isolation(world),
    ));
    all.push(Scenario::new(
        "duplicate-node-id",
        "a second node with the same id: refused, the cluster undisturbed",
        Cluster::plain(4),
        |world, _| duplicate_node_id(world, NO_EDIT),
    ));
    // The reason for the refusal must be the node id, although the configuration differs too.
    all.push(Scenario::new(
        "duplicate-node-id-in-another-config",
        "a second node with the same id and another file: refused because of the id",
        Cluster { config_version: 2, ..Cluster::plain(4) },
        |world, _| duplicate_node_id(world, add_votes),
    ));
    all.push(Scenario::new(
        "wrong-cluster",
        "other clusters on the same port: another name, another key; undisturbed",
        Cluster::plain(3),
        |world, _| wrong_cluster(world),
    ));
    all.extend(other_configs());
    all.push(Scenario::new(
        "not-configured",
        "a node that is only in its own configuration: rejected, the cluster undisturbed",
        Cluster::plain(3),
        |world, _| not_configured(world),
    ));
    all.push(Scenario::new(
        "garbage",
        "10,000 datagrams of garbage: no view change",
        Cluster::plain(3),
        |world, _| garbage(world),
    ));
    all
}

/// Changes a configuration.
type Edit = fn(&mut Cluster);

const NO_EDIT: Edit = |_| {};

fn add_votes(cluster: &mut Cluster) {
    for (_, votes) in &mut cluster.votes {
        *votes += 1;
    }
}

/// Scenarios in which a fourth node joins with another configuration than the cluster's version 2.
fn other_configs() -> Vec<Scenario> {
    let changes: [(&str, &'static str, Edit); 2] = [
        ("new-config-of-other-votes", "a file with other votes and the same version", add_votes),
        (
            "new-config-of-another-token",
            "a file with another token and the same version",
            |cluster| {
                cluster.token *= 4;
            },
        ),
    ];
    let with_edit = |(name, text, edit): (&str, &'static str, Edit)| {
        let cluster = Cluster { config_version: 2, ..Cluster::plain(4) };
        Scenario::new(name, text, cluster, move |world, _| other_config(world, edit))
    };

    // The last field is the version of the joining node.
    let versions: [(&str, &'static str, u64); 2] = [
        ("old-config", "a node with an older configuration gets the newer one", 1),
        ("new-config", "a node with a newer configuration brings it to the cluster", 3),
    ];
    let with_version = |(name, text, version): (&str, &'static str, u64)| {
        let cluster = Cluster { config_version: 2, ..Cluster::plain(4) };
        Scenario::new(name, text, cluster, move |world, _| other_version(world, version))
    };
    changes.into_iter().map(with_edit).chain(versions.into_iter().map(with_version)).collect()
}

/// Deletes the state directory of `host`, and sets its wall clock back by a day.
fn lose_state_and_clock(world: &mut World, host: usize) {
    world.hosts[host].disk.lose();
    world.hosts[host].wall_behind_ms = 24 * HOUR_MS;
}

/// Changes a host while its daemon is down.
type WhileDown = fn(&mut World, usize);

/// The host keeps its state and its clock.
const KEEP_STATE: WhileDown = |_, _| {};

/// Restarts with different downtimes. The B in a name is the interval between two heartbeats.
fn restarts() -> Vec<Scenario> {
    let cases: [(&str, &'static str, Duration, WhileDown); 4] = [
        ("restart-with-state", "a node crashes and restarts", Duration::from_secs(10), KEEP_STATE),
        (
            "restart-without-state",
            "a node crashes, loses its state, its clock steps back, and it restarts",
            Duration::from_secs(10),
            lose_state_and_clock,
        ),
        (
            "restart-faster-than-B",
            "a daemon is killed and restarted before others detect it",
            Duration::from_millis(20),
            KEEP_STATE,
        ),
        (
            "restart-faster-than-B-without-state",
            "the same, with state and clock lost",
            Duration::from_millis(100),
            lose_state_and_clock,
        ),
    ];
    let make = |(name, text, down, while_down): (&str, &'static str, Duration, WhileDown)| {
        Scenario::new(name, text, Cluster::plain(5), move |world: &mut World, _: &mut Prng| {
            restart(world, down, while_down)
        })
    };
    cases.into_iter().map(make).collect()
}

/// Restarts an ordinary member, the coordinator, and a member again.
fn restart(world: &mut World, down: Duration, while_down: WhileDown) -> Check {
    settle(world)?;
    for pick in [member, coordinator, member] {
        let host = pick(world);
        restart_one(world, host, down, while_down)?;
        world.run_for(RESTARTS_FORGOTTEN)?;
    }
    Ok(())
}

/// Crashes `host`, and starts it again after `down`. It must be a member again soon, and the others
/// must keep quorum.
fn restart_one(world: &mut World, host: usize, down: Duration, while_down: WhileDown) -> Check {
    world.lost_quorum.clear();
    world.crash(host);
    while_down(world, host);
    world.run_for(down)?;
    world.start(host);

    let node = world.hosts[host].node;
    let back = format!("{node:?} is a member again");
    until(world, BACK_WITHIN, &back, |world| {
        world.hosts[host].me().is_some_and(|incarnation| {
            world.running_hosts().iter().all(|&other| {
                world.hosts[other].view().is_some_and(|view| view.contains(&incarnation))
            })
        })
    })?;

    let rest = others(world, &[host]);
    let losses = world.lost_quorum.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, losses == 0, "a restart costs the others no quorum")
}

/// An administrator tests a new cluster by pulling the same plug three times. So few restarts must
/// not delay the node's rejoin (R-81h, R-124).
fn repeated_power_cuts(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    for _ in 0..3 {
        restart_one(world, host, Duration::from_secs(10), KEEP_STATE)?;
        world.run_for(Duration::from_secs(5))?;
    }
    Ok(())
}

/// Nodes restart with an old state directory and a clock that is behind, so they may reuse the
/// numbers of earlier incarnations and epochs. The cluster must still form.
fn rolled_back(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for round in 0..12 {
        let host = world.draw_host();
        world.crash(host);
        let writes_undone = 1 + usize::try_from(prng.below(8)).unwrap_or(0);
        world.hosts[host].disk.roll_back(writes_undone);
        world.hosts[host].wall_behind_ms = HOUR_MS * round;

        let down = Duration::from_millis(prng.below(5_000));
        world.run_for(down)?;
        world.start(host);
        world.run_for(token_timeout(world) * 3)?;
    }

    heal(world)
}

/// Nodes restart without their state, while the network repeats datagrams of their earlier
/// incarnations. Those datagrams must have no effect.
fn replayed(world: &mut World) -> Check {
    const DATAGRAMS_PER_BURST: u64 = 20;
    settle(world)?;

    for round in 0..10 {
        let host = world.draw_host();
        world.crash(host);
        world.hosts[host].disk.lose();
        world.hosts[host].wall_behind_ms = HOUR_MS * round;
        for _ in 0..20 {
            world.replay(DATAGRAMS_PER_BURST);
            world.run_for(Duration::from_millis(150))?;
        }

        world.start(host);
        for _ in 0..20 {
            world.replay(DATAGRAMS_PER_BURST);
            world.run_for(Duration::from_millis(150))?;
        }
    }

    // A large burst must not disturb the healed cluster either.
    heal(world)?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.replay(DATAGRAMS_PER_BURST * 10);
    world.run_for(Duration::from_secs(10))?;
    nothing_changed(world)
}

/// Host 0 restarts in isolation, each time with its clock another hour behind. Its epochs must
/// still grow, which the simulator's checkers verify.
fn restarts_in_isolation(world: &mut World) -> Check {
    settle(world)?;
    let paths = paths_to_and_from(world, 0);

    for round in 1..8 {
        world.cut(&paths);
        world.crash(0);
        world.hosts[0].wall_behind_ms = HOUR_MS * round;
        world.start(0);
        world.run_for(token_timeout(world) * 5)?;

        world.repair(&paths);
        world.run_for(token_timeout(world) * 5)?;
    }

    heal(world)
}

/// A second machine starts with the node id of a member, and with a configuration that `edit` has
/// changed. It must be refused and end, without disturbing the cluster.
fn duplicate_node_id(world: &mut World, edit: Edit) -> Check {
    let mut cluster = (*world.cluster()).clone();
    edit(&mut cluster);
    let original = 1;
    let twin = world.add_host(cluster, world.hosts[original].node, UNOBSERVED);

    for host in 0..4 {
        world.start(host);
    }

    let within = token_timeout(world) * 3;
    until(world, within, "four in one view", |world| together(world, &[0, 1, 2, 3]))?;
    world.run_for(token_timeout(world) * 2)?;

    world.installed.clear();
    world.lost_quorum.clear();

    // The twin is kept away from the original, so that the coordinator has to refuse it, and not
    // the original itself.
    if coordinator(world) != original {
        world.cut(&[(original, twin), (twin, original)]);
    }

    world.start(twin);
    world.run_for(Duration::from_secs(30))?;
    nothing_changed(world)?;
    let because = StopReason::Fatal(Some(RejectReason::DuplicateNode));
    let stopped = world.hosts[twin].ended == Some(because);
    expect(world, stopped, "the second one has stopped because of its id")
}

/// Three other clusters with the same node ids, but another name, key, or both, start on the same
/// port. They must not disturb this one.
fn wrong_cluster(world: &mut World) -> Check {
    let mine = (*world.cluster()).clone();
    let other_clusters = [
        Cluster { name: "beta".to_owned(), ..mine.clone() },
        Cluster { name: "gamma".to_owned(), key: 77, ..mine.clone() },
        Cluster { key: 99, ..mine },
    ];

    for cluster in other_clusters {
        for (node, _) in cluster.votes.clone() {
            world.add_host(cluster.clone(), node, UNOBSERVED);
        }
    }

    for host in 0..3 {
        world.start(host);
    }

    world.run_for(Duration::from_secs(10))?;
    world.installed.clear();
    world.lost_quorum.clear();

    for host in 3..world.hosts.len() {
        world.start(host);
    }

    world.run_for(Duration::from_secs(60))?;
    nothing_changed(world)?;
    let has_quorum = all_have_quorum(world, &[0, 1, 2]);
    expect(world, has_quorum, "the cluster is quorate")
}

/// A node joins with an older or newer version of the configuration. All nodes must end up with the
/// newer one, without losing quorum (CF-06).
fn other_version(world: &mut World, version: u64) -> Check {
    for host in 0..LATECOMER {
        world.start(host);
    }

    world.run_for(Duration::from_secs(10))?;
    world.lost_quorum.clear();

    let other = Cluster { config_version: version, ..(*world.cluster()).clone() };
    world.hosts[LATECOMER].cluster = std::rc::Rc::new(other);
    world.start(LATECOMER);
    wait_fully_formed(world, token_timeout(world) * 5)?;

    let mut daemons = world.hosts.iter().filter_map(|host| host.running.as_ref());
    let cluster_version = 2;
    let newest = version.max(cluster_version);
    let agree = daemons.all(|running| running.node.config_id().version == newest);
    expect(world, agree, format!("all run on version {newest}"))?;
    expect(world, world.lost_quorum.is_empty(), "no node lost quorum")
}

/// A node joins with a configuration that has the cluster's version number, but other content. The
/// nodes must notice the difference (CF-08), and end up with one configuration.
fn other_config(world: &mut World, edit: Edit) -> Check {
    for host in 0..LATECOMER {
        world.start(host);
    }

    world.run_for(Duration::from_secs(10))?;
    world.lost_quorum.clear();

    let mut other = (*world.cluster()).clone();
    edit(&mut other);
    world.hosts[LATECOMER].cluster = std::rc::Rc::new(other);
    // The checkers assume equal configurations, so they have to ignore this host.
    world.hosts[LATECOMER].observed = false;
    world.start(LATECOMER);
    wait_fully_formed(world, token_timeout(world) * 5)?;

    let ids = world.hosts.iter().filter_map(|host| host.running.as_ref());
    let ids: BTreeSet<_> = ids.map(|running| running.node.config_id()).collect();
    expect(world, ids.len() == 1, "all run on one configuration")?;
    expect(world, world.lost_quorum.is_empty(), "no node lost quorum")
}

/// A node that only its own configuration lists tries to join. It must not disturb the
/// cluster.
fn not_configured(world: &mut World) -> Check {
    let mut wider = (*world.cluster()).clone();
    // The additional node has the id 9, and one vote.
    wider.votes.extend(NodeId::new(9).map(|node| (node, 1)));
    let Some((node, _)) = wider.votes.last().copied() else {
        return Ok(());
    };
    let unconfigured = world.add_host(wider, node, UNOBSERVED);

    for host in 0..3 {
        world.start(host);
    }

    world.run_for(Duration::from_secs(10))?;
    world.installed.clear();
    world.start(unconfigured);
    world.run_for(Duration::from_secs(60))?;
    nothing_changed(world)?;

    // An administrator stops the node, which must not cause a view change either.
    _ = world.command(unconfigured, Command::Leave { remove: false });
    world.run_for(token_timeout(world))?;
    let views_max = 0;
    few_views(world, views_max)?;
    if together(world, &[0, 1, 2]) {
        return Ok(());
    }

    wait_fully_formed(world, token_timeout(world))
}

/// Random and damaged datagrams must be ignored.
fn garbage(world: &mut World) -> Check {
    settle(world)?;
    for _ in 0..100 {
        let datagrams = 100;
        world.garbage(datagrams);
        world.run_for(Duration::from_millis(50))?;
    }
    nothing_changed(world)
}
