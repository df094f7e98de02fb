//! The [`Engine`]: its state, read access to it, and the helpers that all frame handlers share.
//!
//! Inputs come in through [`crate::input`], and the handlers are `impl Engine` blocks in the other
//! modules. The crate's documentation explains the protocol. In short, a *ballot* is a proposed
//! view, and an *epoch* is the number of a view. A view is *working* until a view change begins or
//! the node gives it up. The *hub* is the node that sends heartbeats, which is the coordinator or a
//! *deputy* that acts for it. An *incarnation* is one run of a node's daemon.

use cman_quorum::{Timing, ViewVotes, VoteRules};
use cman_types::{Epoch, Instant, Member, MemberId, NodeId, NodeSet, Prng, View, ViewId};
use cman_wire::Frame;
use core::{
    mem::{Discriminant, discriminant},
    net::SocketAddr,
    time::Duration,
};
use std::collections::{BTreeMap, VecDeque};

use crate::{
    config::Config,
    event::{Event, Notice, To},
    state::{
        admission::AdmissionState,
        ballots::BallotState,
        config_update::ConfigUpdates,
        detection::{DetectionState, Heartbeats},
        durable::DurableState,
        hub::Hub,
        messages::MessageState,
        phase::{Candidate, Phase},
        requests::{Departure, Request, Wanted},
        throttle::Throttle,
        votes::VotesState,
    },
};

/// The same notice is repeated after this time at the earliest.
const NOTICE_PAUSE: Duration = Duration::from_secs(10);

/// The protocol engine of one incarnation of one node.
///
/// The caller reports inputs with `handle_*`; `now` must never go back. After each batch of inputs
/// it drains [`Engine::poll_event`], and calls [`Engine::handle_timeout`] at
/// [`Engine::poll_timeout`] at the latest.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Engine {
    pub(crate) cfg: Config,
    pub(crate) prng: Prng,
    pub(crate) phase: Phase,
    /// The last installed view. It stays when the phase changes.
    pub(crate) view: Option<View>,
    pub(crate) installed: Installed,
    pub(crate) ballots: BallotState,
    pub(crate) votes: VotesState,
    pub(crate) durable: DurableState,
    pub(crate) admission: AdmissionState,
    pub(crate) config_updates: ConfigUpdates,
    pub(crate) detection: DetectionState,
    pub(crate) addresses: BTreeMap<MemberId, SocketAddr>,
    /// What this node asks of the coordinator.
    pub(crate) requests: Vec<Request>,
    pub(crate) messages: MessageState,
    events: VecDeque<Event>,
    /// Limits the repetition of notices, which are messages for the operator, by kind and node.
    notices: Throttle<(Discriminant<Notice>, NodeId)>,
    pub(crate) clock: Clock,
}

/// Facts about the last installation of a view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Installed {
    /// Number of views that this node has installed.
    pub count: u64,
    pub at: Instant,
    /// Since when the views have had the same nodes.
    pub members_since: Instant,
}

/// When the engine last had any input, when it last handled a timeout, and when the next is due.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Clock {
    pub last_input: Instant,
    pub last_timeout: Instant,
    pub next_timeout: Instant,
}

impl Engine {
    /// An engine that starts now, as a candidate.
    #[must_use]
    pub fn new(now: Instant, cfg: Config) -> Self {
        let timing = cfg.timing;

        // Without multicast, this node's first announcements reach only the nodes that it has in
        // its configuration. Any others are discovered when they next announce themselves, so it
        // has to listen for that long first.
        let listen_for_others =
            if cfg.multicast { Duration::ZERO } else { timing.listen_without_multicast() };
        let mut engine = Self {
            prng: Prng::new(cfg.seed),
            phase: Phase::Candidate(Candidate::new(now, timing.listen_at_start())),
            view: None,
            installed: Installed { count: 0, at: now, members_since: now },
            ballots: BallotState::default(),
            votes: VotesState::new(cfg.promised_until, cfg.rules.clone()),
            durable: DurableState::new(cfg.epoch_floor, cfg.vote_state.clone(), cfg.abstains),
            admission: AdmissionState::new(now + listen_for_others),
            config_updates: ConfigUpdates::default(),
            detection: DetectionState::default(),
            addresses: BTreeMap::new(),
            requests: Vec::new(),
            messages: MessageState::new(),
            events: VecDeque::new(),
            notices: Throttle::default(),
            clock: Clock { last_input: now, last_timeout: now, next_timeout: Instant::FAR },
            cfg,
        };
        engine.reserve_epochs();
        engine.end_input(now);
        engine
    }

    /// The next frame or event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`Engine::handle_timeout`] at the latest.
    #[must_use]
    pub const fn poll_timeout(&self) -> Instant {
        self.clock.next_timeout
    }

