//! Builds a new configuration, for `cman init` and `ccs_tool create`.

use crate::{
    config::{check, files, options::Create},
    ui::{Answer, json::Schema},
};
use cman_config::{LEVEL_ATTRIBUTE, Severity, escape};
use cman_edit::{AUTOMATIC_FENCING, NEW_JOIN_DELAY};
use cman_io::{
    replace_file,
    resolve::{ResolveError, own_interface},
};
use cman_tool_support::Failure;
use cman_types::FeatureLevel;
use serde::Serialize;
use std::{collections::BTreeMap, fmt::Write, fs, io::ErrorKind, net::IpAddr, time::Duration};

/// Two nodes cannot know which of them is alive.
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

/// Writes a new configuration.
///
/// # Errors
/// The file exists or cannot be written, or the configuration could not be used.
pub(crate) fn run(args: &Create) -> Result<Answer, Failure> {
    // Scripts run this command on every node, so the file must not depend on what a name means.
    let text = text(args, &BTreeMap::new());
    let file = args.file.display().to_string();
    // Without nodes it cannot be used yet, and says so.
    let parsed = cman_config::parse(&file, text.as_bytes());
    if let (false, Err(problems)) = (args.nodes.is_empty(), &parsed) {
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
    messages.extend((args.nodes.len() == 2).then(|| TWO_NODES.to_owned()));
    messages.push(AUTOMATIC_FENCING.to_owned());
    messages.push(match args.nodes.len() {
        0 => format!("{file} has no nodes yet; add them with `cman node add`."),
        _ => format!("Wrote {file}. Next: cman key create"),
    });
    Ok(Answer { messages, ..Answer::new("", json) })
}

/// Why the daemon could not start on this machine, if one of the nodes has its name. Debian's
/// installer gives each machine an address that others do not reach.
fn own_address_problem(nodes: &[String]) -> Option<ResolveError> {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let node = nodes.iter().find(|node| *node == host.trim())?;
    let problem = own_interface(node, None, Duration::ZERO, |_| ()).err()?;
    matches!(problem, ResolveError::Loopback { .. }).then_some(problem)
}

/// The text of the file. `addresses` has the addresses to write, by the names of the nodes.
pub(crate) fn text(args: &Create, addresses: &BTreeMap<String, IpAddr>) -> String {
    let name = escape(&args.name);
    let level = match args.feature_level {
        // A file without the attribute has the first level.
        FeatureLevel::BASE => String::new(),
        level => format!(" {LEVEL_ATTRIBUTE}=\"{level}\""),
    };
    let tolerance = args.tolerance.map(|time| format!(" tolerance=\"{}\"", time.as_millis()));
    let attributes = format!("config_version=\"1\"{level}{}", tolerance.unwrap_or_default());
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
