//! A shared disk as the store: the real [`Client`] of each host, and the slots.
//!
//! Each look and each write of a copy travels the [`Way`](super::Way) of its host. A write may
//! hang, fail, or be torn, but it never overtakes the next one of its host (DW-01).

use cman_types::Prng;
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
/// No access is faster, so that two hosts can overlap, and a pause separates them.
const ACCESS_TIME_MIN: Duration = Duration::from_micros(200);

/// The log of the witness, and the requests that the hosts have begun.
#[derive(Debug)]
pub struct Disk {
    /// The slots that the hosts may get.
    pub slots: Vec<Slot>,
    queues: BTreeMap<usize, Queue>,
}

/// The requests of one host. It outlives a program, as the lock on the device does.
#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<(Sender, Request)>,
    /// The client, and the start of the program that it belongs to.
    client: Option<(Client, u64)>,
    job: Option<Job>,
}

#[derive(Debug)]
struct Job {
    sender: Sender,
    slot: usize,
    /// The copies that are still to be written, with their state. Without any, a look is next.
    writes: VecDeque<(usize, State)>,
    step_began: Real,
}

/// What happens to the present access of a host.
#[derive(Debug)]
pub enum Access {
    /// It reaches the disk.
    Arrives,
    /// A look returns.
    Seen(Vec<Slot>),
    /// A write returns.
    Written,
    /// It ends the request.
    Ends(Answer),
}

impl Disk {
    pub(super) fn new(slots: usize, first_record: &[u8]) -> Self {
        let slots = vec![Slot::of(State::decided(1, first_record.into())); slots];
        Self { slots, queues: BTreeMap::new() }
    }
}

fn queue_of(witness: &mut Witness, host: usize) -> Option<&mut Queue> {
    Some(witness.disk.as_mut()?.queues.entry(host).or_default())
}

pub(super) fn send(world: &mut World, sender: Sender, request: Request) -> Option<()> {
    let queue = queue_of(world.witness.as_mut()?, sender.host)?;
    if queue.waiting.len() < REQUESTS_MAX {
        queue.waiting.push_back((sender, request));
    }
    begin_next(world, sender.host)
}

/// Whether the program that has sent a request still runs.
fn is_awaited(world: &World, sender: Sender) -> bool {
    let program = world.witness.as_ref().and_then(|it| it.programs.get(&sender.host));
    let daemon = world.hosts[sender.host].me();
    program.is_some_and(|it| it.start == sender.start && Some(it.daemon) == daemon)
}

/// The slot that the configuration assigns. Scenarios without a file use the index of the host.
fn slot_of(world: &World, host: usize) -> Option<usize> {
    let Some(parsed) = world.hosts[host].in_force().parsed() else { return Some(host) };
    parsed.config.witness.as_ref()?.slots.iter().position(|it| *it == world.hosts[host].node)
}

fn begin_next(world: &mut World, host: usize) -> Option<()> {
    let (sender, request) = loop {
        let queue = queue_of(world.witness.as_mut()?, host).filter(|it| it.job.is_none())?;
        let next = queue.waiting.pop_front()?;
        if is_awaited(world, next.0) {
            break next;
        }
    };
    let (slot, poll) = (slot_of(world, host)?, world.hosts[host].in_force().device_poll);
    let queue = queue_of(world.witness.as_mut()?, host)?;
    queue.client.take_if(|(_, start)| *start != sender.start);
    queue.client.get_or_insert_with(|| (Client::new(slot, poll), sender.start)).0.begin(request);
    queue.job = Some(Job { sender, slot, writes: VecDeque::new(), step_began: world.now });
    issue(world, host, Duration::ZERO)
}

/// Sends the next access of a host after a pause.
fn issue(world: &mut World, host: usize, pause: Duration) -> Option<()> {
    let witness = world.witness.as_mut()?;
    let way = witness.ways[host];
    let is_write = !queue_of(witness, host)?.job.as_ref()?.writes.is_empty();
    let jitter = way.jitter + if is_write { way.late_writes } else { Duration::ZERO };
    let at = world.now + witness.delay(pause + way.there + ACCESS_TIME_MIN, jitter);
    world.plan_witness(at, WitnessEvent::Disk(host, Access::Arrives));
    Some(())
}

