//! Simulates a shared disk as the store of the witness, which is a log whose last record decides a
//! tie between nodes.
//!
//! On each host, a *program* sends requests to read or create a record. Each node owns one [`Slot`]
//! on the disk, which holds two copies of its state. The real [`Client`] of each host serves one
//! request at a time, in a series of *accesses*. An access is either a *look*, which reads all
//! slots, or the write of one copy.
//!
//! The delays and faults of an access come from the [`StoreAccess`](super::StoreAccess) of its
//! host. A write may hang, fail, or be torn, but it never overtakes the next write of its host
//! (DW-01).
//!
//! Functions that return `Option<()>` do so only to return early with `?`.

use cman_witness_log::{
    Answer, Request,
    disk::{Client, Slot, State, Step, pause_after_conflict},
};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use super::{REQUESTS_MAX, Sender, Witness, WitnessEvent};
use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    violation::Violation,
    world::World,
};

/// How often an access that hangs is tried again.
const HANG_STEP: Duration = Duration::from_millis(100);
/// After this time the kernel reports an access without an answer as failed.
const ACCESS_TIMEOUT: Duration = Duration::from_secs(3);
/// Every access takes at least this long. Without any duration, the accesses of two hosts would
/// never overlap, and the pause after a conflict, which depends on that duration, would not
/// separate them.
const ACCESS_TIME_MIN: Duration = Duration::from_micros(200);

/// An *orphan* is a request whose program has ended, or has lost its daemon. A killed program stops
/// in the middle of a write, while one that has only lost its daemon goes on. So half of the writes
/// of an orphan fail.
const ORPHAN_FAILURES_PER_MILLION: u64 = 500_000;

/// The content of the disk, and the requests of each host.
#[derive(Debug)]
pub struct Disk {
    /// One slot for each host.
    pub slots: Vec<Slot>,
    queues: BTreeMap<usize, Queue>,
}

/// The requests of one host. The queue outlives a restart of the host's program, because a real
/// program must also wait for the lock on the device until its predecessor's access has ended.
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<(Sender, Request)>,
    /// The client, and the number of the program's start (`Sender::start`) that it belongs to.
    client: Option<(Client, u64)>,
    job: Option<Job>,
}

/// The request that a host is serving.
#[derive(Debug)]
struct Job {
    sender: Sender,
    slot: usize,
    /// The copies that are still to be written, with their new state. If there are none, the next
    /// access is a look.
    writes: VecDeque<(usize, State)>,
    /// When the previous look returned, or the job began.
    step_began: Real,
}

/// The next event in the current access of a host.
#[derive(Debug)]
pub enum Access {
    /// It reaches the disk.
    Arrives,
    /// A look returns.
    LookReturns(Vec<Slot>),
    /// A write returns.
    WriteReturns,
    /// The request ends with this answer.
    Ends(Answer),
}

impl Disk {
    pub(super) fn new(slots: usize, first_record: &[u8]) -> Self {
        // All slots begin with record 1.
        let slots = vec![Slot::of(State::decided(1, first_record.into())); slots];
        Self { slots, queues: BTreeMap::new() }
    }
}

fn queue_of(witness: &mut Witness, host: usize) -> Option<&mut Queue> {
    Some(witness.disk.as_mut()?.queues.entry(host).or_default())
}

/// Queues a request, or drops it if too many are waiting.
pub(super) fn send(world: &mut World, sender: Sender, request: Request) -> Option<()> {
    let queue = queue_of(world.witness.as_mut()?, sender.host)?;
    if queue.waiting.len() < REQUESTS_MAX {
        queue.waiting.push_back((sender, request));
    }
    begin_next(world, sender.host)
}

/// Whether the program that has sent a request still runs, and still has its daemon.
fn is_awaited(world: &World, sender: Sender) -> bool {
    let program = world.witness.as_ref().and_then(|witness| witness.programs.get(&sender.host));
    let daemon = world.hosts[sender.host].me();
    program.is_some_and(|program| program.start == sender.start && Some(program.daemon) == daemon)
}

/// The slot that the configuration assigns. Scenarios without a file use the index of the host.
fn slot_of(world: &World, host: usize) -> Option<usize> {
    let Some(parsed) = world.hosts[host].in_force().parsed() else { return Some(host) };
    parsed.config.witness.as_ref()?.slots.iter().position(|node| *node == world.hosts[host].node)
}

/// Begins the next request of a host, unless the host is busy. Requests of programs that have ended
/// are dropped.
fn begin_next(world: &mut World, host: usize) -> Option<()> {
    if queue_of(world.witness.as_mut()?, host)?.job.is_some() {
        return None;
    }
    let (sender, request) = loop {
        let (sender, request) = queue_of(world.witness.as_mut()?, host)?.waiting.pop_front()?;
        if is_awaited(world, sender) {
            break (sender, request);
        }
    };

    let slot = slot_of(world, host)?;
    let poll_interval = world.hosts[host].in_force().device_poll;
    let queue = queue_of(world.witness.as_mut()?, host)?;
    // A program that has restarted gets a new client.
    queue.client.take_if(|(_, start)| *start != sender.start);
    let (client, _) =
        queue.client.get_or_insert_with(|| (Client::new(slot, poll_interval), sender.start));
    client.begin(request);

    queue.job = Some(Job { sender, slot, writes: VecDeque::new(), step_began: world.now });
    schedule_access(world, host, Duration::ZERO)
}

