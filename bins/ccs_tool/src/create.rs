//! `ccs_tool create`: a new configuration.

use crate::{
    change,
    check::{self, Problem},
    cli::Create,
    output::{self, Failure},
};
use cman_config::{Severity, escape};
use cman_io::{
    replace_file,
    resolve::{ResolveError, own_interface},
};
use serde::Serialize;
use std::{fmt::Write, fs, io::ErrorKind, path::Path, time::Duration};

/// Two nodes cannot know which of them is alive.
const TWO_NODES: &str = "Best add a third small machine that only votes (`ccs_tool addnode \
                         --votes-only`, 8 MB of memory), else a quorum device, else use `two_node` \
                         with a power switch: see cman-two-nodes(7).";

/// Writes a new configuration.
///
/// # Errors
/// The file exists or cannot be written, or the configuration could not be used.
pub(crate) fn run(args: &Create, json: bool) -> Result<u8, Failure> {
    let text = text(args);
    let file = args.file.display().to_string();
    // Without nodes it cannot be used yet, and says so.
    let parsed = cman_config::parse(&file, text.as_bytes());
    if let (false, Err(problems)) = (args.nodes.is_empty(), &parsed) {
        return Err(Failure::new(problems));
    }
    if args.file == Path::new("-") {
        output::text(&text)?;
        return Ok(0);
    }
    replace_file::create(&args.file, text.as_bytes()).map_err(|error| {
        Failure::new(if error.kind() == ErrorKind::AlreadyExists {
            format!("{file} already exists; change it with `ccs_tool edit`, or move it away first")
        } else {
            format!("cannot write {file}: {error}")
        })
    })?;
    let warnings = check::problems(&parsed).iter();
    let warnings = warnings.filter(|problem| problem.severity == Severity::Warning);
    if json {
        output::json_line(&Report {
            schema: 1,
            file: &file,
            config_version: 1,
            nodes: args.nodes.len(),
            diagnostics: warnings.map(Problem::new).collect(),
        })?;
        return Ok(0);
    }
    warnings.for_each(change::print_problem);
    if args.nodes.is_empty() {
        output::message(&format!("{file} has no nodes yet; add them with `ccs_tool addnode`."));
        return Ok(0);
    }
    if let Some(problem) = own_address_problem(&args.nodes) {
        output::message(&format!("warning: {problem}"));
    }
    if args.nodes.len() == 2 {
        output::message(TWO_NODES);
    }
    output::message(&format!("Wrote {file}. Next: cman_tool keygen"));
    Ok(0)
}

/// Why the daemon could not start on this machine, if one of the nodes has its name. Debian's
/// installer gives each machine an address that others do not reach.
fn own_address_problem(nodes: &[String]) -> Option<ResolveError> {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let node = nodes.iter().find(|node| *node == host.trim())?;
    let problem = own_interface(node, None, Duration::ZERO, |_| ()).err()?;
    matches!(problem, ResolveError::Loopback { .. }).then_some(problem)
}

fn text(args: &Create) -> String {
    let name = escape(&args.name);
    let mut text =
        format!("<?xml version=\"1.0\"?>\n<cluster name=\"{name}\" config_version=\"1\">\n");
    if args.two_node {
        text.push_str("  <cman two_node=\"1\" expected_votes=\"1\"/>\n");
    }
    if args.nodes.is_empty() {
        text.push_str("  <clusternodes/>\n");
    } else {
        text.push_str("  <clusternodes>\n");
        for (name, id) in args.nodes.iter().zip(1..) {
            let name = escape(name);
            // Writing to a string cannot fail.
            let _ = writeln!(text, "    <clusternode name=\"{name}\" nodeid=\"{id}\"/>");
        }
        text.push_str("  </clusternodes>\n");
    }
    text + "  <fence_daemon automatic=\"1\"/>\n  <fencedevices/>\n</cluster>\n"
}

/// The result as JSON.
#[derive(Serialize)]
struct Report<'a> {
    schema: u32,
    file: &'a str,
    config_version: u64,
    nodes: usize,
    diagnostics: Vec<Problem<'a>>,
}
