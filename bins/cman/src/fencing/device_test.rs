//! Tests fence devices by asking them for the state of their nodes. No node is fenced. Each node
//! has a list of fence *methods*, and a method uses one or more devices.
//!
//! A node can also be fenced by its own *guard*, which is the program that holds its watchdog. A
//! guard is *armed* when it has told the cluster that it holds a working watchdog.

use super::{
    agent_runs::AgentRunner,
    claim, options_file,
    report::{Report, StepReport},
    request::Request,
    signals::{self, Signals},
    target::{self, NO_METHOD, Prefer, Target},
};
use crate::ui::{deadline::Deadline, json::Schema, messages::Messages, progress::Progress};
use cman_client::ipc::problems::{Problem, ProblemCode};
use cman_config::{Evidence, FenceDevice, GUARD_AGENT, NodeConfig, Parsed, is_storage_agent};
use cman_replicated::fencing::{FencingStatus, NodeFencing, Standing};
use cman_tool_support::{Failure, background_log};
use serde::Serialize;
use std::time::Duration;

const GUARD_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node may take to unfence itself at a device that has just been added.
const UNFENCING_TIMEOUT: Duration = Duration::from_secs(30);
const UNFENCING_INTERVAL: Duration = Duration::from_secs(1);

/// The results of a test.
#[derive(Default, Debug)]
pub(crate) struct Tested {
    /// The nodes whose devices work.
    pub(crate) working: Vec<String>,
    /// A sentence for each node whose test has failed.
    pub(crate) problems: Vec<String>,
    /// A sentence for each node whose watchdog is armed, but does not count as fencing.
    pub(crate) unproven: Vec<String>,
    /// A line for each answer of a device.
    pub(crate) text: String,
    reports: Vec<Report>,
}

#[derive(Serialize)]
struct TestedJson<'a> {
    schema: Schema,
    works: bool,
    problems: &'a [String],
    unproven: &'a [String],
    tests: &'a [Report],
}

impl Tested {
    pub(crate) fn json(&self) -> impl Serialize {
        let works = self.problems.is_empty();
        TestedJson {
            schema: Schema,
            works,
            problems: &self.problems,
            unproven: &self.unproven,
            tests: &self.reports,
        }
    }
}

/// Tests the named nodes, or all that have a method.
pub(crate) fn devices(request: &Request, names: &[String]) -> Result<Tested, Failure> {
    let parsed = target::read(request)?;
    let Parsed { config, fencing, .. } = &parsed;
    let named = names.iter().map(|name| target::node(config, name, Prefer::Name));
    let mut nodes = named.collect::<Result<Vec<_>, _>>()?;
    if names.is_empty() {
        nodes.extend(config.nodes.iter().filter(|node| !fencing.methods(node.id).is_empty()));
    }
    if nodes.is_empty() {
        return Err(Failure::new("No node has a fence method.", NO_METHOD));
    }
    ask(request, &parsed, &nodes, None)
}

/// Tests a device before it is added. Returns `None` for a device that fences at the storage, which
/// can be tested only after the node has used it to register with the disks.
pub(crate) fn before_adding(
    request: &Request,
    proposed: &Parsed,
    name: &str,
    device: &str,
) -> Result<Option<Tested>, Failure> {
    let node = target::node(&proposed.config, name, Prefer::Name)?;
    match proposed.fencing.devices(node.id).find(|found| found.name() == device) {
        Some(found) if !found.has_storage_agent() => {
            new_device(request, proposed, name, device).map(Some)
        }
        Some(found) if options_file::merged(found).disks().is_empty() => Err(Failure::new(
            format!(
                "{} needs `devices`, or cman cannot tell whether it has fenced a node.",
                found.agent()
            ),
            "Nothing was changed. List all shared disks, as in `devices=/dev/mapper/data`.",
        )),
        _ => Ok(None),
    }
}

/// Tests a new device of a node in the configuration `parsed`, which need not be in force.
///
/// A device that fences at the storage reports the node as off until the node has *unfenced*
/// itself, which means that it has registered with the disks. So the test is repeated for a while
/// if it gets that answer.
pub(crate) fn new_device(
    request: &Request,
    parsed: &Parsed,
    name: &str,
    device: &str,
) -> Result<Tested, Failure> {
    let node = target::node(&parsed.config, name, Prefer::Name)?;
    let is_meant = |found: &FenceDevice| found.name() == device;
    let mut devices = parsed.fencing.devices(node.id);
    let is_storage = devices.any(|found| is_meant(found) && found.has_storage_agent());

    let is_final = |tested: &Tested| {
        let mut steps = tested.reports.iter().flat_map(|report| &report.steps);
        let is_off = !tested.problems.is_empty() && steps.any(|step| step.state == Some("off"));
        !(is_storage && is_off)
    };
    let test = || ask(request, parsed, &[node], Some(&is_meant));
    Deadline::after(Some(UNFENCING_TIMEOUT)).poll(UNFENCING_INTERVAL, test, is_final)
}

