//! Tests who gets a lock when two members request it, and only some of them have quorum.
//!
//! A node has quorum until its *lease* ends, and these tests simply dictate those times. Messages
//! are delivered at once. The simulator checks the locks under real faults.

use crate::cluster::{AlwaysMajority, node_id};
use cman_replicated::{
    ClientEvent, LockOutcome, LockRequest, Output, ReplicatedState, Session, ViewInfo,
    locks::{LockName, LockTerms},
};
use cman_types::{Epoch, Incarnation, Instant, Member, MemberId, Salt, View, ViewId};
use core::time::Duration;

/// The ends of the lease of a node that always has quorum, and of one that never has.
const QUORATE: Instant = Instant::FAR;
const INQUORATE: Instant = Instant::ZERO;

/// Longer than any wait for a lock in these tests.
const LONG_ENOUGH_SECONDS: u64 = 20;

/// The client that requests the lock on each node.
const CLIENT: Session = Session(1);

fn at(second: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(second)
}

fn member(id: u32) -> MemberId {
    MemberId { node: node_id(id), incarnation: Incarnation(1), salt: Salt::default() }
}

/// A request for the lock of these tests. The lower rank wins.
fn ranked(rank: u32) -> LockTerms {
    LockTerms { rank, ..LockTerms::new(LockName::new("a").unwrap()) }
}

/// The node `id`, which has just installed a view of n1 and n2, and whose client requests the lock.
fn requesting_node(id: u32, terms: LockTerms) -> ReplicatedState {
    let token_timeout = Duration::from_secs(2);
    let mut node = ReplicatedState::new(member(id), token_timeout);

    let address = ([10, 0, 0, 1], 5405).into();
    let members = [1, 2].map(|id| Member { id: member(id), address }).into();
    let view = View { id: ViewId { epoch: Epoch(1), coordinator: member(1) }, members };
    let info = ViewInfo { view: &view, transitional: &[node_id(id)], departed: &[] };
    node.on_view(Instant::ZERO, &info);

    let request = LockRequest::Acquire { id: 1, terms };
    node.on_client(Instant::ZERO, CLIENT, request.into()).unwrap();
    node
}

/// n1 and n2 both request the lock, and n1 has the better rank.
fn competing_nodes() -> [ReplicatedState; 2] {
    [requesting_node(1, ranked(1)), requesting_node(2, ranked(2))]
}

#[derive(PartialEq, Debug)]
struct Granted {
    node: u32,
    in_second: u64,
}

/// Runs n1 and n2 from the time zero for `seconds`, in steps of 0.1 s, and returns the grants.
/// Their clients must get no other event.
fn run(nodes: &mut [ReplicatedState; 2], lease_ends: [Instant; 2], seconds: u64) -> Vec<Granted> {
    let mut grants = Vec::new();
    for tenth in 0..10 * seconds {
        let now = Instant::ZERO + Duration::from_millis(100 * tenth);
        for (index, id) in [(0, 1), (1, 2)] {
            nodes[index].on_lease(now, lease_ends[index]);
            nodes[index].keep_memory(now, &AlwaysMajority);
            while let Some(output) = nodes[index].poll() {
                match output {
                    Output::Multicast { payload, .. } => {
                        for node in &mut *nodes {
                            node.on_deliver(member(id), payload.clone());
                        }
                    }
                    Output::Client { event: ClientEvent::Lock(event), .. } => {
                        assert!(matches!(event.outcome, LockOutcome::Granted(_)), "{event:?}");
                        grants.push(Granted { node: id, in_second: tenth / 10 });
                    }
                    Output::Remember { number, .. } => nodes[index].on_remembered(number),
                    _ => {}
                }
            }
        }
    }
    grants
}

/// The better rank wins (LK-01). But a node that has just got quorum first waits until a former
/// holder on an absent node must have stopped its work. That takes 2.4 s: the `STOP_TIME` of 2 s,
/// plus a `STOP_MARGIN` of 0.4 s for clock drift and the kernel (LK-04).
#[test]
fn the_better_request_wins_after_the_wait_for_former_holders() {
    let grants = run(&mut competing_nodes(), [QUORATE, QUORATE], LONG_ENOUGH_SECONDS);

    assert_eq!(grants, [Granted { node: 1, in_second: 2 }]);
}

/// A client *occupies* a lock when it finds work that is running without the lock (LK-01).
#[test]
fn nobody_gets_a_lock_that_is_occupied() {
    let occupying = LockTerms { is_occupied: true, ..ranked(2) };
    let mut nodes = [requesting_node(1, ranked(1)), requesting_node(2, occupying)];

    assert_eq!(run(&mut nodes, [QUORATE, QUORATE], LONG_ENOUGH_SECONDS), []);
}

/// n2 could take the lock after the 2.4 s of waiting for former holders. It leaves the lock to the
/// better request of n1 for `OVERTAKE_AFTER`, which is 4 s, and so takes it at 6.4 s (LK-10).
#[test]
fn a_request_overtakes_a_better_one_whose_node_has_no_quorum() {
    let grants = run(&mut competing_nodes(), [INQUORATE, QUORATE], LONG_ENOUGH_SECONDS);

    assert_eq!(grants, [Granted { node: 2, in_second: 6 }]);
}

#[test]
fn nobody_gets_a_lock_without_quorum() {
    assert_eq!(run(&mut competing_nodes(), [INQUORATE, INQUORATE], LONG_ENOUGH_SECONDS), []);
}

/// A *keeper* is a client that runs some work, such as a service, while its request holds a lock.
/// When the lease ends, the keeper must stop that work, and it says so in the *note* of its
/// request. The request remains the lock's holder until the work has ended.
///
/// Operators see the work of a holder without a note as running normally. So if the keeper dies
/// before it has written the note, its node writes one instead (LK-07).
#[test]
fn a_keeper_that_ends_after_its_lease_leaves_a_note_on_its_lock() {
    // n1 gets the lock, and loses it when its lease ends after 5 s.
    let lease_end = at(5);
    let mut nodes = competing_nodes();
    run(&mut nodes, [lease_end, lease_end], 5);
    let [mut n1, mut n2] = nodes;
    n1.on_lease(at(5), lease_end);

    // The keeper disconnects before it has written a note.
    n1.close_session(at(5), CLIENT);
    while let Some(output) = n1.poll() {
        if let Output::Multicast { payload, .. } = output {
            n2.on_deliver(member(1), payload);
        }
    }

    // n2 still lists the request of n1 as the holder, which is the request with a fencing token.
    let any_name = "";
    let listed = n2.locks(at(5), any_name);
    let holder = listed.iter().find(|request| request.token.is_some()).unwrap();
    assert!(holder.terms.note.contains("its keeper or its daemon has ended"), "{holder:?}");
}
