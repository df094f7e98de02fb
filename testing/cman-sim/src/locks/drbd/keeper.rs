//! What `cman-services` does for the DRBD resource of a service. `Service` makes all decisions.

use cman_replicated::{LockOutcome, LockRequest};
use cman_service::{
    Input, Service,
    drbd::{Chore, CopyLock, DrbdAction, DrbdInput, PartnerView, ResourceState},
    times::POLL_INTERVAL,
};
use cman_types::Instant;
use core::time::Duration;
use std::collections::BTreeMap;

use super::Mirror;
use crate::{
    coverage::CoveragePoint,
    locks::{Surroundings, process::Process},
};

/// `drbdsetup` takes at most this long, and may read the kernel at the very beginning of that time.
const READING_TIME_MAX: Duration = Duration::from_millis(400);

#[derive(Debug, Default)]
pub(in crate::locks) struct KeeperCopy {
    lock_requests: BTreeMap<CopyLock, u64>,
    report_request: Option<u64>,
    /// The results of the reading that is in progress, and when they arrive.
    reading: Option<(Instant, Vec<DrbdInput>)>,
    /// What the last poll of the table has shown. The keeper receives it one interval later.
    polled: Option<PartnerView>,
    polls_at: Instant,
}

impl KeeperCopy {
    pub(in crate::locks) fn disconnect(&mut self) {
        self.lock_requests.clear();
        self.report_request = None;
    }

    /// The input for an event, if that concerns one of the copy locks.
    pub(in crate::locks) fn input_for(&self, id: u64, outcome: &LockOutcome) -> Option<DrbdInput> {
        let (&lock, _) = self.lock_requests.iter().find(|(_, request)| **request == id)?;
        Some(match outcome {
            LockOutcome::Granted(grant) => DrbdInput::Granted(lock, grant.token),
            _ => DrbdInput::Ended(lock),
        })
    }

    /// Passes on the results of a reading and of the table, and new calls of the handler.
    pub(in crate::locks) fn look(
        &mut self,
        service: &mut Service,
        process: &Process,
        around: &mut Surroundings<'_>,
    ) {
        let now = around.now;
        let mut inputs = self.reading.take_if(|(end, _)| now >= *end).unwrap_or_default().1;
        if now >= self.polls_at {
            self.polls_at = now + POLL_INTERVAL / 2;
            inputs.extend(self.polled.take().map(DrbdInput::Table));
            let host = &around.world.hosts[process.host];
            if let Some(daemon) =
                host.running.as_ref().filter(|_| !around.world.is_stalled(process.host))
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
            if core::mem::take(&mut side.has_new_acceptance) {
                inputs.push(DrbdInput::AcceptLoss);
            }
        }
        for input in inputs {
            service.handle(now, Input::Drbd(input));
        }
    }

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
        let ended = match action {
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
        if let Some(id) = ended {
            process.send(LockRequest::Release { id });
        }
    }
}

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
    results.push(DrbdInput::Read(Ok(side.is_up.then_some(ResourceState {
        is_primary: side.is_primary,
        minor: Some(0),
        disk: side.disk,
        link: side.link,
        peer_disk: side.peer_disk,
        synced_percent: None,
        suspension: None,
        is_resync_paused: false,
        has_differences: false,
    }))));
    results
}
