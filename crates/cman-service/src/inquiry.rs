//! Questions that commands ask the keepers of all nodes, and their answers (KP-16). The *keeper* is
//! the program that runs the services of a node.
//!
//! Questions and answers travel as [lock requests that can never win](cman_types::lock_message),
//! with their text in the *note* of the request. That way they reach members of every release, and
//! vanish when their connection closes. This module converts a question into such requests, and
//! back. A *trial* asks whether a change would work, before it is written into the configuration.

use crate::{
    steps::Trial,
    units::{Composition, Remark},
};
use cman_types::{
    NodeId,
    lock::{BadLockName, INTERNAL_PREFIX, LockName, LockTerms, NOTE_BYTES_MAX},
    lock_message::{InquiryPart, QuestionKind},
};
use core::{net::IpAddr, time::Duration};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub use cman_types::lock_message::AnswerLine as Line;

/// The names of all these requests have this beginning, which the lock of no service has.
pub const PREFIX: &str = INTERNAL_PREFIX;

/// What a command asks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// What belongs to the systemd unit with this name, and could it start? Before it answers, the
    /// keeper updates the drop-ins that keep the units of services from being started by hand.
    Describe(String),
    /// The keeper is to end its pause after a failure of the service with this name.
    Retry(String),
    /// The keeper that runs the service with this name is to stop and start it.
    Restart(String),
    /// The keeper answers when it acts on this version of the configuration, or on a later one.
    Version(u64),
    /// Could the node have this address, on this interface or on that of its subnet?
    Address(IpAddr, Option<String>),
    /// Could the node run these steps, the mounts, units and agents that make up a service?
    Steps(Trial),
    /// Would the shell of a check find the program with this name or path?
    Program(String),
    /// Does this health check pass? The node that runs the service answers, unless
    /// [`CheckTrial::client`] names another one.
    Check(CheckTrial),
    /// Which mounts of the service with this name does a process use?
    MountUse(String),
    /// The node may start the service with this name once, even if its copy is out of date (DR-08).
    AcceptLoss(String, NodeId),
}

/// A health check that is not in the configuration yet (KP-36).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckTrial {
    /// The name of the service.
    pub service: String,
    pub command: Option<String>,
    pub port: Option<u16>,
    pub timeout: Duration,
    /// The node that is to connect to the port, as a client would. Release 0.6.0 and earlier ones
    /// ignore this field and give an empty answer. So that such an answer is not taken for a
    /// success, a node that has connected says so in a remark.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<u32>,
}

/// The lock name that a question and its answers share. `id` is unique among the open questions.
/// Fails if the id is too long, or is not printable.
pub fn name(id: &str) -> Result<LockName, BadLockName> {
    LockName::new(format!("{PREFIX}{id}"))
}

/// Splits a text that may be too long for one note into numbered requests.
fn pieces(name: &LockName, text: &str) -> Vec<LockTerms> {
    let mut notes = Vec::<String>::new();
    for c in text.chars() {
        match notes.last_mut().filter(|note| note.len() + c.len_utf8() <= NOTE_BYTES_MAX) {
            Some(note) => note.push(c),
            None => notes.push(c.into()),
        }
    }
    notes
        .iter()
        .zip(0..)
        .map(|(text, index)| InquiryPart::Piece { index, text }.encode(name))
        .collect()
}

impl Question {
    /// The requests that carry this question.
    pub fn to_requests(&self, name: &LockName) -> Vec<LockTerms> {
        let (kind, argument) = match self {
            Self::Steps(trial) => {
                return pieces(name, &serde_json::to_string(trial).unwrap_or_default());
            }
            Self::Check(trial) => {
                return pieces(name, &serde_json::to_string(trial).unwrap_or_default());
            }
            Self::Program(program) => (QuestionKind::Program, program.clone()),
            Self::MountUse(service) => (QuestionKind::MountUse, service.clone()),
            Self::AcceptLoss(service, node) => {
                (QuestionKind::AcceptLoss, format!("{service} {node}"))
            }
            Self::Describe(unit) => (QuestionKind::Describe, unit.clone()),
            Self::Retry(service) => (QuestionKind::Retry, service.clone()),
            Self::Restart(service) => (QuestionKind::Restart, service.clone()),
            Self::Version(version) => (QuestionKind::Version, version.to_string()),
            Self::Address(address, None) => (QuestionKind::Address, address.to_string()),
            Self::Address(address, Some(interface)) => {
                (QuestionKind::Address, format!("{address} {interface}"))
            }
        };
        vec![InquiryPart::Question(kind, &argument).encode(name)]
    }

