//! Checks that messages which no correct node would send cause no panic, and change only the state
//! that belongs to their sender. Anyone who has the cluster's key can send arbitrary bytes.
//!
//! In most tests node 3 is the hostile sender, and nodes 1 and 2 are its victims. A *sync* is the
//! exchange of snapshots at the start of a view, during which nodes hold other messages back.

use crate::cluster::{Cluster, group, node_id, process};
use bytes::Bytes;
use cman_replicated::{
    BarrierName, BarrierOptions, BarrierRequest, FenceRequest, FenceStep, GroupRequest, Output,
    PortRequest, ReplicatedState, Session,
};
use cman_types::{Instant, Prng};
use proptest::{collection::vec, prelude::*};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The first two bytes of a message are its *service*, a part of the replicated state, and the kind
/// of its operation.
const GROUP_SERVICE: u8 = 1;
const KIND_JOIN: u8 = 1;
const KIND_DIED: u8 = 3;

// The sessions of the clients. Each node has its own.
const GROUP_CLIENT: u64 = 1;
const OTHER_CLIENT: u64 = 2;
const PORT_CLIENT: u64 = 3;

/// The barrier `b` needs this many nodes, so the hostile node cannot complete it by arriving.
const BARRIER_NODES: u32 = 3;

/// Returns three nodes in one view, each with process 100 in the group `g`. Node 1 also has port
/// 11, and waits at the barrier `b`.
fn busy_cluster() -> Cluster {
    let mut cluster = Cluster::formed(3);
    for id in 1..=3 {
        cluster.join(id, GROUP_CLIENT, "g", 100).unwrap();
    }
    register_and_wait(&mut cluster, 1, BARRIER_NODES);
    cluster.request_service(1, PORT_CLIENT, PortRequest::Bind { port: 11 }).unwrap();
    cluster.run();
    cluster
}

/// Like [`busy_cluster`], but node 3 has left and returned, and the sync for that has just begun.
fn syncing_cluster() -> Cluster {
    let mut cluster = busy_cluster();
    cluster.view(&[3]);
    cluster.view(&[1, 2, 3]);
    cluster
}

fn register_and_wait(cluster: &mut Cluster, id: u32, nodes: u32) {
    let name = BarrierName::new(b"b").unwrap();
    let options = BarrierOptions::default();
    let register = BarrierRequest::Register { name: name.clone(), nodes, options };
    cluster.request_service(id, OTHER_CLIENT, register).unwrap();
    cluster.request_service(id, OTHER_CLIENT, BarrierRequest::Wait { name }).unwrap();
}

fn deliver_from_node_3(cluster: &mut Cluster, bytes: Vec<u8>) {
    let hostile = cluster.node(3).id;
    for id in [1, 2] {
        cluster.node(id).services.on_deliver(hostile, Bytes::from(bytes.clone()));
    }
}

/// Checks that nodes 1 and 2 agree on the ports, the barriers, the fenced nodes and the members of
/// `g`, and that their own entries are intact.
fn check_victims_are_unharmed(cluster: &mut Cluster) {
    for id in [1, 2] {
        let services = &mut cluster.node(id).services;
        while services.poll().is_some() {}
        // No group has a member on a node that is outside the view.
        assert_eq!(services.stale_entries().count(), 0);
    }

    // Node 1 still has its port, and neither victim has gained one. Port 0 is always bound.
    let ports = |id| cluster.nodes[&id].services.all_ports().collect::<Vec<_>>();
    assert_eq!(ports(1), ports(2));
    let ports_of =
        |id| cluster.nodes[&1].services.ports(node_id(id)).unwrap().iter().collect::<Vec<_>>();
    assert_eq!(ports_of(1), [0, 11]);
    assert_eq!(ports_of(2), [0]);

    // The registration of node 1 remains, and its barrier is not complete.
    let registrations = |id| cluster.nodes[&id].services.barriers().collect::<Vec<_>>();
    assert_eq!(registrations(1), registrations(2));
    let is_kept = registrations(1)
        .iter()
        .any(|(name, node, _)| name.as_bytes() == b"b" && *node == node_id(1));
    assert!(is_kept, "{:?}", registrations(1));

    let fenced = |id| cluster.nodes[&id].services.all_fenced().collect::<Vec<_>>();
    assert_eq!(fenced(1), fenced(2));

    let members = cluster.members(1, "g");
    assert_eq!(members, cluster.members(2, "g"));
    assert!(members.starts_with(&[process(1, 100), process(2, 100)]), "{members:?}");
}

