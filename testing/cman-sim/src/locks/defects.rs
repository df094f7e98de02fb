//! The parts of a machine that are broken for good. A reboot does not repair them.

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
    pub(crate) is_useless: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Defects {
    pub(crate) disk_path: DiskPath,
    pub(crate) programs: [ProgramDefects; RESOURCES],
}
