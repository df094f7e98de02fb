//! Runs the message streams of a few nodes over a simulated network with random faults.
//!
//! Every delivery is checked against the promises P1 to P5 of `docs/spec/order.md`. At the end of
//! each run, all accepted messages must have been delivered, and no node may still send or store
//! anything. The scenarios are in `script`, and make these checks themselves.
//!
//! Each test runs some fixed seeds and one random seed. A failure prints its seed. Set
//! `CMAN_ORDER_SEED=n` to run only that seed, or `CMAN_ORDER_SEEDS=n` to run n random ones.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]

mod change;
mod check;
mod net;
mod node;
mod random;
mod script;

use cman_types::Instant;
use core::time::Duration;
use net::Net;
use node::Node;
use random::Random;
use std::hash::{BuildHasher, RandomState};

const MS: Duration = Duration::from_millis(1);
const US: Duration = Duration::from_micros(1);

/// The simulated cluster.
struct World {
    now: Instant,
    random: Random,
    net: Net,
    nodes: Vec<Node>,
    /// Every view that has existed, with what was delivered in it.
    views: Vec<check::View>,
    /// How many bytes of payload fit into a data frame.
    room: usize,
    /// The most bytes that any node has stored at one time.
    held_max: usize,
}

/// Prints the seed if it is dropped by a panic.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed: repeat with CMAN_ORDER_SEED={}", self.0);
        }
    }
}

fn run(seed: u64, scenario: fn(u64)) {
    let _seed = Seed(seed);
    scenario(seed);
}

fn given_seed() -> Option<u64> {
    std::env::var("CMAN_ORDER_SEED").ok()?.parse().ok()
}

/// Runs the seeds from 0 up to `fixed_seeds`, and then the random ones.
fn run_seeds(fixed_seeds: u64, scenario: fn(u64)) {
    if let Some(seed) = given_seed() {
        return run(seed, scenario);
    }
    for seed in 0..fixed_seeds {
        run(seed, scenario);
    }

    let random_seeds = std::env::var("CMAN_ORDER_SEEDS").ok().and_then(|count| count.parse().ok());
    for index in 0..random_seeds.unwrap_or(1_u64) {
        run(RandomState::new().hash_one(index), scenario);
    }
}

#[test]
fn the_promises_hold_through_partitions_crashes_and_view_changes() {
    let fixed_seeds = 15;
    run_seeds(fixed_seeds, script::storm);
    // With this seed, a message is lost with its sender, and another failed node has reacted to it.
    // The survivors must not deliver that reaction.
    run(17_438_716_016_339_821_532, script::storm);
}

#[test]
fn all_messages_arrive_although_30_percent_of_the_frames_are_lost() {
    let fixed_seeds = 4;
    run_seeds(fixed_seeds, script::lossy);
}

#[test]
fn all_messages_arrive_although_one_path_is_cut() {
    let fixed_seeds = 6;
    run_seeds(fixed_seeds, script::one_path_cut);
    // With this seed, the coordinator sends the last message, and it is lost on the cut path.
    run(1_167_129_064_368_877_714, script::one_path_cut);
}

#[test]
fn a_member_that_receives_nothing_is_evicted_and_can_rejoin() {
    let fixed_seeds = 2;
    run_seeds(fixed_seeds, script::deaf_member);
}
