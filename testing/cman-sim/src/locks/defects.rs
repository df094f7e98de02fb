//! The lasting defects that a simulated machine can have, in its path to the disk and in the
//! programs of its services. A reboot does not repair them.

use cman_service::check_result::FailureKind;
use cman_types::Instant;
use core::time::Duration;

use super::system::RESOURCES;

/// The state of a machine's path to the shared disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum DiskPath {
    #[default]
    Works,
    /// Each request fails at once. A mounted file system shuts down, and stays that way.
    Fails,
    /// No request returns, and a process that waits for one cannot be killed.
    Hangs,
}

/// What is wrong with the programs of one service on one machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProgramDefects {
    /// Its units have no timeout, and never finish starting.
    pub(crate) never_starts: bool,
    /// Its units have no timeout, and exit only when they are killed.
    pub(crate) never_stops: bool,
    /// It runs, but serves no client and fails its check.
    pub(crate) is_unresponsive: bool,
    /// It hangs if it was started before this time, so a restart cures it.
    pub(crate) hangs_if_started_before: Instant,
    /// After each start, it serves no client until it has been running for this long.
    pub(crate) recovers_for: Option<Duration>,
    /// Its clients overload it once it has been running for this long.
    pub(crate) overloaded_after: Option<Duration>,
    /// Its file system is full, so that it serves no client.
    pub(crate) is_disk_full: bool,
    /// The cause that its failed health checks report. With `None`, they name no cause.
    pub(crate) failure_kind: Option<FailureKind>,
}

/// All defects of one machine. The default is a healthy machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Defects {
    pub(crate) disk_path: DiskPath,
    /// The machine is short of resources, so cman can start no check and no probe of a disk.
    pub(crate) has_shortage: bool,
    /// The defects of each service, by its index.
    pub(crate) programs: [ProgramDefects; RESOURCES],
}
