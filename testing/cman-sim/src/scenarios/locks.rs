//! Scenarios in which the holder of a lock fails, and another node takes the lock over.
//!
//! A keeper is the program on each node that requests a lock, and runs work while it holds the
//! lock. Here the work always takes as long to stop as it may. The checkers of the simulator fail a
//! run if it runs on two nodes at once (INV-LOCK). So each wait that the rules demand before a
//! takeover has a scenario that would fail without it.
//!
//! An heir is a node that gets a lock by an orderly release, and need not wait. Rivals are two
//! holders of one lock that meet after both sides of a split had quorum. `token(world)` is the time
//! after which a silent member counts as dead, and has nothing to do with the fencing token, a
//! number that grows with each new holder.

use cman_node::{Command, FenceRequest, FenceStep, Session};
use cman_replicated::{LockRequest, fencing::Standing};
use cman_types::VoteChange;
use cman_types::lock::{
    LockKind::{self, Address, FencedUnit, Process, Unit},
    MoveTarget, STOP_TIME,
};
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{coordinator, expect, others, paths_from, settle, split, token},
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    fencing::observe,
    locks::{Keepers, cluster, leave, name, restart, with_stop_time},
    violation::{Check, Violation},
    world::World,
};

/// Longer than the slowest stop of a unit, and than the slowest fencing.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// The index of the only lock of these scenarios.
const LOCK: usize = 0;
const SEED: u64 = 1;

/// A fault on the host of the holder.
type Fault = fn(&mut Keepers, &mut World, usize);

/// Scenarios with one fault: the name, the description, the kind of the lock, the seconds within
/// which the next holder must begin, and the fault.
const CASES: [(&str, &str, LockKind, f64, Fault); 10] = [
    ("lock-cut", "LK-04: the holder is cut off", Process, 4.6, cut),
    ("lock-address-cut", "LK-04: an address waits only for its removal", Address, 2.3, cut),
    ("lock-address-daemon", "LK-04: the daemon is killed", Address, 0.2, |_, world, host| {
        world.kill_daemon(host);
    }),
    ("lock-others-restart", "LK-04: nobody knows the holder", Process, 6.0, cut_and_restart_others),
    ("lock-keeper-killed", "LK-07: processes outlive their keeper", Process, 2.5, kill_keeper),
    ("lock-address-keeper", "LK-07: the kernel removes an address", Address, 3.3, kill_keeper),
    ("lock-unit-keeper", "LK-07: only a new keeper ends a unit", Unit, 15.0, kill_keeper),
    ("lock-unit-cut", "LK-05: a unit waits for fencing", FencedUnit, 45.0, cut),
    (
        "lock-unit-restart",
        "LK-07: a new daemon finds a unit",
        FencedUnit,
        35.0,
        |keepers, world, host| restart(keepers, world, host),
    ),
    ("lock-unit-leaves", "LK-09: a node leaves with a unit", FencedUnit, 45.0, |_, world, host| {
        leave(world, host);
    }),
];

/// Sequences of several faults.
const SEQUENCES: [(&str, &str, PlainPlay); 5] = [
    ("lock-rivals", "LK-11: nodes that were declared off start behind a cut", rivals),
    ("lock-ending-rival", "LK-11: the holder with the higher token has lost", ending_rival),
    ("lock-outdated-departure", "only a restarted node saw the holder return", outdated_departure),
    ("lock-heir-of-another-kind", "an address is released, and a unit waits", heir_of_another_kind),
    ("lock-two-heirs", "a release reaches both sides of a split, with other requests", two_heirs),
];

const LONG_STOP: Duration = Duration::from_secs(40);

/// Scenarios whose unit is configured to need [`LONG_STOP`] for its stop (LK-12).
const WITH_LONG_STOP: [(&str, &str, PlainPlay); 3] = [
    ("lock-stop-time", "LK-12: the holder is cut off", |world| slow_take_over(world, cut)),
    ("lock-stop-time-restart", "LK-12: the others restart as well", |world| {
        slow_take_over(world, cut_and_restart_others)
    }),
    ("lock-stop-time-needless", "LK-12: no absent node can hold", needless_wait),
];