    /// Whether this node has quorum and may act now.
    #[must_use]
    pub fn is_quorate(&self, now: Instant) -> bool {
        now < self.lease_end()
    }

    /// Until when this node may act; [`Instant::ZERO`] if it may not.
    #[must_use]
    pub fn lease_end(&self) -> Instant {
        if self.votes.count.eligible && !matches!(self.phase, Phase::Ended) {
            self.votes.lease.end()
        } else {
            Instant::ZERO
        }
    }

    /// The last installed view.
    #[must_use]
    pub const fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// Whether the last installed view still works: no view change is under way.
    #[must_use]
    pub const fn is_working(&self) -> bool {
        matches!(self.phase, Phase::InView)
    }

    /// Until when other nodes delay the admission of this one.
    #[must_use]
    pub fn own_rejoin_delayed_until(&self) -> Option<Instant> {
        Some(self.admission.rejoin_delayed_until).filter(|until| self.clock.last_input < *until)
    }

    /// The votes that the view has and needs.
    #[must_use]
    pub const fn votes(&self) -> &ViewVotes {
        &self.votes.count
    }

    /// The vote rules in force: the configured ones with the votes that administrators changed.
    #[must_use]
    pub const fn rules(&self) -> &VoteRules {
        &self.votes.rules
    }

