//! Scenarios in which nodes start with different configuration files, which were copied by hand.
//!
//! Each side may then be a majority by its own file. Still, only one side may have quorum, as long
//! as the sides hear each other. The checkers of the simulator fail a run as soon as two
//! sides have quorum, so some scenarios need no assertion of their own.
//!
//! Nodes find each other by sending hellos: with multicast to all nodes, and otherwise only to the
//! nodes in their file. A node learns of a conflict from a hello with another file, or when its own
//! hello is refused. It then helps no side to gain quorum for a while. If a newer file names the
//! node, it takes that file over.
//!
//! Quorum rests on a lease, which the coordinator of a view (the agreed list of members) gives out
//! once a majority has promised not to support another side. A node "acts" when it has quorum. A
//! "token" is the token timeout, after which a silent member counts as dead.

use cman_types::Instant;
use std::rc::Rc;

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_have_quorum, allow_different_configurations, coordinator, expect, lose_frames, settle,
        split, start_hosts, status, stop_losing_frames, together, token_timeout, until,
        wait_together,
    },
    quorum_device::with_slow_device,
};
use crate::{cluster::Cluster, disk::DiskMode, violation::Check, world::World};

// The hosts of the nodes n1 to n5, as indices into `world.hosts`.
const N1: usize = 0;
const N2: usize = 1;
const N3: usize = 2;
const N4: usize = 3;
const N5: usize = 4;