pub(super) fn all() -> Vec<Scenario> {
    let case = |(name, text, kind, seconds, fault): (&str, &'static str, _, _, Fault)| {
        Scenario::new(name, text, cluster(3), move |world, prng| {
            take_over(world, (kind, prng.next_u64()), Duration::from_secs_f64(seconds), fault)
        })
    };

    let pair = Cluster { two_node: true, wait_for_all: true, ..cluster(2) };
    let two_nodes =
        Scenario::new("lock-two-nodes", "LK-05: both have quorum", pair, |world, prng| {
            let mut keepers = first_holder(world, Process, prng.next_u64())?;
            split(world, &[0]);
            keepers.until(world, PATIENCE, "one is fenced", |keepers| {
                !keepers.machines.fenced.is_empty()
            })?;
            keepers.until(world, PATIENCE, "the other one holds", |keepers| {
                keepers.holder(LOCK).is_some()
            })
        });

    let sequence = |(name, text, play): (&str, &'static str, PlainPlay)| {
        Scenario::new(name, text, cluster(3), move |world, _| play(world))
    };
    let slow = |(name, text, play): (&str, &'static str, PlainPlay)| {
        Scenario::new(name, text, with_stop_time(cluster(3), LOCK, LONG_STOP), move |world, _| {
            play(world)
        })
    };
    let sequences = SEQUENCES.into_iter().map(sequence).chain(WITH_LONG_STOP.into_iter().map(slow));
    CASES.into_iter().map(case).chain(sequences).chain([two_nodes]).collect()
}

/// Breaks INV-LOCK on purpose. An operator declares hosts 1 and 2 to be off, so host 0 gets quorum
/// and the lock. Then the two start behind a cut, and one of them gets the lock as well.
fn two_holders(world: &mut World, kind: LockKind) -> Result<Keepers, Violation> {
    settle(world)?;
    for host in &mut world.hosts {
        host.observed = false;
    }
    let mut keepers = Keepers::new(world, &[kind], SEED);
    keepers.expects_rivals = true;
    keepers.machines.settings.fenceable = Default::default();

    for host in [1, 2] {
        keepers.machines.power_off(world, host);
    }
    keepers.run(world, token(world) * 4)?;
    let change = VoteChange::Expected { votes: 1 };
    let is_declared = world.command(0, Command::ChangeVotes { ticket: 1, change }).is_ok();
    expect(world, is_declared, "the others are declared off")?;
    keepers.until(world, PATIENCE, "a first holder", |keepers| keepers.holder(LOCK) == Some(0))?;

    // Fencing tokens follow the wall clock, with a margin. The second holder gets the higher token
    // only when that margin has passed (LK-14).
    keepers.run(world, Duration::from_secs(60))?;
    split(world, &[0]);
    for host in [1, 2] {
        keepers.machines.power_on(world, host);
    }
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.copies(LOCK) == 2)?;
    Ok(keepers)
}

/// When rivals meet, the one with the higher fencing token keeps the lock. The keeper of the other
/// learns of its loss only from the lease that its daemon publishes (LK-11).
fn rivals(world: &mut World) -> Check {
    let mut keepers = two_holders(world, Process)?;
    let later_holder = keepers.holder(LOCK);
    world.heal();
    keepers.run(world, token(world) * 10)?;

    // One copy runs, on the later holder. There was no third start, and all three nodes have
    // reported the conflict.
    let found =
        (keepers.copies(LOCK), keepers.holder(LOCK), keepers.starts[LOCK], world.lock_conflicts);
    let what = format!("only the later holder continues, and all nodes report it: {found:?}");
    expect(world, found == (1, later_holder, 2, 3), what)
}

/// The rival with the higher fencing token has lost its lock, but is still listed as a holder,
/// because its keeper is dead and its unit may be running. It must not displace the other rival
/// (LK-11).
fn ending_rival(world: &mut World) -> Check {
    let mut keepers = two_holders(world, Unit)?;
    let later_holder = keepers.holder(LOCK).unwrap_or(0);

    // The keeper is frozen until the lease has ended and is then killed, so it never records the
    // loss.
    split(world, &[later_holder]);
    keepers.freeze(world, later_holder, LOCK, PATIENCE);
    keepers.run(world, world.cluster().lease() + token(world) / 10)?;
    keepers.kill(world, later_holder, LOCK, PATIENCE);

    world.heal();
    keepers.run(world, token(world) * 10)?;
    let found = (keepers.holds(world, 0, LOCK), keepers.starts[LOCK]);
    expect(world, found == (true, 2), format!("the first holder continues: {found:?}"))
}

