//! The jobs for which [the fence service](crate::daemons::fence_service) runs agents: fencing a
//! lost node, checking the fence devices, and unfencing this node.
//!
//! A node is fenced by the first of its *methods* that succeeds, and each method has one or more
//! devices. Some devices fence at the storage, by removing the node's SCSI reservation key from the
//! disks. To *unfence* a node is to register its key again. A *claim* is the exclusive right to
//! fence a node. A *supervisor* is asked regularly while an agent runs, and can end the agent.

use crate::{
    fencing::{
        agent::{Moment, Supervisor, is_installed},
        agent_runs::AgentRunner,
        claim::{self, Claim},
        coverage::{self, Coverage},
        doubts::method_id,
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
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT, Parsed};
use cman_io::{lease_page::LeaseReader, lock::Lock};
use cman_replicated::fencing::{
    Decision, FencingStatus, NodeFencing, Standing, automatic::JobOutcome,
    storage_checks::StorageJob,
};
use cman_types::{Instant, NodeId};
use cman_verdict::failover::doubts::Doubts;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

/// A device may serve only one caller at a time, so a failed query is repeated after a pause. The
/// pause is 1 to [`PAUSE_VARIANTS`] times this long, depending on the node, so that two nodes do
/// not collide again.
const SECOND_TRY_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_VARIANTS: u32 = 3;

/// What a check of the devices reports after it has repaired a disk.
pub(crate) const RESERVATION_WAS_LOST: &str =
    "a disk had lost its reservation, so fenced nodes could write to it until it was restored";

/// What all jobs need.
#[derive(Clone, Debug)]
pub(crate) struct Jobs<'a> {
    pub(crate) request: &'a Request,
    pub(crate) signals: &'a Signals,
    pub(crate) messages: &'a Messages,
    /// This node.
    pub(crate) own: NodeId,
    /// The configuration in force.
    pub(crate) parsed: Arc<Parsed>,
    /// The methods that must not count, which the checks of the devices keep up to date.
    pub(crate) doubts: Arc<Lock<Doubts>>,
}