/// Returns valid messages of node 3 for several services, as raw material for corrupted ones.
fn valid_messages() -> Vec<Bytes> {
    let mut cluster = syncing_cluster();
    cluster.join(3, OTHER_CLIENT, "h", 7).unwrap();
    cluster.send_text(3, OTHER_CLIENT, "h", "text").unwrap();
    cluster.leave(3, OTHER_CLIENT, "h").unwrap();
    cluster.request_service(3, OTHER_CLIENT, PortRequest::Bind { port: 11 }).unwrap();
    let message = PortRequest::Send { to: None, port: 11, payload: "text".into() };
    cluster.request_service(3, OTHER_CLIENT, message).unwrap();
    cluster.close(3, OTHER_CLIENT);
    cluster.close(3, GROUP_CLIENT);
    register_and_wait(&mut cluster, 3, BARRIER_NODES);
    let step = FenceStep::Done { at: 1, agent: Bytes::from_static(b"agent"), period: None };
    cluster.request_service(3, OTHER_CLIENT, FenceRequest { node: node_id(2), step }).unwrap();

    cluster.node(3).queue.iter().cloned().collect()
}

proptest! {
    #[test]
    fn random_messages_do_no_harm(
        syncing: bool,
        service in 0u8..6,
        messages in vec(vec(any::<u8>(), 0..80), 1..20),
    ) {
        let mut cluster = if syncing { syncing_cluster() } else { busy_cluster() };
        for message in messages {
            deliver_from_node_3(&mut cluster, message.clone());
            // Few random messages get past the first byte, so try a low service number in front
            // too.
            deliver_from_node_3(&mut cluster, [&[service][..], &message].concat());
        }
        check_victims_are_unharmed(&mut cluster);
    }

    #[test]
    fn corrupted_messages_do_no_harm(syncing: bool, seed: u64) {
        let mut cluster = if syncing { syncing_cluster() } else { busy_cluster() };
        let mut prng = Prng::new(seed);
        let valid = valid_messages();

        for _ in 0..20 {
            let mut bytes = valid[prng.below(valid.len() as u64) as usize].to_vec();
            // Up to three times, replace a byte, cut off the end, insert a byte or flip a bit.
            for _ in 0..prng.below(4) {
                let at = prng.below(bytes.len() as u64) as usize;
                match prng.below(4) {
                    0 => bytes[at] = prng.next_u64() as u8,
                    1 => bytes.truncate(at.max(1)),
                    2 => bytes.insert(at, prng.next_u64() as u8),
                    _ => bytes[at] ^= 1 << prng.below(8),
                }
            }
            deliver_from_node_3(&mut cluster, bytes);
        }
        check_victims_are_unharmed(&mut cluster);
    }
}

/// An operation names no node, and always applies to its sender (G-08).
#[test]
fn node_acts_only_for_its_own_processes() {
    let mut cluster = busy_cluster();

    // Node 3 sends the messages that node 2 would send if its process left or died.
    cluster.leave(2, GROUP_CLIENT, "g").unwrap();
    let leave = cluster.node(2).queue.pop_front().unwrap().to_vec();
    let mut died = leave.clone();
    died[1] = KIND_DIED;
    deliver_from_node_3(&mut cluster, leave);
    deliver_from_node_3(&mut cluster, died);

    // Only node 3's own process has left.
    assert_eq!(cluster.members(1, "g"), [process(1, 100), process(2, 100)]);
}

/// A message is dropped if the process that it names is not in the group (G-06).
#[test]
fn only_members_send_to_a_group() {
    let mut cluster = busy_cluster();
    cluster.send_text(3, GROUP_CLIENT, "g", "text").unwrap();
    let message = cluster.node(3).queue.pop_front().unwrap().to_vec();

    // Byte 7 is the lowest byte of the process id, which becomes 101.
    let mut from_non_member = message.clone();
    from_non_member[7] += 1;
    deliver_from_node_3(&mut cluster, from_non_member);
    assert_eq!(cluster.node(1).services.poll(), None);

    // The unchanged message is passed on.
    deliver_from_node_3(&mut cluster, message);
    assert!(matches!(cluster.node(1).services.poll(), Some(Output::Group { .. })));
}