// The values of `Cluster::multicast`.
const UNICAST: bool = false;
const MULTICAST: bool = true;

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
const CASES: [(&str, &str, usize, PlainSteps); 12] = [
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
    let complete = [("unicast", UNICAST), ("multicast", MULTICAST)].map(|(name, multicast)| {
        Scenario::new(
            format!("complete-beside-a-quorum-{name}"),
            "all nodes of an old file start beside a quorum that names one of them: they wait",
            Cluster::plain(4),
            move |world, _| complete_beside_a_quorum(world, multicast),
        )
    });

    // R-193 also holds during a view change. Each variant has a name, the transport of the cluster,
    // and the transport of the starting node.
    let transports = [
        ("unicast", UNICAST, UNICAST),
        ("multicast", MULTICAST, MULTICAST),
        ("mixed", MULTICAST, UNICAST),
    ];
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

/// Returns a file without multicast that names only the nodes of these hosts. Also tells the
/// checkers to expect different files.
fn unicast_file(world: &mut World, config_version: u64, named: &[usize]) -> Cluster {
    allow_different_configurations(world);
    Cluster {
        config_version,
        multicast: UNICAST,
        hosts: Some(world.hosts.iter().map(|host| host.node).collect()),
        votes: named.iter().map(|&host| (world.hosts[host].node, 1)).collect(),
        ..(*world.cluster()).clone()
    }
}

/// Like [`unicast_file`], but with multicast.
fn multicast_file(world: &mut World, config_version: u64, named: &[usize]) -> Cluster {
    Cluster { multicast: MULTICAST, ..unicast_file(world, config_version, named) }
}

/// Turns on two-node mode, in which either node has quorum alone once the two have met.
fn in_two_node_mode(file: Cluster) -> Cluster {
    Cluster { two_node: true, wait_for_all: true, ..file }
}

/// Copies the file to these hosts, and starts their nodes.
fn start_with(world: &mut World, file: Cluster, hosts: &[usize]) {
    let file = Rc::new(file);
    for &host in hosts {
        world.copy_config(host, &file);
        world.start(host);
    }
}

/// Stores the file on a host as one with which a cluster has already had quorum.
fn store_as_agreed(world: &mut World, file: &Rc<Cluster>, host: usize) {
    world.hosts[host].cluster = Rc::clone(file);
    world.hosts[host].config_agreed = true;
}

fn cut_between(world: &mut World, host: usize, others: &[usize]) {
    let paths: Vec<_> = others.iter().flat_map(|&other| [(host, other), (other, host)]).collect();
    world.cut(&paths);
}

fn restart(world: &mut World, host: usize) {
    world.crash(host);
    world.start(host);
}

/// Starts n3 and n4 with version 3 of the file, which names n2, n3 and n4, and waits for their
/// quorum.
fn start_new_nodes(world: &mut World, multicast: bool) -> Check {
    let newest = Cluster { multicast, ..unicast_file(world, 3, &[N2, N3, N4]) };
    start_with(world, newest, &[N3, N4]);
    until(world, token_timeout(world) * 4, "the new nodes have quorum", |world| {
        all_have_quorum(world, &[N3, N4])
    })
}

/// A cluster of three nodes gets two more. The operator copies the new file to one old node after
/// the other, and restarts it. The new nodes may be rejected meanwhile, and are started repeatedly.
fn copied_configuration(world: &mut World) -> Check {
    settle(world)?;
    allow_different_configurations(world);
    let newer = Rc::new(Cluster { config_version: 2, ..Cluster::plain(5) });
    for host in [N4, N5] {
        let (node, _) = newer.votes[host];
        let is_observed = false;
        world.add_host((*newer).clone(), node, is_observed);
    }

    for restarted in [N1, N2, N3] {
        for _ in 0..4 {
            start_hosts(world, &[N4, N5]);
            world.run_for(token_timeout(world))?;
        }
        world.crash(restarted);
        world.copy_config(restarted, &newer);
        world.start(restarted);
        world.run_for(token_timeout(world) * 3)?;
    }

    let all = [N1, N2, N3, N4, N5];
    start_hosts(world, &all);
    until(world, token_timeout(world) * 40, "all have quorum", |world| all_have_quorum(world, &all))
}

/// n3 and n4 have quorum. n1 and n2 start with two different older files, by which either of them
/// could act alone once they have met. Instead, n2 must join n3 and n4, whose file names it.
fn old_files_beside_a_quorum(world: &mut World) -> Check {
    start_new_nodes(world, UNICAST)?;

    let file_of_n1 = in_two_node_mode(unicast_file(world, 2, &[N1, N2]));
    start_with(world, file_of_n1, &[N1]);
    world.run_for(token_timeout(world))?;

    let file_of_n2 = in_two_node_mode(unicast_file(world, 1, &[N1, N2]));
    start_with(world, file_of_n2, &[N2]);
    world.run_for(token_timeout(world) * 10)?;

    expect(world, all_have_quorum(world, &[N2, N3, N4]), "the second old node joins the new ones")
}

/// n3 and n4 have quorum. n1 and n2 start with an older file that names only these two. Although no
/// node of that file is missing, they must not get a quorum of their own.
fn complete_beside_a_quorum(world: &mut World, multicast: bool) -> Check {
    start_new_nodes(world, multicast)?;

    let old = Cluster { multicast, ..unicast_file(world, 1, &[N1, N2]) };
    start_with(world, old, &[N1, N2]);
    world.run_for(token_timeout(world) * 10)?;

    expect(world, all_have_quorum(world, &[N2, N3, N4]), "the second old node joins the new ones")
}

/// n3 was removed from the cluster, but runs with its old file and key. Its conflict with n2 must
/// not keep the nodes of the newer file from getting quorum. n5 is down throughout.
fn removed_node_knows_a_member(world: &mut World) -> Check {
    const OLD_KEY: Option<u8> = Some(0);
    const NEW_KEY: Option<u8> = Some(2);

    let old = unicast_file(world, 1, &[N2, N3, N5]);
    start_with(world, old, &[N3]);

    // n1 and n2 stay in a view without quorum for a long time, until n4 completes their majority.
    let newer = unicast_file(world, 2, &[N1, N2, N4, N5]);
    for host in [N1, N2, N4] {
        // These nodes send with the new key, and can still read the datagrams of n3.
        world.hosts[host].keys = vec![NEW_KEY, OLD_KEY];
        start_with(world, newer.clone(), &[host]);
        if host == N4 {
            wait_together(world, token_timeout(world) / 2, &[N1, N2, N4])?;
        }
        world.run_for(token_timeout(world) * 10)?;
    }

    expect(
        world,
        all_have_quorum(world, &[N1, N2, N4]),
        "the nodes with the newer file have quorum",
    )
}

/// The lease of n1 rests on a promise of n2. Then n2 takes over a file that no longer names n1, and
/// restarts. n2 must still keep its promise, and give n3 no quorum until that lease has ended.
fn file_and_a_promise(world: &mut World) -> Check {
    // n1 and n2 get quorum, while n3 runs with the newer file behind a cut.
    split(world, &[N3]);
    let old = multicast_file(world, 1, &[N1, N2]);
    let newer = multicast_file(world, 2, &[N2, N3]);
    start_with(world, old, &[N1, N2]);
    store_as_agreed(world, &Rc::new(newer), N3);
    world.start(N3);
    until(world, token_timeout(world) * 4, "the old nodes have quorum", |world| {
        all_have_quorum(world, &[N1, N2])
    })?;
    world.run_for(token_timeout(world) * 2)?;

    // n2 restarts on the side of n3, and takes over the newer file. Its disk is slow, so that it
    // sends a hello meanwhile. The hello tells n3 that n2 hears it, so the conflict no longer keeps
    // n3 from getting quorum.
    world.heal();
    split(world, &[N1]);
    world.set_disk_mode(N2, DiskMode::Works(token_timeout(world) / 8));
    restart(world, N2);

    // A short cut keeps n2 from starting a view change with n3 now, which would delay their view
    // after the second restart.
    world.run_for(token_timeout(world) / 10)?;
    world.cut_for(token_timeout(world) / 5, vec![(N2, N3)]);
    let is_stored = |world: &World| world.hosts[N2].cluster.config_version == 2;
    until(world, token_timeout(world) * 4, "n2 has stored the configuration", is_stored)?;

    restart(world, N2);
    until(world, token_timeout(world) * 10, "n2 and n3 have quorum", |world| {
        all_have_quorum(world, &[N2, N3])
    })
}

/// n1 and n2 have the old file, but only n2 hears the nodes with the newer one. Since n2 knows of
/// the conflict, it must not help n1 to get quorum.
fn known_to_a_candidate(world: &mut World) -> Check {
    cut_between(world, N1, &[N3, N4]);
    let old = multicast_file(world, 1, &[N1, N2]);
    let newer = multicast_file(world, 2, &[N3, N4]);
    start_with(world, old.clone(), &[N2]);
    start_with(world, newer.clone(), &[N3]);
    world.run_for(token_timeout(world) * 3)?;

    start_with(world, old, &[N1]);
    world.run_for(token_timeout(world) * 2)?;
    expect(world, !all_have_quorum(world, &[N1]), "the old nodes have no quorum")?;

    start_with(world, newer, &[N4]);
    until(world, token_timeout(world) * 4, "the new nodes have quorum", |world| {
        all_have_quorum(world, &[N3, N4])
    })
}

/// n1 and n2 form a view, but have no quorum yet, because they have only just started and n5 is
/// missing. Then n3 and n4 start with a newer file. The coordinator of the view does not hear them,
/// so its other member has to keep it from getting quorum.
fn known_to_a_member(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[N1, N2, N5]);
    let newer = multicast_file(world, 2, &[N3, N4]);
    start_with(world, old, &[N1, N2]);
    wait_together(world, token_timeout(world), &[N1, N2])?;

    cut_between(world, coordinator(world), &[N3, N4]);
    start_with(world, newer, &[N3, N4]);
    world.run_for(token_timeout(world) * 4)?;

    expect(world, all_have_quorum(world, &[N3, N4]), "the new nodes have quorum")
}

