//! Fences a node by its methods, or shows how.

use crate::fencing::{
    agent::{CHECK_INTERVAL, Moment, Outcome, Supervisor},
    agent_runs::{AgentRunner, describe},
    claim::Claim,
    plan::{self, Step},
    record::Fencing,
    report::StepReport,
    reservations::StorageError,
};
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT};
use cman_tool_support::Failure;
use std::{collections::BTreeMap, fs, time::Instant};

const NOT_FENCED: &str = "is not fenced, but has a device that";

/// The default actions of the agents, by their names. Unlike [`describe`], this also remembers that
/// an agent has failed to describe itself, so that one fencing waits for it only once.
type UsualActions = BTreeMap<String, Option<String>>;

/// Supervises the steps that give a node its power back: it only renews the claim (FR-10).
struct PowerReturn<'a>(&'a mut Claim);

impl Supervisor for PowerReturn<'_> {
    fn check(&mut self, moment: Moment) -> Result<(), String> {
        self.0.check(moment).or(Ok(()))
    }

    fn must_finish(&self) -> bool {
        true
    }
}

impl<'a> AgentRunner<'a> {
    /// Fences the node by the first method that succeeds, and reports it to all members.
    pub(crate) fn fence(&mut self, mut claim: Claim) -> Result<(), Failure> {
        let target = self.target;
        let name = &target.node.name;
        let method = self.first_success(&mut claim).inspect_err(|_| {
            if !self.report.was_revoked {
                claim.report_failure(&self.report.problems());
            }
        })?;
        let agents = agents_of(method);
        self.report.text = format!("{name} was fenced by {agents} (method {}).\n", method.name);
        self.report.method = Some(method.name.clone());
        let fencing =
            Fencing::now(target.node.id, claim.period(), agents, self.request.run_dir.clone());
        if self.caller.is_some() {
            self.report.claim = claim.held;
            self.report.unrecorded = Some(fencing);
        } else {
            self.record(&fencing);
        }
        Ok(())
    }

