//! [`Node`], with the methods by which the daemon or the simulator drives it.
//!
//! A node connects three parts:
//!
//! - The *session layer* authenticates and encrypts. It *opens* a datagram into frames, and *seals*
//!   frames into datagrams.
//! - The *engine* agrees with the other nodes on views (lists of members), keeps the lease that
//!   gives this node quorum, and puts messages into one order.
//! - The *replicated state* builds services for clients on these messages, such as groups and
//!   locks. After each new view, the members exchange their copies of it in a *state transfer*.
//!
//! Each input goes to the part that it concerns. [`Node::collect`] then passes outputs from one
//! part to another, and queues the rest for the caller. The other modules of this crate add further
//! methods to `Node`, each for one subject.

use crate::{
    input::{NodeConfig, Setup},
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

/// One cluster node, as a state machine without I/O.
///
/// The `handle_*` methods take input, and the `now` that they are given must never decrease. The
/// `poll_*` methods return output. Each time the caller wakes up, it should:
///
/// 1. Pass *all* waiting datagrams to [`Node::handle_datagram`], and then call
///    [`Node::handle_drained`]. This comes before the timers, because a node that was stalled
///    would otherwise mistake its own pause for silence of the others.
/// 2. Call the other handlers, such as [`Node::handle_timeout`].
/// 3. Drain [`Node::poll_transmit`], and then [`Node::poll_event`].
/// 4. Sleep until new input arrives, or until [`Node::poll_timeout`]. Waking early is harmless.
#[derive(Debug)]
pub struct Node {
    pub(crate) me: MemberId,
    pub(crate) session_layer: SessionLayer,
    pub(crate) engine: Engine,
    pub(crate) replicated: ReplicatedState,
    pub(crate) paths: Paths,
    pub(crate) outages: OutageWatch,

    // Output that the caller has not fetched yet.
    pub(crate) transmits: VecDeque<Transmit>,
    pub(crate) events: VecDeque<Event>,
    pub(crate) finished_transfer: Option<FinishedTransfer>,

    // The configuration.
    /// The parameters of the start. Its configuration is kept up to date.
    pub(crate) setup: Setup,
    /// A new configuration that is on disk, and to which the members may still switch.
    pub(crate) next_config: Option<NodeConfig>,
    /// When this node last switched to another configuration.
    pub(crate) config_entered_at: Instant,

    // Membership.
    /// The members of the latest view.
    pub(crate) members: BTreeSet<MemberId>,
    /// Since when each of them has been a member without interruption.
    pub(crate) joined_at: BTreeMap<NodeId, Instant>,
    /// Identifies the current *ring*, a series of consecutive views with the same members, by its
    /// first view.
    pub(crate) ring: Option<ViewId>,
    /// The views that clients were told about.
    pub(crate) shown_views: ShownViews,
    /// Whether this node is about to leave, and waits for its locks to be released (LK-09).
    pub(crate) is_handing_over: bool,
    /// Why this node could not give up its votes when it left. See [`Node::votes_kept`].
    pub(crate) votes_kept: Option<String>,

    // Messages of clients.
    /// Whether a message was refused during the state transfer, so that its sender has to be told
    /// when it can try again.
    pub(crate) queue_ready_wanted: bool,
    /// The position of each client's last message in the send queue.
    pub(crate) last_queued: BTreeMap<Session, QueuePosition>,

    // What the last `Event::Quorum` said.
    pub(crate) reported_quorate: bool,
    /// The votes that were present, expected and needed.
    reported_votes: (u32, u32, u32),
    /// Set when an administrator, a quorum device or a configuration may have changed these numbers
    /// since.
    pub(crate) votes_recounted: bool,

    // The quorum device, which is a voter that is not a node.
    pub(crate) device: DeviceWatch,
    pub(crate) is_device_reported_alive: bool,
    pub(crate) device_expectation: DeviceExpectation,
    /// The proposed view (*ballot*) for which the device was asked to vote, with its members. It is
    /// cleared when a view is installed.
    pub(crate) asked_ballot: Option<(ViewId, NodeSet)>,

    // The witness, which is a quorum device that consists of a log on shared storage.
    /// Whether the registered device is the witness.
    pub(crate) has_witness: bool,
    /// The ring for which the witness voted last.
    pub(crate) witness_voted_for: Option<ViewId>,
    /// A number that the witness reports with its vote. It changes when the log gives the vote to a
    /// node that did not have it (W-20).
    pub(crate) witness_streak: Option<u64>,
    /// Set while the log names only this node, so that no other node can take the vote.
    pub(crate) sole_vote: Option<SoleVote>,
    /// All nodes that have been members since an operator declared that the absent nodes are off.
    /// It is `None` unless this node was a member at that time (W-08).
    pub(crate) declarers: Option<NodeSet>,
    /// Records in the log say how long a node must wait before it takes the vote over. After the
    /// timeouts were lowered, they still demand the old, longer wait until this time (W-15).
    pub(crate) log_settles_at: Instant,
}

/// The end of a state transfer, which [`Node::poll_synced`] reports in its place among the events.
#[derive(Debug)]
pub(crate) struct FinishedTransfer {
    pub(crate) view: ViewId,
    /// How many of the queued events the caller has to fetch first.
    pub(crate) events_before: usize,
}

impl Node {
    /// Creates a node, which begins to look for the other nodes.
    #[must_use]
    pub fn new(now: Instant, setup: Setup, cipher: Box<dyn Cipher>) -> Self {
        let me = MemberId { node: setup.me, incarnation: setup.incarnation, salt: setup.salt };
        let mut seeds = Prng::new(setup.seed);
        let config = engine_config(&setup, me, seeds.next_u64());
        let session_config = SessionLayerConfig {
            me,
            cluster_name: setup.cluster_name.clone(),
            peers: setup.config.nodes().collect(),
            token: setup.config.cluster.timing.token,
            keys: setup.keys.clone(),
            wire_version: setup.wire_version,
        };
        let timing = setup.config.cluster.timing;

        let mut node = Self {
            me,
            session_layer: SessionLayer::new(session_config, cipher, Prng::new(seeds.next_u64())),
            engine: Engine::new(now, config),
            joined_at: BTreeMap::new(),
            members: BTreeSet::new(),
            ring: None,
            shown_views: ShownViews::default(),
            replicated: ReplicatedState::new(me, timing.token),
            queue_ready_wanted: false,
            last_queued: BTreeMap::new(),
            transmits: VecDeque::new(),
            events: VecDeque::new(),
            finished_transfer: None,
            reported_quorate: false,
            reported_votes: (0, 0, 0),
            votes_recounted: false,
            device: DeviceWatch::new(setup.config.cluster.device_poll),
            paths: Paths::new(timing.base_token),
            outages: OutageWatch::default(),
            is_device_reported_alive: false,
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
        let has_vote = !node.setup.abstains;
        // Load what earlier runs of the daemon have stored about fencing.
        node.replicated.restore(node.setup.machine, &node.setup.memory, has_vote);
        node.replicated.set_wall_clock(now, node.setup.wall_seconds);
        node.start_locks();
        node.update_session_peers(now);
        node.collect(now);
        node
    }

    /// Handles a datagram that arrived on the network with the index `link`. `multicast` says
    /// whether it was sent to the group address. `bytes` is decrypted in place.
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

            // Probes measure the network, and concern both `paths` and the engine.
            if let Frame::DataProbe(probe) = frame {
                self.on_data_probe(now, link, from, address, probe);
            }
            let via = if multicast { Via::Multicast } else { Via::Unicast };
            self.engine.handle_frame(now, from, address, via, frame);
        }

        // The datagram may instead have been the notice that a peer's daemon has ended.
        if let Some(ended) = self.session_layer.poll_ended() {
            self.engine.handle_ended(now, ended);
        }
        self.collect(now);
    }

    /// Tells the node that all sockets are empty, so that later datagrams cannot have been waiting
    /// during a stall. Call this after every read loop, even if it read nothing.
    pub fn handle_drained(&mut self, now: Instant) {
        self.begin_input(now);
        self.engine.handle_drained(now);
        self.collect(now);
    }

    /// Handles the timers that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.begin_input(now);
        self.session_layer.handle_timeout(now);
        // The engine may wait for silent members, unless a program here needs a new view at once.
        self.engine.set_view_demand(self.view_demand());
        self.engine.handle_timeout(now);
        self.probe_paths(now);
        if self.replicated.due() <= now {
            self.replicated.on_timeout(now);
        }
        self.collect(now);
    }

    /// Confirms that the state of an [`Event::Store`] is on disk. `votes` is the version of the
    /// vote state in that event.
    pub fn handle_stored(&mut self, now: Instant, votes: VoteVersion) {
        self.begin_input(now);
        self.engine.handle_stored(now, votes);
        self.collect(now);
    }

    /// Returns the next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        if let Some(transfer) = &mut self.finished_transfer {
            transfer.events_before = transfer.events_before.saturating_sub(1);
        }
        self.events.pop_front()
    }

    /// Returns a view, once, when its state transfer has ended (G-22).
    ///
    /// Call this before each [`Node::poll_event`]. The view is then returned right after the events
    /// that the transfer caused, such as changes of groups, and before any later event.
    pub fn poll_synced(&mut self) -> Option<ViewId> {
        let transfer = self.finished_transfer.take_if(|transfer| transfer.events_before == 0)?;
        Some(transfer.view)
    }

    /// When to call [`Node::handle_timeout`] at the latest.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let other_parts = self.replicated.due().min(self.device.due()).min(self.paths.due());
        let mut due = self.engine.poll_timeout().min(other_parts);
        if let Some(session_layer) = self.session_layer.poll_timeout() {
            due = due.min(session_layer);
        }
        if self.reported_quorate {
            // The loss of quorum has to be reported as soon as the lease expires.
            due = due.min(self.engine.lease_end());
        }
        (due < Instant::FAR).then_some(due)
    }

    /// When the lease of this node ends, or `Instant::ZERO` without quorum.
    ///
    /// Clients read this time from shared memory. The caller must publish it there before it sends
    /// any event or reply that reports quorum.
    #[must_use]
    pub fn lease_deadline(&self) -> Instant {
        self.engine.lease_end()
    }

    /// If this node was asked to give up its votes when leaving, but the others may still expect
    /// them, returns the reason. It is valid from [`Event::Left`] on.
    #[must_use]
    pub fn votes_kept(&self) -> Option<&str> {
        self.votes_kept.as_deref()
    }

    /// Whether the view has at least as many members as there are configured nodes.
    #[must_use]
    pub fn has_all_members(&self) -> bool {
        self.engine
            .view()
            .is_some_and(|view| view.members.len() >= self.setup.config.nodes().count())
    }

    /// Notices what has expired, before an input is handled.
    ///
    /// The node may have been stalled for a long time. An expired vote of the quorum device must
    /// then not renew the lease, and clients must first learn that quorum is lost.
    pub(crate) fn begin_input(&mut self, now: Instant) {
        self.watch_device(now);
        self.report_quorum(now);
        let near_miss = self.outages.on_input(now, self.engine.timing(), &self.members);
        self.events.extend(near_miss.map(Event::NearMiss));
    }

    /// Passes outputs between the engine and the replicated state until neither has any left. Then
    /// seals the frames that the engine wants to send, and queues the datagrams.
    pub(crate) fn collect(&mut self, now: Instant) {
        let mut batches = Batches::default();
        loop {
            while let Some(event) = self.engine.poll_event() {
                self.handle_engine_event(now, event, &mut batches);
            }
            self.replicated.on_lease(now, self.engine.lease_end());
            // Have any change in what this node knows about fencing written to disk.
            self.keep_memory(now);

            // Each of these steps may give the engine new input, and so cause further events: a
            // message of the services, a view change for new fencing tokens, or the witness's vote.
            let has_progressed =
                self.poll_services(now) || self.renew_tokens(now) || self.cast_sole_vote(now);
            if !has_progressed {
                break;
            }
        }

        self.drop_abandoned_config();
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
                // A new vote state may change which deleted nodes are still needed as voters.
                self.update_session_peers(now);
            }
            EngineEvent::Fatal(fatal) => {
                self.events.push_back(fatal_event(fatal, self.me.node, &self.setup.config.names))
            }
            EngineEvent::Left => self.events.push_back(Event::Left),
            EngineEvent::Notice(notice) => self.report_notice(now, &notice),
        }
    }

    /// Queues an [`Event::Quorum`] if quorum was gained or lost, or if the votes were recounted
    /// with a new result.
    pub(crate) fn report_quorum(&mut self, now: Instant) {
        self.replicated.on_lease(now, self.engine.lease_end());

        let quorate = self.engine.is_quorate(now);
        let has_quorum_changed = quorate != self.reported_quorate;
        let &ViewVotes { present: votes, expected, needed, .. } = self.engine.votes();
        let was_recounted = core::mem::take(&mut self.votes_recounted);
        let has_new_count = was_recounted && self.reported_votes != (votes, expected, needed);
        if !has_quorum_changed && !has_new_count {
            return;
        }

        self.reported_quorate = quorate;
        self.reported_votes = (votes, expected, needed);
        if quorate && has_quorum_changed {
            // Until now the configuration may have been only a local file. Since a cluster has had
            // quorum with it, it counts as agreed (CF-07).
            self.engine.set_config_agreed();
        }

        let status = self.quorum_status(now, quorate);
        let text = if has_quorum_changed {
            operator_text::quorum_change(&status)
        } else {
            operator_text::recount(&status)
        };
        self.events.push_back(Event::Quorum { quorate, votes, expected, needed, text });
    }
}

fn engine_config(setup: &Setup, me: MemberId, seed: u64) -> Config {
    let stored = setup.epoch_ceiling.unwrap_or_default();
    Config {
        me: Member { id: me, address: setup.address },
        cluster: setup.config.cluster.clone(),
        agreed: setup.config_agreed,
        content: setup.config_content.clone(),
        wire_version: setup.wire_version,
        cluster_id: setup.cluster_id,
        // Views are numbered by epochs, which must grow across restarts. In the long run there is
        // less than one view per second, so the wall clock is ahead of all earlier epochs, even if
        // the stored value was lost. The stored value helps if the clock was set back.
        epoch_floor: stored.max(Epoch(setup.wall_seconds)),
        promised_until: setup.promised_until,
        multicast: setup.config.multicast,
        vote_state: setup.vote_state.clone(),
        abstains: setup.abstains,
        payload_max: session_layer::PAYLOAD_MAX - cman_wire::DATA_HEAD,
        seed,
    }
}