/// n1 is refused by a quorum that has version 3 of the file. It must remember the refusal even
/// after it has taken over version 2 from another node.
fn file_after_a_refusal(world: &mut World) -> Check {
    start_new_nodes(world, MULTICAST)?;
    let version_1 = multicast_file(world, 1, &[N1, N2]);
    start_with(world, version_1, &[N1]);
    world.run_for(token_timeout(world))?;

    // n3 and n4, which have quorum, are cut off for the rest of the run. That is shorter than the
    // time for which n1 must remember their refusal.
    split(world, &[N1, N2]);
    world.run_for(token_timeout(world) * 3)?;
    let version_2 = multicast_file(world, 2, &[N1, N2]);
    start_with(world, version_2, &[N2]);
    world.run_for(token_timeout(world) * 3)?;

    expect(world, !all_have_quorum(world, &[N1]), "the old nodes have no quorum")
}

/// No node of the old file is missing when n1 and n2 start, so they could have quorum at once. The
/// answer to their first hello has to stop them.
fn without_a_common_node(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[N1, N2]);
    let newer = multicast_file(world, 2, &[N3, N4]);
    start_with(world, newer, &[N3, N4]);
    until(world, token_timeout(world) * 4, "the new nodes have quorum", |world| {
        all_have_quorum(world, &[N3, N4])
    })?;

    world.run_for(token_timeout(world) / 100)?;
    start_with(world, old, &[N1, N2]);
    world.run_for(token_timeout(world) * 3)?;

    expect(world, all_have_quorum(world, &[N3, N4]), "the new nodes keep quorum")
}

/// n1 and n2 have quorum by a file that also names n4. n3 hears nothing from them, and has long
/// been waiting for n4 with a newer file in two-node mode. When n4 starts, the vote of n3 alone
/// would be enough for the pair, but it must not get quorum beside n1 and n2.
fn late_start(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[N1, N2, N4]);
    let pair = in_two_node_mode(unicast_file(world, 2, &[N3, N4]));
    start_with(world, old, &[N1, N2]);
    start_with(world, pair.clone(), &[N3]);
    until(world, token_timeout(world) * 4, "the old nodes have quorum", |world| {
        all_have_quorum(world, &[N1, N2])
    })?;

    // The random delay varies the time between the start of n4 and the next hello to it.
    let delay_percent = u32::try_from(world.prng.below(30)).unwrap_or(0);
    world.run_for(token_timeout(world) * 3 + token_timeout(world) * delay_percent / 100)?;
    start_with(world, pair, &[N4]);
    world.run_for(token_timeout(world) * 3)
}

