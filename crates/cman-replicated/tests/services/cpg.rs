//! The guarantees for programs that use closed process groups, one test for each.

use crate::cluster::{Cluster, process};

/// Three synchronised nodes, with a member of `g` on each of the first two.
fn two_members() -> Cluster {
    let mut cluster = Cluster::formed(3);
    cluster.join(1, 10, "g", 100).unwrap();
    cluster.run();
    cluster.join(2, 20, "g", 200).unwrap();
    cluster.run();
    cluster.received(1, 10);
    cluster.received(2, 20);
    cluster
}

/// G-04, G-07: a join is one change at every member, including the new one. Its first event
/// contains the older members only in the list of members.
#[test]
fn all_members_receive_a_join() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.run();
    let received = ["g: [n1:100 n2:200 n3:300] +n3:300 Join"];
    assert_eq!(cluster.received(1, 10), received);
    assert_eq!(cluster.received(2, 20), received);
    assert_eq!(cluster.received(3, 30), received);
}

/// G-04, G-07: a leave is one change with exactly that process, and the process receives it as
/// well.
#[test]
fn all_members_and_the_leaver_receive_a_leave() {
    let mut cluster = two_members();
    cluster.leave(1, 10, "g").unwrap();
    cluster.run();
    let received = ["g: [n2:200] -n1:100 Leave"];
    assert_eq!(cluster.received(1, 10), received);
    assert_eq!(cluster.received(2, 20), received);
    cluster.send_text(2, 20, "g", "x").unwrap();
    cluster.run();
    assert!(cluster.received(1, 10).is_empty());
}

/// G-07: events continue until the leave has its position in the order.
#[test]
fn leaver_receives_messages_until_it_has_left() {
    let mut cluster = two_members();
    cluster.send_text(2, 20, "g", "early").unwrap();
    cluster.send(2);
    cluster.leave(1, 10, "g").unwrap();
    cluster.send_text(2, 20, "g", "late").unwrap();
    cluster.run();
    assert_eq!(cluster.received(1, 10), ["g: n2:200#1 \"early\"", "g: [n2:200] -n1:100 Leave"]);
}

/// G-04, G-18: a process that disconnects without leaving is reported once, as dead.
#[test]
fn death_of_a_process_is_reported_once() {
    let mut cluster = two_members();
    cluster.close(1, 10);
    cluster.close(1, 10);
    cluster.run();
    assert_eq!(cluster.received(2, 20), ["g: [n2:200] -n1:100 ProcessDown"]);
    assert!(cluster.received(1, 10).is_empty());
}

/// G-18: a process that left and then disconnects has left, not died.
#[test]
fn disconnect_after_a_leave_counts_as_leave() {
    let mut cluster = two_members();
    cluster.leave(1, 10, "g").unwrap();
    cluster.close(1, 10);
    assert_eq!(cluster.node(1).queue.len(), 1, "the leave, and no death");
    cluster.run();
    assert_eq!(cluster.received(2, 20), ["g: [n2:200] -n1:100 Leave"]);
}

/// G-18: a process that dies before its join was delivered joins and leaves at once. No node keeps
/// it.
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

/// G-10: one change of each group carries all lost processes of all lost nodes.
#[test]
fn lost_nodes_are_reported_together() {
    let mut cluster = two_members();
    cluster.join(1, 11, "g", 101).unwrap();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.join(3, 30, "h", 300).unwrap();
    cluster.run();
    cluster.received(3, 30);
    cluster.view(&[3]);
    let received = cluster.received(3, 30);
    assert_eq!(received, ["g: [n3:300] -n1:100 NodeDown -n1:101 NodeDown -n2:200 NodeDown"]);
    cluster.check_settled(&[3]);
}

/// G-11: each side receives the processes of the other in one change of each group. So the lists
/// differ.
#[test]
fn merged_sides_receive_each_others_members() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.run();
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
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

/// G-10, G-11: a node that was lost and returned within one change of the view is reported as lost,
/// then as joined.
#[test]
fn return_within_one_view_change_is_a_loss_and_a_join() {
    let mut cluster = two_members();
    cluster.view(&[2]);
    cluster.view(&[1, 2, 3]);
    cluster.run();
    let received = ["g: [n1:100] -n2:200 NodeDown", "g: [n1:100 n2:200] +n2:200 NodeUp"];
    assert_eq!(cluster.received(1, 10), received);
}

/// G-10, G-20: a node that was started again has no processes any more.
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

