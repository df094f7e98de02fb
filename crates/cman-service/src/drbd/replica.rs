//! Decides whether this node's copy of a DRBD resource may be used to start its service, and
//! whether DRBD may go on writing without its peer. This is a state machine without I/O. It is a
//! part of the *keeper*, the program that runs the services of a node.
//!
//! DRBD mirrors a disk between two nodes. If replication is cut and the primary goes on writing,
//! the other copy still looks intact. So a node has to prove that it has missed no write:
//!
//! - Each node holds a cluster lock of its own, its *copy lock*. Every grant of that lock has a new
//!   *token*. The partner *confirms* the token after it has seen the two copies in sync.
//! - A primary that loses its peer freezes all writes, and calls DRBD's *fence-peer handler*, which
//!   asks the keeper. The keeper lets the writes continue only after it has taken the partner's
//!   copy lock away. So a node that still holds a confirmed token has every acknowledged write.
//! - A node that goes on alone stores on its disk that the peer is outdated. This *mark* survives a
//!   reboot, and shows that the node was the last one to write.
//!
//! The keeper queries DRBD's state once a second, which is called a *reading*. Two copies *meet*
//! when they connect and compare their disks. If the only current copy is gone, an operator can
//! *discard* it, and accept the loss of its latest writes.

use super::{DiskState, ResourceState, anomalies::Anomalies, reconnection::Reconnection};
use crate::{
    Action,
    copies::{CopyInput, CopyLocks, LockNews, Report, ServiceStanding},
};
use cman_ipc::copies::{CopyLink, CopyState, DataCopy};
use cman_types::Instant;
use core::time::Duration;

const READ_INTERVAL: Duration = Duration::from_secs(1);
/// How often the settings are checked while all is well.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(30);
/// How often the settings are checked while they are unsafe, or the resource is down.
const EXAMINE_RETRY: Duration = Duration::from_secs(5);
/// DRBD may show a connection for some time after the peer has gone on alone; by default for up to
/// 10.5 s. So a node that has no other evidence waits for this many readings that all show it.
pub(super) const CONNECTED_READINGS_MIN: u32 = 15;

/// An event that concerns the DRBD resource of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrbdInput {
    /// The result of [`Chore::Examine`]: warnings about settings that are merely risky. The error
    /// says what is unsafe, or why the resource could not be brought up.
    Examined(Result<Vec<String>, String>),
    /// The result of a [`DrbdAction::Read`]; `None` if the resource is down.
    Read(Result<Option<ResourceState>, String>),
    /// DRBD has called the fence-peer handler, which waits for a [`DrbdAction::Answer`].
    PeerLost {
        /// Identifies the call.
        call: u64,
        /// Whether the node is primary already. Otherwise it is being promoted.
        is_primary: bool,
    },
}

/// What the caller has to do for the DRBD resource of a service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum DrbdAction {
    /// Reads the state of the resource in the background, after doing the chore if there is one.
    Read(Option<Chore>),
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

/// Why this node may start the service with its copy (DR-06, INV-COPY).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Evidence {
    /// It still holds a copy lock that its partner has confirmed.
    Confirmed,
    /// It was the last one to write, as DRBD's stored mark shows.
    PeerOutdated,
    /// It is connected, so the promotion needs the consent of the peer.
    Connected,
    /// It has no proof, but an operator has accepted the loss of writes.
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

/// A call of the fence-peer handler that is waiting for its answer.
#[derive(Clone, Copy, Debug)]
struct Call {
    number: u64,
    is_promotion: bool,
}

impl Call {
    /// Whether the keeper would still let DRBD go on. A primary may do so until the service has
    /// stopped, because a frozen file system cannot be unmounted. A promotion is refused as soon as
    /// the stop begins, because nothing else can cancel it.
    const fn may_be_allowed(self, service: ServiceStanding) -> bool {
        if self.is_promotion { service.is_active } else { service.has_started }
    }
}

/// This node's copy of the resource of one service.
#[derive(Debug)]
pub(crate) struct Replica {
    resource: String,
    pub(crate) locks: CopyLocks,

