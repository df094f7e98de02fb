//! Checks how members reach the same state after a merge, also if nodes fail meanwhile
//! (`docs/spec/replicated-state.md`).
//!
//! When the members of a new view come from different views, they *sync*. Each multicasts a
//! *snapshot* of its own state, and when the last one is delivered, all members adopt all
//! snapshots. The first node of a view is its coordinator, which evicts members whose snapshot is
//! late.
//!
//! Any other message that is delivered during a sync is *held* until the sync ends. A real node
//! keeps such messages few, by refusing new group and port messages from its clients meanwhile. But
//! it still sends what was already in its queue, and requests such as joins.
//!
//! An interrupted sync must leave no trace. In other systems, a node that joined and died during
//! such a change left group members behind that only a restart of the whole cluster could remove.
//!
//! A message waits in its node's queue until it is *sent* into the *stream*, which is the order in
//! which all members deliver. `cluster.run()` sends and delivers everything, and `check_settled`
//! asserts that each node then lists exactly the clients that are still in a group.
//!
//! The tests observe the sync through process groups. The event
//! `g: [n1:100 n3:100] +n3:100 NodeUp` gives the new members of `g`, and says that process 100 of
//! node 3 has joined with its node. `g: n3:100#1 "text"` is the first message of that process.

use crate::cluster::{Cluster, TOKEN, node_id, process};
use bytes::Bytes;
use cman_replicated::{GroupEvent, Output};
use cman_types::Instant;
use core::time::Duration;

/// The session of the client on each node, and its process id.
const CLIENT: u64 = 1;
const PID: u32 = 100;

/// These tests make no random choices, so any seed will do.
const SEED: u64 = 1;

/// The size of the header of a snapshot: a zero byte, the epoch of the view, and the node id,
/// incarnation and salt of its coordinator.
const SNAPSHOT_HEADER_SIZE: usize = 1 + 8 + 4 + 8 + 16;

/// Returns a cluster in which node 3 has just merged with nodes 1 and 2. The snapshots are still in
/// the queues. On each node, the client is in the group `g`.
fn merging_cluster() -> Cluster {
    let mut cluster = Cluster::new(SEED);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
    for id in 1..=3 {
        cluster.join(id, CLIENT, "g", PID).unwrap();
        cluster.run();
    }
    cluster.view(&[1, 2, 3]);

    // Discard the events of the setup.
    for id in 1..=3 {
        cluster.received(id, CLIENT);
    }
    cluster
}

/// Moves all queued messages of a node into the stream, without delivering them.
fn send_all(cluster: &mut Cluster, id: u32) {
    while cluster.send(id) {}
}

fn deliver_all(cluster: &mut Cluster, id: u32) {
    while cluster.deliver(id) {}
}

/// If all snapshots were sent, the survivors deliver them before the next view. So they all see the
/// process of the dead node come and go (G-22, G-25).
#[test]
fn member_that_dies_during_a_sync_is_removed() {
    let mut cluster = merging_cluster();

    // Node 2 finishes the sync, while node 1 has delivered only the first snapshot.
    for id in 1..=3 {
        send_all(&mut cluster, id);
    }
    cluster.deliver(1);
    deliver_all(&mut cluster, 2);
    assert_eq!(cluster.members(2, "g").len(), 3);

    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run();
    for id in [1, 2] {
        let came_and_went =
            ["g: [n1:100 n2:100 n3:100] +n3:100 NodeUp", "g: [n1:100 n2:100] -n3:100 NodeDown"];
        assert_eq!(cluster.received(id, CLIENT), came_and_went);
    }
    cluster.check_settled(&[1, 2]);
}

/// A node that dies before the sync has ended must leave no ghost member behind (G-25).
#[test]
fn member_that_dies_before_its_snapshot_never_appears() {
    let mut cluster = merging_cluster();
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 2);
    deliver_all(&mut cluster, 1);

    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run();

    for id in [1, 2] {
        assert!(cluster.received(id, CLIENT).is_empty());
        assert_eq!(cluster.members(id, "g"), [process(1, 100), process(2, 100)]);
        assert!(!cluster.node(id).services.is_syncing());
    }
    cluster.check_settled(&[1, 2]);
}

