//! The witness: the real [`Voter`] on each host, and one store with a way of its own to each.
//!
//! A program may hang between its question to the node and its vote. The store executes each
//! request at one instant, and that is all that it does right. Or it is a shared [`disk`].

pub mod disk;

use cman_config::GUARD_AGENT;
use cman_node::{Command, Node};
use cman_replicated::fencing;
use cman_types::{Epoch, Instant, MemberId, NodeId, NodeSet, Prng};
use cman_witness_log::{
    Answer, Consent, FencedNodes, Output, Record, Request, RequestId, Standing, Voter,
};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::CoveragePoint,
    random_run::is_whole,
    scenarios::helpers::{lose_frames, status},
    world::World,
};

const ID: &str = "sim";
/// How long a program takes to learn of a new view or ballot.
pub(crate) const REACTION: Duration = Duration::from_millis(1);
/// How often a program looks for a node that is stalled, or has no view.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The program drops further requests while this many wait.
const REQUESTS_MAX: usize = 32;

/// The way from one host to the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Way {
    /// The time until a request is executed.
    pub there: Duration,
    /// The time from then until its answer arrives.
    pub back: Duration,
    /// Each of the two may be up to this much longer.
    pub jitter: Duration,
    /// Of a million answers, so many never arrive.
    pub lost: u64,
    /// Of a million writes, so many report an error after they were executed.
    pub failing: u64,
    /// If it is not zero, each write reports an error, and is executed up to this much later.
    pub late_writes: Duration,
    /// Each write reports an error, and waits until a scenario lets it arrive.
    pub holds_writes: bool,
    /// No request arrives.
    pub is_away: bool,
    /// Each request waits until this ends, as on a hard mount or with `queue_if_no_path`.
    pub hangs: bool,
    /// The host sees an empty directory in place of the store.
    pub is_unmounted: bool,
}

/// Something that happens to the witness at a planned time.
#[derive(Debug)]
pub enum WitnessEvent {
    /// The program of a host has work, or may have.
    Wake(usize),
    /// A request reaches the store. Without a sender, its answer has gone already.
    Execute(Request, Option<Sender>),
    /// An answer reaches a program.
    Answer(Sender, Answer),
    /// The access of a host to the disk goes on.
    Disk(usize, disk::Access),
}

/// Who waits for an answer.
#[derive(Clone, Copy, Debug)]
pub struct Sender {
    host: usize,
    /// Which start of the program.
    start: u64,
    request: RequestId,
}

#[derive(Debug)]
struct Program {
    voter: Voter,
    start: u64,
    /// The daemon to which it is connected.
    daemon: MemberId,
    answers: VecDeque<(RequestId, Answer)>,
    /// What it has decided, and not done yet.
    outputs: VecDeque<Output>,
    hangs_until: Real,
    /// It hangs for this long before its next vote.
    hangs_before_vote: Duration,
    /// What its report shows to the other members (W-18).
    offer: Option<(u64, NodeSet)>,
    consent: Option<Consent>,
    /// Since when its voter has had an offer.
    offers_since: Option<Real>,
}

/// The store, and the programs of all hosts.
#[derive(Debug)]
pub struct Witness {
    prng: Prng,
    /// The objects of the store, or the records that the disk has had.
    pub records: BTreeMap<u64, Vec<u8>>,
    /// The disk, if that is the store.
    pub disk: Option<disk::Disk>,
    /// The way of each host.
    pub ways: Vec<Way>,
    held_writes: Vec<Request>,
    /// The requests that wait for a store that hangs, unless that is a disk.
    hanging: Vec<(Sender, Request)>,
    programs: BTreeMap<usize, Program>,
    /// The next planned wake of each host. Others that are in the queue are skipped.
    wake_at: Vec<Real>,
    starts: u64,
}

/// These nodes with a witness, which has no expected vote.
#[must_use]
pub fn cluster(nodes: usize, token: Duration, poll: Duration) -> Cluster {
    let plain = Cluster::plain(nodes);
    Cluster { device_votes: 1, device_configured: false, device_poll: poll, token, ..plain }
}

/// Makes a new witness the quorum device of a world in which no node runs yet.
pub fn add(world: &mut World) {
    let nodes: NodeSet = world.hosts.iter().map(|host| host.node).collect();
    world.quorum_device = None;
    world.witness = Some(Witness {
        prng: Prng::new(world.options.seed ^ 0x0077_6974_6e65_7373),
        records: [(1, Record::first(nodes).encode(ID, 1))].into(),
        disk: None,
        ways: vec![Way::default(); world.hosts.len()],
        held_writes: Vec::new(),
        hanging: Vec::new(),
        programs: BTreeMap::new(),
        wake_at: vec![Real::MAX; world.hosts.len()],
        starts: 0,
    });
}