/// Schedules the arrival of a host's next access at the disk, after `pause` and the usual delay.
fn schedule_access(world: &mut World, host: usize, pause: Duration) -> Option<()> {
    let witness = world.witness.as_mut()?;
    let connection = witness.accesses[host];
    // On a disk, `late_writes` only makes a write slow.
    let is_write = !queue_of(witness, host)?.job.as_ref()?.writes.is_empty();
    let jitter = connection.jitter + if is_write { connection.late_writes } else { Duration::ZERO };
    let at = world.now + witness.delay(pause + connection.request_delay + ACCESS_TIME_MIN, jitter);
    world.plan_witness(at, WitnessEvent::Disk(host, Access::Arrives));
    Some(())
}

/// Handles the next event in the current access of a host.
pub(super) fn handle(world: &mut World, host: usize, access: Access) -> Option<()> {
    let now = world.now;
    let local = world.hosts[host].clock.local(now);
    let Witness { disk, prng, .. } = world.witness.as_mut()?;
    let Queue { job, client, .. } = disk.as_mut()?.queues.get_mut(&host)?;
    let current = job.as_mut()?;

    let slots = match access {
        Access::Arrives => return arrive(world, host),
        Access::WriteReturns => return schedule_access(world, host, Duration::ZERO),
        Access::LookReturns(slots) => slots,
        Access::Ends(answer) => {
            let sender = job.take()?.sender;
            world.plan_witness(now, WitnessEvent::Answer(sender, answer));
            return begin_next(world, host);
        }
    };

    // A look has returned, and the client decides what to do next.
    let step_time = Duration::from_nanos(now - core::mem::replace(&mut current.step_began, now));
    match client.as_mut()?.0.on_look(local, &slots) {
        Step::Answer(answer) => handle(world, host, Access::Ends(answer)),
        Step::Store(copies, state) => {
            current.writes.extend(copies.map(|copy| (copy, state.clone())));
            schedule_access(world, host, Duration::ZERO)
        }
        Step::Pause => {
            // Another host is writing too, so this one backs off for a random time.
            let random_byte = prng.next_u64().to_le_bytes()[0];
            let pause = pause_after_conflict(step_time, random_byte);
            world.coverage.count_one(CoveragePoint::DiskConflicts);
            schedule_access(world, host, pause)
        }
    }
}

/// Executes the access of a host that has reached the disk, and schedules its result.
fn arrive(world: &mut World, host: usize) -> Option<()> {
    let sender = queue_of(world.witness.as_mut()?, host)?.job.as_ref()?.sender;
    let is_orphan = !is_awaited(world, sender);
    let witness = world.witness.as_mut()?;
    let connection = witness.accesses[host];
    let mut returns_at = world.now + witness.delay(connection.answer_delay, connection.jitter);
    let Witness { disk, prng, .. } = witness;
    let Disk { slots, queues } = disk.as_mut()?;
    let job = queues.get_mut(&host)?.job.as_mut()?;

    // While the disk is unreachable, 19 of 20 attempts hang, and the others fail below.
    let is_held = connection.hangs || (connection.holds_writes && !job.writes.is_empty());
    if (connection.is_unreachable && prng.below(20) > 0) || is_held {
        let again = WitnessEvent::Disk(host, Access::Arrives);
        world.plan_witness(world.now + nanos(HANG_STEP), again);
        return Some(());
    }

    let slot = job.slot;
    let failure_rate =
        if is_orphan { ORPHAN_FAILURES_PER_MILLION } else { connection.failing_writes };
    // The copy that changes, and its new content. A torn copy has none.
    let mut written = None;
    // Without a write to do, the access is a look. A host that sees another disk (`is_unmounted`)
    // finds no witness there.
    let mut result = match job.writes.pop_front() {
        _ if connection.is_unreachable => Access::Ends(Answer::Failed),
        None if connection.is_unmounted => Access::Ends(Answer::Gone),
        Some(_) if connection.is_unmounted => Access::Ends(Answer::Failed),
        None => Access::LookReturns(slots.clone()),
        Some((copy, state)) if prng.chance(failure_rate) => {
            // A write that reports an error may have had no effect, succeeded, or torn the copy.
            written = match prng.below(3) {
                0 => None,
                1 => Some((copy, Some(state))),
                _ => Some((copy, None)),
            };
            Access::Ends(Answer::Failed)
        }
        Some((copy, state)) => {
            written = Some((copy, Some(state)));
            Access::WriteReturns
        }
    };

    // A request takes several accesses, so each loses its answer at a quarter of the rate.
    if prng.chance(connection.lost_answers / 4) {
        result = Access::Ends(Answer::Failed);
        returns_at += nanos(ACCESS_TIMEOUT);
    }
    world.plan_witness(returns_at, WitnessEvent::Disk(host, result));

    let (copy, content) = written?;
    write(world, slot, copy, content)
}

/// Changes one copy in a slot, or tears it if `content` is `None`. Fails the run if both copies are
/// now torn (DW-03), or if two hosts have decided different contents for the same record (DW-04).
fn write(world: &mut World, slot: usize, copy: usize, content: Option<State>) -> Option<()> {
    let witness = world.witness.as_mut()?;
    let slot = &mut witness.disk.as_mut()?.slots[slot];
    slot.0[copy].clone_from(&content);
    if slot.state().is_none() {
        world.fail(Violation::new("each slot keeps a copy", &[], "both are torn".to_owned()));
        return None;
    }

    let Some(State { number, record, .. }) = content else {
        world.coverage.count_one(CoveragePoint::DiskTornWrites);
        return None;
    };

    match witness.records.get(&number) {
        None => super::add_record(world, number, record.to_vec()),
        Some(first) if **first == *record => {}
        Some(_) => {
            let what = format!("record {number} has two contents");
            world.fail(Violation::new("one record for each number", &[], what));
        }
    }
    Some(())
}
