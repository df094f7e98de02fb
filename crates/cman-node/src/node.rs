//! The whole node.

use crate::{
    input::{Command, CommandError, NodeConfig, Setup},
    notices::fatal_event,
    operator_text,
    outages::OutageWatch,
    output::{Event, Store, Transmit},
    paths::Paths,
    quorum_device::DeviceExpectation,
    routing::Batches,
    session_layer::{self, ReceivedFrame, SessionLayer, SessionLayerConfig},
    status::ShownViews,
    witness::SoleVote,
};
use cman_crypto::Cipher;
use cman_order::QueuePosition;
use cman_proto::{Config, Engine, Via, event::Event as EngineEvent};
use cman_quorum::{DeviceWatch, ViewVotes};
use cman_replicated::{ReplicatedState, Session};
use cman_types::{Epoch, Instant, Member, MemberId, NodeId, NodeSet, Prng, ViewId, VoteVersion};
use cman_wire::Frame;
use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The longest reason for killing a node, in characters. Longer ones are cut.
const KILL_REASON_MAX: usize = 1024;

/// A whole node without I/O.
///
/// It has three kinds of methods. *Handlers* (`handle_*`) take input; their `now` never decreases.
/// *Polls* (`poll_*`) return output: after each batch of handlers drain `poll_transmit`, then
/// `poll_event`, then use `poll_timeout` to schedule the next [`Node::handle_timeout`]; an earlier
/// call is harmless. *Getters* have no effect.
///
/// After a wake-up, read *all* pending datagrams first and then call [`Node::handle_drained`]: a
/// node that was stalled treats queued datagrams as old.
#[derive(Debug)]
pub struct Node {
    pub(crate) setup: Setup,
    pub(crate) me: MemberId,
    pub(crate) session_layer: SessionLayer,
    pub(crate) engine: Engine,
    /// When each member joined, without interruption since.
    pub(crate) joined_at: BTreeMap<NodeId, Instant>,
    /// The members of the view installed last.
    pub(crate) members: BTreeSet<MemberId>,
    /// The first view with these members; see [`ViewEvent::ring`](crate::ViewEvent::ring).
    pub(crate) ring: Option<ViewId>,
    pub(crate) shown: ShownViews,
    pub(crate) replicated: ReplicatedState,
    /// A client was refused during a sync and has to be notified of its end.
    pub(crate) queue_ready_wanted: bool,
    /// Where in the send queue the last message of each client was put.
    pub(crate) last_queued: BTreeMap<Session, QueuePosition>,
    pub(crate) transmits: VecDeque<Transmit>,
    pub(crate) events: VecDeque<Event>,
    /// The last view whose state transfer has ended, and how many of `events` came before.
    pub(crate) synced: Option<(usize, ViewId)>,
    pub(crate) reported_quorate: bool,
    /// The votes of the last quorum event: present, expected, needed.
    reported_votes: (u32, u32, u32),
    /// Votes may have changed since the last quorum event.
    pub(crate) votes_recounted: bool,
    pub(crate) device: DeviceWatch,
    pub(crate) paths: Paths,
    pub(crate) outages: OutageWatch,
    /// The availability of the quorum device that was reported last.
    pub(crate) reported_device: bool,
    pub(crate) device_expectation: DeviceExpectation,
    /// Whether the device is a witness.
    pub(crate) has_witness: bool,
    /// The streak that the program of the witness has reported with its last vote (W-20).
    pub(crate) witness_streak: Option<u64>,
    /// The ring of that vote.
    pub(crate) witness_voted_for: Option<ViewId>,
    pub(crate) sole_vote: Option<SoleVote>,
    /// The nodes that were members since a declaration in which this one took part (W-08).
    pub(crate) declarers: Option<NodeSet>,
    /// It is about to leave, and waits until its locks are released (LK-09).
    pub(crate) is_handing_over: bool,
    /// The ballot for which the device was asked since the last install, with its members.
    pub(crate) asked_ballot: Option<(ViewId, NodeSet)>,
    /// When this node last switched its configuration.
    pub(crate) config_entered_at: Instant,
    /// When the log of the witness has forgotten an earlier, longer token (W-15).
    pub(crate) log_settles_at: Instant,
    /// Why this node leaves with `remove` although its votes stay expected.
    pub(crate) votes_kept: Option<String>,
    /// A stored configuration that this node may switch to.
    pub(crate) next_config: Option<NodeConfig>,
}

