//! Scenarios in which nodes start with different configuration files, which were copied by hand.
//!
//! Each side may then be a majority by its own file. Still, only one side may have quorum, as long
//! as the sides hear each other. Nodes learn of a conflict from hellos, which nodes send to
//! find each other, and from refusals of their own hellos. A node that the preferred (usually the
//! newer) file names takes that file over.
//!
//! The checkers of the simulator fail a run as soon as two sides have quorum, so some scenarios
//! need no assertion of their own. The nodes n1, n2, ... run on the hosts 0, 1, ... A node "acts"
//! when it has quorum. A "token" is the token timeout, after which a silent member counts as dead.

use cman_types::Instant;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, allow_different_configurations, coordinator, expect, lose_frames, settle, split,
        start_hosts, status, together, token, until, wait_together,
    },
    quorum_device::with_slow_device,
};
use crate::{cluster::Cluster, disk::DiskMode, violation::Check, world::World};

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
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
    // Having all nodes of its own file does not exempt a side from R-193.
    let complete = [("unicast", false), ("multicast", true)].map(|(name, multicast)| {
        Scenario::new(
            format!("complete-beside-a-quorum-{name}"),
            "all nodes of an old file start beside a quorum that names one of them: they wait",
            Cluster::plain(4),
            move |world, _| complete_beside_a_quorum(world, multicast),
        )
    });

    // R-193 also holds during a view change. The flags say whether the cluster, and whether the
    // starting node, uses multicast.
    let transports = [("unicast", false, false), ("multicast", true, true), ("mixed", true, false)];
    let during_view_change = transports.map(|(name, multicast, own_multicast)| {
        Scenario::new(
            format!("copied-file-during-a-view-change-{name}"),
            "a node starts with a file of its own while a quorum waits for its device: it waits",
            Cluster { device_votes: 2, multicast, ..with_slow_device(3) },
            move |world, _| during_a_view_change(world, own_multicast),
        )
    });

    CASES.into_iter().map(Scenario::plain).chain(complete).chain(during_view_change).collect()
}

/// Three nodes get two more. The operator copies the new file, starts the new nodes again and
/// again, and restarts one old node after the other.
fn copied_configuration(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);
    let newer = Rc::new(Cluster { config_version: 2, ..Cluster::plain(5) });
    for id in [3, 4] {
        let node = newer.votes[id].0;
        let is_observed = false;
        world.add_host((*newer).clone(), node, is_observed);
    }

    for restarted in 0..3 {
        for _ in 0..4 {
            start_hosts(world, &[3, 4]);
            world.run_for(token(world))?;
        }
        world.crash(restarted);
        world.copy_config(restarted, &newer);
        world.start(restarted);
        world.run_for(token(world) * 3)?;
    }

    for host in 0..5 {
        world.start(host);
    }
    let all = [0, 1, 2, 3, 4];
    until(world, token(world) * 40, "all have quorum", |world| all_claim(world, &all))
}

/// Returns a file without multicast that names only the nodes of these hosts. Also tells the
/// checkers to expect different files.
fn unicast_file(world: &mut World, config_version: u64, named: &[usize]) -> Cluster {
    allow_different_configurations(world);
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

/// Copies the file to these hosts, and starts their nodes.
fn start_with(world: &mut World, file: Cluster, hosts: &[usize]) {
    let file = Rc::new(file);
    for &host in hosts {
        world.copy_config(host, &file);
        world.start(host);
    }
}

/// Starts n3 and n4 with version 3 of the file, which names n2, n3 and n4, and waits for their
/// quorum.
fn start_new_nodes(world: &mut World, multicast: bool) -> Check {
    let newest = Cluster { multicast, ..unicast_file(world, 3, &[1, 2, 3]) };
    start_with(world, newest, &[2, 3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))
}

/// n3 and n4 have quorum. n1 and n2 start with two different older files, which name only n1 and
/// n2.
fn old_files_beside_a_quorum(world: &mut World) -> Check {
    start_new_nodes(world, false)?;
    for (host, version, tokens_to_wait) in [(0, 2, 1), (1, 1, 10)] {
        let file = unicast_file(world, version, &[0, 1]);
        start_with(world, Cluster { two_node: true, wait_for_all: true, ..file }, &[host]);
        world.run_for(token(world) * tokens_to_wait)?;
    }
    expect(world, all_claim(world, &[1, 2, 3]), "the second old node joins the new ones")
}

/// n3 and n4 have quorum. n1 and n2 start with an older file that names only these two, so no node
/// of that file is missing.
fn complete_beside_a_quorum(world: &mut World, multicast: bool) -> Check {
    start_new_nodes(world, multicast)?;
    let old = Cluster { multicast, ..unicast_file(world, 1, &[0, 1]) };
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 10)?;
    expect(world, all_claim(world, &[1, 2, 3]), "the second old node joins the new ones")
}