/// Nothing fences the holder, so the next one has to wait for the whole stop time (LK-12).
fn slow_take_over(world: &mut World, fault: Fault) -> Check {
    let mut keepers = first_holder(world, Unit, SEED)?;
    keepers.machines.settings.fenceable = Default::default();

    let holder = keepers.holder(LOCK).unwrap_or(0);
    fault(&mut keepers, world, holder);
    keepers.until(world, LONG_STOP + token(world) * 3, "a second holder", |keepers| {
        keepers.starts[LOCK] == 2
    })
}

/// Nobody waits for the long stop time if no absent node can be running the unit (LK-12).
fn needless_wait(world: &mut World) -> Check {
    let soon = LONG_STOP / 3;
    settle(world)?;

    // The absent node has left cleanly.
    leave(world, 2);
    world.run_for(token(world))?;
    let mut keepers = Keepers::new(world, &[Unit], SEED);
    keepers.machines.settings.fenceable = Default::default();
    keepers
        .until(world, soon, "a start after a node has left", |keepers| keepers.starts[LOCK] == 1)?;

    // The holder has rebooted, and is a member again.
    world.start(2);
    keepers.run(world, soon)?;
    let holder = keepers.holder(LOCK).unwrap_or(0);
    keepers.machines.power_off(world, holder);
    keepers.machines.power_on(world, holder);
    keepers.until(world, soon, "a start when the holder is back", |keepers| {
        keepers.starts[LOCK] == 2
    })?;

    // The holder releases the lock, and another node is lost while the unit stops.
    let holder = keepers.holder(LOCK).unwrap_or(0);
    let is_revoked = world.command(holder, Command::HandOverLocks).is_ok();
    expect(world, is_revoked, "the holder is asked to release")?;
    keepers.run(world, LONG_STOP - soon / 2)?;
    world.kill_daemon(others(world, &[holder])[0]);
    keepers.until(world, soon, "an heir starts after a loss", |keepers| keepers.starts[LOCK] == 3)
}

/// One node has seen the holder leave cleanly, but has missed its return. The only node that saw
/// the return restarts. These two must not conclude that the holder is still away and needs no
/// fencing (FR-13).
fn outdated_departure(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[FencedUnit], SEED);
    keepers.machines.settings.after_loss = Duration::from_secs(600);
    let holder = 0;
    let stale = 1;
    let forgetful = 2;

    // The holder leaves, and returns while `stale` is cut off. Only its keeper runs.
    for host in [stale, forgetful] {
        keepers.kill(world, host, LOCK, PATIENCE);
    }
    keepers.kill(world, holder, LOCK, token(world) * 3);
    leave(world, holder);
    keepers.run(world, token(world) * 2)?;
    split(world, &[stale]);
    keepers.run(world, token(world) * 2)?;
    world.start(holder);
    keepers.run(world, token(world) * 4)?;

    // An operator fences `stale`, so that the unit may start.
    keepers.machines.cut_from_storage(world, stale);
    let step = FenceStep::Done { at: 1, agent: "operator".into(), period: None };
    world.client_request(holder, Session(1), FenceRequest { node: world.hosts[stale].node, step });
    keepers.until(world, token(world) * 4, "a first holder", |keepers| {
        keepers.holder(LOCK) == Some(holder)
    })?;

    // Now the holder is cut off, and the other two meet. The checkers fail the run if they start
    // the unit while it is still stopping on the holder.
    world.heal();
    split(world, &[holder]);
    restart(&keepers, world, forgetful);
    keepers.kill(world, stale, LOCK, Duration::ZERO);

    keepers.run(world, PATIENCE / 2)?;

    let is_lost =
        observe(world, stale).is_some_and(|status| status.nodes[holder].standing == Standing::Lost);
    expect(world, is_lost, "the holder has to be fenced")
}

