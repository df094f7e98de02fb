//! KP-21: whether this node is ready for a service.

use crate::{Action, Peers};
use cman_config::ReadyCheck;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// The pause before a ready node repeats a failed run.
const REPEAT_AFTER: Duration = Duration::from_millis(200);
/// The request waits this long for the first result. Then the daemon would miss the keeper.
const FIRST_RESULT_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Readiness {
    check: Option<ReadyCheck>,
    running_since: Option<Instant>,
    next_at: Instant,
    verdict: Verdict,
    /// Whether the service had neither a holder nor a ready candidate.
    is_vacant: bool,
}

#[derive(PartialEq, Eq, Debug, Default)]
enum Verdict {
    /// The last run has passed, or there is no check.
    #[default]
    Ready,
    /// The node counts as ready until the next failure.
    Doubtful,
    /// The check is new, or a grant needs a new result.
    Unknown,
    /// With the note of the request.
    NotReady(String),
}

impl Readiness {
    pub(super) fn follow(&mut self, check: Option<&ReadyCheck>, actions: &mut Vec<Action>) {
        if self.check.as_ref() != check {
            self.check = check.cloned();
            self.run_anew(check.map_or(Verdict::Ready, |_| Verdict::Unknown), actions);
        }
    }

    /// KP-23: a primary may have become a replica since the last run.
    pub(super) fn on_grant(&mut self, actions: &mut Vec<Action>) {
        self.is_vacant = false;
        if self.is_required() {
            self.run_anew(Verdict::Unknown, actions);
        }
    }

    /// KP-25
    pub(super) fn forget_failures(&mut self, actions: &mut Vec<Action>) {
        if self.problem().is_some() {
            self.run_anew(Verdict::Doubtful, actions);
        }
    }

    fn run_anew(&mut self, verdict: Verdict, actions: &mut Vec<Action>) {
        actions.extend(self.running_since.take().map(|_| Action::CancelReadyCheck));
        (self.verdict, self.next_at) = (verdict, Instant::ZERO);
    }

    pub(super) fn advance(&mut self, now: Instant, is_holder: bool, actions: &mut Vec<Action>) {
        let Some(check) = &self.check else { return };
        match self.running_since {
            None if now >= self.next_at => {
                self.running_since = Some(now);
                actions.push(Action::RunReadyCheck(check.clone()));
            }
            Some(since) if !is_holder && self.is_pending() && now >= since + FIRST_RESULT_WAIT => {
                self.verdict = not_ready("no result yet".to_owned());
            }
            _ => {}
        }
    }

    /// Returns whether the node was not ready, and now is.
    pub(super) fn checked(
        &mut self,
        now: Instant,
        result: Result<(), String>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let (Some(check), Some(_)) = (&self.check, self.running_since.take()) else { return false };
        let had_problem = self.problem().is_some();
        (self.verdict, self.next_at) = match result {
            Ok(()) => (Verdict::Ready, now + check.interval),
            Err(_) if self.verdict == Verdict::Ready => (Verdict::Doubtful, now + REPEAT_AFTER),
            Err(problem) => (not_ready(problem), now + check.interval),
        };
        let has_changed = had_problem != self.problem().is_some();
        if has_changed {
            self.is_vacant = false;
            actions
                .push(Action::Log(format!("this node is {}", self.problem().unwrap_or("ready"))));
        }
        has_changed && had_problem
    }

    /// Whether a new request and a start wait for a result.
    pub(super) fn is_pending(&self) -> bool {
        self.verdict == Verdict::Unknown
    }

    /// Whether the service runs only on a ready node.
    pub(super) fn is_required(&self) -> bool {
        self.check.as_ref().is_some_and(|check| check.is_required)
    }

    /// Why the node is not ready.
    pub(super) fn problem(&self) -> Option<&str> {
        match &self.verdict {
            Verdict::NotReady(note) => Some(note),
            _ => None,
        }
    }

    pub(super) fn needs_peers(&self) -> bool {
        self.problem().is_some() && !self.is_required()
    }

    /// The node does not withdraw for another candidate, which may be a last resort, too.
    pub(super) fn on_peers(&mut self, peers: &Peers) {
        self.is_vacant = peers.holder.is_none() && (self.is_vacant || !peers.has_candidate);
    }

    /// KP-22: whether the node is a candidate although it is not ready.
    pub(super) fn is_last_resort(&self) -> bool {
        self.is_vacant && self.needs_peers()
    }
}

fn not_ready(problem: String) -> Verdict {
    Verdict::NotReady(HolderState::NotReady(problem).to_string())
}
