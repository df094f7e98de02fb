//! Carries out a request to fence, unfence or query one node, and prints the result. This is the
//! entry point for `cman fence` and for `fence_node`.

use super::{
    agent_runs::AgentRunner,
    report::Report,
    request::{Action, Origin, Request},
    signals::{self, Signals},
    target::{Prefer, Target},
};
use crate::ui::{messages::Messages, output};
use cman_tool_support::{FAILED, Failure, background_log};

/// The configured name of the node that an administrator's request refers to.
pub(crate) fn node_name(request: &Request) -> Result<String, Failure> {
    Ok(Target::find(request, Prefer::Name)?.node.name)
}

/// Carries out a request of an administrator, and prints its result.
pub(crate) fn run(request: &Request) -> Result<(), Failure> {
    let report = report(request, None, &Messages { print: !request.json, log: false })?;
    if report.has_failed() { Err(Failure::silent(FAILED)) } else { Ok(()) }
}

/// Carries out a request, prints its result, and returns it. `caller` is the id of the process that
/// has started this program as its fence agent, if one has.
///
/// An error means that the work could not begin, and that nothing was printed. Later failures are
/// in the report.
pub(crate) fn report(
    request: &Request,
    caller: Option<u32>,
    messages: &Messages,
) -> Result<Report, Failure> {
    let (target, signals) = prepare(request, caller.is_some())?;
    let report = Report::new(&target.node, request.dry_run);
    let mut runner =
        AgentRunner { request, target: &target, signals: &signals, messages, caller, report };

    let (name, result) = match request.action {
        Action::Unfence => ("unfence", runner.unfence_on_request()),
        Action::Status => ("status", runner.status()),
        Action::Fence if request.dry_run => ("fence", runner.plan_fence()),
        Action::Fence => ("fence", runner.fence_on_request()),
        Action::Confirm => ("fence", runner.acknowledge()),
    };

    let mut report = runner.report;
    report.request = name;
    match result {
        Ok(()) => report.done = !request.dry_run,
        Err(failure) => {
            let is_classic = request.origin == Origin::Classic;
            let failure = if is_classic { failure.into_classic() } else { failure };
            report.fail(&failure);
            messages.write(&failure.to_string());
        }
    }
    print(&report, request.json, messages);
    Ok(report)
}

/// A failure to print is only reported. It must not turn a successful fencing into a failed one.
fn print(report: &Report, json: bool, messages: &Messages) {
    // Messages are written by a background thread, and should appear before the result.
    background_log::flush();
    let printed = if json { output::json_line(report) } else { output::text(&report.text) };
    if let Some(failure) = printed.err().filter(|failure| !failure.is_silent()) {
        messages.write(&failure.to_string());
        background_log::flush();
    }
}

fn prepare(request: &Request, is_agent: bool) -> Result<(Target, Signals), Failure> {
    // `dlm_controld` runs this program as its agent, and refers to nodes by their ids.
    let target = Target::find(request, if is_agent { Prefer::Id } else { Prefer::Name })?;
    Ok((target, Signals::catch().map_err(signals::unhandled)?))
}
