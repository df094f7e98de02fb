//! The jobs for which [the fence service](crate::daemons::fence_service) runs agents: fencing a
//! node, asking its devices, and unfencing this node.

use crate::{
    fencing::{
        agent::{Moment, Supervisor, is_installed},
        agent_runs::AgentRunner,
        claim::{self, Claim},
        job_thread::JobThread,
        report::Report,
        request::Request,
        reservations::StorageError,
        roll_call,
        signals::Signals,
        status::{Answer, SILENT},
        target::{self, Target},
    },
    ui::messages::Messages,
};
use cman_client::ipc::fencing::CheckResult;
use cman_config::{FenceMethod, GUARD_AGENT, Parsed};
use cman_io::lease_page::LeaseReader;
use cman_quorum::ResetWait;
use cman_replicated::fencing::{
    Decision, FencingStatus, Standing, automatic::JobOutcome, storage_checks::StorageJob,
};
use cman_types::{Instant, NodeId};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

/// A device may serve one caller at a time, so it is asked again after this pause.
const SECOND_TRY_PAUSE: Duration = Duration::from_secs(1);

/// What a check of the devices reports after it has repaired a disk.
pub(crate) const RESERVATION_WAS_LOST: &str =
    "a disk had lost its reservation, so fenced nodes could write to it until it was restored";

/// What a job needs.
#[derive(Clone, Debug)]
pub(crate) struct Jobs<'a> {
    pub(crate) request: &'a Request,
    pub(crate) signals: &'a Signals,
    pub(crate) messages: &'a Messages,
    pub(crate) own: NodeId,
    /// The configuration in force.
    pub(crate) parsed: Arc<Parsed>,
}

