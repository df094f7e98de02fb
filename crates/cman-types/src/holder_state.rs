//! What the holder of a service's lock reports about its work (KP-01).
//!
//! The state travels as the note of the request. Release 0.3.0 reads only the first word of a
//! note, so each later state begins like the nearest one that it knows.

use core::fmt;

/// The state of a service on the node that holds its lock. The texts are clauses for operators.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum HolderState {
    /// It has not started, or its check has not passed yet.
    Starting,
    /// The node waits for the lock, and its last start has failed for this reason.
    StartFailed(String),
    /// The node is no candidate, because its readiness check has failed in this way (KP-21).
    NotReady(String),
    /// It has not come up in time, or does not stay up.
    NotUp(String),
    /// It has started, and stays up.
    Running,
    /// It runs although its check fails or its interface has a problem.
    Unhealthy(String),
    /// It has this problem during a maintenance, so the keeper does nothing about it (KP-24).
    Unattended(String),
    /// These units have ended during a maintenance. The keeper starts them at its end (KP-25).
    Paused(Vec<String>),
    /// It stops for this reason, and the release follows.
    Stopping(String),
    /// Its stop takes long, because this is in the way.
    StopDelayed(String),
    /// Its stop has failed, because this remains.
    Stuck(String),
}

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
    /// The state that a note encodes. An unknown note counts as a stop, which promises the least.
    #[must_use]
    pub fn from_note(note: &str) -> Self {
        let after = |prefix| note.strip_prefix(prefix).map(crate::text::one_line);
        let list = |text: String| text.split(", ").map(str::to_owned).collect();
        (note.is_empty().then_some(Self::Running))
            .or_else(|| after(START_FAILED).map(Self::StartFailed))
            .or_else(|| after(NOT_UP).map(Self::NotUp))
            .or_else(|| after(UNHEALTHY).map(Self::Unhealthy))
            .or_else(|| after(NOT_READY).map(Self::NotReady))
            .or_else(|| after(UNATTENDED).map(Self::Unattended))
            .or_else(|| after(PAUSED).map(list).map(Self::Paused))
            .or_else(|| after(STARTING).map(|_| Self::Starting))
            .or_else(|| after(STOP_DELAYED).map(Self::StopDelayed))
            .or_else(|| after(STOPPING).map(Self::Stopping))
            .or_else(|| after(STUCK).map(Self::Stuck))
            .unwrap_or_else(|| Self::Stopping(crate::text::one_line(note)))
    }

    /// Whether a start or a stop does not end by itself at a known time.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        matches!(self, Self::NotUp(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// Whether the holder ends its work.
    #[must_use]
    pub const fn is_ending(&self) -> bool {
        matches!(self, Self::Stopping(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// What an operator has to know besides the state, as a clause; empty if there is nothing.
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

/// Writes the note.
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

    /// KP-01: the first four are the notes of release 0.3.0.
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
            assert_eq!((state.to_string().as_str(), &HolderState::from_note(note)), (note, &state));
        }
        assert!(HolderState::from_note("of a later release").is_ending());
    }
}
