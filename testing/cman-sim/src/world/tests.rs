//! Each checker of this module detects a fault that the test injects.

use super::{Cluster, Options, StopReason, World};
use core::time::Duration;
use std::sync::Arc;

use crate::{
    cipher::SimCipher,
    random_run::become_whole,
    triggers::{TriggerPoint, TriggeredFault},
};
use cman_crypto::Cipher;

/// Nodes that are in one view and quorate.
fn whole(nodes: usize) -> World {
    let mut world = World::new(Cluster::plain(nodes), Options::quiet(1));
    for host in 0..nodes {
        world.start(host);
    }
    become_whole(&mut world, Duration::from_secs(10)).unwrap();
    world.run_for(Duration::from_secs(5)).unwrap();
    world
}

fn broken(world: &World) -> &'static str {
    world.failure().map_or_else(|violation| violation.invariant, |()| "nothing")
}

#[test]
fn nothing_is_broken_in_a_sound_world() {
    let mut world = whole(2);
    world.check_state(0);
    world.publish(0);
    assert_eq!(broken(&world), "nothing");
}

#[test]
fn wrong_quorum_event_found() {
    let mut world = whole(1);
    world.hosts[0].running.as_mut().unwrap().reported_quorate = false;
    world.publish(0);
    assert_eq!(broken(&world), "quorum reported correctly");
}

#[test]
fn a_status_that_counts_otherwise_is_noticed() {
    let mut world = whole(1);
    world.hosts[0].running.as_mut().unwrap().views += 1;
    world.check_state(0);
    assert_eq!(broken(&world), "status is correct");
}

#[test]
fn evidence_without_datagram_found() {
    let mut world = whole(2);
    world.hosts[0].last_evidence.clear();
    world.check_state(0);
    assert_eq!(broken(&world), "freshness");
}

#[test]
fn a_nonce_used_twice_is_noticed() {
    let mut world = whole(1);
    let cipher = SimCipher { key: 1, ledger: Arc::clone(&world.ledger) };
    let seal = cipher.derive(Some(0), &world.hosts[0].me().unwrap(), 0);
    for text in [b"one", b"two"] {
        seal.seal(u64::MAX, b"clear", text, &mut Vec::new());
    }
    world.check_state(0);
    assert_eq!(broken(&world), "nonces are used once");
}

#[test]
fn an_unexpected_stop_is_noticed() {
    let mut world = whole(1);
    world.handle_stop(0, StopReason::Fatal(None), "tired");
    assert_eq!(broken(&world), "unexpected stop");
}

/// A node completes a view, announces it in a plan, and crashes before it reports the view. The
/// receiver of the plan has the vote state of that node. (Seed 10569.)
#[test]
fn last_plan_contains_vote_state_of_crashed_node() {
    let cluster = Cluster { wait_for_all: true, ..Cluster::plain(3) };
    let mut world = World::new(cluster, Options::quiet(1));
    let (token, [first, relay, last]) = (world.cluster().token, [0, 1, 2]);
    (0..3).for_each(|host| world.start(host));
    become_whole(&mut world, token * 5).unwrap();
    world.crash_together(&[relay, last]);
    world.run_for(token * 2).unwrap();
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Mute(token * 9), 1);
    world.start(relay);
    world.run_for(token).unwrap();
    assert!(world.triggers.is_empty() && world.hosts[relay].view().is_none());
    world.crash(first);
    world.run_for(token).unwrap();
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, 1);
    world.start(last);
    world.run_for(token * 4).unwrap();
    assert!(world.triggers.is_empty() && !world.hosts[relay].is_alive());
    world.heal();
    world.start(first);
    world.run_for(token * 8).unwrap();
    assert!(world.hosts[last].claims_quorum(world.now));
}
