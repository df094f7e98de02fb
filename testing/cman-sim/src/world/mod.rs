//! The simulated world: some hosts, the network between them, and one queue of scheduled events.
//!
//! A *host* is a machine, and is identified by its index in `World::hosts`. The *node* on it is the
//! product's protocol code, which does no I/O of its own. The world takes the next event from the
//! queue, gives it to a node as input, and then carries out and checks what the node has put out.
//! All randomness comes from one seed, so a run can be repeated exactly.
//!
//! The world counts *real* time ([`Real`]), in nanoseconds. Each host has its own clock, which may
//! drift, and its node sees only that *local* time.
//!
//! *Checkers* verify the invariants throughout a run, and the *coverage* table counts which
//! situations the run has reached. A node has quorum until its *lease* ends. It publishes that time
//! in the *lease page* of its host, where clients would read it.
//!
//! | file | what |
//! |---|---|
//! | this one | time, stops, stalls and timers of nodes |
//! | [`starts`] | starts of nodes |
//! | [`traffic`] | datagrams in transit, and replayed ones |
//! | [`observe`] | events of nodes, passed to the checkers |
//! | [`message_load`] | messages that nodes send |
//! | [`script`] | losses and traces of text scenarios |
//! | [`delivery_log`] | a log of single deliveries |
//! | [`clients`] | clients that join groups, send, leave and crash |
//! | [`storage`] | disk writes |
//! | [`config_files`] | configurations on disk |
//! | `port_clients` | clients that bind ports and send to them |
//! | `partial_faults` | cables, state directories and stores that fail while their machine runs |
//! | [`action`] | faults and their ends |

pub mod action;
pub mod clients;
mod config_files;
pub mod delivery_log;
pub mod message_load;
mod observe;
mod options;
mod partial_faults;
pub(crate) mod port_clients;
pub mod script;
mod starts;
mod storage;
#[cfg(test)]
mod tests;
mod traffic;

pub use options::{Options, QuickViews};
pub use partial_faults::Cable;

use cman_node::{Command, FenceEvent, Session};
use cman_replicated::{LockEvent, locks::Return};
use cman_types::{MemberId, NodeId, Prng};
use core::time::Duration;
use std::collections::BTreeMap;
use std::{
    collections::BTreeSet,
    rc::Rc,
    sync::{Arc, Mutex},
};

use crate::{
    checkers::{
        barriers::Barriers, connected_majority::PathLosses, epochs::Epochs, groups::Groups,
        messages::Messages, ports::Ports, stalled_nodes::StalledNodes, votes::Votes, work::Work,
    },
    cipher::Ledger,
    clock::{Clock, ERROR_MAX, PERFECT, Real, nanos},
    cluster::{Cluster, address},
    columns::Columns,
    coverage::{Coverage, CoveragePoint},
    decisions,
    digest::Digest,
    disk::{DiskMode, USUAL_LATENCY},
    history::History,
    host::{Datagram, Host, LeasePage, ProposalStage, StopReason},
    network::Network,
    queue::{Due, Queue},
    quorum_device::{self, QuorumDevice},
    triggers::Triggers,
    view_ends::ViewEnds,
    violation::{Check, Violation},
    witness::{self, Witness, WitnessEvent},
};
use action::Action;
use config_files::ConfigWrite;
use delivery_log::LoggedDelivery;
use message_load::MessageLoad;
use script::Script;
use storage::DiskReply;
use traffic::Recorder;

/// Milliseconds of the wall clock when the world begins.
const WALL_BEGIN_MS: u64 = 1_764_000_000_000;

/// How often the program of a quorum device polls it.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Building the status of a node is slow, so it is checked only at one in this many polls.
const POLLS_PER_STATUS: u64 = 5;

