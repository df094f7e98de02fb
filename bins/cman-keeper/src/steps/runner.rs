//! Starts, stops and examines one *step* of a service: a mount, an OCF agent or a DRBD resource.
//!
//! systemd starts and stops a step through a generated unit, which runs `cman-services step`. The
//! *keeper*, which is the program that runs the services of this node, uses the same code to
//! *monitor* a step that should be running, to *probe* one that should not, and to repeat a stop
//! that has failed.
//!
//! Before a step starts, it gets a [`Trace`]: a file that says that it may be running. Only a
//! verified stop removes the trace, and the service cannot move to another node until then (KP-31).

use super::{
    Result,
    agent::{Action, Caller},
    device::Device,
    drbd,
    mount::{self, Mounter, real_directory},
    store::{Store, Trace},
    unmount::Unmounter,
};
use crate::{drbd::Resource, generations, log, shortage};
use cman_config::{Agent, Mount, Step};
use cman_io::{signals::while_blocked, waker::Waker};
use cman_service::steps::{Finding, Operation, StepList, ocf};
use cman_types::text::one_line;
use signal_hook::{consts::SIGTERM, iterator::Signals};
use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    thread,
};

/// The command line of a generated unit.
#[derive(clap::Args, Debug)]
pub(crate) struct StepCommand {
    store: PathBuf,
    number: NonZeroUsize,
    verb: Verb,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Verb {
    Start,
    Stop,
}

/// `cman-services step`
pub(crate) fn run_command(command: &StepCommand) -> crate::Result<()> {
    let store = Store(command.store.clone());
    let index = command.number.get() - 1;
    let list = store.list().filter(|list| index < list.steps.len());
    let list =
        list.ok_or_else(|| format!("{} has no step {}", store.0.display(), command.number))?;
    let runner = Runner { store, list, index, cancel: Waker::new()? };

    // systemd interrupts a start with this signal. The agent must end before its stop begins.
    let mut signals = while_blocked(|| Signals::new([SIGTERM]))?;
    let cancel = runner.cancel.clone();
    thread::Builder::new().spawn(move || {
        for _ in signals.forever() {
            cancel.wake();
        }
    })?;

    let result = match command.verb {
        Verb::Start => runner.start(),
        Verb::Stop => runner.stop(),
    };
    result.map_err(|why| format!("{}: {}: {why}", runner.list.service, runner.step()).into())
}

/// Operates on the step at `index` in `list`. `store` has the files of its service.
#[derive(Debug)]
pub(super) struct Runner {
    pub(super) store: Store,
    pub(super) list: StepList,
    pub(super) index: usize,
    pub(super) cancel: Waker,
}

impl Runner {
    fn step(&self) -> &Step {
        &self.list.steps[self.index]
    }

    fn caller<'a>(&'a self, agent: &'a Agent) -> Caller<'a> {
        let mut caller = Caller::new(agent, &self.list, self.index, &self.cancel);
        caller.timeouts = self.store.timeouts(self.index);
        caller
    }

