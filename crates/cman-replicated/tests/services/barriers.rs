//! Barriers, rule by rule: `docs/spec/barriers.md`.

use crate::cluster::{Cluster, TOKEN, node_id};
use cman_replicated::{
    BarrierChange, BarrierError, BarrierName, BarrierOptions, BarrierRequest, ClientError,
    ClientEvent, Session,
};
use core::time::Duration;

const AUTODELETE: BarrierOptions = BarrierOptions { autodelete: true, enabled: false };
const PLAIN: BarrierOptions = BarrierOptions { autodelete: false, enabled: false };

fn b() -> BarrierName {
    BarrierName::new(b"b").unwrap()
}

fn send_request(cluster: &mut Cluster, id: u32, session: u64, request: BarrierRequest) {
    cluster.request_service(id, session, request).unwrap();
}

fn register(cluster: &mut Cluster, id: u32, session: u64, nodes: u32, options: BarrierOptions) {
    send_request(cluster, id, session, BarrierRequest::Register { name: b(), nodes, options });
}

fn wait(cluster: &mut Cluster, id: u32, session: u64) {
    send_request(cluster, id, session, BarrierRequest::Wait { name: b() });
}

fn change(cluster: &mut Cluster, id: u32, session: u64, change: BarrierChange) {
    send_request(cluster, id, session, BarrierRequest::Change { name: b(), change });
}

fn delete(cluster: &mut Cluster, id: u32, session: u64) {
    send_request(cluster, id, session, BarrierRequest::Delete { name: b() });
}

/// The results that the clients of a node received since the last call: session and result.
fn received(cluster: &mut Cluster, id: u32) -> Vec<(u64, &'static str)> {
    let short = |answer: crate::cluster::Answer| {
        let ClientEvent::Barrier(event) = answer.event else { panic!("{answer:?}") };
        assert_eq!(event.name, b());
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
    cluster.answers(id).into_iter().map(short).collect()
}

/// The same, and it is exactly one.
fn answer(cluster: &mut Cluster, id: u32) -> &'static str {
    let received = received(cluster, id);
    assert_eq!(received.len(), 1, "{received:?}");
    received[0].1
}

/// Nodes in one view; on each, session 1 has registered `b` for so many nodes.
fn registered(count: u32, nodes: u32, options: BarrierOptions) -> Cluster {
    let mut cluster = Cluster::formed(count);
    for id in 1..=count {
        register(&mut cluster, id, 1, nodes, options);
    }
    cluster.run();
    (1..=count).for_each(|id| assert_eq!(answer(&mut cluster, id), "done"));
    cluster
}

fn registrations(cluster: &mut Cluster, id: u32) -> usize {
    cluster.node(id).services.barriers().count()
}

/// BR-01, BR-08, BR-10: all pass when the last has arrived, and not before.
#[test]
fn no_client_passes_before_the_last_arrival() {
    for nodes in [0, 3] {
        let mut cluster = registered(3, nodes, PLAIN);
        for id in [1, 3] {
            wait(&mut cluster, id, 1);
            cluster.run();
        }
        (1..=3).for_each(|id| assert_eq!(received(&mut cluster, id), []));
        wait(&mut cluster, 2, 1);
        cluster.run();
        (1..=3).for_each(|id| assert_eq!(received(&mut cluster, id), [(1, "done")]));
        assert_eq!(registrations(&mut cluster, 1), 0, "it is over");
    }
}

