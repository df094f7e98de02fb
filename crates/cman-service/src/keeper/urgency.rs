//! How long a stop may take before the keeper uses force (KP-28).
//!
//! Units may ask for any time to stop, and some never do: Redis refuses to exit while it cannot
//! save its data. Patience is right when the time is used to save data, and wrong when clients are
//! waiting next to a healthy node.

use super::{Service, storage::Condition};
use core::time::Duration;

/// How long a service has to stop when its storage is dead, so that nothing can be saved anyway.
const STOP_WITHOUT_STORAGE: Duration = Duration::from_secs(5);
/// How long a service that has failed has to stop while another node is ready.
const STOP_AFTER_FAILURE: Duration = Duration::from_secs(60);
/// The time from the kill to the fencing if the disks cannot be read. Processes that are still
/// there by then are stuck in the kernel.
const CLEANUP_WITHOUT_STORAGE: Duration = Duration::from_secs(10);
/// The same otherwise. Agents still have to stop, and an unmount may have much data to write.
const CLEANUP: Duration = Duration::from_secs(60);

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
}

impl Service {
    pub(super) fn urgency(&self) -> Urgency {
        // A unit that was started by hand is not the keeper's to kill.
        if !self.is_responsible() {
            return Urgency::default();
        }
        let has_successor = self.has_successor();
        let is_unplanned =
            self.failure.is_some() || self.readiness.problem().is_some() || !self.holds_lock();
        let (own_limit, cleanup) = match self.storage.condition() {
            // A disk that only hangs may still take the data later. That chance is given up only
            // for the sake of another node.
            Condition::Unreadable(_) if has_successor || self.storage.has_errors() => {
                (Some(STOP_WITHOUT_STORAGE), CLEANUP_WITHOUT_STORAGE)
            }
            Condition::Damaged(_) => (Some(STOP_WITHOUT_STORAGE), CLEANUP),
            _ if is_unplanned && has_successor => (Some(STOP_AFTER_FAILURE), CLEANUP),
            _ => (None, CLEANUP),
        };
        Urgency {
            kill_after: own_limit.into_iter().chain(self.limits.stop_timeout).min(),
            fail_after: has_successor.then_some(cleanup),
            excuse: self.storage.read_problem().filter(|_| !has_successor).map(str::to_owned),
        }
    }
}