    /// The votes of a node that are in force.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        self.votes.rules.votes_of(node)
    }

    /// The nodes that gave up their votes when they left, so that quorum no longer expects them.
    #[must_use]
    pub const fn removed_nodes(&self) -> &NodeSet {
        &self.votes.agreement.vote_state.removed
    }

    /// How often this node was kept from running for longer than a heartbeat interval.
    #[must_use]
    pub const fn stall_count(&self) -> u64 {
        self.detection.stall.count
    }

    /// How much longer than usual this node waits for others, because it was recently kept from
    /// running itself.
    #[must_use]
    pub fn own_stall_delay(&self, now: Instant) -> Duration {
        self.detection.stall.delay(now, &self.cfg.timing)
    }

    #[must_use]
    pub const fn timing(&self) -> &Timing {
        &self.cfg.cluster.timing
    }

    /// Until when a node must wait to rejoin, because its last joins did not last.
    #[must_use]
    pub fn rejoin_delayed_until(&self, now: Instant, node: NodeId) -> Option<Instant> {
        let backoff = &self.admission.rejoin_backoff;

        // The delay is capped where the node is needed. If this side has no quorum, that node's
        // vote may restore it. With the option `two_node`, both nodes may have quorum while they
        // are apart, which should end soon.
        if self.is_quorate(now) && !self.cfg.rules.two_node {
            backoff.until(now, node)
        } else {
            backoff.until_at_most(now, node, self.cfg.timing.rejoin_delay_without_quorum())
        }
    }

    /// The address from which the frames of a node come.
    #[must_use]
    pub fn address_of(&self, member: &MemberId) -> Option<SocketAddr> {
        self.addresses.get(member).copied()
    }

    /// Whether this node has left the cluster for good, or was evicted from it.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    /// Whether this node is about to leave.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.departure_of(self.me()).is_some()
    }

    /// Whether this node looks for a view.
    #[must_use]
    pub const fn is_candidate(&self) -> bool {
        matches!(self.phase, Phase::Candidate(_))
    }

    /// Whether a node departs in the view change under way.
    #[must_use]
    pub fn is_departing(&self, node: NodeId) -> bool {
        match &self.phase {
            Phase::Frozen(frozen) => frozen.propose().departing.contains(node),
            _ => node == self.me().node && self.is_leaving(),
        }
    }

    /// The incarnation of `node` that has most recently announced itself with a hello.
    #[must_use]
    pub fn last_hello_sender(&self, node: NodeId) -> Option<MemberId> {
        self.admission.hellos.get(&node).map(|hello| hello.from)
    }

    // --- shared by the message handlers ---------------------------------------------------

    pub(crate) const fn me(&self) -> MemberId {
        self.cfg.me.id
    }

    pub(crate) fn emit(&mut self, event: Event) {
        self.events.push_back(event);
    }

    /// Gives a notice, unless one of the same kind about the same node was given shortly before.
    pub(crate) fn notice(&mut self, now: Instant, node: NodeId, notice: Notice) {
        if self.notices.allows(now, (discriminant(&notice), node), NOTICE_PAUSE) {
            self.emit(Event::Notice(notice));
        }
    }

    /// Sends a frame by the direct path only. [`Self::send`] also uses relays.
    pub(crate) fn push(&mut self, to: To, frame: Frame) {
        self.emit(Event::Send { to, frame });
    }

    /// The departure of a member, if this node requests it.
    pub(crate) fn departure_of(&self, member: MemberId) -> Option<&Departure> {
        self.requests.iter().find_map(|request| match &request.wanted {
            Wanted::Departure(departure) if departure.member == member => Some(departure),
            _ => None,
        })
    }

    /// A member by its identity, with the best address known.
    pub(crate) fn member(&self, id: MemberId) -> Member {
        let known = self.addresses.get(&id).copied();
        let in_view = || {
            self.view
                .as_ref()?
                .members
                .iter()
                .find(|member| member.id == id)
                .map(|member| member.address)
        };
        let address = known.or_else(in_view).unwrap_or_else(unknown_address);
        Member { id, address }
    }

    /// The heartbeats of the last installed view.
    pub(crate) const fn heartbeats(&self) -> Option<&Heartbeats> {
        self.detection.heartbeats.as_ref()
    }

    pub(crate) const fn heartbeats_mut(&mut self) -> Option<&mut Heartbeats> {
        self.detection.heartbeats.as_mut()
    }

    /// The heartbeats, if the view works.
    pub(crate) fn working_heartbeats(&self) -> Option<&Heartbeats> {
        self.heartbeats().filter(|_| self.is_working())
    }

    pub(crate) fn hub(&self) -> Option<&Hub> {
        self.heartbeats()?.hub.as_ref()
    }

    pub(crate) fn hub_mut(&mut self) -> Option<&mut Hub> {
        self.heartbeats_mut()?.hub.as_mut()
    }

    /// Whether this is the view that this node works in.
    pub(crate) fn is_my_view(&self, id: ViewId) -> bool {
        self.is_working() && self.view.as_ref().is_some_and(|view| view.id == id)
    }

    /// Whether this is the last installed view, and its heartbeats go on.
    pub(crate) fn is_heartbeat_view(&self, id: ViewId) -> bool {
        self.heartbeats().is_some() && self.view.as_ref().is_some_and(|view| view.id == id)
    }

    /// Whether a node is a member of the last installed view.
    pub(crate) fn is_member(&self, id: &MemberId) -> bool {
        self.view.as_ref().is_some_and(|view| view.contains(id))
    }

    /// Whether this node coordinates a working view.
    pub(crate) fn coordinates(&self) -> bool {
        self.is_working() && self.sends_coordinator_heartbeats()
    }

    /// Whether this node coordinates the last installed view, which may not work any more.
    pub(crate) fn sends_coordinator_heartbeats(&self) -> bool {
        self.hub().is_some_and(|hub| !hub.acting)
    }

    /// Whether this node, a deputy, acts as hub for its coordinator.
    pub(crate) fn acts_as_hub(&self) -> bool {
        self.hub().is_some_and(|hub| hub.acting)
    }

    pub(crate) fn coordinator(&self) -> Option<MemberId> {
        self.view.as_ref().map(|view| view.id.coordinator)
    }

    /// Epoch of the last installed view.
    pub(crate) fn view_epoch(&self) -> Epoch {
        self.view.as_ref().map_or(Epoch(0), |view| view.id.epoch)
    }

    /// A frame names this epoch: later ballots of this node use higher ones.
    pub(crate) fn observe_epoch(&mut self, epoch: Epoch) {
        self.durable.epoch_seen = self.durable.epoch_seen.max(epoch);
        self.reserve_epochs();
    }

    /// Epochs must keep growing across restarts, so the disk holds a *ceiling* from which the next
    /// run continues. This raises the ceiling before it is reached, so that no ballot waits for the
    /// disk.
    fn reserve_epochs(&mut self) {
        if self.durable.reserve_epochs() {
            self.store();
        }
    }

    /// Requests that the durable state is stored.
    pub(crate) fn store(&mut self) {
        let DurableState { epoch_ceiling, abstains, ref vote_state, .. } = self.durable;
        self.emit(Event::Store { epoch_ceiling, vote_state: vote_state.clone(), abstains });
    }

    /// How long an answer may take before the frame is sent again.
    pub(crate) fn resend_after(&self) -> Duration {
        self.cfg.timing.resend()
    }

    /// Invariants that are cheap to check after each input.
    pub(crate) fn assert_invariants(&self, now: Instant) {
        debug_assert!(
            self.view.as_ref().is_none_or(|view| view.contains(&self.me())),
            "a node is a member of its own view"
        );
        debug_assert!(
            self.view_epoch() <= self.durable.epoch_seen,
            "the epoch of the view was observed"
        );
        debug_assert!(
            !self.is_quorate(now) || self.view.is_some(),
            "a node without a view has no quorum"
        );
        debug_assert!(
            self.votes.grants.lease_end() <= now + self.cfg.timing.lease,
            "a lease lasts as long as its grants"
        );
        debug_assert!(self.clock.next_timeout >= now, "the next timeout is not in the past");
    }
}

/// The address of a node whose address is not known: frames reach it only through relays.
const fn unknown_address() -> SocketAddr {
    SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::UNSPECIFIED), 0)
}