#[derive(Debug)]
enum ScheduledEvent {
    /// A datagram reaches a host.
    Arrive { host: usize, datagram: Rc<Datagram> },
    /// A datagram reaches the switch port of a host whose cable has a limited rate.
    ReachPort { host: usize, datagram: Rc<Datagram> },
    /// A stall may be over.
    Awake { host: usize },
    /// A disk has written, or failed to.
    Written(Box<DiskReply>),
    /// The disk of this host has written what its node remembers about fencing.
    MemoryWritten(usize),
    /// A disk has written a configuration, or failed to.
    ConfigWritten(Box<ConfigWrite>),
    /// A fault begins or ends, unless [`World::heal`] has started a new generation since.
    Action { generation: u32, action: Box<Action> },
    /// The quorum device of a host is polled, and now and then the status of its node is checked.
    Poll { host: usize },
    /// A host sends messages.
    SendMessages { host: usize },
    /// Something happens to the witness.
    Witness(Box<WitnessEvent>),
}

impl ScheduledEvent {
    /// The host on which the event happens, if it concerns only one.
    const fn host(&self) -> Option<usize> {
        match self {
            Self::Arrive { host, .. }
            | Self::ReachPort { host, .. }
            | Self::Awake { host }
            | Self::Poll { host }
            | Self::SendMessages { host } => Some(*host),
            Self::MemoryWritten(host) => Some(*host),
            Self::Written(written) => Some(written.host),
            Self::ConfigWritten(write) => Some(write.host),
            Self::Action { .. } | Self::Witness(_) => None,
        }
    }
}

/// Hosts, network and time.
#[derive(Debug)]
pub struct World {
    /// Simulated real time.
    pub now: Real,
    /// Whether any node has put off a view change to wait for silent members.
    pub has_waited: bool,
    pub hosts: Vec<Host>,
    pub network: Network,
    pub prng: Prng,
    /// Everything that happened so far.
    pub history: History,
    /// The hosts that have another wire version than `WIRE_VERSION` from their next start on.
    pub other_wire_versions: BTreeMap<usize, u8>,
    /// Checks that nodes count votes correctly.
    pub votes: Votes,
    /// Hosts on which an administrator waits for a change of votes.
    pub changing_votes: BTreeSet<usize>,
    /// The quorum device, if the cluster has one.
    pub quorum_device: Option<QuorumDevice>,
    /// The witness, a vote on shared storage, if the cluster has one in place of a quorum device.
    pub witness: Option<Witness>,
    /// Whether the address that the witness pings answers nobody.
    is_gateway_down: bool,

    /// Checks the deliveries of messages.
    pub messages: Messages,
    /// Checks the events of groups.
    pub groups: Groups,
    /// Checks requests to barriers and their results.
    pub barriers: Barriers,
    /// Checks the events of ports.
    pub ports: Ports,
    /// Datagrams that the network lost.
    losses: PathLosses,

    /// Situations that this run covered.
    pub coverage: Coverage,
    /// Hashes of what has happened, which show whether two runs were the same.
    pub digest: Digest,
    /// Faults that strike when a certain frame is sent or received.
    pub triggers: Triggers,
    /// Losses and traces of a text scenario.
    pub script: Option<Script>,
    /// How the world was set up.
    pub options: Options,
    /// The log, which has a column for each host.
    pub columns: Columns,

    queue: Queue<ScheduledEvent>,
    /// Checks that the numbers of the views grow on each host.
    epochs: Epochs,
    /// Checks that a node does not evict others because of its own stall.
    stalled_nodes: StalledNodes,
    /// Checks that no node runs its timers, or sends, too often.
    work: Work,
    /// Records all nonces, to detect one that is used twice.
    ledger: Arc<Mutex<Ledger>>,
    /// Keeps old datagrams for replays.
    recorder: Recorder,
    /// Replies of members about the messages of their last views.
    view_ends: ViewEnds,
    /// All configurations that nodes ever had or proposed.
    config_files: Vec<Rc<Cluster>>,
    /// Deliveries, if they are logged.
    delivery_log: Option<Vec<LoggedDelivery>>,
    /// The group messages that each host has received, if a scenario collects them to simulate a
    /// program.
    pub(crate) group_messages: Option<Vec<(usize, cman_node::GroupMessage)>>,
    /// Counts the calls of [`Self::heal`], each of which cancels all scheduled actions.
    generation: u32,
    failure: Option<Violation>,
    /// A reusable buffer for the datagram that a node is reading.
    scratch: Vec<u8>,
    /// When a coordinator or proposer last crashed, or 0. It serves to count simultaneous crashes.
    coordinator_died_at: Real,

