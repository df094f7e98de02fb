//! Checks the rules for barriers (`docs/spec/barriers.md`).
//!
//! A client *registers* a barrier for its node, and says how many nodes must *arrive* at it. A node
//! has arrived while one of its clients waits, or once a client has *enabled* the barrier. When
//! enough nodes have arrived, the barrier is *complete*, and the waits end with "done".
//!
//! Nearly all tests use one barrier, `b`. The helpers take a node and then a session, so
//! `wait(&mut cluster, 3, CLIENT_1)` means that client 1 of node 3 waits. A request that changes a
//! registration takes effect only when it is delivered, which `cluster.run()` does for all pending
//! messages. `cluster.view(&[1, 2])` gives these nodes a new view, and `cluster.wait` lets time
//! pass. `cluster.send(2)` only fixes the place of node 2's next message in the order of delivery.

use crate::cluster::{Answer, Cluster, TOKEN, node_id};
use cman_replicated::{
    BarrierChange, BarrierError, BarrierName, BarrierOptions, BarrierRequest, ClientError,
    ClientEvent, Session,
};
use core::time::Duration;

// How many nodes must arrive at a barrier. Zero stands for all members of the view.
const ALL_MEMBERS: u32 = 0;
const ONE_NODE: u32 = 1;
const TWO_NODES: u32 = 2;
const THREE_NODES: u32 = 3;

// The sessions of the clients. Each node has its own.
const CLIENT_1: u64 = 1;
const CLIENT_2: u64 = 2;
const CLIENT_3: u64 = 3;
const CLIENT_4: u64 = 4;
const CLIENT_5: u64 = 5;
const CLIENT_6: u64 = 6;

const AUTODELETE: BarrierOptions = BarrierOptions { autodelete: true, enabled: false };
const PLAIN: BarrierOptions = BarrierOptions { autodelete: false, enabled: false };

fn barrier_name() -> BarrierName {
    BarrierName::new(b"b").unwrap()
}

fn send_request(cluster: &mut Cluster, id: u32, session: u64, request: BarrierRequest) {
    cluster.request_service(id, session, request).unwrap();
}

fn register(cluster: &mut Cluster, id: u32, session: u64, nodes: u32, options: BarrierOptions) {
    send_request(
        cluster,
        id,
        session,
        BarrierRequest::Register { name: barrier_name(), nodes, options },
    );
}

fn wait(cluster: &mut Cluster, id: u32, session: u64) {
    send_request(cluster, id, session, BarrierRequest::Wait { name: barrier_name() });
}

fn change(cluster: &mut Cluster, id: u32, session: u64, change: BarrierChange) {
    send_request(cluster, id, session, BarrierRequest::Change { name: barrier_name(), change });
}

fn delete(cluster: &mut Cluster, id: u32, session: u64) {
    send_request(cluster, id, session, BarrierRequest::Delete { name: barrier_name() });
}

/// Takes the replies that the clients of a node have received, each as the session and the result.
fn replies(cluster: &mut Cluster, id: u32) -> Vec<(u64, &'static str)> {
    let summarize = |answer: Answer| {
        let ClientEvent::Barrier(event) = answer.event else { panic!("{answer:?}") };
        assert_eq!(event.name, barrier_name());
        let result = match event.result {
            Ok(()) => "done",
            Err(BarrierError::AlreadyArrived { .. }) => "has arrived",
            Err(BarrierError::NodeLost { .. }) => "node lost",
            Err(BarrierError::NotFound { .. }) => "not found",
            Err(BarrierError::OtherCount { .. }) => "other count",
            Err(BarrierError::TimedOut { .. }) => "timed out",
            Err(error) => panic!("{error}"),
        };
        (answer.session.0, result)
    };
    cluster.answers(id).into_iter().map(summarize).collect()
}

/// Takes the result of the only reply that the clients of a node have received.
fn only_reply(cluster: &mut Cluster, id: u32) -> &'static str {
    let received = replies(cluster, id);
    assert_eq!(received.len(), 1, "{received:?}");
    received[0].1
}

/// Returns a cluster of `size` nodes. On each, client 1 has registered `b` for `needed` nodes.
fn registered(size: u32, needed: u32, options: BarrierOptions) -> Cluster {
    let mut cluster = Cluster::formed(size);
    for id in 1..=size {
        register(&mut cluster, id, CLIENT_1, needed, options);
    }
    cluster.run();
    for id in 1..=size {
        assert_eq!(only_reply(&mut cluster, id), "done");
    }
    cluster
}

