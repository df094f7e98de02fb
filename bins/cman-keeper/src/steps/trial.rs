//! KP-36: examines mounts and agents that are not in the configuration yet. It starts nothing.

use super::{
    Result,
    agent::{Action, Caller},
    device::Device,
    mount::{self, Mounter},
};
use cman_config::{Agent, Mount, Step};
use cman_io::{clock, waker::Waker};
use cman_keeper_core::{
    inquiry::ANSWER_TIME_MAX,
    steps::{Finding, StepList, Trial},
};
use cman_types::Instant;
use std::time::Duration;

/// An agent that hangs is named before the command gives up.
const TIME_MAX: Duration = ANSWER_TIME_MAX.saturating_sub(Duration::from_secs(2));

/// Why this node could not run the steps. `running`: the steps that the service runs here now.
pub(crate) fn try_out(trial: &Trial, running: Option<&StepList>) -> Result<()> {
    let cancel = &Waker::new().map_err(|error| error.to_string())?;
    let examiner = Examiner { trial, running, cancel, deadline: clock::now() + TIME_MAX };
    for (index, step) in trial.list.steps.iter().enumerate() {
        let finding = match step {
            Step::Mount(mount) => examiner.mount(index, mount),
            Step::Agent(agent) => examiner.agent(index, agent),
            Step::Unit(_) => continue,
        };
        match finding.unwrap_or_else(Finding::Problem) {
            Finding::Stopped => {}
            Finding::Running => return Err(format!("{step} is active already; end it first")),
            Finding::Problem(problem) => return Err(format!("{step}: {problem}")),
        }
    }
    Ok(())
}

struct Examiner<'a> {
    trial: &'a Trial,
    running: Option<&'a StepList>,
    cancel: &'a Waker,
    deadline: Instant,
}

impl Examiner<'_> {
    fn mount(&self, index: usize, mount: &Mount) -> Result<Finding> {
        let Trial { list, others } = self.trial;
        let mounter = Mounter { mount, list, index, others, cancel: self.cancel };
        let mut table = mount::table()?;
        // The service unmounts these before it starts with the new steps.
        for present in self.running.iter().flat_map(|list| list.mounts()) {
            let (device, directory) =
                (Device::find(&present.device)?, mount::real_directory(present));
            table.retain(|entry| {
                !entry.directory().starts_with(&directory)
                    && !device.as_ref().is_some_and(|it| it.is_source_of(entry))
            });
        }
        let finding = mounter.examine(&table)?;
        mounter.check_content().map(|()| finding)
    }

    fn agent(&self, index: usize, agent: &Agent) -> Result<Finding> {
        let mut caller = Caller::new(agent, &self.trial.list, index, self.cancel);
        caller.deadline = self.deadline;
        caller.read_metadata()?;
        if !Trial::is_complete(agent) {
            return Ok(Finding::Stopped);
        }
        // An agent calls its parameters wrong when it misses what an earlier step brings.
        let earlier = &self.trial.list.steps[..index];
        if self.running.map_or(&[][..], |list| &list.steps).starts_with(earlier) {
            caller.validate()?;
        }
        Ok(if self.running.is_some() { Finding::Stopped } else { caller.find(Action::Probe) })
    }
}
