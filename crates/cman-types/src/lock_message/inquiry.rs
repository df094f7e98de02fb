//! The messages that make up a question from a command to the keepers, and their answers (KP-16).
//!
//! A *keeper* is the program that runs the services of one node. A command such as
//! `cman service add` chooses an unused lock name, and sends its question as requests for that
//! lock. Each keeper answers with further requests for the same lock, one for each line. So the
//! name only tells which messages belong together, and the rank tells what each of them is.

use super::{rank, request};
use crate::{
    lock::{LockName, LockTerms},
    text::one_line,
};

/// The content of one request that belongs to a question or to an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InquiryPart<'a> {
    /// A question that fits into one note, with its argument, such as the name of a service.
    Question(QuestionKind, &'a str),
    /// A piece of a longer question. Joined together, the pieces are a JSON document.
    Piece {
        /// The position among the pieces.
        index: u32,
        /// This part of the document.
        text: &'a str,
    },
    /// One line of a keeper's answer.
    Answer(AnswerLine),
}

/// What a short question asks of the keepers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuestionKind {
    /// Which other systemd units belong to this unit, and could it start on the keeper's node?
    Describe,
    /// Let the node run this service again now, instead of waiting after its last failure.
    Retry,
    /// Stop and start this service, if it is running on the keeper's node.
    Restart,
    /// Could this IP address be added on the keeper's node?
    Address,
    /// Would the shell that runs a health check find this program?
    Program,
    /// Which of this service's mounted file systems is a process using?
    MountUse,
    /// Let one node start this service once, although its DRBD copy of the data is out of date.
    AcceptLoss,
    /// Answer as soon as this version of the configuration, or a later one, is in use.
    Version,
}

/// One line of an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AnswerLine {
    /// The keeper has seen the question, and is working on its answer. This distinguishes a slow
    /// keeper from one of release 0.3.0, which never answers.
    Begun,
    /// This systemd unit belongs to the service.
    Unit(String),
    /// This unit is enabled, so a boot would start it.
    Enabled(String),
    /// Warns the operator that something will not work as expected.
    Remark(String),
    /// A remark that is shown only if the service has neither fencing nor a longer `stop_time`.
    NeedsTime(String),
    /// A remark that is shown only if the service has no health check.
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

impl<'a> InquiryPart<'a> {
    /// The request that carries this part of the inquiry with the given name.
    #[must_use]
    pub fn encode(&self, name: &LockName) -> LockTerms {
        let (rank, note) = match self {
            Self::Question(kind, argument) => (kind.rank(), *argument),
            Self::Piece { index, text } => (rank::FIRST_PIECE + index, *text),
            Self::Answer(line) => line.rank_and_note(),
        };
        request(name.clone(), rank, note.to_owned())
    }

    /// Reads a request by its rank alone, whatever its name is. Returns `None` if no part of an
    /// inquiry has that rank in this release.
    #[must_use]
    pub fn decode(terms: &'a LockTerms) -> Option<Self> {
        if let Some(index) = terms.rank.checked_sub(rank::FIRST_PIECE) {
            Some(Self::Piece { index, text: &terms.note })
        } else if let Some(kind) = QuestionKind::with_rank(terms.rank) {
            Some(Self::Question(kind, &terms.note))
        } else {
            AnswerLine::from_terms(terms).map(Self::Answer)
        }
    }
}

impl QuestionKind {
    const fn rank(self) -> u32 {
        match self {
            Self::Describe => rank::DESCRIBE,
            Self::Retry => rank::RETRY,
            Self::Restart => rank::RESTART,
            Self::Address => rank::ADDRESS,
            Self::Program => rank::PROGRAM,
            Self::MountUse => rank::MOUNT_USE,
            Self::AcceptLoss => rank::ACCEPT_LOSS,
            Self::Version => rank::VERSION,
        }
    }

    const fn with_rank(rank: u32) -> Option<Self> {
        Some(match rank {
            rank::DESCRIBE => Self::Describe,
            rank::RETRY => Self::Retry,
            rank::RESTART => Self::Restart,
            rank::ADDRESS => Self::Address,
            rank::PROGRAM => Self::Program,
            rank::MOUNT_USE => Self::MountUse,
            rank::ACCEPT_LOSS => Self::AcceptLoss,
            rank::VERSION => Self::Version,
            _ => return None,
        })
    }
}

impl AnswerLine {
    /// The request that carries this line, in answer to the question with the given name.
    #[must_use]
    pub fn to_terms(&self, name: &LockName) -> LockTerms {
        InquiryPart::Answer(self.clone()).encode(name)
    }

    /// Returns `None` for a question, and for a line that only a later release knows.
    #[must_use]
    pub fn from_terms(terms: &LockTerms) -> Option<Self> {
        // Commands print the text, so it must not contain control characters.
        let text = one_line(&terms.note);
        Some(match terms.rank {
            rank::BEGUN => Self::Begun,
            rank::UNIT => Self::Unit(text),
            rank::ENABLED => Self::Enabled(text),
            rank::REMARK => Self::Remark(text),
            rank::OBSTACLE => Self::Obstacle(text),
            rank::NEEDS_TIME => Self::NeedsTime(text),
            rank::NEEDS_CHECK => Self::NeedsCheck(text),
            rank::USED_MOUNT => Self::UsedMount(text),
            rank::UNUSED_MOUNT => Self::UnusedMount(text),
            rank::DONE => Self::Done,
            _ => return None,
        })
    }

    fn rank_and_note(&self) -> (u32, &str) {
        match self {
            Self::Begun => (rank::BEGUN, ""),
            Self::Unit(text) => (rank::UNIT, text),
            Self::Enabled(text) => (rank::ENABLED, text),
            Self::Remark(text) => (rank::REMARK, text),
            Self::Obstacle(text) => (rank::OBSTACLE, text),
            Self::NeedsTime(text) => (rank::NEEDS_TIME, text),
            Self::NeedsCheck(text) => (rank::NEEDS_CHECK, text),
            Self::UsedMount(text) => (rank::USED_MOUNT, text),
            Self::UnusedMount(text) => (rank::UNUSED_MOUNT, text),
            Self::Done => (rank::DONE, ""),
        }
    }
}
