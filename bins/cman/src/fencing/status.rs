//! Asks the fence devices of a node whether the node is on or off.
//!
//! An agent that does not know the action `status` might fence the node instead. So an agent is
//! asked only if its metadata lists a harmless action.

use crate::fencing::{
    agent::{Outcome, Supervisor, allow_always, is_installed, knows_metadata, missing},
    agent_runs::{AgentRunner, STATUS_OFF, describe},
    coverage::{self, Coverage},
    report::StepReport,
    request::Origin,
};
use crate::ui::messages::Messages;
use cman_client::ipc::fencing::Standing;
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT};
use cman_tool_support::Failure;
use std::{fmt::Write, time::Duration};

/// Discards all messages. This is for routine queries, whose answers would only fill the log.
pub(crate) const SILENT: &Messages = &Messages { print: false, log: false };

/// What a device says about a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    On,
    Off,
    /// The device answers, but does not tell the state.
    Reachable,
    /// The agent is not known to have a harmless action, so it was not run.
    NotAsked,
    /// The agent fails to print its metadata.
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
            if let Some(Coverage::Incomplete(gap)) = coverage::of(target, method) {
                self.warn(format!("Method {} does not count: {gap}.", method.name));
                has_failed = true;
            }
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
        // Even the request for metadata could make a simple script fence the node. So an unattended
        // check runs an agent only if its file shows that it understands that request.
        if self.request.origin == Origin::Automatic && !knows_metadata(device.agent()) {
            return Answer::NotAsked;
        }
        let Some(description) = describe(device, self.signals) else { return Answer::Undescribed };
        let Some(action) = ["status", "monitor"].into_iter().find(|action| description.has(action))
        else {
            return Answer::NotAsked;
        };

        let planned = StepReport::planned(method, device, Some(action), Duration::ZERO);
        let Outcome::Ended(status) = self.run(planned, device, supervisor) else {
            return Answer::Failed;
        };
        match (action, status.code()) {
            ("status", Some(0)) => Answer::On,
            ("status", Some(STATUS_OFF)) => Answer::Off,
            (_, Some(0)) => Answer::Reachable,
            _ => Answer::Failed,
        }
    }

    /// Asks one device, and adds its answer to the report. Returns whether the device is usable.
    fn device_status(&mut self, method: &FenceMethod, device: &FenceDevice) -> bool {
        let agent = device.agent();
        let state = match self.ask(Some(&method.name), device, &mut allow_always) {
            // The guard is the program that holds a node's watchdog. Its agent can fence the node
            // only if the cluster knows that the guard is armed, which `guard_ms` shows.
            Answer::On
                if agent == GUARD_AGENT
                    && self.state().is_some_and(|node| node.guard_ms.is_none()) =>
            {
                let name = &self.target.node.name;
                let is_member = self.state().is_some_and(|node| node.standing == Standing::Member);
                let problem = if is_member {
                    format!("{name} has no guard, or its watchdog does not count as fencing")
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
        // Writing to a string cannot fail.
        let _ = writeln!(self.report.text, "{}: {} ({agent}): {shown}", method.name, device.name());
        true
    }
}

/// Whether two uses of a device ask the same question: a method may name a device twice, to switch
/// off and on.
fn is_same(one: &FenceDevice, other: &FenceDevice) -> bool {
    one.name() == other.name() && one.options().eq(other.options())
}
