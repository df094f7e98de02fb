//! Restarts, lost and old state, and nodes that do not belong to the cluster.

use cman_node::Command;
use cman_types::{NodeId, Prng};
use cman_wire::frame::RejectReason;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, few_views, heal, member, nothing_changed, others, settle,
        token, until, wait_whole,
    },
};
use crate::{cluster::Cluster, host::StopReason, violation::Check, world::World};

/// A restarted node must be a member again within this time.
const BACK_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn all() -> Vec<Scenario> {
    let mut all = restarts();
    // R-81h, R-124.
    all.push(Scenario::new(
        "restart-after-power-cuts",
        "a machine loses power three times within a minute, and is back at once each time",
        Cluster::plain(3),
        |world, _| plug_pulled(world),
    ));
    //
    all.push(Scenario::new(
        "state-rolled-back",
        "a state directory is rolled back to older and older contents, the clock with it",
        Cluster::plain(3),
        rolled_back,
    ));
    //
    all.push(Scenario::new(
        "replayed-past",
        "all datagrams of stopped nodes are replayed",
        Cluster::plain(4),
        |world, _| replayed(world),
    ));
    //
    all.push(Scenario::new(
        "lonely-epochs",
        "a node restarts alone with its wall clock stepped back: epochs grow all the same",
        Cluster::plain(3),
        |world, _| lonely(world),
    ));
    //
    all.push(Scenario::new(
        "duplicate-node-id",
        "a second node with the same id: refused, the cluster undisturbed",
        Cluster::plain(4),
        |world, _| duplicate(world, |_| {}),
    ));
    // the node id is the cause, not the node list that differs with it.
    all.push(Scenario::new(
        "duplicate-node-id-in-another-config",
        "a second node with the same id and another file: refused because of the id",
        Cluster { config_version: 2, ..Cluster::plain(4) },
        |world, _| duplicate(world, add_votes),
    ));
    //
    all.push(Scenario::new(
        "wrong-cluster",
        "other clusters on the same port: another name, another key; undisturbed",
        Cluster::plain(3),
        |world, _| wrong_cluster(world),
    ));
    all.extend(other_configs());
    //
    all.push(Scenario::new(
        "not-configured",
        "a node that is only in its own configuration: rejected, the cluster undisturbed",
        Cluster::plain(3),
        |world, _| not_configured(world),
    ));
    //
    all.push(Scenario::new(
        "garbage",
        "10,000 datagrams of garbage: no view change",
        Cluster::plain(3),
        |world, _| {
            settle(world)?;
            for _ in 0..100 {
                world.garbage(100);
                world.run_for(Duration::from_millis(50))?;
            }
            nothing_changed(world)
        },
    ));
    all
}

/// Changes a configuration.
type Edit = fn(&mut Cluster);

fn add_votes(cluster: &mut Cluster) {
    cluster.votes.iter_mut().for_each(|(_, votes)| *votes += 1);
}