/// The same with a shared disk as the store.
pub fn add_disk(world: &mut World) {
    add(world);
    if let Some(witness) = &mut world.witness {
        witness.disk = Some(disk::Disk::new(world.hosts.len(), &witness.records[&1]));
    }
}

impl Witness {
    /// An operator runs `cman witness take` on a host, whether or not the others are off.
    pub fn take(&mut self, host: usize) {
        self.programs.entry(host).and_modify(|program| program.voter.take());
    }

    /// The program of a host hangs for this long, when it is about to report its next vote.
    pub fn hang(&mut self, host: usize, span: Duration) {
        self.programs.entry(host).and_modify(|program| program.hangs_before_vote = span);
    }

    pub(crate) fn hangs_for(&self, host: usize) -> bool {
        self.ways.get(host).is_some_and(|way| way.hangs)
    }

    fn delay(&mut self, least: Duration, jitter: Duration) -> Real {
        nanos(least) + self.prng.below(nanos(jitter) + 1)
    }
}

/// Why the program of a host has the vote, or lacks it.
#[must_use]
pub fn standing(world: &World, host: usize) -> Option<Standing> {
    let program = world.witness.as_ref()?.programs.get(&host)?;
    Some(program.voter.standing(world.hosts[host].clock.local(world.now)))
}

/// The program of a host is killed, and starts again.
pub fn restart(world: &mut World, host: usize) {
    if world.witness.as_mut().and_then(|witness| witness.programs.remove(&host)).is_some() {
        world.log(host, || "restarts cman-witness".to_owned());
    }
}

/// Plans the next run of a program, unless an earlier one is planned.
pub(crate) fn wake(world: &mut World, host: usize, at: Real) {
    if let Some(witness) = world.witness.as_mut().filter(|it| at < it.wake_at[host]) {
        witness.wake_at[host] = at;
        world.plan_witness(at, WitnessEvent::Wake(host));
    }
}

pub(crate) fn handle(world: &mut World, event: WitnessEvent) {
    let (now, Some(witness)) = (world.now, &mut world.witness) else { return };
    match event {
        WitnessEvent::Wake(host) if witness.wake_at[host] == now => {
            witness.wake_at[host] = Real::MAX;
            let next = run_program(world, host).unwrap_or(now + nanos(RETRY_PAUSE));
            wake(world, host, next.max(now + 1));
        }
        WitnessEvent::Wake(_) => {}
        WitnessEvent::Disk(host, access) => _ = disk::handle(world, host, access),
        WitnessEvent::Execute(request, sender) => execute(world, request, sender),
        WitnessEvent::Answer(Sender { host, start, request }, answer) => {
            if let Some(program) = witness.programs.get_mut(&host).filter(|it| it.start == start) {
                program.answers.push_back((request, answer));
                wake(world, host, now);
            }
        }
    }
}

/// Returns when it must run again; `None` while its node does not answer.
fn run_program(world: &mut World, index: usize) -> Option<Real> {
    connect(world, index)?;
    let (reports, faults) = (reports_of_members(world, index), world.network_faults(index));
    let (now, host) = (world.now, &world.hosts[index]);
    let program = world.witness.as_mut()?.programs.get_mut(&index)?;
    if now < program.hangs_until {
        return Some(program.hangs_until);
    }
    if program.outputs.is_empty() {
        let (local, voter) = (host.clock.local(now), &mut program.voter);
        if let Some((request, answer)) = program.answers.pop_front() {
            voter.on_answer(local, request, answer);
        }
        voter.set_level(host.in_force().feature_level);
        let node = &host.running.as_ref()?.node;
        voter.on_network(local, faults);
        voter.set_installed_ring(node.installed_ring());
        let question = node.witness_question()?;
        if voter.may_begin_tie(&question)
            && let Some(parsed) = host.in_force().parsed()
        {
            let locks = node.locks(local, "");
            voter.set_runs_fewer_services(cman_service::sides::runs_fewer(
                parsed,
                &locks,
                &question.members,
            ));
        }
        if question.members.len() < host.in_force().len() {
            voter.set_fenced(fenced_by_watchdog(node, local));
        }
        voter.advance(local, &question);
        if !matches!(voter.standing(local), Standing::Votes | Standing::Waits) {
            for MemberReport { node, offer, consent } in reports {
                if let Some((after, _)) = offer.filter(|(_, named)| named.contains(host.node)) {
                    voter.on_offer(after);
                }
                if let Some(consent) = consent {
                    voter.on_consent(node, consent);
                }
            }
        }
        program.outputs.extend(core::iter::from_fn(|| voter.poll_output()));
        if program.outputs.iter().any(|it| matches!(it, Output::Vote { .. })) {
            program.hangs_until = now + nanos(core::mem::take(&mut program.hangs_before_vote));
        }
        if now < program.hangs_until {
            return Some(program.hangs_until);
        }
    }
    let due =
        if program.answers.is_empty() { host.clock.real_at(program.voter.due()) } else { now };
    let streak = program.voter.streak();
    let (start, outputs) = (program.start, core::mem::take(&mut program.outputs));
    for output in outputs {
        match output {
            Output::Request(request, what) => {
                send(world, Sender { host: index, start, request }, what)
            }
            Output::Vote { ring, confirmed_at, clear_at, is_sole } => {
                _ = world.command(index, Command::WitnessStreak { streak });
                if world
                    .command(index, Command::WitnessVote { ring, confirmed_at, clear_at, is_sole })
                    .is_ok()
                {
                    world.coverage.count_one(CoveragePoint::DeviceVotes);
                }
            }
            Output::Share => _ = world.command(index, Command::WitnessShare),
            Output::Withdraw => withdraw(world, index),
        }
    }
    publish_report(world, index);
    Some(due)
}

