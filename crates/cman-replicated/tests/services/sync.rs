//! Synchronises members after partitions merged, also when nodes fail meanwhile. In other systems a
//! node that joined and died during such a change left group members behind that could not be
//! removed, and operators had to reset the whole cluster.

use crate::cluster::{Cluster, TOKEN, node_id, process};
use bytes::Bytes;
use cman_replicated::{GroupEvent, Output};
use cman_types::Instant;
use core::time::Duration;

/// The bytes of a snapshot before those of services: a zero and the view.
const HEAD: usize = 1 + 8 + 4 + 8 + 16;

/// Nodes 1 and 2 in one view, node 3 in its own, with a member of `g` on each. Then all three enter
/// one view, and have sent nothing yet.
fn meeting() -> Cluster {
    let mut cluster = Cluster::new(1);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
    for id in 1..=3 {
        cluster.join(id, 1, "g", 100).unwrap();
        cluster.run();
    }
    cluster.view(&[1, 2, 3]);
    (1..=3).for_each(|id| drop(cluster.received(id, 1)));
    cluster
}

/// All queued messages of a node are sent, and no node has delivered them.
fn send_all(cluster: &mut Cluster, id: u32) {
    while cluster.send(id) {}
}

fn deliver_all(cluster: &mut Cluster, id: u32) {
    while cluster.deliver(id) {}
}

/// G-22, G-25: a node joins and dies, but its messages arrived. The end of the view ends the sync,
/// in the same way everywhere: the node joined and left.
#[test]
fn member_that_dies_during_a_sync_is_removed() {
    let mut cluster = meeting();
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
        assert_eq!(cluster.received(id, 1), came_and_went);
    }
    cluster.check_settled(&[1, 2]);
}

/// G-25: the ghost member. A node joins and dies before all members were synchronised.
#[test]
fn member_that_dies_before_its_snapshot_never_appears() {
    let mut cluster = meeting();
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 2);
    deliver_all(&mut cluster, 1);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run();
    for id in [1, 2] {
        assert!(cluster.received(id, 1).is_empty());
        assert_eq!(cluster.members(id, "g"), [process(1, 100), process(2, 100)]);
        assert!(!cluster.node(id).services.is_syncing());
    }
    cluster.check_settled(&[1, 2]);
}

/// G-20, G-21: the next view does the work again, and what is left over of the first does not
/// count in it.
#[test]
fn a_sync_that_was_cut_short_is_done_again() {
    let mut cluster = meeting();
    // Nodes 2 and 3 send the messages of the first view in the second one. Node 3 has one more.
    send_all(&mut cluster, 1);
    cluster.join(3, 1, "h", 100).unwrap();
    cluster.start(4);
    cluster.view(&[1, 2, 3, 4]);
    assert_eq!(cluster.node(3).queue.len(), 3, "two snapshots and a join");
    cluster.run();
    let all = "g: [n1:100 n2:100 n3:100]";
    assert_eq!(cluster.received(1, 1), [format!("{all} +n3:100 NodeUp")]);
    let received = cluster.received(3, 1);
    assert_eq!(received[0], format!("{all} +n1:100 NodeUp +n2:100 NodeUp"));
    assert_eq!(received[1], "h: [n3:100] +n3:100 Join");
    cluster.check_settled(&[1, 2, 3, 4]);
}

/// G-21: a snapshot of an earlier view is ignored.
#[test]
fn late_snapshot_is_ignored() {
    let mut cluster = meeting();
    let snapshot = cluster.node(3).queue.pop_front().unwrap();
    cluster.leave(3, 1, "g").unwrap();
    send_all(&mut cluster, 3);
    deliver_all(&mut cluster, 3);
    cluster.view(&[1, 2, 3]);
    assert_eq!(cluster.received(3, 1), ["g: [] -n3:100 Leave"]);
    cluster.node(3).queue.push_front(snapshot);
    cluster.run();
    assert_eq!(cluster.members(1, "g"), [process(1, 100), process(2, 100)]);
    cluster.check_settled(&[1, 2, 3]);
}