/// Returns how many registrations node `id` knows of, its own and those of other nodes.
fn registrations(cluster: &mut Cluster, id: u32) -> usize {
    cluster.node(id).services.barriers().count()
}

/// This holds both for a barrier for all members and for a fixed number (BR-01, BR-08, BR-10).
#[test]
fn no_client_passes_before_the_last_arrival() {
    for nodes in [ALL_MEMBERS, THREE_NODES] {
        let mut cluster = registered(3, nodes, PLAIN);

        for id in [1, 3] {
            wait(&mut cluster, id, CLIENT_1);
            cluster.run();
        }
        for id in 1..=3 {
            assert_eq!(replies(&mut cluster, id), []);
        }

        wait(&mut cluster, 2, CLIENT_1);
        cluster.run();
        for id in 1..=3 {
            assert_eq!(replies(&mut cluster, id), [(CLIENT_1, "done")]);
        }
        assert_eq!(registrations(&mut cluster, 1), 0, "completion removes the registrations");
    }
}

/// A late request must not block, so each node remembers the completion until one of its own
/// clients deletes the barrier (BR-09, BR-10).
#[test]
fn a_complete_barrier_is_remembered_until_deleted() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();

    for id in [1, 2] {
        assert_eq!(only_reply(&mut cluster, id), "done");

        // Further requests succeed at once, without any message.
        wait(&mut cluster, id, CLIENT_1);
        assert_eq!(only_reply(&mut cluster, id), "done");
        change(&mut cluster, id, CLIENT_1, BarrierChange::Timeout(3));
        assert_eq!(only_reply(&mut cluster, id), "done");

        delete(&mut cluster, id, CLIENT_1);
        assert_eq!(only_reply(&mut cluster, id), "done");
        let again =
            cluster.request_service(id, CLIENT_1, BarrierRequest::Delete { name: barrier_name() });
        assert!(matches!(again, Err(ClientError::Barrier(BarrierError::NotFound { .. }))));
    }
}

/// The barrier completes for all nodes that have registered it, even if they have not arrived
/// (BR-10).
#[test]
fn registered_node_passes_a_barrier_that_others_completed() {
    let mut cluster = registered(3, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();

    wait(&mut cluster, 3, CLIENT_1);
    assert_eq!(only_reply(&mut cluster, 3), "done");
}

/// A wait that is requested before the completion succeeds, and does not start a new round (BR-10).
#[test]
fn undelivered_waits_end_with_the_completion() {
    let mut cluster = registered(3, TWO_NODES, PLAIN);

    // Nodes 1 and 2 will complete the barrier. At that point the first wait of node 3 is in flight,
    // and its second is still queued.
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    wait(&mut cluster, 3, CLIENT_1);
    wait(&mut cluster, 3, CLIENT_2);
    for id in 1..=3 {
        assert!(cluster.send(id));
    }
    cluster.run();

    assert_eq!(replies(&mut cluster, 3), [(CLIENT_1, "done"), (CLIENT_2, "done")]);
    assert_eq!(registrations(&mut cluster, 3), 0);
}

/// Afterwards the name is unknown, and can be registered for a different number of nodes (BR-10).
#[test]
fn autodelete_frees_the_name_on_completion() {
    let mut cluster = registered(2, TWO_NODES, AUTODELETE);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();

    for id in [1, 2] {
        assert_eq!(only_reply(&mut cluster, id), "done");
        let again =
            cluster.request_service(id, CLIENT_1, BarrierRequest::Wait { name: barrier_name() });
        assert!(matches!(again, Err(ClientError::Barrier(BarrierError::NotFound { .. }))));
    }

    register(&mut cluster, 1, CLIENT_1, ONE_NODE, PLAIN);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 1), "done");
}

/// Unlike the number of nodes and the timeout, this option can change after the arrival (BR-07).
#[test]
fn autodelete_may_be_changed_at_any_time() {
    let mut cluster = registered(2, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();

    change(&mut cluster, 1, CLIENT_2, BarrierChange::Autodelete(true));
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_2, "done")]);

    // The barrier completes, and node 1 forgets it.
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done")]);
    assert!(
        cluster
            .request_service(1, CLIENT_1, BarrierRequest::Wait { name: barrier_name() })
            .is_err()
    );
}

