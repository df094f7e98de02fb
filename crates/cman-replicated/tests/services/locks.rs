//! Locks of two members whose leases differ. The simulator checks them under faults.

use crate::cluster::node_id;
use cman_replicated::{
    ClientEvent, LockOutcome, LockRequest, LockRules, Output, ReplicatedState, Session, ViewInfo,
    locks::{LockName, LockTerms},
};
use cman_types::{Epoch, FeatureLevel, Incarnation, Instant, Member, MemberId, Salt, View, ViewId};
use core::time::Duration;

fn member(id: u32) -> MemberId {
    MemberId { node: node_id(id), incarnation: Incarnation(1), salt: Salt::default() }
}

/// Two members that have installed a view, and each requested the lock.
fn requesting(is_second_occupied: bool) -> [ReplicatedState; 2] {
    let address = ([10, 0, 0, 1], 5405).into();
    let members = [1, 2].map(|id| Member { id: member(id), address }).into();
    let view = View { id: ViewId { epoch: Epoch(1), coordinator: member(1) }, members };
    let level = FeatureLevel::LOCKS;
    [1, 2].map(|id| {
        let mut services = ReplicatedState::new(member(id), Duration::from_secs(2));
        services.set_lock_rules(LockRules { level, ..LockRules::default() });
        let info = ViewInfo { view: &view, transitional: &[node_id(id)], departed: &[], level };
        services.on_view(Instant::ZERO, &info);
        let terms = LockTerms {
            rank: id,
            is_occupied: is_second_occupied && id == 2,
            ..LockTerms::new(LockName::new("a").unwrap())
        };
        let request = LockRequest::Acquire { id: 1, terms };
        services.on_client(Instant::ZERO, Session(1), request.into()).unwrap();
        services
    })
}

/// The node that gets the lock, and the second in which it does.
fn first_grant(lease_ends: [Instant; 2], is_second_occupied: bool) -> Option<(u32, u64)> {
    let mut nodes = requesting(is_second_occupied);
    for tenth in 0..200 {
        let now = Instant::ZERO + Duration::from_millis(100 * tenth);
        for (index, id) in [(0, 1), (1, 2)] {
            nodes[index].on_lease(now, lease_ends[index]);
            while let Some(output) = nodes[index].poll() {
                match output {
                    Output::Multicast { payload, .. } => {
                        nodes.iter_mut().for_each(|it| it.on_deliver(member(id), payload.clone()));
                    }
                    Output::Client { event: ClientEvent::Lock(event), .. } => {
                        assert!(matches!(event.outcome, LockOutcome::Granted(_)), "{event:?}");
                        return Some((id, tenth / 10));
                    }
                    _ => {}
                }
            }
        }
    }
    None
}

/// LK-01, LK-04, LK-10
#[test]
fn the_better_request_wins_unless_its_node_has_no_quorum() {
    assert_eq!(first_grant([Instant::FAR, Instant::FAR], false), Some((1, 2)));
    assert_eq!(first_grant([Instant::FAR, Instant::FAR], true), None);
    assert_eq!(first_grant([Instant::ZERO, Instant::FAR], false), Some((2, 6)));
    assert_eq!(first_grant([Instant::ZERO, Instant::ZERO], false), None);
}

/// Lets both members run for five seconds from `start`, with a lease that ends at `lease_end`.
fn run_five_seconds(nodes: &mut [ReplicatedState; 2], start: Instant, lease_end: Instant) {
    for tenth in 0..50 {
        let now = start + Duration::from_millis(100 * tenth);
        for (index, id) in [(0, 1), (1, 2)] {
            nodes[index].on_lease(now, lease_end);
            while let Some(output) = nodes[index].poll() {
                let Output::Multicast { payload, .. } = output else { continue };
                for node in &mut *nodes {
                    node.on_deliver(member(id), payload.clone());
                }
            }
        }
    }
}

/// A holder without a note counts as running, which would hide a stop that fails (LK-07).
#[test]
fn a_keeper_that_ends_after_its_lease_leaves_a_note_on_its_lock() {
    let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
    let mut nodes = requesting(false);
    run_five_seconds(&mut nodes, at(0), at(5));
    nodes[0].on_lease(at(5), at(5));

    nodes[0].close_session(at(5), Session(1));
    while let Some(output) = nodes[0].poll() {
        if let Output::Multicast { payload, .. } = output {
            nodes[1].on_deliver(member(1), payload);
        }
    }

    let listed = nodes[1].locks(at(5), "");
    let holder = listed.iter().find(|request| request.token.is_some()).unwrap();
    assert!(holder.terms.note.contains("its keeper or its daemon has ended"), "{holder:?}");
}
