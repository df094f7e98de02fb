//! Interprets the metadata and the exit statuses of OCF resource agents, the scripts that Pacemaker
//! uses too.
//!
//! An agent can be a *step* of a service. cman calls its actions `start`, `stop` and `monitor`. A
//! *probe* is a `monitor` on a node where the resource should not be running. A *trial* examines
//! new steps on all nodes before they are written into the configuration.

use cman_config::{
    Agent,
    agent_parameters::{TIMEOUTS, VALIDATE, is_universal},
    parse_duration,
};
use cman_types::secret::HIDDEN;
use core::time::Duration;
use roxmltree::{Document, Node, ParsingOptions};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The action has succeeded, or the resource runs.
pub const SUCCESS: i32 = 0;
/// A parameter is not valid on this node.
const WRONG_ARGUMENTS: i32 = 2;
/// The agent lacks this action.
pub const UNIMPLEMENTED: i32 = 3;
/// The agent lacks a permission.
const NO_PERMISSION: i32 = 4;
/// The agent or a program that it needs is missing.
pub const NOT_INSTALLED: i32 = 5;
/// A parameter is not valid on any node.
const NOT_CONFIGURED: i32 = 6;
/// The resource has stopped.
pub const NOT_RUNNING: i32 = 7;
/// The resource runs, but is more likely to fail than usual.
pub const DEGRADED: i32 = 190;

/// An agent begins a line of its output with this to explain its status.
pub const REASON_PREFIX: &str = "ocf-exit-reason:";

/// The time limit of an action for which the metadata have none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

/// Agents that serve nothing until they are promoted to the primary role, which cman cannot do.
/// Most others that list the action `promote` also have a plain mode, and their metadata do not
/// tell the two kinds apart.
const ONLY_PROMOTED: [&str; 13] = [
    "SAPHana",
    "SAPHanaController",
    "Stateful",
    "ag",
    "conntrackd",
    "drbd",
    "galera",
    "mariadb",
    "mpathpersist",
    "ovndb-servers",
    "pgsqlms",
    "rabbitmq-server-ha",
    "sg_persist",
];

/// What an exit status means.
pub const fn meaning(status: i32) -> &'static str {
    match status {
        WRONG_ARGUMENTS => "wrong arguments",
        UNIMPLEMENTED => "not implemented",
        NO_PERMISSION => "no permission",
        NOT_INSTALLED => "not installed",
        NOT_CONFIGURED => "wrong parameters",
        NOT_RUNNING => "not running",
        _ => "error",
    }
}

/// Whether the agent has refused to act with these parameters, or on this node.
pub const fn is_rejection(status: i32) -> bool {
    matches!(status, WRONG_ARGUMENTS..=NOT_CONFIGURED)
}

/// Whether a probe that has failed with this status is followed by a stop, which cleans up after a
/// crash. That is pointless if the resource cannot run on this node at all (KP-35).
pub const fn needs_stop_after_probe(status: i32) -> bool {
    !matches!(status, WRONG_ARGUMENTS | NOT_INSTALLED)
}

/// Whether nothing is running although both `start` and `stop` have failed. `probe` is the status
/// of a probe after that stop. A failed stop normally gets the node fenced. But a wrong parameter
/// makes both actions fail on every node, and must not get one node after the other fenced (KP-33).
pub const fn has_never_started(probe: i32, was_start_rejected: bool) -> bool {
    probe == NOT_RUNNING || (was_start_rejected && is_rejection(probe))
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

/// What follows from an agent's metadata, and from those parameters of its step that are meant for
/// cman, such as `cman_stop_timeout`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Metadata {
    pub timeouts: Timeouts,
    /// Whether a trial runs the agent's action `validate-all`, which checks the parameters.
    pub validates: bool,
    /// Describes how the parameters contradict the metadata. Only a trial treats that as an error.
    /// For a configured service it is tolerated: an upgrade of the agent may change its metadata,
    /// and that must not keep all standbys from taking the service over (KP-35).
    pub mismatch: Option<String>,
    /// The parameters that the metadata mark as unique. Two steps with the same values for all of
    /// them may manage the same resource.
    unique: Vec<String>,
}

impl Metadata {
    /// Whether the `new` agent of a trial may manage the same resource as a `running` one: both are
    /// the same agent, and agree in all unique parameters. A trial gets `HIDDEN` in place of a
    /// secret value. That could stand for any value, so it counts as agreeing (KP-36).
    pub fn may_be_same(&self, new: &Agent, running: &Agent) -> bool {
        let may_agree =
            |name: &String| [running.value(name), Some(HIDDEN)].contains(&new.value(name));
        new.full_name() == running.full_name() && self.unique.iter().all(may_agree)
    }
}