/// What the real program asks its daemon about fenced nodes (W-22).
fn fenced_by_watchdog(node: &Node, now: Instant) -> Option<FencedNodes> {
    let status = node.fencing_status(now);
    let mut fenced = FencedNodes { nodes: NodeSet::new(), epoch: Epoch(status.epoch), at: 0 };
    for absent in status.with(fencing::Standing::Fenced) {
        let record = node.last_fencing(absent.node);
        if let Some(record) = record.filter(|record| record.agent == GUARD_AGENT) {
            fenced.nodes.insert(absent.node);
            fenced.at = fenced.at.max(record.at);
        }
    }
    (status.quorate && status.is_synced && !fenced.nodes.is_empty()).then_some(fenced)
}

/// The fencing of a host that its program has found in the log, and the nodes that have the vote.
pub(crate) fn own_fencing(world: &World, host: usize) -> Option<(&FencedNodes, &NodeSet)> {
    let program = world.witness.as_ref()?.programs.get(&host)?;
    let (_, record) = program.voter.last()?;
    Some((program.voter.own_fencing()?, &record.members))
}

/// The part of a report by which members hand the vote over.
struct MemberReport {
    node: NodeId,
    offer: Option<(u64, NodeSet)>,
    consent: Option<Consent>,
}

/// The reports of the other members that a host can receive.
fn reports_of_members(world: &World, host: usize) -> Vec<MemberReport> {
    let (Some(witness), Some(view)) = (&world.witness, world.hosts[host].view()) else {
        return Vec::new();
    };
    let mut reports = Vec::new();
    for (&other, Program { daemon, offer, consent, .. }) in &witness.programs {
        let has_news = other != host && (offer.is_some() || consent.is_some());
        let is_member = || view.contains(daemon) && world.hosts[other].me() == Some(*daemon);
        if has_news && is_member() && world.network.connects(other, host) {
            reports.push(MemberReport {
                node: daemon.node,
                offer: offer.clone(),
                consent: *consent,
            });
        }
    }
    reports
}

/// Like the real program, it offers a write only after a period, and if its store takes writes.
fn publish_report(world: &mut World, index: usize) -> Option<()> {
    let (now, host, witness) = (world.now, &world.hosts[index], world.witness.as_mut()?);
    let (can_write, program) =
        (!witness.ways[index].holds_writes, witness.programs.get_mut(&index)?);
    let offer = program.voter.offer(host.clock.local(now));
    program.offers_since = offer.and(program.offers_since.or(Some(now)));
    let poll = nanos(host.in_force().device_poll);
    let lasts = program.offers_since.is_some_and(|since| now >= since + poll);
    let offer = offer.filter(|_| lasts && can_write).zip(program.voter.last());
    program.offer = offer.map(|(after, (_, record))| (after, record.members.clone()));
    program.consent = program.voter.consent();
    Some(())
}

fn withdraw(world: &mut World, host: usize) {
    _ = world.command(host, Command::DevicePoll { available: false, ring: None });
}

/// Each daemon gets a program that knows nothing. `None` while the daemon does not answer.
fn connect(world: &mut World, index: usize) -> Option<()> {
    let host = &world.hosts[index];
    let daemon = host.me().filter(|_| world.now >= host.stalled_until)?;
    let witness = world.witness.as_mut()?;
    if host.in_force().parsed().is_some_and(|parsed| parsed.config.witness.is_none()) {
        if witness.programs.remove(&index).is_some() {
            _ = world.command(index, Command::WitnessDetach);
        }
        return None;
    }
    if witness.programs.get(&index).is_some_and(|program| program.daemon == daemon) {
        return Some(());
    }
    _ = world.command(index, Command::WitnessDetach);
    let is_sole = status(world, index)?.device.is_some_and(|it| it.alive);
    let witness = world.witness.as_mut()?;
    witness.starts += 1;
    let mut voter = Voter::new(daemon.node, ID.to_owned(), is_sole);
    voter.set_serial(witness.disk.is_some());
    let program = Program {
        voter,
        start: witness.starts,
        daemon,
        answers: VecDeque::new(),
        outputs: VecDeque::new(),
        hangs_until: 0,
        hangs_before_vote: Duration::ZERO,
        offer: None,
        consent: None,
        offers_since: None,
    };
    witness.programs.insert(index, program);
    world.command(index, Command::WitnessRegister).ok()
}

