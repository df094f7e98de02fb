//! The facts that a node publishes after a service has failed or was interrupted there.
//!
//! All facts about one service are requests for the same lock. The rank of a request tells which
//! fact it is, and the note holds the value.

use super::rank;
use core::time::Duration;

/// One fact about a failure or an interruption of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureDetail<'a> {
    /// The node waits before it tries to run the service again.
    Pause {
        /// The longest time that is left, in whole seconds. It is `None` if the note is damaged.
        left: Option<Duration>,
        /// Whether the service had come up on that node before it failed.
        had_run: bool,
    },
    /// The service had already been failing for this long when the node reported the failure.
    Unnoticed(Duration),
    /// The service was interrupted on purpose: somebody has restarted or stopped one of its systemd
    /// units, or changed its health check.
    Requested,
    /// One of the last lines that the failed unit has logged.
    LogLine {
        /// The position among the published lines, of which the oldest comes first.
        index: u32,
        /// The line.
        text: &'a str,
    },
    /// A fact that only a later release knows. It still shows that the service has failed.
    Unknown {
        /// The rank of the request.
        rank: u32,
    },
}

impl<'a> FailureDetail<'a> {
    pub(super) fn rank_and_note(self) -> (u32, String) {
        match self {
            Self::Pause { left, had_run } => {
                let rank =
                    if had_run { rank::PAUSE_AFTER_RUN } else { rank::PAUSE_AFTER_FAILED_START };
                (rank, left.map(|left| left.as_secs().to_string()).unwrap_or_default())
            }
            Self::Unnoticed(time) => (rank::UNNOTICED, time.as_millis().to_string()),
            Self::Requested => (rank::REQUESTED, String::new()),
            Self::LogLine { index, text } => (rank::FIRST_LOG_LINE + index, text.to_owned()),
            Self::Unknown { rank } => (rank, String::new()),
        }
    }

    pub(super) fn decode(rank: u32, note: &'a str) -> Option<Self> {
        Some(match rank {
            rank::PAUSE_AFTER_RUN | rank::PAUSE_AFTER_FAILED_START => {
                let seconds = note.parse::<u32>().ok();
                let left = seconds.map(|seconds| Duration::from_secs(seconds.into()));
                Self::Pause { left, had_run: rank == rank::PAUSE_AFTER_RUN }
            }
            rank::UNNOTICED => Self::Unnoticed(Duration::from_millis(note.parse().ok()?)),
            rank::REQUESTED => Self::Requested,
            rank::FIRST_LOG_LINE.. => {
                Self::LogLine { index: rank - rank::FIRST_LOG_LINE, text: note }
            }
            _ => Self::Unknown { rank },
        })
    }
}
