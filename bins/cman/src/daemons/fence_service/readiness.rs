//! The self-checks of the fence service, which notice a problem before a fencing is needed.
//!
//! If the cluster fences at the storage, a node first has to *unfence* itself, which gives it
//! access to the shared disks. After that, two checks run regularly, each in its own thread:
//!
//! - whether the fence devices would let this node fence the others (FR-12);
//! - whether this node still has access to its storage (FR-15).

use crate::fencing::{
    job_thread::JobThread,
    jobs::{Jobs, RESERVATION_WAS_LOST},
};
use cman_client::ipc::fencing::CheckResult;
use cman_config::Parsed;
use cman_io::clock;
use cman_replicated::fencing::{FencingStatus, storage_checks::StorageChecks};
use std::{
    thread::Scope,
    time::{Duration, Instant},
};

/// The interval between two checks of the devices is this time multiplied by the number of nodes.
/// So a device is queried equally often in a cluster of any size.
const INTERVAL_PER_NODE: Duration = Duration::from_secs(20);
/// The pause after a problem, so that its alarm ends soon after the repair.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// A check restores the SCSI reservation of a shared disk if it was lost. The alarm stays for this
/// long afterwards, so that an operator sees it.
const RESERVATION_ALARM_TIME: Duration = Duration::from_secs(3600);

/// The state of both checks. The last two fields belong to the check of the storage, and the others
/// to unfencing and to the check of the devices.
#[derive(Debug)]
pub(super) struct Readiness<'scope> {
    result: CheckResult,
    /// When the next job starts. This is `None` while a job runs.
    due: Option<Instant>,
    /// The job that unfences this node or checks the devices. It yields `None` if a fencing needed
    /// the devices meanwhile.
    job: Option<JobThread<'scope, Option<CheckResult>>>,
    /// When a check last restored a reservation.
    reserved_at: Option<Instant>,
    /// Decides when the storage is checked, and remembers whether this node is cut off from it.
    storage: StorageChecks,
    /// The job that checks whether this node has access to its storage.
    storage_job: Option<JobThread<'scope, Option<bool>>>,
}

impl<'scope> Readiness<'scope> {
    pub(super) fn new(jobs: &Jobs<'_>) -> Self {
        let must_unfence = jobs.parsed.fencing.is_unfenced_at_start(jobs.own);
        let result = if must_unfence { CheckResult::NotUnfenced(None) } else { CheckResult::Ready };
        Self {
            result,
            due: Some(Instant::now()),
            job: None,
            reserved_at: None,
            storage: StorageChecks::default(),
            storage_job: None,
        }
    }

    /// The text that is reported to the other members. It is empty if nothing is wrong.
    pub(super) fn report(&self) -> String {
        let result = self.storage.report(clock::now(), &self.result);
        let has_reserved = self.reserved_at.is_some_and(|at| at.elapsed() < RESERVATION_ALARM_TIME);
        if has_reserved && result == CheckResult::Ready {
            return CheckResult::Impaired(RESERVATION_WAS_LOST.to_owned()).to_string();
        }
        result.to_string()
    }

    /// Schedules a check at once, because the new configuration may have other devices.
    pub(super) fn follow_configuration(&mut self, before: &Parsed, jobs: &Jobs<'_>) {
        // A new device gives this node no access until the node has unfenced itself there. That
        // must not be mistaken for a fencing, which would stop the services on all nodes. So start
        // over with unfencing, unless the node has really been cut off from its storage.
        let [old, new] = [before, &jobs.parsed]
            .map(|parsed| parsed.fencing.of(jobs.own).map(|node| &node.unfence));
        if old != new && !self.storage.is_cut_off() {
            *self = Self::new(jobs);
        }
        self.due = Some(Instant::now());
    }

