//! Questions of commands to the keepers of all nodes, and the answers (KP-16).
//!
//! Questions and answers travel as lock requests that can never win. That way they reach members of
//! every release, and vanish when their connection closes. The rank of such a request is the type
//! of the message, and its note is the content.

use crate::{
    steps::Trial,
    units::{Composition, Remark},
};
use cman_types::{
    NodeId,
    lock::{BadLockName, INTERNAL_PREFIX, LockName, LockTerms, NOTE_BYTES_MAX},
};
use core::{net::IpAddr, time::Duration};
use serde::{Deserialize, Serialize};

/// The names of all these requests have this beginning, which the lock of no service has.
pub const PREFIX: &str = INTERNAL_PREFIX;

/// A question that is too long for one note has its pieces in requests from this rank on.
const FIRST_PIECE: u32 = 1000;

/// The rank that stands for each variant of [`Question`] and [`Line`]. Released versions use these
/// numbers, so they never change.
#[derive(Clone, Copy, Debug)]
enum Rank {
    Describe = 1,
    Retry = 2,
    Restart = 3,
    Address = 4,
    Program = 5,
    MountUse = 6,
    AcceptLoss = 7,
    Version = 9,
    Begun = 100,
    Unit = 101,
    Enabled = 102,
    Remark = 103,
    Obstacle = 104,
    NeedsTime = 105,
    NeedsCheck = 106,
    UsedMount = 107,
    UnusedMount = 108,
    Done = 199,
}

impl Rank {
    const ALL: [Self; 18] = [
        Self::Describe,
        Self::Retry,
        Self::Restart,
        Self::Address,
        Self::Program,
        Self::MountUse,
        Self::AcceptLoss,
        Self::Version,
        Self::Begun,
        Self::Unit,
        Self::Enabled,
        Self::Remark,
        Self::Obstacle,
        Self::NeedsTime,
        Self::NeedsCheck,
        Self::UsedMount,
        Self::UnusedMount,
        Self::Done,
    ];

    /// `None` for a piece of a long question, and for a message of a later release.
    fn of(terms: &LockTerms) -> Option<Self> {
        Self::ALL.into_iter().find(|rank| *rank as u32 == terms.rank)
    }

    fn terms(self, name: &LockName, note: &str) -> LockTerms {
        terms(name, self as u32, note)
    }
}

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
    /// Would the shell of a check find the program with this name or path?
    Program(String),
    /// Does this health check pass? Only the service's holder runs it, unless it names a client.
    Check(CheckTrial),
    /// Which mounts of the service with this name does a process use?
    MountUse(String),
    /// The node may start the service with this name once, even if its copy is out of date (DR-08).
    AcceptLoss(String, NodeId),
}

/// A health check that is not in the configuration yet (KP-36).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the other fields are those of `ServiceCheck`")]
pub struct CheckTrial {
    /// The name of the service.
    pub service: String,
    pub command: Option<String>,
    pub port: Option<u16>,
    pub timeout: Duration,
    /// The node that is to connect to the port, as a client would. It answers with a remark if it
    /// succeeds, because release 0.6.0 and earlier ones ignore this field and give an empty answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<u32>,
}

/// One line of an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Line {
    /// The keeper works on its answer. One of release 0.3.0 sends nothing.
    Begun,
    /// This unit belongs to the service.
    Unit(String),
    /// This unit is enabled, so a boot would start it.
    Enabled(String),
    /// Something will not work as an operator expects.
    Remark(String),
    /// A remark that does not apply with fencing or a stop time.
    NeedsTime(String),
    /// A remark that does not apply with a check.
    NeedsCheck(String),
    /// Why the node cannot start the service.
    Obstacle(String),
    /// A process uses the file system that the service has mounted on this directory.
    UsedMount(String),
    /// No process uses the file system that the service has mounted on this directory.
    UnusedMount(String),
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
            Self::Check(trial) => {
                return pieces(name, &serde_json::to_string(trial).unwrap_or_default());
            }
            Self::Program(program) => Rank::Program.terms(name, program),
            Self::MountUse(service) => Rank::MountUse.terms(name, service),
            Self::AcceptLoss(service, node) => {
                Rank::AcceptLoss.terms(name, &format!("{service} {node}"))
            }
            Self::Describe(unit) => Rank::Describe.terms(name, unit),
            Self::Retry(service) => Rank::Retry.terms(name, service),
            Self::Restart(service) => Rank::Restart.terms(name, service),
            Self::Version(version) => Rank::Version.terms(name, &version.to_string()),
            Self::Address(address, None) => Rank::Address.terms(name, &address.to_string()),
            Self::Address(address, Some(interface)) => {
                Rank::Address.terms(name, &format!("{address} {interface}"))
            }
        };
        vec![request]
    }

    /// Reads all requests of one name. `None` while pieces are missing, and for a question of a
    /// later release.
    pub fn from_requests(requests: &[&LockTerms]) -> Option<Self> {
        let piece = |rank| Some(requests.iter().find(|terms| terms.rank == rank)?.note.as_str());
        let text: String = (FIRST_PIECE..).map_while(piece).collect();
        let short = requests.iter().copied().find_map(Self::from_terms);
        short
            .or_else(|| serde_json::from_str(&text).ok().map(Self::Steps))
            .or_else(|| serde_json::from_str(&text).ok().map(Self::Check))
    }

    fn from_terms(terms: &LockTerms) -> Option<Self> {
        match Rank::of(terms)? {
            Rank::Describe => Some(Self::Describe(terms.note.clone())),
            Rank::Retry => Some(Self::Retry(terms.note.clone())),
            Rank::Restart => Some(Self::Restart(terms.note.clone())),
            Rank::Program => Some(Self::Program(terms.note.clone())),
            Rank::MountUse => Some(Self::MountUse(terms.note.clone())),
            Rank::AcceptLoss => {
                let (service, node) = terms.note.split_once(' ')?;
                Some(Self::AcceptLoss(service.to_owned(), NodeId::new(node.parse().ok()?)?))
            }
            Rank::Address => {
                let mut words = terms.note.split(' ');
                Some(Self::Address(words.next()?.parse().ok()?, words.next().map(str::to_owned)))
            }
            Rank::Version => terms.note.parse().ok().map(Self::Version),
            _ => None,
        }
    }
}

