//! Lets `fence_node` act as a fence agent of `dlm_controld` or Pacemaker.
//!
//! These callers pass an action and a node, either as arguments or on standard input. Some actions
//! concern the node. Others only ask about the agent itself, such as `metadata`.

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
    /// The caller wants a node to be fenced or unfenced, or asks for its state.
    Node(Request),
    /// The caller only asks about this agent, and this is the answer.
    Answered(String),
}

/// Whether this program was started as an agent: either with an action, or without arguments and
/// with its options on standard input. A terminal does not count, because that is a person.
pub(super) fn is_agent(arguments: &[OsString]) -> bool {
    let is_action = |arg: &OsString| arg == "-o" || arg.to_string_lossy().starts_with("--action");
    arguments.iter().any(is_action) || (arguments.is_empty() && !io::stdin().is_terminal())
}

/// Interprets the options of an agent. `defaults` supplies the values of missing options. Fails if
/// the action needs a node and none is named.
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
        (Action::List, _) => list_fenceable_nodes(&request).map(Call::Answered),
        // These succeed without output if the configuration can be read.
        (Action::ValidateAll, _) | (Action::Monitor, None) => {
            list_fenceable_nodes(&request).map(|_| Call::Answered(String::new()))
        }
        // All other actions concern a node. `node()` fails if none is named.
        _ => options.node().map(|_| Call::Node(request)),
    }
}

fn metadata(request: &Request) -> Metadata {
    // Pacemaker must be told if some node needs *unfencing*, which gives it access to its storage
    // when it starts.
    let unfences = target::read(request).is_ok_and(|Parsed { config, fencing, .. }| {
        config.nodes.iter().any(|node| fencing.is_unfenced_at_start(node.id))
    });
    let purpose = "Fencing by the methods of cluster.conf";
    Metadata {
        name: "fence_node",
        purpose,
        timeout_seconds: cman_verdict::failover::AGENT_TIME_LIMIT.as_secs(),
        unfences,
    }
}

/// The answer to `list`: a line `NAME,` for each node that has a fence method.
fn list_fenceable_nodes(request: &Request) -> Result<String, Failure> {
    let Parsed { config, fencing, .. } = target::read(request)?;
    let nodes = config.nodes.iter().filter(|node| !fencing.methods(node.id).is_empty());
    Ok(nodes.flat_map(|node| [node.name.as_str(), ",\n"]).collect())
}