pub(super) fn handle(world: &mut World, host: usize, access: Access) -> Option<()> {
    let (now, local) = (world.now, world.hosts[host].clock.local(world.now));
    let Witness { disk, prng, .. } = world.witness.as_mut()?;
    let Queue { job, client, .. } = disk.as_mut()?.queues.get_mut(&host)?;
    let present = job.as_mut()?;
    let slots = match access {
        Access::Arrives => return arrive(world, host),
        Access::Written => return issue(world, host, Duration::ZERO),
        Access::Seen(slots) => slots,
        Access::Ends(answer) => {
            let sender = job.take()?.sender;
            world.plan_witness(now, WitnessEvent::Answer(sender, answer));
            return begin_next(world, host);
        }
    };
    let step_time = Duration::from_nanos(now - core::mem::replace(&mut present.step_began, now));
    match client.as_mut()?.0.on_look(local, &slots) {
        Step::Answer(answer) => handle(world, host, Access::Ends(answer)),
        Step::Store(copies, state) => {
            present.writes.extend(copies.map(|copy| (copy, state.clone())));
            issue(world, host, Duration::ZERO)
        }
        Step::Pause => {
            let pause = pause_after_conflict(step_time, prng.next_u64().to_le_bytes()[0]);
            world.coverage.count_one(CoveragePoint::DiskConflicts);
            issue(world, host, pause)
        }
    }
}

/// What a write that fails leaves in its copy; `None` if that is unchanged.
fn remains(prng: &mut Prng, state: State) -> Option<Option<State>> {
    let outcome = prng.below(3);
    (outcome > 0).then(|| Some(state).filter(|_| outcome == 1))
}

fn arrive(world: &mut World, host: usize) -> Option<()> {
    let sender = queue_of(world.witness.as_mut()?, host)?.job.as_ref()?.sender;
    let (is_orphan, witness) = (!is_awaited(world, sender), world.witness.as_mut()?);
    let (way, back) = (witness.ways[host], witness.ways[host].back);
    let mut at = world.now + witness.delay(back, way.jitter);
    let Witness { disk, prng, .. } = witness;
    let Disk { slots, queues } = disk.as_mut()?;
    let job = queues.get_mut(&host)?.job.as_mut()?;
    // A storage that is away lets most accesses hang, and fails the others.
    let is_held = way.hangs || way.holds_writes && !job.writes.is_empty();
    if way.is_away && prng.below(20) > 0 || is_held {
        let again = WitnessEvent::Disk(host, Access::Arrives);
        world.plan_witness(world.now + nanos(HANG_STEP), again);
        return Some(());
    }
    let (slot, mut written) = (job.slot, None);
    let mut result = match job.writes.pop_front() {
        _ if way.is_away => Access::Ends(Answer::Failed),
        None if way.is_unmounted => Access::Ends(Answer::Gone),
        Some(_) if way.is_unmounted => Access::Ends(Answer::Failed),
        None => Access::Seen(slots.clone()),
        // The thread of a program that has only lost its daemon goes on.
        Some((copy, state)) if prng.chance(if is_orphan { 500_000 } else { way.failing }) => {
            written = remains(prng, state).map(|content| (copy, content));
            Access::Ends(Answer::Failed)
        }
        Some((copy, state)) => {
            written = Some((copy, Some(state)));
            Access::Written
        }
    };
    if prng.chance(way.lost / 4) {
        (result, at) = (Access::Ends(Answer::Failed), at + nanos(ACCESS_TIMEOUT));
    }
    world.plan_witness(at, WitnessEvent::Disk(host, result));
    written.and_then(|(copy, content)| write(world, slot, copy, content))
}

/// Changes a copy, and checks DW-03 and DW-04.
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