/// n3 has an old file that names n2, n3 and n5. The newer file names all but n3, and comes with a
/// new key. n5 is down, and n4 starts when n1 and n2 have long been in a view without quorum.
fn removed_node_knows_a_member(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[1, 2, 4]);
    start_with(world, old, &[2]);

    let newer = unicast_file(world, 2, &[0, 1, 3, 4]);
    for host in [0, 1, 3] {
        // The current key comes first. n3 has only key 0.
        world.hosts[host].keys = vec![Some(2), Some(0)];
        start_with(world, newer.clone(), &[host]);
        if host == 3 {
            wait_together(world, token(world) / 2, &[0, 1, 3])?;
        }
        world.run_for(token(world) * 10)?;
    }
    expect(world, all_claim(world, &[0, 1, 3]), "the nodes with the newer file have quorum")
}

/// n1 and n2 have quorum, so the lease of n1 rests on a promise of n2. n3 has a newer file that
/// names only n2 and n3. n2 restarts on the side of n3, takes over that file, and restarts again.
/// It must still keep its promise to n1, which its file no longer names.
fn file_and_a_promise(world: &mut World) -> Check {
    split(world, &[2]);
    let old = multicast_file(world, 1, &[0, 1]);
    let newer = multicast_file(world, 2, &[1, 2]);
    start_with(world, old, &[0, 1]);
    world.hosts[2].cluster = Rc::new(newer);
    world.hosts[2].config_agreed = true;
    world.start(2);
    until(world, token(world) * 4, "the old nodes have quorum", |world| all_claim(world, &[0, 1]))?;
    world.run_for(token(world) * 2)?;

    world.heal();
    split(world, &[0]);
    // The disk of n2 is slow. While it writes, n2 sends a hello that names n3, so that n3 stops
    // waiting for it.
    world.set_disk_mode(1, DiskMode::Works(token(world) / 8));
    restart(world, 1);

    // A short cut keeps n2 out of a ballot with n3, which would delay the one after the next
    // restart.
    world.run_for(token(world) / 10)?;
    world.cut_for(token(world) / 5, vec![(1, 2)]);
    let is_stored = |world: &World| world.hosts[1].cluster.config_version == 2;
    until(world, token(world) * 4, "n2 has stored the configuration", is_stored)?;

    restart(world, 1);
    until(world, token(world) * 10, "n2 and n3 have quorum", |world| all_claim(world, &[1, 2]))
}

/// The old file names n1 and n2, the newer one n3 and n4. n1 hears only n2, so only n2 knows of the
/// conflict. n2 must not help n1 to get quorum.
fn known_to_a_candidate(world: &mut World) -> Check {
    cut_between(world, 0, &[2, 3]);
    let old = multicast_file(world, 1, &[0, 1]);
    let newer = multicast_file(world, 2, &[2, 3]);
    start_with(world, old.clone(), &[1]);
    start_with(world, newer.clone(), &[2]);
    world.run_for(token(world) * 3)?;

    start_with(world, old, &[0]);
    world.run_for(token(world) * 2)?;
    expect(world, !all_claim(world, &[0]), "the old nodes have no quorum")?;

    start_with(world, newer, &[3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))
}

/// The old file names n1, n2 and n5, which is down. n1 and n2 form a view, but have no quorum yet,
/// because they have only just started. Then n3 and n4 start with a newer file, and the coordinator
/// of the view does not hear them.
fn known_to_a_member(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[0, 1, 4]);
    let newer = multicast_file(world, 2, &[2, 3]);
    start_with(world, old, &[0, 1]);
    wait_together(world, token(world), &[0, 1])?;

    cut_between(world, coordinator(world), &[2, 3]);
    start_with(world, newer, &[2, 3]);
    world.run_for(token(world) * 4)?;
    expect(world, all_claim(world, &[2, 3]), "the new nodes have quorum")
}

/// n3 and n4 have quorum with version 3, and refuse n1, which has version 1. Then they are cut off,
/// for less time than a refusal is remembered. n2 starts with version 2. n1 must remember the
/// refusal even after it has taken over that file.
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

