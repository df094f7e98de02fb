//! Nodes start with different files, which were copied by hand: only one side has quorum.

use cman_types::Instant;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, coordinator, expect, lose_frames, settle, split, status, together, token, until,
        wait_together,
    },
    quorum_device::with_slow_device,
};
use crate::{cluster::Cluster, disk::DiskMode, violation::Check, world::World};

const CASES: [(&str, &str, usize, PlainPlay); 12] = [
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
    // R-86, CF-06.
    (
        "copied-file-and-a-promise",
        "a node restarts twice, and takes over a file without the node that has its promise",
        3,
        file_and_a_promise,
    ),
    //
    (
        "copied-files-known-to-a-candidate",
        "only one of two old nodes receives the new ones: it does not follow the other",
        4,
        known_to_a_candidate,
    ),
    //
    (
        "copied-files-known-to-a-member",
        "only a member receives the new nodes: its coordinator gains no quorum",
        5,
        known_to_a_member,
    ),
    //
    (
        "copied-file-after-a-refusal",
        "a node that a quorum refused takes over a third file: it still helps no quorum",
        4,
        file_after_a_refusal,
    ),
    //
    (
        "copied-files-without-a-common-node",
        "all nodes of an old file start beside a quorum that names none of them: they wait",
        4,
        without_a_common_node,
    ),
    //
    (
        "copied-files-and-a-late-start",
        "a node that a quorum names starts, and completes a pair whose other vote would suffice",
        4,
        late_start,
    ),
    //
    (
        "copied-files-heard-one-way",
        "a coordinator receives a quorum that does not receive it: it gives no lease",
        4,
        heard_one_way,
    ),
    //
    (
        "copied-file-taken-over",
        "a node takes over a file just when the nodes of its old one gain quorum: it waits",
        4,
        taken_over,
    ),
    // CF-04.
    (
        "copied-file-after-a-confirmation",
        "a node takes over a file, and then completes a view of its old one: no quorum follows",
        3,
        file_after_a_confirmation,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    //
    let complete = [("unicast", false), ("multicast", true)].map(|(name, multicast)| {
        Scenario::new(
            format!("complete-beside-a-quorum-{name}"),
            "all nodes of an old file start beside a quorum that names one of them: they wait",
            Cluster::plain(4),
            move |world, _| complete_beside_a_quorum(world, multicast),
        )
    });
    //
    let transports = [("unicast", false, false), ("multicast", true, true), ("mixed", true, false)];
    let frozen = transports.map(|(name, multicast, own_multicast)| {
        Scenario::new(
            format!("copied-file-during-a-view-change-{name}"),
            "a node starts with a file of its own while a quorum waits for its device: it waits",
            Cluster { device_votes: 2, multicast, ..with_slow_device(3) },
            move |world, _| during_a_view_change(world, own_multicast),
        )
    });
    CASES.into_iter().map(Scenario::plain).chain(complete).chain(frozen).collect()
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

/// The same with multicast.
fn multicast_file(world: &mut World, config_version: u64, named: &[usize]) -> Cluster {
    Cluster { multicast: true, ..unicast_file(world, config_version, named) }
}

fn cut_between(world: &mut World, host: usize, others: &[usize]) {
    let paths: Vec<_> = others.iter().flat_map(|&other| [(host, other), (other, host)]).collect();
    world.cut(&paths);
}

fn restart(world: &mut World, host: usize) {
    world.crash(host);
    world.start(host);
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

/// n1 and n2 have quorum. n3 has a newer configuration that names n2 and itself. n2 restarts on
/// the side of n3 while the lease of n1 runs, and again as soon as it has stored the newer one.
fn file_and_a_promise(world: &mut World) -> Check {
    split(world, &[2]);
    let (old, newer) = (multicast_file(world, 1, &[0, 1]), multicast_file(world, 2, &[1, 2]));
    start_with(world, old, &[0, 1]);
    (world.hosts[2].cluster, world.hosts[2].config_agreed) = (Rc::new(newer), true);
    world.start(2);
    until(world, token(world) * 4, "the old nodes have quorum", |world| all_claim(world, &[0, 1]))?;
    world.run_for(token(world) * 2)?;
    world.heal();
    split(world, &[0]);
    // Meanwhile n2 sends a hello that names n3, which then waits for it no longer.
    world.set_disk_mode(1, DiskMode::Works(token(world) / 8));
    restart(world, 1);
    // A ballot with this incarnation would delay the next one.
    world.run_for(token(world) / 10)?;
    world.cut_for(token(world) / 5, vec![(1, 2)]);
    let is_stored = |world: &World| world.hosts[1].cluster.config_version == 2;
    until(world, token(world) * 4, "n2 has stored the configuration", is_stored)?;
    restart(world, 1);
    until(world, token(world) * 10, "n2 and n3 have quorum", |world| all_claim(world, &[1, 2]))
}

/// The old file names n1 and n2, the newer one n3 and n4. n1 receives only n2, and starts with n4.
fn known_to_a_candidate(world: &mut World) -> Check {
    cut_between(world, 0, &[2, 3]);
    let (old, newer) = (multicast_file(world, 1, &[0, 1]), multicast_file(world, 2, &[2, 3]));
    start_with(world, old.clone(), &[1]);
    start_with(world, newer.clone(), &[2]);
    world.run_for(token(world) * 3)?;
    start_with(world, old, &[0]);
    world.run_for(token(world) * 2)?;
    expect(world, !all_claim(world, &[0]), "the old nodes have no quorum")?;
    start_with(world, newer, &[3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))
}

/// The old file names n1, n2 and n5, which is down. The new nodes start when n1 and n2 are in a
/// view, and may not grant yet.
fn known_to_a_member(world: &mut World) -> Check {
    let (old, newer) = (multicast_file(world, 1, &[0, 1, 4]), multicast_file(world, 2, &[2, 3]));
    start_with(world, old, &[0, 1]);
    wait_together(world, token(world), &[0, 1])?;
    cut_between(world, coordinator(world), &[2, 3]);
    start_with(world, newer, &[2, 3]);
    world.run_for(token(world) * 4)?;
    expect(world, all_claim(world, &[2, 3]), "the new nodes have quorum")
}

/// n3 and n4 have quorum, and refuse n1, whose file names n1 and n2. Then nothing of them arrives
/// for less than the time to the next refusal, and n2 starts with a file between the two.
fn file_after_a_refusal(world: &mut World) -> Check {
    start_new_nodes(world, true)?;
    let old = multicast_file(world, 1, &[0, 1]);
    start_with(world, old, &[0]);
    world.run_for(token(world))?;
    split(world, &[0, 1]);
    world.run_for(token(world) * 3)?;
    let between = multicast_file(world, 2, &[0, 1]);
    start_with(world, between, &[1]);
    world.run_for(token(world) * 3)?;
    expect(world, !all_claim(world, &[0]), "the old nodes have no quorum")
}

/// n1 and n2 have all their nodes at once, so the answer to their first hello has to stop them.
fn without_a_common_node(world: &mut World) -> Check {
    let (old, newer) = (multicast_file(world, 1, &[0, 1]), multicast_file(world, 2, &[2, 3]));
    start_with(world, newer, &[2, 3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))?;
    world.run_for(token(world) / 100)?;
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 3)?;
    expect(world, all_claim(world, &[2, 3]), "the new nodes keep quorum")
}

/// n1 and n2 have quorum by a file that also names n4. The newer file names n3 and n4, of which one
/// vote suffices when both have met. n3 has long been running, and receives nothing of n1 and n2.
fn late_start(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[0, 1, 3]);
    let pair = Cluster { two_node: true, wait_for_all: true, ..unicast_file(world, 2, &[2, 3]) };
    start_with(world, old, &[0, 1]);
    start_with(world, pair.clone(), &[2]);
    until(world, token(world) * 4, "the old nodes have quorum", |world| all_claim(world, &[0, 1]))?;
    let phase = u32::try_from(world.prng.below(30)).unwrap_or(0);
    world.run_for(token(world) * 3 + token(world) * phase / 100)?;
    start_with(world, pair, &[3]);
    world.run_for(token(world) * 3)
}

/// Only n3 is in both files. It takes over the newer one a token after its start, which is about
/// when n1 and n2 may grant.
fn taken_over(world: &mut World) -> Check {
    let (old, newer) = (unicast_file(world, 1, &[0, 1, 2]), unicast_file(world, 2, &[2, 3]));
    start_with(world, newer, &[3]);
    world.run_for(token(world) * 3)?;
    world.hosts.iter_mut().for_each(|host| host.promised_until = Instant::FAR);
    start_with(world, old.clone(), &[2]);
    let phase = u32::try_from(20 + world.prng.below(20)).unwrap_or(0);
    world.run_for(token(world) * phase / 100)?;
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 4)
}

