//! Asks the fence devices of a node for its state.

use crate::fencing::{
    agent::{Outcome, Supervisor, always, is_installed, knows_metadata, missing},
    agent_runs::{AgentRunner, describe},
    report::StepReport,
    request::Origin,
};
use crate::ui::messages::Messages;
use cman_client::ipc::fencing::Standing;
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT};
use cman_tool_support::Failure;
use std::{fmt::Write, time::Duration};

/// For routine questions, whose answers would only fill the log.
pub(crate) const SILENT: &Messages = &Messages { print: false, log: false };

/// What a device says about a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    On,
    Off,
    /// It answers, and does not tell the state.
    Reachable,
    /// Its agent is not known to have a harmless action.
    NotAsked,
    /// Its agent fails to describe itself.
    Undescribed,
    Failed,
}

impl AgentRunner<'_> {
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
            return Err(Failure::new(sentence, "See `cman config check`."));
        }
        if has_failed {
            let sentence = format!("Not all fence devices of {name} can be used.");
            return Err(Failure::new(sentence, "Solve the problems that are reported."));
        }
        Ok(())
    }

    /// Asks one device.
    pub(crate) fn ask(
        &mut self,
        method: Option<&str>,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> Answer {
        if self.request.origin == Origin::Automatic && !knows_metadata(device.agent()) {
            return Answer::NotAsked;
        }
        let Some(description) = describe(device, self.signals) else { return Answer::Undescribed };
        let Some(action) = ["status", "monitor"].into_iter().find(|it| description.has(it)) else {
            return Answer::NotAsked;
        };
        let planned = StepReport::planned(method, device, Some(action), Duration::ZERO);
        let Outcome::Ended(status) = self.run(planned, device, supervisor) else {
            return Answer::Failed;
        };
        match (action, status.code()) {
            ("status", Some(0)) => Answer::On,
            ("status", Some(2)) => Answer::Off,
            (_, Some(0)) => Answer::Reachable,
            _ => Answer::Failed,
        }
    }

    /// Reports the answer of one device. Returns whether there is one.
    fn device_status(&mut self, method: &FenceMethod, device: &FenceDevice) -> bool {
        let agent = device.agent();
        let state = match self.ask(Some(&method.name), device, &mut always) {
            Answer::On
                if agent == GUARD_AGENT && self.state().is_some_and(|it| it.guard_ms.is_none()) =>
            {
                let name = &self.target.node.name;
                let is_member = self.state().is_some_and(|node| node.standing == Standing::Member);
                let problem = if is_member {
                    format!("{name} has no guard, or its watchdog has failed its test")
                } else {
                    format!("{name} is absent, and it is not known whether its watchdog is armed")
                };
                self.warn(format!("{problem}, so {agent} would fail."));
                return false;
            }
            Answer::On => Some("on"),
            Answer::Off => Some("off"),
            Answer::Reachable => None,
            Answer::Failed => return false,
            Answer::NotAsked | Answer::Undescribed => {
                let unknown = format!(
                    "{agent} (device {}) is not asked: `{agent} -o metadata` fails or lists no \
                     action `status`, so it might fence the node instead.",
                    device.name()
                );
                self.warn(if is_installed(agent) { unknown } else { missing(agent) });
                return false;
            }
        };
        if let Some(step) = self.report.steps.last_mut() {
            step.state = state;
        }
        let shown = state.unwrap_or("reachable");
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
