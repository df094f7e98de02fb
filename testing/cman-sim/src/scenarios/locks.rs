//! A holder fails, and its work lasts as long as it may (INV-LOCK). Each wait has its case.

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
    helpers::{coordinator, expect, others, settle, split, token},
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    fencing::observe,
    locks::{Keepers, cluster, leave, name, restart, with_stop_time},
    violation::{Check, Violation},
    world::World,
};

/// Longer than the slowest unit stops, and than the slowest fencing.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// A fault on the host of the holder.
type Fault = fn(&mut Keepers, &mut World, usize);

/// With the kind of the lock, and the seconds within which the next holder begins.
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
        |it, world, host| {
            restart(it, world, host);
        },
    ),
    ("lock-unit-leaves", "LK-09: a node leaves with a unit", FencedUnit, 45.0, |_, world, host| {
        leave(world, host);
    }),
];

/// Sequences of several faults.
const STORIES: [(&str, &str, PlainPlay); 5] = [
    ("lock-rivals", "LK-11: nodes that were declared off start behind a cut", rivals),
    ("lock-ending-rival", "LK-11: the holder with the higher token has lost", ending_rival),
    ("lock-outdated-departure", "only a restarted node saw the holder return", outdated_departure),
    ("lock-heir-of-another-kind", "an address is released, and a unit waits", heir_of_another_kind),
    ("lock-two-heirs", "a release reaches both sides of a split, with other requests", two_heirs),
];

const LONG_STOP: Duration = Duration::from_secs(40);

/// LK-12: the unit has the stop time [`LONG_STOP`].
const SLOW_STORIES: [(&str, &str, PlainPlay); 3] = [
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
            keepers.until(world, PATIENCE, "one is fenced", |it| !it.machines.fenced.is_empty())?;
            keepers.until(world, PATIENCE, "the other one holds", |it| it.holder(0).is_some())
        });
    let story = |(name, text, play): (&str, &'static str, PlainPlay)| {
        Scenario::new(name, text, cluster(3), move |world, _| play(world))
    };
    let slow = |(name, text, play): (&str, &'static str, PlainPlay)| {
        Scenario::new(name, text, with_stop_time(cluster(3), 0, LONG_STOP), move |it, _| play(it))
    };
    let stories = STORIES.into_iter().map(story).chain(SLOW_STORIES.into_iter().map(slow));
    CASES.into_iter().map(case).chain(stories).chain([two_nodes]).collect()
}

/// Host 0 holds by a declaration, and then one of the others as well, behind a cut.
fn two_holders(world: &mut World, kind: LockKind) -> Result<Keepers, Violation> {
    settle(world)?;
    world.hosts.iter_mut().for_each(|host| host.observed = false);
    let mut keepers = Keepers::new(world, &[kind], 1);
    keepers.expects_rivals = true;
    keepers.machines.settings.fenceable = Default::default();
    [1, 2].into_iter().for_each(|host| keepers.machines.power_off(world, host));
    keepers.run(world, token(world) * 4)?;
    let change = VoteChange::Expected { votes: 1 };
    let is_declared = world.command(0, Command::ChangeVotes { ticket: 1, change }).is_ok();
    expect(world, is_declared, "the others are declared off")?;
    keepers.until(world, PATIENCE, "a first holder", |it| it.holder(0) == Some(0))?;
    // The second holder gets the higher token only when the margin of LK-14 has passed.
    keepers.run(world, Duration::from_secs(60))?;
    split(world, &[0]);
    [1, 2].into_iter().for_each(|host| keepers.machines.power_on(world, host));
    keepers.until(world, PATIENCE, "a second holder", |it| it.copies(0) == 2)?;
    Ok(keepers)
}

/// LK-11. The keepers read only the lease page.
fn rivals(world: &mut World) -> Check {
    let mut keepers = two_holders(world, Process)?;
    let later = keepers.holder(0);
    world.heal();
    keepers.run(world, token(world) * 10)?;
    let found = (keepers.copies(0), keepers.holder(0), keepers.starts[0], world.lock_conflicts);
    let what = format!("only the later holder continues, and all nodes report it: {found:?}");
    expect(world, found == (1, later, 2, 3), what)
}

/// LK-11. The lock of a unit stays in the table while its keeper is dead.
fn ending_rival(world: &mut World) -> Check {
    let mut keepers = two_holders(world, Unit)?;
    let later = keepers.holder(0).unwrap_or(0);
    // The lease ends first, so the note does not show the loss.
    split(world, &[later]);
    keepers.freeze(world, later, 0, PATIENCE);
    keepers.run(world, world.cluster().lease() + token(world) / 10)?;
    keepers.kill(world, later, 0, PATIENCE);
    world.heal();
    keepers.run(world, token(world) * 10)?;
    let found = (keepers.holds(world, 0, 0), keepers.starts[0]);
    expect(world, found == (true, 2), format!("the first holder continues: {found:?}"))
}

/// LK-12. Nothing fences the holder, so its unit runs for as long as it may.
fn slow_take_over(world: &mut World, fault: Fault) -> Check {
    let mut keepers = first_holder(world, Unit, 1)?;
    keepers.machines.settings.fenceable = Default::default();
    let holder = keepers.holder(0).unwrap_or(0);
    fault(&mut keepers, world, holder);
    keepers.until(world, LONG_STOP + token(world) * 3, "a second holder", |it| it.starts[0] == 2)
}

