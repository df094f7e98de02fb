//! Checks the guarantees for programs that use closed process groups (`docs/spec/groups.md`).
//!
//! `cluster.join(3, 30, "g", 300)` means that session 30 of node 3 joins the group `g` as process
//! 300. A request takes effect only when it is delivered, which `cluster.run()` does for all
//! pending messages. `cluster.view(&[1, 2])` gives these nodes a new view. `cluster.send(2)` only
//! fixes the place of node 2's next message in the order of delivery. `check_settled` asserts that
//! the given nodes list exactly the clients that have joined and stayed.
//!
//! `cluster.received(node, session)` takes the events that a client has received, as lines of text:
//!
//! - `g: [n1:100 n3:300] +n3:300 Join` is a membership change. It lists the new members, and then
//!   who has joined (`+`) or left (`-`), and why.
//! - `g: n3:300#1 "hello"` is the first message of process 300 on node 3.

use crate::cluster::{Cluster, group, process};
use cman_replicated::GroupName;

/// Returns three nodes in one view. The group `g` has two members: process 100 in session 10 of
/// node 1, and process 200 in session 20 of node 2.
fn two_members() -> Cluster {
    let mut cluster = Cluster::formed(3);
    cluster.join(1, 10, "g", 100).unwrap();
    cluster.run();
    cluster.join(2, 20, "g", 200).unwrap();
    cluster.run();

    // Discard the events of the setup.
    cluster.received(1, 10);
    cluster.received(2, 20);
    cluster
}

/// The new member gets the same event as the others. It sees the older members only in the list of
/// members, not as joined (G-04, G-07).
#[test]
fn all_members_receive_a_join() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.run();

    let expected = ["g: [n1:100 n2:200 n3:300] +n3:300 Join"];
    assert_eq!(cluster.received(1, 10), expected);
    assert_eq!(cluster.received(2, 20), expected);
    assert_eq!(cluster.received(3, 30), expected);
}

/// A client's own leave is its last event (G-04, G-07).
#[test]
fn all_members_and_the_leaver_receive_a_leave() {
    let mut cluster = two_members();
    cluster.leave(1, 10, "g").unwrap();
    cluster.run();

    let expected = ["g: [n2:200] -n1:100 Leave"];
    assert_eq!(cluster.received(1, 10), expected);
    assert_eq!(cluster.received(2, 20), expected);

    cluster.send_text(2, 20, "g", "x").unwrap();
    cluster.run();
    assert!(cluster.received(1, 10).is_empty());
}

/// What counts is the position of the leave in the order, not the time of the request (G-07).
#[test]
fn leaver_receives_messages_until_it_has_left() {
    let mut cluster = two_members();

    // The order will be "early", the leave, and "late".
    cluster.send_text(2, 20, "g", "early").unwrap();
    cluster.send(2);
    cluster.leave(1, 10, "g").unwrap();
    cluster.send_text(2, 20, "g", "late").unwrap();
    cluster.run();

    assert_eq!(cluster.received(1, 10), ["g: n2:200#1 \"early\"", "g: [n2:200] -n1:100 Leave"]);
}

/// A process that disconnects without leaving counts as dead (G-04, G-18).
#[test]
fn death_of_a_process_is_reported_once() {
    let mut cluster = two_members();

    // The second disconnect must change nothing.
    cluster.close(1, 10);
    cluster.close(1, 10);
    cluster.run();

    assert_eq!(cluster.received(2, 20), ["g: [n2:200] -n1:100 ProcessDown"]);
    assert!(cluster.received(1, 10).is_empty());
}

/// The process is not reported as dead, even if its leave has not been delivered yet (G-18).
#[test]
fn disconnect_after_a_leave_counts_as_leave() {
    let mut cluster = two_members();
    cluster.leave(1, 10, "g").unwrap();
    cluster.close(1, 10);
    assert_eq!(cluster.node(1).queue.len(), 1, "the leave, and no death");

    cluster.run();
    assert_eq!(cluster.received(2, 20), ["g: [n2:200] -n1:100 Leave"]);
}

/// The join is already on its way, so the members see the process come and go (G-18).
#[test]
fn process_that_dies_while_joining_is_removed() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.close(3, 30);
    cluster.run();

    let came_and_went =
        ["g: [n1:100 n2:200 n3:300] +n3:300 Join", "g: [n1:100 n2:200] -n3:300 ProcessDown"];
    assert_eq!(cluster.received(1, 10), came_and_went);
    assert_eq!(cluster.members(1, "g"), [process(1, 100), process(2, 200)]);
}