/// Nodes that disagree about the number could wait for ever, so the later one is refused (BR-06).
#[test]
fn all_registrations_of_a_name_need_the_same_number() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, CLIENT_1, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done")]);

    // Node 1 has registered the barrier for two nodes. Any other number is refused, on both nodes.
    register(&mut cluster, 2, CLIENT_1, THREE_NODES, PLAIN);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 2), "other count");
    register(&mut cluster, 2, CLIENT_1, ALL_MEMBERS, PLAIN);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 2), "other count");
    register(&mut cluster, 1, CLIENT_2, THREE_NODES, PLAIN);
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_2, "other count")]);

    // The right number is accepted. Node 1's arrival counts, although it came before node 2 had
    // registered (BR-01).
    register(&mut cluster, 2, CLIENT_1, TWO_NODES, PLAIN);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), [(CLIENT_1, "done"), (CLIENT_1, "done")]);
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done")]);
}

/// Both nodes agree on the winner, because they deliver the requests in the same order (BR-06).
#[test]
fn the_first_of_two_concurrent_numbers_wins() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, CLIENT_1, ONE_NODE, PLAIN);
    register(&mut cluster, 2, CLIENT_1, TWO_NODES, PLAIN);
    cluster.run();

    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "other count"));
    assert_eq!((registrations(&mut cluster, 1), registrations(&mut cluster, 2)), (1, 1));
}

/// The option `enabled` makes a node count without a wait (BR-06).
#[test]
fn a_node_can_register_as_already_arrived() {
    let mut cluster = Cluster::formed(2);
    let enabled = BarrierOptions { enabled: true, ..PLAIN };
    register(&mut cluster, 1, CLIENT_1, TWO_NODES, enabled);

    // Node 2 gets one reply for its registration, and one for its wait.
    register(&mut cluster, 2, CLIENT_1, TWO_NODES, PLAIN);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), [(CLIENT_1, "done"), (CLIENT_1, "done")]);

    // Node 1 finds the barrier complete. Its first reply is that to its registration.
    wait(&mut cluster, 1, CLIENT_1);
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done"), (CLIENT_1, "done")]);
}

/// A node can arrive by enabling the barrier or by waiting, and both freeze these settings (BR-07).
#[test]
fn number_and_timeout_cannot_change_after_the_arrival() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    for early in [BarrierChange::Nodes(3), BarrierChange::Timeout(9), BarrierChange::Enable] {
        change(&mut cluster, 1, CLIENT_1, early);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, 1), "done", "{early:?}");
    }

    // Node 1 has now arrived by enabling the barrier.
    for late in [BarrierChange::Nodes(3), BarrierChange::Timeout(0)] {
        change(&mut cluster, 1, CLIENT_1, late);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, 1), "has arrived", "{late:?}");
    }

    // Node 2 arrives by waiting. That completes nothing, as node 1 has changed its number to three.
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), []);
    change(&mut cluster, 2, CLIENT_2, BarrierChange::Nodes(3));
    assert_eq!(replies(&mut cluster, 2), [(CLIENT_2, "has arrived")]);
}

/// A client that is told "timed out" must not have been counted (BR-08).
#[test]
fn a_timeout_withdraws_the_arrival() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    change(&mut cluster, 1, CLIENT_1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();

    // After 4 s, only the change of the timeout has been answered.
    cluster.wait(Duration::from_secs(4));
    cluster.run();
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done")]);

    // After 5 s the wait has timed out, but the reply waits until the withdrawal is delivered.
    cluster.wait(Duration::from_secs(1));
    assert_eq!(replies(&mut cluster, 1), []);
    cluster.run();
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "timed out")]);

    // Node 1 no longer counts, until it waits again.
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), []);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// A client that was counted must not be told "timed out" (BR-08).
#[test]
fn a_completion_can_overtake_a_timeout() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    change(&mut cluster, 1, CLIENT_1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 1), "done");

    // Node 2's wait gets into the stream just before node 1 times out and withdraws its arrival.
    wait(&mut cluster, 2, CLIENT_1);
    assert!(cluster.send(2));
    cluster.wait(Duration::from_secs(5));
    cluster.run();
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// A node stays arrived while another of its clients waits, or if the barrier is enabled (BR-08).
#[test]
fn a_timeout_is_reported_at_once_if_the_node_stays_arrived() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    change(&mut cluster, 1, CLIENT_1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();

    // Client 1 times out at 5 s, while client 2 has been waiting since 3 s.
    cluster.wait(Duration::from_secs(3));
    wait(&mut cluster, 1, CLIENT_2);
    cluster.run();
    cluster.wait(Duration::from_secs(2));
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_1, "done"), (CLIENT_1, "timed out")]);

    // Client 2 times out at 8 s, after client 3 has enabled the barrier.
    change(&mut cluster, 1, CLIENT_3, BarrierChange::Enable);
    cluster.run();
    cluster.wait(Duration::from_secs(3));
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_3, "done"), (CLIENT_2, "timed out")]);

    // Node 1 still counts.
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 2), "done");
}