/// Checks an agent against the output of its action `meta-data`. The error says why the agent
/// cannot be a step.
pub fn check_metadata(agent: &Agent, text: &str) -> Result<Metadata, String> {
    let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    let document = Document::parse_with_options(text.trim_start(), options)
        .map_err(|error| format!("its metadata is not valid XML: {error}"))?;
    let named = |tag: &'static str| {
        let elements = document.descendants().filter(move |element| element.has_tag_name(tag));
        elements.filter_map(|element| Some((element.attribute("name")?, element)))
    };

    let mut timeouts = Timeouts::default();
    // An action may be listed several times. Its longest timeout applies.
    for (name, action) in named("action") {
        let timeout = action.attribute("timeout").and_then(duration).unwrap_or(DEFAULT_TIMEOUT);
        let longest = timeouts.0.entry(name.to_owned()).or_default();
        *longest = timeout.max(*longest);
    }
    // With replication, `pgsql` rewrites `postgresql.conf` even when it is only asked to validate.
    let replicates = matches!(agent.value("rep_mode"), Some("sync" | "async"));
    if timeouts.has("promote") && (replicates || ONLY_PROMOTED.contains(&agent.name.as_str())) {
        return Err("it needs promoted roles, which cman lacks; use a unit, or Pacemaker".into());
    }

    let parameters: Vec<_> = named("parameter").collect();
    let too_short = extend_timeouts(&mut timeouts, agent)?;
    let unique = parameters.iter().filter(|&&(_, element)| is_unique(element));
    Ok(Metadata {
        validates: wants_validation(agent)? && timeouts.has("validate-all"),
        timeouts,
        mismatch: wrong_parameter(agent, &parameters).or(too_short),
        unique: unique.map(|&(name, _)| name.to_owned()).collect(),
    })
}

/// Finds a parameter that the agent does not know, or a required one that is missing.
fn wrong_parameter(agent: &Agent, described: &[(&str, Node<'_, '_>)]) -> Option<String> {
    let known: Vec<_> = described.iter().map(|&(name, _)| name).collect();
    let mut given = agent.parameters.iter().map(|(name, _)| name.as_str());
    if let Some(name) = given.find(|name| !known.contains(name) && !is_universal(name)) {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Some(format!("it has no parameter {name}; it has {known}"));
    }
    let is_missing = |name| agent.value(name).is_none_or(str::is_empty);
    let (name, _) =
        described.iter().find(|&&(name, element)| is_required(element) && is_missing(name))?;
    Some(format!("it needs the parameter {name}"))
}

fn wants_validation(agent: &Agent) -> Result<bool, String> {
    match agent.value(VALIDATE) {
        None | Some("on") => Ok(true),
        Some("off") => Ok(false),
        Some(_) => Err(format!("{VALIDATE} must be on or off")),
    }
}

/// Applies the timeouts that the parameters of the step set. A timeout below that of the metadata
/// is ignored, because it could make each stop fail, which gets the node fenced. Returns a
/// complaint about all such timeouts, or an error if a value is not a time at all.
fn extend_timeouts(timeouts: &mut Timeouts, agent: &Agent) -> Result<Option<String>, String> {
    let mut too_short = Vec::new();
    for (name, action) in TIMEOUTS {
        let Some(text) = agent.value(name) else { continue };
        let least = timeouts.of(action);
        // The operator may have written `op ACTION timeout=...`, and never seen the parameter.
        let expected = format!(
            "the timeout of {action} must be a time of at least {}s, which is also the default",
            least.as_secs()
        );
        match duration(text) {
            Some(given) if given >= least => {
                timeouts.0.insert(action.to_owned(), given);
            }
            Some(_) => too_short.push(expected),
            None => return Err(expected),
        }
    }
    Ok((!too_short.is_empty()).then(|| too_short.join("; ")))
}

fn is_unique(parameter: Node<'_, '_>) -> bool {
    matches!(parameter.attribute("unique"), Some("1" | "true"))
        || parameter.has_attribute("unique-group")
}

/// Whether a parameter has to be given. Many agents mark a parameter as required although it has a
/// default, or is deprecated.
fn is_required(parameter: Node<'_, '_>) -> bool {
    let excuses = |child: Node<'_, '_>| {
        child.has_tag_name("deprecated")
            || child.attribute("default").is_some_and(|value| !value.is_empty())
    };
    matches!(parameter.attribute("required"), Some("1" | "true"))
        && !parameter.children().any(excuses)
}

/// Parses a timeout, and caps it at [`TIMEOUT_MAX`]. Zero counts as invalid.
fn duration(text: &str) -> Option<Duration> {
    Some(parse_duration(text).filter(|time| !time.is_zero())?.min(TIMEOUT_MAX))
}