/// A group gets a single change for all processes of all lost nodes (G-10).
#[test]
fn lost_nodes_are_reported_together() {
    let mut cluster = two_members();
    cluster.join(1, 11, "g", 101).unwrap();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.join(3, 30, "h", 300).unwrap();
    cluster.run();
    // Discard the events of these joins.
    cluster.received(3, 30);

    // Node 3 loses both other nodes. The group `h` loses no member, and gets no event.
    cluster.view(&[3]);
    let received = cluster.received(3, 30);
    assert_eq!(received, ["g: [n3:300] -n1:100 NodeDown -n1:101 NodeDown -n2:200 NodeDown"]);
    cluster.check_settled(&[3]);
}

/// After a merge, each side sees the processes of the other side join in a single change (G-11).
#[test]
fn merged_sides_receive_each_others_members() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.run();
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
    // Discard the events so far.
    for (node, session) in [(1, 10), (2, 20), (3, 30)] {
        cluster.received(node, session);
    }

    cluster.view(&[1, 2, 3]);
    cluster.run();

    let all = "g: [n1:100 n2:200 n3:300]";
    assert_eq!(cluster.received(1, 10), [format!("{all} +n3:300 NodeUp")]);
    assert_eq!(cluster.received(2, 20), [format!("{all} +n3:300 NodeUp")]);
    assert_eq!(cluster.received(3, 30), [format!("{all} +n1:100 NodeUp +n2:200 NodeUp")]);
}

/// A node that has been in another view may have missed messages. So the others see its processes
/// leave and join again (G-10, G-11).
#[test]
fn return_within_one_view_change_is_a_loss_and_a_join() {
    let mut cluster = two_members();

    // Node 2 leaves and returns, while node 1 never has a view without it.
    cluster.view(&[2]);
    cluster.view(&[1, 2, 3]);
    cluster.run();

    let expected = ["g: [n1:100] -n2:200 NodeDown", "g: [n1:100 n2:200] +n2:200 NodeUp"];
    assert_eq!(cluster.received(1, 10), expected);
}

/// A restart ends the memberships of a node, even if no view was without that node (G-10, G-20).
#[test]
fn new_incarnation_starts_without_members() {
    let mut cluster = two_members();
    cluster.crash(2);
    cluster.start(2);
    cluster.view(&[1, 2, 3]);
    cluster.run();

    assert_eq!(cluster.received(1, 10), ["g: [n1:100] -n2:200 NodeDown"]);
    cluster.check_settled(&[1, 2, 3]);
}

/// Neither a session nor a process id of a node can be in a group twice (G-01, G-13).
#[test]
fn a_process_is_in_a_group_once() {
    let mut cluster = two_members();

    // The session is taken in the first attempt, and the process id in the second.
    let refused = cluster.join(1, 10, "g", 101).unwrap_err().to_string();
    assert!(refused.contains("is in group \"g\" already"), "{refused}");
    assert!(cluster.join(1, 11, "g", 100).unwrap_err().to_string().contains("already"));

    // A join counts even before it is delivered, but only for its own group.
    cluster.join(1, 11, "g", 101).unwrap();
    assert!(cluster.join(1, 11, "g", 101).is_err());
    cluster.join(1, 11, "h", 101).unwrap();

    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// Until the end of the old membership is delivered, the client is told to try again (G-13).
#[test]
fn rejoin_must_wait_until_the_old_membership_has_ended() {
    let mut cluster = two_members();

    // The old membership ends with a disconnect.
    cluster.close(1, 10);
    let refused = cluster.join(1, 11, "g", 100).unwrap_err().to_string();
    assert!(refused.contains("try again"), "{refused}");
    cluster.run();
    cluster.join(1, 11, "g", 100).unwrap();
    cluster.run();
    assert_eq!(cluster.received(1, 11), ["g: [n1:100 n2:200] +n1:100 Join"]);

    // The old membership ends with a leave.
    cluster.leave(1, 11, "g").unwrap();
    assert!(cluster.join(1, 11, "g", 100).unwrap_err().to_string().contains("try again"));
    cluster.run();
    cluster.join(1, 11, "g", 100).unwrap();
}

/// A client that has asked to leave is refused like one that has never joined (G-13).
#[test]
fn only_members_leave_and_send() {
    let mut cluster = two_members();

    // Session 10 is not in `h`, and session 11 is not in `g`.
    for (session, name) in [(10, "h"), (11, "g")] {
        let refused = cluster.leave(1, session, name).unwrap_err().to_string();
        assert!(refused.contains("join it first"), "{refused}");
        assert!(cluster.send_text(1, session, name, "x").is_err());
    }

    cluster.leave(1, 10, "g").unwrap();
    assert!(cluster.leave(1, 10, "g").is_err());
    assert!(cluster.send_text(1, 10, "g", "x").is_err());
    cluster.run();
    assert!(cluster.send_text(1, 10, "g", "x").is_err());
}

/// A process can leave before its join has been delivered (G-13).
#[test]
fn leave_while_joining_is_a_join_and_a_leave() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.leave(3, 30, "g").unwrap();
    cluster.run();

    let expected = ["g: [n1:100 n2:200 n3:300] +n3:300 Join", "g: [n1:100 n2:200] -n3:300 Leave"];
    assert_eq!(cluster.received(3, 30), expected);
}