impl Jobs<'_> {
    /// The devices are those of `--config`, if that is given.
    fn target(&self, node: NodeId) -> Option<Target> {
        let named = self.request.config.as_ref().and_then(|_| target::read(self.request).ok());
        let parsed = named.as_ref().unwrap_or(&self.parsed);
        Some(Target::of(parsed, parsed.config.node(node)?))
    }

    fn runner<'w>(&'w self, target: &'w Target, messages: &'w Messages) -> AgentRunner<'w> {
        let Self { request, signals, .. } = *self;
        AgentRunner { request, target, signals, messages, caller: None, report: Report::default() }
    }

    /// Ends agents when this does not hold, or when the daemon does not answer.
    fn as_long_as(&self, holds: impl Fn(&FencingStatus) -> bool) -> impl Supervisor {
        move |_| {
            let status = claim::status(&self.request.run_dir).filter(&holds);
            status.map(drop).ok_or_else(|| "the cluster has changed".to_owned())
        }
    }

    /// Fences a node, if no other program does.
    pub(crate) fn fence(&self, decision: Decision, reset_wait: Option<ResetWait>) -> JobOutcome {
        let node = decision.victim().node;
        let Some(target) = self.target(node) else { return JobOutcome::Failed };
        let mut claim = Claim::new(&self.request.run_dir, node, Some(decision));
        // Two nodes alone cannot rely on a guard. Its agent runs there, and reports that.
        claim.reset_wait = reset_wait.filter(|_| !self.parsed.config.two_node);
        if claim.take().is_err() || claim.check(Moment::Before).is_err() {
            return JobOutcome::Finished;
        }
        let is_unknown = decision.victim().incarnation == 0;
        let why = if is_unknown { "has not joined since the cluster started" } else { "was lost" };
        self.messages.write(&format!("{} {why}, and is fenced now.", target.node.name));
        let mut runner = self.runner(&target, self.messages);
        let result = runner.fence(claim);
        let text =
            result.as_ref().map_or_else(ToString::to_string, |()| runner.report.text.clone());
        self.messages.write(text.trim_end());
        if result.is_ok() || runner.report.was_revoked {
            JobOutcome::Finished
        } else {
            JobOutcome::Failed
        }
    }

    /// Checks that the devices of some method answer. All methods are asked at once, because
    /// the management board of a machine without power is silent for a long time.
    pub(crate) fn probe(&self, decision: Decision) -> JobOutcome {
        let node = decision.victim().node;
        let Some(target) = self.target(node) else { return JobOutcome::Failed };
        let is_reached = AtomicBool::new(false);
        let ask = |method: &FenceMethod| {
            let mut is_needed = self.as_long_as(|status| {
                decision.may_begin(status).is_ok() && !is_reached.load(Ordering::Relaxed)
            });
            let problem = self.problem_of(&target, method, &mut is_needed, || false);
            is_reached.fetch_or(problem.is_none(), Ordering::Relaxed);
            problem
        };
        let methods = target.methods().unwrap_or_default().iter();
        let problem = thread::scope(|scope| {
            let switches = methods.filter(|method| method.works_without_quorum());
            let start = |method| JobThread::start(scope, self.messages, move || ask(method));
            let asking: Vec<_> = switches.map(start).collect();
            asking.into_iter().find_map(|thread| thread.result().flatten())
        });
        if is_reached.into_inner() {
            return JobOutcome::Finished;
        }
        let mut claim = Claim::new(&self.request.run_dir, node, Some(decision));
        if claim.check(Moment::Before).is_ok() && claim.take().is_ok() {
            claim.report_failure(&problem.unwrap_or_default());
        }
        JobOutcome::Failed
    }

    /// Why a method would fail. `must_be_on`: whether the node is known to run.
    fn problem_of(
        &self,
        target: &Target,
        method: &FenceMethod,
        supervisor: &mut dyn Supervisor,
        must_be_on: impl Fn() -> bool,
    ) -> Option<String> {
        let devices = match &method.devices {
            Ok(devices) => devices,
            Err(reason) => return Some(format!("method {} cannot be used: {reason}", method.name)),
        };
        let mut runner = self.runner(target, SILENT);
        devices.iter().find_map(|device| {
            let (name, agent) = (device.name(), device.agent());
            if !is_installed(agent) {
                return Some(format!("the agent {agent} is not installed"));
            }
            // The daemon knows the guards itself.
            match (agent != GUARD_AGENT)
                .then(|| runner.ask(Some(&method.name), device, supervisor))?
            {
                Answer::Failed => Some(runner.report.problems()),
                Answer::Off if must_be_on() => {
                    Some(format!("{name} reports it as off, but it runs"))
                }
                // After a loss it is worth an attempt all the same.
                Answer::Undescribed if must_be_on() => Some(format!("`{agent} -o metadata` fails")),
                _ => None,
            }
        })
    }

    /// Whether this node could fence the others (FR-12).
    /// `None` if a fencing needed the devices meanwhile.
    pub(crate) fn check_devices(&self) -> Option<CheckResult> {
        if self.parsed.config.node(self.own).is_some_and(|it| !self.parsed.fencing.is_done_by(it)) {
            return Some(CheckResult::Ready);
        }
        let mut is_calm = self.as_long_as(|status| !status.nodes.iter().any(|it| it.is_claimed));
        let others = self.parsed.config.nodes.iter().filter(|node| node.id != self.own);
        let mut impairment = None;
        let mut has_reserved = false;
        for target in others.filter_map(|node| self.target(node.id)) {
            let (id, name) = (target.node.id, &target.node.name);
            let member = || {
                claim::status(&self.request.run_dir)?
                    .of(id)
                    .copied()
                    .filter(|it| it.standing == Standing::Member)
            };
            // A node is off at its storage from its start until it has unfenced itself.
            let must_be_on = || {
                member().is_some_and(|it| !it.is_fenced_member)
                    && !self.parsed.fencing.is_unfenced_at_start(id)
                    && !claim::is_late(&self.request.run_dir, id)
            };
            let (mut failure, mut has_method) = (None, false);
            for method in target.methods().unwrap_or_default() {
                let mut ask = || {
                    self.problem_of(&target, method, &mut is_calm, must_be_on).or_else(|| {
                        self.reservation_problem(method, &mut is_calm, &mut has_reserved)
                    })
                };
                let pause = SECOND_TRY_PAUSE * (1 + self.own.get() % 3);
                let first = ask().filter(|_| !self.signals.interrupt(pause).unwrap_or_default());
                if let Some(problem) = first.and_then(|_| ask()) {
                    is_calm.check(Moment::During).ok()?;
                    failure.get_or_insert(problem);
                } else {
                    has_method = true;
                }
            }
            let Some(problem) = failure else { continue };
            if !has_method && member().is_some() {
                return Some(CheckResult::Problem(format!("it cannot fence {name}: {problem}")));
            }
            impairment.get_or_insert(format!("a method for {name} fails: {problem}"));
        }
        if has_reserved {
            impairment.get_or_insert(RESERVATION_WAS_LOST.to_owned());
        }
        Some(impairment.map_or(CheckResult::Ready, CheckResult::Impaired))
    }

    /// Why the disks of a method would not keep a fenced node out. A missing reservation is created
    /// if possible, which sets `has_reserved` (FR-15).
    fn reservation_problem(
        &self,
        method: &FenceMethod,
        supervisor: &mut dyn Supervisor,
        has_reserved: &mut bool,
    ) -> Option<String> {
        let own = self.target(self.own)?;
        let runner = self.runner(&own, SILENT);
        let devices = method.devices.iter().flatten();
        for device in devices.filter(|device| device.has_storage_agent()) {
            match runner.maintain_reservations(device, &own, supervisor) {
                Ok(false) => {}
                Ok(true) => {
                    let name = device.name();
                    self.messages.write(&format!("A missing reservation of {name} was restored."));
                    *has_reserved = true;
                }
                Err(StorageError::Problem(problem)) => return Some(problem),
                Err(StorageError::Cancelled(outcome)) => return Some(outcome.to_string()),
            }
        }
        None
    }

    /// Since when this node has had quorum. Unlike a status, this also shows a short interruption
    /// between two looks.
    pub(crate) fn quorate_since(&self) -> Option<Instant> {
        LeaseReader::open(&self.request.run_dir).ok()?.quorate_since()
    }

    /// Returns what [`Self::has_storage_access`] finds at the end of the job.
    pub(crate) fn check_storage(&self, job: StorageJob) -> Option<bool> {
        if job == StorageJob::UnfenceAndAsk {
            match self.restore_key() {
                // A query that fails right after a successful repair must not stop any service.
                Ok(()) => return self.has_storage_access().or(Some(true)),
                Err(why) => self.messages.write(&format!("{why}.")),
            }
        }
        self.has_storage_access()
    }

    /// Unfences this node, which believes that the storage has merely forgotten its key.
    ///
    /// A virtual machine that was fenced during a pause believes the same if its clock stood still,
    /// because its lease has not ended. So the other members first have to show that they are still
    /// in this node's view (FR-15).
    fn restore_key(&self) -> Result<(), String> {
        let Some(epoch) = roll_call::confirmed_epoch(&self.request.run_dir) else {
            return Err("This node has no key at its storage, and may have been fenced".to_owned());
        };
        self.messages.write("The storage has forgotten the key of this node. Unfencing it.");
        self.unfence_while(|status| status.may_unfence() && status.epoch == epoch)
    }

    /// Whether this node has access to its storage, according to the devices that unfence it.
    /// `None` if one of them fails, and no other reports the node as off (FR-15).
    fn has_storage_access(&self) -> Option<bool> {
        let target = self.target(self.own)?;
        let mut runner = self.runner(&target, SILENT);
        // A device may serve one caller at a time, and a fencing is more urgent.
        let mut is_calm =
            self.as_long_as(|status| !status.nodes.iter().any(|node| node.is_claimed));
        let mut has_access = Some(true);
        for device in target.unfence_devices().ok()? {
            is_calm.check(Moment::Before).ok()?;
            match runner.ask_about_access(device, &mut is_calm) {
                Answer::Off => return Some(false),
                Answer::Failed | Answer::Undescribed => has_access = None,
                Answer::On | Answer::Reachable | Answer::NotAsked => {}
            }
        }
        has_access
    }

    /// Gives this node access to its storage. The error is the reason for a failure.
    pub(crate) fn unfence(&self) -> Result<(), String> {
        self.unfence_while(FencingStatus::may_unfence)
    }

    fn unfence_while(&self, holds: impl Fn(&FencingStatus) -> bool) -> Result<(), String> {
        let Some(target) = self.target(self.own) else { return Ok(()) };
        let mut runner = self.runner(&target, self.messages);
        let result = runner.unfence(&mut self.as_long_as(holds));
        result.map_err(|failure| failure.sentence.trim_end_matches('.').to_owned())
    }
}