    // What DRBD shows.
    reading: Reading,
    /// `None` before the first reading. The error says why there is no state.
    state: Option<Result<ResourceState, String>>,
    /// Whether the next start still has to wait for a fresh reading.
    is_reading_awaited: bool,
    /// How many readings in a row have shown that the copies have met. The count begins anew with
    /// [`Self::read_before_start`].
    connected_readings: u32,
    /// Whether the service has been primary with an up-to-date disk since it was last started.
    has_run_on_own_disk: bool,
    /// Whether the partner has run the service alone since the two copies last met.
    was_left_behind: bool,
    /// Whether both nodes had the mark when the partner last reported. One of the marks is then
    /// false.
    is_mark_contested: bool,
    examined_at: Option<Instant>,
    settings_problem: Option<String>,
    risky_settings: Vec<String>,
    anomalies: Anomalies,
    reconnection: Reconnection,
    pub(crate) wall_seconds: u64,
    /// When the two copies were last seen in sync, in seconds since 1970.
    in_sync_at: Option<u64>,

    /// The token of the partner that this node confirms.
    confirms: Option<u64>,

    // The handler.
    /// The evidence with which the service was last started.
    started_by: Option<Evidence>,
    /// Whether an operator has allowed the next start although this copy may be out of date.
    is_loss_accepted: bool,
    /// The calls of the handler for which the partner's copy lock has yet to be requested.
    new_calls: Vec<Call>,
    /// The calls that are answered when the pending request for that lock is granted.
    calls_awaiting_grant: Vec<Call>,
}

