//! Quorum passes to a node that has missed the last holders of a lock (LK-14).

use super::{
    PlainPlay, Scenario,
    helpers::{expect, leave, others, settle, split, until, wait_together},
};
use crate::{
    cluster::Cluster,
    locks::cluster,
    violation::{Check, Violation},
    witness::{self, Way},
    world::World,
};
use cman_node::{Command, FenceRequest, FenceStep, Session};
use cman_replicated::{LockRequest, locks::LockOutcome};
use cman_types::{
    FeatureLevel, VoteChange,
    lock::{LockName, LockTerms},
};
use core::time::Duration;

const PAUSE: Duration = Duration::from_secs(30);

pub(super) fn all() -> Vec<Scenario> {
    let pair = Cluster { two_node: true, ..cluster(2) };
    let with_witness = witness::cluster(2, pair.token, Duration::from_secs(1));
    let with_witness = Cluster { feature_level: FeatureLevel::LOCKS, ..with_witness };
    let cases: [(_, _, _, PlainPlay); 5] = [
        ("token-declared", "LK-14: the others are declared off", cluster(3), declared),
        ("token-taken", "LK-14: the loser takes the witness", with_witness, taken),
        ("token-two-nodes", "LK-14: each of two nodes has fenced the other", pair, fenced),
        ("token-ahead", "LK-14: restarts put the epoch ahead of the clock", cluster(3), |world| {
            ahead_of_the_clock(world, 8)
        }),
        ("token-far-ahead", "LK-14: the lead exceeds the margin", cluster(3), |world| {
            ahead_of_the_clock(world, 20)
        }),
    ];
    let scenario = |(name, text, cluster, play): (&str, _, _, PlainPlay)| {
        Scenario::new(name, text, cluster, move |world, _| play(world))
    };
    cases.map(scenario).into()
}

fn request(world: &mut World, host: usize) {
    if let Ok(name) = LockName::new("job") {
        let request = LockRequest::Acquire { id: 1, terms: LockTerms::new(name) };
        world.client_request(host, Session(1), request);
    }
}

/// A client on a host requests the lock, and gets it after `then`. Returns its token.
fn grant(world: &mut World, host: usize, then: fn(&mut World)) -> Result<u64, Violation> {
    request(world, host);
    world.run_for(PAUSE)?;
    then(world);
    world.run_for(PAUSE)?;
    granted_token(world, host)
}

/// Waits for the grant on a host.
fn granted_token(world: &mut World, host: usize) -> Result<u64, Violation> {
    let token = |world: &World| {
        world.lock_events.iter().find_map(|(at, _, event)| match &event.outcome {
            LockOutcome::Granted(grant) if *at == host => Some(grant.token),
            _ => None,
        })
    };
    until(world, PAUSE, "the lock is granted", |world| token(world).is_some())?;
    Ok(token(world).unwrap_or_default())
}

/// Host 1 is cut off, and host 0 holds after `first`. All but host 1 die, which holds after `then`.
fn pass_on(world: &mut World, first: fn(&mut World), then: fn(&mut World)) -> Check {
    split(world, &[1]);
    world.run_for(PAUSE)?;
    let before = grant(world, 0, first)?;
    world.crash_together(&others(world, &[1]));
    let after = grant(world, 1, then)?;
    expect(world, after > before, format!("tokens grow: {after:#x} follows {before:#x}"))
}

fn declared(world: &mut World) -> Check {
    settle(world)?;
    split(world, &[1]);
    world.run_for(PAUSE)?;
    // A start raises the epoch to the clock.
    world.crash(2);
    world.start(2);
    pass_on(world, |_| {}, declare)
}

fn declare(world: &mut World) {
    let change = VoteChange::Expected { votes: 1 };
    let _shown_by_the_grant = world.command(1, Command::ChangeVotes { ticket: 1, change });
}

/// The majority grants the lock after restarts have put its epoch ahead of the clock, and dies.
/// The node that has missed all this takes over before the clock has caught up.
fn ahead_of_the_clock(world: &mut World, restarts: u32) -> Check {
    settle(world)?;
    split(world, &[1]);
    world.run_for(PAUSE * 2)?;
    leave(world, 2)?;
    split(world, &[2]);
    for _ in 0..restarts {
        world.start(2);
        world.run_for(Duration::from_millis(10))?;
        world.crash(2);
    }
    world.heal();
    split(world, &[1]);
    world.start(2);
    wait_together(world, PAUSE, &[0, 2])?;
    request(world, 0);
    let before = granted_token(world, 0)?;

    world.crash_together(&[0, 2]);
    world.run_for(Duration::from_secs(3))?;
    declare(world);
    request(world, 1);
    let after = granted_token(world, 1)?;
    expect(world, after > before, format!("tokens grow: {after:#x} follows {before:#x}"))
}

fn taken(world: &mut World) -> Check {
    witness::add(world);
    settle(world)?;
    world.run_for(PAUSE)?;
    witness::set_way(world, 1, super::witness::away());
    let reconnect = |world: &mut World| witness::set_way(world, 1, Way::default());
    pass_on(world, reconnect, |world| world.witness.iter_mut().for_each(|it| it.take(1)))
}

fn fenced(world: &mut World) -> Check {
    settle(world)?;
    pass_on(world, |world| report_fencing(world, 0), |world| report_fencing(world, 1))
}

fn report_fencing(world: &mut World, by: usize) {
    let step = FenceStep::Done { at: 1, agent: "fence_scsi".into(), period: None };
    let request = FenceRequest { node: world.hosts[1 - by].node, step };
    world.client_request(by, Session(2), request);
}
