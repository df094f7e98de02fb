//! Who may be writing (FR-14 to FR-19). The scenarios play keepers, guards and agents themselves,
//! so that a unit runs for as long as they like.

use cman_node::{FenceRequest, FenceStep, Session};
use cman_replicated::{
    LockRequest,
    fencing::{FORMER_MACHINE, GuardPromise, NodeFencing, Standing},
    locks::LockOutcome,
};
use cman_types::{
    FeatureLevel, NodeSet,
    lock::{LockKind, LockTerms},
};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    helpers::{all_claim, expect, leave, propose, settle, split, status, until, wait_together},
};
use crate::{
    clock::Real,
    cluster::Cluster,
    disk::{DiskMode, USUAL_LATENCY},
    fencing::{Machines, Method, observe},
    locks::name,
    quorum_device::PERIOD,
    violation::Check,
    witness,
    world::World,
};

/// Longer than all waits that end by themselves.
const LONG: Duration = Duration::from_secs(30);
/// Enough for a message, and for the disks.
const MOMENT: Duration = Duration::from_millis(500);
const GUARD: GuardPromise = GuardPromise { within_ms: 8000, settings: None };
const SESSION: Session = Session(2_000_000);

pub(super) fn all() -> Vec<Scenario> {
    let stored = |cluster| Cluster { feature_level: FeatureLevel::STORED_FENCING, ..cluster };
    let three = stored(Cluster::plain(3));
    let storage = Cluster { unfences: true, feature_level: FeatureLevel::LOCKS, ..three.clone() };
    let pair = stored(witness::cluster(2, three.token, PERIOD));
    let device = Cluster { device_configured: true, ..pair.clone() };
    let cases: [(&str, &str, &Cluster, PlainPlay); 19] = [
        ("left-over", "a new daemon finds a unit, and stays fenced", &storage, left_over),
        ("no-storage", "a fenced standby returns", &storage, no_storage),
        ("interrupted", "a standby returns after an agent without a result", &storage, interrupted),
        ("device-returns", "the victim of a guard has had quorum again", &device, device_returns),
        ("removed", "a lost holder is deleted, and the others restart", &three, removed),
        ("forgotten", "the others restart, and fence no unknown node", &three, forgotten),
        ("replaced", "a new machine has the id of a lost holder", &three, replaced),
        ("slow-disks", "work waits for the disks of a majority", &three, slow_disks),
        ("majority", "a fencing and a departure outlast all daemons", &three, majority),
        ("returned", "only one disk knows that a node has returned", &three, returned),
        ("lost-memory", "the disk that knew of a return was full", &three, lost_memory),
        ("stale-member", "a running member has missed that return", &three, stale_member),
        (
            "replaced-unseen",
            "a new machine meets only a node that knows no work",
            &three,
            replaced_unseen,
        ),
        ("witness", "the survivor of a pair boots, and knows the guard", &pair, with_witness),
        ("broken-streak", "the partner has had the vote in between", &pair, broken_streak),
        ("restored", "a survivor that knows no guard needs one confirmation", &pair, restored),
        ("inherited-vote", "the partner has kept the vote of both", &pair, inherited_vote),
        ("device-restart", "a device shows nothing about the past", &device, device_restart),
        ("withdrawal", "a guard ends when no disk has its promise", &three, withdrawal),
    ];
    let scenario = |(name, text, cluster, play): (&str, &'static str, &Cluster, PlainPlay)| {
        Scenario::new(format!("writers-{name}"), text, cluster.clone(), move |world, _| play(world))
    };
    cases.into_iter().map(scenario).collect()
}

fn report(world: &mut World, on: usize, about: usize, step: FenceStep) -> Check {
    world.client_request(on, SESSION, FenceRequest { node: world.hosts[about].node, step });
    world.run_for(MOMENT)
}

fn fenced_by(agent: &'static str, period: Option<u64>) -> FenceStep {
    FenceStep::Done { at: 1, agent: agent.into(), period }
}

