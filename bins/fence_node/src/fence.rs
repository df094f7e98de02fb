//! Fences a node by its methods, or shows how.

use crate::{
    agent::Outcome,
    agent_runs::Work,
    claim::Claim,
    plan::{self, Step},
    record::Fencing,
    report::StepReport,
};
use cman_cli::Failure;
use cman_client::{Connection, connection::REPLY_TIMEOUT};
use cman_config::{FenceDevice, FenceMethod};
use cman_types::NodeId;
use std::{collections::BTreeMap, fs, path::Path};

/// The default actions of the agents that have described themselves, by their names.
type UsualActions = BTreeMap<String, Option<String>>;

impl<'a> Work<'a> {
    /// Fences the node, unless another program is doing that on behalf of the cluster. An
    /// administrator's request is never refused.
    pub(crate) fn fence_alone(&mut self) -> Result<(), Failure> {
        let (node, name) = (self.target.node.id, &self.target.node.name);
        let mut claim = Claim::take(&self.cli.run_dir, node, self.is_agent);
        if self.is_agent && matches!(claim, Claim::Fenced) {
            self.report.text = format!("{name} is fenced already.\n");
            return Ok(());
        }
        let result = self.fence();
        if result.is_err() {
            claim.report_failure(node, "no method succeeded");
        } else if let Claim::Held(daemon) = claim {
            self.report.claim = Some(daemon);
        }
        result
    }

    /// Records that an administrator has switched the node off.
    pub(crate) fn acknowledge(&mut self) -> Result<(), Failure> {
        let node = &self.target.node;
        // From here on the record is about the lost incarnation, if the node returns meanwhile.
        let claim = Claim::take(&self.cli.run_dir, node.id, false);
        if is_member(&self.cli.run_dir, node.id) {
            return Err(Failure::new(
                format!("{} is a member of the cluster, so it is not off.", node.name),
                "`fence_node` without --ack fences it.",
            ));
        }
        let fencing = Fencing::now(node.id, "administrator".to_owned(), self.cli.run_dir.clone());
        fencing.record().map_err(|problem| Failure::new(problem, ""))?;
        self.report.recorded = true;
        drop(claim);
        self.report.text = format!("All members take {} for switched off.\n", node.name);
        Ok(())
    }

    /// Fences the node by the first method that succeeds, and reports it to all members.
    fn fence(&mut self) -> Result<(), Failure> {
        let target = self.target;
        let name = &target.node.name;
        let method = self.first_success()?;
        let agents = agents_of(method);
        self.report.text = format!("{name} was fenced by {agents} (method {}).\n", method.name);
        self.report.method = Some(method.name.clone());
        let fencing = Fencing::now(target.node.id, agents, self.cli.run_dir.clone());
        if self.is_agent {
            self.report.unrecorded = Some(fencing);
        } else {
            self.record(&fencing);
        }
        Ok(())
    }

    /// Tries the methods in their order, and returns the first one that succeeds.
    fn first_success(&mut self) -> Result<&'a FenceMethod, Failure> {
        let (target, mut usual) = (self.target, UsualActions::new());
        'methods: for method in target.methods()? {
            let devices = match &method.devices {
                Ok(devices) => devices,
                Err(reason) => {
                    let (method, name) = (&method.name, &target.node.name);
                    self.warn(format!("Method {method} of {name} cannot be used: {reason}."));
                    continue;
                }
            };
            for step in self.steps(devices, &mut usual) {
                if !self.step(method, &step)? && step.must_succeed {
                    continue 'methods;
                }
            }
            return Ok(method);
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
        let usual = self.describe(device).and_then(|description| description.usual);
        if usual.is_none() {
            let agent = device.agent();
            self.warn(format!(
                "`{agent} -o metadata` contains no default action: the agent switches off, \
                 and not on again."
            ));
        }
        usual
    }

    /// Runs one step of a method. Returns whether it succeeded.
    fn step(&mut self, method: &FenceMethod, step: &Step<'_>) -> Result<bool, Failure> {
        let name = &self.target.node.name;
        if !step.delay.is_zero() && self.signals.interrupt(step.delay).unwrap_or_default() {
            let sentence = format!("Interrupted before {name} was fenced.");
            return Err(Failure::new(sentence, ""));
        }
        let outcome = self.run(planned(method, step), step.device);
        if matches!(outcome, Outcome::Interrupted) && step.must_succeed {
            let sentence = format!("Interrupted: it is not known whether {name} is fenced.");
            return Err(Failure::new(sentence, "Fence it again."));
        }
        if !outcome.is_success() && !step.must_succeed {
            let device = step.device.name();
            self.warn(format!("{name} is fenced, but stays off: switch it on at {device}."));
        }
        Ok(outcome.is_success())
    }

    fn not_fenced(&self) -> Failure {
        let (name, id) = (&self.target.node.name, self.target.node.id.get());
        let acknowledge = format!(
            " If {name} is certainly off, `dlm_tool fence_ack {id}` lets the lock manager continue \
             without it."
        );
        Failure::new(
            format!("{name} is not fenced: no method succeeded."),
            format!(
                "Solve the problems that are reported; `fence_node --status {name}` tries the \
                 devices and fences nothing.{}",
                if has_lockspace() { acknowledge } else { String::new() }
            ),
        )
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

fn is_member(run_dir: &Path, node: NodeId) -> bool {
    let daemon = Connection::open_to_read(run_dir, "fence_node", REPLY_TIMEOUT);
    let status = daemon.and_then(|mut daemon| daemon.status());
    status.is_ok_and(|status| status.has_member(node))
}

/// Whether the lock manager of the kernel has a lockspace here, so that it waits for the fencing.
fn has_lockspace() -> bool {
    fs::read_dir("/sys/kernel/dlm").is_ok_and(|mut lockspaces| lockspaces.next().is_some())
}

/// The names of the agents of a method, each once and without its directory.
fn agents_of(method: &FenceMethod) -> String {
    let mut names: Vec<&str> = Vec::new();
    for device in method.devices.iter().flatten() {
        let agent = device.agent();
        let name = Path::new(agent).file_name().and_then(|name| name.to_str()).unwrap_or(agent);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(", ")
}
