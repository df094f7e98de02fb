//! What the senders of all nodes tell each other (AL-02, AL-07, AL-09).
//!
//! Like the questions to the keepers (KP-16), it travels as lock requests that can never win. All
//! members list them in the same order, and they vanish with their process or their node. Unlike a
//! lock that is held, they need no fencing, and delay neither a drain nor a shutdown.

use cman_config::Config;
use cman_ipc::{
    locks::ListedLock,
    problems::{Problem, ProblemCode},
};
use cman_types::{
    NodeId,
    lock::{BadLockName, LockName, LockTerms},
    text::one_line,
};

/// The names of all these requests begin like this. Only root may make or list such requests.
pub const PREFIX: &str = "service/?alert/";

/// The meaning of one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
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

impl Notice {
    /// The request that carries it.
    ///
    /// # Errors
    /// The id of a test is too long, or is not printable.
    pub fn to_terms(&self) -> Result<LockTerms, BadLockName> {
        let (name, note) = match self {
            Self::Offer => ("offer".to_owned(), String::new()),
            Self::Failing(reason) => ("failing".to_owned(), reason.clone()),
            Self::Test { id, config_version } => (format!("test/{id}"), config_version.to_string()),
            Self::Tested { id, outcome: Ok(()) } => (format!("sent/{id}"), String::new()),
            Self::Tested { id, outcome: Err(reason) } => (format!("failed/{id}"), reason.clone()),
        };
        let name = LockName::new(format!("{PREFIX}{name}"))?;
        Ok(LockTerms { is_candidate: false, note, ..LockTerms::new(name) })
    }

    fn from_terms(terms: &LockTerms) -> Option<Self> {
        let name = terms.name.as_str().strip_prefix(PREFIX)?;
        let (kind, id) = name.split_once('/').unwrap_or((name, ""));
        let (id, note) = (id.to_owned(), one_line(&terms.note));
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

/// The notices in a list of locks, each with its node.
pub fn notices(locks: &[ListedLock]) -> impl Iterator<Item = (NodeId, Notice)> {
    locks.iter().filter_map(|lock| Some((lock.node, Notice::from_terms(&lock.terms)?)))
}

/// Whether `own` leaves the alerts to another node. The oldest offer wins, so a node that returns
/// does not displace the sender, which still has to report that return.
#[must_use]
pub fn is_standby(own: NodeId, is_quorate: bool, locks: &[ListedLock]) -> bool {
    let first_offer = notices(locks).find(|(_, notice)| *notice == Notice::Offer);
    is_quorate && first_offer.is_some_and(|(sender, _)| sender != own)
}

/// An alarm for each node on which the command has failed.
#[must_use]
pub fn alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let alarm = |(node, notice)| {
        let Notice::Failing(reason) = notice else { return None };
        let text = format!("{} cannot send alerts: {reason}", config.node(node)?.name);
        let problem = Problem::new(ProblemCode::AlertFailing, text).on(node);
        Some(problem.advising(". After the repair, run", "cman alert test"))
    };
    notices(locks).filter_map(alarm).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases have to agree on which of them sends the alerts.
    #[test]
    fn the_requests_of_release_0_5_0_are_read_and_written_alike() {
        let (id, reason) = (|| "1.7".to_owned(), || "no route".to_owned());
        let notices = [
            Notice::Offer,
            Notice::Failing(reason()),
            Notice::Test { id: id(), config_version: 9 },
            Notice::Tested { id: id(), outcome: Ok(()) },
            Notice::Tested { id: id(), outcome: Err(reason()) },
        ];
        let written = notices.map(|notice| {
            let terms = notice.to_terms().unwrap();
            assert_eq!(Notice::from_terms(&terms), Some(notice));
            format!("{} {:?}", terms.name.as_str(), terms.note)
        });
        let stored = include_str!("../../../../testing/releases/0.5.0/alert-requests.txt");
        assert_eq!(written.to_vec(), Vec::from_iter(stored.lines().skip(1)));
    }
}