/// A fourth node has another configuration than the cluster.
fn other_configs() -> Vec<Scenario> {
    let changes: [(&str, &'static str, Edit); 2] = [
        // CF-08.
        ("new-config-of-other-votes", "a file with other votes and the same version", add_votes),
        (
            "new-config-of-another-token",
            "a file with another token and the same version",
            |cluster| {
                cluster.token *= 4;
            },
        ),
    ];
    let make = |(name, text, edit): (&str, &'static str, Edit)| {
        let cluster = Cluster { config_version: 2, ..Cluster::plain(4) };
        Scenario::new(name, text, cluster, move |world, _| other_config(world, edit))
    };
    let versions: [(&str, &'static str, u64); 2] = [
        ("old-config", "a node with an older configuration gets the newer one", 1),
        ("new-config", "a node with a newer configuration brings it to the cluster", 3),
    ];
    let other_version = |(name, text, version): (&str, &'static str, u64)| {
        let cluster = Cluster { config_version: 2, ..Cluster::plain(4) };
        Scenario::new(name, text, cluster, move |world, _| other_version(world, version))
    };
    changes.into_iter().map(make).chain(versions.into_iter().map(other_version)).collect()
}

/// Changes a host between two starts.
type Between = fn(&mut World, usize);

fn restarts() -> Vec<Scenario> {
    let cases: [(&str, &'static str, Duration, Between); 4] = [
        ("restart-with-state", "a node crashes and restarts", Duration::from_secs(10), |_, _| {}),
        (
            "restart-without-state",
            "a node crashes, loses its state, its clock steps back, and it restarts",
            Duration::from_secs(10),
            |world, host| {
                world.hosts[host].disk.lose();
                world.hosts[host].wall_behind_ms = 86_400_000;
            },
        ),
        (
            "restart-faster-than-B",
            "a daemon is killed and restarted before others detect it",
            Duration::from_millis(20),
            |_, _| {},
        ),
        (
            "restart-faster-than-B-without-state",
            "the same, with state and clock lost",
            Duration::from_millis(100),
            |world, host| {
                world.hosts[host].disk.lose();
                world.hosts[host].wall_behind_ms = 86_400_000;
            },
        ),
    ];
    let make = |(name, text, down, between): (&str, &'static str, Duration, Between)| {
        Scenario::new(name, text, Cluster::plain(5), move |world: &mut World, _: &mut Prng| {
            restart(world, down, between)
        })
    };
    cases.into_iter().map(make).collect()
}

fn restart(world: &mut World, down: Duration, between: Between) -> Check {
    settle(world)?;
    for first in [false, true, false] {
        let host = if first { coordinator(world) } else { member(world) };
        restart_one(world, host, down, between)?;
        world.run_for(Duration::from_secs(130))?;
    }
    Ok(())
}

fn restart_one(world: &mut World, host: usize, down: Duration, between: Between) -> Check {
    world.lost_quorum.clear();
    world.crash(host);
    between(world, host);
    world.run_for(down)?;
    world.start(host);
    let node = world.hosts[host].node;
    let back = format!("{node:?} is a member again");
    until(world, BACK_WITHIN, &back, |world| {
        world.hosts[host].me().is_some_and(|me| {
            world
                .living()
                .iter()
                .all(|&other| world.hosts[other].view().is_some_and(|view| view.contains(&me)))
        })
    })?;
    let rest = others(world, &[host]);
    let losses = world.lost_quorum.iter().filter(|(_, host)| rest.contains(host)).count();
    expect(world, losses == 0, "a restart costs the others no quorum")
}

/// An administrator tests a new cluster.
fn plug_pulled(world: &mut World) -> Check {
    settle(world)?;
    let host = member(world);
    for _ in 0..3 {
        restart_one(world, host, Duration::from_secs(10), |_, _| {})?;
        world.run_for(Duration::from_secs(5))?;
    }
    Ok(())
}

fn rolled_back(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    for round in 0..12 {
        let host = world.draw_host();
        world.crash(host);
        let back = 1 + usize::try_from(prng.below(8)).unwrap_or(0);
        world.hosts[host].disk.roll_back(back);
        world.hosts[host].wall_behind_ms = 3_600_000 * round;
        let down = Duration::from_millis(prng.below(5_000));
        world.run_for(down)?;
        world.start(host);
        let span = token(world) * 3;
        world.run_for(span)?;
    }
    heal(world)
}

fn replayed(world: &mut World) -> Check {
    settle(world)?;
    for round in 0..10 {
        let host = world.draw_host();
        world.crash(host);
        world.hosts[host].disk.lose();
        world.hosts[host].wall_behind_ms = 3_600_000 * round;
        for _ in 0..20 {
            world.replay(20);
            world.run_for(Duration::from_millis(150))?;
        }
        world.start(host);
        for _ in 0..20 {
            world.replay(20);
            world.run_for(Duration::from_millis(150))?;
        }
    }
    heal(world)?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.replay(200);
    world.run_for(Duration::from_secs(10))?;
    nothing_changed(world)
}

fn lonely(world: &mut World) -> Check {
    settle(world)?;
    let paths = world.paths_of(0, true, true);
    for round in 1..8 {
        world.cut(&paths);
        world.crash(0);
        world.hosts[0].wall_behind_ms = 3_600_000 * round;
        world.start(0);
        let span = token(world) * 5;
        world.run_for(span)?;
        world.mend(&paths);
        let span = token(world) * 5;
        world.run_for(span)?;
    }
    heal(world)
}

fn duplicate(world: &mut World, edit: Edit) -> Check {
    let mut cluster = (*world.cluster()).clone();
    edit(&mut cluster);
    let twin = world.add_host(cluster, world.hosts[1].node, false);
    for host in 0..4 {
        world.start(host);
    }
    let within = token(world) * 3;
    until(world, within, "four in one view", |world| {
        super::helpers::together(world, &[0, 1, 2, 3])
    })?;
    let span = token(world) * 2;
    world.run_for(span)?;
    world.installed.clear();
    world.lost_quorum.clear();
    if coordinator(world) != 1 {
        world.cut(&[(1, twin), (twin, 1)]); // Only the coordinator can reject it.
    }
    world.start(twin);
    world.run_for(Duration::from_secs(30))?;
    nothing_changed(world)?;
    let because = StopReason::Fatal(Some(RejectReason::DuplicateNode));
    let stopped = world.hosts[twin].ended == Some(because);
    expect(world, stopped, "the second one has stopped because of its id")
}

fn wrong_cluster(world: &mut World) -> Check {
    let mine = (*world.cluster()).clone();
    let other_clusters = [
        Cluster { name: "beta".to_owned(), ..mine.clone() },
        Cluster { name: "gamma".to_owned(), key: 77, ..mine.clone() },
        Cluster { key: 99, ..mine },
    ];
    for cluster in other_clusters {
        for (node, _) in cluster.votes.clone() {
            world.add_host(cluster.clone(), node, false);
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
    let lease_page = all_claim(world, &[0, 1, 2]);
    expect(world, lease_page, "the cluster is quorate")
}

/// CF-06
fn other_version(world: &mut World, version: u64) -> Check {
    (0..3).for_each(|host| world.start(host));
    world.run_for(Duration::from_secs(10))?;
    world.lost_quorum.clear();
    let other = Cluster { config_version: version, ..(*world.cluster()).clone() };
    world.hosts[3].cluster = std::rc::Rc::new(other);
    world.start(3);
    wait_whole(world, token(world) * 5)?;
    let versions = world.hosts.iter().filter_map(|host| host.running.as_ref());
    let newest = version.max(2);
    let agree = versions.into_iter().all(|running| running.node.config_id().version == newest);
    expect(world, agree, format!("all run on version {newest}"))?;
    expect(world, world.lost_quorum.is_empty(), "no node lost quorum")
}

/// It receives the configuration that the cluster agreed on, and joins.
fn other_config(world: &mut World, edit: Edit) -> Check {
    (0..3).for_each(|host| world.start(host));
    world.run_for(Duration::from_secs(10))?;
    world.lost_quorum.clear();
    let mut other = (*world.cluster()).clone();
    edit(&mut other);
    world.hosts[3].cluster = std::rc::Rc::new(other);
    world.hosts[3].observed = false;
    world.start(3);
    wait_whole(world, token(world) * 5)?;
    let ids = world.hosts.iter().filter_map(|host| host.running.as_ref());
    let ids: BTreeSet<_> = ids.map(|running| running.node.config_id()).collect();
    expect(world, ids.len() == 1, "all run on one configuration")?;
    expect(world, world.lost_quorum.is_empty(), "no node lost quorum")
}

fn not_configured(world: &mut World) -> Check {
    let mut wider = (*world.cluster()).clone();
    wider.votes.extend(NodeId::new(9).map(|node| (node, 1)));
    let Some((node, _)) = wider.votes.last().copied() else {
        return Ok(());
    };
    let unconfigured = world.add_host(wider, node, false);
    for host in 0..3 {
        world.start(host);
    }
    world.run_for(Duration::from_secs(10))?;
    world.installed.clear();
    world.start(unconfigured);
    world.run_for(Duration::from_secs(60))?;
    nothing_changed(world)?;
    // An administrator stops it; the others may not have received anything of it.
    _ = world.command(unconfigured, Command::Leave { remove: false });
    let span = token(world);
    world.run_for(span)?;
    few_views(world, 0)?;
    wait_whole_three(world)
}

fn wait_whole_three(world: &mut World) -> Check {
    let together = super::helpers::together(world, &[0, 1, 2]);
    if together {
        return Ok(());
    }
    let bound = token(world);
    wait_whole(world, bound)
}