/// A whole cluster whose nodes have guards and their storage.
fn begin(world: &mut World) -> Check {
    settle(world)?;
    for host in world.living() {
        report(world, host, host, FenceStep::Guarded { guard: Some(GUARD) })?;
        report(world, host, host, FenceStep::Checked { service: Some("".into()) })?;
    }
    Ok(())
}

fn request(world: &mut World, host: usize, lock: usize, kind: LockKind) {
    if let Some(name) = name(lock) {
        let terms = LockTerms { kind, ..LockTerms::new(name) };
        world.client_request(host, SESSION, LockRequest::Acquire { id: lock as u64, terms });
    }
}

fn is_granted(world: &World, host: usize) -> bool {
    let mut events = world.lock_events.iter();
    events.any(|(on, _, event)| *on == host && matches!(event.outcome, LockOutcome::Granted(_)))
}

fn starts(world: &mut World, host: usize) -> Check {
    until(world, LONG, "the unit starts", |world| is_granted(world, host))
}

fn waits(world: &mut World, host: usize, span: Duration) -> Check {
    world.run_for(span)?;
    expect(world, !is_granted(world, host), "the unit waits")
}

fn knows(world: &mut World, on: usize, of: usize, holds: fn(&NodeFencing) -> bool) -> Check {
    let known = observe(world, on).map(|status| status.nodes[of]);
    expect(world, known.as_ref().is_some_and(holds), format!("host {on} knows {known:?}"))
}

fn wait_for_quorum(world: &mut World, hosts: &[usize]) -> Check {
    wait_together(world, LONG * 3, hosts)?;
    until(world, LONG, "quorum", |world| all_claim(world, hosts))?;
    world.run_for(MOMENT)
}

fn restart(world: &mut World, hosts: &[usize]) -> Check {
    hosts.iter().for_each(|host| world.crash(*host));
    hosts.iter().for_each(|host| world.start(*host));
    wait_for_quorum(world, hosts)
}

/// The unit of host 2 runs on while that is cut off.
fn lose_holder(world: &mut World) -> Check {
    begin(world)?;
    request(world, 2, 0, LockKind::FencedUnit);
    starts(world, 2)?;
    split(world, &[2]);
    wait_for_quorum(world, &[0, 1])
}

/// FR-15
fn left_over(world: &mut World) -> Check {
    let may_unfence = |world: &World| observe(world, 2).is_some_and(|it| it.may_unfence());
    lose_holder(world)?;
    report(world, 0, 2, fenced_by("fence_scsi", None))?;
    world.crash(2);
    world.hosts[2].unit_files.extend(name(0));
    world.heal();
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    expect(world, !may_unfence(world), "it stays fenced while the unit runs")?;
    world.client_request(2, SESSION, LockRequest::Sweep { remaining: Vec::new() });
    until(world, LONG, "it unfences itself", may_unfence)
}

/// FR-15
fn interrupted(world: &mut World) -> Check {
    settle(world)?;
    let mut machines = Machines::new(world, Method::Storage, 1);
    machines.settings.after_loss = LONG * 10;
    machines.run(world, LONG * 3)?;
    split(world, &[2]);
    machines.run(world, LONG / 3)?;
    // No running daemon knows of the agent that has done this.
    machines.cut_from_storage(world, 2);
    world.heal();
    machines.restore(world)?;
    machines.run(world, MOMENT)?;
    request(world, 2, 0, LockKind::FencedUnit);
    machines.run(world, LONG)?;
    expect(world, !is_granted(world, 2), "a node without its storage gets no fenced unit")?;
    report(world, 2, 2, FenceStep::Unfenced)?;
    starts(world, 2)
}