/// The snapshots that are left over from the first view do not count in the second (G-20, G-21).
#[test]
fn an_interrupted_sync_is_repeated_in_the_next_view() {
    let mut cluster = merging_cluster();

    // Nodes 2 and 3 still have their first snapshots in their queues when the next view comes.
    send_all(&mut cluster, 1);
    cluster.join(3, CLIENT, "h", PID).unwrap();
    cluster.start(4);
    cluster.view(&[1, 2, 3, 4]);
    assert_eq!(cluster.node(3).queue.len(), 3, "two snapshots and a join");

    cluster.run();
    let all = "g: [n1:100 n2:100 n3:100]";
    assert_eq!(cluster.received(1, CLIENT), [format!("{all} +n3:100 NodeUp")]);
    let received = cluster.received(3, CLIENT);
    assert_eq!(received[0], format!("{all} +n1:100 NodeUp +n2:100 NodeUp"));
    assert_eq!(received[1], "h: [n3:100] +n3:100 Join");
    cluster.check_settled(&[1, 2, 3, 4]);
}

/// A snapshot counts only in the view for which it was taken (G-21).
#[test]
fn late_snapshot_is_ignored() {
    let mut cluster = merging_cluster();

    // Node 3's snapshot, which lists its process, is delayed. The process leaves meanwhile.
    let snapshot = cluster.node(3).queue.pop_front().unwrap();
    cluster.leave(3, CLIENT, "g").unwrap();
    send_all(&mut cluster, 3);
    deliver_all(&mut cluster, 3);
    cluster.view(&[1, 2, 3]);
    assert_eq!(cluster.received(3, CLIENT), ["g: [] -n3:100 Leave"]);

    // The old snapshot turns up in the next view, and must not bring the process back.
    cluster.node(3).queue.push_front(snapshot);
    cluster.run();
    assert_eq!(cluster.members(1, "g"), [process(1, 100), process(2, 100)]);
    cluster.check_settled(&[1, 2, 3]);
}

/// A restarted node has lost its state, so each run of its daemon, an *incarnation*, counts as a
/// different member (G-20).
#[test]
fn new_incarnation_needs_a_sync() {
    let mut cluster = Cluster::formed(2);
    cluster.join(2, CLIENT, "g", PID).unwrap();
    cluster.run();

    // The view even claims that both nodes come from the same previous view.
    cluster.crash(2);
    cluster.start(2);
    cluster.view_with(&[1, 2], |_| vec![node_id(1), node_id(2)]);
    assert!(cluster.node(1).services.is_syncing());
    assert!(cluster.members(1, "g").is_empty());

    cluster.run();
    cluster.check_settled(&[1, 2]);
}

/// Members that all come from the same synced view still have the same state (G-20).
#[test]
fn synchronised_members_need_no_sync() {
    let mut cluster = Cluster::formed(3);
    cluster.join(1, CLIENT, "g", PID).unwrap();
    cluster.run();

    // No snapshots are queued, and the second view is reported as synced at once.
    cluster.view(&[2, 3]);
    for id in [2, 3] {
        assert!(cluster.node(id).queue.is_empty());
        assert!(!cluster.node(id).services.is_syncing());
        assert_eq!(cluster.node(id).synced.len(), 2);
        assert!(cluster.members(id, "g").is_empty());
    }
}

/// Nodes 2 and 3 come from the same view, but do not have the same state yet (G-20).
#[test]
fn view_that_ended_before_its_sync_needs_another() {
    let mut cluster = merging_cluster();
    cluster.view(&[2, 3]);
    assert!(cluster.node(2).services.is_syncing() && cluster.node(3).services.is_syncing());

    cluster.run();
    assert_eq!(
        cluster.received(2, CLIENT),
        ["g: [n2:100] -n1:100 NodeDown", "g: [n2:100 n3:100] +n3:100 NodeUp"]
    );
    cluster.check_settled(&[2, 3]);
}