/// n1 and n2 form a view that has no quorum by the old file, and only its coordinator installs it.
/// By the newer file that view would be the meeting after which each of the two may act alone.
fn file_after_a_confirmation(world: &mut World) -> Check {
    let old = Cluster { wait_for_all: true, ..multicast_file(world, 1, &[0, 1, 2]) };
    let pair = Cluster { two_node: true, wait_for_all: true, ..multicast_file(world, 2, &[0, 1]) };
    ["Install", "Heartbeat"].into_iter().for_each(|kind| lose_frames(world, kind, None));
    start_with(world, old, &[0, 1]);
    let installer = |world: &World| {
        (0..2).find(|&host| status(world, host).is_some_and(|status| status.working))
    };
    until(world, token(world) * 2, "a node installs a view", |world| installer(world).is_some())?;
    let (first, second) = if installer(world) == Some(0) { (0, 1) } else { (1, 0) };
    world.crash(first);
    world.script = None;
    start_with(world, pair, &[first]);
    let is_stored = |world: &World| world.hosts[second].cluster.config_version == 2;
    until(world, token(world) * 3, "the other node has stored the newer file", is_stored)?;
    world.crash(first);
    wait_together(world, token(world) * 4, &[second])?;
    world.run_for(token(world) * 2)?;
    expect(world, !all_claim(world, &[second]), "it waits for all nodes")
}