impl Node {
    /// Starts a node as a candidate.
    #[must_use]
    pub fn new(now: Instant, setup: Setup, cipher: Box<dyn Cipher>) -> Self {
        let me = MemberId { node: setup.me, incarnation: setup.incarnation, salt: setup.salt };
        let mut seeds = Prng::new(setup.seed);
        let config = config_of(&setup, me, seeds.next_u64());
        let session_config = SessionLayerConfig {
            me,
            cluster_name: setup.cluster_name.clone(),
            peers: setup.config.nodes().collect(),
            token: setup.config.cluster.timing.token,
            keys: setup.keys.clone(),
            wire_versions: setup.wire_versions,
        };
        let timing = setup.config.cluster.timing;
        let mut node = Self {
            me,
            session_layer: SessionLayer::new(session_config, cipher, Prng::new(seeds.next_u64())),
            engine: Engine::new(now, config),
            joined_at: BTreeMap::new(),
            members: BTreeSet::new(),
            ring: None,
            shown: ShownViews::default(),
            replicated: ReplicatedState::new(me, timing.token),
            queue_ready_wanted: false,
            last_queued: BTreeMap::new(),
            transmits: VecDeque::new(),
            events: VecDeque::new(),
            synced: None,
            reported_quorate: false,
            reported_votes: (0, 0, 0),
            votes_recounted: false,
            device: DeviceWatch::new(setup.config.cluster.device_poll),
            paths: Paths::new(timing.base_token),
            outages: OutageWatch::default(),
            reported_device: false,
            device_expectation: DeviceExpectation::default(),
            has_witness: false,
            witness_streak: None,
            witness_voted_for: None,
            sole_vote: None,
            declarers: None,
            is_handing_over: false,
            asked_ballot: None,
            config_entered_at: Instant::ZERO,
            log_settles_at: Instant::ZERO,
            votes_kept: None,
            next_config: None,
            setup,
        };
        node.apply_timing();
        node.replicated.restore(node.setup.machine, &node.setup.memory, !node.setup.abstains);
        node.replicated.set_wall_clock(now, node.setup.wall_seconds);
        node.start_locks();
        node.update_session_peers(now);
        node.collect(now);
        node
    }

    /// Why the votes of this node stay expected although it leaves with `remove`; `None` if they do
    /// not. Valid from [`Event::Left`] on.
    #[must_use]
    pub fn votes_kept(&self) -> Option<&str> {
        self.votes_kept.as_deref()
    }

    /// Handles a datagram that came on a link; 0 is the first one. `bytes` is opened in place.
    /// `multicast`: whether it was sent to the group address.
    pub fn handle_datagram(
        &mut self,
        now: Instant,
        link: u8,
        from: SocketAddr,
        multicast: bool,
        bytes: &mut [u8],
    ) {
        self.begin_input(now);
        for received in self.session_layer.open(now, link, from, multicast, bytes) {
            let ReceivedFrame { from, address, multicast, frame, .. } = received;
            if from.node != self.me.node {
                let near_miss = self.outages.on_frame(now, &from, self.engine.timing());
                self.events.extend(near_miss.map(Event::NearMiss));
            }
            if let Frame::DataProbe(probe) = frame {
                self.on_data_probe(now, link, from, address, probe);
            }
            let via = if multicast { Via::Multicast } else { Via::Unicast };
            self.engine.handle_frame(now, from, address, via, frame);
        }
        if let Some(ended) = self.session_layer.poll_ended() {
            self.engine.handle_ended(now, ended);
        }
        self.collect(now);
    }