/// G-20: incarnations are synchronised, not nodes.
#[test]
fn new_incarnation_is_not_synchronised() {
    let mut cluster = Cluster::formed(2);
    cluster.join(2, 1, "g", 100).unwrap();
    cluster.run();
    cluster.crash(2);
    cluster.start(2);
    cluster.view_with(&[1, 2], |_| vec![node_id(1), node_id(2)]);
    assert!(cluster.node(1).services.is_syncing());
    assert!(cluster.members(1, "g").is_empty());
    cluster.run();
    cluster.check_settled(&[1, 2]);
}

/// G-20: there is no sync if all members come from one view and are synchronised.
#[test]
fn synchronised_members_need_no_sync() {
    let mut cluster = Cluster::formed(3);
    cluster.join(1, 1, "g", 100).unwrap();
    cluster.run();
    cluster.view(&[2, 3]);
    for id in [2, 3] {
        assert!(cluster.node(id).queue.is_empty());
        assert!(!cluster.node(id).services.is_syncing());
        assert_eq!(cluster.node(id).synced.len(), 2);
        assert!(cluster.members(id, "g").is_empty());
    }
}

/// G-20: they come from one view that ended before its sync, so they need one.
#[test]
fn view_that_ended_before_its_sync_needs_another() {
    let mut cluster = meeting();
    cluster.view(&[2, 3]);
    assert!(cluster.node(2).services.is_syncing() && cluster.node(3).services.is_syncing());
    cluster.run();
    assert_eq!(
        cluster.received(2, 1),
        ["g: [n2:100] -n1:100 NodeDown", "g: [n2:100 n3:100] +n3:100 NodeUp"]
    );
    cluster.check_settled(&[2, 3]);
}

/// G-23: messages that are delivered before all snapshots come after the change, in their order.
#[test]
fn messages_during_a_sync_are_held() {
    let mut cluster = meeting();
    cluster.send_text(1, 1, "g", "one").unwrap();
    cluster.leave(1, 1, "g").unwrap();
    cluster.send_text(3, 1, "g", "three").unwrap();
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 3);
    deliver_all(&mut cluster, 3);
    assert!(cluster.received(3, 1).is_empty());
    assert!(cluster.node(3).services.held_bytes() > 0);
    cluster.run();
    let received = [
        "g: [n1:100 n2:100 n3:100] +n1:100 NodeUp +n2:100 NodeUp",
        "g: n1:100#1 \"one\"",
        "g: [n2:100 n3:100] -n1:100 Leave",
        "g: n3:100#1 \"three\"",
    ];
    assert_eq!(cluster.received(3, 1), received);
    assert_eq!(cluster.node(3).services.held_bytes(), 0);
}