/// Messages that are delivered before the last snapshot take effect after the sync, in order
/// (G-23).
#[test]
fn messages_during_a_sync_are_held() {
    let mut cluster = merging_cluster();
    cluster.send_text(1, CLIENT, "g", "one").unwrap();
    cluster.leave(1, CLIENT, "g").unwrap();
    cluster.send_text(3, CLIENT, "g", "three").unwrap();

    // Only the snapshot of node 2 is missing.
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 3);
    deliver_all(&mut cluster, 3);
    assert!(cluster.received(3, CLIENT).is_empty());
    assert!(cluster.node(3).services.held_bytes() > 0);

    cluster.run();
    let received = [
        "g: [n1:100 n2:100 n3:100] +n1:100 NodeUp +n2:100 NodeUp",
        "g: n1:100#1 \"one\"",
        "g: [n2:100 n3:100] -n1:100 Leave",
        "g: n3:100#1 \"three\"",
    ];
    assert_eq!(cluster.received(3, CLIENT), received);
    assert_eq!(cluster.node(3).services.held_bytes(), 0);
}

/// The end of a sync reports the membership changes, then that the view is synced, and then the
/// held messages (G-22).
#[test]
fn synced_event_comes_between_the_view_and_messages() {
    let mut cluster = merging_cluster();
    cluster.send_text(3, CLIENT, "g", "held").unwrap();
    for id in (1..=3).rev() {
        send_all(&mut cluster, id);
    }

    // The stream is delivered to a copy of node 3's state, so that the test sees the raw outputs.
    let mut services = cluster.node(3).services.clone();
    for sent in &cluster.streams.last().unwrap().sequence {
        services.on_deliver(sent.sender, sent.payload.clone());
    }

    let received: Vec<_> = core::iter::from_fn(|| services.poll()).collect();
    let [
        Output::Group { event: GroupEvent::Config(_), .. },
        Output::Synced { view },
        Output::Group { event: GroupEvent::Message(_), .. },
    ] = &received[..]
    else {
        panic!("{received:?}")
    };
    assert_eq!(*view, cluster.streams.last().unwrap().view.id);
}

/// In the best case, all other messages wait in their senders' queues until the sync has ended. No
/// receiver then has to hold anything (G-23).
#[test]
fn nothing_is_held_if_nodes_send_only_snapshots() {
    let mut cluster = merging_cluster();
    cluster.sends_only_snapshots_in_sync = true;
    for id in 1..=3 {
        cluster.send_text(id, CLIENT, "g", "text").unwrap();
    }

    // The main check is in `Cluster::check_invariants`. With the flag above, it asserts after each
    // step of this run that `held_bytes()` is 0.
    cluster.run();

    // The client gets one membership change and the three messages.
    assert_eq!(cluster.received(3, CLIENT).len(), 4);
    cluster.check_settled(&[1, 2, 3]);
}

/// If a sync is interrupted, a node applies only the held messages from its own side of the merge
/// (G-25).
#[test]
fn held_messages_are_delivered_on_the_own_side() {
    let mut cluster = merging_cluster();
    cluster.send_text(1, CLIENT, "g", "one").unwrap();
    cluster.send_text(3, CLIENT, "g", "three").unwrap();
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 3);
    cluster.run_without(2);

    // Node 2 has not sent its snapshot when the next view comes.
    cluster.node(2).mute = true;
    cluster.view(&[1, 2, 3]);
    assert_eq!(cluster.received(1, CLIENT), ["g: n1:100#1 \"one\""]);
    assert_eq!(cluster.received(2, CLIENT), ["g: n1:100#1 \"one\""]);
    assert_eq!(cluster.received(3, CLIENT), ["g: n3:100#1 \"three\""]);

    cluster.node(2).mute = false;
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// Node 1 was on the side of node 2, and so applies its held message. Node 3 was not (G-25).
#[test]
fn held_messages_of_a_lost_node_precede_its_removal() {
    let mut cluster = merging_cluster();
    cluster.send_text(2, CLIENT, "g", "last").unwrap();
    send_all(&mut cluster, 2);

    cluster.crash(2);
    cluster.view(&[1, 3]);
    assert_eq!(
        cluster.received(1, CLIENT),
        ["g: n2:100#1 \"last\"", "g: [n1:100] -n2:100 NodeDown"]
    );
    assert!(cluster.received(3, CLIENT).is_empty());
}