/// FR-15
fn no_storage(world: &mut World) -> Check {
    begin(world)?;
    split(world, &[2]);
    wait_for_quorum(world, &[0, 1])?;
    report(world, 0, 2, fenced_by("fence_scsi", None))?;
    world.heal();
    wait_for_quorum(world, &[0, 1, 2])?;
    request(world, 2, 0, LockKind::FencedUnit);
    waits(world, 2, LONG)?;
    request(world, 0, 0, LockKind::FencedUnit);
    until(world, MOMENT, "the next one need not overtake it", |world| is_granted(world, 0))?;
    world.crash(2);
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    request(world, 2, 1, LockKind::FencedUnit);
    waits(world, 2, LONG)?;
    report(world, 2, 2, FenceStep::Checked { service: Some("".into()) })?;
    starts(world, 2)
}

/// Only this one of two hosts reaches the device.
fn give_device(world: &mut World, host: usize) -> Check {
    if let Some(device) = &mut world.quorum_device {
        device.heal();
        device.disconnect(world.hosts[1 - host].node, world.now, Real::MAX);
    }
    wait_for_quorum(world, &[host])
}

/// FR-14
fn device_returns(world: &mut World) -> Check {
    begin(world)?;
    split(world, &[0]);
    for host in [0, 1] {
        give_device(world, host)?;
        world.run_for(LONG)?;
        report(world, host, 1 - host, fenced_by("fence_cman", None))?;
        knows(world, host, 1 - host, |it| it.standing == Standing::Fenced)?;
    }
    [0, 1].into_iter().for_each(|host| request(world, host, 0, LockKind::FencedUnit));
    starts(world, 1)?;
    give_device(world, 0)?;
    waits(world, 0, Duration::from_millis(GUARD.within_ms.into()) - MOMENT * 2)?;
    knows(world, 0, 1, |it| it.standing == Standing::Lost)?;
    starts(world, 0)
}

/// Another service waits, until the command of the alarm is given.
fn waits_for_former_machine(world: &mut World) -> Check {
    request(world, 0, 1, LockKind::FencedUnit);
    waits(world, 0, LONG)?;
    let is_named = status(world, 0).is_some_and(|it| it.former_machines == [world.hosts[2].node]);
    expect(world, is_named, "the status names the machine")?;
    report(world, 0, 2, fenced_by("administrator", Some(FORMER_MACHINE)))?;
    starts(world, 0)
}

/// FR-16
fn removed(world: &mut World) -> Check {
    lose_holder(world)?;
    let mut smaller = Cluster { config_version: 2, ..Cluster::clone(&world.cluster()) };
    smaller.hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    smaller.votes.pop();
    propose(world, 0, &Rc::new(smaller))?;
    world.run_for(LONG)?;
    restart(world, &[0, 1])?;
    waits_for_former_machine(world)
}

/// FR-16
fn replaced(world: &mut World) -> Check {
    lose_holder(world)?;
    world.crash(2);
    world.hosts[2].disk.lose();
    world.hosts[2].machine += 1;
    world.heal();
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    leave(world, 2)?;
    waits_for_former_machine(world)
}

/// FR-16: as after the fence methods were removed, and fencing was switched off for the service.
fn forgotten(world: &mut World) -> Check {
    lose_holder(world)?;
    restart(world, &[0, 1])?;
    report(world, 0, 0, FenceStep::Settle { unknown: NodeSet::new() })?;
    request(world, 0, 0, LockKind::Unit);
    request(world, 1, 1, LockKind::Unit);
    waits(world, 0, LONG)?;
    starts(world, 1)?;
    knows(world, 0, 2, |it| it.standing == Standing::Lost)?;
    report(world, 0, 2, fenced_by("administrator", None))?;
    starts(world, 0)
}

/// FR-18
fn slow_disks(world: &mut World) -> Check {
    begin(world)?;
    (0..3).for_each(|host| world.set_disk_mode(host, DiskMode::Hangs));
    request(world, 2, 0, LockKind::FencedUnit);
    waits(world, 2, LONG)?;
    let are_named = status(world, 2).is_some_and(|it| it.awaited_disks.len() == 2);
    expect(world, are_named, "the status names the disks")?;
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    starts(world, 2)
}

