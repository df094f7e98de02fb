//! The *trial* of a service's steps: examines mounts, OCF agents and DRBD resources that are not in
//! the configuration yet, so that a command can refuse steps that would not work. Nothing is
//! started or stopped (KP-36).
//!
//! The trial may be a change to a service that is running on this node. What its present steps have
//! mounted or started is then not a conflict, because they will stop before the new steps start.

use super::{
    Result,
    agent::{Action, Caller},
    device::Device,
    device_watcher, drbd,
    mount::{self, Mounter},
};
use crate::{drbd::Resource, generations};
use cman_config::{Agent, Mount, Step};
use cman_io::{clock, waker::Waker};
use cman_service::{
    inquiry::Line,
    steps::{Finding, StepList, Trial, ocf},
    times::ANSWER_TIME_MAX,
};
use cman_types::Instant;
use std::time::Duration;

/// The time limit for the agents. It is shorter than the deadline for the answer to the command, so
/// that the answer can name an agent that hangs.
const TIME_MAX: Duration = ANSWER_TIME_MAX.saturating_sub(Duration::from_secs(2));

/// Returns the problems of the first step that this node could not run. `running` has the steps
/// that the service is running on this node now.
pub(crate) fn try_out(trial: &Trial, running: Option<&StepList>) -> Vec<String> {
    let cancel = &match Waker::new() {
        Ok(cancel) => cancel,
        Err(error) => return vec![error.to_string()],
    };
    let examiner = Examiner { trial, running, cancel, deadline: clock::now() + TIME_MAX };

    for (index, step) in trial.list.steps.iter().enumerate() {
        let title = trial.list.title(index);
        let finding = match step {
            Step::Mount(mount) => examiner.mount(index, mount),
            Step::Agent(agent) => examiner.agent(index, agent),
            Step::Drbd(name) => {
                let is_running = running.is_some_and(|list| list.steps.contains(step));
                let problems = drbd::try_out(Resource { name, cancel }, trial, is_running)
                    .unwrap_or_else(|problem| vec![problem]);
                if problems.is_empty() {
                    continue;
                }
                return problems.iter().map(|problem| format!("{title}: {problem}")).collect();
            }
            Step::Unit(_) | Step::Postgresql(_) => continue,
        };

        match finding.unwrap_or_else(Finding::Problem) {
            // An unclean step, whose probe has failed, is no reason to refuse. Once it is
            // configured, cman will stop it and probe it again.
            Finding::Stopped | Finding::Unclean(_) | Finding::NoResult => {}
            Finding::Running => {
                let advice = "stop it first, through Pacemaker if that manages it";
                return vec![format!("{title} is already active; {advice}")];
            }
            Finding::Problem(problem) | Finding::TimedOut(problem) => {
                return vec![format!("{title}: {problem}")];
            }
        }
    }
    Vec::new()
}

/// The file system on each device, so that the command can compare them among the nodes (KP-48).
pub(crate) fn file_systems(trial: &Trial) -> impl Iterator<Item = Line> {
    trial.list.mounts().filter_map(|mount| {
        let uuid = generations::uuid_of(&mount.device)?;
        Some(Line::FileSystem { device: mount.device.clone(), uuid })
    })
}

struct Examiner<'a> {
    trial: &'a Trial,
    running: Option<&'a StepList>,
    cancel: &'a Waker,
    deadline: Instant,
}

impl Examiner<'_> {
    fn mount(&self, index: usize, mount: &Mount) -> Result<Finding> {
        let Trial { list, others, .. } = self.trial;
        let mounter = Mounter { mount, list, index, others, cancel: self.cancel };

        // Examine the mount table as it will be after the present steps have been unmounted.
        let mut table = mount::table()?;
        let mut is_used_by_service = false;
        for present in self.running.iter().flat_map(|list| list.mounts()) {
            let device = Device::find(&present.device)?;
            let directory = mount::real_directory(present);
            is_used_by_service |= device.as_ref().is_some_and(|device| device.is_at(&mount.device));
            table.retain(|entry| {
                !entry.directory().starts_with(&directory)
                    && !device.as_ref().is_some_and(|device| device.is_source_of(entry))
            });
        }

        let finding = mounter.examine(&table)?;
        // A device that is not mounted may still be in use in another way. That is no conflict if a
        // present step is the user.
        if finding == Finding::Stopped
            && !is_used_by_service
            && let Some(problem) = device_watcher::use_of(&mount.device)
        {
            return Err(problem);
        }
        if let Some(problem) = mount::unsafe_storage(list, index, self.running.is_some()) {
            return Err(problem);
        }
        mounter.check_content().map(|()| finding)
    }

    fn agent(&self, index: usize, agent: &Agent) -> Result<Finding> {
        let mut caller = Caller::new(agent, &self.trial.list, index, self.cancel);
        caller.deadline = self.deadline;
        let metadata = caller.read_metadata()?;
        if let Some(mismatch) = metadata.mismatch {
            return Err(mismatch);
        }

        // Secret parameters are not sent along with a trial, so some values may be missing.
        let has_all_values = Trial::is_complete(agent);
        if metadata.validates && has_all_values && self.is_prepared(index) {
            caller.validate()?;
        }

        // A *probe* checks that the resource is not running. It would find the resource of a
        // present step running, which is no conflict.
        let mut running = self.running.iter().flat_map(|list| list.agents());
        if running.any(|running| metadata.may_be_same(agent, running)) {
            return Ok(Finding::Stopped);
        }
        match caller.find(Action::Probe) {
            // The probe may have failed only because a secret is missing, or because the present
            // steps are still running. That is no reason to refuse.
            Err(_) if !has_all_values || self.running.is_some() => Ok(Finding::Stopped),
            // The resource may only need a cleanup. In contrast, a timeout, or a rejection of the
            // parameters or of this node, refuses the step.
            Err(failure) if failure.status.is_some_and(|status| !ocf::is_rejection(status)) => {
                Ok(Finding::Unclean(failure.text))
            }
            result => result.map_err(|failure| failure.text),
        }
    }

    /// Whether everything that starts before a step is known to be running on this node. If it is
    /// not, an agent may reject parameters that are correct, such as a path on a disk that is not
    /// mounted yet. The service's IP addresses may start first too, and are never assumed to be
    /// present.
    fn is_prepared(&self, index: usize) -> bool {
        let running = self.running.map_or(&[][..], |list| &list.steps);
        !self.trial.has_addresses_first && running.starts_with(&self.trial.list.steps[..index])
    }
}