/// BR-10: what is complete is remembered until it is deleted; each node deletes for itself (BR-09).
#[test]
fn complete_is_remembered_until_deleted() {
    let mut cluster = registered(2, 0, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    for id in [1, 2] {
        assert_eq!(answer(&mut cluster, id), "done");
        wait(&mut cluster, id, 1);
        assert_eq!(answer(&mut cluster, id), "done");
        change(&mut cluster, id, 1, BarrierChange::Timeout(3));
        assert_eq!(answer(&mut cluster, id), "done");
        delete(&mut cluster, id, 1);
        assert_eq!(answer(&mut cluster, id), "done");
        let again = cluster.request_service(id, 1, BarrierRequest::Delete { name: b() });
        assert!(matches!(again, Err(ClientError::Barrier(BarrierError::NotFound { .. }))));
    }
}

/// BR-10: nodes that have registered but not arrived pass as well.
#[test]
fn registered_node_passes_a_barrier_that_others_completed() {
    let mut cluster = registered(3, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    wait(&mut cluster, 3, 1);
    assert_eq!(answer(&mut cluster, 3), "done");
}

/// BR-10: so is a wait that was not delivered when the others completed it; and what is under way
/// does not begin the next round.
#[test]
fn a_wait_under_way_ends_with_the_completion() {
    let mut cluster = registered(3, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    wait(&mut cluster, 3, 1);
    send_request(&mut cluster, 3, 2, BarrierRequest::Wait { name: b() });
    for id in 1..=3 {
        assert!(cluster.send(id));
    }
    cluster.run();
    assert_eq!(received(&mut cluster, 3), [(1, "done"), (2, "done")]);
    assert_eq!(registrations(&mut cluster, 3), 0);
}

/// BR-10: a barrier that deletes itself can be registered again, with another number.
#[test]
fn autodelete_forgets() {
    let mut cluster = registered(2, 2, AUTODELETE);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    for id in [1, 2] {
        assert_eq!(answer(&mut cluster, id), "done");
        let again = cluster.request_service(id, 1, BarrierRequest::Wait { name: b() });
        assert!(matches!(again, Err(ClientError::Barrier(BarrierError::NotFound { .. }))));
    }
    register(&mut cluster, 1, 1, 1, PLAIN);
    cluster.run();
    assert_eq!(answer(&mut cluster, 1), "done");
}

/// BR-07: it may be decided later, too.
#[test]
fn autodelete_may_be_changed_at_any_time() {
    let mut cluster = registered(2, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    cluster.run();
    change(&mut cluster, 1, 2, BarrierChange::Autodelete(true));
    assert_eq!(received(&mut cluster, 1), [(2, "done")]);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 1), [(1, "done")]);
    assert!(cluster.request_service(1, 1, BarrierRequest::Wait { name: b() }).is_err());
}

/// BR-06: the number of another node counts, wherever the barrier was registered. BR-01: this
/// includes arrivals before the own registration.
#[test]
fn a_name_has_one_number() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, 1, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 1), [(1, "done")]);
    register(&mut cluster, 2, 1, 3, PLAIN);
    cluster.run();
    assert_eq!(answer(&mut cluster, 2), "other count");
    register(&mut cluster, 2, 1, 0, PLAIN);
    cluster.run();
    assert_eq!(answer(&mut cluster, 2), "other count");
    register(&mut cluster, 1, 2, 3, PLAIN);
    assert_eq!(received(&mut cluster, 1), [(2, "other count")]);
    register(&mut cluster, 2, 1, 2, PLAIN);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), [(1, "done"), (1, "done")]);
    assert_eq!(received(&mut cluster, 1), [(1, "done")]);
}

/// BR-06: of two that register different numbers at the same time one is refused, by all.
#[test]
fn of_two_numbers_at_once_one_stands() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, 1, 1, PLAIN);
    register(&mut cluster, 2, 1, 2, PLAIN);
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "other count"));
    assert_eq!((registrations(&mut cluster, 1), registrations(&mut cluster, 2)), (1, 1));
}

/// BR-06: enabled at once, it has arrived.
#[test]
fn registered_as_enabled_has_arrived() {
    let mut cluster = Cluster::formed(2);
    let enabled = BarrierOptions { enabled: true, ..PLAIN };
    register(&mut cluster, 1, 1, 2, enabled);
    register(&mut cluster, 2, 1, 2, PLAIN);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), [(1, "done"), (1, "done")]);
    wait(&mut cluster, 1, 1);
    assert_eq!(received(&mut cluster, 1), [(1, "done"), (1, "done")]);
}

/// BR-07: `nodes` and the timeout are for before; enabling is coming.
#[test]
fn changes_before_and_after_coming() {
    let mut cluster = registered(2, 0, PLAIN);
    for nodes in [BarrierChange::Nodes(3), BarrierChange::Timeout(9), BarrierChange::Enable] {
        change(&mut cluster, 1, 1, nodes);
        cluster.run();
        assert_eq!(answer(&mut cluster, 1), "done", "{nodes:?}");
    }
    for late in [BarrierChange::Nodes(3), BarrierChange::Timeout(0)] {
        change(&mut cluster, 1, 1, late);
        cluster.run();
        assert_eq!(answer(&mut cluster, 1), "has arrived", "{late:?}");
    }
    // 1 waits for three now, so 2 is the only one for all.
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), []);
    change(&mut cluster, 2, 2, BarrierChange::Nodes(3));
    assert_eq!(received(&mut cluster, 2), [(2, "has arrived")]);
}