/// Host 0 releases the lock of an address, and host 1 requests it for a fenced unit. Host 1 is no
/// heir, because its request is of another kind, so it has to wait until the dead host 2 is fenced
/// (LK-06). The checkers allow an address beside a unit, so the scenario checks this itself.
fn heir_of_another_kind(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Address], SEED);
    keepers.machines.settings.after_loss = Duration::from_secs(600);
    keepers.change_kind(1, LOCK, FencedUnit);
    keepers.kill(world, 1, LOCK, token(world) * 3);
    keepers.machines.power_off(world, 2);
    keepers.run(world, token(world) * 5)?;

    let name = name(LOCK);
    let target = MoveTarget::Elsewhere;
    let request = name.map(|name| LockRequest::Move { name, target });
    let is_moved = request.is_some_and(|request| world.client_request(0, Session(1), request));
    expect(world, is_moved && keepers.holder(LOCK) == Some(0), "the address is to move")?;

    keepers.run(world, token(world))?;
    expect(world, keepers.holder(LOCK) != Some(1), "the unit waits for fencing")
}

/// The coordinator falls mute during a release. It still hears the others, and orders a request of
/// its own that they never see. So each side finds another heir, and the two must not run at the
/// same time (LK-06).
fn two_heirs(world: &mut World) -> Check {
    let ms = Duration::from_millis;
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Process], SEED);
    let hub = coordinator(world);
    let rest = others(world, &[hub]);
    // The last messages of a view are ordered by sender. The request of the other heir has to come
    // before the release, so that node is the one with the lower index.
    let other_heir = rest[0];
    let holder = rest[1];
    for host in [hub, other_heir] {
        keepers.kill(world, host, LOCK, PATIENCE);
    }
    keepers
        .until(world, PATIENCE, "a first holder", |keepers| keepers.holder(LOCK) == Some(holder))?;

    let is_revoked = world.command(holder, Command::HandOverLocks).is_ok();
    expect(world, is_revoked, "the holder is asked to release")?;
    keepers.run(world, STOP_TIME - ms(700))?;

    // Shortly before the release, the keepers of both heirs restart and request the lock.
    world.cut(&paths_from(world, hub));
    keepers.kill(world, hub, LOCK, ms(100));
    keepers.kill(world, other_heir, LOCK, ms(400));
    keepers.until(world, token(world), "the coordinator inherits", |keepers| {
        keepers.holder(LOCK) == Some(hub)
    })?;
    keepers.until(world, PATIENCE, "the majority continues", |keepers| {
        keepers.holder(LOCK) == Some(other_heir)
    })
}

fn cut(_: &mut Keepers, world: &mut World, host: usize) {
    split(world, &[host]);
}

fn cut_and_restart_others(keepers: &mut Keepers, world: &mut World, host: usize) {
    split(world, &[host]);
    for other in others(world, &[host]) {
        restart(keepers, world, other);
    }
}

fn kill_keeper(keepers: &mut Keepers, world: &mut World, host: usize) {
    keepers.kill(world, host, LOCK, Duration::from_secs(10));
}

/// Forms the cluster, and runs it until its only lock has had a holder for a while. Fencing begins
/// only 8 s after a loss, so that a takeover that fails to wait for it is noticed.
pub(super) fn first_holder(
    world: &mut World,
    kind: LockKind,
    seed: u64,
) -> Result<Keepers, Violation> {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[kind], seed);
    keepers.machines.settings.after_loss = Duration::from_secs(8);
    keepers.until(world, PATIENCE, "a first holder", |keepers| keepers.holder(LOCK).is_some())?;
    keepers.run(world, token(world) * 2)?;
    Ok(keepers)
}

/// Applies `fault` to the holder of a lock. The work must start again within `within`.
fn take_over(
    world: &mut World,
    (kind, seed): (LockKind, u64),
    within: Duration,
    fault: Fault,
) -> Check {
    let mut keepers = first_holder(world, kind, seed)?;
    let holder = keepers.holder(LOCK).unwrap_or(0);
    let began = world.now;
    fault(&mut keepers, world, holder);
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.starts[LOCK] == 2)?;

    let taken = world.now - began;
    expect(world, taken <= nanos(within), format!("it took {} ms", taken / 1_000_000))
}
