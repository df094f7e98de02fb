//! KP-17: for how long a node is no candidate after a failure.

use crate::Peers;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(10);
/// A service that has run for this time begins with the shortest pause again.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The least pause while the service is no healthier on another node.
const COMMON_CAUSE_PAUSE: Duration = Duration::from_secs(180);

/// Why a holder gives its service up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    pub(super) problem: String,
    /// Whether the service could have run on, and only went to a node that might do better.
    pub(super) is_voluntary: bool,
}

#[derive(Debug, Default)]
pub(super) struct BackOff {
    last_pause: Duration,
    current: Option<Pause>,
    /// Why the last start has failed. It outlasts the pause.
    pub(super) failed_start: Option<String>,
}

#[derive(Debug)]
struct Pause {
    began: Instant,
    length: Duration,
    is_voluntary: bool,
    note: String,
}

impl BackOff {
    /// The obstacle, while the node backs off.
    pub(super) fn note(&self) -> Option<&str> {
        self.current.as_ref().map(|pause| pause.note.as_str())
    }

    pub(super) fn has_run_for(&mut self, time: Duration) {
        if time >= PAUSE_MAX {
            self.last_pause = Duration::ZERO;
        }
    }

    pub(super) fn begin(&mut self, now: Instant, Failure { problem, is_voluntary }: Failure) {
        let length = (self.last_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        let note = format!("{problem} (the node stands back for {} s)", length.as_secs());
        self.last_pause = length;
        self.current = Some(Pause { began: now, length, is_voluntary, note });
    }

    /// Ends the pause, and lets the next one be the shortest.
    pub(super) fn forget_pauses(&mut self) {
        (self.current, self.last_pause) = (None, Duration::ZERO);
    }

    pub(super) fn end_pause(&mut self) {
        self.current = None;
    }

    pub(super) fn needs_peers(&self) -> bool {
        self.current.as_ref().is_some_and(|pause| pause.is_voluntary)
    }

    pub(super) fn on_peers(&mut self, peers: &Peers) {
        let Some(pause) = self.current.as_mut().filter(|it| it.is_voluntary) else { return };
        pause.length = match peers.holder {
            None if !peers.has_candidate => Duration::ZERO,
            Some(HolderState::Running) => self.last_pause,
            _ => self.last_pause.max(COMMON_CAUSE_PAUSE),
        };
    }

    pub(super) fn advance(&mut self, now: Instant) {
        self.current.take_if(|pause| now >= pause.began + pause.length);
    }
}