/// "All" means the members of the current view (G-10).
#[test]
fn barrier_for_all_completes_when_the_missing_node_is_lost() {
    let mut cluster = registered(3, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();

    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// The loss of the missing node completes nothing if the same view brings a new member (BR-11).
#[test]
fn barrier_for_all_waits_for_new_members() {
    let mut cluster = registered(3, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();

    cluster.crash(3);
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!((replies(&mut cluster, 1), replies(&mut cluster, 2)), (vec![], vec![]));

    register(&mut cluster, 4, CLIENT_1, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 4, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 4), [(CLIENT_1, "done"), (CLIENT_1, "done")]);
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// When node 3 joins, the members exchange snapshots in a *sync*, and hold other operations back.
/// If the view ends first, nodes 1 and 2 apply their held waits. That must not complete the
/// barrier, because node 3 is a member too and has not arrived (BR-11).
#[test]
fn operation_after_an_interrupted_sync_completes_nothing() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);

    // Nodes 1 and 2 send their snapshots and their waits. Node 3 sends nothing, so the sync goes
    // on.
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    for id in [1, 2] {
        wait(&mut cluster, id, CLIENT_1);
        while cluster.send(id) {}
        while cluster.deliver(1) || cluster.deliver(2) {}
    }

    // A new view interrupts the sync.
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!((replies(&mut cluster, 1), replies(&mut cluster, 2)), (vec![], vec![]));

    // Only the loss of node 3 completes the barrier.
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// A fixed number does not say which nodes are expected, so the loss of any node ends the waits
/// (BR-13).
#[test]
fn loss_of_a_node_ends_waits_for_a_number() {
    let mut cluster = registered(4, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();

    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(only_reply(&mut cluster, 1), "node lost");

    // Node 1 no longer counts, until it waits again.
    wait(&mut cluster, 2, CLIENT_1);
    assert!(cluster.send(2));
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), []);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// The loss of a node ends only waits (BR-13).
#[test]
fn an_enabled_barrier_stays_enabled_when_a_node_is_lost() {
    let mut cluster = registered(3, TWO_NODES, PLAIN);
    change(&mut cluster, 1, CLIENT_1, BarrierChange::Enable);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 1), "done");

    cluster.crash(3);
    cluster.view(&[1, 2]);

    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 2), "done");
}

/// The wait is delivered in the new view, so it begins after the loss (BR-13).
#[test]
fn an_undelivered_wait_survives_the_loss_of_a_node() {
    let mut cluster = registered(3, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.crash(3);
    cluster.view(&[1, 2]);

    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
}

/// The snapshots that the nodes exchange after a merge include their arrivals (G-22).
#[test]
fn arrivals_in_separate_partitions_add_up_after_a_merge() {
    let mut cluster = Cluster::formed(3);
    cluster.view(&[1, 2]);
    cluster.view(&[3]);

    // Each node registers and waits. The only reply is that to the registration.
    for id in 1..=3 {
        register(&mut cluster, id, CLIENT_1, THREE_NODES, PLAIN);
        wait(&mut cluster, id, CLIENT_1);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, id), "done");
    }

    cluster.view(&[1, 2, 3]);
    cluster.run();
    for id in 1..=3 {
        assert_eq!(only_reply(&mut cluster, id), "done");
    }
}

/// Partitions cannot keep each other from registering different numbers for a name (G-22, BR-01).
#[test]
fn different_numbers_are_separate_barriers_after_a_merge() {
    let mut cluster = Cluster::formed(4);
    cluster.view(&[1, 2]);
    cluster.view(&[3, 4]);
    for (id, nodes) in [(1, TWO_NODES), (2, TWO_NODES), (3, THREE_NODES), (4, THREE_NODES)] {
        register(&mut cluster, id, CLIENT_1, nodes, PLAIN);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, id), "done");
    }

    // Three nodes wait, but only one of the two that the first barrier needs, and two of the three
    // that the second needs.
    cluster.view(&[1, 2, 3, 4]);
    for id in [1, 3, 4] {
        wait(&mut cluster, id, CLIENT_1);
    }
    cluster.run();
    for id in 1..=4 {
        assert_eq!(replies(&mut cluster, id), []);
    }

    // Node 2 completes only the first barrier.
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));
    assert_eq!((replies(&mut cluster, 3), replies(&mut cluster, 4)), (vec![], vec![]));
}