fn send(world: &mut World, sender: Sender, request: Request) {
    let Some(witness) = &mut world.witness else { return };
    if witness.disk.is_some() {
        return disk::send(world, sender, request).unwrap_or_default();
    }
    let way = witness.ways[sender.host];
    if way.hangs {
        let waiting = witness.hanging.iter().filter(|(other, _)| other.start == sender.start);
        if waiting.count() < REQUESTS_MAX {
            witness.hanging.push((sender, request));
        }
        return;
    }
    let at = world.now + witness.delay(way.there, way.jitter);
    let is_write = matches!(request, Request::Create(..));
    if way.is_unmounted {
        let answer = if is_write { Answer::Failed } else { Answer::Absent };
        world.plan_witness(at, WitnessEvent::Answer(sender, answer));
    } else if is_write && way.holds_writes {
        witness.held_writes.push(request);
        world.plan_witness(at, WitnessEvent::Answer(sender, Answer::Failed));
    } else if is_write && !way.late_writes.is_zero() && !way.is_away {
        let late = at + witness.delay(Duration::ZERO, way.late_writes);
        world.plan_witness(late, WitnessEvent::Execute(request, None));
        world.plan_witness(at, WitnessEvent::Answer(sender, Answer::Failed));
    } else if !way.is_away {
        world.plan_witness(at, WitnessEvent::Execute(request, Some(sender)));
    }
}

fn execute(world: &mut World, request: Request, sender: Option<Sender>) {
    let Some(witness) = &mut world.witness else { return };
    let way = sender.map(|sender| witness.ways[sender.host]).unwrap_or_default();
    let is_lost = witness.prng.chance(way.lost);
    let at = world.now + witness.delay(way.back, way.jitter);
    let answer = match request {
        Request::Read(number) => {
            witness.records.get(&number).cloned().map_or(Answer::Absent, Answer::Found)
        }
        Request::Create(number, _) if witness.records.contains_key(&number) => Answer::Failed,
        Request::Create(number, bytes) => {
            let fails = witness.prng.chance(way.failing);
            add_record(world, number, bytes);
            if fails { Answer::Failed } else { Answer::Created }
        }
    };
    if let Some(sender) = sender.filter(|_| !is_lost) {
        world.plan_witness(at, WitnessEvent::Answer(sender, answer));
    }
}

fn add_record(world: &mut World, number: u64, bytes: Vec<u8>) {
    world.log_world(&format!("record {number}: {:?}", Record::decode(&bytes, ID, number)));
    if let Some(witness) = &mut world.witness {
        witness.records.insert(number, bytes);
    }
}

/// The writes that were held back arrive, in their order.
pub(crate) fn execute_held_writes(world: &mut World) {
    let held = world.witness.as_mut().map(|it| core::mem::take(&mut it.held_writes));
    held.into_iter().flatten().for_each(|request| execute(world, request, None));
}

/// Changes the way of a host.
pub(crate) fn set_way(world: &mut World, host: usize, way: Way) {
    if let Some(witness) = world.witness.as_mut().filter(|it| it.ways[host] != way) {
        witness.ways[host] = way;
        let is_released = |(sender, _): &mut (Sender, Request)| sender.host == host && !way.hangs;
        let released: Vec<_> = witness.hanging.extract_if(.., is_released).collect();
        world.log(host, || format!("reaches the store by {way:?}"));
        for (sender, request) in released {
            send(world, sender, request);
        }
    }
}

/// A heartbeat of the new view would replace the install.
pub(crate) fn withhold_installs(world: &mut World) {
    ["Install", "Heartbeat"].into_iter().for_each(|kind| lose_frames(world, kind, None));
}

/// Whether the vote of the witness counts on all nodes of a whole cluster.
pub(crate) fn all_have_votes(world: &World) -> bool {
    let counts = |host| {
        let device = status(world, host).and_then(|status| status.device);
        device.is_some_and(|it| it.alive && !it.waiting)
            && standing(world, host) == Some(Standing::Votes)
    };
    is_whole(world) && (0..world.hosts.len()).all(counts)
}