    /// A host whose hellos, the datagrams with which nodes find each other, are delayed half of the
    /// time, and the longest delay.
    pub late_hellos: Option<(usize, Duration)>,
    /// Whether the run changes configurations. Even the hosts that the checkers otherwise ignore
    /// are then checked for a split brain.
    pub configurations_change: bool,
    /// Whether nodes may have configurations with different votes or times, or a clock has stood
    /// still. The checkers that compute with votes and times are skipped meanwhile, because they
    /// know only one set of rules. Those of INV-QUORUM and INV-MAJORITY are not.
    pub rules_vary: bool,

    /// How often a node has reported two holders of a lock (LK-11).
    pub lock_conflicts: usize,
    /// What nodes have learnt about the other side when partitions merged, with the host. Only runs
    /// with services collect this.
    pub(crate) returns: Option<Vec<(usize, Box<Return>)>>,
    /// Replies to requests for fencing, with the host, in their order.
    pub fence_replies: Vec<(usize, Session, FenceEvent)>,
    /// Events for the clients that have requested locks, with the host, in their order.
    pub lock_events: Vec<(usize, Session, LockEvent)>,
    /// Hosts that installed a view, with the time.
    pub installed: Vec<(Real, usize)>,
    /// Hosts that lost quorum, with the time.
    pub lost_quorum: Vec<(Real, usize)>,
}

impl World {
    /// Creates a world with one host for each node of the cluster. No node is running yet.
    #[must_use]
    pub fn new(cluster: Cluster, options: Options) -> Self {
        let mut prng = Prng::new(options.seed);
        let cluster = Rc::new(cluster);
        let configured = || cluster.votes.iter().map(|(node, _)| *node).collect();
        let nodes = cluster.hosts.clone().unwrap_or_else(configured);
        let hosts = nodes.into_iter().enumerate().map(|(index, node)| {
            let clock = draw_clock(&mut prng, options.drift);
            Host::new(node, Rc::clone(&cluster), address(index), clock)
        });
        let hosts: Vec<Host> = hosts.collect();
        Self::with_hosts(hosts, prng, options)
    }

    /// Whether the daemons of two hosts are running, and are in the same view.
    pub(crate) fn share_view(&self, one: usize, other: usize) -> bool {
        let view = |host: usize| self.hosts[host].view().map(|view| view.id);
        view(one).is_some() && view(one) == view(other)
    }