/// n1 has the preferred configuration, which names n1 and n2. n3 and n4 get quorum by an older one
/// when they receive n1 no longer. Only n1 knows of them, and no refusal of theirs holds it back.
fn heard_one_way(world: &mut World) -> Check {
    let (old, newer) = (multicast_file(world, 1, &[2, 3]), multicast_file(world, 2, &[0, 1]));
    let newer = Rc::new(newer);
    for host in &mut world.hosts[..2] {
        (host.cluster, host.config_agreed) = (Rc::clone(&newer), true);
    }
    world.start(0);
    start_with(world, old, &[2, 3]);
    world.run_for(token(world))?;
    world.cut(&[(0, 2), (0, 3), (1, 2), (1, 3)]);
    until(world, token(world) * 6, "the old nodes have quorum", |world| all_claim(world, &[2, 3]))?;
    world.start(1);
    wait_together(world, token(world), &[0, 1])?;
    world.run_for(token(world))
}

/// The third node has never run, so it counts by its file, which has `multicast` or not.
fn during_a_view_change(world: &mut World, multicast: bool) -> Check {
    let span = token(world);
    [0, 1].into_iter().for_each(|host| world.start(host));
    until(world, span * 12, "two nodes have quorum", |world| all_claim(world, &[0, 1]))?;
    world.run_for(span * 8)?;
    world.crash(1);
    world.run_for(span * 3 / 2)?;
    let waits = !together(world, &[0]) && all_claim(world, &[0]);
    expect(world, waits, "the first node keeps quorum, and waits for the device")?;
    let file = Cluster { device_votes: 0, multicast, ..unicast_file(world, 1, &[2]) };
    start_with(world, file, &[2]);
    wait_together(world, span * 8, &[0])
}