    /// Collects the results of finished jobs, and starts the jobs that are due. Returns whether a
    /// job is running.
    pub(super) fn advance<'env>(
        &mut self,
        scope: &'scope Scope<'scope, 'env>,
        jobs: &Jobs<'env>,
        status: &FencingStatus,
    ) -> bool {
        if let Some(job) = self.job.take_if(|job| job.is_finished()) {
            self.handle_result(job.result().flatten(), jobs, status);
        }

        let must_unfence = self.result.needs_unfencing();
        // Unfencing has to wait for quorum, and must not undo a fencing of this node.
        let may_start = self.job.is_none() && (!must_unfence || status.may_unfence());
        if may_start && self.due.is_some_and(|due| due <= Instant::now()) {
            self.due = None;
            let jobs = jobs.clone();
            self.job = Some(JobThread::start(scope, jobs.messages, move || {
                if !must_unfence {
                    return jobs.check_devices();
                }
                Some(match jobs.unfence() {
                    Ok(()) => CheckResult::Ready,
                    Err(why) => CheckResult::NotUnfenced(Some(why)),
                })
            }));
        }

        if !must_unfence {
            self.check_storage(scope, jobs, status);
        }
        self.job.is_some() || self.storage_job.is_some()
    }

    /// Stores the result of a job, logs it if it has changed, and schedules the next job.
    fn handle_result(
        &mut self,
        found: Option<CheckResult>,
        jobs: &Jobs<'_>,
        status: &FencingStatus,
    ) {
        if matches!(&found, Some(CheckResult::Impaired(why)) if why == RESERVATION_WAS_LOST) {
            self.reserved_at = Some(Instant::now());
        }

        let pause = match found {
            // The node has just unfenced itself, so the first check of the devices follows at once.
            Some(CheckResult::Ready) if self.result.needs_unfencing() => Duration::ZERO,
            Some(CheckResult::Ready) => {
                INTERVAL_PER_NODE * u32::try_from(status.nodes.len()).unwrap_or(1)
            }
            _ => RETRY_PAUSE,
        };
        // A change of the configuration may have scheduled a job already.
        self.due.get_or_insert(Instant::now() + pause);

        if let Some(result) = found.filter(|result| *result != self.result) {
            let text = if result == CheckResult::Ready {
                "no problem is left"
            } else {
                &result.to_string()
            };
            jobs.messages.write(&format!("Check of this node: {text}."));
            self.result = result;
        }
    }

    fn check_storage<'env>(
        &mut self,
        scope: &'scope Scope<'scope, 'env>,
        jobs: &Jobs<'env>,
        status: &FencingStatus,
    ) {
        // A node that has no devices to unfence itself has no access to check.
        if !jobs.parsed.fencing.is_unfenced_at_start(jobs.own) {
            self.storage = StorageChecks::default();
            self.storage_job = None;
            return;
        }

        self.storage.observe(status, jobs.quorate_since(), jobs.parsed.config.two_node);
        if let Some(job) = self.storage_job.take_if(|job| job.is_finished()) {
            let was_cut_off = self.storage.is_cut_off();
            self.storage.finish(clock::now(), job.result().flatten());
            match (was_cut_off, self.storage.is_cut_off()) {
                (false, true) => jobs.messages.write("This node has lost access to its storage."),
                (true, false) => jobs.messages.write("This node has access to its storage again."),
                _ => {}
            }
        }

        if self.storage_job.is_none()
            && let Some(job) = self.storage.begin_if_due(clock::now(), status)
        {
            let jobs = jobs.clone();
            self.storage_job =
                Some(JobThread::start(scope, jobs.messages, move || jobs.check_storage(job)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CheckResult::{self, *};

    #[test]
    fn each_result_is_printed_and_parsed_back() {
        for (text, result) in [
            ("", Ready),
            ("it can fence each member, but x", Impaired("x".into())),
            ("it is not unfenced yet", NotUnfenced(None)),
            ("it is not unfenced yet: no disk", NotUnfenced(Some("no disk".into()))),
            ("it cannot fence n2", Problem("it cannot fence n2".into())),
        ] {
            assert_eq!(result.to_string(), text);
            assert_eq!(CheckResult::from_report(text.as_bytes()), result);
        }
    }
}
