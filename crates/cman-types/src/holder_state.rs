//! The state of a service, as its node reports it to the other nodes (KP-01).
//!
//! Each service has a cluster-wide lock, and runs on the node that holds it, the *holder*. A lock
//! request carries a short text, its *note*, which all members can see. The state is encoded in
//! that note, for example as `stopping: drained`.
//!
//! Release 0.3.0 knows only four states of a holder, and reads only the first word of a note. So
//! each state that was added for a holder later begins like the most similar old one. That is why
//! an unhealthy service says `starting: unhealthy: ...`.

use core::fmt;

use crate::text::one_line;

/// The state of a service on one node. The strings are explanations for operators.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum HolderState {
    /// The service is being started, or its health check has not passed yet.
    Starting,
    /// The node is waiting for the lock again, after its last start of the service has failed.
    StartFailed(String),
    /// The node must not get the lock, because its readiness check has failed (KP-21).
    NotReady(String),
    /// The service has not come up in time, or does not stay up.
    NotUp(String),
    /// The service has started, and is healthy.
    Running,
    /// The service is running, but its health check fails or its network interface has a problem.
    Unhealthy(String),
    /// The service has a problem, but the operator has announced a maintenance, during which cman
    /// does not intervene (KP-24).
    Unattended(String),
    /// These systemd units have ended during a maintenance, and are started after it (KP-25).
    Paused(Vec<String>),
    /// The service is being stopped for this reason. The node then releases the lock.
    Stopping(String),
    /// The stop is taking long. The string says what it is waiting for.
    StopDelayed(String),
    /// The stop has failed. The string says what is still running or mounted.
    Stuck(String),
}

// The texts with which the notes begin. The note of a running service is empty.
const STARTING: &str = "starting";
const START_FAILED: &str = "starting: failed before: ";
const NOT_UP: &str = "starting: not up: ";
const UNHEALTHY: &str = "starting: unhealthy: ";
const NOT_READY: &str = "not ready: ";
const UNATTENDED: &str = "starting: maintenance: ";
const PAUSED: &str = "starting: paused: ";
const STOPPING: &str = "stopping: ";
const STOP_DELAYED: &str = "stopping: delayed: ";
const STUCK: &str = "cannot stop: ";

impl HolderState {
    /// Decodes a note. An unknown note, which may come from a later release, counts as a stop, so
    /// that nobody mistakes the service for working.
    #[must_use]
    pub fn from_note(note: &str) -> Self {
        let after = |prefix| note.strip_prefix(prefix).map(one_line);

        // Several prefixes begin with `STARTING` or `STOPPING`, so the longer ones are tried first.
        if note.is_empty() {
            Self::Running
        } else if let Some(reason) = after(START_FAILED) {
            Self::StartFailed(reason)
        } else if let Some(reason) = after(NOT_UP) {
            Self::NotUp(reason)
        } else if let Some(reason) = after(UNHEALTHY) {
            Self::Unhealthy(reason)
        } else if let Some(reason) = after(NOT_READY) {
            Self::NotReady(reason)
        } else if let Some(reason) = after(UNATTENDED) {
            Self::Unattended(reason)
        } else if let Some(units) = after(PAUSED) {
            Self::Paused(units.split(", ").map(str::to_owned).collect())
        } else if note.starts_with(STARTING) {
            Self::Starting
        } else if let Some(reason) = after(STOP_DELAYED) {
            Self::StopDelayed(reason)
        } else if let Some(reason) = after(STOPPING) {
            Self::Stopping(reason)
        } else if let Some(reason) = after(STUCK) {
            Self::Stuck(reason)
        } else {
            Self::Stopping(one_line(note))
        }
    }

    /// Whether a start or a stop is overdue, so that nobody can say when the service will be back.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        matches!(self, Self::NotUp(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// Whether the node is stopping the service, or trying to.
    #[must_use]
    pub const fn is_ending(&self) -> bool {
        matches!(self, Self::Stopping(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// Returns the explanation that is shown beside the state. It is empty if there is none.
    #[must_use]
    pub fn reason(&self) -> String {
        match self {
            Self::Starting | Self::StartFailed(_) | Self::Running => String::new(),
            Self::NotUp(text)
            | Self::Unhealthy(text)
            | Self::Unattended(text)
            | Self::Stopping(text) => text.clone(),
            Self::Paused(units) => {
                let verb = if units.len() == 1 { "is" } else { "are" };
                format!("{} {verb} stopped", units.join(", "))
            }
            Self::StopDelayed(text) => format!("it is slow to stop: {text}"),
            Self::NotReady(_) | Self::Stuck(_) => self.to_string(),
        }
    }
}

/// Encodes the state as a note.
impl fmt::Display for HolderState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str(STARTING),
            Self::NotUp(text) => write!(f, "{NOT_UP}{text}"),
            Self::StartFailed(text) => write!(f, "{START_FAILED}{text}"),
            Self::Running => Ok(()),
            Self::Unhealthy(text) => write!(f, "{UNHEALTHY}{text}"),
            Self::NotReady(text) => write!(f, "{NOT_READY}{text}"),
            Self::Unattended(text) => write!(f, "{UNATTENDED}{text}"),
            Self::Paused(units) => write!(f, "{PAUSED}{}", units.join(", ")),
            Self::Stopping(text) => write!(f, "{STOPPING}{text}"),
            Self::StopDelayed(text) => write!(f, "{STOP_DELAYED}{text}"),
            Self::Stuck(text) => write!(f, "{STUCK}{text}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::HolderState::{self, *};

    /// The first four notes are those of release 0.3.0, and must never change (KP-01).
    #[test]
    fn each_state_has_its_note() {
        for (note, state) in [
            ("", Running),
            ("starting", Starting),
            ("stopping: drained", Stopping("drained".into())),
            ("cannot stop: busy", Stuck("busy".into())),
            ("starting: failed before: bad", StartFailed("bad".into())),
            ("starting: not up: slow", NotUp("slow".into())),
            ("starting: unhealthy: no carrier", Unhealthy("no carrier".into())),
            ("stopping: delayed: busy", StopDelayed("busy".into())),
            ("not ready: status 1", NotReady("status 1".into())),
            ("starting: maintenance: no carrier", Unattended("no carrier".into())),
            ("starting: paused: mount a, b.path", Paused(vec!["mount a".into(), "b.path".into()])),
        ] {
            assert_eq!(state.to_string(), note);
            assert_eq!(HolderState::from_note(note), state);
        }
    }

    #[test]
    fn an_unknown_note_counts_as_a_stop() {
        assert!(HolderState::from_note("of a later release").is_ending());
    }
}