/// FR-18
fn withdrawal(world: &mut World) -> Check {
    begin(world)?;
    world.fence_replies.clear();
    (0..2).for_each(|host| world.set_disk_mode(host, DiskMode::Hangs));
    report(world, 2, 2, FenceStep::Guarded { guard: None })?;
    expect(world, world.fence_replies.is_empty(), "the guard waits")?;
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    until(world, LONG, "the guard may end", |world| !world.fence_replies.is_empty())?;
    (0..3).for_each(|host| world.crash(host));
    restart(world, &[0, 1])?;
    knows(world, 1, 2, |it| it.guard_ms.is_none())
}

/// FR-19
fn majority(world: &mut World) -> Check {
    lose_holder(world)?;
    world.crash(2);
    report(world, 0, 2, fenced_by("administrator", None))?;
    restart(world, &[0, 1])?;
    knows(world, 0, 2, |it| it.standing == Standing::Fenced)?;
    world.heal();
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    leave(world, 2)?;
    wait_for_quorum(world, &[0, 1])?;
    restart(world, &[0, 1])?;
    knows(world, 0, 2, |it| it.standing == Standing::Left)?;
    request(world, 0, 0, LockKind::FencedUnit);
    starts(world, 0)
}

/// Host 0 has stored that host 2 has left. That returns, and only host 1 with this disk sees it.
fn return_unseen(world: &mut World, disk: DiskMode) -> Check {
    begin(world)?;
    leave(world, 2)?;
    wait_for_quorum(world, &[0, 1])?;
    world.crash(0);
    world.set_disk_mode(1, disk);
    world.start(2);
    wait_for_quorum(world, &[1, 2])?;
    report(world, 1, 0, fenced_by("administrator", None))?;
    request(world, 2, 0, LockKind::FencedUnit);
    starts(world, 2)?;
    split(world, &[2]);
    world.crash(1);
    world.set_disk_mode(1, DiskMode::Works(USUAL_LATENCY));
    // The second time both remember.
    for _ in 0..2 {
        restart(world, &[0, 1])?;
        request(world, 0, 0, LockKind::FencedUnit);
        waits(world, 0, LONG)?;
    }
    Ok(())
}

/// FR-17
fn returned(world: &mut World) -> Check {
    return_unseen(world, DiskMode::Works(USUAL_LATENCY))
}

/// FR-19
fn lost_memory(world: &mut World) -> Check {
    return_unseen(world, DiskMode::Fails)
}

/// FR-19: both lose their power, and then the survivor boots again.
fn with_witness(world: &mut World) -> Check {
    witness::add(world);
    begin(world)?;
    request(world, 1, 0, LockKind::FencedUnit);
    starts(world, 1)?;
    world.crash(1);
    restart(world, &[0])?;
    request(world, 0, 0, LockKind::FencedUnit);
    waits(world, 0, LONG)?;
    knows(world, 0, 1, |it| it.guard_ms == Some(GUARD.within_ms))?;
    report(world, 0, 1, fenced_by("fence_cman", None))?;
    starts(world, 0)?;

    world.lock_events.clear();
    restart(world, &[0])?;
    request(world, 0, 0, LockKind::FencedUnit);
    starts(world, 0)
}

/// FR-19: the survivor of a pair gets a state directory from before its partner had a guard.
fn restored(world: &mut World) -> Check {
    witness::add(world);
    settle(world)?;
    let backup = world.hosts[0].disk.content().map(|stored| stored.memory.clone());
    begin(world)?;
    world.run_for(LONG)?;
    world.crash_together(&[0, 1]);
    world.hosts[0].disk.unwritten_memory = backup.map(|memory| (0, memory));
    world.hosts[0].disk.write_memory();

    restart(world, &[0])?;
    knows(world, 0, 1, |partner| partner.guard_ms.is_none())?;
    report(world, 0, 1, fenced_by("administrator", None))?;
    for _ in 0..3 {
        request(world, 0, 0, LockKind::FencedUnit);
        starts(world, 0)?;
        world.lock_events.clear();
        restart(world, &[0])?;
    }
    Ok(())
}

