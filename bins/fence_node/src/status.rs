//! Asks the fence devices of a node for its state.

use crate::{
    agent::{Outcome, is_installed, missing},
    agent_runs::Work,
    report::StepReport,
};
use cman_cli::Failure;
use cman_config::{FenceDevice, FenceMethod};
use std::{fmt::Write, time::Duration};

impl Work<'_> {
    /// Asks each device of the node for its state.
    pub(crate) fn status(&mut self) -> Result<(), Failure> {
        let target = self.target;
        let mut queried: Vec<&FenceDevice> = Vec::new();
        let mut has_failed = false;
        for method in target.methods()? {
            let Some(devices) = self.devices(method) else {
                has_failed = true;
                continue;
            };
            for device in devices {
                if !queried.iter().any(|other| is_same(other, device)) {
                    queried.push(device);
                    has_failed |= !self.device_status(method, device);
                }
            }
        }
        let name = &target.node.name;
        if queried.is_empty() {
            let sentence = format!("{name} has no fence device that could be asked.");
            return Err(Failure::new(sentence, "See `ccs_tool check`."));
        }
        if has_failed {
            let sentence = format!("Not all fence devices of {name} can be used.");
            return Err(Failure::new(sentence, "Solve the problems that are reported."));
        }
        Ok(())
    }

    /// Asks one device. Returns whether it answered.
    fn device_status(&mut self, method: &FenceMethod, device: &FenceDevice) -> bool {
        let description = self.describe(device).unwrap_or_default();
        let Some(action) = ["status", "monitor"].into_iter().find(|it| description.has(it)) else {
            let agent = device.agent();
            if !is_installed(agent) {
                self.warn(missing(agent));
                return false;
            }
            self.warn(format!(
                "{agent} (device {}) is not asked: `{agent} -o metadata` lists no action `status`, \
                 so it might fence the node instead.",
                device.name()
            ));
            return false;
        };
        let planned = StepReport::planned(Some(&method.name), device, Some(action), Duration::ZERO);
        let outcome = self.run(planned, device);
        let state = match &outcome {
            Outcome::Ended(status) if action == "status" && status.success() => Some("on"),
            Outcome::Ended(status) if action == "status" && status.code() == Some(2) => Some("off"),
            _ => None,
        };
        if let Some(step) = self.report.steps.last_mut() {
            step.state = state;
        }
        let shown = match state {
            Some(state) => state,
            None if outcome.is_success() => "reachable",
            None => return false,
        };
        let line = (&method.name, device.name(), device.agent());
        // Writing to a string cannot fail.
        let _ = writeln!(self.report.text, "{}: {} ({}): {shown}", line.0, line.1, line.2);
        true
    }
}

/// Whether two uses of a device ask the same question: a method may name a device twice, to switch
/// off and on.
fn is_same(one: &FenceDevice, other: &FenceDevice) -> bool {
    one.name() == other.name() && one.options().eq(other.options())
}
