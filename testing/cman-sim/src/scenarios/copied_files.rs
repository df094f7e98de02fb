//! Nodes start with different files, which were copied by hand: only one side has quorum.

use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{all_claim, expect, settle, token, until, wait_together},
};
use crate::{cluster::Cluster, violation::Check, world::World};

const CASES: [(&str, &str, usize, PlainPlay); 3] = [
    //
    (
        "copied-configuration",
        "two nodes are added by copied files and restarts: one side at a time has quorum",
        3,
        copied_configuration,
    ),
    //
    (
        "old-files-beside-a-quorum",
        "two nodes start with files that do not name those with quorum: they do not act alone",
        4,
        old_files_beside_a_quorum,
    ),
    //
    (
        "removed-node-knows-a-member",
        "a removed node with an old key does not know the coordinator: the others get quorum",
        5,
        removed_node_knows_a_member,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    // R-86 without multicast, R-193 with it.
    let complete = [("unicast", false), ("multicast", true)].map(|(name, multicast)| {
        Scenario::new(
            format!("complete-beside-a-quorum-{name}"),
            "all nodes of an old file start beside a quorum that names one of them: they wait",
            Cluster::plain(4),
            move |world, _| complete_beside_a_quorum(world, multicast),
        )
    });
    CASES.into_iter().map(Scenario::plain).chain(complete).collect()
}

/// Three nodes get two more. The operator copies the new file, starts the new nodes again and
/// again, and restarts one old node after the other.
fn copied_configuration(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;
    (0..3).for_each(|host| world.hosts[host].observed = false);
    let newer = Rc::new(Cluster { config_version: 2, ..Cluster::plain(5) });
    for id in [3, 4] {
        let node = newer.votes[id].0;
        world.add_host((*newer).clone(), node, false);
    }
    for restarted in 0..3 {
        for _ in 0..4 {
            [3, 4].into_iter().for_each(|host| world.start(host));
            world.run_for(token(world))?;
        }
        world.crash(restarted);
        world.copy_config(restarted, &newer);
        world.start(restarted);
        world.run_for(token(world) * 3)?;
    }
    (0..5).for_each(|host| world.start(host));
    let all = [0, 1, 2, 3, 4];
    until(world, token(world) * 40, "all have quorum", |world| all_claim(world, &all))
}

/// A file without multicast that names only the nodes of these hosts.
fn unicast_file(world: &mut World, config_version: u64, named: &[usize]) -> Cluster {
    world.configurations_change = true;
    world.hosts.iter_mut().for_each(|host| host.observed = false);
    Cluster {
        config_version,
        multicast: false,
        hosts: Some(world.hosts.iter().map(|host| host.node).collect()),
        votes: named.iter().map(|&host| (world.hosts[host].node, 1)).collect(),
        ..(*world.cluster()).clone()
    }
}

fn start_with(world: &mut World, file: Cluster, hosts: &[usize]) {
    let file = Rc::new(file);
    for &host in hosts {
        world.copy_config(host, &file);
        world.start(host);
    }
}

/// The newest file names n2 to n4, of which n3 and n4 run.
fn start_new_nodes(world: &mut World, multicast: bool) -> Check {
    let newest = Cluster { multicast, ..unicast_file(world, 3, &[1, 2, 3]) };
    start_with(world, newest, &[2, 3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))
}

/// The files of n1 and n2 name only these two, and differ.
fn old_files_beside_a_quorum(world: &mut World) -> Check {
    start_new_nodes(world, false)?;
    for (host, version, wait) in [(0, 2, 1), (1, 1, 10)] {
        let file = unicast_file(world, version, &[0, 1]);
        start_with(world, Cluster { two_node: true, wait_for_all: true, ..file }, &[host]);
        world.run_for(token(world) * wait)?;
    }
    expect(world, all_claim(world, &[1, 2, 3]), "the second old node joins the new ones")
}

/// The file of n1 and n2 names only these two, so they have all their nodes at once.
fn complete_beside_a_quorum(world: &mut World, multicast: bool) -> Check {
    start_new_nodes(world, multicast)?;
    let old = Cluster { multicast, ..unicast_file(world, 1, &[0, 1]) };
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 10)?;
    expect(world, all_claim(world, &[1, 2, 3]), "the second old node joins the new ones")
}

/// The file of n3 names n2, n3 and n5. The newer one names all but n3. n5 is down, and n4 starts
/// when the others have long been in a view without quorum.
fn removed_node_knows_a_member(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[1, 2, 4]);
    start_with(world, old, &[2]);
    let newer = unicast_file(world, 2, &[0, 1, 3, 4]);
    for host in [0, 1, 3] {
        world.hosts[host].keys = vec![Some(2), Some(0)];
        start_with(world, newer.clone(), &[host]);
        if host == 3 {
            wait_together(world, token(world) / 2, &[0, 1, 3])?;
        }
        world.run_for(token(world) * 10)?;
    }
    expect(world, all_claim(world, &[0, 1, 3]), "the nodes with the newer file have quorum")
}
