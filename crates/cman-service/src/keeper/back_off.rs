//! What a node does after a service has failed on it, so that the service neither stays down nor
//! moves in circles (KP-17).
//!
//! A service runs on the *holder* of its lock. After a failure, that node *backs off*: for a
//! *pause*, it does not compete for the lock. The pause doubles with each failure. So a service
//! that works for a while on each node, and then fails again, moves less and less often.
//!
//! If the service did not even come up, the node also counts as *tried*, until the service works on
//! some node again. (The specification says that it has "had its turn".) A holder on which the
//! service does not come up either hands it over only to a node that has not been tried: see
//! `remedy.rs`. So a service that works nowhere stops moving when every node has been tried.

use super::{Action, Peers};
use cman_ipc::services::RetryPause;
use cman_reports::{HolderState, Reason};
use cman_types::{Instant, NodeId};
use core::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// A service that has been healthy for this long has recovered. A shorter time would prove little,
/// because a load that has followed the service may take minutes to build up again.
pub const RECOVERED_AFTER: Duration = Duration::from_secs(300);
/// A node replaces its request in two steps, so it counts as gone only after this time without one.
const GONE_AFTER: Duration = Duration::from_secs(1);
/// The remaining pause is reported in steps of this size, because each report is a message to all
/// nodes.
const COUNTDOWN_STEP_SECONDS: u64 = 2;

/// Why a holder gives its service up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    pub(super) problem: Reason,
    pub(super) severity: Severity,
    /// Whether the service had come up since its last start.
    pub(super) had_run: bool,
    /// Whether the node will notice the end of the problem even while it does not run the service.
    /// That is so for a faulty interface, and for a failing readiness check.
    pub(super) is_visible_on_standby: bool,
    /// Whether the service is stopped in order to restart it here, because it has no standby.
    pub(super) is_restart: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Severity {
    /// The service has ended, or could not be started.
    Ended,
    /// The service could have carried on, but was given up because of a fault of this node.
    Impaired,
    /// The service could have carried on, but was given up for a fault whose cause is unknown.
    Unexplained,
}

#[derive(Debug, Default)]
pub(super) struct BackOff {
    /// The length of the latest pause, which the next failure doubles.
    last_length: Duration,
    pause: Option<Pause>,
    last_failure_at: Option<Instant>,
    /// Since when the service has been running well on this node.
    healthy_since: Option<Instant>,
    /// How the last start here has failed. This is cleared when the service works on any node.
    failed_try: Option<Severity>,
    /// Why the last start here has failed. Unlike `failed_try`, this remains when the service works
    /// on another node. It is still reported after the pause, so that the cluster does not count on
    /// this node as a standby.
    pub(super) failed_start: Option<Reason>,
    /// Whether the disk records that `failed_try` or `failed_start` is set, so that a reboot is not
    /// mistaken for a repair.
    is_failed_start_stored: bool,
    /// Whether only another start could show that the cause of the last failure is gone. Until
    /// then the node ranks behind the others (KP-17), and does not take the service back from a
    /// less preferred node (KP-08).
    pub(super) is_repair_unproven: bool,
}

#[derive(Debug)]
struct Pause {
    ends_at: Instant,
    severity: Severity,
    /// The reason that this node reports for not competing for the lock.
    obstacle: Reason,
    /// The last node on which the service has run well during this pause, and when that node last
    /// had a request.
    good_holder: Option<(NodeId, Instant)>,
}

impl Pause {
    fn follow_good_holder(&mut self, now: Instant, peers: &Peers) {
        let running_on = if peers.holder == Some(HolderState::Running) {
            peers.holder_node
        } else {
            self.good_holder.map(|(node, _)| node)
        };
        if let Some(node) = running_on.filter(|node| peers.requesters.contains(*node)) {
            self.good_holder = Some((node, now));
        }
    }
}

impl BackOff {
    /// During a pause, the reason why this node is not a candidate.
    pub(super) fn obstacle(&self) -> Option<&Reason> {
        self.pause.as_ref().map(|pause| &pause.obstacle)
    }

    /// Whether the service has failed to come up here since it last worked on any node.
    pub(super) const fn has_been_tried(&self) -> bool {
        self.failed_try.is_some()
    }

    pub(super) const fn record_failure(&mut self, now: Instant) {
        self.last_failure_at = Some(now);
    }

    /// Whether a further failure would be a repetition, which an immediate restart does not cure.
    pub(super) fn has_failed_recently(&self, now: Instant) -> bool {
        self.last_failure_at.is_some_and(|failed_at| now < failed_at + RECOVERED_AFTER)
    }

