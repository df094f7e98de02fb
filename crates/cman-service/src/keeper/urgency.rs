//! How long a stop may take before the keeper uses force (KP-28).
//!
//! Units may ask for any time to stop, and some never do: Redis refuses to exit while it cannot
//! save its data. Patience is right when the time is used to save data, and wrong when clients are
//! waiting next to a healthy node.
//!
//! The mildest remedy that can help comes first (KP-45): waiting, then a thaw, then a kill, and
//! only then the fencing of the whole machine.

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
/// The same otherwise. Agents still have to stop, and an unmount may have much data to write.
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
    /// A problem of the disks that probably holds the stop up, while no other node is better off.
    /// Fencing would not let the service run anywhere, so the stop cannot fail meanwhile.
    pub(super) excuse: Option<String>,
    /// Whether no attempt may begin, because an unmount would do harm. Nobody could thaw a frozen
    /// file system afterwards, and one that another node has taken over would be damaged further.
    pub(super) is_on_hold: bool,
    /// Whether the node stays in the cluster even if the stop fails, because the service has cost a
    /// fencing already.
    pub(super) spares_node: bool,
}

impl Service {
    pub(super) fn urgency(&self, now: Instant) -> Urgency {
        // A unit that was started by hand is not the keeper's to kill.
        let Phase::Stopping(stop) = &self.phase else { return Urgency::default() };
        if !self.is_responsible() {
            return Urgency::default();
        }
        // The units of a replaced service have been killed already.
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
        let (own_limit, cleanup) = match self.storage.condition() {
            // A disk that only hangs may still take the data later. That chance is given up only
            // for the sake of another node.
            Condition::Unreadable(_) if has_successor || self.storage.has_errors() => {
                (Some(STOP_WITHOUT_STORAGE), CLEANUP_WITHOUT_STORAGE)
            }
            Condition::Damaged(_) => (Some(STOP_WITHOUT_STORAGE), CLEANUP),
            _ if self.is_failover_waiting() => (Some(STOP_AFTER_FAILURE), CLEANUP),
            _ => (None, CLEANUP),
        };
        // The reset would end the processes too, along with everything else on the machine.
        let must_prevent_reset = self.is_reset_impending && !self.holds_lock();
        let limits =
            [own_limit, self.limits.stop_timeout, must_prevent_reset.then_some(Duration::ZERO)];
        let awaits_probe = self.holds_lock()
            && self.storage.is_result_awaited()
            && self.storage.read_problem().is_none()
            && now < stop.began_at + PROBE_WAIT_MAX;
        Urgency {
            kill_after: limits.into_iter().flatten().min(),
            fail_after: has_successor.then_some(cleanup),
            excuse: self.storage.read_problem().filter(|_| !has_successor).map(str::to_owned),
            is_on_hold: awaits_probe,
            // A disk that only this node has lost is the fault of the node, not of the service.
            spares_node: self.fencing_memory.has_cost_fencing() && !has_lost_disk,
        }
    }

    /// Whether the stop is not planned, and another node is ready for the service.
    fn is_failover_waiting(&self) -> bool {
        let is_unplanned =
            self.failure.is_some() || self.readiness.problem().is_some() || !self.holds_lock();
        is_unplanned && self.has_successor()
    }

    /// Describes the frozen file system for which a stop is waiting. Whoever has frozen it is
    /// probably taking a snapshot, which a thaw would spoil.
    fn awaited_thaw(&self, now: Instant) -> Option<&str> {
        let Phase::Stopping(stop) = &self.phase else { return None };
        let Condition::Frozen(problem) = self.storage.condition() else { return None };
        // A shutdown ends the backup, which may then never thaw the file system.
        let cannot_wait_for_ever =
            self.is_failover_waiting() || matches!(self.assignment, Assignment::KeeperEnds);
        let limits = [
            (!self.holds_lock()).then_some(Duration::ZERO),
            cannot_wait_for_ever.then_some(STOP_AFTER_FAILURE),
            self.limits.stop_timeout,
        ];
        let is_patient = limits.into_iter().flatten().all(|limit| now < stop.began_at + limit);
        is_patient.then_some(problem)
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