/// LK-12
fn needless_wait(world: &mut World) -> Check {
    let soon = LONG_STOP / 3;
    settle(world)?;
    leave(world, 2);
    world.run_for(token(world))?;
    let mut keepers = Keepers::new(world, &[Unit], 1);
    keepers.machines.settings.fenceable = Default::default();
    keepers.until(world, soon, "a start after a node has left", |it| it.starts[0] == 1)?;

    world.start(2);
    keepers.run(world, soon)?;
    let holder = keepers.holder(0).unwrap_or(0);
    keepers.machines.power_off(world, holder);
    keepers.machines.power_on(world, holder);
    keepers.until(world, soon, "a start when the holder is back", |it| it.starts[0] == 2)?;

    let holder = keepers.holder(0).unwrap_or(0);
    let is_revoked = world.command(holder, Command::HandOverLocks).is_ok();
    expect(world, is_revoked, "the holder is asked to release")?;
    keepers.run(world, LONG_STOP - soon / 2)?;
    world.kill_daemon(others(world, &[holder])[0]);
    keepers.until(world, soon, "an heir starts after a loss", |it| it.starts[0] == 3)
}

/// FR-13
fn outdated_departure(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[FencedUnit], 1);
    keepers.machines.settings.after_loss = Duration::from_secs(600);
    let (holder, stale, forgetful) = (0, 1, 2);
    [stale, forgetful].into_iter().for_each(|host| keepers.kill(world, host, 0, PATIENCE));
    keepers.kill(world, holder, 0, token(world) * 3);
    leave(world, holder);
    keepers.run(world, token(world) * 2)?;
    split(world, &[stale]);
    keepers.run(world, token(world) * 2)?;
    world.start(holder);
    keepers.run(world, token(world) * 4)?;
    keepers.machines.cut_from_storage(world, stale);
    let step = FenceStep::Done { at: 1, agent: "operator".into(), period: None };
    world.client_request(holder, Session(1), FenceRequest { node: world.hosts[stale].node, step });
    keepers.until(world, token(world) * 4, "a first holder", |it| it.holder(0) == Some(holder))?;
    world.heal();
    split(world, &[holder]);
    restart(&keepers, world, forgetful);
    keepers.kill(world, stale, 0, Duration::ZERO);
    // The checker notices if the unit starts while it still stops.
    keepers.run(world, PATIENCE / 2)?;
    let is_lost =
        observe(world, stale).is_some_and(|it| it.nodes[holder].standing == Standing::Lost);
    expect(world, is_lost, "the holder has to be fenced")
}

/// LK-06. An address may begin beside the unit, so the checker is of no use here.
fn heir_of_another_kind(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Address], 1);
    keepers.machines.settings.after_loss = Duration::from_secs(600);
    keepers.change_kind(1, 0, FencedUnit);
    keepers.kill(world, 1, 0, token(world) * 3);
    keepers.machines.power_off(world, 2);
    keepers.run(world, token(world) * 5)?;
    let (name, target) = (name(0), MoveTarget::Elsewhere);
    let request = name.map(|name| LockRequest::Move { name, target });
    let is_moved = request.is_some_and(|request| world.client_request(0, Session(1), request));
    expect(world, is_moved && keepers.holder(0) == Some(0), "the address is to move")?;
    keepers.run(world, token(world))?;
    expect(world, keepers.holder(0) != Some(1), "the unit waits for fencing")
}

/// LK-06. The coordinator still receives the others, and orders a request of its own that they
/// never see.
fn two_heirs(world: &mut World) -> Check {
    let ms = Duration::from_millis;
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Process], 1);
    let first = coordinator(world);
    let rest = others(world, &[first]);
    // The end of the view orders their messages by sender, and the request must come first.
    let (second, holder) = (rest[0], rest[1]);
    [first, second].into_iter().for_each(|host| keepers.kill(world, host, 0, PATIENCE));
    keepers.until(world, PATIENCE, "a first holder", |it| it.holder(0) == Some(holder))?;
    let is_revoked = world.command(holder, Command::HandOverLocks).is_ok();
    expect(world, is_revoked, "the holder is asked to release")?;
    keepers.run(world, STOP_TIME - ms(700))?;
    world.cut(&world.paths_of(first, true, false));
    keepers.kill(world, first, 0, ms(100));
    keepers.kill(world, second, 0, ms(400));
    keepers
        .until(world, token(world), "the coordinator inherits", |it| it.holder(0) == Some(first))?;
    keepers.until(world, PATIENCE, "the majority continues", |it| it.holder(0) == Some(second))
}

fn cut(_: &mut Keepers, world: &mut World, host: usize) {
    split(world, &[host]);
}

fn cut_and_restart_others(keepers: &mut Keepers, world: &mut World, host: usize) {
    split(world, &[host]);
    others(world, &[host]).into_iter().for_each(|other| restart(keepers, world, other));
}

fn kill_keeper(keepers: &mut Keepers, world: &mut World, host: usize) {
    keepers.kill(world, host, 0, Duration::from_secs(10));
}

/// A whole cluster whose only lock has had a holder for a while. Fencing is slow.
pub(super) fn first_holder(
    world: &mut World,
    kind: LockKind,
    seed: u64,
) -> Result<Keepers, Violation> {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[kind], seed);
    keepers.machines.settings.after_loss = Duration::from_secs(8);
    keepers.until(world, PATIENCE, "a first holder", |it| it.holder(0).is_some())?;
    keepers.run(world, token(world) * 2)?;
    Ok(keepers)
}

fn take_over(
    world: &mut World,
    (kind, seed): (LockKind, u64),
    within: Duration,
    fault: Fault,
) -> Check {
    let mut keepers = first_holder(world, kind, seed)?;
    let (holder, began) = (keepers.holder(0).unwrap_or(0), world.now);
    fault(&mut keepers, world, holder);
    keepers.until(world, PATIENCE, "a second holder", |it| it.starts[0] == 2)?;
    let taken = world.now - began;
    expect(world, taken <= nanos(within), format!("it took {} ms", taken / 1_000_000))
}
