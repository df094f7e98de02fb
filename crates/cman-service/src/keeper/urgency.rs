//! How long the stop of a service may take before the *keeper*, the program that runs the services
//! of a node, uses force (KP-28).
//!
//! Units may ask for any time to stop, and some never do: Redis refuses to exit while it cannot
//! save its data. Waiting is right when the time is used to save data. It is wrong when clients are
//! without service although there is a *successor*, a healthy node that could take over.
//!
//! The keeper uses the mildest remedy that can help (KP-45). It first waits. It then thaws a file
//! system that a backup has frozen, and then kills the processes. If even that does not end the
//! service, the stop has *failed*. For a service with fencing, that gets the whole machine fenced.

use super::{Action, Service, phase::Phase, plan::Assignment, storage::Condition};
use cman_types::Instant;
use core::time::Duration;

/// How long a service has to stop when it cannot save anything, because its storage is dead.
const STOP_WITHOUT_STORAGE: Duration = Duration::from_secs(5);
/// How long a service that has failed has to stop while another node is ready.
const STOP_AFTER_FAILURE: Duration = Duration::from_secs(60);
/// The time from the kill to the fencing if the disks cannot be read. Processes that are still
/// there by then are stuck in the kernel.
const CLEANUP_WITHOUT_STORAGE: Duration = Duration::from_secs(10);
/// The time from the kill to the fencing in all other cases. OCF agents still have to stop, and an
/// unmount may have much data to write.
const CLEANUP: Duration = Duration::from_secs(60);
/// How long a stop waits for the probe that shows whether a file system is frozen.
const PROBE_WAIT_MAX: Duration = Duration::from_millis(1500);
/// A thaw is repeated, because a file system can be frozen more than once.
const THAW_INTERVAL: Duration = Duration::from_secs(2);

/// The limits that apply to a stop at this moment. By default there are none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Urgency {
    /// The processes are killed after this time.
    pub(super) kill_after: Option<Duration>,
    /// This long after the kill, the stop has failed. `None` if no other node is waiting.
    pub(super) fail_after: Option<Duration>,
    /// A disk problem that probably delays the stop, while there is no successor. Fencing would not
    /// let the service run anywhere, so the stop cannot fail meanwhile.
    pub(super) excuse: Option<String>,
    /// Whether no attempt to stop may begin, because an unmount would do harm. A frozen file system
    /// could not be thawed afterwards, and one that another node has taken over would be damaged
    /// further.
    pub(super) is_on_hold: bool,
    /// Whether the node stays in the cluster even if the stop fails, because the service has
    /// already got a node fenced.
    pub(super) spares_node: bool,
}