    /// Reads all requests of one name. `None` while pieces are missing, and for a question of a
    /// later release.
    pub fn from_requests(requests: &[&LockTerms]) -> Option<Self> {
        let mut pieces = BTreeMap::new();
        for terms in requests {
            match InquiryPart::decode(terms) {
                Some(InquiryPart::Question(kind, argument)) => {
                    if let Some(question) = Self::with_argument(kind, argument) {
                        return Some(question);
                    }
                }
                Some(InquiryPart::Piece { index, text }) => {
                    pieces.entry(index).or_insert(text);
                }
                Some(InquiryPart::Answer(_)) | None => {}
            }
        }

        // Only `Steps` and `Check` travel in pieces, and nothing but their JSON tells them apart.
        // If a piece has not arrived yet, the JSON is incomplete, and parses as neither.
        let json: String = (0..).map_while(|index| pieces.get(&index).copied()).collect();
        let steps = serde_json::from_str(&json).map(Self::Steps);
        steps.or_else(|_| serde_json::from_str(&json).map(Self::Check)).ok()
    }

    /// Returns `None` if the argument is damaged.
    fn with_argument(kind: QuestionKind, argument: &str) -> Option<Self> {
        match kind {
            QuestionKind::Describe => Some(Self::Describe(argument.to_owned())),
            QuestionKind::Retry => Some(Self::Retry(argument.to_owned())),
            QuestionKind::Restart => Some(Self::Restart(argument.to_owned())),
            QuestionKind::Program => Some(Self::Program(argument.to_owned())),
            QuestionKind::MountUse => Some(Self::MountUse(argument.to_owned())),
            QuestionKind::AcceptLoss => {
                let (service, node) = argument.split_once(' ')?;
                Some(Self::AcceptLoss(service.to_owned(), NodeId::new(node.parse().ok()?)?))
            }
            QuestionKind::Address => {
                let mut words = argument.split(' ');
                Some(Self::Address(words.next()?.parse().ok()?, words.next().map(str::to_owned)))
            }
            QuestionKind::Version => argument.parse().ok().map(Self::Version),
        }
    }
}

/// The answer to [`Question::Describe`]: the units in the order in which they start, and remarks.
pub fn describe(composition: &Composition) -> Vec<Line> {
    // For a list of steps, the main unit is a systemd target that cman generates. It would mean
    // nothing to an operator, so it is left out. `units` is in the order of stopping, hence `rev`.
    let is_main_generated = !composition.step_units.is_empty();
    let shown = composition
        .units
        .iter()
        .rev()
        .filter(|unit| !is_main_generated || unit.name != composition.main);

    let mut lines: Vec<_> = shown.clone().map(|unit| Line::Unit(unit.to_string())).collect();
    lines.extend(shown.filter(|unit| unit.is_enabled).map(|unit| Line::Enabled(unit.name.clone())));
    lines.extend(composition.remarks.iter().cloned().map(|remark| match remark {
        Remark::General(text) => Line::Remark(text),
        Remark::NeedsTime(text) => Line::NeedsTime(text),
        Remark::NeedsCheck(text) => Line::NeedsCheck(text),
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a request both as a question and as a line of an answer.
    fn read(terms: &LockTerms) -> (Option<Question>, Option<Line>) {
        assert!(!terms.is_candidate, "the request must not be able to win a lock");
        (Question::from_requests(&[terms]), Line::from_terms(terms))
    }

    /// Both travel as requests under the same lock name. `read` checks that they cannot win
    /// (KP-16).
    #[test]
    fn questions_and_answers_are_told_apart_and_win_no_lock() {
        let name = name("1.7").unwrap();
        for question in [
            Question::Describe("a".into()),
            Question::Retry("a".into()),
            Question::Restart("a".into()),
            Question::Program("a".into()),
            Question::MountUse("a".into()),
            Question::Version(7),
            Question::AcceptLoss("a".into(), NodeId::MIN),
        ] {
            let requests = question.to_requests(&name);
            assert_eq!(read(&requests[0]), (Some(question), None));
        }

        for line in [
            Line::Unit("a".into()),
            Line::Enabled("a".into()),
            Line::Remark("a".into()),
            Line::Obstacle("a".into()),
            Line::NeedsTime("a".into()),
            Line::NeedsCheck("a".into()),
            Line::UsedMount("a".into()),
            Line::UnusedMount("a".into()),
            Line::Begun,
            Line::Done,
        ] {
            let request = line.to_terms(&name);
            assert_eq!(read(&request), (None, Some(line)));
        }
    }
}
