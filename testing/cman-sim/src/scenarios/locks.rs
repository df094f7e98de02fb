//! Scenarios in which the holder of a lock fails, and another node takes the lock over.
//!
//! A keeper is the program on each node that requests a lock, and runs work while it holds the
//! lock. Here the work always takes as long to stop as it may. The checkers of the simulator fail a
//! run if it runs on two nodes at once (INV-LOCK). So each wait that the rules demand before a
//! takeover has a scenario that would fail without it.
//!
//! The kind of a lock says what its work is: a `Process`, an IP `Address`, a systemd `Unit`, or a
//! `FencedUnit`, which may move only when all lost nodes have been fenced. An heir is a node that
//! gets a lock by an orderly release, and so need not wait for lost nodes. Rivals are two holders
//! of one lock that meet after both sides of a split had quorum.
//!
//! `token_timeout(world)` is the time after which a silent member counts as dead. It has nothing to
//! do with the fencing token, a number that grows with each new holder. Numbers such as LK-04 name
//! rules in `docs/spec`.

use cman_node::{Command, FenceRequest, FenceStep, Session};
use cman_replicated::{LockRequest, fencing::Standing};
use cman_types::VoteChange;
use cman_types::lock::{
    LockKind::{self, Address, FencedUnit, Process, Unit},
    MoveTarget, STOP_TIME,
};
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{coordinator, expect, others, paths_from, settle, split, token_timeout},
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    fencing::observe,
    locks::{Keepers, leave, name, restart, with_stop_time},
    violation::{Check, Violation},
    world::World,
};

/// Longer than the slowest stop of a unit, and than the slowest fencing.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// The index of the only lock of these scenarios.
const LOCK: usize = 0;
const SEED: u64 = 1;
/// A delay of automatic fencing that is longer than any of these scenarios.
const LONGER_THAN_THE_RUN: Duration = Duration::from_secs(600);

/// A fault on the host of the holder.
type Fault = fn(&mut Keepers, &mut World, usize);

/// Scenarios with one fault: the name, the description, the kind of the lock, the seconds within
/// which the next holder must begin, and the fault.
const CASES: [(&str, &str, LockKind, f64, Fault); 10] = [
    ("lock-cut", "LK-04: the holder is cut off", Process, 4.6, cut),
    ("lock-address-cut", "LK-04: an address waits only for its removal", Address, 2.3, cut),
    ("lock-address-daemon", "LK-04: the daemon is killed", Address, 0.2, kill_daemon),
    ("lock-others-restart", "LK-04: nobody knows the holder", Process, 6.0, cut_and_restart_others),
    ("lock-keeper-killed", "LK-07: processes outlive their keeper", Process, 2.5, kill_keeper),
    ("lock-address-keeper", "LK-07: the kernel removes an address", Address, 3.3, kill_keeper),
    ("lock-unit-keeper", "LK-07: only a new keeper ends a unit", Unit, 15.0, kill_keeper),
    ("lock-unit-cut", "LK-05: a unit waits for fencing", FencedUnit, 45.0, cut),
    ("lock-unit-restart", "LK-07: a new daemon finds a unit", FencedUnit, 35.0, restart_daemon),
    ("lock-unit-leaves", "LK-09: a node leaves with a unit", FencedUnit, 45.0, leave_cluster),
];

/// The name, description and function of each scenario with several faults.
const SEQUENCES: [(&str, &str, PlainSteps); 5] = [
    ("lock-rivals", "LK-11: nodes that were declared off start behind a cut", rivals),
    ("lock-ending-rival", "LK-11: the holder with the higher token has lost", ending_rival),
    ("lock-outdated-departure", "only a restarted node saw the holder return", outdated_departure),
    ("lock-heir-of-another-kind", "an address is released, and a unit waits", heir_of_another_kind),
    ("lock-two-heirs", "a release reaches both sides of a split, with other requests", two_heirs),
];

const LONG_STOP: Duration = Duration::from_secs(40);