/// BR-08: a node whose wait timed out has not arrived.
#[test]
fn a_timeout_takes_back_that_the_node_has_arrived() {
    let mut cluster = registered(2, 0, PLAIN);
    change(&mut cluster, 1, 1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, 1);
    cluster.run();
    cluster.wait(Duration::from_secs(4));
    cluster.run();
    assert_eq!(received(&mut cluster, 1), [(1, "done")]);
    cluster.wait(Duration::from_secs(1));
    assert_eq!(received(&mut cluster, 1), [], "others are notified first");
    cluster.run();
    assert_eq!(received(&mut cluster, 1), [(1, "timed out")]);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), [], "1 is not there");
    wait(&mut cluster, 1, 1);
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-08: the barrier may be complete before the wait is taken back; then it is.
#[test]
fn completion_is_before_a_timeout_that_is_delivered_later() {
    let mut cluster = registered(2, 0, PLAIN);
    change(&mut cluster, 1, 1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, 1);
    cluster.run();
    assert_eq!(answer(&mut cluster, 1), "done");
    wait(&mut cluster, 2, 1);
    assert!(cluster.send(2));
    cluster.wait(Duration::from_secs(5));
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-08: the node has arrived as long as one of its clients waits in time, or it is enabled.
#[test]
fn a_timeout_of_one_client_is_its_own() {
    let mut cluster = registered(2, 0, PLAIN);
    change(&mut cluster, 1, 1, BarrierChange::Timeout(5));
    wait(&mut cluster, 1, 1);
    cluster.run();
    cluster.wait(Duration::from_secs(3));
    wait(&mut cluster, 1, 2);
    cluster.run();
    cluster.wait(Duration::from_secs(2));
    assert_eq!(received(&mut cluster, 1), [(1, "done"), (1, "timed out")]);
    change(&mut cluster, 1, 3, BarrierChange::Enable);
    cluster.run();
    cluster.wait(Duration::from_secs(3));
    assert_eq!(received(&mut cluster, 1), [(3, "done"), (2, "timed out")]);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(answer(&mut cluster, 2), "done");
}

/// G-10: a barrier for all members does not wait for lost nodes.
#[test]
fn barrier_for_all_needs_the_remaining_members() {
    let mut cluster = registered(3, 0, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-11: but it waits while a node joins whose arrivals are unknown.
#[test]
fn barrier_for_all_waits_for_new_members() {
    let mut cluster = registered(3, 0, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    cluster.crash(3);
    cluster.start(4);
    cluster.view(&[1, 2, 4]);
    cluster.run();
    assert_eq!((received(&mut cluster, 1), received(&mut cluster, 2)), (vec![], vec![]));
    register(&mut cluster, 4, 1, 0, PLAIN);
    wait(&mut cluster, 4, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 4), [(1, "done"), (1, "done")]);
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-11: an operation that was held, and applied because the sync ended early, completes no
/// barrier for a member that continues to the next view.
#[test]
fn operation_after_an_interrupted_sync_completes_nothing() {
    let mut cluster = registered(2, 0, PLAIN);
    cluster.start(3);
    cluster.view(&[1, 2, 3]);
    for id in [1, 2] {
        wait(&mut cluster, id, 1);
        // Its snapshot first.
        while cluster.send(id) {}
        while cluster.deliver(1) || cluster.deliver(2) {}
    }
    cluster.view(&[1, 2, 3]);
    cluster.run();
    assert_eq!((received(&mut cluster, 1), received(&mut cluster, 2)), (vec![], vec![]));
    cluster.crash(3);
    cluster.view(&[1, 2]);
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-13: a lost node ends the wait, whichever node it was. The others may wait again.
#[test]
fn loss_of_a_node_ends_waits_for_a_number() {
    let mut cluster = registered(4, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    cluster.run();
    cluster.crash(4);
    cluster.view(&[1, 2, 3]);
    assert_eq!(answer(&mut cluster, 1), "node lost");
    wait(&mut cluster, 2, 1);
    assert!(cluster.send(2));
    cluster.run();
    assert_eq!(received(&mut cluster, 2), [], "1 does not wait any more");
    wait(&mut cluster, 1, 1);
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// BR-13: enabled stays enabled.
#[test]
fn loss_of_a_node_keeps_arrivals() {
    let mut cluster = registered(3, 2, PLAIN);
    change(&mut cluster, 1, 1, BarrierChange::Enable);
    cluster.run();
    assert_eq!(answer(&mut cluster, 1), "done");
    cluster.crash(3);
    cluster.view(&[1, 2]);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(answer(&mut cluster, 2), "done");
}

/// BR-13: a wait that was not delivered before the loss is a wait after it.
#[test]
fn a_wait_under_way_survives_a_loss() {
    let mut cluster = registered(3, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
}

/// G-22: sides that waited apart meet.
#[test]
fn sides_that_meet_wait_together() {
    let mut cluster = Cluster::formed(3);
    cluster.view(&[1, 2]);
    cluster.view(&[3]);
    for id in 1..=3 {
        register(&mut cluster, id, 1, 3, PLAIN);
        wait(&mut cluster, id, 1);
        cluster.run();
        assert_eq!(answer(&mut cluster, id), "done");
    }
    cluster.view(&[1, 2, 3]);
    cluster.run();
    (1..=3).for_each(|id| assert_eq!(answer(&mut cluster, id), "done"));
}

/// G-22, BR-01: numbers that differ are two barriers.
#[test]
fn sides_that_meet_with_two_numbers_keep_both() {
    let mut cluster = Cluster::formed(4);
    cluster.view(&[1, 2]);
    cluster.view(&[3, 4]);
    for (id, nodes) in [(1, 2), (2, 2), (3, 3), (4, 3)] {
        register(&mut cluster, id, 1, nodes, PLAIN);
        cluster.run();
        assert_eq!(answer(&mut cluster, id), "done");
    }
    cluster.view(&[1, 2, 3, 4]);
    for id in [1, 3, 4] {
        wait(&mut cluster, id, 1);
    }
    cluster.run();
    (1..=4).for_each(|id| assert_eq!(received(&mut cluster, id), []));
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
    assert_eq!((received(&mut cluster, 3), received(&mut cluster, 4)), (vec![], vec![]));
}

/// G-18: nothing remains of a client that is killed, whatever it had started.
#[test]
fn a_client_that_goes_leaves_nothing() {
    for delivered in 0..3 {
        let mut cluster = Cluster::formed(2);
        register(&mut cluster, 1, 1, 2, PLAIN);
        for _ in 0..delivered {
            cluster.send(1);
            cluster.deliver(1);
        }
        if delivered > 0 {
            wait(&mut cluster, 1, 1);
        }
        cluster.close(1, 1);
        cluster.run();
        assert_eq!((registrations(&mut cluster, 1), registrations(&mut cluster, 2)), (0, 0));
        register(&mut cluster, 2, 1, 3, PLAIN);
        cluster.run();
        assert_eq!(answer(&mut cluster, 2), "done", "the number is free");
    }
}

/// G-18: the registration of another client of the node remains. A client that disconnects while
/// it waits no longer waits.
#[test]
fn a_client_that_goes_leaves_the_claims_of_others() {
    let mut cluster = registered(2, 0, PLAIN);
    register(&mut cluster, 1, 2, 0, PLAIN);
    wait(&mut cluster, 1, 2);
    cluster.run();
    cluster.close(1, 2);
    cluster.run();
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), []);
    // Client 2 was registering when client 1 disconnected.
    register(&mut cluster, 1, 3, 0, PLAIN);
    cluster.close(1, 1);
    cluster.run();
    assert_eq!(registrations(&mut cluster, 2), 2);
    wait(&mut cluster, 1, 3);
    cluster.run();
    assert_eq!(answer(&mut cluster, 2), "done");
}

/// BR-09: a deletion affects only this node. Its waiting clients are informed.
#[test]
fn deletion_affects_the_own_node() {
    let mut cluster = registered(2, 2, PLAIN);
    wait(&mut cluster, 1, 1);
    wait(&mut cluster, 1, 2);
    delete(&mut cluster, 1, 3);
    cluster.run();
    let expected = [(1, "not found"), (2, "not found"), (3, "done")];
    assert_eq!(received(&mut cluster, 1), expected);
    assert_eq!(registrations(&mut cluster, 2), 1);
    wait(&mut cluster, 2, 1);
    cluster.run();
    assert_eq!(received(&mut cluster, 2), []);
}

/// BR-09: the reason: the first one to pass uses the name again at once.
#[test]
fn first_client_to_pass_can_start_the_next_round() {
    let mut cluster = registered(2, 0, PLAIN);
    for round in 0..3 {
        wait(&mut cluster, 1, 1);
        wait(&mut cluster, 2, 1);
        cluster.run();
        assert_eq!((answer(&mut cluster, 1), answer(&mut cluster, 2)), ("done", "done"));
        delete(&mut cluster, 1, 1);
        register(&mut cluster, 1, 1, 0, PLAIN);
        cluster.run();
        assert_eq!(received(&mut cluster, 1), [(1, "done"), (1, "done")], "round {round}");
        wait(&mut cluster, 1, 1);
        cluster.run();
        delete(&mut cluster, 2, 1);
        register(&mut cluster, 2, 1, 0, PLAIN);
        cluster.run();
        assert_eq!(received(&mut cluster, 2), [(1, "done"), (1, "done")], "round {round}");
        assert_eq!(received(&mut cluster, 1), []);
        // Both stand where they stood before the first round, but 1 waits already.
        cluster.close(1, 1);
        cluster.run();
        register(&mut cluster, 1, 1, 0, PLAIN);
        cluster.run();
        assert_eq!(answer(&mut cluster, 1), "done");
    }
}

/// BR-05: things are done one after the other, and each is answered once.
#[test]
fn one_after_the_other() {
    let mut cluster = Cluster::formed(2);
    register(&mut cluster, 1, 1, 2, PLAIN);
    wait(&mut cluster, 1, 2);
    change(&mut cluster, 1, 3, BarrierChange::Timeout(1));
    delete(&mut cluster, 1, 4);
    register(&mut cluster, 1, 5, 0, PLAIN);
    wait(&mut cluster, 1, 6);
    cluster.run();
    let expected = [(1, "done"), (3, "has arrived"), (2, "not found"), (4, "done"), (5, "done")];
    assert_eq!(received(&mut cluster, 1), expected);
    cluster.view(&[1]);
    assert_eq!(received(&mut cluster, 1), [(6, "done")]);
}

/// BR-01.
#[test]
fn there_is_an_end_to_barriers() {
    const MAX: u32 = 1024;
    let mut cluster = Cluster::formed(2);
    let name = |at: u32| BarrierName::new(&at.to_be_bytes()).unwrap();
    let request = |at| BarrierRequest::Register { name: name(at), nodes: 2, options: PLAIN };
    (0..MAX).for_each(|at| send_request(&mut cluster, 1, 1, request(at)));
    let one_more = cluster.request_service(1, 1, request(MAX));
    assert!(matches!(one_more, Err(ClientError::Barrier(BarrierError::TooMany { .. }))));
    cluster.run();
    assert_eq!(registrations(&mut cluster, 2), MAX as usize);
    // This holds even if a client ignores the limit.
    let hostile = cluster.node(1).id;
    let registration = b"\x03\0\0\0\0\0\0\x3f\xff\x01x\x01\0\0\0\x02\0";
    cluster.node(2).services.on_deliver(hostile, registration.to_vec().into());
    assert_eq!(registrations(&mut cluster, 2), MAX as usize);
}

/// BR-01, G-08: no node registers or arrives for another one.
#[test]
fn a_node_comes_for_itself_only() {
    let mut cluster = registered(3, 3, PLAIN);
    let hostile = cluster.node(3).id;
    for (number, kind) in [(1, 3), (2, 2), (3, 3)] {
        for id in 1..=3 {
            let bytes = vec![3, 0, 0, 0, 0, 0, 0, 0, number, 1, b'b', kind];
            cluster.node(id).services.on_deliver(hostile, bytes.into());
        }
    }
    let come: Vec<_> = cluster.node(1).services.barriers().collect();
    let come: Vec<_> = come
        .into_iter()
        .filter(|(_, _, registration)| registration.has_arrived())
        .map(|registration| registration.1)
        .collect();
    assert_eq!(come, [node_id(3)]);
}

/// Nothing of a barrier keeps the services from resting.
#[test]
fn wait_without_a_limit_needs_no_timer() {
    let mut cluster = registered(2, 0, PLAIN);
    wait(&mut cluster, 1, 1);
    cluster.run();
    cluster.wait(TOKEN);
    let services = &mut cluster.node(1).services;
    assert_eq!(services.due(), cman_types::Instant::FAR);
    services.close_session(cman_types::Instant::ZERO, Session(1));
    assert!(services.poll().is_some());
}