    /// Creates a world from these hosts, which may belong to several clusters. They must be in the
    /// order of their addresses.
    #[must_use]
    pub fn with_hosts(hosts: Vec<Host>, mut prng: Prng, options: Options) -> Self {
        decisions::collect(options.log || options.live);
        let count = hosts.len();
        let has_device = hosts.first().is_some_and(|host| host.cluster.device_votes > 0);
        let network = Network::new(count, options.quality, Prng::new(prng.next_u64()));
        let mut world = Self {
            now: 0,
            has_waited: false,
            network,
            prng,
            history: History::default(),
            other_wire_versions: BTreeMap::new(),
            votes: Votes::default(),
            quorum_device: has_device.then(|| QuorumDevice::new(options.seed)),
            witness: None,
            is_gateway_down: false,
            changing_votes: BTreeSet::new(),
            messages: Messages::default(),
            groups: Groups::default(),
            barriers: Barriers::default(),
            ports: Ports::default(),
            losses: PathLosses::new(count),
            coverage: Coverage::default(),
            digest: Digest::default(),
            triggers: Triggers::default(),
            script: None,
            columns: Columns::new(options.log, options.live),
            queue: Queue::default(),
            epochs: Epochs::default(),
            stalled_nodes: StalledNodes::default(),
            work: Work::new(count),
            ledger: Arc::default(),
            recorder: Recorder::default(),
            view_ends: ViewEnds::default(),
            config_files: Vec::new(),
            delivery_log: None,
            group_messages: None,
            generation: 0,
            failure: None,
            scratch: Vec::with_capacity(2048),
            coordinator_died_at: 0,
            late_hellos: None,
            configurations_change: false,
            rules_vary: false,
            lock_conflicts: 0,
            returns: None,
            fence_replies: Vec::new(),
            lock_events: Vec::new(),
            installed: Vec::new(),
            lost_quorum: Vec::new(),
            hosts,
            options,
        };

        // The first polls of the hosts are spread evenly over one interval.
        if world.options.check_states {
            for host in 0..count {
                let first = nanos(POLL_EVERY) * (host as u64 + 1) / count as u64;
                world.queue.push(first, ScheduledEvent::Poll { host });
            }
        }
        for host in 0..count {
            world.schedule_messages(host);
        }
        world.columns.head(&world.hosts);
        world
    }

    /// Adds a host, and returns its index. This resets the network, so call it before any fault.
    /// The checkers ignore a host that is not `observed`, such as one of a foreign cluster.
    pub fn add_host(&mut self, cluster: Cluster, node: NodeId, observed: bool) -> usize {
        let index = self.hosts.len();
        let clock = draw_clock(&mut self.prng, self.options.drift);
        let mut host = Host::new(node, Rc::new(cluster), address(index), clock);
        host.observed = observed;
        self.hosts.push(host);
        let prng = Prng::new(self.prng.next_u64());
        self.network = Network::new(index + 1, self.options.quality, prng);
        self.work = Work::new(index + 1);
        self.losses = PathLosses::new(index + 1);
        self.columns.head(&self.hosts);
        index
    }

    /// Removes the host that was added last. This resets the network, so no fault may be in effect.
    pub fn remove_last_host(&mut self) {
        self.end(self.hosts.len() - 1, StopReason::Crashed);
        self.hosts.pop();
        let count = self.hosts.len();
        let prng = Prng::new(self.prng.next_u64());
        self.network = Network::new(count, self.options.quality, prng);
        self.work = Work::new(count);
        self.losses = PathLosses::new(count);
        self.columns.head(&self.hosts);
    }

    /// The configuration of the first host.
    #[must_use]
    pub fn cluster(&self) -> Rc<Cluster> {
        Rc::clone(&self.hosts[0].cluster)
    }