/// Scenarios whose unit is configured to need [`LONG_STOP`] for its stop (LK-12).
const WITH_LONG_STOP: [(&str, &str, PlainSteps); 3] = [
    ("lock-stop-time", "LK-12: the holder is cut off", |world| slow_take_over(world, cut)),
    ("lock-stop-time-restart", "LK-12: the others restart as well", |world| {
        slow_take_over(world, cut_and_restart_others)
    }),
    ("lock-stop-time-needless", "LK-12: no absent node can hold", needless_wait),
];

pub(super) fn all() -> Vec<Scenario> {
    let mut all = Vec::new();
    for (name, text, kind, seconds, fault) in CASES {
        all.push(Scenario::new(name, text, Cluster::plain(3), move |world, prng| {
            take_over(world, kind, prng.next_u64(), Duration::from_secs_f64(seconds), fault)
        }));
    }
    for (name, text, steps) in SEQUENCES {
        all.push(Scenario::new(name, text, Cluster::plain(3), move |world, _| steps(world)));
    }
    for (name, text, steps) in WITH_LONG_STOP {
        let slow_cluster = with_stop_time(Cluster::plain(3), LOCK, LONG_STOP);
        all.push(Scenario::new(name, text, slow_cluster, move |world, _| steps(world)));
    }

    let pair = Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) };
    all.push(Scenario::new("lock-two-nodes", "LK-05: both have quorum", pair, |world, prng| {
        split_pair(world, prng.next_u64())
    }));
    all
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
    restart_keeper_after(keepers, world, host, Duration::from_secs(10));
}

fn kill_daemon(_: &mut Keepers, world: &mut World, host: usize) {
    world.kill_daemon(host);
}

fn restart_daemon(keepers: &mut Keepers, world: &mut World, host: usize) {
    restart(keepers, world, host);
}

fn leave_cluster(_: &mut Keepers, world: &mut World, host: usize) {
    leave(world, host);
}

/// Kills the keeper of a host. A new keeper starts after `downtime`.
fn restart_keeper_after(keepers: &mut Keepers, world: &mut World, host: usize, downtime: Duration) {
    keepers.kill(world, host, LOCK, downtime);
}

fn disable_fencing(keepers: &mut Keepers) {
    keepers.machines.settings.fenceable = Default::default();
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
    keepers.run(world, token_timeout(world) * 2)?;
    Ok(keepers)
}

/// Applies `fault` to the holder of a lock. The work must start again within `within`.
fn take_over(
    world: &mut World,
    kind: LockKind,
    seed: u64,
    within: Duration,
    fault: Fault,
) -> Check {
    let mut keepers = first_holder(world, kind, seed)?;
    let holder = keepers.holder(LOCK).unwrap_or(0);
    let began = world.now;
    fault(&mut keepers, world, holder);
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.starts[LOCK] == 2)?;

    let taken_ns = world.now - began;
    expect(world, taken_ns <= nanos(within), format!("it took {} ms", taken_ns / 1_000_000))
}

/// In two-node mode, both nodes have quorum after a split. So one has to be fenced, and the other
/// must end up with the lock.
fn split_pair(world: &mut World, seed: u64) -> Check {
    let mut keepers = first_holder(world, Process, seed)?;
    split(world, &[0]);
    keepers
        .until(world, PATIENCE, "one is fenced", |keepers| !keepers.machines.fenced.is_empty())?;
    keepers.until(world, PATIENCE, "the other one holds", |keepers| keepers.holder(LOCK).is_some())
}