/// An *incarnation* is one run of a node's daemon. Only the one that is in the view, and has
/// finished the sync, may change state (G-08).
#[test]
fn other_incarnations_are_ignored() {
    let mut cluster = busy_cluster();
    cluster.join(3, OTHER_CLIENT, "h", 7).unwrap();
    let join = cluster.node(3).queue.pop_front().unwrap();

    let mut other_incarnation = cluster.node(3).id;
    other_incarnation.incarnation.0 += 1;
    cluster.node(1).services.on_deliver(other_incarnation, join);

    assert!(cluster.members(1, "h").is_empty());
}

/// The memberships of a node are limited, so that its snapshot fits into one message (G-13).
#[test]
fn memberships_are_bounded() {
    const MAX: u32 = 16_384;
    let mut cluster = Cluster::formed(2);
    let node_1 = cluster.node(1).id;
    // The names have the greatest possible length, 128 bytes.
    let name = |number: u32| format!("{number:0128}");
    let join = |number| GroupRequest::Join { group: group(&name(number)), pid: 1 };

    // Node 1 joins as many groups as it may, and refuses one more. The test bypasses the harness,
    // whose checks take time in proportion to the number of groups.
    for number in 0..MAX {
        let services = &mut cluster.node(1).services;
        services.on_client(Instant::ZERO, Session(GROUP_CLIENT), join(number).into()).unwrap();
        let Some(Output::Multicast { payload, .. }) = services.poll() else { panic!("no join") };
        services.on_deliver(node_1, payload.clone());
        services.poll();
        cluster.node(2).services.on_deliver(node_1, payload);
    }
    let services = &mut cluster.node(1).services;
    let refused = services
        .on_client(Instant::ZERO, Session(GROUP_CLIENT), join(MAX).into())
        .unwrap_err()
        .to_string();
    assert!(refused.contains("16384"), "{refused}");

    // If node 1 sends another join anyway, here of process 1 to the group `x`, node 2 ignores it.
    let one_more = Bytes::from_static(&[GROUP_SERVICE, KIND_JOIN, 1, b'x', 0, 0, 0, 1]);
    cluster.node(2).services.on_deliver(node_1, one_more.clone());
    assert_eq!(cluster.node(2).services.groups().count(), MAX as usize);

    // A new node gets all memberships from a snapshot of less than 3 MiB, and enforces the limit
    // too.
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    assert!(cluster.node(1).queue[0].len() < 3 << 20);
    cluster.run();
    assert_eq!(cluster.node(3).services.groups().count(), MAX as usize);
    cluster.node(3).services.on_deliver(node_1, one_more);
    assert_eq!(cluster.node(3).services.groups().count(), MAX as usize);

    // A process that leaves frees its place.
    let leave = GroupRequest::Leave { group: group(&name(7)) };
    let services = &mut cluster.node(1).services;
    services.on_client(Instant::ZERO, Session(GROUP_CLIENT), leave.into()).unwrap();
    let Some(Output::Multicast { payload, .. }) = services.poll() else { panic!("no leave") };
    services.on_deliver(node_1, payload);
    services.on_client(Instant::ZERO, Session(GROUP_CLIENT), join(MAX).into()).unwrap();
    while let Some(out) = services.poll() {
        if let Output::Multicast { payload, .. } = out {
            services.on_deliver(node_1, payload);
        }
    }
    assert_eq!(services.members(&group(&name(MAX))), [process(1, 1)]);
}

/// A copy of a state has the same hash, and a state that has advanced differs from its copy.
#[test]
fn states_can_be_cloned_compared_and_hashed() {
    let mut cluster = syncing_cluster();
    let hash = |services: &ReplicatedState| {
        let mut hasher = DefaultHasher::new();
        services.hash(&mut hasher);
        hasher.finish()
    };
    let before = cluster.node(1).services.clone();
    assert_eq!(hash(&before), hash(&cluster.node(1).services));

    cluster.run();
    assert_ne!(before, cluster.node(1).services);
    assert_ne!(hash(&before), hash(&cluster.node(1).services));
}