/// The client disconnects either while its registration is in flight, or while its wait is (G-18).
#[test]
fn a_client_that_disconnects_leaves_nothing_behind() {
    for steps in 0..3 {
        let mut cluster = Cluster::formed(2);

        // Without a step, the registration is still in flight. Otherwise it has been delivered on
        // node 1 only, and the client also begins to wait.
        register(&mut cluster, 1, CLIENT_1, TWO_NODES, PLAIN);
        for _ in 0..steps {
            cluster.send(1);
            cluster.deliver(1);
        }
        if steps > 0 {
            wait(&mut cluster, 1, CLIENT_1);
        }

        cluster.close(1, CLIENT_1);
        cluster.run();
        assert_eq!((registrations(&mut cluster, 1), registrations(&mut cluster, 2)), (0, 0));

        // The name is free for a different number of nodes.
        register(&mut cluster, 2, CLIENT_1, THREE_NODES, PLAIN);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, 2), "done");
    }
}

/// A disconnect ends the wait of the client, but the node stays registered for its other clients
/// (G-18).
#[test]
fn a_disconnect_keeps_the_registration_for_other_clients() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    register(&mut cluster, 1, CLIENT_2, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_2);
    cluster.run();

    // Client 2 disconnects during its wait, so node 1 no longer counts.
    cluster.close(1, CLIENT_2);
    cluster.run();
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), []);

    // Client 1 disconnects while client 3 is still registering. Both nodes stay registered.
    register(&mut cluster, 1, CLIENT_3, ALL_MEMBERS, PLAIN);
    cluster.close(1, CLIENT_1);
    cluster.run();
    assert_eq!(registrations(&mut cluster, 2), 2);

    wait(&mut cluster, 1, CLIENT_3);
    cluster.run();
    assert_eq!(only_reply(&mut cluster, 2), "done");
}

/// Any client of a node can delete the barrier there, which fails the waits of the others (BR-09).
#[test]
fn deletion_affects_only_the_own_node() {
    let mut cluster = registered(2, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    wait(&mut cluster, 1, CLIENT_2);
    delete(&mut cluster, 1, CLIENT_3);
    cluster.run();
    let expected = [(CLIENT_1, "not found"), (CLIENT_2, "not found"), (CLIENT_3, "done")];
    assert_eq!(replies(&mut cluster, 1), expected);

    // Node 2 is still registered, and can wait.
    assert_eq!(registrations(&mut cluster, 2), 1);
    wait(&mut cluster, 2, CLIENT_1);
    cluster.run();
    assert_eq!(replies(&mut cluster, 2), []);
}

/// This is why a deletion affects only the own node: a slow node must not delete the next round of
/// a fast one (BR-09).
#[test]
fn first_client_to_pass_can_start_the_next_round() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    for round in 0..3 {
        wait(&mut cluster, 1, CLIENT_1);
        wait(&mut cluster, 2, CLIENT_1);
        cluster.run();
        assert_eq!((only_reply(&mut cluster, 1), only_reply(&mut cluster, 2)), ("done", "done"));

        // Node 1 deletes the barrier, registers it again and waits.
        delete(&mut cluster, 1, CLIENT_1);
        register(&mut cluster, 1, CLIENT_1, ALL_MEMBERS, PLAIN);
        cluster.run();
        assert_eq!(
            replies(&mut cluster, 1),
            [(CLIENT_1, "done"), (CLIENT_1, "done")],
            "round {round}"
        );
        wait(&mut cluster, 1, CLIENT_1);
        cluster.run();

        // Only now does node 2 delete the old barrier. That leaves node 1's wait alone.
        delete(&mut cluster, 2, CLIENT_1);
        register(&mut cluster, 2, CLIENT_1, ALL_MEMBERS, PLAIN);
        cluster.run();
        assert_eq!(
            replies(&mut cluster, 2),
            [(CLIENT_1, "done"), (CLIENT_1, "done")],
            "round {round}"
        );
        assert_eq!(replies(&mut cluster, 1), []);

        // End that wait, so that the next round starts like the first.
        cluster.close(1, CLIENT_1);
        cluster.run();
        register(&mut cluster, 1, CLIENT_1, ALL_MEMBERS, PLAIN);
        cluster.run();
        assert_eq!(only_reply(&mut cluster, 1), "done");
    }
}

