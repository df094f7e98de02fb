//! Bytes that no correct node sends: they change only state of their sender, and cause no panic.
//! (Every holder of the cluster's key can send anything.)

use crate::cluster::{Cluster, node_id, process};
use bytes::Bytes;
use cman_replicated::{
    BarrierName, BarrierOptions, BarrierRequest, FenceRequest, FenceStep, GroupRequest, Output,
    PortRequest, ReplicatedState, Session,
};
use cman_types::{Instant, Prng};
use proptest::{collection::vec, prelude::*};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Three nodes in one view, with a member of `g` on each, synchronised or during a sync.
fn with_members(syncing: bool) -> Cluster {
    let mut cluster = Cluster::formed(3);
    for id in 1..=3 {
        cluster.join(id, 1, "g", 100).unwrap();
    }
    // Two more than there will be.
    register_and_wait(&mut cluster, 1, 3);
    cluster.request_service(1, 3, PortRequest::Bind { port: 11 }).unwrap();
    cluster.run();
    if syncing {
        cluster.view(&[3]);
        cluster.view(&[1, 2, 3]);
    }
    cluster
}

fn register_and_wait(cluster: &mut Cluster, id: u32, nodes: u32) {
    let name = BarrierName::new(b"b").unwrap();
    let options = BarrierOptions::default();
    let register = BarrierRequest::Register { name: name.clone(), nodes, options };
    cluster.request_service(id, 2, register).unwrap();
    cluster.request_service(id, 2, BarrierRequest::Wait { name }).unwrap();
}

fn deliver_garbage(cluster: &mut Cluster, bytes: Vec<u8>) {
    let hostile = cluster.node(3).id;
    for id in [1, 2] {
        cluster.node(id).services.on_deliver(hostile, Bytes::from(bytes.clone()));
    }
}

/// After any input, nodes 1 and 2 agree, list only existing processes, and still list their own.
fn check(cluster: &mut Cluster) {
    for id in [1, 2] {
        let services = &mut cluster.node(id).services;
        while services.poll().is_some() {}
        assert_eq!(services.stale_entries().count(), 0);
    }
    // Node 1 still has its port, and no node claims a port of another one.
    let ports = |id| cluster.nodes[&id].services.all_ports().collect::<Vec<_>>();
    assert_eq!(ports(1), ports(2));
    let own = |node: u32| ports(1).iter().find(|(of, _)| *of == node_id(node)).map(|it| *it.1);
    assert!(own(1).is_some_and(|own| own.iter().eq([0, 11])), "{:?}", ports(1));
    assert!(own(2).is_some_and(|own| own.iter().eq([0])), "{:?}", ports(1));
    // The registration of node 1 remains, and its barrier is not complete.
    let registrations = |id| cluster.nodes[&id].services.barriers().collect::<Vec<_>>();
    assert_eq!(registrations(1), registrations(2));
    let one = node_id(1);
    let kept =
        registrations(1).iter().any(|(name, node, _)| name.as_bytes() == b"b" && *node == one);
    assert!(kept, "{:?}", registrations(1));
    let fenced = |id| cluster.nodes[&id].services.all_fenced().collect::<Vec<_>>();
    assert_eq!(fenced(1), fenced(2));
    let members = cluster.members(1, "g");
    assert_eq!(members, cluster.members(2, "g"));
    assert!(members.starts_with(&[process(1, 100), process(2, 100)]), "{members:?}");
}

/// Messages of correct nodes, from which the test makes malformed ones.
fn honest() -> Vec<Bytes> {
    let mut cluster = with_members(true);
    cluster.join(3, 2, "h", 7).unwrap();
    cluster.send_text(3, 2, "h", "text").unwrap();
    cluster.leave(3, 2, "h").unwrap();
    cluster.request_service(3, 2, PortRequest::Bind { port: 11 }).unwrap();
    let letter = PortRequest::Send { to: None, port: 11, payload: "text".into() };
    cluster.request_service(3, 2, letter).unwrap();
    cluster.close(3, 2);
    cluster.close(3, 1);
    register_and_wait(&mut cluster, 3, 3);
    let step = FenceStep::Done { at: 1, agent: Bytes::from_static(b"agent"), period: None };
    cluster.request_service(3, 2, FenceRequest { node: node_id(2), step }).unwrap();
    cluster.node(3).queue.iter().cloned().collect()
}

