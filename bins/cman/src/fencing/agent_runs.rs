//! Runs the agent of a configured fence device, and adds the result to a report.
//!
//! This module prepares the input of the agent, chooses its time limit, and hides secrets in its
//! output. Fencing, unfencing and status queries all use it, and add their own methods to
//! [`AgentRunner`] in their modules.
//!
//! Each run of an agent is a *step* in the report. A [`Supervisor`] is asked regularly whether the
//! agent may go on, because the reason for a fencing can disappear.

use crate::{
    fencing::{
        agent::{FileVersion, Outcome, Run, Supervisor, file_version, is_installed, missing},
        description::Description,
        options_file,
        printed::Printed,
        report::{Report, StepReport},
        request::{Origin, Request},
        signals::Signals,
        storage,
        target::Target,
        time_limit::limit_of,
    },
    ui::messages::Messages,
};
use cman_client::ipc::paths::RUN_DIR_ENV;
use cman_config::{FenceDevice, FenceMethod, FenceOption};
use cman_service::steps::is_worth_hiding;
use cman_tool_support::fence_agent::ONLY_ABSENT_ENV;
use cman_verdict::failover::AGENT_TIME_LIMIT;
use std::{
    collections::BTreeMap,
    fmt::Write,
    io::ErrorKind,
    os::unix::process::parent_id,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How long an agent may take to describe itself. On an overloaded machine, Python needs many
/// seconds just to start.
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(40);

/// The exit status with which the action `status` reports that the node is off.
pub(crate) const STATUS_OFF: i32 = 2;

/// Runs the fence agents for one node, and collects their results in a report.
#[derive(Debug)]
pub(crate) struct AgentRunner<'a> {
    pub(crate) request: &'a Request,
    pub(crate) target: &'a Target,
    pub(crate) signals: &'a Signals,
    pub(crate) messages: &'a Messages,
    /// The id of the parent process, if this program itself runs as a fence agent of Pacemaker or
    /// of `dlm_controld`.
    pub(crate) caller: Option<u32>,
    pub(crate) report: Report,
}

