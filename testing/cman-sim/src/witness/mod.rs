//! Simulates the witness, which breaks a tie between nodes without a server. It is a log of
//! numbered records in a shared *store*, and the last record names the nodes that have its vote.
//!
//! Each host runs a *program*, which stands for `cman-witness` and contains the real [`Voter`]. The
//! program asks its daemon which members need the vote, reads and creates records, and reports the
//! vote back. It may hang between the question and the vote. The vote is given to a *ring*, which
//! is a series of views with the same members.
//!
//! The store executes each request atomically, but requests and answers may be delayed, lost or
//! fail, as the [`StoreAccess`] of each host says. Alternatively, the store is a shared [`disk`].
//!
//! Functions that return `Option<()>` do so only to return early with `?`.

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
    random_run::is_fully_formed,
    scenarios::helpers::{lose_frames, status},
    world::World,
};

/// The id of the witness, which each record contains.
const ID: &str = "sim";
/// How long a program takes to learn of a new or proposed view.
pub(crate) const REACTION: Duration = Duration::from_millis(1);
/// How long a program waits before it tries again to reach a daemon that is stalled, or has no
/// view.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The program drops further requests while this many wait.
const REQUESTS_MAX: usize = 32;

/// The delays and faults of one host's connection to the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreAccess {
    /// The time until a request is executed.
    pub request_delay: Duration,
    /// The time from then until its answer arrives.
    pub answer_delay: Duration,
    /// Each of the two may be up to this much longer.
    pub jitter: Duration,
    /// Of a million answers, so many never arrive.
    pub lost_answers: u64,
    /// Of a million writes, so many report an error after they were executed.
    pub failing_writes: u64,
    /// If it is not zero, each write reports an error, and is executed up to this much later.
    pub late_writes: Duration,
    /// Each write reports an error, and waits until a scenario lets it arrive.
    pub holds_writes: bool,
    /// The store is unreachable, so no request arrives.
    pub is_unreachable: bool,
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
    /// A request reaches the store. It has no sender if it is a late write, which has already been
    /// answered with an error.
    Execute(Request, Option<Sender>),
    /// An answer reaches a program.
    Answer(Sender, Answer),
    /// The access of a host to the disk goes on.
    Disk(usize, disk::Access),
}

/// Identifies a request, and the program that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub struct Sender {
    host: usize,
    /// The `Program::start` of the sender. A program that has restarted ignores older answers.
    start: u64,
    request: RequestId,
}

#[derive(Debug)]
struct Program {
    voter: Voter,
    /// A number that is unique to this start of the program.
    start: u64,
    /// The daemon to which it is connected.
    daemon: MemberId,
    answers: VecDeque<(RequestId, Answer)>,
    /// What the voter has decided, and the program has not carried out yet.
    outputs: VecDeque<Output>,
    hangs_until: Real,
    /// It hangs for this long before its next vote.
    hangs_before_vote: Duration,
    /// The offer and the consent that it has published: see [`MemberReport`].
    offer: Option<(u64, NodeSet)>,
    consent: Option<Consent>,
    /// Since when its voter has had an offer.
    offers_since: Option<Real>,
}

/// The store, and the programs of all hosts.
#[derive(Debug)]
pub struct Witness {
    prng: Prng,
    /// The records by their numbers. With a disk, these are all records that it has ever held.
    pub records: BTreeMap<u64, Vec<u8>>,
    /// The disk, if that is the store.
    pub disk: Option<disk::Disk>,
    /// The connection of each host to the store.
    pub accesses: Vec<StoreAccess>,
    /// The writes that wait because of [`StoreAccess::holds_writes`].
    held_writes: Vec<Request>,
    /// The requests that wait for a store that hangs, unless that is a disk.
    hanging: Vec<(Sender, Request)>,
    programs: BTreeMap<usize, Program>,
    /// When each host's program runs next. A `Wake` event for any other time is out of date.
    wake_at: Vec<Real>,
    /// How many programs have been started.
    starts: u64,
}

/// The configuration of a cluster with a witness. Its one vote is not a part of the expected votes.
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
        // The constant spells "witness", and gives it random numbers of its own.
        prng: Prng::new(world.options.seed ^ 0x0077_6974_6e65_7373),
        records: [(1, Record::first(nodes).encode(ID, 1))].into(),
        disk: None,
        accesses: vec![StoreAccess::default(); world.hosts.len()],
        held_writes: Vec::new(),
        hanging: Vec::new(),
        programs: BTreeMap::new(),
        wake_at: vec![Real::MAX; world.hosts.len()],
        starts: 0,
    });
}