proptest! {
    #[test]
    fn any_bytes(syncing: bool, first in 0u8..6, messages in vec(vec(any::<u8>(), 0..80), 1..20)) {
        let mut cluster = with_members(syncing);
        for message in messages {
            deliver_garbage(&mut cluster, message.clone());
            deliver_garbage(&mut cluster, [&[first][..], &message].concat());
        }
        check(&mut cluster);
    }

    #[test]
    fn almost_honest_bytes(syncing: bool, seed: u64) {
        let mut cluster = with_members(syncing);
        let mut prng = Prng::new(seed);
        let honest = honest();
        for _ in 0..20 {
            let mut bytes = honest[prng.below(honest.len() as u64) as usize].to_vec();
            for _ in 0..prng.below(4) {
                let at = prng.below(bytes.len() as u64) as usize;
                match prng.below(4) {
                    0 => bytes[at] = prng.next_u64() as u8,
                    1 => bytes.truncate(at.max(1)),
                    2 => bytes.insert(at, prng.next_u64() as u8),
                    _ => bytes[at] ^= 1 << prng.below(8),
                }
            }
            deliver_garbage(&mut cluster, bytes);
        }
        check(&mut cluster);
    }
}

/// G-08: no node sends for processes of another one.
#[test]
fn node_acts_only_for_its_own_processes() {
    let mut cluster = with_members(false);
    // Node 3 sends the messages that node 2 would send if its process left, died or sent text.
    cluster.leave(2, 1, "g").unwrap();
    let leave = cluster.node(2).queue.pop_front().unwrap().to_vec();
    let mut died = leave.clone();
    died[1] = 3;
    deliver_garbage(&mut cluster, leave);
    deliver_garbage(&mut cluster, died);
    assert_eq!(cluster.members(1, "g"), [process(1, 100), process(2, 100)], "3 left, not 2");
}

/// G-06: only members send to a group.
#[test]
fn only_members_send_to_a_group() {
    let mut cluster = with_members(false);
    cluster.send_text(3, 1, "g", "text").unwrap();
    let message = cluster.node(3).queue.pop_front().unwrap().to_vec();
    let mut of_another = message.clone();
    of_another[7] += 1;
    deliver_garbage(&mut cluster, of_another);
    assert_eq!(cluster.node(1).services.poll(), None);
    deliver_garbage(&mut cluster, message);
    assert!(matches!(cluster.node(1).services.poll(), Some(Output::Group { .. })));
}

/// G-08: messages of a node outside of the view, or not synchronised, are ignored.
#[test]
fn other_incarnations_are_ignored() {
    let mut cluster = with_members(false);
    cluster.join(3, 2, "h", 7).unwrap();
    let join = cluster.node(3).queue.pop_front().unwrap();
    let mut other_incarnation = cluster.node(3).id;
    other_incarnation.incarnation.0 += 1;
    cluster.node(1).services.on_deliver(other_incarnation, join);
    assert!(cluster.members(1, "h").is_empty());
}

/// G-13: no node has more memberships than fit into its snapshot.
#[test]
fn memberships_are_bounded() {
    const MAX: u32 = 16_384;
    let mut cluster = Cluster::formed(2);
    let one = cluster.node(1).id;
    let name = |number: u32| format!("{number:0128}");
    let join = |number| GroupRequest::Join { group: crate::cluster::group(&name(number)), pid: 1 };
    for number in 0..MAX {
        let services = &mut cluster.node(1).services;
        services.on_client(Instant::ZERO, Session(1), join(number).into()).unwrap();
        let Some(Output::Multicast { payload, .. }) = services.poll() else { panic!("no join") };
        services.on_deliver(one, payload.clone());
        services.poll();
        cluster.node(2).services.on_deliver(one, payload);
    }
    let services = &mut cluster.node(1).services;
    let refused =
        services.on_client(Instant::ZERO, Session(1), join(MAX).into()).unwrap_err().to_string();
    assert!(refused.contains("16384"), "{refused}");

    // One more, from a node that does not count.
    let one_more = Bytes::from([&[1, 1, 1, b'x'][..], &[0, 0, 0, 1]].concat());
    cluster.node(2).services.on_deliver(one, one_more.clone());
    assert_eq!(cluster.node(2).services.groups().count(), MAX as usize);

    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    assert!(cluster.node(1).queue[0].len() < 3 << 20);
    cluster.run();
    assert_eq!(cluster.node(3).services.groups().count(), MAX as usize);
    cluster.node(3).services.on_deliver(one, one_more);
    assert_eq!(cluster.node(3).services.groups().count(), MAX as usize);

    // A process that leaves frees its place.
    let leave = GroupRequest::Leave { group: crate::cluster::group(&name(7)) };
    let services = &mut cluster.node(1).services;
    services.on_client(Instant::ZERO, Session(1), leave.into()).unwrap();
    let Some(Output::Multicast { payload, .. }) = services.poll() else { panic!("no leave") };
    services.on_deliver(one, payload);
    services.on_client(Instant::ZERO, Session(1), join(MAX).into()).unwrap();
    while let Some(out) = services.poll() {
        if let Output::Multicast { payload, .. } = out {
            services.on_deliver(one, payload);
        }
    }
    assert_eq!(services.members(&crate::cluster::group(&name(MAX))), [process(1, 1)]);
}

/// The model checker stores and compares whole states.
#[test]
fn a_state_is_a_value() {
    let mut cluster = with_members(true);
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