/// A member has the time `TOKEN` for its snapshot. The others then continue without it (G-24).
#[test]
fn silent_member_is_evicted() {
    let mut cluster = merging_cluster();
    cluster.node(2).mute = true;
    cluster.run();

    cluster.wait(TOKEN - Duration::from_millis(1));
    assert!(cluster.node(1).evicted.is_empty());
    cluster.wait(Duration::from_millis(1));
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
    assert!(cluster.node(3).evicted.is_empty(), "only the coordinator evicts");
    cluster.wait(TOKEN);
    assert_eq!(cluster.node(1).evicted, [node_id(2), node_id(2)], "the demand is repeated");

    // Once node 2 is out of the view, the sync succeeds and the demands stop.
    cluster.view(&[1, 3]);
    cluster.run();
    cluster.check_settled(&[1, 3]);
    cluster.wait(TOKEN * 2);
    assert_eq!(cluster.node(1).evicted.len(), 2);
}

/// The deadline is counted from the installation of the view, and ends with that view (G-24).
#[test]
fn each_view_has_its_own_deadline() {
    let mut cluster = merging_cluster();
    cluster.run_without(2);
    cluster.wait(TOKEN - Duration::from_millis(1));

    // Just before the deadline, a new view comes. Node 2 stays silent.
    cluster.start(4);
    cluster.view(&[4]);
    cluster.view(&[1, 2, 3, 4]);
    cluster.node(2).mute = true;
    cluster.run();

    cluster.wait(TOKEN - Duration::from_millis(1));
    assert!(cluster.node(1).evicted.is_empty(), "the deadline of the first view does not count");
    cluster.wait(Duration::from_millis(1));
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
}

/// After an interrupted sync, the state is exactly the same as if no message of that sync had been
/// delivered. No snapshot, held operation, deadline or membership remains (G-25).
#[test]
fn an_interrupted_sync_leaves_nothing_behind() {
    let untouched = interrupted_merge(|_| {});
    let half_synced = interrupted_merge(|cluster| {
        // Nodes 1 and 3 send their snapshots. That of node 2 is missing, so the sync goes on.
        for id in [1, 3] {
            send_all(cluster, id);
        }

        // Starting from an empty queue, node 3 sends just a join and a message, which are held.
        cluster.node(3).queue.clear();
        let other_client = 2;
        let other_pid = 300;
        cluster.join(3, other_client, "stale_entries", other_pid).unwrap();
        cluster.send_text(3, CLIENT, "g", "held").unwrap();
        send_all(cluster, 3);
        for id in 1..=3 {
            deliver_all(cluster, id);
        }

        for id in [1, 2] {
            assert!(cluster.node(id).services.is_syncing());
            assert!(cluster.node(id).services.held_bytes() > 0);
        }
    });

    for id in [1, 2] {
        let state = &half_synced.nodes[&id].services;
        assert_eq!(*state, untouched.nodes[&id].services);
        assert_eq!(state.held_bytes(), 0);
        assert_eq!(state.due(), Instant::FAR);
    }
}

/// Lets node 3 join, runs `meanwhile` during the sync, and then lets node 3 die.
fn interrupted_merge(meanwhile: impl Fn(&mut Cluster)) -> Cluster {
    let mut cluster = merging_cluster();
    meanwhile(&mut cluster);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run();
    cluster.check_settled(&[1, 2]);
    for id in [1, 2] {
        assert!(cluster.received(id, CLIENT).is_empty(), "clients see nothing of node 3");
    }
    cluster
}