/// G-22: the changes of the view, then that it is synced, then what was held.
#[test]
fn synced_event_comes_between_the_view_and_messages() {
    let mut cluster = meeting();
    cluster.send_text(3, 1, "g", "held").unwrap();
    (1..=3).rev().for_each(|id| send_all(&mut cluster, id));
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

/// G-23: if each node sends only its snapshot, no node holds operations.
#[test]
fn nothing_waits_where_parts_come_first() {
    let mut cluster = meeting();
    cluster.gated = true;
    for id in 1..=3 {
        cluster.send_text(id, 1, "g", "text").unwrap();
    }
    cluster.run();
    assert_eq!(cluster.received(3, 1).len(), 4);
    cluster.check_settled(&[1, 2, 3]);
}

/// G-25: operations that were held when the sync ended early are delivered to nodes that know the
/// sender.
#[test]
fn held_messages_are_delivered_on_the_own_side() {
    let mut cluster = meeting();
    cluster.send_text(1, 1, "g", "one").unwrap();
    cluster.send_text(3, 1, "g", "three").unwrap();
    send_all(&mut cluster, 1);
    send_all(&mut cluster, 3);
    cluster.run_without(2);
    cluster.node(2).mute = true;
    cluster.view(&[1, 2, 3]);
    assert_eq!(cluster.received(1, 1), ["g: n1:100#1 \"one\""]);
    assert_eq!(cluster.received(2, 1), ["g: n1:100#1 \"one\""]);
    assert_eq!(cluster.received(3, 1), ["g: n3:100#1 \"three\""]);
    cluster.node(2).mute = false;
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// G-25: this includes the last messages of a lost node, before its loss.
#[test]
fn held_last_words_come_before_the_loss() {
    let mut cluster = meeting();
    cluster.send_text(2, 1, "g", "last").unwrap();
    send_all(&mut cluster, 2);
    cluster.crash(2);
    cluster.view(&[1, 3]);
    assert_eq!(cluster.received(1, 1), ["g: n2:100#1 \"last\"", "g: [n1:100] -n2:100 NodeDown"]);
    assert!(cluster.received(3, 1).is_empty());
}

/// G-24: the coordinator evicts a node that does not send its snapshot in time, and the others
/// continue.
#[test]
fn silent_member_is_evicted() {
    let mut cluster = meeting();
    cluster.node(2).mute = true;
    cluster.run();
    cluster.wait(TOKEN - Duration::from_millis(1));
    assert!(cluster.node(1).evicted.is_empty());
    cluster.wait(Duration::from_millis(1));
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
    assert!(cluster.node(3).evicted.is_empty(), "only the coordinator");
    cluster.wait(TOKEN);
    assert_eq!(cluster.node(1).evicted, [node_id(2), node_id(2)], "until it is gone");
    cluster.view(&[1, 3]);
    cluster.run();
    cluster.check_settled(&[1, 3]);
    cluster.wait(TOKEN * 2);
    assert_eq!(cluster.node(1).evicted.len(), 2);
}

/// G-24: each sync has its own deadline, counted from the install of its view; that of a sync which
/// was cut short is over with it.
#[test]
fn each_view_has_its_own_deadline() {
    let mut cluster = meeting();
    cluster.run_without(2);
    cluster.wait(TOKEN - Duration::from_millis(1));
    cluster.start(4);
    cluster.view(&[4]);
    cluster.view(&[1, 2, 3, 4]);
    cluster.node(2).mute = true;
    cluster.run();
    cluster.wait(TOKEN - Duration::from_millis(1));
    assert!(cluster.node(1).evicted.is_empty(), "a token has passed since the first view only");
    cluster.wait(Duration::from_millis(1));
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
}

/// G-25: however far a sync had come when it was cut short, the state is then the very value that
/// it is where the sync never began: no snapshot, no operation, no deadline, no membership is left.
#[test]
fn a_sync_that_was_cut_short_leaves_nothing_behind() {
    let mut never = meeting_cut_short(|_| {});
    let mut begun = meeting_cut_short(|cluster| {
        // The new node and an old one sent their snapshots; then the new one sent messages and
        // requests.
        for id in [1, 3] {
            send_all(cluster, id);
        }
        cluster.node(3).queue.clear();
        cluster.join(3, 2, "stale_entries", 300).unwrap();
        cluster.send_text(3, 1, "g", "of the lost").unwrap();
        send_all(cluster, 3);
        (1..=3).for_each(|id| deliver_all(cluster, id));
        for id in [1, 2] {
            assert!(cluster.node(id).services.is_syncing());
            assert!(cluster.node(id).services.held_bytes() > 0);
        }
    });
    for id in [1, 2] {
        let (never, begun) = (never.node(id), begun.node(id));
        assert_eq!(never.services, begun.services);
        assert_eq!((begun.services.held_bytes(), begun.services.due()), (0, Instant::FAR));
    }
}

/// Node 3 joins, this happens, and it dies.
fn meeting_cut_short(meanwhile: impl Fn(&mut Cluster)) -> Cluster {
    let mut cluster = meeting();
    meanwhile(&mut cluster);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run();
    cluster.check_settled(&[1, 2]);
    for id in [1, 2] {
        assert!(cluster.received(id, 1).is_empty(), "clients see nothing of it");
    }
    cluster
}

/// G-24: a coordinator that has not received its own snapshot evicts no node.
#[test]
fn a_standing_stream_is_nobodys_fault() {
    let mut cluster = meeting();
    cluster.wait(TOKEN * 2);
    assert!(cluster.node(1).evicted.is_empty());
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// A snapshot for the same view that lists only these processes, all in the group `g`.
fn listing(snapshot: &Bytes, pids: &[u8]) -> Bytes {
    let count = [0, 0, 0, u8::try_from(pids.len()).unwrap()];
    let groups = pids.iter().flat_map(|pid| [1, b'g', 0, 0, 0, *pid]).collect::<Vec<_>>();
    let tag_and_length = [1, 0, 0, 0, u8::try_from(count.len() + groups.len()).unwrap()];
    [&snapshot[..HEAD], &tag_and_length, &count, &groups].concat().into()
}

/// G-24: a malformed snapshot counts as missing.
#[test]
fn member_with_a_malformed_snapshot_is_evicted() {
    let mut cluster = meeting();
    let garbage = cluster.node(2).queue.front().unwrap().clone();
    let shortened = garbage.slice(..garbage.len() - 1);
    let too_many = Bytes::from([&garbage[..HEAD], &[255; 99]].concat());
    *cluster.node(2).queue.front_mut().unwrap() = shortened;
    cluster.node(2).queue.extend([too_many, Bytes::from_static(&[0]), Bytes::new()]);
    cluster.run();
    cluster.wait(TOKEN);
    assert_eq!(cluster.node(1).evicted, [node_id(2)]);
}

/// G-21: snapshots of services that this node does not have are passed over.
#[test]
fn parts_of_unknown_services_are_passed_over() {
    let mut cluster = meeting();
    let snapshot = cluster.node(2).queue.pop_front().unwrap();
    let with_another = Bytes::from([&snapshot[..], &[200, 0, 0, 0, 2, 1, 2]].concat());
    cluster.node(2).queue.push_front(with_another);
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// G-22: the second snapshot of a node is ignored.
#[test]
fn the_first_word_counts() {
    let mut cluster = meeting();
    let snapshot = cluster.node(2).queue.front().unwrap().clone();
    cluster.node(2).queue.push_back(listing(&snapshot, &[]));
    cluster.send(2);
    cluster.send(2);
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// G-22: the own state of a node counts, also against its snapshot. (No correct node sends such a
/// snapshot.)
#[test]
fn own_state_takes_precedence() {
    let mut cluster = meeting();
    let snapshot = cluster.node(2).queue.pop_front().unwrap();
    // It has processes 7 and 8 in g, and not 100.
    cluster.node(2).queue.push_front(listing(&snapshot, &[7, 8]));
    cluster.send(2);
    cluster.run_without(2);
    let mut received = cluster.received(1, 1);
    assert_eq!(received.remove(0), "g: [n1:100] -n2:100 ProcessDown");
    assert_eq!(received, ["g: [n1:100 n2:7 n2:8 n3:100] +n2:7 NodeUp +n2:8 NodeUp +n3:100 NodeUp"]);
    assert_eq!(cluster.members(1, "g"), cluster.members(3, "g"));
}

/// A view of one node is synchronised. A node before its first view is not synchronised with
/// others.
#[test]
fn alone_there_is_nothing_to_agree_on() {
    let mut cluster = Cluster::new(1);
    cluster.start(1);
    cluster.join(1, 1, "g", 100).unwrap();
    cluster.send_text(1, 1, "g", "early").unwrap();
    cluster.view(&[1]);
    assert!(!cluster.node(1).services.is_syncing());
    cluster.run();
    assert_eq!(cluster.received(1, 1), ["g: [n1:100] +n1:100 Join", "g: n1:100#1 \"early\""]);
}