    /// Tries the methods in their order, and returns the first one that succeeds.
    fn first_success(&mut self, claim: &mut Claim) -> Result<&'a FenceMethod, Failure> {
        let (target, mut usual) = (self.target, UsualActions::new());
        for method in target.methods()? {
            let devices = match &method.devices {
                Ok(devices) => devices,
                Err(reason) => {
                    let (method, name) = (&method.name, &target.node.name);
                    self.warn(format!("Method {method} of {name} cannot be used: {reason}."));
                    continue;
                }
            };
            let steps = self.steps(devices, &mut usual);
            if self.try_method(method, &steps, claim)? {
                return Ok(method);
            }
        }
        Err(self.not_fenced())
    }

    /// Shows how the node would be fenced. Only descriptions are requested from agents.
    pub(crate) fn plan_fence(&mut self) -> Result<(), Failure> {
        let (target, mut usual) = (self.target, UsualActions::new());
        for method in target.methods()? {
            self.report.text.push_str(&format!("method {}:\n", method.name));
            let Some(devices) = self.devices(method) else { continue };
            for step in self.steps(devices, &mut usual) {
                self.plan(planned(method, &step));
            }
        }
        Ok(())
    }

    /// The steps of a method. Each agent describes itself once at most.
    fn steps(&mut self, devices: &'a [FenceDevice], usual: &mut UsualActions) -> Vec<Step<'a>> {
        plan::steps(devices, |device| {
            let known = usual.entry(device.agent().to_owned());
            known.or_insert_with(|| self.usual_action(device)).clone()
        })
    }

    /// The default action of the agent of this device.
    fn usual_action(&mut self, device: &FenceDevice) -> Option<String> {
        let usual = describe(device, self.signals).and_then(|description| description.usual);
        if usual.is_none() {
            let agent = device.agent();
            self.warn(format!(
                "`{agent} -o metadata` contains no default action: the agent switches off, \
                 and not on again."
            ));
        }
        usual
    }

    /// Runs the steps of a method. Returns whether the node is fenced.
    fn try_method(
        &mut self,
        method: &FenceMethod,
        steps: &[Step<'_>],
        claim: &mut Claim,
    ) -> Result<bool, Failure> {
        let name = &self.target.node.name;
        let (off, on) = steps.split_at(steps.partition_point(|step| step.must_succeed));
        for (index, step) in off.iter().enumerate() {
            self.wait_for_delay(step, claim).inspect_err(|_| {
                if index > 0 {
                    self.switch_on(method, on, claim, NOT_FENCED);
                }
            })?;
            if step.device.agent() == GUARD_AGENT && self.wait_for_guard(claim) {
                continue;
            }
            match self.switch_off(method, step, claim) {
                Some(outcome) if outcome.is_success() => {}
                Some(Outcome::Interrupted) => {
                    // The agent may have switched off before it was ended.
                    self.switch_on(method, on, claim, NOT_FENCED);
                    let sentence =
                        format!("Interrupted: it is not known whether {name} is fenced.");
                    return Err(Failure::new(sentence, "Fence it again."));
                }
                Some(Outcome::Revoked(why)) => {
                    self.report.was_revoked = true;
                    // A healthy machine must not be left with one of its power supplies.
                    if index > 0 {
                        self.switch_on(method, on, claim, NOT_FENCED);
                    }
                    let sentence = format!("The fencing of {name} was ended, because {why}.");
                    return Err(Failure::new(sentence, ""));
                }
                _ => {
                    // Another method or attempt follows, so the power is not switched on again.
                    for done in &off[..index] {
                        self.warn(format!("{name} stays off at {}.", done.device.name()));
                    }
                    return Ok(false);
                }
            }
        }
        self.switch_on(method, on, claim, "is fenced, but");
        Ok(true)
    }

    /// Runs a step that fences the node, and returns how it has ended. Returns `None`, and reports
    /// the reason, if it is a step at the storage that does not count (FR-15).
    fn switch_off(
        &mut self,
        method: &FenceMethod,
        step: &Step<'_>,
        claim: &mut Claim,
    ) -> Option<Outcome> {
        if !step.device.has_storage_agent() {
            return Some(self.run(planned(method, step), step.device, claim));
        }
        match self.fence_at_storage(planned(method, step), step.device, claim) {
            Ok(outcome) | Err(StorageError::Cancelled(outcome)) => Some(outcome),
            Err(StorageError::Problem(doubt)) => {
                self.warn(format!("A fencing at the storage does not count: {doubt}."));
                self.report.doubt = Some(doubt);
                None
            }
        }
    }

    /// Waits for the rest of the time that the guard has promised, and returns whether it has
    /// passed (FR-09). Otherwise the guard's agent has to run: it times the guard from the
    /// beginning, or reports why that is not possible.
    fn wait_for_guard(&self, claim: &mut Claim) -> bool {
        while claim.check(Moment::Before).is_ok()
            && let Some(left) = claim.guard_time_left()
        {
            if left.is_zero() {
                return true;
            }
            if self.signals.interrupt(left.min(CHECK_INTERVAL)).unwrap_or_default() {
                break;
            }
        }
        false
    }

    /// Waits for the delay of a step, or until the decision no longer holds.
    fn wait_for_delay(&self, step: &Step<'_>, claim: &mut Claim) -> Result<(), Failure> {
        let end = Instant::now() + step.delay;
        while Instant::now() < end && claim.check(Moment::Before).is_ok() {
            if self.signals.interrupt(CHECK_INTERVAL).unwrap_or_default() {
                let sentence = format!("Interrupted before {} was fenced.", self.target.node.name);
                return Err(Failure::new(sentence, ""));
            }
        }
        Ok(())
    }

    /// Runs the steps that give a node its power back, whether the decision holds or not.
    fn switch_on(
        &mut self,
        method: &FenceMethod,
        steps: &[Step<'_>],
        claim: &mut Claim,
        state: &str,
    ) {
        let mut renewing = PowerReturn(claim);
        for step in steps {
            if !self.run(planned(method, step), step.device, &mut renewing).is_success() {
                let (name, device) = (&self.target.node.name, step.device.name());
                self.warn(format!("{name} {state} stays off: switch it on at {device}."));
            }
        }
    }

    fn not_fenced(&self) -> Failure {
        let (name, id) = (&self.target.node.name, self.target.node.id.get());
        let acknowledge = format!(
            " If {name} is certainly off, `dlm_tool fence_ack {id}` lets the lock manager continue \
             without it."
        );
        let acknowledge = if has_lockspace() { acknowledge } else { String::new() };
        let advice = |command: &str| {
            format!(
                "Solve the problems that are reported; `{command} {name}` tries the devices and \
                 fences nothing.{acknowledge}"
            )
        };
        let sentence = format!("{name} is not fenced: no method succeeded.");
        Failure::new(sentence, advice("cman fence test"))
            .with_classic_advice(advice("fence_node --status"))
    }

    /// Reports the fencing to the daemon. The node is fenced also if this fails.
    fn record(&mut self, fencing: &Fencing) {
        match fencing.record() {
            Ok(()) => self.report.recorded = true,
            Err(problem) => self.warn(problem),
        }
    }
}

fn planned(method: &FenceMethod, step: &Step<'_>) -> StepReport {
    StepReport::planned(Some(&method.name), step.device, step.action.as_deref(), step.delay)
}

/// Whether the lock manager of the kernel has a lockspace here, so that it waits for the fencing.
fn has_lockspace() -> bool {
    fs::read_dir("/sys/kernel/dlm").is_ok_and(|mut lockspaces| lockspaces.next().is_some())
}

/// The names of the agents of a method, each once and without its directory.
fn agents_of(method: &FenceMethod) -> String {
    let mut names: Vec<&str> = Vec::new();
    for device in method.devices.iter().flatten() {
        let name = device.agent_name();
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(", ")
}
