//! Tests that the world really calls its checkers. Most tests falsify one fact in a healthy
//! cluster, and expect the violation that belongs to it. They change what the world has recorded
//! about the node on host 0, and then run the checks: `check_state` examines the node's status, and
//! `publish` its lease.

use super::{Cluster, Options, StopReason, World};
use core::time::Duration;
use std::sync::Arc;

use crate::{
    cipher::SimCipher,
    random_run::become_fully_formed,
    triggers::{TriggerPoint, TriggeredFault},
};
use cman_crypto::Cipher;

/// A world in which this many nodes are in one view, and have quorum.
fn healthy_cluster(nodes: usize) -> World {
    let mut world = World::new(Cluster::plain(nodes), Options::quiet(1));
    for host in 0..nodes {
        world.start(host);
    }
    become_fully_formed(&mut world, Duration::from_secs(10)).unwrap();
    world.run_for(Duration::from_secs(5)).unwrap();
    world
}

fn violated_invariant(world: &World) -> &'static str {
    world.failure().map_or_else(|violation| violation.invariant, |()| "nothing")
}

#[test]
fn nothing_is_broken_in_a_sound_world() {
    let mut world = healthy_cluster(2);
    world.check_state(0);
    world.publish(0);
    assert_eq!(violated_invariant(&world), "nothing");
}

#[test]
fn a_wrong_quorum_event_is_noticed() {
    let mut world = healthy_cluster(1);
    world.hosts[0].running.as_mut().unwrap().reported_quorate = false;
    world.publish(0);
    assert_eq!(violated_invariant(&world), "quorum reported correctly");
}

#[test]
fn a_wrong_number_of_views_in_the_status_is_noticed() {
    let mut world = healthy_cluster(1);
    world.hosts[0].running.as_mut().unwrap().views += 1;
    world.check_state(0);
    assert_eq!(violated_invariant(&world), "status is correct");
}

#[test]
fn hearing_from_a_node_without_a_datagram_is_noticed() {
    let mut world = healthy_cluster(2);
    world.hosts[0].last_evidence.clear();
    world.check_state(0);
    assert_eq!(violated_invariant(&world), "freshness");
}

#[test]
fn a_nonce_used_twice_is_noticed() {
    let mut world = healthy_cluster(1);
    let cipher = SimCipher { key: 1, ledger: Arc::clone(&world.ledger) };
    let seal = cipher.derive(Some(0), &world.hosts[0].me().unwrap(), 0);

    // Two different texts are encrypted with the same key and nonce.
    let nonce = u64::MAX;
    for text in [b"one", b"two"] {
        seal.seal(nonce, b"clear", text, &mut Vec::new());
    }
    world.check_state(0);
    assert_eq!(violated_invariant(&world), "nonces are used once");
}

#[test]
fn an_unexpected_stop_is_noticed() {
    let mut world = healthy_cluster(1);
    world.handle_stop(0, StopReason::Fatal(None), "tired");
    assert_eq!(violated_invariant(&world), "unexpected stop");
}

/// With `wait_for_all`, a node may have quorum only if it knows that all nodes have been present.
/// Here `last` learns this from `relay`, which crashes before it has reported the view in which it
/// learned it from `first`. The checker of votes must still accept the quorum of `last`.
#[test]
fn last_plan_contains_vote_state_of_crashed_node() {
    let cluster = Cluster { wait_for_all: true, ..Cluster::plain(3) };
    let mut world = World::new(cluster, Options::quiet(1));
    let token = world.cluster().token;
    let [first, relay, last] = [0, 1, 2];
    let once = 1;

    // All nodes meet, and then only `first` keeps running.
    for host in [first, relay, last] {
        world.start(host);
    }
    become_fully_formed(&mut world, token * 5).unwrap();
    world.crash_together(&[relay, last]);
    world.run_for(token * 2).unwrap();

    // `relay` returns and confirms a view with `first`. But `first` is muted before it can announce
    // the decision, and then crashes.
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Mute(token * 9), once);
    world.start(relay);
    world.run_for(token).unwrap();
    assert!(world.triggers.is_empty() && world.hosts[relay].view().is_none());
    world.crash(first);
    world.run_for(token).unwrap();

    // `last` returns. `relay` completes that view, sends `last` its plan for the next view, and
    // crashes at once.
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, once);
    world.start(last);
    world.run_for(token * 4).unwrap();
    assert!(world.triggers.is_empty() && !world.hosts[relay].is_alive());

    // `first` has forgotten everything in its restart, so quorum rests on what `last` knows.
    world.heal();
    world.start(first);
    world.run_for(token * 8).unwrap();
    assert!(world.hosts[last].claims_quorum(world.now));
}