impl Jobs<'_> {
    /// A node with its fence methods. They come from the file that `--config` names, if there is
    /// one.
    fn target(&self, node: NodeId) -> Option<Target> {
        let named = self.request.config.as_ref().and_then(|_| target::read(self.request).ok());
        let parsed = named.as_ref().unwrap_or(&self.parsed);
        Some(Target::of(parsed, parsed.config.node(node)?))
    }

    fn runner<'w>(&'w self, target: &'w Target, messages: &'w Messages) -> AgentRunner<'w> {
        let Self { request, signals, .. } = *self;
        AgentRunner { request, target, signals, messages, caller: None, report: Report::default() }
    }

    /// A supervisor that ends an agent when `holds` becomes false, or when the daemon does not
    /// answer.
    fn supervisor_while(&self, holds: impl Fn(&FencingStatus) -> bool) -> impl Supervisor {
        until_first_error(move || match claim::status(&self.request.run_dir) {
            Some(status) if holds(&status) => Ok(()),
            Some(_) => Err("the cluster has changed".to_owned()),
            None => Err("the daemon does not answer".to_owned()),
        })
    }

    /// A supervisor that ends a routine query as soon as any node is being fenced. A device may
    /// serve only one caller at a time, and a fencing is more urgent.
    fn supervisor_while_idle(&self) -> impl Supervisor {
        self.supervisor_while(|status| !status.nodes.iter().any(|node| node.is_claimed))
    }

    /// Fences a node, unless another program is doing that.
    pub(crate) fn fence(&self, decision: Decision) -> JobOutcome {
        let node = decision.victim().node;
        let Some(target) = self.target(node) else { return JobOutcome::Failed };
        let mut claim = Claim::new(&self.request.run_dir, node, Some(decision));
        // With `two_node`, a node that is cut off may continue alone, so the other one cannot rely
        // on its guard. The guard's agent has to run in that case, and reports the problem.
        claim.follows_guard = !self.parsed.config.two_node;
        // Another program has the claim, or the reason for the fencing has gone. Neither is a
        // failure.
        if claim.take().is_err() || claim.check(Moment::Before).is_err() {
            return JobOutcome::Finished;
        }

        // The incarnation identifies one run of the node's daemon, and is 0 if none is known.
        let has_never_joined = decision.victim().incarnation == 0;
        let why =
            if has_never_joined { "has not joined since the cluster started" } else { "was lost" };
        self.messages.write(&format!("{} {why}. Trying to fence it.", target.node.name));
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

    /// Checks whether the devices of some method answer, without fencing the node. If none do, the
    /// problem is reported to the cluster. This node may be without quorum, so methods that rely on
    /// the other node's guard are left out.
    ///
    /// All methods are asked at once, because the management board of a machine without power is
    /// silent for a long time.
    pub(crate) fn probe(&self, decision: Decision) -> JobOutcome {
        let node = decision.victim().node;
        let Some(target) = self.target(node) else { return JobOutcome::Failed };

        let is_reached = AtomicBool::new(false);
        let ask = |method: &FenceMethod| {
            // The query ends when the node need not be fenced any more, or another method has
            // answered.
            let mut supervisor = self.supervisor_while(|status| {
                decision.may_begin(status).is_ok() && !is_reached.load(Ordering::Relaxed)
            });
            let problem = self.problem_of(&target, method, &mut supervisor, |_| false);
            is_reached.fetch_or(problem.is_none(), Ordering::Relaxed);
            problem
        };

        let methods = target.methods().unwrap_or_default().iter();
        let problem = thread::scope(|scope| {
            let usable = methods.filter(|method| method.works_without_quorum());
            let start = |method| JobThread::start(scope, self.messages, move || ask(method));
            let asking: Vec<_> = usable.map(start).collect();
            asking.into_iter().find_map(|thread| thread.result().flatten())
        });
        if is_reached.into_inner() {
            return JobOutcome::Finished;
        }

        // Only the holder of the claim can report a failure.
        let mut claim = Claim::new(&self.request.run_dir, node, Some(decision));
        if claim.check(Moment::Before).is_ok() && claim.take().is_ok() {
            claim.report_failure(&problem.unwrap_or_default());
        }
        JobOutcome::Failed
    }

    /// Asks the devices of a method, and returns why the method would fail. `must_be_on` says
    /// whether the node is known to be running, so that a device must not report it as off. Such an
    /// answer makes the method unreliable, until all its devices report the node as on (FR-23).
    fn problem_of(
        &self,
        target: &Target,
        method: &FenceMethod,
        supervisor: &mut dyn Supervisor,
        must_be_on: impl Fn(&FenceDevice) -> bool,
    ) -> Option<String> {
        let devices = match &method.devices {
            Ok(devices) => devices,
            Err(reason) => return Some(format!("method {} cannot be used: {reason}", method.name)),
        };

        let id = method_id(target, method);
        let mut runner = self.runner(target, SILENT);
        let mut is_confirmed = false;
        let problem = devices.iter().find_map(|device| {
            let name = device.name();
            let agent = device.agent();
            if !is_installed(agent) {
                return Some(format!("the agent {agent} is not installed"));
            }
            // The daemon raises its own alarm for a missing guard.
            if agent == GUARD_AGENT {
                return None;
            }

            match runner.ask(Some(&method.name), device, supervisor) {
                Answer::Failed => Some(runner.report.problems()),
                Answer::Off if must_be_on(device) => {
                    let lie = format!("{name} has reported it as off while it was running");
                    self.doubts.lock().raise(self.own, id, lie);
                    Some(format!("{name} reports it as off, but it runs"))
                }
                Answer::On if !device.has_storage_agent() => {
                    is_confirmed = true;
                    None
                }
                // This is a problem only in a routine check. If the node is lost, the agent is
                // worth a try even without its metadata.
                Answer::Undescribed if must_be_on(device) => {
                    Some(format!("`{agent} -o metadata` fails"))
                }
                _ => None,
            }
        });
        if problem.is_none() && is_confirmed {
            self.doubts.lock().dispel(id);
        }
        problem
    }

    /// Checks whether a method with reservations covers the shared disks, and records the result.
    fn check_coverage(&self, target: &Target, method: &FenceMethod) {
        let id = method_id(target, method);
        match coverage::of(target, method) {
            Some(Coverage::Complete) => self.doubts.lock().dispel(id),
            Some(Coverage::Unknown) => self.doubts.lock().withdraw(self.own, id),
            Some(Coverage::Incomplete(gap)) => self.doubts.lock().raise(self.own, id, gap),
            None => {}
        }
    }

    /// Checks whether this node could fence the others (FR-12). Returns `None` if the check had to
    /// give way to a real fencing.
    pub(crate) fn check_devices(&self) -> Option<CheckResult> {
        let Parsed { config, fencing, .. } = &*self.parsed;
        // A node that only votes may be exempt from fencing others.
        if config.node(self.own).is_some_and(|own| !fencing.is_done_by(own)) {
            return Some(CheckResult::Ready);
        }

        let mut supervisor = self.supervisor_while_idle();
        let mut impairment = None;
        let mut has_reserved = false;

        // Some disks exist only on the node that is using them, so this node examines its own
        // methods for the others.
        let own = self.target(self.own)?;
        for method in own.methods().unwrap_or_default() {
            self.check_coverage(&own, method);
        }

        let others = config.nodes.iter().filter(|node| node.id != self.own);
        for target in others.filter_map(|node| self.target(node.id)) {
            let mut first_problem = None;
            let mut has_working_method = false;
            for method in target.methods().unwrap_or_default() {
                match self.lasting_problem(&target, method, &mut supervisor, &mut has_reserved) {
                    Some(problem) => {
                        // The query may have failed only because the supervisor has ended it.
                        supervisor.check(Moment::During).ok()?;
                        first_problem.get_or_insert(problem);
                    }
                    // The daemon raises its own alarm for a watchdog that does not count.
                    None if !method.works_without_quorum() => {
                        let state = self.member_state(target.node.id);
                        has_working_method |= state.is_some_and(|state| state.guard_ms.is_some());
                    }
                    None => has_working_method = true,
                }
            }

            let Some(problem) = first_problem else { continue };
            let name = &target.node.name;
            // It is serious only if a member cannot be fenced at all. A failing spare method, or a
            // problem with an absent node, is just an impairment.
            if !has_working_method && self.member_state(target.node.id).is_some() {
                return Some(CheckResult::Problem(format!("it cannot fence {name}: {problem}")));
            }
            impairment.get_or_insert(format!("a method for {name} fails: {problem}"));
        }

        if has_reserved {
            impairment.get_or_insert(RESERVATION_WAS_LOST.to_owned());
        }
        Some(impairment.map_or(CheckResult::Ready, CheckResult::Impaired))
    }

    /// Returns why a method would fail, if it fails two checks in a row. Sets `has_reserved` if a
    /// disk had to be repaired.
    fn lasting_problem(
        &self,
        target: &Target,
        method: &FenceMethod,
        supervisor: &mut dyn Supervisor,
        has_reserved: &mut bool,
    ) -> Option<String> {
        let mut find_problem = || {
            self.check_coverage(target, method);
            let doubt = || {
                let doubt = self.doubts.lock().about(method_id(target, method))?.clone();
                Some(format!("method {} does not count: {doubt}", method.name))
            };
            self.problem_of(target, method, supervisor, |device| self.must_be_on(target, device))
                .or_else(doubt)
                .or_else(|| self.reservation_problem(method, supervisor, has_reserved))
        };
        let _first_problem = find_problem()?;

        let pause = SECOND_TRY_PAUSE * (1 + self.own.get() % PAUSE_VARIANTS);
        let is_interrupted = self.signals.interrupt(pause).unwrap_or_default();
        if is_interrupted { None } else { find_problem() }
    }

    /// The fencing state of a node, if it is a member.
    fn member_state(&self, node: NodeId) -> Option<NodeFencing> {
        let status = claim::status(&self.request.run_dir)?;
        status.of(node).copied().filter(|state| state.standing == Standing::Member)
    }

    /// Whether a working device would certainly report the node as on. That is not so for a member
    /// that has just been fenced, nor for a device with which the node unfences itself, because it
    /// reports the node as off until then.
    fn must_be_on(&self, target: &Target, device: &FenceDevice) -> bool {
        let unfencing = target.unfence_devices().unwrap_or_default();
        let is_at_storage = device.has_storage_agent()
            || unfencing.iter().any(|unfences| unfences.name() == device.name());
        let is_member = || {
            self.member_state(target.node.id)
                .is_some_and(|state| !state.is_fenced_member && !state.is_claimed)
        };

        // A node that has just lost its power stays a member for a while. So all members have to
        // answer a message, which shows that the node was running after the device had answered.
        !is_at_storage
            && is_member()
            && !claim::is_late(&self.request.run_dir, target.node.id)
            && roll_call::confirmed_epoch(&self.request.run_dir).is_some()
            && is_member()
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

    /// Since when this node has had quorum without a break. Unlike polling the status, this also
    /// reveals a short loss of quorum.
    pub(crate) fn quorate_since(&self) -> Option<Instant> {
        LeaseReader::open(&self.request.run_dir).ok()?.quorate_since()
    }

    /// Checks whether this node has access to its storage, and first unfences it if `job` says so.
    /// Returns `None` if the answer is unknown.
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
    /// because its lease, the time for which it may act without hearing from the others, seems not
    /// to have ended. So the other members first have to show that they are still in the same
    /// membership as this node (FR-15).
    fn restore_key(&self) -> Result<(), String> {
        // The epoch is the number of that membership.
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
        let mut supervisor = self.supervisor_while_idle();
        let mut has_access = Some(true);
        for device in target.unfence_devices().ok()? {
            supervisor.check(Moment::Before).ok()?;
            match runner.ask_about_access(device, &mut supervisor) {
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
        let result = runner.unfence(&mut self.supervisor_while(holds));
        result.map_err(|failure| failure.sentence.trim_end_matches('.').to_owned())
    }
}

/// A supervisor that runs `check` until it fails, and from then on repeats that error. So a caller
/// can find out afterwards that the supervisor has ended an agent, and does not blame the device.
fn until_first_error(mut check: impl FnMut() -> Result<(), String>) -> impl Supervisor {
    let mut last_result = Ok(());
    move |_: Moment| {
        if last_result.is_ok() {
            last_result = check();
        }
        last_result.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a daemon that is slow for a moment would cause an alarm about a working device.
    #[test]
    fn a_supervisor_remembers_that_it_has_ended_an_agent() {
        let silence = Err("the daemon does not answer".to_owned());
        let mut answers = [Ok(()), silence.clone(), Ok(())].into_iter();
        let mut supervisor = until_first_error(|| answers.next().unwrap());

        assert_eq!(supervisor.check(Moment::Before), Ok(()));
        assert_eq!(supervisor.check(Moment::During), silence);
        assert_eq!(supervisor.check(Moment::During), silence);
    }
}
