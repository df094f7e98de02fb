//! Scenarios about what the cluster remembers of *writers*: machines that may be writing to shared
//! storage because they hold the lock of a systemd unit with fencing (FR-14 to FR-19).
//!
//! While a writer is absent and not fenced, no such unit may start elsewhere. The members keep that
//! knowledge on their disks, in a *record* for each node, so that it survives restarts. A *guard*
//! is a program that promises to stop a node's work within a certain time after a loss of quorum,
//! by a watchdog reset if necessary. The *witness* is a voter on shared storage that decides
//! between two nodes.
//!
//! The scenarios request locks and report fencings themselves, in place of the real programs. So a
//! unit "starts" when its lock is granted, and runs for as long as the scenario likes.
//!
//! A node can also be fenced *at the storage*, which then refuses its writes. That node *unfences*
//! itself to get its access back.

use cman_node::{FenceRequest, FenceStep, Session};
use cman_replicated::{
    LockRequest,
    fencing::{FORMER_MACHINE, GuardPromise, NodeFencing, Standing},
    locks::LockOutcome,
};
use cman_types::{
    NodeSet,
    lock::{LockKind, LockTerms},
};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_have_quorum, expect, leave, propose, settle, split, status, until, wait_together,
    },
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
/// Long enough to deliver a message and to write it to the disks.
const MOMENT: Duration = Duration::from_millis(500);
const GUARD: GuardPromise = GuardPromise { within_ms: 8000, settings: None };
/// The numbers of the locks of two different units.
const UNIT: usize = 0;
const OTHER_UNIT: usize = 1;
/// The client that sends all requests.
const SESSION: Session = Session(2_000_000);