/// If not even the coordinator's own snapshot is delivered, the members are not to blame (G-24).
#[test]
fn nobody_is_evicted_while_the_stream_is_stalled() {
    let mut cluster = merging_cluster();
    cluster.wait(TOKEN * 2);
    assert!(cluster.node(1).evicted.is_empty());

    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// Returns a snapshot for the same view as `snapshot` that lists only these processes, all in `g`.
fn snapshot_with_members(snapshot: &Bytes, pids: &[u8]) -> Bytes {
    // The part for groups has the tag 1 and a length. It consists of a count, and of a name and a
    // process id for each membership.
    let count = [0, 0, 0, u8::try_from(pids.len()).unwrap()];
    let groups = pids.iter().flat_map(|pid| [1, b'g', 0, 0, 0, *pid]).collect::<Vec<_>>();
    let tag_and_length = [1, 0, 0, 0, u8::try_from(count.len() + groups.len()).unwrap()];
    [&snapshot[..SNAPSHOT_HEADER_SIZE], &tag_and_length, &count, &groups].concat().into()
}

/// A snapshot that cannot be decoded counts as missing (G-24).
#[test]
fn member_with_a_malformed_snapshot_is_evicted() {
    let mut cluster = merging_cluster();

    // In place of its snapshot, node 2 sends four malformed ones: one that lacks its last byte, one
    // that claims a huge part, a lone first byte, and an empty message.
    let snapshot = cluster.node(2).queue.front().unwrap().clone();
    let shortened = snapshot.slice(..snapshot.len() - 1);
    let oversized = Bytes::from([&snapshot[..SNAPSHOT_HEADER_SIZE], &[255; 99]].concat());
    *cluster.node(2).queue.front_mut().unwrap() = shortened;
    cluster.node(2).queue.extend([oversized, Bytes::from_static(&[0]), Bytes::new()]);

    cluster.run();
    cluster.wait(TOKEN);
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
}

/// A later release may add parts to its snapshot (G-21).
#[test]
fn unknown_parts_of_a_snapshot_are_skipped() {
    let mut cluster = merging_cluster();

    // Node 2 appends a part with the unknown tag 200, and a length of two bytes.
    let snapshot = cluster.node(2).queue.pop_front().unwrap();
    let extended = Bytes::from([&snapshot[..], &[200, 0, 0, 0, 2, 1, 2]].concat());
    cluster.node(2).queue.push_front(extended);

    // The sync ends only if the others accept that snapshot.
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// Only the first snapshot of a member counts (G-21, G-22).
#[test]
fn a_second_snapshot_of_a_node_is_ignored() {
    let mut cluster = merging_cluster();

    // Node 2 sends its true snapshot, and then one without any members.
    let snapshot = cluster.node(2).queue.front().unwrap().clone();
    cluster.node(2).queue.push_back(snapshot_with_members(&snapshot, &[]));
    cluster.send(2);
    cluster.send(2);

    // If the second one counted, the process of node 2 would be missing from `g`.
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// Each node is the authority on its own processes, even for the nodes on its own side (G-22).
#[test]
fn a_snapshot_replaces_what_others_knew_of_its_sender() {
    let mut cluster = merging_cluster();

    // Node 2 reports the processes 7 and 8 in place of 100, which no correct node would do.
    let snapshot = cluster.node(2).queue.pop_front().unwrap();
    cluster.node(2).queue.push_front(snapshot_with_members(&snapshot, &[7, 8]));
    cluster.send(2);
    cluster.run_without(2);

    let mut received = cluster.received(1, CLIENT);
    assert_eq!(received.remove(0), "g: [n1:100] -n2:100 ProcessDown");
    assert_eq!(received, ["g: [n1:100 n2:7 n2:8 n3:100] +n2:7 NodeUp +n2:8 NodeUp +n3:100 NodeUp"]);
    assert_eq!(cluster.members(1, "g"), cluster.members(3, "g"));
}

/// Requests that were made before the first view are delivered in it.
#[test]
fn a_node_alone_needs_no_sync() {
    let mut cluster = Cluster::new(SEED);
    cluster.start(1);
    cluster.join(1, CLIENT, "g", PID).unwrap();
    cluster.send_text(1, CLIENT, "g", "early").unwrap();

    cluster.view(&[1]);
    assert!(!cluster.node(1).services.is_syncing());
    cluster.run();
    assert_eq!(cluster.received(1, CLIENT), ["g: [n1:100] +n1:100 Join", "g: n1:100#1 \"early\""]);
}