/// No node of the old file is missing when n1 and n2 start, so they could have quorum at once. The
/// answer to their first hello has to stop them.
fn without_a_common_node(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[0, 1]);
    let newer = multicast_file(world, 2, &[2, 3]);
    start_with(world, newer, &[2, 3]);
    until(world, token(world) * 4, "the new nodes have quorum", |world| all_claim(world, &[2, 3]))?;

    world.run_for(token(world) / 100)?;
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 3)?;
    expect(world, all_claim(world, &[2, 3]), "the new nodes keep quorum")
}

/// n1 and n2 have quorum by a file that also names n4. The newer file names n3 and n4 in two-node
/// mode, where one vote suffices once both have met. n3 has long been running, and hears nothing
/// from n1 and n2. Then n4 starts.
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

/// The old file names n1, n2 and n3, the newer one n3 and n4. n3 starts with the old file, and
/// takes over the newer one a token later. That is about when n1 and n2 can get quorum.
fn taken_over(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[0, 1, 2]);
    let newer = unicast_file(world, 2, &[2, 3]);
    start_with(world, newer, &[3]);
    world.run_for(token(world) * 3)?;

    // A node that does not know when its earlier promises end waits for a whole lease after its
    // start.
    for host in &mut world.hosts {
        host.promised_until = Instant::FAR;
    }
    start_with(world, old.clone(), &[2]);
    let phase = u32::try_from(20 + world.prng.below(20)).unwrap_or(0);
    world.run_for(token(world) * phase / 100)?;
    start_with(world, old, &[0, 1]);
    world.run_for(token(world) * 4)
}

/// n1 and n2 agree on a view that has no quorum by the old file, and only its coordinator installs
/// it. The newer file lets either of the two act alone once they have met. The other node takes
/// that file over, and then completes the old view. This must not count as their meeting.
fn file_after_a_confirmation(world: &mut World) -> Check {
    let old = Cluster { wait_for_all: true, ..multicast_file(world, 1, &[0, 1, 2]) };
    let pair = Cluster { two_node: true, wait_for_all: true, ..multicast_file(world, 2, &[0, 1]) };

    for kind in ["Install", "Heartbeat"] {
        lose_frames(world, kind, None);
    }
    start_with(world, old, &[0, 1]);
    let installer = |world: &World| {
        (0..2).find(|&host| status(world, host).is_some_and(|status| status.working))
    };
    until(world, token(world) * 2, "a node installs a view", |world| installer(world).is_some())?;

    let (coordinator_host, other) = if installer(world) == Some(0) { (0, 1) } else { (1, 0) };

    world.crash(coordinator_host);
    world.script = None;
    start_with(world, pair, &[coordinator_host]);
    let is_stored = |world: &World| world.hosts[other].cluster.config_version == 2;
    until(world, token(world) * 3, "the other node has stored the newer file", is_stored)?;
    world.crash(coordinator_host);
    wait_together(world, token(world) * 4, &[other])?;
    world.run_for(token(world) * 2)?;
    expect(world, !all_claim(world, &[other]), "it waits for all nodes")
}

/// n1 has the newer file, which names n1 and n2. n3 and n4 have an older one, and get quorum when
/// they stop hearing n1. So they send no refusals to n1, which has only their hellos to hold it
/// back when n2 starts.
fn heard_one_way(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[2, 3]);
    let newer = multicast_file(world, 2, &[0, 1]);
    let newer = Rc::new(newer);
    for host in &mut world.hosts[..2] {
        host.cluster = Rc::clone(&newer);
        host.config_agreed = true;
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

/// n2 crashes, and n1 keeps quorum while its next view waits for the vote of the quorum device.
/// Then n3 starts for the first time, with a file that names only n3. `multicast` is the setting in
/// that file.
fn during_a_view_change(world: &mut World, multicast: bool) -> Check {
    let timeout = token(world);
    start_hosts(world, &[0, 1]);
    until(world, timeout * 12, "two nodes have quorum", |world| all_claim(world, &[0, 1]))?;
    world.run_for(timeout * 8)?;

    world.crash(1);
    world.run_for(timeout * 3 / 2)?;
    let waits = !together(world, &[0]) && all_claim(world, &[0]);
    expect(world, waits, "the first node keeps quorum, and waits for the device")?;

    let file = Cluster { device_votes: 0, multicast, ..unicast_file(world, 1, &[2]) };
    start_with(world, file, &[2]);
    wait_together(world, timeout * 8, &[0])
}