    /// Records a failure that doubles the pause, and returns the new length.
    pub(super) fn lengthen(&mut self, now: Instant) -> Duration {
        self.record_failure(now);
        self.last_length = (self.last_length * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.last_length
    }

    /// Whether the time of the latest pause has passed, even if that pause was ended or skipped.
    pub(super) fn is_pause_over(&self, now: Instant) -> bool {
        self.last_failure_at.is_none_or(|failed_at| now >= failed_at + self.last_length)
    }

    /// Begins the pause that follows a failure.
    pub(super) fn begin(&mut self, now: Instant, failure: Failure, actions: &mut Vec<Action>) {
        debug_assert!(self.pause.is_none(), "the service was started during a back-off");
        let Failure { problem, severity, had_run, is_visible_on_standby, .. } = failure;
        self.is_repair_unproven = !is_visible_on_standby || !had_run;
        self.failed_start = if had_run { None } else { Some(problem.clone()) };
        self.failed_try = if had_run { None } else { Some(severity) };

        let length = self.lengthen(now);
        actions.push(Action::Log(format!("{problem}; backing off for {} s", length.as_secs())));

        // The readiness check may pass again before the pause is over. So the reason must not say
        // that the node is not ready, but only that the check has failed.
        let obstacle = match problem {
            Reason::NotReady(how) => format!("its ready command has failed: {how}").into(),
            Reason::AwaitsReadiness => "its ready command has given no result".into(),
            _ => problem,
        };
        self.pause = Some(Pause { ends_at: now + length, severity, obstacle, good_holder: None });
    }

    /// What is left of the pause, rounded up.
    pub(super) fn countdown(&self, now: Instant) -> Option<RetryPause> {
        let seconds = self.pause.as_ref()?.ends_at.since(now).as_secs() + 1;
        Some(RetryPause {
            left: Duration::from_secs(seconds.next_multiple_of(COUNTDOWN_STEP_SECONDS)),
            had_run: self.failed_start.is_none(),
        })
    }

    /// The service has come up on this node.
    pub(super) fn on_running(&mut self) {
        self.failed_try = None;
        self.failed_start = None;
        self.is_repair_unproven = false;
    }

    /// This node does not hold the service, and its readiness check has begun to pass again. That
    /// shows that the node can serve, so it normally need not wait for the end of its pause
    /// (KP-21).
    pub(super) fn on_ready_again(&mut self) {
        // A readiness check cannot show that a start which has failed would succeed now.
        if self.failed_start.is_none() {
            self.is_repair_unproven = false;
        }

        // If the clients have overloaded the node, it is ready again as soon as the service has
        // left, and the load would return with the service.
        let may_have_been_load =
            self.pause.as_ref().is_some_and(|pause| pause.severity == Severity::Unexplained);
        if !may_have_been_load {
            self.forget_pauses();
        }
    }

    /// Forgets the failures, because an operator asks for another attempt. Only a failed start is
    /// still reported, because nothing has shown that a start would succeed now.
    pub(super) fn reset(&mut self) {
        let Self { failed_start, is_failed_start_stored, .. } = std::mem::take(self);
        *self = Self { failed_start, is_failed_start_stored, ..Self::default() };
    }

    /// Restores the failed start that an earlier keeper has stored on this machine.
    pub(super) fn restore_failed_start(&mut self) {
        self.failed_start = Some("the reason is in the log from before cman's restart".into());
        self.failed_try = Some(Severity::Unexplained);
        self.is_failed_start_stored = true;
    }

    /// Brings the record on disk up to date.
    pub(super) fn store(&mut self, actions: &mut Vec<Action>) {
        let has_failed = self.failed_start.is_some() || self.has_been_tried();
        if self.is_failed_start_stored != has_failed {
            self.is_failed_start_stored = has_failed;
            actions.push(Action::StoreFailedStart(has_failed));
        }
    }

    /// Ends the pause, and lets the next one be the shortest.
    pub(super) fn forget_pauses(&mut self) {
        self.pause = None;
        self.last_length = Duration::ZERO;
    }

    /// Whether the state of the other nodes could end the pause, or let this node be tried again.
    pub(super) fn needs_peers(&self) -> bool {
        self.has_been_tried() || self.pause.is_some()
    }

    /// Follows how the service is doing on the other nodes.
    pub(super) fn on_peers(&mut self, now: Instant, peers: &Peers) {
        if let Some(pause) = &mut self.pause {
            pause.follow_good_holder(now, peers);
        }

        match &peers.holder {
            // The state is this node's own, and says nothing about the others.
            _ if peers.is_held_here => {}
            Some(HolderState::Running) => self.failed_try = None,
            // The health check fails on the holder too, and no untried node is left. So it fails
            // everywhere, as it does while a backend is down. That says nothing about this node,
            // which counts as a standby again. It still counts as tried.
            Some(HolderState::Unhealthy(_))
                if !peers.has_untried_candidate
                    && self.failed_try == Some(Severity::Unexplained) =>
            {
                self.failed_start = None;
            }
            // No node holds the service or would take it. If it could have carried on here, the
            // pause ends, because a service that works badly is better than none. So it does if the
            // service is down only because a good holder is gone.
            None if !peers.has_candidate => {
                self.pause.take_if(|pause| {
                    let is_holder_gone =
                        pause.good_holder.is_some_and(|(_, seen_at)| now >= seen_at + GONE_AFTER);
                    pause.severity != Severity::Ended || is_holder_gone
                });
            }
            _ => {}
        }
    }

    /// Ends a pause that is over, and resets the length of the pauses once the service has
    /// recovered. `is_healthy` tells whether the service is running well on this node.
    pub(super) fn advance(&mut self, now: Instant, is_healthy: bool) {
        self.pause.take_if(|pause| now >= pause.ends_at);

        if !is_healthy {
            self.healthy_since = None;
        } else if now >= *self.healthy_since.get_or_insert(now) + RECOVERED_AFTER {
            self.last_length = Duration::ZERO;
        }
    }
}
