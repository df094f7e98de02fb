//! What the OCF standard says about the metadata and the exit statuses of an agent.

use cman_config::Agent;
use cman_types::secret::HIDDEN;
use core::time::Duration;
use roxmltree::{Document, Node, ParsingOptions};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The action has succeeded, or the resource runs.
pub const SUCCESS: i32 = 0;
/// The agent lacks this action.
pub const UNIMPLEMENTED: i32 = 3;
/// The agent or a program that it needs is missing.
pub const NOT_INSTALLED: i32 = 5;
/// The resource has stopped.
pub const NOT_RUNNING: i32 = 7;
/// The resource runs, but is more likely to fail than usual.
pub const DEGRADED: i32 = 190;

/// An agent begins a line of its output with this to explain its status.
pub const REASON_PREFIX: &str = "ocf-exit-reason:";

/// The time limit of an action for which the metadata have none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

/// Each agent accepts this parameter, which selects a more thorough `monitor`.
const CHECK_LEVEL: &str = "OCF_CHECK_LEVEL";

/// The parameters that replace time limits of the metadata, each with its action.
const TIMEOUT_PARAMETERS: [(&str, &str); 3] = [
    ("cman_start_timeout", "start"),
    ("cman_stop_timeout", "stop"),
    ("cman_monitor_timeout", "monitor"),
];
/// With the value `off`, this parameter leaves out `validate-all`.
pub const VALIDATE_PARAMETER: &str = "cman_validate";

/// These agents have promoted roles, but `start` alone gives a server that accepts writes. Metadata
/// do not tell them from an agent like that of DRBD, which would seem to run and serve nothing.
const WITH_PLAIN_MODE: [&str; 2] = ["heartbeat:mysql", "heartbeat:pgsql"];

/// What an exit status means.
pub const fn meaning(status: i32) -> &'static str {
    match status {
        2 => "wrong arguments",
        UNIMPLEMENTED => "not implemented",
        4 => "no permission",
        NOT_INSTALLED => "not installed",
        6 => "wrong parameters",
        NOT_RUNNING => "not running",
        _ => "error",
    }
}

/// Whether the agent has refused to act with these parameters, or on this node.
pub const fn is_rejection(status: i32) -> bool {
    matches!(status, 2..=6)
}

/// KP-33: whether nothing runs after a failed `stop`, by the status of `monitor`.
pub const fn has_stopped(monitor: i32, was_start_rejected: bool) -> bool {
    monitor == NOT_RUNNING || was_start_rejected && is_rejection(monitor)
}

/// The actions of an agent, each with its time limit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Timeouts(BTreeMap<String, Duration>);

impl Timeouts {
    /// The time limit of an action.
    pub fn of(&self, action: &str) -> Duration {
        self.0.get(action).copied().unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Whether the metadata list an action.
    fn has(&self, action: &str) -> bool {
        self.0.contains_key(action)
    }
}

/// What the metadata of an agent and the parameters for cman say about a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Metadata {
    /// Its time limits.
    pub timeouts: Timeouts,
    /// Whether a trial runs `validate-all`.
    pub validates: bool,
    /// The parameters that tell its resources apart.
    unique: Vec<String>,
}

impl Metadata {
    /// KP-36: whether this agent of a trial may stand for the resource of one that runs.
    pub fn may_be_same(&self, new: &Agent, running: &Agent) -> bool {
        let agrees =
            |name: &String| [value(running, name), Some(HIDDEN)].contains(&value(new, name));
        new.full_name() == running.full_name() && self.unique.iter().all(agrees)
    }
}