/// FR-19, W-20: host 0 has stored that host 1 has left. That returns, gets the vote and starts a
/// unit. The vote comes back to host 0, whose disk has taken nothing of all this.
fn broken_streak(world: &mut World) -> Check {
    witness::add(world);
    begin(world)?;
    leave(world, 1)?;
    wait_for_quorum(world, &[0])?;
    world.run_for(LONG)?;
    world.set_disk_mode(0, DiskMode::Hangs);
    world.start(1);
    wait_for_quorum(world, &[0, 1])?;
    world.run_for(LONG)?;
    world.crash(0);
    wait_for_quorum(world, &[1])?;
    report(world, 1, 0, fenced_by("administrator", None))?;
    request(world, 1, 0, LockKind::FencedUnit);
    starts(world, 1)?;

    world.start(0);
    wait_for_quorum(world, &[0, 1])?;
    world.run_for(LONG)?;
    // Only the daemon of host 1 ends, so its unit runs on.
    world.crash_together(&[0, 1]);
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    for _ in 0..2 {
        restart(world, &[0])?;
        request(world, 0, 0, LockKind::FencedUnit);
        waits(world, 0, LONG)?;
    }
    Ok(())
}

/// FR-19: host 0 leaves before its disk has stored that host 1 is back. Host 1 can go on for a
/// moment by the vote that both had, although no record ever leaves host 0 out.
fn inherited_vote(world: &mut World) -> Check {
    witness::add(world);
    begin(world)?;
    leave(world, 1)?;
    world.run_for(LONG)?;
    world.set_disk_mode(0, DiskMode::Hangs);
    world.start(1);
    world.run_for(LONG)?;
    witness::set_way(world, 1, super::witness::away());
    leave(world, 0)?;
    world.run_for(LONG)?;
    world.crash_together(&[0, 1]);
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    restart(world, &[0])?;
    knows(world, 0, 1, |partner| partner.standing == Standing::Unknown)
}

/// FR-19
fn device_restart(world: &mut World) -> Check {
    begin(world)?;
    leave(world, 1)?;
    wait_for_quorum(world, &[0])?;
    restart(world, &[0])?;
    knows(world, 0, 1, |it| it.standing == Standing::Unknown && it.guard_ms.is_none())
}

/// FR-19
fn stale_member(world: &mut World) -> Check {
    begin(world)?;
    world.set_disk_mode(1, DiskMode::Fails);
    leave(world, 2)?;
    wait_for_quorum(world, &[0, 1])?;
    split(world, &[0]);
    world.start(2);
    wait_for_quorum(world, &[1, 2])?;
    report(world, 1, 0, fenced_by("fence_cman", None))?;
    request(world, 2, 0, LockKind::FencedUnit);
    starts(world, 2)?;
    world.crash(1);
    world.heal();
    split(world, &[2]);
    world.start(1);
    wait_for_quorum(world, &[0, 1])?;
    request(world, 0, 0, LockKind::FencedUnit);
    waits(world, 0, LONG)
}

/// FR-16
fn replaced_unseen(world: &mut World) -> Check {
    begin(world)?;
    leave(world, 1)?;
    wait_for_quorum(world, &[0, 2])?;
    request(world, 2, 0, LockKind::FencedUnit);
    starts(world, 2)?;
    world.crash(2);
    split(world, &[0]);
    world.hosts[2].disk.lose();
    world.hosts[2].machine += 1;
    [1, 2].into_iter().for_each(|host| world.start(host));
    wait_together(world, LONG, &[1, 2])?;
    world.run_for(MOMENT)?;
    leave(world, 2)?;
    world.run_for(LONG)?;
    world.heal();
    wait_for_quorum(world, &[0, 1])?;
    waits_for_former_machine(world)
}
