//! This program as a fence agent of `dlm_controld` or Pacemaker.

use super::cli::Cli;
use crate::fencing::{request::Request, target};
use cman_config::Parsed;
use cman_tool_support::{
    Failure,
    fence_agent::{Action, Metadata, Options},
};
use std::{
    ffi::OsString,
    io::{self, IsTerminal},
};

/// What a caller wants.
#[derive(Debug)]
pub(super) enum Call {
    /// Something is to be done with a node.
    Node(Request),
    /// It only asks about this agent, and this is the answer.
    Answered(String),
}

/// Whether this program was started as an agent. A terminal is not asked for options.
pub(super) fn is_agent(arguments: &[OsString]) -> bool {
    let is_action = |it: &OsString| it == "-o" || it.to_string_lossy().starts_with("--action");
    arguments.iter().any(is_action) || (arguments.is_empty() && !io::stdin().is_terminal())
}

/// The request in these options. `defaults` contains the values of missing options.
///
/// # Errors
/// When they name no node, or the configuration cannot be read.
pub(super) fn call(options: &Options, defaults: Cli) -> Result<Call, Failure> {
    let request = Request::from(Cli {
        node: options.node.clone(),
        config: options.config.clone().or(defaults.config),
        run_dir: options.run_dir.clone().unwrap_or(defaults.run_dir),
        timeout: options.timeout,
        unfence: options.action == Action::On,
        status: matches!(options.action, Action::Status | Action::Monitor),
        ..defaults
    });
    match (options.action, &request.node) {
        (Action::Metadata, _) => Ok(Call::Answered(metadata(&request).to_xml())),
        (Action::List, _) => fenceable(&request).map(Call::Answered),
        (Action::ValidateAll, _) | (Action::Monitor, None) => {
            fenceable(&request).map(|_| Call::Answered(String::new()))
        }
        _ => options.node().map(|_| Call::Node(request)),
    }
}

fn metadata(request: &Request) -> Metadata {
    let unfences = target::read(request).is_ok_and(|Parsed { config, fencing, .. }| {
        config.nodes.iter().any(|node| fencing.is_unfenced_at_start(node.id))
    });
    let purpose = "Fencing by the methods of cluster.conf";
    Metadata {
        name: "fence_node",
        purpose,
        timeout_seconds: cman_failover_plan::AGENT_TIME_LIMIT.as_secs(),
        unfences,
    }
}

/// A line for each node that has a method.
fn fenceable(request: &Request) -> Result<String, Failure> {
    let Parsed { config, fencing, .. } = target::read(request)?;
    let nodes = config.nodes.iter().filter(|node| !fencing.methods(node.id).is_empty());
    Ok(nodes.flat_map(|node| [node.name.as_str(), ",\n"]).collect())
}
