//! The keeper's decisions about this node's copy of a DRBD resource: when it holds its copy lock,
//! when it confirms its partner, whether it may start the service, and what the handler answers.

use super::{
    CopyLock, DiskState, PartnerView, ResourceState,
    reconnection::Reconnection,
    table::{Report, lock_terms},
    troubles::Troubles,
};
use crate::Action;
use cman_ipc::copies::{CopyLink, CopyState, DataCopy};
use cman_types::{Instant, NodeId, lock::LockTerms};
use core::time::Duration;

const READ_INTERVAL: Duration = Duration::from_secs(1);
/// How often the settings are checked while all is well.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(30);
/// The same while they are unsafe, or the resource is down.
const EXAMINE_RETRY: Duration = Duration::from_secs(5);
/// DRBD may show a connection for some time after the peer has gone on alone; by default for up to
/// 10.5 s. So a node that has no other evidence waits for this many readings that all show it.
pub(super) const CONNECTED_READINGS_MIN: u32 = 15;
/// The pause before a copy lock is requested again, in case the daemon keeps refusing it.
const REQUEST_RETRY: Duration = Duration::from_millis(200);

/// The two nodes of a DRBD service, as one of them sees them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// This node.
    pub own: NodeId,
    /// The other one.
    pub partner: NodeId,
    /// Its name, for messages.
    pub partner_name: String,
    /// The node whose copy an operator has given up.
    pub discarded: Option<NodeId>,
}

/// An event that concerns the DRBD resource of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrbdInput {
    /// The result of [`Chore::Examine`]: warnings about settings that are merely risky. The error
    /// says what is unsafe, or why the resource could not be brought up.
    Examined(Result<Vec<String>, String>),
    /// The result of a [`DrbdAction::Read`]; `None` if the resource is down.
    Read(Result<Option<ResourceState>, String>),
    /// What the table of locks shows. The caller reports that several times a second.
    Table(PartnerView),
    /// A copy lock was granted with this fencing token.
    Granted(CopyLock, u64),
    /// A copy lock was revoked, lost or refused.
    Ended(CopyLock),
    /// DRBD has called the fence-peer handler, which waits for a [`DrbdAction::Answer`].
    PeerLost {
        /// Identifies the call.
        call: u64,
        /// Whether the node is primary already. Otherwise it is being promoted.
        is_primary: bool,
    },
    /// An operator allows one start with a copy that may be out of date.
    AcceptLoss,
}

/// What the caller has to do for the DRBD resource of a service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum DrbdAction {
    /// Reads the state of the resource in the background, after doing the chore if there is one.
    Read(Option<Chore>),
    /// Requests a copy lock.
    Request(CopyLock, LockTerms),
    /// Ends that request. Its further events are not passed on.
    Release(CopyLock),
    /// Replaces the report about this node's copy, or withdraws it.
    Publish(Option<LockTerms>),
    /// Ends a call of the fence-peer handler.
    Answer {
        /// The call.
        call: u64,
        /// Whether DRBD may go on without its peer.
        may_continue: bool,
    },
}

/// Work on a resource that precedes a reading.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Chore {
    /// Checks its settings, and brings it up if it is down. [`DrbdInput::Examined`] follows.
    Examine,
    /// Ends its connection to the peer.
    Disconnect,
    /// Lets it look for its peer again, provided that its files are safe.
    Connect,
}

/// What a [`Replica`] has to know about its service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceStanding {
    pub(crate) is_connected: bool,
    /// Whether the configuration assigns the service to this node, even if it is stopped.
    pub(crate) is_assigned: bool,
    pub(crate) holds_lock: bool,
    /// Whether the keeper has started the steps, and they have not stopped yet.
    pub(crate) has_started: bool,
    /// Whether, in addition, their stop has not begun.
    pub(crate) is_active: bool,
    pub(crate) is_in_maintenance: bool,
}