pub(super) fn all() -> Vec<Scenario> {
    let three = Cluster::plain(3);
    // The nodes of this cluster are fenced at the storage.
    let storage = Cluster { unfences: true, ..three.clone() };
    let pair = witness::cluster(2, three.token, PERIOD);
    // This pair has a quorum device, which is an external voter, in place of the witness.
    let device = Cluster { device_configured: true, ..pair.clone() };
    let cases: [(&str, &str, &Cluster, PlainSteps); 20] = [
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
        ("never-seen", "a running member has missed a first join", &three, never_seen),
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
    let scenario = |(name, text, cluster, steps): (&str, &'static str, &Cluster, PlainSteps)| {
        Scenario::new(format!("writers-{name}"), text, cluster.clone(), move |world, _| {
            steps(world)
        })
    };
    cases.into_iter().map(scenario).collect()
}

/// Reports a step of fencing that concerns the host `about` to the daemon on the host `on`.
fn report(world: &mut World, on: usize, about: usize, step: FenceStep) -> Check {
    world.client_request(on, SESSION, FenceRequest { node: world.hosts[about].node, step });
    world.run_for(MOMENT)
}

/// The report of a successful fencing by `agent`. The agent "fence_cman" waits for the guard, and
/// "administrator" stands for `cman node confirm-off`.
fn fenced_by(agent: &'static str) -> FenceStep {
    FenceStep::Done { at: 1, agent: agent.into(), period: None }
}

/// Forms the cluster. Each node then reports that it has a guard, and that it has checked its fence
/// devices.
fn form_with_guards(world: &mut World) -> Check {
    settle(world)?;
    for host in world.running_hosts() {
        report(world, host, host, FenceStep::Guarded { guard: Some(GUARD) })?;
        report(world, host, host, FenceStep::Checked { service: Some("".into()) })?;
    }
    Ok(())
}

/// Requests the lock with the number `lock` on `host`.
fn request_lock(world: &mut World, host: usize, lock: usize, kind: LockKind) {
    if let Some(name) = name(lock) {
        let terms = LockTerms { kind, ..LockTerms::new(name) };
        world.client_request(host, SESSION, LockRequest::Acquire { id: lock as u64, terms });
    }
}

fn is_granted(world: &World, host: usize) -> bool {
    let mut events = world.lock_events.iter();
    events.any(|(on, _, event)| *on == host && matches!(event.outcome, LockOutcome::Granted(_)))
}

fn expect_start(world: &mut World, host: usize) -> Check {
    until(world, LONG, "the unit starts", |world| is_granted(world, host))
}

/// Checks that `host` is granted no lock within `span`.
fn expect_no_start(world: &mut World, host: usize, span: Duration) -> Check {
    world.run_for(span)?;
    expect(world, !is_granted(world, host), "the unit waits")
}

/// Checks what the host `on` knows about the fencing of the host `of`.
fn expect_record(
    world: &mut World,
    on: usize,
    of: usize,
    holds: fn(&NodeFencing) -> bool,
) -> Check {
    let known = observe(world, on).map(|status| status.nodes[of]);
    expect(world, known.as_ref().is_some_and(holds), format!("host {on} knows {known:?}"))
}

fn wait_for_quorum(world: &mut World, hosts: &[usize]) -> Check {
    wait_together(world, LONG * 3, hosts)?;
    until(world, LONG, "quorum", |world| all_have_quorum(world, hosts))?;
    world.run_for(MOMENT)
}

fn restart(world: &mut World, hosts: &[usize]) -> Check {
    for &host in hosts {
        world.crash(host);
    }
    for &host in hosts {
        world.start(host);
    }
    wait_for_quorum(world, hosts)
}

/// Starts a unit on host 2, and cuts that host off while the unit keeps running.
fn lose_holder(world: &mut World) -> Check {
    form_with_guards(world)?;
    request_lock(world, 2, UNIT, LockKind::FencedUnit);
    expect_start(world, 2)?;
    split(world, &[2]);
    wait_for_quorum(world, &[0, 1])
}

/// A holder is fenced at the storage. Its daemon restarts, and finds the unit still running. The
/// node must not restore its access to the storage until the unit has stopped (FR-15).
fn left_over(world: &mut World) -> Check {
    let may_unfence = |world: &World| observe(world, 2).is_some_and(|status| status.may_unfence());
    lose_holder(world)?;
    report(world, 0, 2, fenced_by("fence_scsi"))?;

    // The new daemon finds the unit in `unit_files`.
    world.crash(2);
    world.hosts[2].unit_files.extend(name(UNIT));
    world.heal();
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    expect(world, !may_unfence(world), "it stays fenced while the unit runs")?;

    // A sweep with no remaining units tells the daemon that the unit has stopped.
    world.client_request(2, SESSION, LockRequest::Sweep { remaining: Vec::new() });
    until(world, LONG, "it unfences itself", may_unfence)
}

/// A fence agent cuts a node off from its storage, but never reports a result. After its return the
/// node must find that out from the device, and start no unit until it is unfenced (FR-15).
fn interrupted(world: &mut World) -> Check {
    settle(world)?;
    let mut machines = Machines::new(world, Method::Storage, 1);
    // `machines` runs the automatic fencing on all hosts. With this delay, it fences no node during
    // the scenario.
    machines.settings.after_loss = LONG * 10;
    machines.run(world, LONG * 3)?;
    split(world, &[2]);
    machines.run(world, LONG / 3)?;

    // No running daemon knows of the agent that does this.
    machines.cut_from_storage(world, 2);
    world.heal();
    machines.restore(world)?;
    machines.run(world, MOMENT)?;

    request_lock(world, 2, UNIT, LockKind::FencedUnit);
    machines.run(world, LONG)?;
    expect(world, !is_granted(world, 2), "a node without its storage gets no fenced unit")?;
    report(world, 2, 2, FenceStep::Unfenced)?;
    expect_start(world, 2)
}

/// A standby, which is a node that runs no unit, is fenced at the storage, and returns. It must
/// start no unit until it has its storage back (FR-15).
fn no_storage(world: &mut World) -> Check {
    form_with_guards(world)?;
    split(world, &[2]);
    wait_for_quorum(world, &[0, 1])?;
    report(world, 0, 2, fenced_by("fence_scsi"))?;
    world.heal();
    wait_for_quorum(world, &[0, 1, 2])?;

    // Its waiting request must not hold up another node.
    request_lock(world, 2, UNIT, LockKind::FencedUnit);
    expect_no_start(world, 2, LONG)?;
    request_lock(world, 0, UNIT, LockKind::FencedUnit);
    until(world, MOMENT, "the next one need not overtake it", |world| is_granted(world, 0))?;

    // After a restart of its daemon, it waits until it has checked its devices.
    world.crash(2);
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    request_lock(world, 2, OTHER_UNIT, LockKind::FencedUnit);
    expect_no_start(world, 2, LONG)?;
    report(world, 2, 2, FenceStep::Checked { service: Some("".into()) })?;
    expect_start(world, 2)
}

/// Lets only `host` of a pair reach the quorum device, and waits until it has quorum.
fn give_device(world: &mut World, host: usize) -> Check {
    if let Some(device) = &mut world.quorum_device {
        device.heal();
        device.disconnect(world.hosts[1 - host].node, world.now, Real::MAX);
    }
    wait_for_quorum(world, &[host])
}

/// The quorum device votes for two separated nodes in turn, and each counts the other as fenced by
/// its guard. A guard does not stop a node from working again when it has quorum. So when host 0
/// regains quorum, it must wait for the guard of host 1 once more (FR-14).
fn device_returns(world: &mut World) -> Check {
    form_with_guards(world)?;
    split(world, &[0]);

    for host in [0, 1] {
        give_device(world, host)?;
        world.run_for(LONG)?;
        report(world, host, 1 - host, fenced_by("fence_cman"))?;
        expect_record(world, host, 1 - host, |record| record.standing == Standing::Fenced)?;
    }

    for host in [0, 1] {
        request_lock(world, host, UNIT, LockKind::FencedUnit);
    }

    expect_start(world, 1)?;

    // Host 0 regains quorum. Its unit still waits shortly before the time that the guard has
    // promised is over.
    give_device(world, 0)?;
    expect_no_start(world, 0, Duration::from_millis(GUARD.within_ms.into()) - MOMENT * 2)?;
    expect_record(world, 0, 1, |record| record.standing == Standing::Lost)?;
    expect_start(world, 0)
}

/// Checks that a unit on host 0 waits for the machine that used to be host 2, until an
/// administrator confirms that this former machine is off.
fn waits_for_former_machine(world: &mut World) -> Check {
    request_lock(world, 0, OTHER_UNIT, LockKind::FencedUnit);
    expect_no_start(world, 0, LONG)?;
    let is_named =
        status(world, 0).is_some_and(|status| status.former_machines == [world.hosts[2].node]);
    expect(world, is_named, "the status names the machine")?;

    let confirmation =
        FenceStep::Done { at: 1, agent: "administrator".into(), period: Some(FORMER_MACHINE) };
    report(world, 0, 2, confirmation)?;
    expect_start(world, 0)
}

/// Deleting a lost holder from the configuration does not make it stop writing. The others must
/// still wait for it, even after a restart (FR-16).
fn removed(world: &mut World) -> Check {
    lose_holder(world)?;

    // The new configuration leaves out the last node, which is that of host 2.
    let mut smaller = Cluster { config_version: 2, ..Cluster::clone(&world.cluster()) };
    smaller.hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    smaller.votes.pop();
    propose(world, 0, &Rc::new(smaller))?;
    world.run_for(LONG)?;
    restart(world, &[0, 1])?;
    waits_for_former_machine(world)
}

/// A new machine takes the node id of a lost holder, and leaves cleanly. That says nothing about
/// the old machine, so the others must still wait for it (FR-16).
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

/// The others restart after losing a holder, and fencing is no longer configured for the service.
/// Its lock must still wait for the holder, while other locks need not (FR-16).
fn forgotten(world: &mut World) -> Check {
    lose_holder(world)?;
    restart(world, &[0, 1])?;

    // The start-up phase ends without any absent node being fenced.
    report(world, 0, 0, FenceStep::Settle { unknown: NodeSet::new() })?;
    request_lock(world, 0, UNIT, LockKind::Unit);
    request_lock(world, 1, OTHER_UNIT, LockKind::Unit);
    expect_no_start(world, 0, LONG)?;
    expect_start(world, 1)?;

    expect_record(world, 0, 2, |record| record.standing == Standing::Lost)?;
    report(world, 0, 2, fenced_by("administrator"))?;
    expect_start(world, 0)
}

/// A unit may start only when another member has stored that its node is a writer (FR-18).
fn slow_disks(world: &mut World) -> Check {
    form_with_guards(world)?;

    for host in 0..3 {
        world.set_disk_mode(host, DiskMode::Hangs);
    }

    request_lock(world, 2, UNIT, LockKind::FencedUnit);
    expect_no_start(world, 2, LONG)?;
    let are_named = status(world, 2).is_some_and(|status| status.awaited_disks.len() == 2);
    expect(world, are_named, "the status names the disks")?;
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    expect_start(world, 2)
}

/// A guard may end only when another member has stored that its promise is withdrawn. Otherwise the
/// others could rely on that promise after a restart (FR-18).
fn withdrawal(world: &mut World) -> Check {
    form_with_guards(world)?;
    world.fence_replies.clear();

    for host in 0..2 {
        world.set_disk_mode(host, DiskMode::Hangs);
    }

    report(world, 2, 2, FenceStep::Guarded { guard: None })?;
    expect(world, world.fence_replies.is_empty(), "the guard waits")?;

    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    until(world, LONG, "the guard may end", |world| !world.fence_replies.is_empty())?;

    for host in 0..3 {
        world.crash(host);
    }

    restart(world, &[0, 1])?;
    expect_record(world, 1, 2, |record| record.guard_ms.is_none())
}

/// A majority that restarts trusts what it has stored about an absent node (FR-19).
fn majority(world: &mut World) -> Check {
    lose_holder(world)?;
    world.crash(2);
    report(world, 0, 2, fenced_by("administrator"))?;
    restart(world, &[0, 1])?;
    expect_record(world, 0, 2, |record| record.standing == Standing::Fenced)?;

    // The same holds if the node has left cleanly.
    world.heal();
    world.start(2);
    wait_for_quorum(world, &[0, 1, 2])?;
    leave(world, 2)?;
    wait_for_quorum(world, &[0, 1])?;
    restart(world, &[0, 1])?;
    expect_record(world, 0, 2, |record| record.standing == Standing::Left)?;
    request_lock(world, 0, UNIT, LockKind::FencedUnit);
    expect_start(world, 0)
}

/// The host `writer` leaves, and `stale` stores that and crashes. The writer returns and starts a
/// unit. Only `observer` sees that, while its disk is in the mode `disk`. When the stale host and
/// the observer restart, they must not trust the outdated record that the writer has left.
fn return_unseen(world: &mut World, disk: DiskMode) -> Check {
    let stale = 0;
    let observer = 1;
    let writer = 2;

    form_with_guards(world)?;
    leave(world, writer)?;
    wait_for_quorum(world, &[stale, observer])?;
    world.crash(stale);

    world.set_disk_mode(observer, disk);
    world.start(writer);
    wait_for_quorum(world, &[observer, writer])?;
    report(world, observer, stale, fenced_by("administrator"))?;
    request_lock(world, writer, UNIT, LockKind::FencedUnit);
    expect_start(world, writer)?;

    split(world, &[writer]);
    world.crash(observer);
    world.set_disk_mode(observer, DiskMode::Works(USUAL_LATENCY));

    // The second round checks that the first restart has not left a wrong record on the disks.
    for _ in 0..2 {
        restart(world, &[stale, observer])?;
        request_lock(world, stale, UNIT, LockKind::FencedUnit);
        expect_no_start(world, stale, LONG)?;
    }
    Ok(())
}

/// The observer has stored the return, and its newer record must prevail (FR-17).
fn returned(world: &mut World) -> Check {
    return_unseen(world, DiskMode::Works(USUAL_LATENCY))
}

/// The observer could not store the return. Only one of the three disks is then known to be
/// complete, which is too few to trust any record (FR-19).
fn lost_memory(world: &mut World) -> Check {
    return_unseen(world, DiskMode::Fails)
}

/// Both nodes of a pair lose power, and only the standby boots again. It must remember that its
/// partner has a guard, so that it can fence the partner by waiting (FR-19).
fn with_witness(world: &mut World) -> Check {
    let standby = 0;
    let holder = 1;

    witness::add(world);
    form_with_guards(world)?;
    request_lock(world, holder, UNIT, LockKind::FencedUnit);
    expect_start(world, holder)?;

    world.crash(holder);
    restart(world, &[standby])?;
    request_lock(world, standby, UNIT, LockKind::FencedUnit);
    expect_no_start(world, standby, LONG)?;
    expect_record(world, standby, holder, |record| record.guard_ms == Some(GUARD.within_ms))?;
    report(world, standby, holder, fenced_by("fence_cman"))?;
    expect_start(world, standby)?;

    // After another restart it remembers that fencing, and need not wait again.
    world.lock_events.clear();
    restart(world, &[standby])?;
    request_lock(world, standby, UNIT, LockKind::FencedUnit);
    expect_start(world, standby)
}

/// The survivor of a pair gets a state directory from before its partner had a guard. It then needs
/// an administrator's confirmation, but only once (FR-19).
fn restored(world: &mut World) -> Check {
    witness::add(world);
    settle(world)?;
    let backup = world.hosts[0].disk.content().map(|stored| stored.memory.clone());
    form_with_guards(world)?;
    world.run_for(LONG)?;
    world.crash_together(&[0, 1]);

    // The backup is written over what host 0 has stored. The 0 is the number of that write.
    world.hosts[0].disk.unwritten_memory = backup.map(|memory| (0, memory));
    world.hosts[0].disk.write_memory();

    restart(world, &[0])?;
    expect_record(world, 0, 1, |partner| partner.guard_ms.is_none())?;
    report(world, 0, 1, fenced_by("administrator"))?;

    for _ in 0..3 {
        request_lock(world, 0, UNIT, LockKind::FencedUnit);
        expect_start(world, 0)?;
        world.lock_events.clear();
        restart(world, &[0])?;
    }
    Ok(())
}

/// The host `stale` has stored that `writer` has left, and then its disk hangs. The writer returns,
/// gets the witness's vote, and starts a unit. When the stale host later restarts alone, the
/// witness's log shows that a node was added in between, so it must not trust its record (FR-19,
/// W-20).
fn broken_streak(world: &mut World) -> Check {
    let stale = 0;
    let writer = 1;

    witness::add(world);
    form_with_guards(world)?;
    leave(world, writer)?;
    wait_for_quorum(world, &[stale])?;
    world.run_for(LONG)?;

    world.set_disk_mode(stale, DiskMode::Hangs);
    world.start(writer);
    wait_for_quorum(world, &[stale, writer])?;
    world.run_for(LONG)?;
    world.crash(stale);
    wait_for_quorum(world, &[writer])?;
    report(world, writer, stale, fenced_by("administrator"))?;
    request_lock(world, writer, UNIT, LockKind::FencedUnit);
    expect_start(world, writer)?;

    world.start(stale);
    wait_for_quorum(world, &[stale, writer])?;
    world.run_for(LONG)?;
    // Only the daemon of the writer ends, so its unit runs on.
    world.crash_together(&[stale, writer]);
    world.set_disk_mode(stale, DiskMode::Works(USUAL_LATENCY));

    for _ in 0..2 {
        restart(world, &[stale])?;
        request_lock(world, stale, UNIT, LockKind::FencedUnit);
        expect_no_start(world, stale, LONG)?;
    }
    Ok(())
}

/// Host 0 leaves before its disk has stored that host 1 is back. Host 1 can then work for a moment
/// with the vote that both had, although no record of the witness ever leaves host 0 out. So after
/// a restart, host 0 must not trust its record that host 1 has left (FR-19).
fn inherited_vote(world: &mut World) -> Check {
    witness::add(world);
    form_with_guards(world)?;
    leave(world, 1)?;
    world.run_for(LONG)?;
    world.set_disk_mode(0, DiskMode::Hangs);
    world.start(1);
    world.run_for(LONG)?;

    witness::set_store_access(world, 1, super::witness::away());
    leave(world, 0)?;
    world.run_for(LONG)?;

    world.crash_together(&[0, 1]);
    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    restart(world, &[0])?;
    expect_record(world, 0, 1, |partner| partner.standing == Standing::Unknown)
}

/// Unlike the witness, a quorum device cannot show who has had its vote. So a node that restarts
/// alone must trust nothing that it has stored about its partner (FR-19).
fn device_restart(world: &mut World) -> Check {
    form_with_guards(world)?;
    leave(world, 1)?;
    wait_for_quorum(world, &[0])?;
    restart(world, &[0])?;
    expect_record(world, 0, 1, |record| {
        record.standing == Standing::Unknown && record.guard_ms.is_none()
    })
}

/// The member `stale` sees `writer` leave, and is then cut off. The writer returns and starts a
/// unit. Only `forgetful` sees that, but cannot store it, and restarts. When it joins the stale
/// member, they must wait for the writer, although that member has been running all along (FR-19).
fn stale_member(world: &mut World) -> Check {
    let stale = 0;
    let forgetful = 1;
    let writer = 2;

    form_with_guards(world)?;
    world.set_disk_mode(forgetful, DiskMode::Fails);
    leave(world, writer)?;
    wait_for_quorum(world, &[stale, forgetful])?;

    split(world, &[stale]);
    world.start(writer);
    wait_for_quorum(world, &[forgetful, writer])?;
    report(world, forgetful, stale, fenced_by("fence_cman"))?;
    request_lock(world, writer, UNIT, LockKind::FencedUnit);
    expect_start(world, writer)?;

    world.crash(forgetful);
    world.heal();
    split(world, &[writer]);
    world.start(forgetful);
    wait_for_quorum(world, &[stale, forgetful])?;
    request_lock(world, stale, UNIT, LockKind::FencedUnit);
    expect_no_start(world, stale, LONG)
}

/// The cluster settles without `late`, and `stale` is cut off. `late` then joins, and is lost. Only
/// `restarted` sees that, and reboots. `late` held no lock, but may run programs that write without
/// one, so it must be fenced although `stale` has decided to spare it (FR-13).
fn never_seen(world: &mut World) -> Check {
    let stale = 0;
    let restarted = 1;
    let late = 2;

    world.start(stale);
    world.start(restarted);
    wait_for_quorum(world, &[stale, restarted])?;
    report(world, stale, stale, FenceStep::Settle { unknown: NodeSet::new() })?;
    expect_record(world, stale, late, |record| record.standing == Standing::Unknown)?;

    split(world, &[stale]);
    world.start(late);
    wait_for_quorum(world, &[restarted, late])?;

    world.crash(restarted);
    world.heal();
    split(world, &[late]);
    world.start(restarted);
    wait_for_quorum(world, &[stale, restarted])?;
    expect_record(world, stale, late, |record| record.standing == Standing::Lost)
}

/// The holder is replaced by a new machine, which meets only `unaware` and then leaves cleanly.
/// That host never knew of the unit. When it rejoins `aware`, they must still wait for the old
/// machine (FR-16).
fn replaced_unseen(world: &mut World) -> Check {
    let aware = 0;
    let unaware = 1;
    let holder = 2;

    form_with_guards(world)?;
    leave(world, unaware)?;
    wait_for_quorum(world, &[aware, holder])?;
    request_lock(world, holder, UNIT, LockKind::FencedUnit);
    expect_start(world, holder)?;

    world.crash(holder);
    split(world, &[aware]);
    world.hosts[holder].disk.lose();
    world.hosts[holder].machine += 1;

    for host in [unaware, holder] {
        world.start(host);
    }

    wait_together(world, LONG, &[unaware, holder])?;
    world.run_for(MOMENT)?;
    leave(world, holder)?;
    world.run_for(LONG)?;

    world.heal();
    wait_for_quorum(world, &[aware, unaware])?;
    waits_for_former_machine(world)
}