    fn mounter<'a>(&'a self, mount: &'a Mount, others: &'a [StepList]) -> Mounter<'a> {
        Mounter { mount, list: &self.list, index: self.index, others, cancel: &self.cancel }
    }

    const fn resource<'a>(&'a self, name: &'a str) -> Resource<'a> {
        Resource { name, cancel: &self.cancel }
    }

    /// Carries out a task of the keeper.
    pub(super) fn perform(&self, operation: Operation) -> Finding {
        if operation == Operation::Stop {
            return self.try_operation(operation);
        }
        // If the node is short of processes, an agent's shell may fail to fork, and report that its
        // resource is not running. One such answer would stop the service, so a shortage is ruled
        // out before the call, and again after any result but "running" (KP-46).
        let finding = shortage::rule_out().and_then(|()| match self.try_operation(operation) {
            Finding::Running => Ok(Finding::Running),
            other => shortage::rule_out().map(|()| other),
        });
        finding.unwrap_or(Finding::NoResult)
    }

    fn try_operation(&self, operation: Operation) -> Finding {
        let finding = match (operation, self.step()) {
            (Operation::Probe, Step::Agent(agent)) => self.probe_agent(agent),
            (Operation::Monitor, Step::Agent(agent)) => Ok(self.caller(agent).monitor()),
            (Operation::Probe, Step::Mount(mount)) => self.probe_mount(mount),
            (Operation::Monitor, Step::Mount(mount)) => self.monitor_mount(mount),
            (Operation::Probe | Operation::Monitor, Step::Drbd(name)) => {
                drbd::find(self.resource(name))
            }
            // The remaining steps have no trace, so `stop` does nothing for them.
            (Operation::Stop, _) | (_, Step::Unit(_) | Step::Postgresql(_)) => {
                self.stop().map(|()| Finding::Stopped)
            }
        };
        finding.unwrap_or_else(|problem| Finding::Problem(one_line(&problem)))
    }

    fn probe_agent(&self, agent: &Agent) -> Result<Finding> {
        let mut caller = Caller::new(agent, &self.list, self.index, &self.cancel);
        let mismatch = caller.read_metadata()?.mismatch;
        // The parameters may contradict the agent's metadata, as after an upgrade of the agent.
        // Warn of that only at the first probe, which is recognized by the lack of stored timeouts.
        if let Some(mismatch) = mismatch
            && !self.store.has_timeouts(self.index)
        {
            log(&format!("{}: warning: {}: {mismatch}", self.list.service, self.step()));
        }
        self.store.set_timeouts(self.index, &caller.timeouts)?;

        // A failed probe makes the step *unclean*: a part of it may be running, so the keeper will
        // stop it. But if the status shows that the agent cannot run here at all, a stop is
        // pointless, and the failure is returned as an error.
        match caller.find(Action::Probe) {
            Err(failure) if failure.status.is_none_or(ocf::needs_stop_after_probe) => {
                Ok(Finding::Unclean(failure.text))
            }
            result => result.map_err(|failure| failure.text),
        }
    }

    fn probe_mount(&self, mount: &Mount) -> Result<Finding> {
        let finding = self.mounter(mount, &self.store.other_lists()).examine(&mount::table()?)?;
        if finding == Finding::Stopped {
            let (run_dir, service, directory) = self.generation_key(mount);
            generations::check_uuid(run_dir, service, &directory, &mount.device)?;
        }
        Ok(finding)
    }

    fn monitor_mount(&self, mount: &Mount) -> Result<Finding> {
        let device = match self.store.trace(self.index).and_then(|trace| trace.device) {
            // Somebody may have deleted the trace, and the keeper has not restored it yet.
            None => Device::find(&mount.device)?,
            known => known,
        };
        match device {
            Some(device) if mount::is_mounted(mount, &device)? => Ok(Finding::Running),
            _ => Ok(Finding::Stopped),
        }
    }

    /// Starts the step. The reason for a failure is also stored, for the keeper to report.
    fn start(&self) -> Result<()> {
        self.store.set_start_problem(self.index, None)?;
        let result = match self.step() {
            Step::Mount(mount) => self.start_mount(mount),
            Step::Agent(agent) => self.start_agent(agent),
            Step::Drbd(name) => self.start_drbd(name),
            Step::Unit(_) | Step::Postgresql(_) => Ok(()),
        };
        if let Err(problem) = result {
            let problem = one_line(&problem);
            self.store.set_start_problem(self.index, Some(&problem))?;
            return Err(problem);
        }
        Ok(())
    }

    fn start_mount(&self, mount: &Mount) -> Result<()> {
        let others = self.store.other_lists();
        let mounter = self.mounter(mount, &others);
        // A failed stop may have left it mounted, or an administrator has mounted it.
        let (device, is_mounted) = match Device::find(&mount.device)? {
            Some(device) if mount::is_mounted(mount, &device)? => {
                mounter.examine(&mount::table()?)?;
                (device, true)
            }
            _ => (mounter.free_device()?, false),
        };

        // The trace is written before the mount, and completed afterwards with the mount's
        // identity.
        let trace = Trace { device: Some(device.clone()), ..Trace::default() };
        self.store.set_trace(self.index, Some(&trace))?;
        let device =
            if is_mounted { mounter.identify(&device)? } else { mounter.mount(&device)? };
        let path = device.path.clone();
        self.store.set_trace(self.index, Some(&Trace { device: Some(device), ..trace }))?;

        let (run_dir, service, directory) = self.generation_key(mount);
        generations::check_and_mark(run_dir, service, &directory, Some(&path))
    }

    /// The run directory, the service and the directory under which the generation of a mount is
    /// noted.
    fn generation_key(&self, mount: &Mount) -> (&Path, &str, String) {
        let directory = real_directory(mount).to_string_lossy().into_owned();
        (self.store.run_dir(), &self.list.service, directory)
    }

    fn start_drbd(&self, name: &str) -> Result<()> {
        self.store.set_trace(self.index, Some(&Trace::default()))?;
        drbd::promote(self.resource(name), self.store.run_dir())
    }

    fn start_agent(&self, agent: &Agent) -> Result<()> {
        let was_stopped = self.store.trace(self.index).is_none();
        self.store.set_trace(self.index, Some(&Trace::default()))?;
        let Err(failure) = self.caller(agent).call(Action::Start) else { return Ok(()) };

        // After a recorded failure, `stop_agent` may forgive a failed stop. So the failure is
        // recorded only if nothing was running before. A start that was interrupted or has timed
        // out has no status, and counts as started.
        let status = if was_stopped { failure.status } else { None };
        let trace = Trace {
            has_start_failed: status.is_some(),
            is_rejected: status.is_some_and(ocf::is_rejection),
            ..Trace::default()
        };
        self.store.set_trace(self.index, Some(&trace))?;
        Err(failure.text)
    }

    /// Stops the step if it has a trace. Removes the trace on success, or else notes the problem in
    /// it.
    fn stop(&self) -> Result<()> {
        let Some(trace) = self.store.trace(self.index) else { return Ok(()) };
        // The keeper forbids the stop if another node has already taken the service over, because
        // an unmount would write to the disk that is now in use there (KP-47).
        if self.store.is_held() {
            return Err("another node has taken it over, so it is left to the watchdog".to_owned());
        }
        // systemd carries on after a failed stop, but a later step that is still running may need
        // this one. So refuse, and let the keeper repeat both stops in the right order.
        let mut later = self.list.generated().filter(|(index, _)| *index > self.index);
        if let Some((_, step)) = later.find(|(index, _)| self.store.trace(*index).is_some()) {
            return Err(format!("it cannot stop before {step}"));
        }

        let result = match self.step() {
            Step::Mount(mount) => self.stop_mount(mount, trace.device.clone()),
            Step::Agent(agent) => self.stop_agent(agent, &trace),
            Step::Drbd(name) => drbd::demote(self.resource(name)),
            Step::Unit(_) | Step::Postgresql(_) => Ok(()),
        };
        let result = result.map_err(|problem| one_line(&problem));

        let remaining_trace = match &result {
            // This stop was only a precaution after a failed probe. An agent that can neither probe
            // nor stop here must not block the service on all other nodes, so the trace is removed.
            // The next failed probe then excludes only this node (KP-35).
            Err(problem) if trace.is_precaution => {
                log(&format!("{}: {}: {problem}", self.list.service, self.step()));
                None
            }
            // The trace already has this problem. Writing it again could bring back a trace that an
            // operator has just removed.
            Err(problem) if trace.stop_problem.as_ref() == Some(problem) => return result,
            Err(problem) => Some(Trace { stop_problem: Some(problem.clone()), ..trace }),
            Ok(()) => None,
        };
        self.store.set_trace(self.index, remaining_trace.as_ref()).and(result)
    }

    /// Stops an agent's resource, and succeeds only if it is certain not to be running (KP-33).
    fn stop_agent(&self, agent: &Agent, trace: &Trace) -> Result<()> {
        let caller = self.caller(agent);
        let may_have_run = !trace.has_start_failed && !trace.is_rejected;
        // After a failed stop, some agents mistake their broken resource for a stopped one. Another
        // `stop` would succeed without doing anything, and the resource would then run on two
        // nodes. So the stop is repeated only while a probe still finds the resource running.
        // Otherwise the earlier problem is returned again, with advice for the operator.
        if let Some(problem) = &trace.stop_problem
            && may_have_run
            && caller.call(Action::Probe).is_err()
        {
            let file = self.store.trace_file(self.index);
            let advice = format!("; if it has certainly ended, remove {}", file.display());
            return Err(format!("{}{advice}", problem.trim_end_matches(&advice)));
        }

        let Err(failure) = caller.call(Action::Stop) else { return Ok(()) };
        // A wrong parameter makes both `start` and `stop` fail on every node. A failed stop gets a
        // node fenced, so it is forgiven if a probe shows that the resource has never started.
        let has_never_started = |status| ocf::has_never_started(status, trace.is_rejected);
        if !may_have_run && caller.failed_probe_status().is_some_and(has_never_started) {
            return Ok(());
        }
        Err(failure.text)
    }

    /// Unmounts the file system. `traced` is the device in the trace, which was free before this
    /// step mounted it. It is `None` if a probe has only found the file system mounted.
    fn stop_mount(&self, mount: &Mount, traced: Option<Device>) -> Result<()> {
        let was_free = traced.is_some();
        let device = if was_free { traced } else { Device::find(&mount.device)? };
        let service = &self.list.service;
        let cancel = &self.cancel;
        let Some(device) = device else { return Ok(()) };

        // The next node then refuses any copy that was taken before this stop.
        if was_free {
            let (run_dir, service, directory) = self.generation_key(mount);
            generations::renew_in_child(run_dir, service, &directory);
        }
        Unmounter { service, mount, device, was_free, cancel }.run()
    }
}