/// Like [`add`], but the store is a shared disk.
pub fn add_disk(world: &mut World) {
    add(world);
    if let Some(witness) = &mut world.witness {
        witness.disk = Some(disk::Disk::new(world.hosts.len(), &witness.records[&1]));
    }
}

impl Witness {
    /// Runs `cman witness take` on a host. That claims the vote by force, and nothing checks
    /// whether the other nodes are really off.
    pub fn take(&mut self, host: usize) {
        self.programs.entry(host).and_modify(|program| program.voter.take());
    }

    /// The program of a host hangs for this long, when it is about to report its next vote.
    pub fn hang(&mut self, host: usize, span: Duration) {
        self.programs.entry(host).and_modify(|program| program.hangs_before_vote = span);
    }

    pub(crate) fn hangs_for(&self, host: usize) -> bool {
        self.accesses.get(host).is_some_and(|access| access.hangs)
    }

    /// Draws a delay of `least`, plus up to `jitter`.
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
    if let Some(witness) = world.witness.as_mut().filter(|witness| at < witness.wake_at[host]) {
        witness.wake_at[host] = at;
        world.plan_witness(at, WitnessEvent::Wake(host));
    }
}

pub(crate) fn handle(world: &mut World, event: WitnessEvent) {
    let now = world.now;
    let Some(witness) = &mut world.witness else { return };
    match event {
        WitnessEvent::Wake(host) if witness.wake_at[host] == now => {
            witness.wake_at[host] = Real::MAX;
            let next = run_program(world, host).unwrap_or(now + nanos(RETRY_PAUSE));
            wake(world, host, next.max(now + 1));
        }
        // This wake-up has been replaced by an earlier one.
        WitnessEvent::Wake(_) => {}
        WitnessEvent::Disk(host, access) => _ = disk::handle(world, host, access),
        WitnessEvent::Execute(request, sender) => execute(world, request, sender),
        WitnessEvent::Answer(Sender { host, start, request }, answer) => {
            if let Some(program) = witness.programs.get_mut(&host)
                && program.start == start
            {
                program.answers.push_back((request, answer));
                wake(world, host, now);
            }
        }
    }
}

