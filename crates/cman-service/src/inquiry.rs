//! Questions of commands to the keepers of all nodes, and the answers (KP-16).
//!
//! Both are requests for locks that are no candidates. So they reach each member of each release,
//! and vanish with their connections.

use crate::steps::Trial;
use cman_types::lock::{BadLockName, LockName, LockTerms, NOTE_BYTES_MAX};
use core::{net::IpAddr, time::Duration};

/// The names of all these requests have this beginning, which the lock of no service has.
pub const PREFIX: &str = "service/?/";

/// A keeper that has begun an answer completes it within this time. A trial runs several actions
/// of each agent, which take seconds each on a busy machine.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

/// A question that is too long for one note has its pieces in requests from this rank on.
const FIRST_PIECE: u32 = 1000;

/// What a command asks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// What belongs to the unit with this name, and could it start? The keeper answers when the
    /// blocks of its node are up to date.
    Describe(String),
    /// The keeper is to end the back-off of the service with this name.
    Retry(String),
    /// The keeper that runs the service with this name is to stop and start it.
    Restart(String),
    /// The keeper answers when it acts on this version of the configuration, or on a later one.
    Version(u64),
    /// Could the node have this address, on this interface or on that of its subnet?
    Address(IpAddr, Option<String>),
    /// Could the node run these steps?
    Steps(Trial),
}

/// One line of an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Line {
    /// The keeper works on its answer. One of release 0.3.0 sends nothing.
    Begun,
    /// This unit belongs to the service.
    Member(String),
    /// This member is enabled, so a boot would start it.
    Enabled(String),
    /// Something will not work as an operator expects.
    Remark(String),
    /// A remark that does not apply with fencing or a stop time.
    NeedsTime(String),
    /// A remark that does not apply with a check.
    NeedsCheck(String),
    /// Why the node cannot start the service.
    Obstacle(String),
    /// The answer is complete.
    Done,
}

/// The name that a question and its answers share. `id` is unique among the open questions.
///
/// # Errors
/// The id is too long, or is not printable.
pub fn name(id: &str) -> Result<LockName, BadLockName> {
    LockName::new(format!("{PREFIX}{id}"))
}

fn terms(name: &LockName, rank: u32, note: &str) -> LockTerms {
    LockTerms { rank, is_candidate: false, note: note.to_owned(), ..LockTerms::new(name.clone()) }
}

fn pieces(name: &LockName, text: &str) -> Vec<LockTerms> {
    let mut notes = Vec::<String>::new();
    for c in text.chars() {
        match notes.last_mut().filter(|note| note.len() + c.len_utf8() <= NOTE_BYTES_MAX) {
            Some(note) => note.push(c),
            None => notes.push(c.into()),
        }
    }
    notes.iter().zip(FIRST_PIECE..).map(|(note, rank)| terms(name, rank, note)).collect()
}

impl Question {
    /// The requests that carry it.
    pub fn to_requests(&self, name: &LockName) -> Vec<LockTerms> {
        let request = match self {
            Self::Steps(trial) => {
                return pieces(name, &serde_json::to_string(trial).unwrap_or_default());
            }
            Self::Describe(unit) => terms(name, 1, unit),
            Self::Retry(service) => terms(name, 2, service),
            Self::Restart(service) => terms(name, 3, service),
            Self::Version(version) => terms(name, 9, &version.to_string()),
            Self::Address(address, None) => terms(name, 4, &address.to_string()),
            Self::Address(address, Some(interface)) => {
                terms(name, 4, &format!("{address} {interface}"))
            }
        };
        vec![request]
    }

    /// Reads all requests of one name. `None` while pieces are missing, and for a question of a
    /// later release.
    pub fn from_requests(requests: &[&LockTerms]) -> Option<Self> {
        let piece = |rank| Some(requests.iter().find(|it| it.rank == rank)?.note.as_str());
        let text: String = (FIRST_PIECE..).map_while(piece).collect();
        let short = requests.iter().copied().find_map(Self::from_terms);
        short.or_else(|| serde_json::from_str(&text).ok().map(Self::Steps))
    }

    fn from_terms(terms: &LockTerms) -> Option<Self> {
        match terms.rank {
            1 => Some(Self::Describe(terms.note.clone())),
            2 => Some(Self::Retry(terms.note.clone())),
            3 => Some(Self::Restart(terms.note.clone())),
            4 => {
                let mut words = terms.note.split(' ');
                Some(Self::Address(words.next()?.parse().ok()?, words.next().map(str::to_owned)))
            }
            9 => terms.note.parse().ok().map(Self::Version),
            _ => None,
        }
    }
}

impl Line {
    /// The request that carries it.
    pub fn to_terms(&self, name: &LockName) -> LockTerms {
        match self {
            Self::Begun => terms(name, 100, ""),
            Self::Member(unit) => terms(name, 101, unit),
            Self::Enabled(unit) => terms(name, 102, unit),
            Self::Remark(text) => terms(name, 103, text),
            Self::Obstacle(text) => terms(name, 104, text),
            Self::NeedsTime(text) => terms(name, 105, text),
            Self::NeedsCheck(text) => terms(name, 106, text),
            Self::Done => terms(name, 199, ""),
        }
    }

    /// `None` for a question, and for a line of a later release.
    pub fn from_terms(terms: &LockTerms) -> Option<Self> {
        let text = cman_types::text::one_line(&terms.note);
        match terms.rank {
            100 => Some(Self::Begun),
            101 => Some(Self::Member(text)),
            102 => Some(Self::Enabled(text)),
            103 => Some(Self::Remark(text)),
            104 => Some(Self::Obstacle(text)),
            105 => Some(Self::NeedsTime(text)),
            106 => Some(Self::NeedsCheck(text)),
            199 => Some(Self::Done),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-16
    #[test]
    fn questions_and_answers_are_told_apart_and_win_no_lock() {
        let name = name("1.7").unwrap();
        let read = |terms: LockTerms| {
            assert!(!terms.is_candidate);
            (Question::from_requests(&[&terms]), Line::from_terms(&terms))
        };
        for question in
            [Question::Describe, Question::Retry, Question::Restart].map(|it| it("a".into()))
        {
            assert_eq!(read(question.to_requests(&name).remove(0)), (Some(question), None));
        }
        assert_eq!(
            read(Question::Version(7).to_requests(&name).remove(0)),
            (Some(Question::Version(7)), None)
        );
        let lines = [
            Line::Member,
            Line::Enabled,
            Line::Remark,
            Line::Obstacle,
            Line::NeedsTime,
            Line::NeedsCheck,
        ];
        for line in lines.map(|it| it("a".into())).into_iter().chain([Line::Begun, Line::Done]) {
            assert_eq!(read(line.to_terms(&name)), (None, Some(line)));
        }
    }
}
