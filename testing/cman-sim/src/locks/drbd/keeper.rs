//! The I/O that `cman-services`, the *keeper*, does for the DRBD resource of a service. The real
//! [`Service`] makes all decisions.
//!
//! The keeper reads DRBD's state from the kernel, and publishes a report about its copy in the
//! cluster's table of locks. It also requests *copy locks*, by which a node proves that its copy
//! has missed no write. And it answers the *handler*, the program that DRBD calls before it
//! continues without its peer.

use cman_replicated::{LockOutcome, LockRequest};
use cman_service::{
    Input, Service,
    drbd::{Chore, CopyLock, DrbdAction, DrbdInput, PartnerView, ResourceState},
};
use cman_types::Instant;
use core::time::Duration;
use std::collections::BTreeMap;

use super::Mirror;
use crate::{
    coverage::CoveragePoint,
    locks::{Surroundings, keeper::TABLE_DELAY_MAX, process::Process},
};

/// `drbdsetup` takes at most this long, and may read the kernel at the very beginning of that time.
const READING_TIME_MAX: Duration = Duration::from_millis(400);

/// The state of that I/O for one service.
#[derive(Debug, Default)]
pub(in crate::locks) struct KeeperCopy {
    /// The ids of the requests for the copy locks.
    lock_requests: BTreeMap<CopyLock, u64>,
    /// The id of the lock request that carries the report.
    report_request: Option<u64>,
    /// The results of the reading that is in progress, and when they arrive.
    reading: Option<(Instant, Vec<DrbdInput>)>,
    /// What the last poll of the table of locks has shown about the partner. The service receives
    /// it one poll later, which simulates the delay of the reply.
    polled: Option<PartnerView>,
    polls_at: Instant,
}

impl KeeperCopy {
    /// Forgets the lock requests, which have ended with the connection to the daemon.
    pub(in crate::locks) fn disconnect(&mut self) {
        self.lock_requests.clear();
        self.report_request = None;
    }

    /// Translates the outcome of the lock request `id` for the service. Returns `None` unless that
    /// is a request for a copy lock.
    pub(in crate::locks) fn input_for(&self, id: u64, outcome: &LockOutcome) -> Option<DrbdInput> {
        let (&lock, _) = self.lock_requests.iter().find(|(_, request)| **request == id)?;
        Some(match outcome {
            LockOutcome::Granted(grant) => DrbdInput::Granted(lock, grant.token),
            _ => DrbdInput::Ended(lock),
        })
    }

    /// Passes on a finished reading, the partner's state, and new calls of the handler.
    pub(in crate::locks) fn poll(
        &mut self,
        service: &mut Service,
        process: &Process,
        around: &mut Surroundings<'_>,
    ) {
        let now = around.now;
        let mut inputs = self.reading.take_if(|(end, _)| now >= *end).unwrap_or_default().1;

        if now >= self.polls_at {
            // A result takes two polls to reach the service, so each gets half of the interval.
            self.polls_at = now + TABLE_DELAY_MAX / 2;
            inputs.extend(self.polled.take().map(DrbdInput::Table));
            let host = &around.world.hosts[process.host];
            if let Some(daemon) = &host.running
                && !around.world.is_stalled(process.host)
            {
                let mut views = PartnerView::all(&daemon.node.locks(now, "service/"), host.node);
                self.polled = Some(views.remove(&service.work().name).unwrap_or_default());
            }
        }

        if let Some(mirror) = &mut around.mirror {
            let side = &mut mirror.sides[process.host];
            for call in side.calls.iter_mut().filter(|call| !call.is_delivered) {
                call.is_delivered = true;
                inputs.push(DrbdInput::PeerLost {
                    call: call.number,
                    is_primary: !call.is_promotion,
                });
            }
            // An operator has agreed to use this copy, and to lose the writes that it lacks.
            if core::mem::take(&mut side.has_new_acceptance) {
                inputs.push(DrbdInput::AcceptLoss);
            }
        }

        for input in inputs {
            service.handle(now, Input::Drbd(input));
        }
    }

    /// Carries out an action of the service. `last_id` is the id of the keeper's latest lock
    /// request.
    pub(in crate::locks) fn perform(
        &mut self,
        action: DrbdAction,
        process: &mut Process,
        last_id: &mut u64,
        around: &mut Surroundings<'_>,
    ) {
        let Some(mirror) = &mut around.mirror else { return };
        let host = process.host;
        let mut request = |terms| {
            *last_id += 1;
            process.send(LockRequest::Acquire { id: *last_id, terms });
            *last_id
        };

        let obsolete_request = match action {
            DrbdAction::Read(chore) => {
                let end = around.now + around.chance.at_most(READING_TIME_MAX);
                self.reading = Some((end, read(mirror, host, chore)));
                None
            }
            DrbdAction::Answer { call, may_continue } => {
                if mirror.sides[host].answer(call, may_continue) {
                    around.world.coverage.count_one(CoveragePoint::LoneWriters);
                }
                None
            }
            DrbdAction::Request(lock, terms) => self.lock_requests.insert(lock, request(terms)),
            DrbdAction::Release(lock) => self.lock_requests.remove(&lock),
            DrbdAction::Publish(terms) => {
                core::mem::replace(&mut self.report_request, terms.map(request))
            }
        };
        if let Some(id) = obsolete_request {
            process.send(LockRequest::Release { id });
        }
    }
}

/// Runs the `drbdadm` command that goes with a reading, if there is one, and then reads DRBD's
/// state.
fn read(mirror: &mut Mirror, host: usize, chore: Option<Chore>) -> Vec<DrbdInput> {
    let mut results = Vec::new();
    match chore {
        Some(Chore::Examine) => {
            let is_up = mirror.sides[host].bring_up();
            let result =
                if is_up { Ok(Vec::new()) } else { Err("`drbdadm up r0` has failed".to_owned()) };
            results.push(DrbdInput::Examined(result));
        }
        Some(Chore::Disconnect) => mirror.disconnect(host),
        Some(Chore::Connect) => mirror.reconnect(host),
        None => {}
    }

    let side = &mirror.sides[host];
    let state = ResourceState {
        is_primary: side.is_primary,
        minor: Some(0),
        disk: side.disk,
        link: side.link,
        peer_disk: side.peer_disk,
        synced_percent: None,
        suspension: None,
        is_resync_paused: false,
        has_differences: false,
    };
    results.push(DrbdInput::Read(Ok(if side.is_up { Some(state) } else { None })));
    results
}