    /// The invariant that was broken, if one was.
    pub fn failure(&self) -> Check {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Fails the run with this violation, unless it has already failed.
    pub fn fail(&mut self, mut violation: Violation) {
        violation.at = self.now;
        if self.failure.is_none() {
            self.log_world(&format!("BROKEN {violation}"));
            self.failure = Some(violation);
        }
    }

    /// Fails the run if a checker has returned a violation.
    fn note_check(&mut self, check: Check) {
        if let Err(violation) = check {
            self.fail(violation);
        }
    }

    /// Runs the world until the time `until`, or until an invariant is broken.
    pub fn run_until(&mut self, until: Real) -> Check {
        self.run_while(until, |_| true).map(|_| ())
    }

    /// Runs the world for `span`, or until an invariant is broken.
    pub fn run_for(&mut self, span: Duration) -> Check {
        self.run_until(self.now + nanos(span))
    }

    /// Like [`Self::run_until`], but ends as soon as `should_continue` returns false after an
    /// event. Returns `true` if it has ended for that reason.
    pub fn run_while(
        &mut self,
        until: Real,
        should_continue: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        self.failure()?;
        while let Some((at, due)) = self.queue.pop_until(until) {
            self.now = at;
            match due {
                Due::Event(event) => self.handle_event(event),
                Due::Alarm(host) => self.handle_timer(host),
            }
            self.failure()?;
            if !should_continue(self) {
                return Ok(true);
            }
        }
        self.now = until;
        Ok(!should_continue(self))
    }

    fn handle_event(&mut self, event: ScheduledEvent) {
        if event.host().is_some_and(|host| host >= self.hosts.len()) {
            return; // That machine was taken away.
        }
        match event {
            ScheduledEvent::Arrive { host, datagram } => self.arrive(host, &datagram),
            ScheduledEvent::ReachPort { host, datagram } => self.reach_port(host, datagram),
            ScheduledEvent::Awake { host } => self.resume(host),
            ScheduledEvent::MemoryWritten(host) => self.handle_memory_written(host),
            ScheduledEvent::Written(written) => self.handle_disk_reply(&written),
            ScheduledEvent::ConfigWritten(write) => self.handle_config_written(*write),
            ScheduledEvent::Action { generation, action } => {
                if generation == self.generation {
                    self.apply(*action);
                }
            }
            ScheduledEvent::Poll { host } => {
                if (self.now / nanos(POLL_EVERY)).is_multiple_of(POLLS_PER_STATUS) {
                    self.check_state(host);
                }
                quorum_device::poll(self, host);
                self.queue.push(self.now + nanos(POLL_EVERY), ScheduledEvent::Poll { host });
            }
            ScheduledEvent::SendMessages { host } => self.send_messages(host),
            ScheduledEvent::Witness(event) => witness::handle(self, *event),
        }
    }

    pub(crate) fn plan_witness(&mut self, at: Real, event: WitnessEvent) {
        self.queue.push(at, ScheduledEvent::Witness(Box::new(event)));
    }

    /// Stops the node on a host.
    pub fn end(&mut self, index: usize, end: StopReason) {
        self.drain_events_of_crashed(index);
        let node = self.hosts[index].node;

        // The quorum device forgets the node, unless another host is running with the same node id.
        let mut others = self.hosts.iter().enumerate().filter(|(other, _)| *other != index);
        if !others.any(|(_, other)| other.node == node && other.is_alive()) {
            self.votes.devices.remove(&node);
            if let Some(device) = &mut self.quorum_device {
                device.forget(node);
            }
        }

        let host = &mut self.hosts[index];
        let Some(running) = host.running.take() else {
            return;
        };
        let was_coordinator =
            running.view.as_ref().is_some_and(|view| view.id.coordinator == running.me);
        let proposing = host.proposing.take();
        host.ended = Some(end);
        host.inbox.clear();
        self.queue.set_alarm(index, Real::MAX);
        if end == StopReason::Crashed {
            host.crashed_at = Some(self.now);
        } else {
            // A daemon that stops cleanly clears its page.
            host.lease_page = LeasePage::default();
        }

        self.history.end(&running.me, self.now);
        self.groups.end(&running.me);
        self.ports.end(&running.me);
        self.changing_votes.remove(&index);

        match end {
            StopReason::Crashed => self.count_crash(was_coordinator, proposing),
            StopReason::Left => {
                self.coverage.count_one(if running.removing {
                    CoveragePoint::Removes
                } else {
                    CoveragePoint::Leaves
                });
            }
            StopReason::Fatal(_) => {}
        }
        self.log(index, || format!("ends: {end:?}"));
    }

    /// Counts a crash in the coverage table, by the role that the node had at that moment.
    fn count_crash(
        &mut self,
        was_coordinator: bool,
        proposing: Option<(cman_types::ViewId, ProposalStage)>,
    ) {
        self.coverage.count_one(CoveragePoint::Crashes);
        match proposing {
            Some((_, ProposalStage::Flush)) => self.coverage.count_one(CoveragePoint::DeadInFlush),
            Some((_, ProposalStage::Recover)) => {
                self.coverage.count_one(CoveragePoint::DeadInRecover)
            }
            Some((ballot, ProposalStage::Install)) => {
                // The stage stays `Install` after the view change, so the crash counts only if some
                // member has not installed the view yet.
                let record = self.history.views.get(&ballot);
                if record.is_none_or(|record| record.installers.len() < record.members.len()) {
                    self.coverage.count_one(CoveragePoint::DeadInInstall);
                }
            }
            None if was_coordinator => self.coverage.count_one(CoveragePoint::CoordinatorCrashes),
            None => {}
        }
        if was_coordinator || proposing.is_some() {
            // 0 would mean that none has crashed.
            self.coordinator_died_at = self.now.max(1);
        }
    }

    /// Stops the node of a host without warning. Its last lease stays published.
    pub fn crash(&mut self, index: usize) {
        if self.hosts[index].is_alive() {
            self.end(index, StopReason::Crashed);
        }
    }

    /// Kills only the daemon of a host. The daemon's companion process notices this, ends the
    /// lease, and tells the other nodes.
    pub fn kill_daemon(&mut self, index: usize) {
        if self.hosts[index].is_alive() {
            self.crash(index);
            self.hosts[index].lease_page = LeasePage::default();
            self.coverage.count_one(CoveragePoint::Reported);
            self.send_last_will(index);
        }
    }

    /// Several machines lose power in the same instant.
    pub fn crash_together(&mut self, indices: &[usize]) {
        // `count_crash` sets this again if a coordinator is among them.
        self.coordinator_died_at = 0;
        let alive = self.running_hosts().len();
        let mut dead = 0;
        for &index in indices {
            if self.hosts[index].is_alive() {
                self.crash(index);
                dead += 1;
            }
        }

        if self.coordinator_died_at > 0 && dead >= 2 {
            self.coverage.count_one(CoveragePoint::DeadTogether);
        }
        if dead >= 2 && dead * 2 >= alive {
            self.coverage.count_one(CoveragePoint::HalfDead);
        }
    }

    /// Stalls the node of a host: it processes nothing for this time.
    pub fn stall(&mut self, index: usize, span: Duration) {
        let until = self.now + nanos(span);
        let token_timeout = self.hosts[index].cluster.silence_limit();
        let host = &mut self.hosts[index];
        if !host.is_alive() || host.stalled_until >= until {
            return;
        }

        // If the node is stalled already, its stall only gets longer.
        if self.now >= host.stalled_until {
            host.stalled_since = host.clock.local(self.now);
        }
        host.stalled_until = until;
        self.stalled_nodes.begin_stall(self.now, index);
        self.queue.push(until, ScheduledEvent::Awake { host: index });

        self.coverage.count_one(CoveragePoint::Stalls);
        if span > token_timeout {
            self.coverage.count_one(CoveragePoint::LongStalls);
        }
        self.log(index, || format!("stalls for {} ms", span.as_millis()));
    }

    pub(crate) fn is_stalled(&self, index: usize) -> bool {
        self.now < self.hosts[index].stalled_until
    }

    /// Gives a command to the node of a host. Returns an error if the node refuses it, is stalled,
    /// or is not running.
    pub fn command(&mut self, index: usize, command: Command) -> Result<(), String> {
        if self.is_stalled(index) {
            return Err("stalled".to_owned());
        }
        let host = &mut self.hosts[index];
        let local = host.clock.local(self.now);
        let Some(running) = &mut host.running else {
            return Err("not running".to_owned());
        };

        let result =
            running.node.handle_command(local, command.clone()).map_err(|error| error.to_string());
        running.is_handing_over |= command == Command::HandOverLocks;
        if result.is_ok() {
            self.note_accepted_command(index, &command);
        }

        if !quorum_device::is_periodic(&command) {
            self.log(index, || format!("executes {command:?}: {result:?}"));
        }
        self.settle(index);
        result
    }

    /// Records what the checkers must know about a command, such as that a node is now expected to
    /// stop.
    fn note_accepted_command(&mut self, index: usize, command: &Command) {
        let Some(running) = &mut self.hosts[index].running else { return };
        match command {
            Command::Leave { remove } => {
                running.stop_expected = true;
                running.leaving = true;
                running.removing |= remove;
                self.votes.changed |= remove;
            }
            Command::SetDirty => {
                running.dirty = true;
                self.history.mark_dirty(running.me);
                self.coverage.count_one(CoveragePoint::Marked);
            }
            Command::ChangeVotes { .. } => {
                self.changing_votes.insert(index);
                self.votes.changed = true;
            }
            Command::Kill { node, .. } => {
                self.coverage.count_one(CoveragePoint::Kills);
                for host in &mut self.hosts {
                    if host.node == *node
                        && let Some(victim) = &mut host.running
                    {
                        victim.stop_expected = true;
                    }
                }
            }
            _ => {}
        }
    }

    fn handle_timer(&mut self, index: usize) {
        if !self.is_stalled(index) {
            let node = self.hosts[index].node;
            let check = self.work.timer(self.now, index, node);
            self.note_check(check);
            self.wake(index);
        }
    }

    /// Lets a node continue after a stall, unless the stall has been extended.
    fn resume(&mut self, index: usize) {
        if self.is_stalled(index) || !self.hosts[index].is_alive() {
            return;
        }
        let local = self.hosts[index].clock.local(self.now);
        self.hosts[index].ignore_short_stall(local);
        self.log(index, || "wakes".to_owned());
        let host = &self.hosts[index];
        let has_working_view =
            host.running.as_ref().is_some_and(|running| running.node.is_working());
        self.stalled_nodes.end_stall(
            self.now,
            nanos(host.cluster.heartbeat_interval()),
            index,
            has_working_view,
        );
        self.work.backlog(index, self.hosts[index].inbox.len() as u64);
        self.wake(index);
        self.check_state(index);
    }

    /// Runs one iteration of the daemon's loop. It reads all waiting datagrams, reports that the
    /// sockets are empty, runs the timers, and then passes on the results of disk writes.
    fn wake(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(running) = &mut host.running else {
            return;
        };
        let local = host.clock.local(self.now);

        while let Some(datagram) = host.inbox.pop() {
            self.scratch.clear();
            self.scratch.extend_from_slice(&datagram.bytes);
            let Datagram { link, from, multicast, .. } = *datagram;
            running.node.handle_datagram(local, link, from, multicast, &mut self.scratch);
            host.read.add(&datagram);
        }
        running.node.handle_drained(local);
        if running.node.poll_timeout().is_some_and(|at| at <= local) {
            running.node.handle_timeout(local);
        }

        // `remembered` is a finished write of what the node knows about fencing, and `stored` has
        // the finished writes of its state.
        if let Some(number) = running.remembered.take() {
            // The node accepts this command in every state.
            let _always_ok = running.node.handle_command(local, Command::Remembered { number });
        }
        for (store, ok) in core::mem::take(&mut running.stored) {
            if ok {
                running.node.handle_stored(local, store.vote_state.version);
            }
        }
        self.settle(index);
    }

    /// Carries out what a node has put out after an input: sends its datagrams, handles its events,
    /// publishes its lease, and sets its next timer.
    fn settle(&mut self, index: usize) {
        // The protocol code explains its decisions, if the log is on.
        for reason in decisions::take() {
            self.log(index, || reason);
        }

        // A node may crash right after it has promised another node a lease. Like the daemon, the
        // host therefore records the promise before the datagram is sent.
        let host = &mut self.hosts[index];
        if let Some(running) = &host.running {
            host.promised_until = running.node.promised_until();
        }
        // A node may also use its quorum to reject another node, and crash before it has published
        // the lease. The checkers must know that it had this lease.
        host.claimed_until = host.claimed_until.max(host.lease_end());

        self.send_all(index);
        self.handle_node_events(index);
        self.publish(index);
        self.set_timer(index);
    }

    fn set_timer(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(due) = host.running.as_ref().and_then(|running| running.node.poll_timeout())
        else {
            return;
        };
        let due = host.clock.real_at(due);
        // If an earlier timer is already set, this function runs again when that timer has fired.
        if due >= self.queue.alarm(index) {
            return;
        }

        let late = nanos(self.options.timer_lateness);
        let at = due.max(self.now).saturating_add(self.prng.below(late + 1));
        self.queue.set_alarm(index, at);
    }

    /// From now on the clock of a host ticks at another rate.
    pub fn set_rate(&mut self, index: usize, rate: u64) {
        self.hosts[index].clock.set_rate(self.now, rate);
        self.follow_clock(index);
    }

    /// The clock of a host stands still for this long. That breaks an assumption of the protocol.
    pub(crate) fn stop_clock(&mut self, index: usize, span: Duration) {
        self.hosts[index].clock.stand_still(self.now, span);
        self.follow_clock(index);
    }

    /// Moves the end of the lease and the next timer to the real times that the clock now implies.
    fn follow_clock(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if host.claims_quorum(self.now) {
            host.lease_page.until = host.clock.real_at(host.lease_page.deadline);
        }
        self.queue.set_alarm(index, Real::MAX);
        self.set_timer(index);
    }

    /// Schedules an action. It is cancelled if [`Self::heal`] is called first.
    pub fn later(&mut self, after: Duration, action: Action) {
        let generation = self.generation;
        self.queue.push(
            self.now + nanos(after),
            ScheduledEvent::Action { generation, action: Box::new(action) },
        );
    }

    /// Ends all faults, and cancels all scheduled actions. Stopped nodes are not started.
    pub fn heal(&mut self) {
        self.generation += 1;
        self.network.heal(self.options.quality);
        self.heal_partial_faults();
        self.triggers = Triggers::default();
        if let Some(device) = &mut self.quorum_device {
            device.heal();
        }

        for index in 0..self.hosts.len() {
            self.set_disk_mode(index, DiskMode::Works(USUAL_LATENCY));
            let host = &mut self.hosts[index];
            if self.now < host.stalled_until {
                host.stalled_until = self.now;
                self.queue.push(self.now, ScheduledEvent::Awake { host: index });
            }
        }
        self.log_world("everything is healed");
    }

    /// The hosts with a running node.
    #[must_use]
    pub fn running_hosts(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|&index| self.hosts[index].is_alive()).collect()
    }

