//! Fences a node, or shows in a dry run how that would be done.
//!
//! A node has a list of *methods*, which are tried in order until one succeeds. A method has one or
//! more devices, such as the outlets of two power supplies, and all of them must succeed. Its
//! *steps* first switch all devices off, and then switch them on again if the node is to reboot.
//!
//! The [`Claim`] is the exclusive right to fence the node. It also checks that the reason for the
//! fencing still holds, and ends the attempt otherwise.

use crate::fencing::{
    agent::{CHECK_INTERVAL, Moment, Outcome, Supervisor},
    agent_runs::{AgentRunner, describe},
    claim::Claim,
    coverage::{self, Coverage},
    doubts,
    plan::{self, Step},
    record::Fencing,
    report::StepReport,
    reservations::StorageError,
};
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT};
use cman_tool_support::Failure;
use std::{collections::BTreeMap, fs, time::Instant};

/// Whether the node has been fenced by the time that its devices are switched on again.
#[derive(Clone, Copy)]
enum Completion {
    Fenced,
    Aborted,
}

/// The default actions of the agents, by their names. Unlike [`describe`], this also remembers that
/// an agent has failed to describe itself, so that one fencing waits for it only once.
type DefaultActions = BTreeMap<String, Option<String>>;

/// Supervises the steps that switch the power on again. It keeps renewing the claim, but never ends
/// an agent, because the node would then stay without power (FR-10).
struct PowerOnSupervisor<'a>(&'a mut Claim);