/// Six clients of one node make requests at once, and each gets exactly one reply (BR-05).
#[test]
fn requests_of_one_node_are_handled_in_order() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, CLIENT_1, TWO_NODES, PLAIN);
    wait(&mut cluster, 1, CLIENT_2);
    change(&mut cluster, 1, CLIENT_3, BarrierChange::Timeout(1));
    delete(&mut cluster, 1, CLIENT_4);
    register(&mut cluster, 1, CLIENT_5, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_6);
    cluster.run();

    // The change comes after client 2's arrival, and the deletion ends that client's wait.
    let expected = [
        (CLIENT_1, "done"),
        (CLIENT_3, "has arrived"),
        (CLIENT_2, "not found"),
        (CLIENT_4, "done"),
        (CLIENT_5, "done"),
    ];
    assert_eq!(replies(&mut cluster, 1), expected);

    // Client 6 waits for all members, so it passes when node 1 is alone.
    cluster.view(&[1]);
    assert_eq!(replies(&mut cluster, 1), [(CLIENT_6, "done")]);
}

/// Every member stores the registrations of all nodes, so their number must be bounded (BR-01).
#[test]
fn barriers_per_node_are_limited() {
    const MAX: u32 = 1024;
    let mut cluster = Cluster::formed(2);
    let name = |index: u32| BarrierName::new(&index.to_be_bytes()).unwrap();
    let request = |index| BarrierRequest::Register { name: name(index), nodes: 2, options: PLAIN };
    for index in 0..MAX {
        send_request(&mut cluster, 1, CLIENT_1, request(index));
    }

    let one_more = cluster.request_service(1, CLIENT_1, request(MAX));
    assert!(matches!(one_more, Err(ClientError::Barrier(BarrierError::TooMany { .. }))));
    cluster.run();
    assert_eq!(registrations(&mut cluster, 2), MAX as usize);

    // Node 2 enforces the limit too. The bytes are an operation of node 1 that registers `x` for
    // two nodes.
    let hostile = cluster.node(1).id;
    let registration = b"\x03\0\0\0\0\0\0\x3f\xff\x01x\x01\0\0\0\x02\0";
    cluster.node(2).services.on_deliver(hostile, registration.to_vec().into());
    assert_eq!(registrations(&mut cluster, 2), MAX as usize);
}

/// However many operations a node sends, it counts as one arrival (BR-01, G-08).
#[test]
fn a_node_arrives_only_for_itself() {
    const BARRIER_SERVICE: u8 = 3;
    const ENABLE: u8 = 2;
    const WAIT: u8 = 3;
    let mut cluster = registered(3, THREE_NODES, PLAIN);

    // Node 3 arrives three times. An operation consists of the service, a number of eight bytes,
    // the length and the bytes of the name, and the kind.
    let hostile = cluster.node(3).id;
    for (number, kind) in [(1, WAIT), (2, ENABLE), (3, WAIT)] {
        for id in 1..=3 {
            let bytes = vec![BARRIER_SERVICE, 0, 0, 0, 0, 0, 0, 0, number, 1, b'b', kind];
            cluster.node(id).services.on_deliver(hostile, bytes.into());
        }
    }

    let arrived: Vec<_> = cluster
        .node(1)
        .services
        .barriers()
        .filter(|(_, _, registration)| registration.has_arrived())
        .map(|(_, node, _)| node)
        .collect();
    assert_eq!(arrived, [node_id(3)]);
}

#[test]
fn wait_without_a_limit_needs_no_timer() {
    let mut cluster = registered(2, ALL_MEMBERS, PLAIN);
    wait(&mut cluster, 1, CLIENT_1);
    cluster.run();
    cluster.wait(TOKEN);

    let services = &mut cluster.node(1).services;
    assert_eq!(services.due(), cman_types::Instant::FAR);

    // The barrier is still registered, so a disconnect makes the node send an operation.
    services.close_session(cman_types::Instant::ZERO, Session(CLIENT_1));
    assert!(services.poll().is_some());
}