/// G-01, G-13: neither a session nor a process id of a node is in a group twice.
#[test]
fn a_process_is_in_a_group_once() {
    let mut cluster = two_members();
    let refused = cluster.join(1, 10, "g", 101).unwrap_err().to_string();
    assert!(refused.contains("is in group \"g\" already"), "{refused}");
    assert!(cluster.join(1, 11, "g", 100).unwrap_err().to_string().contains("already"));
    cluster.join(1, 11, "g", 101).unwrap();
    assert!(cluster.join(1, 11, "g", 101).is_err());
    cluster.join(1, 11, "h", 101).unwrap();
    cluster.run();
    cluster.check_settled(&[1, 2, 3]);
}

/// G-13: while an earlier membership of the process ends, it is to try again.
#[test]
fn a_process_comes_back_once_it_has_left() {
    let mut cluster = two_members();
    cluster.close(1, 10);
    let refused = cluster.join(1, 11, "g", 100).unwrap_err().to_string();
    assert!(refused.contains("try again"), "{refused}");
    cluster.run();
    cluster.join(1, 11, "g", 100).unwrap();
    cluster.run();
    assert_eq!(cluster.received(1, 11), ["g: [n1:100 n2:200] +n1:100 Join"]);
    cluster.leave(1, 11, "g").unwrap();
    assert!(cluster.join(1, 11, "g", 100).unwrap_err().to_string().contains("try again"));
    cluster.run();
    cluster.join(1, 11, "g", 100).unwrap();
}

/// G-13: refused if not in the group, or leaving already.
#[test]
fn only_members_leave_and_send() {
    let mut cluster = two_members();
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

/// G-13: a process can leave before its join was delivered.
#[test]
fn leave_while_joining_is_a_join_and_a_leave() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.leave(3, 30, "g").unwrap();
    cluster.run();
    let received = ["g: [n1:100 n2:200 n3:300] +n3:300 Join", "g: [n1:100 n2:200] -n3:300 Leave"];
    assert_eq!(cluster.received(3, 30), received);
}

/// G-06, G-13: messages may be sent at once, since they come after the own join; empty ones, too.
#[test]
fn member_sends_before_its_join_is_confirmed() {
    let mut cluster = two_members();
    cluster.join(3, 30, "g", 300).unwrap();
    cluster.send_text(3, 30, "g", "hello").unwrap();
    cluster.send_text(3, 30, "g", "").unwrap();
    cluster.run();
    let received =
        ["g: [n1:100 n2:200 n3:300] +n3:300 Join", "g: n3:300#1 \"hello\"", "g: n3:300#2 \"\""];
    assert_eq!(cluster.received(3, 30), received);
    assert_eq!(cluster.received(1, 10), received);
}

/// G-13: the sorted members of any group; an unknown group has none.
#[test]
fn any_client_can_request_the_members() {
    let mut cluster = two_members();
    let services = &cluster.node(3).services;
    let members = |name| format!("{:?}", services.members(&crate::cluster::group(name)));
    assert_eq!([members("g"), members("unknown")], ["[n1:100, n2:200]", "[]"]);
    let groups: Vec<_> = services.groups().map(|(name, all)| format!("{name}: {all:?}")).collect();
    assert_eq!(groups, ["g: [n1:100, n2:200]"]);
}

/// G-01: all bytes of a name count, also a zero at its end; there are up to 128.
#[test]
fn names_are_bytes() {
    use cman_replicated::GroupName;
    let mut cluster = two_members();
    cluster.join(1, 10, "g\0", 100).unwrap();
    cluster.join(1, 10, "", 100).unwrap();
    cluster.run();
    let received = cluster.received(1, 10);
    assert_eq!(received, ["g: [n1:100] +n1:100 Join", ": [n1:100] +n1:100 Join"]);
    assert!(GroupName::new(&[255; 128]).is_ok());
    let refused = GroupName::new(&[0; 129]).unwrap_err().to_string();
    assert!(refused.contains("129") && refused.contains("128"), "{refused}");
}

/// G-10: recovered messages of the old view come before the change that removes their sender.
#[test]
fn the_last_words_come_before_the_loss() {
    let mut cluster = two_members();
    cluster.send_text(2, 20, "g", "last").unwrap();
    cluster.send(2);
    cluster.deliver(3);
    cluster.crash(2);
    cluster.view(&[1, 3]);
    cluster.run();
    let received = ["g: n2:200#1 \"last\"", "g: [n1:100] -n2:200 NodeDown"];
    assert_eq!(cluster.received(1, 10), received);
}

/// G-07: one client in two groups sees one order of both.
#[test]
fn two_groups_have_one_order() {
    let mut cluster = two_members();
    for (node, session) in [(1, 10), (2, 20)] {
        cluster.join(node, session, "h", node * 100).unwrap();
    }
    cluster.run();
    for (node, session) in [(1, 10), (2, 20)] {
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
