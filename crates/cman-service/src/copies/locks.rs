//! The two copy locks of a service, as the keeper of one node handles them (DR-04, DR-05, DR-07).
//!
//! A node holds its own copy lock while its copy is intact. Every grant has a new *token*, which
//! the partner *confirms* after it has seen that this copy has everything. A node that wants to
//! write alone first *seizes* the copy lock of its partner, which ends that confirmation for good.
//!
//! What "intact" and "has everything" mean depends on the kind of replication, so the caller
//! decides that.

use super::{CopyAction, CopyInput, CopyLock, Pair, PartnerView, Report, ServiceStanding};
use crate::Action;
use cman_types::{
    Instant,
    lock::{LockKind, LockName, LockTerms},
};
use core::time::Duration;

/// The pause before a copy lock is requested again, in case the daemon keeps refusing it.
const REQUEST_RETRY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OwnLock {
    None,
    Waiting,
    Held { token: u64, is_confirmed: bool },
}

/// What an input means for the caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockNews {
    /// [`CopyLocks::partner`] has changed.
    Partner,
    /// The partner's confirmation has ended, so this node may write alone.
    Seized,
    LossAccepted,
}

#[derive(Debug)]
pub(crate) struct CopyLocks {
    service: String,
    /// The nodes of the service. They are kept when the service is removed from the configuration,
    /// because its final stop may still need the partner's lock.
    pair: Option<Pair>,
    pub(crate) partner: PartnerView,
    own_lock: OwnLock,
    /// Whether a request for the partner's lock is waiting.
    is_seizing: bool,
    /// The earliest time for the next request.
    request_from: Instant,
    /// The report about this copy that the cluster has at present.
    published: Option<Report>,
    /// The actions of the whole state machine of the copy, which have to stay in one order.
    pub(crate) actions: Vec<Action>,
}

impl CopyLocks {
    pub(crate) fn new(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            pair: None,
            partner: PartnerView::default(),
            own_lock: OwnLock::None,
            is_seizing: false,
            request_from: Instant::ZERO,
            published: None,
            actions: Vec::new(),
        }
    }

    pub(crate) const fn pair(&self) -> Option<&Pair> {
        self.pair.as_ref()
    }

    pub(crate) fn set_pair(&mut self, pair: &Pair) {
        // A confirmation says nothing about the writes of a different partner.
        if self.pair.as_ref().is_some_and(|old| old.partner != pair.partner) {
            self.release_own();
            self.stop_seizing();
        }
        self.pair = Some(pair.clone());
    }

    /// The connection to the daemon has closed, and all requests have ended with it.
    pub(crate) fn disconnect(&mut self) {
        self.own_lock = OwnLock::None;
        self.is_seizing = false;
        self.partner = PartnerView::default();
        self.published = None;
    }

    /// Whether this node still holds a grant that its partner has confirmed.
    pub(crate) const fn is_confirmed(&self) -> bool {
        matches!(self.own_lock, OwnLock::Held { is_confirmed: true, .. })
    }

    pub(crate) const fn is_seizing(&self) -> bool {
        self.is_seizing
    }

    pub(crate) fn handle(&mut self, now: Instant, input: &CopyInput) -> Option<LockNews> {
        match *input {
            CopyInput::Table(view) => {
                let has_changed = core::mem::replace(&mut self.partner, view) != view;
                return has_changed.then_some(LockNews::Partner);
            }
            CopyInput::AcceptLoss => return Some(LockNews::LossAccepted),
            CopyInput::Granted(CopyLock::Own, token) => {
                self.own_lock = OwnLock::Held { token, is_confirmed: false };
            }
            // The partner's earlier grant has now ended for good, and its confirmation with it. So
            // there is no need to keep the lock (DR-07).
            CopyInput::Granted(CopyLock::Partner, _) => {
                let was_wanted = self.is_seizing;
                self.stop_seizing();
                return was_wanted.then_some(LockNews::Seized);
            }
            CopyInput::Ended(lock) => {
                self.request_from = now + REQUEST_RETRY;
                match lock {
                    CopyLock::Own => self.release_own(),
                    CopyLock::Partner => self.stop_seizing(),
                }
            }
        }
        None
    }

    /// Holds the own lock, and notices its confirmation. The caller may only do so while the copy
    /// is intact, and calls [`Self::release_own`] otherwise (DR-04).
    pub(crate) fn hold_own(
        &mut self,
        now: Instant,
        service: ServiceStanding,
        accepts_confirmation: bool,
    ) {
        let runs_service = service.holds_lock || service.has_started;
        if !service.is_assigned && !runs_service {
            return self.release_own();
        }

        match &mut self.own_lock {
            OwnLock::None => {
                if self.request(now, service, CopyLock::Own) {
                    self.own_lock = OwnLock::Waiting;
                }
            }
            OwnLock::Waiting => {}
            // The partner asks for this lock because it wants to write alone. If this node runs the
            // service, it keeps the lock: such a partner was paused and replaced, and its writes
            // must not go on.
            OwnLock::Held { token, .. } if self.partner.wanted_token == Some(*token) => {
                if !runs_service {
                    self.log("its copy no longer counts as current, until it has caught up");
                    self.release_own();
                }
            }
            OwnLock::Held { token, is_confirmed } => {
                *is_confirmed |= accepts_confirmation && self.partner.confirms == Some(*token);
            }
        }
    }

    pub(crate) fn release_own(&mut self) {
        if self.own_lock != OwnLock::None {
            self.own_lock = OwnLock::None;
            self.actions.push(Action::Copy(CopyAction::Release(CopyLock::Own)));
        }
    }

    /// Requests the partner's lock, unless that is under way or not possible yet.
    /// [`LockNews::Seized`] follows.
    pub(crate) fn seize(&mut self, now: Instant, service: ServiceStanding) {
        if !self.is_seizing {
            self.is_seizing = self.request(now, service, CopyLock::Partner);
        }
    }

    pub(crate) fn stop_seizing(&mut self) {
        if core::mem::take(&mut self.is_seizing) {
            self.actions.push(Action::Copy(CopyAction::Release(CopyLock::Partner)));
        }
    }

    /// Returns whether the request was made.
    fn request(&mut self, now: Instant, service: ServiceStanding, lock: CopyLock) -> bool {
        if !service.is_connected || now < self.request_from {
            return false;
        }
        let Some(pair) = &self.pair else { return false };
        let owner = if lock == CopyLock::Own { pair.own } else { pair.partner };
        let Ok(name) = LockName::of_copy(&self.service, owner) else { return false };

        // The kind of a lock decides how long the next holder waits for a former one that was lost.
        // No work runs under this lock, so it has the kind with the shortest wait, `Address`. In
        // particular, writes do not have to wait until a dead standby has been fenced.
        let terms = LockTerms { kind: LockKind::Address, ..LockTerms::new(name) };
        self.actions.push(Action::Copy(CopyAction::Request(lock, terms)));
        true
    }

    /// Publishes the report about this copy if it has changed, and returns all due actions.
    pub(crate) fn finish(
        &mut self,
        service: ServiceStanding,
        report: Option<Report>,
    ) -> Vec<Action> {
        let is_wanted = service.is_connected && (service.is_assigned || service.has_started);
        let report = if is_wanted { report } else { None };
        if report != self.published {
            self.published = report;
            let terms = report.and_then(|report| report.terms(&self.service).ok());
            self.actions.push(Action::Copy(CopyAction::Publish(terms)));
        }
        core::mem::take(&mut self.actions)
    }

    pub(crate) fn log(&mut self, text: impl Into<String>) {
        self.actions.push(Action::Log(text.into()));
    }
}