/// Waits until the guards of all members are armed, and then tests the methods that use them. Nodes
/// that only vote are left out.
pub(crate) fn guards(request: &Request, deadline: Deadline) -> Result<Tested, Failure> {
    let parsed = target::read(request)?;
    let mut daemon = claim::connect(&request.run_dir)?;

    let needs_evidence =
        parsed.config.guard.as_ref().is_some_and(|guard| guard.evidence != Evidence::Waived);
    let progress = Progress::new(request.json);
    progress.set_message("Waiting until the guard of each node holds its watchdog");
    let read = || {
        let mut alarms = daemon.diagnosis()?.problems;
        alarms.retain(|alarm| alarm.code == ProblemCode::WatchdogUnproven);
        Ok::<_, Failure>((daemon.fencing_status()?, alarms))
    };
    let are_armed = |(status, unproven): &(FencingStatus, Vec<Problem>)| {
        let members = parsed.config.working_nodes().filter_map(|node| status.of(node.id));
        let mut members = members.filter(|member| member.standing == Standing::Member);
        // `guard_ms`, the time within which a guard stops its node, is set only while its watchdog
        // counts. An alarm can be left from earlier settings, but not if these ask for no evidence.
        let is_armed = |member: &NodeFencing| {
            member.guard_ms.is_some()
                || (needs_evidence && unproven.iter().any(|alarm| alarm.node == Some(member.node)))
        };
        status.is_synced && members.all(is_armed)
    };
    let (status, alarms) = deadline.poll(GUARD_POLL_INTERVAL, read, are_armed)?;
    drop(progress);

    let mut armed = Vec::new();
    let mut unproven = Vec::new();
    let mut problems = Vec::new();
    for node in parsed.config.working_nodes() {
        let name = &node.name;
        let alarm = alarms.iter().find(|alarm| alarm.node == Some(node.id));
        match status.of(node.id).filter(|state| state.standing == Standing::Member) {
            Some(member) if member.guard_ms.is_some() => armed.push(node),
            Some(_) if alarm.is_some() => unproven.extend(alarm.map(|alarm| (name, alarm))),
            Some(_) => problems.push(format!(
                "The guard of {name} holds no watchdog, or one that has failed its test: \
                 `journalctl -u cman-guard` there says why."
            )),
            None => problems.push(format!("{name} is absent, so its guard was not tested.")),
        }
    }

    let mut tested = ask(request, &parsed, &armed, Some(&|device| device.agent() == GUARD_AGENT))?;
    tested.problems.extend(problems);
    for (name, alarm) in unproven {
        // The alarms of other nodes begin with their name already.
        let text = alarm.text.trim_start_matches(&format!("on {name}: "));
        tested.unproven.push(format!("On {name}, {text}."));
        tested.working.push(name.clone());
    }
    tested
        .working
        .sort_by_key(|name| parsed.config.nodes.iter().position(|node| node.name == *name));
    Ok(tested)
}

/// Asks the devices of each node whether that node is on. If the filter `only` is given, a method
/// is tested only if one of its devices passes the filter.
fn ask(
    request: &Request,
    parsed: &Parsed,
    nodes: &[&NodeConfig],
    only: Option<&dyn Fn(&FenceDevice) -> bool>,
) -> Result<Tested, Failure> {
    let signals = &Signals::catch().map_err(signals::unhandled)?;
    let messages = &Messages { print: !request.json, log: false };
    let mut tested = Tested::default();
    for node in nodes {
        if signals.interrupt(Duration::ZERO).map_err(signals::unhandled)? {
            return Err(Failure::new("The test was interrupted.", ""));
        }

        let mut target = Target::of(parsed, node);
        if let Some(is_meant) = only {
            target.keep_methods_with(is_meant);
        }
        let is_dry_run = false;
        let report = Report::new(node, is_dry_run);
        let mut runner =
            AgentRunner { request, target: &target, signals, messages, caller: None, report };
        let result = runner.status().and_then(|()| check_state(&runner));
        let mut report = runner.report;
        report.request = "status";
        report.done = result.is_ok();
        tested.text.extend(report.steps.iter().map(|step| line(&node.name, step)));

        match result {
            Ok(()) => tested.working.push(node.name.clone()),
            Err(failure) => {
                report.fail(&failure);
                tested.problems.push(failure.sentence);
            }
        }
        tested.reports.push(report);
    }
    background_log::flush();
    Ok(tested)
}

/// Fails if a device reports a running member as off. A power switch that does so probably controls
/// another machine, and would fence the wrong one.
fn check_state(runner: &AgentRunner<'_>) -> Result<(), Failure> {
    let is_member = runner.state().is_some_and(|state| state.standing == Standing::Member);
    if !is_member {
        return Ok(());
    }
    let Some(step) = runner.report.steps.iter().find(|step| step.state == Some("off")) else {
        return Ok(());
    };

    let name = &runner.target.node.name;
    let hint = if is_storage_agent(&step.agent) {
        format!(", so it cannot write to the disks: `journalctl -u cman-fence` on {name} says why.")
    } else {
        ", but it runs: is the port right?".to_owned()
    };
    Err(Failure::new(format!("{} reports {name} as off{hint}", step.device), ""))
}

fn line(node: &str, step: &StepReport) -> String {
    let answer = step.state.unwrap_or(if step.done == Some(true) { "reachable" } else { "failed" });
    format!("{node}: {} ({}): {answer}\n", step.device, step.agent)
}