impl Service {
    pub(super) fn urgency(&self, now: Instant) -> Urgency {
        let Phase::Stopping(stop) = &self.phase else { return Urgency::default() };
        // The keeper is *responsible* only for units that it has started under the service's lock.
        // It does not kill a unit that somebody has started by hand.
        if !self.is_responsible() {
            return Urgency::default();
        }
        // If the other nodes have already counted this one as fenced, the units have been killed.
        if self.replacement.is_some() {
            let is_on_hold = self.is_left_to_watchdog();
            return Urgency { fail_after: Some(CLEANUP), is_on_hold, ..Urgency::default() };
        }
        if let Some(problem) = self.awaited_thaw(now) {
            let excuse = Some(format!("{problem}; it stops after `fsfreeze --unfreeze`"));
            return Urgency { excuse, is_on_hold: true, ..Urgency::default() };
        }

        let has_successor = self.has_successor();
        let has_lost_disk = matches!(self.storage.condition(), Condition::Unreadable(_));
        let (builtin_limit, cleanup) = match self.storage.condition() {
            // A disk that only hangs may still take the data later. That chance is given up only
            // for the sake of another node.
            Condition::Unreadable(_) if has_successor || self.storage.has_errors() => {
                (Some(STOP_WITHOUT_STORAGE), CLEANUP_WITHOUT_STORAGE)
            }
            // The file system has shut down or turned read-only, so nothing can be saved.
            Condition::Damaged(_) => (Some(STOP_WITHOUT_STORAGE), CLEANUP),
            _ if self.is_failover_waiting() => (Some(STOP_AFTER_FAILURE), CLEANUP),
            _ => (None, CLEANUP),
        };

        // If the watchdog is about to reset the machine, the processes are killed at once. The
        // reset would end them too, along with everything else.
        let must_prevent_reset = self.is_reset_impending && !self.holds_lock();
        let kill_after = if must_prevent_reset {
            Some(Duration::ZERO)
        } else {
            [builtin_limit, self.limits.stop_timeout].into_iter().flatten().min()
        };

        // The first attempt waits briefly for the probe that would find a frozen file system.
        let awaits_probe = self.holds_lock()
            && self.storage.is_result_awaited()
            && self.storage.read_problem().is_none()
            && now < stop.began_at + PROBE_WAIT_MAX;

        let excuse = if has_successor { None } else { self.storage.read_problem() };
        Urgency {
            kill_after,
            fail_after: if has_successor { Some(cleanup) } else { None },
            excuse: excuse.map(str::to_owned),
            is_on_hold: awaits_probe,
            // A service may get only one node fenced. But a lost disk is the fault of this node,
            // not of the service, so the node is not spared then.
            spares_node: self.fencing_memory.has_caused_fencing() && !has_lost_disk,
        }
    }

    /// Whether the stop is not planned, and another node or this one is ready for the service.
    fn is_failover_waiting(&self) -> bool {
        let is_unplanned =
            self.failure.is_some() || self.readiness.problem().is_some() || !self.holds_lock();
        let is_restart = self.failure.as_ref().is_some_and(|failure| failure.is_restart);
        is_restart || (is_unplanned && self.has_successor())
    }

    /// Describes the frozen file system for which a stop is waiting; `None` if there is none, or if
    /// the stop cannot wait any longer. Whoever has frozen the file system is probably taking a
    /// snapshot, which a thaw would spoil.
    fn awaited_thaw(&self, now: Instant) -> Option<&str> {
        let Phase::Stopping(stop) = &self.phase else { return None };
        let Condition::Frozen(problem) = self.storage.condition() else { return None };
        // Without the lock, the service has to end at once.
        if !self.holds_lock() {
            return None;
        }

        // The wait is limited if a successor is waiting. It is also limited during a shutdown,
        // because that ends the backup, which may then never thaw the file system.
        let cannot_wait_for_ever =
            self.is_failover_waiting() || matches!(self.assignment, Assignment::KeeperEnds);
        let has_waited = |limit: Duration| now >= stop.began_at + limit;
        let is_wait_over = (cannot_wait_for_ever && has_waited(STOP_AFTER_FAILURE))
            || self.limits.stop_timeout.is_some_and(has_waited);
        if is_wait_over { None } else { Some(problem) }
    }

    /// Thaws the file systems for which a stop cannot wait any longer.
    pub(super) fn thaw_if_due(&mut self, now: Instant) {
        let is_due = matches!(self.phase, Phase::Stopping(_))
            && !self.storage.frozen_directories().is_empty()
            && self.awaited_thaw(now).is_none()
            && !self.is_left_to_watchdog()
            && now >= self.thaw_at;
        if is_due {
            self.thaw_at = now + THAW_INTERVAL;
            self.actions.push(Action::Thaw(self.storage.frozen_directories()));
        }
    }

    /// Explains why a stop that has failed does not get this node fenced.
    pub(super) fn spared_node_warning(&self) -> Option<String> {
        let is_spared = matches!(&self.phase, Phase::Stopping(stop) if stop.spares_node());
        is_spared.then(|| {
            "it cannot be stopped, and the last fencing has not helped, so this node is not \
             fenced; remove what blocks the stop, or run `reboot -f` there"
                .to_owned()
        })
    }
}
