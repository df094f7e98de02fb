//! Scenarios that check that fencing tokens grow even when quorum passes to a node that has missed
//! the last holder of a lock (LK-14).
//!
//! A *fencing token* is a number that comes with a lock, and must be greater for each new holder.
//! It is built from the *epoch*, which is the number of the view. A node that was cut off does not
//! know the latest epoch, so nodes tie their epochs to the wall clock, with a margin of 60 s.
//!
//! In each scenario the old holder gets the lock while the new holder is cut off. Then the new
//! holder gets quorum alone, and its token must be greater.

use super::{
    PlainSteps, Scenario,
    helpers::{expect, leave, others, settle, split, until, wait_together},
};
use crate::{
    cluster::Cluster,
    violation::{Check, Violation},
    witness::{self, StoreAccess},
    world::World,
};
use cman_node::{Command, FenceRequest, FenceStep, Session};
use cman_replicated::{LockRequest, locks::LockOutcome};
use cman_types::{
    VoteChange,
    lock::{LockName, LockTerms},
};
use core::time::Duration;

/// The host that gets the lock first.
const OLD_HOLDER: usize = 0;
/// The host that is cut off meanwhile, and gets the lock afterwards.
const NEW_HOLDER: usize = 1;
/// The remaining host, in a cluster of three.
const THIRD: usize = 2;

/// Long enough for any view change or grant.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// The wall clock adds 1 to the epoch per second, and each restart adds up to 4. So these
/// numbers of quick restarts put the epoch up to 32 s and 80 s ahead of the clock.
const RESTARTS_WITHIN_MARGIN: u32 = 8;
const RESTARTS_BEYOND_MARGIN: u32 = 20;

pub(super) fn all() -> Vec<Scenario> {
    let pair = Cluster { two_node: true, ..Cluster::plain(2) };
    let poll_period = Duration::from_secs(1);
    let with_witness = witness::cluster(2, pair.token, poll_period);
    let cases: [(_, _, _, PlainSteps); 5] = [
        (
            "token-declared",
            "LK-14: the others are declared off",
            Cluster::plain(3),
            quorum_by_declaration,
        ),
        (
            "token-taken",
            "LK-14: the loser takes the witness",
            with_witness,
            quorum_by_taking_witness,
        ),
        (
            "token-two-nodes",
            "LK-14: each of two nodes has fenced the other",
            pair,
            quorum_by_fencing,
        ),
        (
            "token-ahead",
            "LK-14: restarts put the epoch ahead of the clock",
            Cluster::plain(3),
            |world| ahead_of_the_clock(world, RESTARTS_WITHIN_MARGIN),
        ),
        ("token-far-ahead", "LK-14: the lead exceeds the margin", Cluster::plain(3), |world| {
            ahead_of_the_clock(world, RESTARTS_BEYOND_MARGIN)
        }),
    ];
    let scenario = |(name, text, cluster, steps): (&str, _, _, PlainSteps)| {
        Scenario::new(name, text, cluster, move |world, _| steps(world))
    };
    cases.map(scenario).into()
}

/// Requests the one lock that all scenarios use.
fn request_lock(world: &mut World, host: usize) {
    if let Ok(name) = LockName::new("job") {
        let request = LockRequest::Acquire { id: 1, terms: LockTerms::new(name) };
        world.client_request(host, Session(1), request);
    }
}

/// Requests the lock on `host`, and calls `enable_grant` to remove whatever prevents the grant.
/// Returns the fencing token.
fn acquire(world: &mut World, host: usize, enable_grant: fn(&mut World)) -> Result<u64, Violation> {
    request_lock(world, host);
    world.run_for(SETTLE_TIME)?;
    enable_grant(world);
    world.run_for(SETTLE_TIME)?;
    granted_token(world, host)
}

/// Waits until the lock is granted on `host`, and returns its fencing token.
fn granted_token(world: &mut World, host: usize) -> Result<u64, Violation> {
    let token = |world: &World| {
        world.lock_events.iter().find_map(|(on, _, event)| match &event.outcome {
            LockOutcome::Granted(grant) if *on == host => Some(grant.token),
            _ => None,
        })
    };
    until(world, SETTLE_TIME, "the lock is granted", |world| token(world).is_some())?;
    Ok(token(world).unwrap_or_default())
}

