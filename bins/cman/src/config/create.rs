//! Builds a new configuration, for `cman init` and `ccs_tool create`.

use crate::{
    config::{check, files, options::Create},
    ui::{Answer, json::Schema},
};
use cman_config::{Severity, escape};
use cman_edit::{AUTOMATIC_FENCING, NEW_JOIN_DELAY};
use cman_io::{
    replace_file,
    resolve::{ResolveError, own_interface},
};
use cman_tool_support::Failure;
use serde::Serialize;
use std::{collections::BTreeMap, fmt::Write, fs, io::ErrorKind, net::IpAddr, time::Duration};

/// The advice for a cluster of two nodes. Neither node can tell whether the other one is dead or
/// only cut off, so there is no failover without a tie-breaker.
pub(crate) const TWO_NODES: &str = "To get failover without a third machine, wait until both are \
    running. Then add a shared disk, a bucket or a shared directory as a tie-breaker (`cman \
    witness add URL`), and set up fencing (`cman fence watchdog`): see cman-two-nodes(7).";

#[derive(Serialize)]
struct Created<'a> {
    schema: Schema,
    file: &'a str,
    config_version: u64,
    nodes: usize,
    diagnostics: Vec<check::ProblemJson<'a>>,
}

/// Writes a new configuration. An existing file is never overwritten.
pub(crate) fn run(args: &Create) -> Result<Answer, Failure> {
    // Scripts run this command on every node and expect identical files. A name may resolve
    // differently on each node, so no addresses are written.
    let text = text(args, &BTreeMap::new());
    let file = args.file.display().to_string();
    // A file without nodes is invalid, but is written anyway, because nodes can be added later.
    let parsed = cman_config::parse(&file, text.as_bytes());
    if let Err(problems) = &parsed
        && !args.nodes.is_empty()
    {
        return Err(Failure::of(problems));
    }

    if files::is_standard(&args.file) {
        return Ok(Answer::text(text));
    }
    replace_file::create(&args.file, text.as_bytes()).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => Failure::of(format!(
            "{file} already exists; change it with `cman config edit`, or move it away first"
        )),
        _ => files::cannot_write(&args.file, &error),
    })?;

    let warnings = check::problems(&parsed).iter();
    let warnings = warnings.filter(|problem| problem.severity == Severity::Warning);
    let json = Created {
        schema: Schema,
        file: &file,
        config_version: 1,
        nodes: args.nodes.len(),
        diagnostics: warnings.clone().map(check::problem_json).collect(),
    };

    let mut messages: Vec<String> = warnings.map(check::problem_text).collect();
    messages.extend(own_address_problem(&args.nodes).map(|problem| format!("warning: {problem}")));
    if args.nodes.len() == 2 {
        messages.push(TWO_NODES.to_owned());
    }
    messages.push(AUTOMATIC_FENCING.to_owned());
    messages.push(match args.nodes.len() {
        0 => format!("{file} has no nodes yet; add them with `cman node add`."),
        _ => format!("Wrote {file}. Next: cman key create"),
    });
    Ok(Answer { messages, ..Answer::new("", json) })
}

/// Returns the error if this machine is one of the nodes, and its name resolves to a loopback
/// address. Debian's installer sets machines up like that, and the daemon could not start then.
fn own_address_problem(nodes: &[String]) -> Option<ResolveError> {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let node = nodes.iter().find(|node| *node == host.trim())?;
    let preferred_family = None;
    let retry_time = Duration::ZERO;
    let problem = own_interface(node, preferred_family, retry_time, |_| ()).err()?;
    matches!(problem, ResolveError::Loopback { .. }).then_some(problem)
}

/// The text of the file. `addresses` has the addresses to write, by the names of the nodes.
pub(crate) fn text(args: &Create, addresses: &BTreeMap<String, IpAddr>) -> String {
    let name = escape(&args.name);
    let tolerance = args.tolerance.map(|time| format!(" tolerance=\"{}\"", time.as_millis()));
    let attributes = format!("config_version=\"1\"{}", tolerance.unwrap_or_default());
    let mut text = format!("<?xml version=\"1.0\"?>\n<cluster name=\"{name}\" {attributes}>\n");

    if args.two_node {
        text.push_str("  <cman two_node=\"1\" expected_votes=\"1\"/>\n");
    }
    if args.nodes.is_empty() {
        text.push_str("  <clusternodes/>\n");
    } else {
        text.push_str("  <clusternodes>\n");
        for (name, id) in args.nodes.iter().zip(1..) {
            let role = if args.votes_only.contains(name) { " votes_only=\"1\"" } else { "" };
            let address = addresses.get(name).map(|address| format!(" address=\"{address}\""));
            let attributes = format!("nodeid=\"{id}\"{}{role}", address.unwrap_or_default());
            let name = escape(name);
            // Writing to a string cannot fail.
            let _ = writeln!(text, "    <clusternode name=\"{name}\" {attributes}/>");
        }
        text.push_str("  </clusternodes>\n");
    }

    let daemon = format!("<fence_daemon automatic=\"1\" post_join_delay=\"{NEW_JOIN_DELAY}\"/>");
    format!("{text}  {daemon}\n  <fencedevices/>\n</cluster>\n")
}