/// Why this node may start the service with its copy (DR-06, INV-COPY).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Evidence {
    /// It still holds a copy lock that its partner has confirmed.
    Confirmed,
    /// It was the last one to write, as DRBD's stored mark shows.
    PeerOutdated,
    /// It is connected, so the promotion needs the consent of the peer.
    Connected,
    LossAccepted,
}

#[derive(Clone, Copy, Debug)]
enum Reading {
    DueAt(Instant),
    InProgress {
        /// The token that the partner held before the reading began.
        partner_token: Option<u64>,
        /// False if a start needs a reading that begins later than this one.
        is_fresh: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OwnLock {
    None,
    Waiting,
    Held { token: u64, is_confirmed: bool },
}

/// A call of the fence-peer handler that is waiting for its answer.
#[derive(Clone, Copy, Debug)]
struct Call {
    number: u64,
    is_promotion: bool,
}

impl Call {
    /// A primary needs an answer until it has stopped, because a frozen file system cannot be
    /// unmounted. A promotion cannot be cancelled in any other way than by refusing it.
    const fn is_wanted(self, service: ServiceStanding) -> bool {
        if self.is_promotion { service.is_active } else { service.has_started }
    }
}

/// This node's copy of the resource of one service.
#[derive(Debug)]
pub(crate) struct Replica {
    service: String,
    /// That of the latest plan. It outlasts the plan, because the final stop may need the handler.
    pair: Option<Pair>,

    // What DRBD shows.
    reading: Reading,
    /// `None` before the first reading. The error says why there is no state.
    state: Option<Result<ResourceState, String>>,
    is_reading_awaited: bool,
    /// How many readings in a row have shown the peer, counting only those for the next start.
    connected_readings: u32,
    /// Whether the service has been primary with an up-to-date disk since it was last started.
    has_run_on_own_disk: bool,
    /// Whether the partner has run the service alone since the two copies last met.
    was_left_behind: bool,
    /// Whether the partner had the mark too when it last reported. One of the marks is then false.
    is_mark_contested: bool,
    examined_at: Option<Instant>,
    settings_problem: Option<String>,
    risky_settings: Vec<String>,
    troubles: Troubles,
    reconnection: Reconnection,
    wall_seconds: u64,
    /// When the two copies were last seen in sync, in seconds since 1970.
    in_sync_at: Option<u64>,

    // The copy locks.
    partner: PartnerView,
    own_lock: OwnLock,
    request_from: Instant,
    confirms: Option<u64>,
    published: Option<Report>,

    // The handler.
    /// Why the service was last started.
    started_by: Option<Evidence>,
    is_loss_accepted: bool,
    /// The calls that need a new request for the partner's copy lock.
    new_calls: Vec<Call>,
    /// The calls that the present request serves. There is a request while this is not empty.
    served_calls: Vec<Call>,

    actions: Vec<Action>,
}

impl Replica {
    pub(crate) fn new(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            pair: None,
            reading: Reading::DueAt(Instant::ZERO),
            state: None,
            is_reading_awaited: true,
            connected_readings: 0,
            has_run_on_own_disk: false,
            was_left_behind: false,
            is_mark_contested: false,
            examined_at: None,
            settings_problem: None,
            risky_settings: Vec::new(),
            troubles: Troubles::default(),
            reconnection: Reconnection::new(),
            wall_seconds: 0,
            in_sync_at: None,
            partner: PartnerView::default(),
            own_lock: OwnLock::None,
            request_from: Instant::ZERO,
            confirms: None,
            published: None,
            started_by: None,
            is_loss_accepted: false,
            new_calls: Vec::new(),
            served_calls: Vec::new(),
            actions: Vec::new(),
        }
    }

    pub(crate) fn set_pair(&mut self, pair: &Pair) {
        // A confirmation says nothing about the writes of a different partner.
        if self.pair.as_ref().is_some_and(|old| old.partner != pair.partner) {
            self.release_own_lock();
            self.withdraw_partner_request();
        }
        self.pair = Some(pair.clone());
    }

    pub(crate) const fn set_wall_clock(&mut self, seconds: u64) {
        self.wall_seconds = seconds;
    }

    /// The connection to the daemon has closed, and all requests have ended with it.
    pub(crate) fn disconnect(&mut self) {
        self.own_lock = OwnLock::None;
        self.partner = PartnerView::default();
        self.published = None;
        self.new_calls.append(&mut self.served_calls);
    }

    /// Makes the next start wait for a reading that begins from now on. The copy may have fallen
    /// behind since the last one (DR-06).
    pub(crate) const fn read_before_start(&mut self) {
        self.is_reading_awaited = true;
        self.connected_readings = 0;
        self.has_run_on_own_disk = false;
        match &mut self.reading {
            Reading::DueAt(time) => *time = Instant::ZERO,
            Reading::InProgress { is_fresh, .. } => *is_fresh = false,
        }
    }

    /// Whether a start has to wait, for a reading or for the partner's confirmation.
    pub(crate) fn is_start_undecided(&self) -> bool {
        self.is_reading_awaited
            || self.evidence() == Some(Evidence::Connected)
                && self.connected_readings < CONNECTED_READINGS_MIN
    }

    pub(crate) fn on_start(&mut self) {
        self.started_by = self.evidence();
        self.was_left_behind = false;
        self.is_loss_accepted = false;
    }

    /// Whether the service was started although the copy may be out of date.
    pub(crate) fn was_started_with_loss(&self) -> bool {
        self.started_by == Some(Evidence::LossAccepted)
    }

    /// What an operator has to know besides the state of the copy. On a node that does not run the
    /// service, unsafe settings are an obstacle instead.
    pub(crate) fn warnings(&self, resource: &str, is_active: bool) -> impl Iterator<Item = String> {
        let unsafe_settings = self.settings_problem.clone().filter(|_| is_active);
        let urgent = self.troubles.warning(resource).into_iter().chain(unsafe_settings);
        urgent.chain(self.risky_settings.iter().cloned())
    }

    /// Why this node cannot start the service. Before the first reading there is no reason, but a
    /// start has to wait for that reading.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if let Some(problem) = &self.settings_problem {
            return Some(problem.clone());
        }
        let state = match self.state.as_ref()? {
            Ok(state) => state,
            Err(problem) => return Some(problem.clone()),
        };
        if self.evidence().is_some() {
            return None;
        }
        let partner = &self.pair.as_ref()?.partner_name;
        Some(match copy_state(state, None) {
            CopyState::DiskFailed => "the disk of its copy has failed".to_owned(),
            CopyState::Resynchronizing => "its copy is being resynchronized".to_owned(),
            CopyState::Incomplete => "its copy is incomplete".to_owned(),
            _ => format!("its copy may lack writes that {partner} has acknowledged"),
        })
    }

    fn resource(&self) -> Option<&ResourceState> {
        self.state.as_ref()?.as_ref().ok()
    }

    /// A mark is false if the partner is known to have gone on without this copy (DR-06, DR-08).
    fn has_credible_mark(&self) -> bool {
        let is_discarded = self.pair.as_ref().is_some_and(|pair| pair.discarded == Some(pair.own));
        self.resource().is_some_and(ResourceState::is_peer_marked_outdated)
            && !self.was_left_behind
            && !is_discarded
    }

    fn evidence(&self) -> Option<Evidence> {
        let (state, pair) = (self.resource()?, self.pair.as_ref()?);
        if state.disk == DiskState::UpToDate {
            if matches!(self.own_lock, OwnLock::Held { is_confirmed: true, .. }) {
                return Some(Evidence::Confirmed);
            }
            // Of two marks, only the operator's choice shows which one is true (DR-06).
            let is_contested = self.is_mark_contested && pair.discarded != Some(pair.partner);
            if self.has_credible_mark() && !is_contested {
                return Some(Evidence::PeerOutdated);
            }
            if state.has_met_peer() {
                return Some(Evidence::Connected);
            }
        }
        let is_accepted = self.is_loss_accepted && pair.discarded == Some(pair.partner);
        (is_accepted && state.disk.is_intact()).then_some(Evidence::LossAccepted)
    }

    pub(crate) fn handle(&mut self, now: Instant, input: DrbdInput, service: ServiceStanding) {
        match input {
            DrbdInput::Examined(result) => {
                self.examined_at = Some(now);
                self.settings_problem = result.as_ref().err().cloned();
                self.risky_settings = result.unwrap_or_default();
            }
            DrbdInput::Read(result) => self.on_reading(now, result, service),
            DrbdInput::Table(view) => {
                self.partner = view;
                self.was_left_behind |= view.runs_alone;
                if let Some(has_mark) = view.has_mark {
                    self.is_mark_contested = has_mark && self.has_credible_mark();
                }
                // The operator has agreed to lose the writes that were missing at that time.
                self.is_loss_accepted &= !view.has_service;
            }
            DrbdInput::Granted(CopyLock::Own, token) => {
                self.own_lock = OwnLock::Held { token, is_confirmed: false };
            }
            DrbdInput::Granted(CopyLock::Partner, _) => {
                // The partner's earlier grant has now ended for good, and its confirmation with it.
                // So there is no need to keep the lock (DR-07).
                self.actions.push(Action::Drbd(DrbdAction::Release(CopyLock::Partner)));
                for call in std::mem::take(&mut self.served_calls) {
                    self.answer(call, call.is_wanted(service));
                }
            }
            DrbdInput::Ended(lock) => {
                self.request_from = now + REQUEST_RETRY;
                match lock {
                    CopyLock::Own => self.release_own_lock(),
                    CopyLock::Partner => self.withdraw_partner_request(),
                }
            }
            DrbdInput::PeerLost { call, is_primary } => {
                // A node that was merely connected cannot know what it has missed since (DR-07).
                let may_promote = self.started_by.is_some_and(|why| why != Evidence::Connected);
                let call = Call { number: call, is_promotion: !is_primary };
                if call.is_wanted(service) && (is_primary || may_promote) {
                    self.log("DRBD cannot reach its peer, and is waiting for permission to go on");
                    self.new_calls.push(call);
                } else {
                    self.answer(call, false);
                }
            }
            DrbdInput::AcceptLoss => self.is_loss_accepted = true,
        }
    }

    fn on_reading(
        &mut self,
        now: Instant,
        result: Result<Option<ResourceState>, String>,
        service: ServiceStanding,
    ) {
        let Reading::InProgress { partner_token, is_fresh } = self.reading else { return };
        self.reading = Reading::DueAt(if is_fresh { now + READ_INTERVAL } else { now });
        self.is_reading_awaited &= !is_fresh;

        let result = result.and_then(|state| state.ok_or_else(|| "DRBD is down".to_owned()));
        let counts = is_fresh && result.as_ref().is_ok_and(ResourceState::has_met_peer);
        self.connected_readings =
            if counts { self.connected_readings.saturating_add(1) } else { 0 };
        if let Ok(state) = &result {
            let is_up_to_date = state.disk == DiskState::UpToDate;
            self.has_run_on_own_disk |=
                service.is_active && is_fresh && state.is_primary && is_up_to_date;
            // A primary that has lost its disk refuses to connect to data that it has not been
            // using. That proves nothing if it has been using the peer's disk from the beginning.
            let is_peer_in_sync = state.link == CopyLink::Connected
                && state.peer_disk == DiskState::UpToDate
                && (is_up_to_date || state.is_primary && self.has_run_on_own_disk);
            // Only a token from before the reading is confirmed. A later one may have been granted
            // after the connection was lost (DR-05).
            self.confirms = partner_token.filter(|_| is_peer_in_sync);
            if is_up_to_date && state.has_met_peer() {
                self.in_sync_at = Some(self.wall_seconds);
            }
            self.is_loss_accepted &= !state.has_met_peer();
            self.was_left_behind &= !state.has_met_peer();
            self.is_mark_contested &= !state.has_met_peer();
        }
        let has_call = !self.new_calls.is_empty() || !self.served_calls.is_empty();
        self.troubles.on_reading(result.as_ref().ok(), has_call);
        self.reconnection.on_reading(now, result.as_ref().ok());
        self.state = Some(result);
    }

    /// Returns the actions that are due.
    pub(crate) fn advance(&mut self, now: Instant, service: ServiceStanding) -> Vec<Action> {
        let is_needed = service.is_assigned || service.has_started;
        if is_needed {
            self.read_if_due(now, service);
        }
        self.advance_own_lock(now, service);
        self.advance_calls(now, service);

        let report = self.report(service).filter(|_| is_needed && service.is_connected);
        if report != self.published {
            self.published = report;
            let terms = report.and_then(|report| report.terms(&self.service).ok());
            self.actions.push(Action::Drbd(DrbdAction::Publish(terms)));
        }
        std::mem::take(&mut self.actions)
    }

    fn read_if_due(&mut self, now: Instant, service: ServiceStanding) {
        if !matches!(self.reading, Reading::DueAt(time) if now >= time) {
            return;
        }
        self.reading = Reading::InProgress { partner_token: self.partner.token, is_fresh: true };
        let chore = self.chore(now, service);
        self.actions.push(Action::Drbd(DrbdAction::Read(chore)));
    }

    fn chore(&mut self, now: Instant, service: ServiceStanding) -> Option<Chore> {
        // A secondary without a disk protects nothing. While it is connected, DRBD does not mark it
        // as outdated, so its partner could not start the service after a reboot (DR-02).
        let is_useless = self.resource().is_some_and(|state| {
            state.disk == DiskState::Missing
                && !state.is_primary
                && state.link != CopyLink::StandAlone
        });
        if is_useless {
            return Some(Chore::Disconnect);
        }
        let is_well = self.settings_problem.is_none() && self.resource().is_some();
        let interval = if is_well { EXAMINE_INTERVAL } else { EXAMINE_RETRY };
        let is_due = self.examined_at.is_none_or(|time| now >= time + interval);
        if !service.is_assigned {
            None
        } else if is_due {
            Some(Chore::Examine)
        } else {
            // A maintenance is the operator's way to keep the copies apart (DR-10).
            let may_connect = is_well && !service.is_in_maintenance;
            (may_connect && self.reconnection.take_turn(now)).then_some(Chore::Connect)
        }
    }

    /// Holds the copy lock for as long as the disk is up to date (DR-04).
    fn advance_own_lock(&mut self, now: Instant, service: ServiceStanding) {
        // DRBD can outdate a disk without calling the partner's handler, for example at `drbdadm
        // disconnect`. The confirmation must not count again if that disk later looks up to date.
        let is_up_to_date = self.resource().is_some_and(|state| state.disk == DiskState::UpToDate);
        let accepts_confirmation = self.accepts_confirmation();
        let runs_service = service.holds_lock || service.has_started;
        if !is_up_to_date || !(service.is_assigned || runs_service) {
            self.release_own_lock();
            return;
        }
        match &mut self.own_lock {
            OwnLock::None if service.is_connected && now >= self.request_from => {
                if self.request(CopyLock::Own) {
                    self.own_lock = OwnLock::Waiting;
                }
            }
            OwnLock::None | OwnLock::Waiting => {}
            // The node that runs the service never gives way. A partner that believes to be primary
            // too has been paused, and its writes must stay frozen.
            OwnLock::Held { token, .. } if self.partner.wanted_token == Some(*token) => {
                if !runs_service {
                    self.log("its copy is falling behind, because replication is interrupted");
                    self.release_own_lock();
                }
            }
            OwnLock::Held { token, is_confirmed } => {
                *is_confirmed |= accepts_confirmation && self.partner.confirms == Some(*token);
            }
        }
    }

    /// A forced promotion does not take the copy lock of a discarded copy, so an old confirmation
    /// may still name its token. Such a copy has to be compared with the peer's disk first (DR-05).
    fn accepts_confirmation(&self) -> bool {
        let (Some(state), Some(pair)) = (self.resource(), &self.pair) else { return false };
        if pair.discarded == Some(pair.own) {
            state.has_met_peer()
        } else {
            state.link == CopyLink::Connected
        }
    }

    /// Requests the partner's copy lock for the calls of the handler (DR-07).
    fn advance_calls(&mut self, now: Instant, service: ServiceStanding) {
        if !self.served_calls.iter().all(|call| call.is_wanted(service)) {
            self.withdraw_partner_request();
        }
        let unwanted: Vec<_> =
            self.new_calls.extract_if(.., |call| !call.is_wanted(service)).collect();
        for call in unwanted {
            self.answer(call, false);
        }
        // A request that is on its way may have been granted before a new call, so that call needs
        // a request of its own.
        if !self.new_calls.is_empty()
            && self.served_calls.is_empty()
            && service.is_connected
            && now >= self.request_from
            && self.request(CopyLock::Partner)
        {
            self.served_calls = std::mem::take(&mut self.new_calls);
        }
    }

    /// Returns false if the nodes of the service are not known yet.
    fn request(&mut self, lock: CopyLock) -> bool {
        let Some(pair) = &self.pair else { return false };
        let owner = if lock == CopyLock::Own { pair.own } else { pair.partner };
        let Ok(terms) = lock_terms(&self.service, owner) else { return false };
        self.actions.push(Action::Drbd(DrbdAction::Request(lock, terms)));
        true
    }

    fn release_own_lock(&mut self) {
        if self.own_lock != OwnLock::None {
            self.own_lock = OwnLock::None;
            self.actions.push(Action::Drbd(DrbdAction::Release(CopyLock::Own)));
        }
    }

    /// The calls that the request was to serve have to wait for the next one.
    fn withdraw_partner_request(&mut self) {
        if !self.served_calls.is_empty() {
            self.new_calls.append(&mut self.served_calls);
            self.actions.push(Action::Drbd(DrbdAction::Release(CopyLock::Partner)));
        }
    }

    fn answer(&mut self, call: Call, may_continue: bool) {
        self.log(if may_continue {
            "continues with this node's copy alone, until the other one has caught up"
        } else {
            "DRBD was refused permission to go on without its peer"
        });
        self.actions.push(Action::Drbd(DrbdAction::Answer { call: call.number, may_continue }));
    }

    fn report(&self, service: ServiceStanding) -> Option<Report> {
        let node = self.pair.as_ref()?.own;
        let Ok(state) = self.state.as_ref()? else {
            return Some(Report { copy: DataCopy::unknown(node), confirms: None, has_mark: false });
        };
        let is_in_use = service.has_started && state.is_primary;
        let copy = DataCopy {
            node,
            state: match copy_state(state, self.evidence()) {
                CopyState::Unconfirmed | CopyState::OutOfDate if is_in_use => CopyState::Current,
                other => other,
            },
            link: state.link,
            synced_percent: state.synced_percent,
            interrupted_at: self.in_sync_at.filter(|_| !state.has_met_peer()),
        };
        let has_mark = self.has_credible_mark() && !state.has_met_peer();
        Some(Report { copy, confirms: self.confirms, has_mark })
    }

    fn log(&mut self, text: &str) {
        self.actions.push(Action::Log(text.to_owned()));
    }
}

fn copy_state(state: &ResourceState, evidence: Option<Evidence>) -> CopyState {
    match (state.disk, evidence) {
        (_, Some(Evidence::Confirmed | Evidence::PeerOutdated)) => CopyState::Current,
        (_, Some(Evidence::Connected)) => CopyState::Unconfirmed,
        (DiskState::Missing | DiskState::Unknown, _) => CopyState::DiskFailed,
        _ if state.link == CopyLink::Connected && state.peer_disk == DiskState::UpToDate => {
            CopyState::Resynchronizing
        }
        (DiskState::Inconsistent, _) => CopyState::Incomplete,
        (DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated, _) => {
            CopyState::OutOfDate
        }
    }
}
