//! After a service has failed on a node, that node is not a candidate for a while, so that the
//! others get their turn. The pause doubles with each failure (KP-17).

use super::{Action, Peers};
use cman_ipc::forecast::RetryPause;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// After the service has run for this long, the next pause is the shortest one again.
const RESET_AFTER: Duration = PAUSE_MAX;
/// The shortest pause while the service is no healthier on another node.
const COMMON_CAUSE_PAUSE: Duration = Duration::from_secs(180);
/// The time that is left is reported in such steps, because each report is a message to all nodes.
const COUNTDOWN_STEP_SECONDS: u64 = 2;

/// Why a holder gives its service up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    pub(super) problem: String,
    pub(super) severity: Severity,
    /// Whether the service had come up since its last start.
    pub(super) had_run: bool,
    /// Whether its interface had a problem, whose end the node will notice even as a standby.
    pub(super) is_network_fault: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Severity {
    /// The service has ended, or could not be started.
    Ended,
    /// The service could have carried on, and was given up because another node might do better.
    Impaired,
}

#[derive(Debug, Default)]
pub(super) struct BackOff {
    /// The regular length of the latest pause, which the next failure doubles.
    last_length: Duration,
    pause: Option<Pause>,
    last_failure_at: Option<Instant>,
    /// Why the last start has failed. The node still reports this after the pause, so that the
    /// cluster does not count on it as a standby.
    pub(super) failed_start: Option<String>,
    /// Whether this machine has stored that, so that a reboot does not pass for a repair.
    is_failed_start_stored: bool,
    /// Whether only another start could show that the cause of the last failure is gone. Until
    /// then the node ranks behind the others (KP-17), and does not fail back (KP-08).
    pub(super) is_repair_unproven: bool,
}

#[derive(Debug)]
struct Pause {
    began_at: Instant,
    length: Duration,
    /// False until the reports of the other nodes are in, if the length depends on them.
    is_length_known: bool,
    severity: Severity,
    obstacle: String,
}

impl BackOff {
    /// The obstacle that the node reports during a pause.
    pub(super) fn obstacle(&self) -> Option<&str> {
        self.pause.as_ref().map(|pause| pause.obstacle.as_str())
    }

    pub(super) fn record_run_time(&mut self, run_time: Duration) {
        if run_time >= RESET_AFTER {
            self.last_length = Duration::ZERO;
        }
    }

    pub(super) const fn record_failure(&mut self, now: Instant) {
        self.last_failure_at = Some(now);
    }

    /// Whether a further failure would be a repetition, which an immediate restart does not cure.
    pub(super) fn has_failed_recently(&self, now: Instant) -> bool {
        self.last_failure_at.is_some_and(|failed_at| now < failed_at + RESET_AFTER)
    }

    pub(super) fn begin(&mut self, now: Instant, failure: Failure, actions: &mut Vec<Action>) {
        debug_assert!(self.pause.is_none(), "the service was started during a back-off");
        let Failure { problem, severity, had_run, is_network_fault } = failure;
        self.is_repair_unproven = !is_network_fault || !had_run;
        self.record_failure(now);
        self.failed_start = if had_run { None } else { Some(problem.clone()) };
        let length = (self.last_length * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        let seconds = length.as_secs();
        let mut text = format!("{problem}; backing off for {seconds} s");
        if severity == Severity::Impaired && length < COMMON_CAUSE_PAUSE {
            let longer = COMMON_CAUSE_PAUSE.as_secs();
            text += &format!(", or for {longer} s if it does no better on the next node");
        }
        actions.push(Action::Log(text));
        self.last_length = length;
        self.pause = Some(Pause {
            began_at: now,
            length,
            is_length_known: severity == Severity::Ended,
            severity,
            obstacle: problem,
        });
    }

    /// What is left of the pause, rounded up.
    pub(super) fn countdown(&self, now: Instant) -> Option<RetryPause> {
        let pause = self.pause.as_ref()?;
        let length =
            if pause.is_length_known { pause.length } else { pause.length.max(COMMON_CAUSE_PAUSE) };
        let seconds = (pause.began_at + length).since(now).as_secs() + 1;
        Some(RetryPause {
            left: Duration::from_secs(seconds.next_multiple_of(COUNTDOWN_STEP_SECONDS)),
            had_run: self.failed_start.is_none(),
        })
    }

    /// An operator asks for another attempt. That does not show that a start would succeed now.
    pub(super) fn forgive(&mut self) {
        let Self { failed_start, is_failed_start_stored, .. } = std::mem::take(self);
        *self = Self { failed_start, is_failed_start_stored, ..Self::default() };
    }

    pub(super) fn recall_failed_start(&mut self) {
        self.failed_start = Some("the reason is in the log from before cman's restart".to_owned());
        self.is_failed_start_stored = true;
    }

    pub(super) fn store(&mut self, actions: &mut Vec<Action>) {
        if self.is_failed_start_stored != self.failed_start.is_some() {
            self.is_failed_start_stored = self.failed_start.is_some();
            actions.push(Action::StoreFailedStart(self.is_failed_start_stored));
        }
    }

    /// Ends the pause, and lets the next one be the shortest.
    pub(super) fn forget_pauses(&mut self) {
        self.end_pause();
        self.last_length = Duration::ZERO;
    }

    pub(super) fn end_pause(&mut self) {
        self.pause = None;
    }

    pub(super) fn needs_peers(&self) -> bool {
        self.pause.as_ref().is_some_and(|pause| pause.severity == Severity::Impaired)
    }

    /// Adapts the pause after an impairment to how the service is doing elsewhere.
    pub(super) fn on_peers(&mut self, peers: &Peers) {
        if let Some(pause) = &mut self.pause
            && pause.severity == Severity::Impaired
        {
            pause.is_length_known = true;
            pause.length = match peers.holder {
                // No other node takes the service, and an impaired service is better than none.
                None if !peers.has_candidate => Duration::ZERO,
                // The move has helped.
                Some(HolderState::Running) => self.last_length,
                // All nodes may share the cause, such as a backend that is down. A short pause
                // would only move the service in circles.
                _ => self.last_length.max(COMMON_CAUSE_PAUSE),
            };
        }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        if self.pause.as_ref().is_some_and(|pause| now >= pause.began_at + pause.length) {
            self.end_pause();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-17
    #[test]
    fn the_countdown_follows_a_pause_that_is_extended() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut back_off = BackOff::default();
        let failure = Failure {
            is_network_fault: false,
            problem: "slow".into(),
            severity: Severity::Impaired,
            had_run: true,
        };
        back_off.begin(at(0), failure, &mut Vec::new());
        let end = at(0) + COMMON_CAUSE_PAUSE;
        for now in (0..COMMON_CAUSE_PAUSE.as_secs()).map(at) {
            back_off.advance(now);
            let announced = now + back_off.countdown(now).unwrap().left;
            assert!(announced >= end && announced.since(end).as_secs() <= COUNTDOWN_STEP_SECONDS);
            back_off.on_peers(&Peers { holder: Some(HolderState::Starting), ..Peers::default() });
        }
        back_off.advance(end);
        assert_eq!(back_off.countdown(end), None);
    }
}