impl Line {
    /// The request that carries it.
    pub fn to_terms(&self, name: &LockName) -> LockTerms {
        match self {
            Self::Begun => Rank::Begun.terms(name, ""),
            Self::Unit(unit) => Rank::Unit.terms(name, unit),
            Self::Enabled(unit) => Rank::Enabled.terms(name, unit),
            Self::Remark(text) => Rank::Remark.terms(name, text),
            Self::Obstacle(text) => Rank::Obstacle.terms(name, text),
            Self::NeedsTime(text) => Rank::NeedsTime.terms(name, text),
            Self::NeedsCheck(text) => Rank::NeedsCheck.terms(name, text),
            Self::UsedMount(directory) => Rank::UsedMount.terms(name, directory),
            Self::UnusedMount(directory) => Rank::UnusedMount.terms(name, directory),
            Self::Done => Rank::Done.terms(name, ""),
        }
    }

    /// `None` for a question, and for a line of a later release.
    pub fn from_terms(terms: &LockTerms) -> Option<Self> {
        let text = cman_types::text::one_line(&terms.note);
        match Rank::of(terms)? {
            Rank::Begun => Some(Self::Begun),
            Rank::Unit => Some(Self::Unit(text)),
            Rank::Enabled => Some(Self::Enabled(text)),
            Rank::Remark => Some(Self::Remark(text)),
            Rank::Obstacle => Some(Self::Obstacle(text)),
            Rank::NeedsTime => Some(Self::NeedsTime(text)),
            Rank::NeedsCheck => Some(Self::NeedsCheck(text)),
            Rank::UsedMount => Some(Self::UsedMount(text)),
            Rank::UnusedMount => Some(Self::UnusedMount(text)),
            Rank::Done => Some(Self::Done),
            _ => None,
        }
    }
}

/// The answer to [`Question::Describe`]: the units in the order in which they start, and remarks.
pub fn describe(composition: &Composition) -> Vec<Line> {
    // The target that cman generates for a list of steps would mean nothing to an operator.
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

    #[test]
    fn the_questions_and_answers_of_release_0_5_0_are_written_alike() {
        let name = name("1.7").unwrap();
        let check = CheckTrial {
            service: "db".into(),
            command: Some("true".into()),
            port: Some(80),
            timeout: Duration::from_secs(2),
            client: None,
        };
        let questions = [
            Question::Program("curl".into()),
            Question::MountUse("db".into()),
            Question::AcceptLoss("db".into(), NodeId::MIN),
            Question::Check(check),
        ];
        let lines = [Line::UsedMount("/srv/db".into()), Line::UnusedMount("/srv/db".into())];
        let requests = questions.iter().flat_map(|question| question.to_requests(&name));
        let requests = requests.chain(lines.iter().map(|line| line.to_terms(&name)));
        let written = requests.map(|terms| format!("{} {}", terms.rank, terms.note));
        let stored = include_str!("../../../testing/releases/0.5.0/questions.txt");
        assert_eq!(Vec::from_iter(written), Vec::from_iter(stored.lines().skip(1)));
    }

    /// KP-16
    #[test]
    fn questions_and_answers_are_told_apart_and_win_no_lock() {
        let name = name("1.7").unwrap();
        let read = |terms: LockTerms| {
            assert!(!terms.is_candidate);
            (Question::from_requests(&[&terms]), Line::from_terms(&terms))
        };
        for question in [
            Question::Describe,
            Question::Retry,
            Question::Restart,
            Question::Program,
            Question::MountUse,
        ]
        .map(|variant| variant("a".into()))
        {
            assert_eq!(read(question.to_requests(&name).remove(0)), (Some(question), None));
        }
        assert_eq!(
            read(Question::Version(7).to_requests(&name).remove(0)),
            (Some(Question::Version(7)), None)
        );
        let accept = Question::AcceptLoss("a".into(), NodeId::MIN);
        assert_eq!(read(accept.to_requests(&name).remove(0)), (Some(accept), None));
        let lines = [
            Line::Unit,
            Line::Enabled,
            Line::Remark,
            Line::Obstacle,
            Line::NeedsTime,
            Line::NeedsCheck,
            Line::UsedMount,
            Line::UnusedMount,
        ];
        for line in
            lines.map(|variant| variant("a".into())).into_iter().chain([Line::Begun, Line::Done])
        {
            assert_eq!(read(line.to_terms(&name)), (None, Some(line)));
        }
    }
}