/// Breaks INV-LOCK on purpose. An operator declares hosts 1 and 2 to be off, so host 0 gets quorum
/// and the lock. Then the two start behind a cut, and one of them gets the lock as well.
fn two_holders(world: &mut World, kind: LockKind) -> Result<Keepers, Violation> {
    settle(world)?;

    // The checkers have to allow two quorums and two holders.
    for host in &mut world.hosts {
        host.observed = false;
    }
    let mut keepers = Keepers::new(world, &[kind], SEED);
    keepers.expects_rivals = true;
    disable_fencing(&mut keepers);

    for host in [1, 2] {
        keepers.machines.power_off(world, host);
    }
    keepers.run(world, token_timeout(world) * 4)?;
    let change = VoteChange::Expected { votes: 1 };
    let is_declared = world.command(0, Command::ChangeVotes { ticket: 1, change }).is_ok();
    expect(world, is_declared, "the others are declared off")?;
    keepers.until(world, PATIENCE, "a first holder", |keepers| keepers.holder(LOCK) == Some(0))?;

    // Fencing tokens follow the wall clock, with a margin. The second holder gets the higher token
    // only if it starts after that margin has passed (LK-14).
    keepers.run(world, Duration::from_secs(60))?;
    split(world, &[0]);
    for host in [1, 2] {
        keepers.machines.power_on(world, host);
    }
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.copies(LOCK) == 2)?;
    Ok(keepers)
}

/// When rivals meet, the one with the higher fencing token keeps the lock. The keeper of the other
/// rival gets no event. It learns of its loss only from the lease, the period of quorum that its
/// daemon publishes (LK-11).
fn rivals(world: &mut World) -> Check {
    let mut keepers = two_holders(world, Process)?;
    let later_holder = keepers.holder(LOCK);
    world.heal();
    keepers.run(world, token_timeout(world) * 10)?;

    let copies = keepers.copies(LOCK);
    let holder = keepers.holder(LOCK);
    let starts = keepers.starts[LOCK];
    let reports = world.lock_conflicts;
    let found = (copies, holder, starts, reports);
    let what = format!("only the later holder continues, and all nodes report it: {found:?}");
    // There were two starts, one for each rival, and each of the three nodes reports the conflict.
    expect(world, copies == 1 && holder == later_holder && starts == 2 && reports == 3, what)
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
    keepers.run(world, world.cluster().lease() + token_timeout(world) / 10)?;
    restart_keeper_after(&mut keepers, world, later_holder, PATIENCE);

    world.heal();
    keepers.run(world, token_timeout(world) * 10)?;

    let is_still_holder = keepers.holds(world, 0, LOCK);
    let starts = keepers.starts[LOCK];
    let found = (is_still_holder, starts);
    expect(world, is_still_holder && starts == 2, format!("the first holder continues: {found:?}"))
}

/// Nothing fences the holder, so the next one has to wait for the whole stop time (LK-12).
fn slow_take_over(world: &mut World, fault: Fault) -> Check {
    let mut keepers = first_holder(world, Unit, SEED)?;
    disable_fencing(&mut keepers);

    let holder = keepers.holder(LOCK).unwrap_or(0);
    fault(&mut keepers, world, holder);
    keepers.until(world, LONG_STOP + token_timeout(world) * 3, "a second holder", |keepers| {
        keepers.starts[LOCK] == 2
    })
}

/// Nobody waits for the long stop time if no absent node can be running the unit (LK-12).
fn needless_wait(world: &mut World) -> Check {
    let soon = LONG_STOP / 3;
    settle(world)?;

    // The absent node has left cleanly.
    leave(world, 2);
    world.run_for(token_timeout(world))?;
    let mut keepers = Keepers::new(world, &[Unit], SEED);
    disable_fencing(&mut keepers);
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
    // The node is lost shortly before the stop ends, so a wait for it would outlast `soon`.
    keepers.run(world, LONG_STOP - soon / 2)?;
    world.kill_daemon(others(world, &[holder])[0]);
    keepers.until(world, soon, "an heir starts after a loss", |keepers| keepers.starts[LOCK] == 3)
}