    /// All sockets are empty, so later datagrams are fresh. Call this after every read loop, even
    /// if it read nothing.
    pub fn handle_drained(&mut self, now: Instant) {
        self.begin_input(now);
        self.engine.handle_drained(now);
        self.collect(now);
    }

    /// Handles the timers that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.begin_input(now);
        self.session_layer.handle_timeout(now);
        self.engine.set_view_demand(self.view_demand());
        self.engine.handle_timeout(now);
        self.probe_paths(now);
        if self.replicated.due() <= now {
            self.replicated.on_timeout(now);
        }
        self.collect(now);
    }

    /// The state with this version of the vote state, which an [`Event::Store`] named, is on disk.
    pub fn handle_stored(&mut self, now: Instant, votes: VoteVersion) {
        self.begin_input(now);
        self.engine.handle_stored(now, votes);
        self.collect(now);
    }

    /// Handles a command.
    ///
    /// # Errors
    /// The command cannot be carried out now; nothing has changed. The error is a sentence for its
    /// sender.
    pub fn handle_command(&mut self, now: Instant, command: Command) -> Result<(), CommandError> {
        self.begin_input(now);
        let answer = self.run_command(now, command);
        self.collect(now);
        answer
    }

    fn run_command(&mut self, now: Instant, command: Command) -> Result<(), CommandError> {
        match command {
            Command::Leave { remove } => self.leave(now, remove),
            Command::SetDepartureNotice { notice, is_given } => {
                self.replicated.set_departure_notice(notice, is_given);
                Ok(())
            }
            Command::HandOverLocks => {
                self.hand_over_locks();
                Ok(())
            }
            Command::Kill { node, because } => self.kill(now, node, &because),
            Command::ChangeVotes { ticket, change } => {
                self.engine.request_vote_change(now, ticket, change);
                Ok(())
            }
            Command::DeviceRegister { name, votes } => Ok(self.register_device(now, name, votes)?),
            Command::DeviceUpdate { name, votes } => Ok(self.update_device(now, name, votes)?),
            Command::DeviceUnregister => Ok(self.unregister_device()?),
            Command::WitnessRegister => Ok(self.register_witness(now)?),
            Command::WitnessVote { ring, confirmed_at, clear_at, is_sole } => {
                Ok(self.count_witness_vote(now, ring, confirmed_at, clear_at, is_sole)?)
            }
            Command::WitnessShare => Ok(self.end_sole_vote(now)?),
            Command::WitnessStreak { streak } => {
                self.witness_streak = streak;
                Ok(())
            }
            Command::WitnessDetach => Ok(self.detach_witness(now)?),
            Command::DevicePoll { available, ring } => Ok(self.poll_device(now, available, ring)?),
            Command::DevicePollDated { ring, confirmed_at } => {
                Ok(self.poll_device_dated(now, ring, confirmed_at)?)
            }
            Command::SetDirty => self.engine.set_dirty(now).map_err(CommandError::Refused),
            Command::ProposeConfig(file) => {
                self.engine.request_config(now, file).map_err(CommandError::Refused)
            }
            Command::AcceptConfig(config) => {
                self.accept_config(now, *config);
                Ok(())
            }
            Command::RefuseConfig { id, reason } => {
                self.engine.config_refused(now, id, &reason);
                Ok(())
            }
            Command::RetireKeys { version, config_content } => {
                self.retire_keys(version, config_content).map_err(CommandError::Refused)
            }
            Command::SetLinks(links) => {
                self.session_layer.expect_copies(links.numbers.len() > 1);
                self.paths.set_links(now, links);
                Ok(())
            }
            Command::Remembered { number } => {
                self.replicated.on_remembered(number);
                Ok(())
            }
            Command::SetWallClock { seconds } => {
                self.replicated.set_wall_clock(now, seconds);
                Ok(())
            }
            Command::RemoveSilent => {
                self.engine.cancel_silence_wait(now);
                Ok(())
            }
            Command::SetSlowReaders(sessions) => {
                self.replicated.set_slow_readers(sessions);
                Ok(())
            }
            Command::MeasurePaths => {
                self.paths.measure(now);
                Ok(())
            }
            Command::Announce { value } => self.announce(value),
            Command::Resolved { node, address } => {
                self.setup.config.addresses.insert((node, address));
                Ok(())
            }
        }
    }

    fn announce(&mut self, value: bytes::Bytes) -> Result<(), CommandError> {
        let size = value.len();
        let refusal = || format!("{size} bytes are too many for an announcement");
        self.replicated.announce(value).ok_or_else(refusal).map_err(CommandError::Refused)
    }

    fn kill(&mut self, now: Instant, node: NodeId, because: &str) -> Result<(), CommandError> {
        let because = because.chars().take(KILL_REASON_MAX).collect();
        self.engine.kill(now, node, because).map_err(CommandError::Refused)
    }

    /// The next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        if let Some((events_before, _)) = &mut self.synced {
            *events_before = events_before.saturating_sub(1);
        }
        self.events.pop_front()
    }

    /// The view whose state transfer has ended (G-22) when the events returned so far include all
    /// its changes of groups, and nothing that came later. Call it before each
    /// [`Node::poll_event`]; it returns a view once.
    pub fn poll_synced(&mut self) -> Option<ViewId> {
        self.synced.take_if(|(events_before, _)| *events_before == 0).map(|(_, view)| view)
    }

    /// When to call [`Node::handle_timeout`] at the latest.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let services = self.replicated.due().min(self.device.due()).min(self.paths.due());
        let mut due = self.engine.poll_timeout().min(services);
        if let Some(session_layer) = self.session_layer.poll_timeout() {
            due = due.min(session_layer);
        }
        if self.reported_quorate {
            due = due.min(self.engine.lease_end());
        }
        (due < Instant::FAR).then_some(due)
    }

    /// When the lease of this node ends, for the published page; `Instant::ZERO` without quorum.
    /// The caller publishes it before any event or reply that reports quorum.
    #[must_use]
    pub fn lease_deadline(&self) -> Instant {
        self.engine.lease_end()
    }

    /// What has expired ends before anything else happens: after a stall, the votes of a device
    /// must not renew the lease.
    fn begin_input(&mut self, now: Instant) {
        self.watch_device(now);
        self.report_quorum(now);
        let near_miss = self.outages.on_input(now, self.engine.timing(), &self.members);
        self.events.extend(near_miss.map(Event::NearMiss));
    }

    /// Collects the outputs of engine, services and session layer.
    pub(crate) fn collect(&mut self, now: Instant) {
        let mut batches = Batches::default();
        loop {
            while let Some(event) = self.engine.poll_event() {
                self.handle_engine_event(now, event, &mut batches);
            }
            self.replicated.on_lease(now, self.engine.lease_end());
            self.keep_memory(now);
            if !self.poll_services(now) && !self.renew_tokens(now) && !self.cast_sole_vote(now) {
                break;
            }
        }
        self.drop_ended_config();
        self.reject_unknown_senders(now);
        self.seal(batches);
        while let Some(transmit) = self.session_layer.poll_transmit() {
            self.transmits.push_back(transmit);
        }
        while let Some(text) = self.session_layer.poll_notice() {
            self.warn(text);
        }
        self.report_quorum(now);
    }

    /// Whether all configured nodes are members of the view.
    #[must_use]
    pub fn has_all_members(&self) -> bool {
        self.engine
            .view()
            .is_some_and(|view| view.members.len() >= self.setup.config.nodes().count())
    }

    fn handle_engine_event(&mut self, now: Instant, event: EngineEvent, batches: &mut Batches) {
        match event {
            EngineEvent::Send { to, frame } => self.enqueue_frame(to, frame, batches),
            EngineEvent::View(change) => self.on_view(now, *change),
            EngineEvent::ConfigReceived { file, adopts, is_voter } => {
                self.events.push_back(Event::ConfigReceived { file, adopts, is_voter });
            }
            EngineEvent::ConfigAdopted(id) => self.enter_config(now, id),
            EngineEvent::ConfigRefused { id, by, reason } => {
                self.events.push_back(Event::ConfigRefused { id, by, reason });
            }
            EngineEvent::Deliver(deliver) => self.deliver(deliver),
            EngineEvent::Transitional(members) => {
                if self.setup.observe {
                    self.events.push_back(Event::Transitional(members));
                }
            }
            EngineEvent::QueueReady => self.events.push_back(Event::QueueReady),
            EngineEvent::VerifiedMembers(members) => {
                for member in &members {
                    self.session_layer.mark_verified(now, member);
                }
            }
            EngineEvent::DeviceAsked { ballot, members } => {
                self.asked_ballot = Some((ballot, members.iter().copied().collect()));
                self.events.push_back(Event::DeviceAsked { ballot, members });
            }
            EngineEvent::VoteChangeDone { ticket, result } => {
                self.report_vote_change(ticket, result)
            }
            EngineEvent::Store { epoch_ceiling, vote_state, abstains } => {
                self.events.push_back(Event::Store(Store { epoch_ceiling, vote_state, abstains }));
                self.update_session_peers(now);
            }
            EngineEvent::Fatal(fatal) => {
                self.events.push_back(fatal_event(fatal, self.me.node, &self.setup.config.names))
            }
            EngineEvent::Left => self.events.push_back(Event::Left),
            EngineEvent::Notice(notice) => self.report_notice(now, &notice),
        }
    }

    /// Reports a change of quorum before anything else happens, and a change of votes.
    pub(crate) fn report_quorum(&mut self, now: Instant) {
        self.replicated.on_lease(now, self.engine.lease_end());
        let quorate = self.engine.is_quorate(now);
        let same = quorate == self.reported_quorate;
        let &ViewVotes { present: votes, expected, needed, .. } = self.engine.votes();
        let recounted = core::mem::take(&mut self.votes_recounted);
        let has_new_votes = self.reported_votes != (votes, expected, needed);
        if same && !(recounted && has_new_votes) {
            return;
        }
        (self.reported_quorate, self.reported_votes) = (quorate, (votes, expected, needed));
        if quorate && !same {
            self.engine.set_config_agreed();
        }
        let quorum_status = self.quorum_status(now, quorate);
        let text = if same {
            operator_text::recount(&quorum_status)
        } else {
            operator_text::quorum(&quorum_status)
        };
        self.events.push_back(Event::Quorum { quorate, votes, expected, needed, text });
    }
}

fn config_of(setup: &Setup, me: MemberId, seed: u64) -> Config {
    let stored = setup.epoch_ceiling.unwrap_or_default();
    Config {
        me: Member { id: me, address: setup.address },
        cluster: setup.config.cluster.clone(),
        agreed: setup.config_agreed,
        content: setup.config_content.clone(),
        wire: setup.wire_versions,
        cluster_id: setup.cluster_id,
        // The wall clock is ahead of the epochs. So lost or rolled back state repeats no epoch,
        // unless the clock was set back as well.
        epoch_floor: stored.max(Epoch(setup.wall_seconds)),
        promised_until: setup.promised_until,
        multicast: setup.config.multicast,
        vote_state: setup.vote_state.clone(),
        abstains: setup.abstains,
        payload_max: session_layer::PAYLOAD_MAX - cman_wire::DATA_HEAD,
        seed,
    }
}