/// Runs one iteration of the program on a host. Returns when it must run again, or `None` if its
/// daemon does not answer.
fn run_program(world: &mut World, index: usize) -> Option<Real> {
    connect(world, index)?;
    let reports = reports_of_members(world, index);
    let network_faults = world.network_faults(index);
    let now = world.now;
    let host = &world.hosts[index];
    let program = world.witness.as_mut()?.programs.get_mut(&index)?;
    if now < program.hangs_until {
        return Some(program.hangs_until);
    }

    // After a hang, the program first carries out what it had decided before, however stale.
    if program.outputs.is_empty() {
        let local = host.clock.local(now);
        let voter = &mut program.voter;
        if let Some((request, answer)) = program.answers.pop_front() {
            voter.on_answer(local, request, answer);
        }
        let node = &host.running.as_ref()?.node;
        voter.on_network(local, network_faults);
        advance_voter(voter, node, host.in_force(), local)?;
        receive_reports(voter, host.node, local, reports);

        program.outputs.extend(core::iter::from_fn(|| voter.poll_output()));
        if program.outputs.iter().any(|output| matches!(output, Output::Vote { .. })) {
            program.hangs_until = now + nanos(core::mem::take(&mut program.hangs_before_vote));
        }
        if now < program.hangs_until {
            return Some(program.hangs_until);
        }
    }

    // The voter takes one answer per iteration, so the program runs again at once if more wait.
    let due =
        if program.answers.is_empty() { host.clock.real_at(program.voter.due()) } else { now };
    // The streak tells the daemon since when the log has added no node to the vote (W-20).
    let streak = program.voter.streak();
    let start = program.start;
    for output in core::mem::take(&mut program.outputs) {
        match output {
            Output::Request(id, request) => {
                send(world, Sender { host: index, start, request: id }, request);
            }
            Output::Vote { ring, confirmed_at, clear_at, is_sole } => {
                _ = world.command(index, Command::WitnessStreak { streak });
                let vote = Command::WitnessVote { ring, confirmed_at, clear_at, is_sole };
                if world.command(index, vote).is_ok() {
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

/// Asks the daemon which members need the vote, and lets the voter work on that question. Returns
/// `None` if the daemon has no question yet.
fn advance_voter(voter: &mut Voter, node: &Node, cluster: &Cluster, now: Instant) -> Option<()> {
    voter.set_installed_ring(node.installed_ring());
    let question = node.witness_question()?;

    // In a tie, the side that runs more services is preferred.
    if voter.may_begin_tie(&question)
        && let Some(parsed) = cluster.parsed()
    {
        let locks = node.locks(now, "");
        let runs_fewer = cman_service::sides::runs_fewer(parsed, &locks, &question.members);
        voter.set_runs_fewer_services(runs_fewer);
    }
    // Only an absent node can be fenced.
    if question.members.len() < cluster.len() {
        voter.set_fenced(fenced_by_watchdog(node, now));
    }

    voter.advance(now, &question);
    Some(())
}

/// Passes on the consents of the other members, and their offers to write on behalf of `me`. A
/// voter that has the vote, or is only waiting for it to count, needs neither.
fn receive_reports(voter: &mut Voter, me: NodeId, now: Instant, reports: Vec<MemberReport>) {
    if matches!(voter.standing(now), Standing::Votes | Standing::Waits) {
        return;
    }
    for MemberReport { node, offer, consent } in reports {
        if let Some((last_record, named_nodes)) = offer
            && named_nodes.contains(me)
        {
            voter.on_offer(last_record);
        }
        if let Some(consent) = consent {
            voter.on_consent(node, consent);
        }
    }
}

/// The nodes that the daemon counts as fenced by their own watchdog. The program writes them into
/// the log, so that a machine that was only paused finds out that it counts as fenced (W-22).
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

    let is_reliable = status.quorate && status.is_synced;
    if is_reliable && !fenced.nodes.is_empty() { Some(fenced) } else { None }
}

/// If the program of a host has read in the log that its own node was fenced, returns that entry,
/// and the nodes that have the vote.
pub(crate) fn own_fencing(world: &World, host: usize) -> Option<(&FencedNodes, &NodeSet)> {
    let program = world.witness.as_ref()?.programs.get(&host)?;
    let (_, record) = program.voter.last()?;
    Some((program.voter.own_fencing()?, &record.members))
}

/// What a program tells the other members in order to hand the vote over (W-18). The node that has
/// the vote may have lost access to the store. A partner then *offers* to write the next record on
/// its behalf, and the node answers with its *consent*.
struct MemberReport {
    node: NodeId,
    /// The number of the last record, and the nodes that it names.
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

/// Updates what the program of a host shows to the other members. Like the real program, it
/// publishes an offer only after one poll interval, in which the node that has the vote can write
/// by itself, and only if its own writes get through.
fn publish_report(world: &mut World, index: usize) -> Option<()> {
    let now = world.now;
    let host = &world.hosts[index];
    let witness = world.witness.as_mut()?;
    let can_write = !witness.accesses[index].holds_writes;
    let program = witness.programs.get_mut(&index)?;

    let offer = program.voter.offer(host.clock.local(now));
    if offer.is_none() {
        program.offers_since = None;
    } else if program.offers_since.is_none() {
        program.offers_since = Some(now);
    }

    let poll_interval = nanos(host.in_force().device_poll);
    let has_waited = program.offers_since.is_some_and(|since| now >= since + poll_interval);
    program.offer = match (offer, program.voter.last()) {
        (Some(number), Some((_, record))) if has_waited && can_write => {
            Some((number, record.members.clone()))
        }
        _ => None,
    };
    program.consent = program.voter.consent();
    Some(())
}

/// Tells the daemon that it no longer has the vote.
fn withdraw(world: &mut World, host: usize) {
    _ = world.command(host, Command::DevicePoll { available: false, ring: None });
}

/// Makes sure that the daemon on a host has a program, and starts a new one for each new daemon.
/// Returns `None` if the daemon does not answer, or if its configuration has no witness.
fn connect(world: &mut World, index: usize) -> Option<()> {
    let host = &world.hosts[index];
    let daemon = host.me()?;
    if world.now < host.stalled_until {
        return None;
    }
    let witness = world.witness.as_mut()?;

    // A change of the configuration may have removed the witness.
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

    // Detaching ends an ordinary vote. If the daemon still has one, it is a sole vote, which a node
    // keeps even without the store. The new voter must know that.
    let is_sole = status(world, index)?.device.is_some_and(|device| device.alive);
    let witness = world.witness.as_mut()?;
    witness.starts += 1;
    let mut voter = Voter::new(daemon.node, ID.to_owned(), is_sole);
    // A disk serves one request of a host at a time.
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

/// Sends a request to the store, with the delays and faults of the sender's connection.
fn send(world: &mut World, sender: Sender, request: Request) {
    let Some(witness) = &mut world.witness else { return };
    if witness.disk.is_some() {
        return disk::send(world, sender, request).unwrap_or_default();
    }

    let access = witness.accesses[sender.host];
    if access.hangs {
        let waiting = witness.hanging.iter().filter(|(other, _)| other.start == sender.start);
        if waiting.count() < REQUESTS_MAX {
            witness.hanging.push((sender, request));
        }
        return;
    }

    let at = world.now + witness.delay(access.request_delay, access.jitter);
    let is_write = matches!(request, Request::Create(..));
    if access.is_unmounted {
        let answer = if is_write { Answer::Failed } else { Answer::Absent };
        world.plan_witness(at, WitnessEvent::Answer(sender, answer));
    } else if is_write && access.holds_writes {
        witness.held_writes.push(request);
        world.plan_witness(at, WitnessEvent::Answer(sender, Answer::Failed));
    } else if is_write && !access.late_writes.is_zero() && !access.is_unreachable {
        let late = at + witness.delay(Duration::ZERO, access.late_writes);
        world.plan_witness(late, WitnessEvent::Execute(request, None));
        world.plan_witness(at, WitnessEvent::Answer(sender, Answer::Failed));
    } else if !access.is_unreachable {
        world.plan_witness(at, WitnessEvent::Execute(request, Some(sender)));
    }
}

/// Executes a request that has reached the store, and schedules the answer.
fn execute(world: &mut World, request: Request, sender: Option<Sender>) {
    let Some(witness) = &mut world.witness else { return };
    let access = sender.map(|sender| witness.accesses[sender.host]).unwrap_or_default();
    let is_lost = witness.prng.chance(access.lost_answers);
    let at = world.now + witness.delay(access.answer_delay, access.jitter);

    let answer = match request {
        Request::Read(number) => {
            witness.records.get(&number).cloned().map_or(Answer::Absent, Answer::Found)
        }
        Request::Create(number, _) if witness.records.contains_key(&number) => Answer::Failed,
        Request::Create(number, bytes) => {
            let fails = witness.prng.chance(access.failing_writes);
            add_record(world, number, bytes);
            if fails { Answer::Failed } else { Answer::Created }
        }
    };

    if let Some(sender) = sender
        && !is_lost
    {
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
    let Some(witness) = &mut world.witness else { return };
    for request in core::mem::take(&mut witness.held_writes) {
        execute(world, request, None);
    }
}

/// Changes the connection of a host. If it no longer hangs, the waiting requests are sent.
pub(crate) fn set_store_access(world: &mut World, host: usize, access: StoreAccess) {
    if let Some(witness) = world.witness.as_mut().filter(|witness| witness.accesses[host] != access)
    {
        witness.accesses[host] = access;
        let is_released =
            |(sender, _): &mut (Sender, Request)| sender.host == host && !access.hangs;
        let released: Vec<_> = witness.hanging.extract_if(.., is_released).collect();
        world.log(host, || format!("reaches the store by {access:?}"));
        for (sender, request) in released {
            send(world, sender, request);
        }
    }
}

/// Keeps the members from learning that a proposed view was decided. Heartbeats are lost too,
/// because a heartbeat of the new view would tell them.
pub(crate) fn withhold_installs(world: &mut World) {
    for kind in ["Install", "Heartbeat"] {
        lose_frames(world, kind, None);
    }
}

/// Whether all nodes are in one view, and the vote of the witness counts on each of them.
pub(crate) fn all_have_votes(world: &World) -> bool {
    let counts = |host| {
        let device = status(world, host).and_then(|status| status.device);
        device.is_some_and(|device| device.alive && !device.waiting)
            && standing(world, host) == Some(Standing::Votes)
    };
    is_fully_formed(world) && (0..world.hosts.len()).all(counts)
}
