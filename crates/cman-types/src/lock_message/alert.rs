//! The messages by which the nodes agree on who sends the alerts, and test that they can be sent.
//!
//! An alert is sent by running a command that the operator has configured. The messages all have
//! the same rank, and differ in the suffix that follows [`ALERT_PREFIX`](super::ALERT_PREFIX) in
//! the name of the lock.

use crate::text::one_line;

/// What one node tells the others about alerts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AlertNotice {
    /// The node offers to send the alerts.
    Offer,
    /// The last run of the command on the node failed for this reason.
    Failing(String),
    /// Every node is asked to send a test message.
    Test {
        /// Unique among the open tests.
        id: String,
        /// A node answers when it has this version of the configuration, or a later one.
        config_version: u64,
    },
    /// The node has tried to send the test message.
    Tested {
        /// The id of the test.
        id: String,
        /// Whether the command succeeded, or why not.
        outcome: Result<(), String>,
    },
}

impl AlertNotice {
    pub(super) fn suffix_and_note(&self) -> (String, String) {
        match self {
            Self::Offer => ("offer".to_owned(), String::new()),
            Self::Failing(reason) => ("failing".to_owned(), reason.clone()),
            Self::Test { id, config_version } => (format!("test/{id}"), config_version.to_string()),
            Self::Tested { id, outcome: Ok(()) } => (format!("sent/{id}"), String::new()),
            Self::Tested { id, outcome: Err(reason) } => (format!("failed/{id}"), reason.clone()),
        }
    }

    pub(super) fn decode(suffix: &str, note: &str) -> Option<Self> {
        let (kind, id) = suffix.split_once('/').unwrap_or((suffix, ""));
        let id = id.to_owned();
        let note = one_line(note);

        Some(match kind {
            "offer" => Self::Offer,
            "failing" => Self::Failing(note),
            "test" => Self::Test { id, config_version: note.parse().ok()? },
            "sent" => Self::Tested { id, outcome: Ok(()) },
            "failed" => Self::Tested { id, outcome: Err(note) },
            _ => return None,
        })
    }
}
