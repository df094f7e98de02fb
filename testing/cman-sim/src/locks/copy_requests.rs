//! What the *keeper*, `cman-services`, does in the table of locks for a service that has a *copy*
//! of its data on each of two nodes. This is the same for DRBD and for PostgreSQL.
//!
//! The keeper requests *copy locks*, by which a node proves that its copy has missed no write. It
//! also publishes a report about its copy, and reads that of its partner. The real [`Service`]
//! makes all decisions.

use cman_replicated::{LockOutcome, LockRequest};
use cman_service::{
    Input, Service,
    copies::{CopyAction, CopyInput, CopyLock, PartnerView},
};
use cman_types::{Instant, lock::SERVICE_PREFIX};
use std::collections::BTreeMap;

use super::{Surroundings, keeper::TABLE_DELAY_MAX, process::Process};

/// The state of that I/O for one service.
#[derive(Debug, Default)]
pub(super) struct CopyRequests {
    /// The ids of the requests for the copy locks.
    locks: BTreeMap<CopyLock, u64>,
    /// The id of the lock request that carries the report.
    report: Option<u64>,
    /// What the last poll of the table of locks has shown about the partner. The service receives
    /// it one poll later, which simulates the delay of the reply.
    polled: Option<PartnerView>,
    polls_at: Instant,
}

impl CopyRequests {
    /// Forgets the lock requests, which have ended with the connection to the daemon.
    pub(super) fn disconnect(&mut self) {
        self.locks.clear();
        self.report = None;
    }

    /// Translates the outcome of the lock request `id` for the service. Returns `None` unless that
    /// is a request for a copy lock.
    pub(super) fn input_for(&self, id: u64, outcome: &LockOutcome) -> Option<CopyInput> {
        let (&lock, _) = self.locks.iter().find(|(_, request)| **request == id)?;
        Some(match outcome {
            LockOutcome::Granted(grant) => CopyInput::Granted(lock, grant.token),
            _ => CopyInput::Ended(lock),
        })
    }

    /// Passes on what the table of locks shows about the partner, if that is due.
    pub(super) fn poll(&mut self, service: &mut Service, host: usize, around: &Surroundings<'_>) {
        let now = around.now;
        if now < self.polls_at {
            return;
        }

        // A result takes two polls to reach the service, so each gets half of the interval.
        self.polls_at = now + TABLE_DELAY_MAX / 2;
        if let Some(view) = self.polled.take() {
            service.handle(now, Input::Copy(CopyInput::Table(view)));
        }
        if let Some(daemon) = &around.world.hosts[host].running
            && !around.world.is_stalled(host)
        {
            let locks = daemon.node.locks(now, SERVICE_PREFIX);
            let mut views = PartnerView::all(&locks, around.world.hosts[host].node);
            self.polled = Some(views.remove(&service.work().name).unwrap_or_default());
        }
    }

    /// Carries out an action of the service. `last_id` is the id of the keeper's latest lock
    /// request.
    pub(super) fn perform(&mut self, action: CopyAction, process: &mut Process, last_id: &mut u64) {
        let mut request = |terms| {
            *last_id += 1;
            process.send(LockRequest::Acquire { id: *last_id, terms });
            *last_id
        };

        let obsolete_request = match action {
            CopyAction::Request(lock, terms) => self.locks.insert(lock, request(terms)),
            CopyAction::Release(lock) => self.locks.remove(&lock),
            CopyAction::Publish(terms) => core::mem::replace(&mut self.report, terms.map(request)),
        };
        if let Some(id) = obsolete_request {
            process.send(LockRequest::Release { id });
        }
    }
}