/// A node that has left cleanly needs no fencing. Here `stale` sees the holder leave, but misses
/// its return. `forgetful` sees the return, but restarts. When the holder is lost, these two must
/// not believe that it has merely left (FR-17).
fn outdated_departure(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[FencedUnit], SEED);
    keepers.machines.settings.after_loss = LONGER_THAN_THE_RUN;
    let holder = 0;
    let stale = 1;
    let forgetful = 2;

    // Only the holder will have a running keeper, so it is the one that gets the lock.
    for host in [stale, forgetful] {
        restart_keeper_after(&mut keepers, world, host, PATIENCE);
    }
    restart_keeper_after(&mut keepers, world, holder, token_timeout(world) * 3);

    // The holder leaves, and returns while `stale` is cut off.
    leave(world, holder);
    keepers.run(world, token_timeout(world) * 2)?;
    split(world, &[stale]);
    keepers.run(world, token_timeout(world) * 2)?;
    world.start(holder);
    keepers.run(world, token_timeout(world) * 4)?;

    // An operator fences `stale`, so that the unit may start.
    keepers.machines.cut_from_storage(world, stale);
    let step = FenceStep::Done { at: 1, agent: "operator".into(), period: None };
    world.client_request(holder, Session(1), FenceRequest { node: world.hosts[stale].node, step });
    keepers.until(world, token_timeout(world) * 4, "a first holder", |keepers| {
        keepers.holder(LOCK) == Some(holder)
    })?;

    // Now the holder is cut off, and the other two meet. The checkers fail the run if they start
    // the unit while it is still stopping on the holder.
    world.heal();
    split(world, &[holder]);
    restart(&keepers, world, forgetful);
    restart_keeper_after(&mut keepers, world, stale, Duration::ZERO);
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
    keepers.machines.settings.after_loss = LONGER_THAN_THE_RUN;

    // Host 0 gets the address, while the keeper of host 1 restarts with its other kind of request.
    keepers.change_kind(1, LOCK, FencedUnit);
    restart_keeper_after(&mut keepers, world, 1, token_timeout(world) * 3);
    keepers.machines.power_off(world, 2);
    keepers.run(world, token_timeout(world) * 5)?;

    let name = name(LOCK);
    let target = MoveTarget::Elsewhere;
    let request = name.map(|name| LockRequest::Move { name, target });
    let is_moved = request.is_some_and(|request| world.client_request(0, Session(1), request));
    expect(world, is_moved && keepers.holder(LOCK) == Some(0), "the address is to move")?;

    keepers.run(world, token_timeout(world))?;
    expect(world, keepers.holder(LOCK) != Some(1), "the unit waits for fencing")
}

/// The coordinator, which orders all requests, becomes unable to send just before a release. It
/// still hears the release, and has ordered a request of its own that the others never see. So each
/// side finds a different heir, and the two must not run at the same time (LK-06).
fn two_heirs(world: &mut World) -> Check {
    let ms = Duration::from_millis;
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Process], SEED);
    let hub = coordinator(world);
    let rest = others(world, &[hub]);

    // Without the coordinator, the others order their last messages by sender. The request of their
    // heir has to come before the release, so the heir is the host with the lower index.
    let other_heir = rest[0];
    let holder = rest[1];
    for host in [hub, other_heir] {
        restart_keeper_after(&mut keepers, world, host, PATIENCE);
    }
    keepers
        .until(world, PATIENCE, "a first holder", |keepers| keepers.holder(LOCK) == Some(holder))?;

    // The release follows when the work has stopped, which takes `STOP_TIME`.
    let is_revoked = world.command(holder, Command::HandOverLocks).is_ok();
    expect(world, is_revoked, "the holder is asked to release")?;
    keepers.run(world, STOP_TIME - ms(700))?;

    // Shortly before the release, the keepers of both heirs restart and request the lock.
    world.cut(&paths_from(world, hub));
    restart_keeper_after(&mut keepers, world, hub, ms(100));
    restart_keeper_after(&mut keepers, world, other_heir, ms(400));
    keepers.until(world, token_timeout(world), "the coordinator inherits", |keepers| {
        keepers.holder(LOCK) == Some(hub)
    })?;
    keepers.until(world, PATIENCE, "the majority continues", |keepers| {
        keepers.holder(LOCK) == Some(other_heir)
    })
}