/// Only n3 is named in both files. It starts with the old file, and takes over the newer one a
/// token later, at about the time when n1 and n2 can get quorum. Only one of the two pairs may get
/// it.
fn taken_over(world: &mut World) -> Check {
    let old = unicast_file(world, 1, &[N1, N2, N3]);
    let newer = unicast_file(world, 2, &[N3, N4]);
    start_with(world, newer, &[N4]);
    world.run_for(token_timeout(world) * 3)?;

    // As after a reboot, the nodes do not know when their earlier promises end. So each waits for
    // the length of a lease after its start, which delays the quorum of n1 and n2.
    for host in &mut world.hosts {
        host.promised_until = Instant::FAR;
    }
    start_with(world, old.clone(), &[N3]);

    let delay_percent = u32::try_from(20 + world.prng.below(20)).unwrap_or(0);
    world.run_for(token_timeout(world) * delay_percent / 100)?;
    start_with(world, old, &[N1, N2]);
    world.run_for(token_timeout(world) * 4)
}

/// In two-node mode, a node may act alone only after it has met its partner. A view that the two
/// have agreed on under an older file must not count as that meeting, even if a node installs it
/// after it has taken over the newer file.
fn file_after_a_confirmation(world: &mut World) -> Check {
    let old = Cluster { wait_for_all: true, ..multicast_file(world, 1, &[N1, N2, N3]) };
    let pair = in_two_node_mode(multicast_file(world, 2, &[N1, N2]));

    // n1 and n2 agree on a view, which has no quorum because it waits for n3. Only its coordinator
    // installs it, since the frames that would tell the other node are lost.
    for kind in ["Install", "Heartbeat"] {
        lose_frames(world, kind, None);
    }
    start_with(world, old, &[N1, N2]);
    let installer = |world: &World| {
        [N1, N2].into_iter().find(|&host| status(world, host).is_some_and(|status| status.working))
    };
    until(world, token_timeout(world) * 2, "a node installs a view", |world| {
        installer(world).is_some()
    })?;
    let (coordinator_host, other) = if installer(world) == Some(N1) { (N1, N2) } else { (N2, N1) };

    // The coordinator restarts with the newer file, passes it on, and crashes again.
    world.crash(coordinator_host);
    stop_losing_frames(world);
    start_with(world, pair, &[coordinator_host]);
    let is_stored = |world: &World| world.hosts[other].cluster.config_version == 2;
    until(world, token_timeout(world) * 3, "the other node has stored the newer file", is_stored)?;
    world.crash(coordinator_host);

    // The other node completes the old view, and then finds itself alone.
    wait_together(world, token_timeout(world) * 4, &[other])?;
    world.run_for(token_timeout(world) * 2)?;
    expect(world, !all_have_quorum(world, &[other]), "it waits for all nodes")
}

/// n3 and n4 get quorum by an old file, because they do not hear the nodes with the newer one. So
/// they send no refusals either. Their hellos alone must keep n1 and n2 from getting quorum.
fn heard_one_way(world: &mut World) -> Check {
    let old = multicast_file(world, 1, &[N3, N4]);
    let newer = Rc::new(multicast_file(world, 2, &[N1, N2]));
    for host in [N1, N2] {
        store_as_agreed(world, &newer, host);
    }
    world.start(N1);
    start_with(world, old, &[N3, N4]);
    world.run_for(token_timeout(world))?;

    // The paths are cut in one direction only.
    world.cut(&[(N1, N3), (N1, N4), (N2, N3), (N2, N4)]);
    until(world, token_timeout(world) * 6, "the old nodes have quorum", |world| {
        all_have_quorum(world, &[N3, N4])
    })?;

    world.start(N2);
    wait_together(world, token_timeout(world), &[N1, N2])?;
    world.run_for(token_timeout(world))
}

/// n2 crashes, and n1 keeps quorum while its next view waits for the vote of the quorum device (an
/// external server). Then n3 starts for the first time, with a file that names only n3, and must
/// not get quorum. `multicast` is the setting in that file.
fn during_a_view_change(world: &mut World, multicast: bool) -> Check {
    let timeout = token_timeout(world);
    start_hosts(world, &[N1, N2]);
    until(world, timeout * 12, "two nodes have quorum", |world| all_have_quorum(world, &[N1, N2]))?;
    world.run_for(timeout * 8)?;

    world.crash(N2);
    world.run_for(timeout * 3 / 2)?;
    let is_waiting = !together(world, &[N1]) && all_have_quorum(world, &[N1]);
    expect(world, is_waiting, "the first node keeps quorum, and waits for the device")?;

    let file = Cluster { device_votes: 0, multicast, ..unicast_file(world, 1, &[N3]) };
    start_with(world, file, &[N3]);
    wait_together(world, timeout * 8, &[N1])
}
