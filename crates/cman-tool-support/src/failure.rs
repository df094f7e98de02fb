//! [`Failure`], the error type of cman's command-line tools. It has a message, advice for the
//! operator, and an exit status.
//!
//! The *classic tools*, such as `cman_tool`, keep the interface of the original cman. They share
//! their code with the `cman` command, but their advice has to name classic commands.

use cman_client::{Error, ipc::paths};
use cman_config::Diagnostics;
use cman_edit::EditError;
use std::fmt;

/// The exit status of a tool that was refused, failed, or was used wrongly.
pub const FAILED: u8 = 1;

/// The advice of the classic tools when the daemon is not running.
const CLASSIC_START: &str = "Start it with `cman_tool join` or `systemctl start cman`; if it uses \
                             another run directory, name that with --run-dir.";

/// Why a tool ends before its work is done.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Failure {
    /// The error; empty if the tool has nothing more to print.
    pub sentence: String,
    /// Advice for the operator. May be empty.
    pub advice: String,
    /// The advice that the classic tools print instead, if it differs.
    pub classic_advice: Option<String>,
    /// The exit status.
    pub status: u8,
    /// Whether the tool found no daemon in the run directory that it used.
    pub lacks_daemon: bool,
    /// Whether the tool found no daemon, and used the default run directory. Only then may a caller
    /// shorten the message to say that cman is not running, because otherwise it must name the
    /// directory.
    pub is_not_running: bool,
    /// Whether a change of the configuration failed because a concurrent change came first.
    pub is_overtaken: bool,
}

impl Failure {
    /// An error with the status [`FAILED`].
    pub fn new(sentence: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { sentence: sentence.into(), advice: advice.into(), ..Self::silent(FAILED) }
    }

    /// Like [`Self::new`], for an error whose first line is the message and whose other lines are
    /// the advice.
    pub fn of(error: impl ToString) -> Self {
        let text = error.to_string();
        let (sentence, advice) = text.trim_end().split_once('\n').unwrap_or((text.trim_end(), ""));
        Self::new(sentence, advice)
    }

    /// A failure without a message. This fits if the result has been printed already, or if
    /// standard output was closed.
    #[must_use]
    pub fn silent(status: u8) -> Self {
        Self { status, ..Self::default() }
    }

    /// Replaces the advice, also for the classic tools.
    #[must_use]
    pub fn with_advice(self, advice: impl Into<String>) -> Self {
        Self { advice: advice.into(), classic_advice: None, ..self }
    }

    /// Appends a line to the advice, which says how to continue after a command has done only part
    /// of its work.
    #[must_use]
    pub fn then(self, next: &str) -> Self {
        Self { advice: format!("{}\n{next}", self.advice).trim_start().to_owned(), ..self }
    }

    /// Adds the advice that the classic tools give instead. Scripts may compare it.
    #[must_use]
    pub fn with_classic_advice(self, advice: impl Into<String>) -> Self {
        Self { classic_advice: Some(advice.into()), ..self }
    }

    /// The failure as a classic tool reports it.
    #[must_use]
    pub fn into_classic(self) -> Self {
        Self { advice: self.classic_advice.unwrap_or(self.advice), classic_advice: None, ..self }
    }

    /// Whether the tool prints nothing about it.
    #[must_use]
    pub const fn is_silent(&self) -> bool {
        self.sentence.is_empty()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)?;
        if self.advice.is_empty() { Ok(()) } else { write!(f, "\n{}", self.advice) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let is_not_running = matches!(&error, Error::NotRunning { socket } | Error::Stale { socket }
            if socket.starts_with(paths::RUN_DIR));
        let lacks_daemon = matches!(error, Error::NotRunning { .. } | Error::Stale { .. });
        let classic_advice = lacks_daemon.then(|| CLASSIC_START.to_owned());
        let failure = Self::new(error.to_string(), error.advice());
        Self { classic_advice, lacks_daemon, is_not_running, ..failure }
    }
}

impl From<Diagnostics> for Failure {
    fn from(problems: Diagnostics) -> Self {
        Self::of(problems)
    }
}

impl From<EditError> for Failure {
    fn from(error: EditError) -> Self {
        Self::of(error)
    }
}
