//! *Unfences* a node: gives it back the access, usually to shared storage, that a fencing has taken
//! away.

use crate::fencing::{
    agent::{Supervisor, allow_always},
    agent_runs::AgentRunner,
    claim,
    report::StepReport,
};
use cman_replicated::fencing::Standing;
use cman_tool_support::Failure;
use std::time::Duration;

impl AgentRunner<'_> {
    /// Unfences the node for an administrator or a program. The members are told first, so that
    /// none of them regards a node as fenced that has access again (FR-03).
    pub(crate) fn unfence_on_request(&mut self) -> Result<(), Failure> {
        self.ensure_key_is_own()?;

        let gives_access = !self.request.dry_run
            && self.target.unfence_devices().is_ok_and(|devices| !devices.is_empty());
        if gives_access && self.state().is_some_and(|state| state.standing == Standing::Fenced) {
            let name = &self.target.node.name;
            self.refuse_unless_forced(
                format!(
                    "{name} has not returned since it was fenced: its old programs may write again."
                ),
                "Restart it first, or add --force.",
            )?;
        }

        if !self.request.dry_run
            && let Ok(mut daemon) = claim::connect(&self.request.run_dir)
            && let Err(error) = daemon.report_unfencing(self.target.node.id)
        {
            self.warn(format!("The unfencing is not recorded. {error}"));
        }
        self.unfence(&mut allow_always)
    }

    /// Gives the node access again. All devices are tried, even if one fails.
    pub(crate) fn unfence(&mut self, supervisor: &mut dyn Supervisor) -> Result<(), Failure> {
        let target = self.target;
        let name = &target.node.name;
        let devices = target.unfence_devices()?;
        let mut failed = Vec::new();
        for device in devices {
            let action = device.action().unwrap_or("on");
            let planned = StepReport::planned(None, device, Some(action), Duration::ZERO);
            if self.request.dry_run {
                self.plan(planned);
            } else if !self.run(planned, device, supervisor).is_success() {
                failed.push(device.name());
            }
        }

        if self.request.dry_run {
            return Ok(());
        }
        if !failed.is_empty() {
            let sentence = format!("{name} is not unfenced at {}.", failed.join(", "));
            return Err(Failure::new(sentence, "Solve the problems that are reported."));
        }
        self.report.text = match devices.len() {
            0 => format!("{name} needs no unfencing: the configuration has none for it.\n"),
            _ => format!("{name} was unfenced.\n"),
        };
        Ok(())
    }
}