impl AgentRunner<'_> {
    /// Adds a step to the report of a dry run.
    pub(crate) fn plan(&mut self, step: StepReport) {
        if !is_installed(&step.agent) {
            self.warn(missing(&step.agent));
        }
        self.report.text.push_str(&step.plan_line());
        self.report.steps.push(step);
    }

    /// The devices of a method. If the method cannot be used, this warns and returns `None`.
    pub(crate) fn devices<'m>(&mut self, method: &'m FenceMethod) -> Option<&'m [FenceDevice]> {
        let name = &method.name;
        let warn = |reason| self.warn(format!("Method {name} cannot be used: {reason}."));
        method.devices.as_deref().map_err(warn).ok()
    }

    /// Runs an agent, and adds the step to the report.
    pub(crate) fn run(
        &mut self,
        mut step: StepReport,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> Outcome {
        let mut variables = vec![(RUN_DIR_ENV, self.request.run_dir.as_os_str())];
        // Tell the agent that the node is being fenced because it is absent from the cluster.
        if supervisor.is_victim_absent() {
            variables.push((ONLY_ABSENT_ENV, "1".as_ref()));
        }

        let (file_options, file_error) = match options_file::read(device) {
            Ok(options) => (options, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        // Warn once if other users can read that local file, which may contain passwords.
        if let Some(warning) = options_file::exposure(device)
            && !self.report.warnings.contains(&warning)
        {
            self.warn(warning);
        }

        let input = input(device, &file_options, &self.target.node.name, step.action.as_deref());
        let run = Run {
            program: device.agent(),
            arguments: &[],
            variables: &variables,
            input: &input,
            with_errors: true,
            limit: self.request.timeout.unwrap_or(AGENT_TIME_LIMIT),
        };

        let start = Instant::now();
        let (outcome, printed) = match file_error {
            None => self.execute(&run, device, supervisor),
            Some(error) => (Outcome::NotStarted(error), Printed::default()),
        };
        step.end(&outcome, without_secrets(&printed, device, &file_options), start.elapsed());

        self.write_messages(&step, &outcome);
        self.report.steps.push(step);
        outcome
    }

    fn execute(
        &self,
        run: &Run<'_>,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> (Outcome, Printed) {
        // The metadata of an agent can justify a higher time limit. Getting it is slow, so that is
        // done only if the agent reaches the default limit.
        let extended_limit = || match self.request.timeout {
            Some(_) => run.limit,
            None => limit_of(device, describe(device, self.signals).as_ref()),
        };
        // An agent that switches the power back on is ended neither by a signal, nor by the exit of
        // the caller.
        if supervisor.must_finish() {
            return run.execute_supervised(None, supervisor, extended_limit);
        }

        let mut while_caller_waits = |moment| {
            // A process gets a new parent when its parent ends.
            if self.caller.is_some_and(|caller| caller != parent_id()) {
                return Err("the calling program has ended".to_owned());
            }
            supervisor.check(moment)
        };
        run.execute_supervised(Some(self.signals), &mut while_caller_waits, extended_limit)
    }

    /// Reports a step that has failed. Other steps are reported with `--verbose`, and in the log of
    /// automatic fencing.
    fn write_messages(&self, step: &StepReport, outcome: &Outcome) {
        let reports_off = step.action.as_deref() == Some("status")
            && matches!(outcome, Outcome::Ended(status) if status.code() == Some(STATUS_OFF));
        let has_failed = !outcome.is_success() && !reports_off;
        if has_failed || self.request.verbose || self.request.origin == Origin::Automatic {
            self.messages.write(&step.message());
        }
        if matches!(outcome, Outcome::NotStarted(error) if error.kind() == ErrorKind::NotFound) {
            self.messages.write(&missing(&step.agent));
        }
    }

    /// Reports a problem that does not prevent the work.
    pub(crate) fn warn(&mut self, text: String) {
        self.messages.write(&text);
        self.report.warnings.push(text);
    }
}

/// The metadata of a device's agent. It is cached until the agent's file changes, because the
/// standard agents need as long to print it as to query their device.
pub(crate) fn describe(device: &FenceDevice, signals: &Signals) -> Option<Description> {
    static KNOWN: Mutex<BTreeMap<String, (FileVersion, Description)>> = Mutex::new(BTreeMap::new());
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let version = file_version(device.agent())?;
    if let Some((described, description)) = known().get(device.agent())
        && *described == version
    {
        return Some(description.clone());
    }

    let description = request_description(device, signals)?;
    known().insert(device.agent().to_owned(), (version, description.clone()));
    Some(description)
}

/// Runs the agent with `-o metadata`. It gets none of the options of the device, so an agent that
/// ignores its arguments does not know what to fence.
fn request_description(device: &FenceDevice, signals: &Signals) -> Option<Description> {
    let run = Run {
        program: device.agent(),
        arguments: &["-o", "metadata"],
        variables: &[],
        input: "",
        with_errors: false,
        limit: DESCRIPTION_TIMEOUT,
    };
    let (outcome, printed) = run.execute(signals);
    if outcome.is_success() { Description::read(&printed.all()) } else { None }
}

/// The input of an agent: an option on each line.
fn input(
    device: &FenceDevice,
    file_options: &[FenceOption],
    node: &str,
    action: Option<&str>,
) -> String {
    let mut input = String::new();
    // Writing to a string cannot fail.
    for option in file_options.iter().chain(device.options()) {
        let _ = writeln!(input, "{}={}", option.name, storage::value_for_agent(device, option));
    }
    // For the agent of Proxmox, this option names the hypervisor's host instead of the victim.
    let takes_name = device.agent_name() != "fence_pve";
    if takes_name && device.options().all(|option| option.name != "nodename") {
        let _ = writeln!(input, "nodename={node}");
    }
    if let Some(action) = action {
        let _ = writeln!(input, "action={action}");
    }
    input
}

fn without_secrets(
    printed: &Printed,
    device: &FenceDevice,
    file_options: &[FenceOption],
) -> String {
    // Any value in the options file may be a password, except for a flag such as `lanplus=1`.
    let secrets = device.options().filter(|option| option.is_secret()).chain(file_options);
    let secrets = secrets.filter(|option| is_worth_hiding(&option.value, option.is_secret()));
    let secrets: Vec<&str> = secrets.map(|option| option.value.as_str()).collect();
    printed.text(&secrets)
}