    /// Writes a line to the column log.
    pub(crate) fn log(&mut self, index: usize, line: impl FnOnce() -> String) {
        if self.columns.is_on() || self.script.is_some() {
            let line = format!("{:?} {}", self.hosts[index].node, line());
            self.script_line(&line);
            self.columns.line(self.now, &self.hosts, Some(index), &line);
        }
    }

    /// Writes a line about no host in particular.
    pub fn log_world(&mut self, line: &str) {
        if self.columns.is_on() {
            self.columns.line(self.now, &self.hosts, None, line);
        }
    }
}

/// The member that runs on a host, unless the checkers ignore that host.
fn observed_member(host: &Host) -> Option<MemberId> {
    if host.observed { host.me() } else { None }
}

/// Draws a clock with a random offset. With `drift` it also has a random rate, which in half of the
/// cases is the slowest or the fastest that the protocol allows.
pub fn draw_clock(prng: &mut Prng, drift: bool) -> Clock {
    let offset_limit_ns = 1_000_000_000_000;
    let offset = prng.below(offset_limit_ns);
    let rate = match prng.below(4) {
        _ if !drift => PERFECT,
        0 => PERFECT - ERROR_MAX,
        1 => PERFECT + ERROR_MAX,
        _ => PERFECT - ERROR_MAX + prng.below(2 * ERROR_MAX),
    };
    Clock::new(offset, rate)
}