/// The operations of a node are delivered in order, so the messages follow the join (G-13). A
/// message may be empty (G-06).
#[test]
fn member_sends_before_its_join_is_confirmed() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.send_text(3, 30, "g", "hello").unwrap();
    cluster.send_text(3, 30, "g", "").unwrap();
    cluster.run();

    let expected =
        ["g: [n1:100 n2:200 n3:300] +n3:300 Join", "g: n3:300#1 \"hello\"", "g: n3:300#2 \"\""];
    assert_eq!(cluster.received(3, 30), expected);
    assert_eq!(cluster.received(1, 10), expected);
}

/// Node 3 knows the members of `g`, although none of its clients is among them (G-13).
#[test]
fn any_client_can_request_the_members() {
    let mut cluster = two_members();
    let services = &cluster.node(3).services;

    let members = |name| format!("{:?}", services.members(&group(name)));
    assert_eq!([members("g"), members("unknown")], ["[n1:100, n2:200]", "[]"]);

    let groups: Vec<_> = services.groups().map(|(name, all)| format!("{name}: {all:?}")).collect();
    assert_eq!(groups, ["g: [n1:100, n2:200]"]);
}

/// A name has up to 128 bytes, and all of them count (G-01).
#[test]
fn group_names_are_arbitrary_bytes() {
    let mut cluster = two_members();

    // Both names differ from `g`, although the first is printed without its trailing zero.
    cluster.join(1, 10, "g\0", 100).unwrap();
    cluster.join(1, 10, "", 100).unwrap();
    cluster.run();
    let received = cluster.received(1, 10);
    assert_eq!(received, ["g: [n1:100] +n1:100 Join", ": [n1:100] +n1:100 Join"]);

    assert!(GroupName::new(&[255; 128]).is_ok());
    let refused = GroupName::new(&[0; 129]).unwrap_err().to_string();
    assert!(refused.contains("129") && refused.contains("128"), "{refused}");
}

/// The messages of the old view are delivered before the new view takes effect (G-10).
#[test]
fn last_messages_of_a_lost_node_precede_its_removal() {
    let mut cluster = two_members();

    // Only node 3 has delivered the message when node 2 dies.
    cluster.send_text(2, 20, "g", "last").unwrap();
    cluster.send(2);
    cluster.deliver(3);
    cluster.crash(2);
    cluster.view(&[1, 3]);
    cluster.run();

    let expected = ["g: n2:200#1 \"last\"", "g: [n1:100] -n2:200 NodeDown"];
    assert_eq!(cluster.received(1, 10), expected);
}

/// Clients that share two groups see the messages of both in the same order (G-07).
#[test]
fn two_groups_have_one_order() {
    let mut cluster = two_members();

    for (node, session) in [(1, 10), (2, 20)] {
        let pid = node * 100;
        cluster.join(node, session, "h", pid).unwrap();
    }
    cluster.run();

    // Both clients send to both groups. The first message of each is sent before either second one.
    for (node, session) in [(1, 10), (2, 20)] {
        // Discard the events of the joins.
        cluster.received(node, session);
        cluster.send_text(node, session, "g", "in g").unwrap();
        cluster.send_text(node, session, "h", "in h").unwrap();
        cluster.send(node);
    }
    cluster.run();

    let received = cluster.received(1, 10);
    assert_eq!(received.len(), 4);
    assert_eq!(received, cluster.received(2, 20));
}
