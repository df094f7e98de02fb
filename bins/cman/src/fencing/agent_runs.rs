//! Runs an agent for a device, and reports it. All requests use this.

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
use cman_failover_plan::AGENT_TIME_LIMIT;
use cman_service::steps::is_worth_hiding;
use cman_tool_support::fence_agent::ONLY_ABSENT_ENV;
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

/// Runs the fence agents for one node, and collects their results in a report.
#[derive(Debug)]
pub(crate) struct AgentRunner<'a> {
    pub(crate) request: &'a Request,
    pub(crate) target: &'a Target,
    pub(crate) signals: &'a Signals,
    pub(crate) messages: &'a Messages,
    /// The process that has started this one as its agent, and waits for the result.
    pub(crate) caller: Option<u32>,
    pub(crate) report: Report,
}

impl AgentRunner<'_> {
    /// Adds a step to the report, and does not run it.
    pub(crate) fn plan(&mut self, step: StepReport) {
        if !is_installed(&step.agent) {
            self.warn(missing(&step.agent));
        }
        self.report.text.push_str(&step.plan_line());
        self.report.steps.push(step);
    }

    /// The devices of a method; `None`, and reported, if it cannot be used.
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
        variables.extend(supervisor.is_victim_absent().then_some((ONLY_ABSENT_ENV, "1".as_ref())));
        let (local, problem) = match options_file::read(device) {
            Ok(local) => (local, None),
            Err(problem) => (Vec::new(), Some(problem)),
        };
        if let Some(warning) = options_file::exposure(device)
            && !self.report.warnings.contains(&warning)
        {
            self.warn(warning);
        }
        let input = input(device, &local, &self.target.node.name, step.action.as_deref());
        let run = Run {
            program: device.agent(),
            arguments: &[],
            variables: &variables,
            input: &input,
            with_errors: true,
            limit: self.request.timeout.unwrap_or(AGENT_TIME_LIMIT),
        };
        let start = Instant::now();
        // Most agents end long before their description would matter.
        let longer = || match self.request.timeout {
            Some(_) => run.limit,
            None => limit_of(device, describe(device, self.signals).as_ref()),
        };
        let (signals, caller) =
            if supervisor.must_finish() { (None, None) } else { (Some(self.signals), self.caller) };
        let mut supervisor = |moment| match caller {
            Some(caller) if caller != parent_id() => {
                Err("the calling program has ended".to_owned())
            }
            _ => supervisor.check(moment),
        };
        let (outcome, printed) = match problem {
            None => run.execute_within(signals, &mut supervisor, longer),
            Some(problem) => (Outcome::NotStarted(problem), Printed::default()),
        };
        step.end(&outcome, without_secrets(&printed, device, &local), start.elapsed());
        let is_answer = step.action.as_deref() == Some("status")
            && matches!(&outcome, Outcome::Ended(status) if status.code() == Some(2));
        if (!outcome.is_success() && !is_answer)
            || self.request.verbose
            || self.request.origin == Origin::Automatic
        {
            self.messages.write(&step.message());
        }
        if matches!(&outcome, Outcome::NotStarted(error) if error.kind() == ErrorKind::NotFound) {
            self.messages.write(&missing(device.agent()));
        }
        self.report.steps.push(step);
        outcome
    }

    /// Reports a problem that does not prevent the work.
    pub(crate) fn warn(&mut self, text: String) {
        self.messages.write(&text);
        self.report.warnings.push(text);
    }
}

/// What an agent says about itself. The answer is kept until the agent's file changes, because the
/// standard agents need as long for it as for a question to their device.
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

/// Makes an agent describe itself. Without options it can do nothing else.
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
    Description::read(&printed.all()).filter(|_| outcome.is_success())
}

/// The input of an agent: an option on each line.
fn input(device: &FenceDevice, local: &[FenceOption], node: &str, action: Option<&str>) -> String {
    let mut input = String::new();
    // Writing to a string cannot fail.
    for option in local.iter().chain(device.options()) {
        let _ = writeln!(input, "{}={}", option.name, storage::value_for_agent(device, option));
    }
    if device.options().all(|option| option.name != "nodename") {
        let _ = writeln!(input, "nodename={node}");
    }
    if let Some(action) = action {
        let _ = writeln!(input, "action={action}");
    }
    input
}

fn without_secrets(printed: &Printed, device: &FenceDevice, local: &[FenceOption]) -> String {
    // Any value in the file may be a password, but not a switch such as `lanplus=1`.
    let secrets = device.options().filter(|option| option.is_secret()).chain(local);
    let secrets = secrets.filter(|option| is_worth_hiding(&option.value, option.is_secret()));
    let secrets: Vec<&str> = secrets.map(|option| option.value.as_str()).collect();
    printed.text(&secrets)
}
