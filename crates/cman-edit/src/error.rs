//! The error type for edits and conversions of configuration files.

use cman_config::Diagnostics;

/// Why an edit is impossible. Each message also tells the operator what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// The file is not text or not XML, or has a value that cannot be changed.
    #[error(transparent)]
    File(#[from] Diagnostics),
    /// A value has a character with this number, which XML cannot hold.
    #[error(
        "a value contains the control character U+{0:04X}, which cluster.conf cannot hold; \
         remove it"
    )]
    ControlCharacter(u32),
    /// The name for a new node, service or fence device is already in use.
    #[error("{what} {name} already exists in {file}; choose another name")]
    Exists {
        /// "node", "service" or "fence device".
        what: &'static str,
        name: String,
        file: String,
    },
    /// The file has no node, service, fence device or fence method of this name.
    #[error("{what} {name} does not exist in {file}; {}", list_names(.known))]
    Unknown {
        /// "node", "service" or "fence device".
        what: &'static str,
        name: String,
        file: String,
        /// The names that exist.
        known: Vec<String>,
    },
    /// Another node has this id.
    #[error("node id {id} is already in use by {owner}; leave it out for the next free one")]
    IdInUse {
        id: u32,
        /// The name of the other node.
        owner: String,
    },
    /// The node that is to be removed is the only one on which this service may run.
    #[error("the service {0} would have no node left; first run `cman service set {0} --nodes`")]
    LastNodeOfService(String),
    /// The new steps of this service were derived from steps that it no longer has.
    #[error("another command has changed the steps of {0} in the meantime; repeat this one")]
    StepsOutdated(String),
    /// All node ids are in use.
    #[error("there is no free node id from {0} on; choose a smaller one")]
    NoFreeId(u32),
    /// An option of a fence agent cannot be stored.
    #[error("option \"{option}\" {problem}")]
    Option {
        option: String,
        /// What is wrong with it, and what was expected.
        problem: &'static str,
    },
    /// A change that a tool made to the exported `corosync.conf` would have no effect, because
    /// other settings in this `cluster.conf` override it.
    #[error(
        "{0} has other settings that contradict the change of corosync.conf; change it instead"
    )]
    Contradiction(String),
    /// A line of `corosync.conf` cannot be read.
    #[error("{file}:{line}: {problem}")]
    Corosync {
        file: String,
        /// The line, from 1.
        line: usize,
        /// What is wrong with it, and what was expected.
        problem: String,
    },
}

/// The most names that a message lists.
const LISTED_MAX: usize = 10;

fn list_names(names: &[String]) -> String {
    if names.is_empty() {
        return "there is none".to_owned();
    }
    let listed: Vec<&str> = names.iter().take(LISTED_MAX).map(String::as_str).collect();
    let more = if names.len() > LISTED_MAX { " and others" } else { "" };
    format!("there are {}{more}", listed.join(", "))
}