impl Replica {
    pub(crate) fn new(service: &str, resource: &str) -> Self {
        Self {
            resource: resource.to_owned(),
            locks: CopyLocks::new(service),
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
            anomalies: Anomalies::default(),
            reconnection: Reconnection::new(),
            wall_seconds: 0,
            in_sync_at: None,
            confirms: None,
            started_by: None,
            is_loss_accepted: false,
            new_calls: Vec::new(),
            calls_awaiting_grant: Vec::new(),
        }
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

    /// Whether a start has to wait for a fresh reading. A node whose only evidence is its
    /// connection also waits, until the partner confirms its token or enough readings have shown
    /// the connection.
    pub(crate) fn is_start_undecided(&self) -> bool {
        let is_merely_connected = self.evidence() == Some(Evidence::Connected);
        self.is_reading_awaited
            || (is_merely_connected && self.connected_readings < CONNECTED_READINGS_MIN)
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

    /// The warnings for operators. Unsafe settings are among them only while the service is active
    /// here. Otherwise [`Self::obstacle`] reports those.
    pub(crate) fn warnings(&self, is_active: bool) -> impl Iterator<Item = String> {
        let unsafe_settings = if is_active { self.settings_problem.clone() } else { None };
        let urgent = self.anomalies.warning(&self.resource).into_iter().chain(unsafe_settings);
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
        let partner = &self.locks.pair()?.partner_name;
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

    /// Whether this node has the mark, and does not know that its partner has since gone on without
    /// this copy (DR-06, DR-08).
    fn has_credible_mark(&self) -> bool {
        let is_discarded = self.locks.pair().is_some_and(|pair| pair.discarded == Some(pair.own));
        self.resource().is_some_and(ResourceState::is_peer_marked_outdated)
            && !self.was_left_behind
            && !is_discarded
    }

    /// The strongest evidence that lets this node start the service with its copy, if there is any.
    fn evidence(&self) -> Option<Evidence> {
        let state = self.resource()?;
        let pair = self.locks.pair()?;
        if state.disk == DiskState::UpToDate {
            if self.locks.is_confirmed() {
                return Some(Evidence::Confirmed);
            }
            // If both nodes have the mark, it counts only if the operator has discarded the other
            // copy (DR-06).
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
            DrbdInput::PeerLost { call, is_primary } => {
                self.on_handler_call(Call { number: call, is_promotion: !is_primary }, service);
            }
        }
    }

    pub(crate) fn on_copy_input(
        &mut self,
        now: Instant,
        input: &CopyInput,
        service: ServiceStanding,
    ) {
        match self.locks.handle(now, input) {
            Some(LockNews::Seized) => {
                for call in std::mem::take(&mut self.calls_awaiting_grant) {
                    self.answer(call, call.may_be_allowed(service));
                }
            }
            Some(LockNews::LossAccepted) => self.is_loss_accepted = true,
            Some(LockNews::Partner) | None => {}
        }

        if let CopyInput::Table(view) = input {
            self.was_left_behind |= view.runs_alone;
            // If the partner stops reporting, that proves nothing, so the doubt remains.
            if let Some(has_mark) = view.has_mark {
                self.is_mark_contested = has_mark && self.has_credible_mark();
            }
            // The operator accepted only the loss of the writes up to that time. If the partner has
            // the service again, it may write more, so the permission ends.
            self.is_loss_accepted &= !view.has_service;
        }
    }

    fn on_handler_call(&mut self, call: Call, service: ServiceStanding) {
        // If the connection was the only evidence for the start, and is gone before the promotion,
        // this node cannot know what it has missed (DR-07).
        let may_promote = self.started_by.is_some_and(|why| why != Evidence::Connected);
        if call.may_be_allowed(service) && (!call.is_promotion || may_promote) {
            self.locks.log("DRBD cannot reach its peer, and is waiting for permission to go on");
            self.new_calls.push(call);
        } else {
            self.answer(call, false);
        }
    }

    fn on_reading(
        &mut self,
        now: Instant,
        result: Result<Option<ResourceState>, String>,
        service: ServiceStanding,
    ) {
        let Reading::InProgress { partner_token, is_fresh } = self.reading else { return };
        if is_fresh {
            self.reading = Reading::DueAt(now + READ_INTERVAL);
            self.is_reading_awaited = false;
        } else {
            self.reading = Reading::DueAt(now);
        }

        let result = result.and_then(|state| state.ok_or_else(|| "DRBD is down".to_owned()));
        let shows_peer = is_fresh && result.as_ref().is_ok_and(ResourceState::has_met_peer);
        self.connected_readings =
            if shows_peer { self.connected_readings.saturating_add(1) } else { 0 };

        if let Ok(state) = &result {
            let is_up_to_date = state.disk == DiskState::UpToDate;
            self.has_run_on_own_disk |=
                service.is_active && is_fresh && state.is_primary && is_up_to_date;

            // Only a token from before the reading is confirmed. A later one may have been granted
            // after the connection was lost (DR-05).
            self.confirms = if self.is_peer_in_sync(state) { partner_token } else { None };

            if state.has_met_peer() {
                if is_up_to_date {
                    self.in_sync_at = Some(self.wall_seconds);
                }
                // DRBD has now compared the copies, which settles all earlier doubts.
                self.is_loss_accepted = false;
                self.was_left_behind = false;
                self.is_mark_contested = false;
            }
        }

        let has_call = !self.new_calls.is_empty() || !self.calls_awaiting_grant.is_empty();
        self.anomalies.on_reading(result.as_ref().ok(), has_call);
        self.reconnection.on_reading(now, result.as_ref().ok());
        self.state = Some(result);
    }

    /// Whether this state proves that the partner has every write of this node.
    fn is_peer_in_sync(&self, state: &ResourceState) -> bool {
        // A primary whose disk has failed still knows which data is current: it refuses to connect
        // to data that it has not been using. But it must have started on its own, current disk.
        let knows_current_data =
            state.disk == DiskState::UpToDate || (state.is_primary && self.has_run_on_own_disk);
        state.link == CopyLink::Connected
            && state.peer_disk == DiskState::UpToDate
            && knows_current_data
    }

    /// Returns the actions that are due.
    pub(crate) fn advance(&mut self, now: Instant, service: ServiceStanding) -> Vec<Action> {
        let is_needed = service.is_assigned || service.has_started;
        if is_needed {
            self.read_if_due(now, service);
        }
        self.advance_own_lock(now, service);
        self.advance_calls(now, service);

        let report = self.report(service);
        self.locks.finish(service, report)
    }

    fn read_if_due(&mut self, now: Instant, service: ServiceStanding) {
        if !matches!(self.reading, Reading::DueAt(time) if now >= time) {
            return;
        }
        self.reading =
            Reading::InProgress { partner_token: self.locks.partner.token, is_fresh: true };
        let chore = self.chore(now, service);
        self.locks.actions.push(Action::Drbd(DrbdAction::Read(chore)));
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
            // During a maintenance, the operator may want the copies disconnected (DR-10).
            let may_connect = is_well && !service.is_in_maintenance;
            (may_connect && self.reconnection.begin_attempt_if_due(now)).then_some(Chore::Connect)
        }
    }

    /// Holds the copy lock for as long as the disk is up to date (DR-04).
    fn advance_own_lock(&mut self, now: Instant, service: ServiceStanding) {
        // DRBD can outdate a disk without calling the partner's handler, for example at `drbdadm
        // disconnect`. The confirmation must not count again if that disk later looks up to date.
        let is_up_to_date = self.resource().is_some_and(|state| state.disk == DiskState::UpToDate);
        let accepts_confirmation = self.accepts_confirmation();
        if is_up_to_date {
            self.locks.hold_own(now, service, accepts_confirmation);
        } else {
            self.locks.release_own();
        }
    }

    /// Whether a confirmation counts in the present state of the connection. When a copy is
    /// discarded, its copy lock is not taken away, so an old report may still confirm its token.
    /// Such a copy therefore has to meet the peer's disk first (DR-05).
    fn accepts_confirmation(&self) -> bool {
        let (Some(state), Some(pair)) = (self.resource(), self.locks.pair()) else { return false };
        if pair.discarded == Some(pair.own) {
            state.has_met_peer()
        } else {
            state.link == CopyLink::Connected
        }
    }

    /// Requests the partner's copy lock for the calls of the handler (DR-07).
    fn advance_calls(&mut self, now: Instant, service: ServiceStanding) {
        // A call may have to be refused because the service is stopping. Whenever the request has
        // ended, all its calls go back to `new_calls`, where that call is refused below.
        if !self.calls_awaiting_grant.iter().all(|call| call.may_be_allowed(service)) {
            self.locks.stop_seizing();
        }
        if !self.locks.is_seizing() {
            self.new_calls.append(&mut self.calls_awaiting_grant);
        }

        let unwanted: Vec<_> =
            self.new_calls.extract_if(.., |call| !call.may_be_allowed(service)).collect();
        for call in unwanted {
            self.answer(call, false);
        }

        // A new call cannot share a pending request. That request may have been granted before the
        // call was made, and the partner may have got its lock back since. So the call waits for a
        // request of its own.
        if !self.new_calls.is_empty() && !self.locks.is_seizing() {
            self.locks.seize(now, service);
            if self.locks.is_seizing() {
                self.calls_awaiting_grant = std::mem::take(&mut self.new_calls);
            }
        }
    }

    fn answer(&mut self, call: Call, may_continue: bool) {
        self.locks.log(if may_continue {
            "continues with this node's copy alone, until the other one has caught up"
        } else {
            "DRBD was refused permission to go on without its peer"
        });
        self.locks
            .actions
            .push(Action::Drbd(DrbdAction::Answer { call: call.number, may_continue }));
    }

    /// What this node tells the cluster about its copy; `None` before the first reading.
    fn report(&self, service: ServiceStanding) -> Option<Report> {
        let node = self.locks.pair()?.own;
        let Ok(state) = self.state.as_ref()? else {
            return Some(Report::new(DataCopy::unknown(node)));
        };
        let is_in_use = service.has_started && state.is_primary;
        let copy = DataCopy {
            node,
            state: match copy_state(state, self.evidence()) {
                // The service is writing to this copy, so it is current without further evidence.
                CopyState::Unconfirmed | CopyState::OutOfDate if is_in_use => CopyState::Current,
                other => other,
            },
            link: state.link,
            synced_percent: state.synced_percent,
            interrupted_at: if state.has_met_peer() { None } else { self.in_sync_at },
        };
        // While the copies are connected, `peer_disk` is the peer's present state, not the mark.
        let has_mark = self.has_credible_mark() && !state.has_met_peer();
        Some(Report { confirms: self.confirms, has_mark, ..Report::new(copy) })
    }
}

/// The state of this node's copy as operators see it.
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
