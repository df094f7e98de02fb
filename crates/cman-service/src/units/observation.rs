//! The states of the systemd units of a service, as systemd and the kernel report them.
//!
//! Another node may start the service only when nothing of it is running here. systemd's own state
//! does not prove that, so this includes remaining processes and mounts.

use super::ServiceUnit;
use cman_reports::Reason;

/// What systemd calls the `ActiveState` of a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Activity {
    /// It has not started, or has ended without an error.
    #[default]
    Inactive,
    /// It has ended with an error.
    Failed,
    /// It is starting, or is waiting for its automatic restart.
    Activating,
    /// It has started.
    Active,
    /// It is stopping.
    Deactivating,
}

/// What systemd is about to do with a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Job {
    Stop,
    /// A start, a restart or a reload.
    Other,
}

/// The state of one unit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnitState {
    pub activity: Activity,
    pub job: Option<Job>,
    /// The word of systemd for its failure, such as `signal`.
    pub result: String,
    /// A number that changes with each start.
    pub start: u64,
    /// How often systemd has restarted it by itself.
    pub restarts: u64,
    /// Whether it is starting, and systemd will give up on that at some time.
    pub has_start_timeout: bool,
    /// What it mounts, if it is a mount unit.
    pub device: Option<String>,
    /// Whether a condition has skipped its last start.
    pub was_skipped: bool,
    /// Whether a stop command has failed, and the kernel cannot show whether its work has ended
    /// anyway.
    pub has_failed_stop: bool,
    /// Whether systemd has left out its stop commands, as it does after a failed start.
    pub has_skipped_stop: bool,
    /// Whether a stop command that does nothing but unmount has failed. This does not count as
    /// `has_failed_stop`, because the kernel shows whether the mount is gone.
    pub has_failed_unmount: bool,
    /// Whether its control groups have a process.
    pub has_processes: bool,
    /// Whether the kernel has a mount in its directory, or still has that file system elsewhere.
    pub is_mounted: bool,
    /// The processes that keep it mounted after a stop, for operators.
    pub users: Vec<String>,
    /// Only for a unit that cman generates to run a mount, an OCF agent or a DRBD resource: set
    /// until cman has verified that this step has stopped. If the unit ends before that, the text
    /// is reported as what is left of the service.
    pub remainder: Option<String>,
}

impl UnitState {
    /// Whether systemd has nothing more to do with it.
    pub const fn is_down(&self) -> bool {
        matches!(self.activity, Activity::Inactive | Activity::Failed) && self.job.is_none()
    }

    /// Whether it is active, and systemd is not about to change that.
    pub(crate) fn is_steady(&self) -> bool {
        self.activity == Activity::Active && self.job.is_none()
    }

    pub(crate) fn was_killed(&self) -> bool {
        self.activity == Activity::Failed
            && matches!(&*self.result, "signal" | "timeout" | "oom-kill")
    }

    /// Whether any part of it is running. A queued start does not count, because a drop-in makes
    /// systemd refuse it on a node without the lock.
    pub const fn runs_anything(&self) -> bool {
        !matches!(self.activity, Activity::Inactive | Activity::Failed)
            || self.has_processes
            || self.is_mounted
            || self.remainder.is_some()
    }
}

/// The units of a service at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observation {
    /// The units, in the order in which they stop.
    pub units: Vec<(ServiceUnit, UnitState)>,
    /// Why this node cannot start them.
    pub obstacle: Option<Reason>,
    /// How something else on this node uses one of the service's devices (KP-37).
    pub foreign_use: Option<String>,
    /// Other directories that were mounted during the start, and still are.
    pub further_mounts: Vec<String>,
    /// Describes an OCF agent whose monitor keeps timing out (KP-34).
    pub hanging_monitor: Option<String>,
    /// What an operator should correct although the service can run (KP-29).
    pub warnings: Vec<String>,
}

impl Observation {
    /// The units that start with the service, in the order in which they stop.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = &(ServiceUnit, UnitState)> {
        self.units.iter().filter(|(unit, _)| unit.is_wanted)
    }

    /// The first unit of which any part is running.
    pub fn running(&self) -> Option<&ServiceUnit> {
        self.units.iter().find(|(_, state)| state.runs_anything()).map(|(unit, _)| unit)
    }
}