/// Checks an agent against the output of its action `meta-data`.
///
/// # Errors
/// Why it can be no step, as a clause.
pub fn check_metadata(agent: &Agent, text: &str) -> Result<Metadata, String> {
    let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    let document = Document::parse_with_options(text.trim_start(), options)
        .map_err(|error| format!("its metadata are no XML: {error}"))?;
    let named = |tag: &'static str| {
        let elements = document.descendants().filter(move |element| element.has_tag_name(tag));
        elements.filter_map(|element| Some((element.attribute("name")?, element)))
    };
    let mut timeouts = Timeouts::default();
    for (name, action) in named("action") {
        let timeout = action.attribute("timeout").and_then(duration).unwrap_or(DEFAULT_TIMEOUT);
        let longest = timeouts.0.entry(name.to_owned()).or_default();
        *longest = timeout.max(*longest);
    }
    if timeouts.has("promote") && !WITH_PLAIN_MODE.contains(&agent.full_name().as_str()) {
        return Err("it has promoted roles, which cman lacks; use a unit, or Pacemaker".to_owned());
    }
    let known: Vec<_> = named("parameter").map(|(name, _)| name).collect();
    let mut given = agent.parameters.iter().map(|(name, _)| name.as_str());
    if let Some(name) = given.find(|name| !known.contains(name) && !is_reserved(name)) {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Err(format!("it has no parameter {name}; it has {known}"));
    }
    let is_missing = |name| value(agent, name).is_none_or(str::is_empty);
    if let Some((name, _)) =
        named("parameter").find(|&(name, element)| is_required(element) && is_missing(name))
    {
        return Err(format!("it needs the parameter {name}"));
    }
    let unique = named("parameter")
        .filter(|&(_, element)| is_unique(element))
        .map(|(name, _)| name.to_owned());
    Ok(Metadata {
        validates: wants_validation(agent)? && timeouts.has("validate-all"),
        timeouts: with_given_timeouts(timeouts, agent)?,
        unique: unique.collect(),
    })
}

fn value<'a>(agent: &'a Agent, parameter: &str) -> Option<&'a str> {
    agent.parameters.iter().find(|(name, _)| name == parameter).map(|(_, value)| value.as_str())
}

fn is_reserved(parameter: &str) -> bool {
    [CHECK_LEVEL, VALIDATE_PARAMETER].contains(&parameter)
        || TIMEOUT_PARAMETERS.iter().any(|(name, _)| *name == parameter)
}

fn wants_validation(agent: &Agent) -> Result<bool, String> {
    match value(agent, VALIDATE_PARAMETER) {
        None | Some("on") => Ok(true),
        Some("off") => Ok(false),
        Some(_) => Err(format!("{VALIDATE_PARAMETER} must be on or off")),
    }
}

fn with_given_timeouts(mut timeouts: Timeouts, agent: &Agent) -> Result<Timeouts, String> {
    for (name, action) in TIMEOUT_PARAMETERS {
        let Some(text) = value(agent, name) else { continue };
        // With a shorter limit, a mistake could let each stop fail, which fences the node.
        let least = timeouts.of(action);
        let given = duration(text).filter(|given| *given >= least).ok_or_else(|| {
            format!("{name} must be a time such as 300s or 5m, and at least {}s", least.as_secs())
        })?;
        timeouts.0.insert(action.to_owned(), given);
    }
    Ok(timeouts)
}

fn is_unique(parameter: Node<'_, '_>) -> bool {
    matches!(parameter.attribute("unique"), Some("1" | "true"))
        || parameter.has_attribute("unique-group")
}

/// Many agents call a parameter required that has a default, or that another one has replaced.
fn is_required(parameter: Node<'_, '_>) -> bool {
    let excuses = |child: Node<'_, '_>| {
        child.has_tag_name("deprecated")
            || child.attribute("default").is_some_and(|value| !value.is_empty())
    };
    matches!(parameter.attribute("required"), Some("1" | "true"))
        && !parameter.children().any(excuses)
}

fn duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let unit_ms = match unit.trim() {
        "ms" | "msec" => 1,
        "" | "s" | "sec" => 1000,
        "m" | "min" => 60_000,
        "h" | "hr" => 3_600_000,
        _ => return None,
    };
    let number = number.parse::<u64>().ok().filter(|number| *number > 0)?;
    Some(Duration::from_millis(number.saturating_mul(unit_ms)).min(TIMEOUT_MAX))
}