impl Supervisor for PowerOnSupervisor<'_> {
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
            // An attempt that was revoked, because its reason had gone, is no failure to report.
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
            // This program runs as the fence agent of another one, which should get its result at
            // once. So the fencing is recorded afterwards, and the claim is kept until then.
            self.report.claim = claim.held;
            self.report.unrecorded = Some(fencing);
        } else {
            self.record(&fencing);
        }
        Ok(())
    }

    /// Tries the methods in their order, and returns the first one that succeeds.
    fn first_success(&mut self, claim: &mut Claim) -> Result<&'a FenceMethod, Failure> {
        let target = self.target;
        let mut defaults = DefaultActions::new();
        for method in target.methods()? {
            let devices = match &method.devices {
                Ok(devices) => devices,
                Err(reason) => {
                    let method = &method.name;
                    let name = &target.node.name;
                    self.warn(format!("Method {method} of {name} cannot be used: {reason}."));
                    continue;
                }
            };
            if let Some(doubt) = self.doubt_about(method) {
                self.warn(format!("Method {} does not count: {doubt}.", method.name));
                self.report.doubt = Some(format!("method {} does not count: {doubt}", method.name));
                continue;
            }
            let steps = self.steps(devices, &mut defaults);
            if self.try_method(method, &steps, claim)? {
                return Ok(method);
            }
        }
        Err(self.not_fenced())
    }

    /// Why a success of this method would not show that the node has stopped writing (FR-23).
    pub(super) fn doubt_about(&self, method: &FenceMethod) -> Option<String> {
        if let Some(Coverage::Incomplete(gap)) = coverage::of(self.target, method) {
            return Some(gap);
        }
        doubts::read(&self.request.run_dir).about(doubts::method_id(self.target, method)).cloned()
    }

    /// Shows how the node would be fenced. Only descriptions are requested from agents.
    pub(crate) fn plan_fence(&mut self) -> Result<(), Failure> {
        let target = self.target;
        let mut defaults = DefaultActions::new();
        for method in target.methods()? {
            self.report.text.push_str(&format!("method {}:\n", method.name));
            let Some(devices) = self.devices(method) else { continue };
            if let Some(doubt) = self.doubt_about(method) {
                self.warn(format!("Method {} does not count: {doubt}.", method.name));
                continue;
            }
            for step in self.steps(devices, &mut defaults) {
                self.plan(planned(method, &step));
            }
        }
        Ok(())
    }

    /// The steps of a method. Each agent is asked for its metadata at most once.
    fn steps(
        &mut self,
        devices: &'a [FenceDevice],
        defaults: &mut DefaultActions,
    ) -> Vec<Step<'a>> {
        plan::steps(devices, |device| {
            let known = defaults.entry(device.agent().to_owned());
            known.or_insert_with(|| self.default_action(device)).clone()
        })
    }

    fn default_action(&mut self, device: &FenceDevice) -> Option<String> {
        let action =
            describe(device, self.signals).and_then(|description| description.default_action);
        if action.is_none() {
            let agent = device.agent();
            self.warn(format!(
                "`{agent} -o metadata` contains no default action: the agent switches off, \
                 and not on again."
            ));
        }
        action
    }

    /// Runs the steps of a method. Returns whether the node is fenced, or an error if the whole
    /// attempt has to end.
    fn try_method(
        &mut self,
        method: &FenceMethod,
        steps: &[Step<'_>],
        claim: &mut Claim,
    ) -> Result<bool, Failure> {
        let name = &self.target.node.name;
        // The steps that switch off come first, and are exactly those that must succeed.
        let (off, on) = steps.split_at(steps.partition_point(|step| step.must_succeed));
        for (index, step) in off.iter().enumerate() {
            // If the attempt ends halfway, the devices that are off are switched on again. A
            // healthy machine must not be left with only one of its power supplies.
            let is_partly_off = index > 0;
            if let Err(failure) = self.wait_for_delay(step, claim) {
                if is_partly_off {
                    self.switch_on(method, on, claim, Completion::Aborted);
                }
                return Err(failure);
            }
            // The node's guard is the program that holds its watchdog. Once the guard has had its
            // time, this step is done without running an agent.
            if step.device.agent() == GUARD_AGENT && self.wait_for_guard(claim) {
                continue;
            }

            match self.switch_off(method, step, claim) {
                Some(outcome) if outcome.is_success() => {}
                Some(Outcome::Interrupted) => {
                    // The agent may have switched off before it was ended.
                    self.switch_on(method, on, claim, Completion::Aborted);
                    let sentence =
                        format!("Interrupted: it is not known whether {name} is fenced.");
                    return Err(Failure::new(sentence, "Fence it again."));
                }
                Some(Outcome::Revoked(why)) => {
                    self.report.was_revoked = true;
                    if is_partly_off {
                        self.switch_on(method, on, claim, Completion::Aborted);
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

        self.switch_on(method, on, claim, Completion::Fenced);
        Ok(true)
    }

    /// Runs a step that fences the node, and returns how it has ended. A step at the storage counts
    /// only if the disks really keep the node out (FR-15). Otherwise this reports the reason, and
    /// returns `None`.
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

    /// The guard of a node promises to stop that node within a certain time after the node has been
    /// lost. This waits for the rest of that time, and returns whether it has passed (FR-09).
    ///
    /// If it returns `false`, the guard's agent has to run. That agent waits in the same way, or
    /// reports why the guard cannot be relied on.
    fn wait_for_guard(&self, claim: &mut Claim) -> bool {
        while claim.check(Moment::Before).is_ok()
            && let Some(left) = claim.guard_time_left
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

    /// Waits for the configured delay of a step, or until the reason for the fencing no longer
    /// holds. Only a signal is an error here: in the other case, the step itself is then refused.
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

    /// Runs the steps that give a node its power back, even if the fencing has been revoked.
    fn switch_on(
        &mut self,
        method: &FenceMethod,
        steps: &[Step<'_>],
        claim: &mut Claim,
        completion: Completion,
    ) {
        let state = match completion {
            Completion::Fenced => "is fenced, but",
            Completion::Aborted => "is not fenced, but has a device that",
        };
        let mut supervisor = PowerOnSupervisor(claim);
        for step in steps {
            if !self.run(planned(method, step), step.device, &mut supervisor).is_success() {
                let name = &self.target.node.name;
                let device = step.device.name();
                self.warn(format!("{name} {state} stays off: switch it on at {device}."));
            }
        }
    }

    fn not_fenced(&self) -> Failure {
        let name = &self.target.node.name;
        let id = self.target.node.id.get();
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

/// Whether the kernel's lock manager (DLM) is in use on this node. It blocks until the fencing is
/// done.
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