/// Cuts the new holder off, and lets the old holder take the lock with the help of `enable_old`.
/// Then crashes all hosts but the new holder, which takes the lock with the help of `enable_new`.
/// Its token must be greater.
fn pass_lock_to_cut_off_host(
    world: &mut World,
    enable_old: fn(&mut World),
    enable_new: fn(&mut World),
) -> Check {
    split(world, &[NEW_HOLDER]);
    world.run_for(SETTLE_TIME)?;
    let before = acquire(world, OLD_HOLDER, enable_old)?;

    world.crash_together(&others(world, &[NEW_HOLDER]));
    let after = acquire(world, NEW_HOLDER, enable_new)?;
    expect(world, after > before, format!("tokens grow: {after:#x} follows {before:#x}"))
}

/// The new holder gets quorum because the operator declares the other nodes off.
fn quorum_by_declaration(world: &mut World) -> Check {
    settle(world)?;
    split(world, &[NEW_HOLDER]);
    world.run_for(SETTLE_TIME)?;

    // A restart raises the majority's epoch to the wall clock, far above the epoch of the new
    // holder.
    world.crash(THIRD);
    world.start(THIRD);
    let needs_no_help = |_: &mut World| {};
    pass_lock_to_cut_off_host(world, needs_no_help, declare_others_off)
}

/// Lowers the expected votes on the new holder, so that it has quorum alone. If that is refused,
/// the scenario fails because no grant follows.
fn declare_others_off(world: &mut World) {
    let change = VoteChange::Expected { votes: 1 };
    _ = world.command(NEW_HOLDER, Command::ChangeVotes { ticket: 1, change });
}

/// Many quick `restarts` put the majority's epoch ahead of the clock. The majority grants the lock
/// and dies, and the new holder takes over before the clock has caught up.
fn ahead_of_the_clock(world: &mut World, restarts: u32) -> Check {
    settle(world)?;
    split(world, &[NEW_HOLDER]);
    world.run_for(SETTLE_TIME * 2)?;

    // The third host restarts in isolation, so that the others do not delay its rejoin.
    leave(world, THIRD)?;
    split(world, &[THIRD]);

    for _ in 0..restarts {
        world.start(THIRD);
        world.run_for(Duration::from_millis(10))?;
        world.crash(THIRD);
    }

    // It brings its high epoch into a view with the old holder.
    world.heal();
    split(world, &[NEW_HOLDER]);
    world.start(THIRD);
    wait_together(world, SETTLE_TIME, &[OLD_HOLDER, THIRD])?;
    request_lock(world, OLD_HOLDER);
    let before = granted_token(world, OLD_HOLDER)?;

    world.crash_together(&[OLD_HOLDER, THIRD]);
    world.run_for(Duration::from_secs(3))?;
    declare_others_off(world);
    request_lock(world, NEW_HOLDER);
    let after = granted_token(world, NEW_HOLDER)?;
    expect(world, after > before, format!("tokens grow: {after:#x} follows {before:#x}"))
}

/// The new holder loses the witness, which is the voter on shared storage that decides between two
/// nodes. After the death of the old holder, the operator takes the witness's vote for the new
/// holder.
fn quorum_by_taking_witness(world: &mut World) -> Check {
    witness::add(world);
    settle(world)?;
    world.run_for(SETTLE_TIME)?;
    witness::set_store_access(world, NEW_HOLDER, super::witness::away());

    // The new holder gets its access back only when the old holder has won the vote.
    let reconnect =
        |world: &mut World| witness::set_store_access(world, NEW_HOLDER, StoreAccess::default());
    let take_vote = |world: &mut World| {
        if let Some(witness) = &mut world.witness {
            witness.take(NEW_HOLDER);
        }
    };
    pass_lock_to_cut_off_host(world, reconnect, take_vote)
}

/// With `two_node`, each node may grant locks once it has fenced the other one.
fn quorum_by_fencing(world: &mut World) -> Check {
    settle(world)?;
    pass_lock_to_cut_off_host(
        world,
        |world| report_fencing(world, OLD_HOLDER),
        |world| report_fencing(world, NEW_HOLDER),
    )
}

/// Reports on host `by` that the other host of the pair has been fenced.
fn report_fencing(world: &mut World, by: usize) {
    let step = FenceStep::Done { at: 1, agent: "fence_scsi".into(), period: None };
    let request = FenceRequest { node: world.hosts[1 - by].node, step };
    world.client_request(by, Session(2), request);
}
