//! Examines mounts and agents that are not in the configuration yet, so that a command can refuse
//! steps that would not work. Nothing is started (KP-36).

use super::{
    Result,
    agent::{Action, Caller},
    device::Device,
    device_watcher, drbd,
    mount::{self, Mounter},
};
use crate::drbd::Resource;
use cman_config::{Agent, Mount, Step};
use cman_io::{clock, waker::Waker};
use cman_service::{
    steps::{Finding, StepList, Trial, ocf},
    times::ANSWER_TIME_MAX,
};
use cman_types::Instant;
use std::time::Duration;

/// Shorter than the time limit for the answer, so that the answer can name an agent that hangs.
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
            Step::Unit(_) => continue,
        };
        match finding.unwrap_or_else(Finding::Problem) {
            // The keeper will stop an unclean step, and probe it again. A trial changes nothing.
            Finding::Stopped | Finding::Unclean(_) | Finding::NoResult => {}
            Finding::Running => return vec![format!("{title} is already active; stop it first")],
            Finding::Problem(problem) | Finding::TimedOut(problem) => {
                return vec![format!("{title}: {problem}")];
            }
        }
    }
    Vec::new()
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
        let mut table = mount::table()?;
        let mut is_own = false;
        // The service unmounts these before it starts with the new steps.
        for present in self.running.iter().flat_map(|list| list.mounts()) {
            let device = Device::find(&present.device)?;
            let directory = mount::real_directory(present);
            is_own |= device.as_ref().is_some_and(|device| device.is_at(&mount.device));
            table.retain(|entry| {
                !entry.directory().starts_with(&directory)
                    && !device.as_ref().is_some_and(|device| device.is_source_of(entry))
            });
        }
        let finding = mounter.examine(&table)?;
        if finding == Finding::Stopped
            && !is_own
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
        let is_complete = Trial::is_complete(agent);
        if metadata.validates && is_complete && self.is_prepared(index) {
            caller.validate()?;
        }
        let mut running = self.running.iter().flat_map(|list| list.agents());
        if running.any(|running| metadata.may_be_same(agent, running)) {
            return Ok(Finding::Stopped);
        }
        match caller.find(Action::Probe) {
            // The missing secret or the present steps may be the cause.
            Err(_) if !is_complete || self.running.is_some() => Ok(Finding::Stopped),
            Err(failure) if failure.status.is_some_and(|status| !ocf::is_rejection(status)) => {
                Ok(Finding::Unclean(failure.text))
            }
            result => result.map_err(|failure| failure.text),
        }
    }

    /// Whether everything that starts before a step is known to be running on this node. If it is
    /// not, an agent may reject parameters that are correct.
    fn is_prepared(&self, index: usize) -> bool {
        let running = self.running.map_or(&[][..], |list| &list.steps);
        !self.trial.has_addresses_first && running.starts_with(&self.trial.list.steps[..index])
    }
}
