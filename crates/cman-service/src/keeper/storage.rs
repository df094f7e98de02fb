//! Tests the disks of a service on every node, whether it runs there or not (KP-26).
//!
//! A disk can fail while its device file and its mount stay in place. So the *keeper*, the program
//! that runs the services, *probes* each disk every two seconds: it reads from the device, and on
//! the *holder*, the node that runs the service, it also examines the file system. The caller does
//! that in the background, because a read may never return.
//!
//! A standby stops offering to take over after the first failed or slow read, whereas the holder
//! waits longer before it gives the service up. That difference keeps a service in place when the
//! whole array fails: by the time that the holder would hand over, no other node offers to take it.

use super::{Action, shortage};
use crate::units::Observation;
use cman_config::Step;
use cman_types::Instant;
use core::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A read that takes longer than this counts as hanging.
const SLOW_READ: Duration = Duration::from_secs(5);
/// How long reads must keep failing before the holder gives the service up.
const ERROR_TOLERANCE: Duration = Duration::from_secs(10);

// A standby must have withdrawn by the time that the holder gives up. The setting `storage_timeout`
// cannot be less than `ERROR_TOLERANCE`, so this also covers a disk that hangs.
const _: () = assert!(PROBE_INTERVAL.as_secs() + SLOW_READ.as_secs() < ERROR_TOLERANCE.as_secs());

/// A file system of a service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Disk {
    /// The path of its device. It is unknown if a unit mounts the file system with a command.
    pub device: Option<String>,
    /// Where it is mounted while the service runs.
    pub directory: String,
    /// Whether something that starts earlier may have to activate the device. Until then it can be
    /// normal for reads to fail, as on the secondary side of a replicated disk.
    pub may_be_inactive: bool,
}

impl Disk {
    /// The disks of a service. `steps` is the configured list of what the service starts, in order.
    /// The result has the mounts among these steps, and then those among the systemd units in
    /// `observation`.
    pub(super) fn all(steps: &[Step], observation: Option<&Observation>) -> Vec<Self> {
        let mut disks = Vec::new();
        let mut follows_activating_step = false;
        for step in steps {
            match step {
                Step::Mount(mount) => disks.push(Self {
                    device: Some(mount.device.clone()),
                    directory: mount.directory.clone(),
                    may_be_inactive: follows_activating_step,
                }),
                Step::Drbd(_) | Step::Unit(_) | Step::Agent(_) => follows_activating_step = true,
                Step::Postgresql(_) => {}
            }
        }

        for (unit, state) in observation.iter().flat_map(|observation| &observation.units) {
            if let Some(directory) = &unit.directory
                && disks.iter().all(|known| known.directory != *directory)
            {
                disks.push(Self {
                    device: state.device.clone(),
                    directory: directory.clone(),
                    // A mount unit can depend on any other unit, which may activate its device.
                    may_be_inactive: true,
                });
            }
        }
        disks
    }

    fn name(&self) -> String {
        self.device.clone().unwrap_or_else(|| format!("the disk of {}", self.directory))
    }
}

/// What a probe has found, if it has not failed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DiskState {
    /// False if this node has no device to read from.
    pub was_read: bool,
    /// The state of its file system on this node.
    pub file_system: FileSystemState,
    /// Whether the file system is marked on the disk as having errors.
    pub needs_repair: bool,
}

/// The state of a file system in the kernel.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FileSystemState {
    /// It is not mounted, or was not examined.
    #[default]
    NotMounted,
    /// It is mounted for writing.
    Writable,
    /// It is mounted for writing, but has hardly any space or inodes left.
    Full,
    /// It is mounted for writing, but all writes wait until it is thawed, as during a backup.
    Frozen,
    /// It is mounted for reading, which may be intended.
    ReadOnly,
    /// The kernel has made it read-only after an error.
    ForcedReadOnly,
    /// The kernel has shut it down after an error, so that every access fails.
    ShutDown,
}

/// How the disks of a service are doing on this node, from the best condition to the worst. The
/// texts are shown to operators.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Condition {
    #[default]
    Healthy,
    /// A file system is full, and would be on any other node too.
    Full(String),
    /// A file system is frozen. It cannot be unmounted safely until it is thawed.
    Frozen(String),
    /// All devices can be read, but a file system will not work until it is mounted again.
    Damaged(String),
    /// Reads have only just begun to fail or to hang. Multipath may still switch to another path.
    Doubtful(String),
    /// Reads have failed or hung for so long that the disk counts as lost.
    Unreadable(String),
}

/// The disks of one service on this node.
#[derive(Debug, Default)]
pub(super) struct Storage {
    disks: Vec<TrackedDisk>,
    /// This is as of the last call of [`Self::advance`].
    condition: Condition,
    /// Whether no other node could take over at some time during the latest disk outage. The fault
    /// was then not this node's own, and is no reason to move the service afterwards.
    pub(super) was_outage_shared: bool,
}

#[derive(Debug)]
struct TrackedDisk {
    disk: Disk,
    probe: Probe,
    /// Whether a start has to wait for the next result.
    is_result_awaited: bool,
    /// Since when reads have been slow, without a prompt one in between.
    slow_since: Option<Instant>,
    /// The reads that have failed in a row.
    errors: Option<ReadErrors>,
    /// Whether a read has ever succeeded while the service was not running here.
    needs_no_activation: bool,
    /// Whether the file system has been mounted since the service was started.
    was_mounted: bool,
    /// Whether it has been writable since then. If not, it is probably meant to be read-only.
    was_writable: bool,
    /// The state of the file system at the last probe.
    file_system: FileSystemState,
    /// Whether the last probe has found the file system marked as having errors.
    needs_repair: bool,
}

#[derive(Clone, Copy, Debug)]
enum Probe {
    DueAt(Instant),
    InProgress { since: Instant, is_in_use: bool },
}

#[derive(Debug)]
struct ReadErrors {
    since: Instant,
    latest: String,
}

impl Storage {
    /// Replaces the list of disks, and keeps what is known about those that remain.
    pub(super) fn set_disks(&mut self, disks: Vec<Disk>) {
        let mut former = std::mem::take(&mut self.disks);
        for disk in disks {
            let known = former.iter().position(|old| old.disk.directory == disk.directory);
            self.disks.push(match known {
                Some(index) => TrackedDisk { disk, ..former.swap_remove(index) },
                None => TrackedDisk::new(disk),
            });
        }
    }

    /// Probes all disks at once, because a decision depends on their present state.
    pub(super) fn probe_now(&mut self) {
        for tracked in &mut self.disks {
            tracked.is_result_awaited = true;
            if let Probe::DueAt(time) = &mut tracked.probe {
                *time = Instant::ZERO;
            }
        }
    }

    /// Forgets the state of the file systems, which have been unmounted.
    fn forget_mounts(&mut self) {
        for tracked in &mut self.disks {
            tracked.was_mounted = false;
            tracked.was_writable = false;
            tracked.file_system = FileSystemState::NotMounted;
        }
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        directory: &str,
        result: Result<DiskState, String>,
    ) {
        let found = self.disks.iter_mut().find(|tracked| tracked.disk.directory == directory);
        if let Some(tracked) = found {
            tracked.on_result(now, result);
        }
    }

    /// A probe that could not be started leaves the last result in force (KP-46).
    pub(super) fn on_no_result(&mut self, now: Instant, directory: &str) {
        for tracked in self.disks.iter_mut().filter(|tracked| tracked.disk.directory == directory) {
            tracked.probe = Probe::DueAt(now + shortage::RETRY_INTERVAL);
            tracked.is_result_awaited = false;
        }
    }

    /// Starts the probes that are due, and updates the condition. `timeout` is how long reads may
    /// hang. `is_in_use` is whether the service may have its file systems mounted on this node.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        timeout: Duration,
        is_in_use: bool,
        actions: &mut Vec<Action>,
    ) {
        if !is_in_use {
            self.forget_mounts();
        }
        self.start_due_probes(now, is_in_use, actions);
        let conditions = self.disks.iter().map(|tracked| tracked.condition(now, timeout));
        self.condition = conditions.max().unwrap_or_default();
    }

    pub(super) fn start_due_probes(
        &mut self,
        now: Instant,
        is_in_use: bool,
        actions: &mut Vec<Action>,
    ) {
        for tracked in &mut self.disks {
            match tracked.probe {
                Probe::DueAt(time) if now >= time => {
                    tracked.probe = Probe::InProgress { since: now, is_in_use };
                    actions.push(Action::ProbeDisk { disk: tracked.disk.clone(), is_in_use });
                }
                Probe::InProgress { since, .. } if now >= since + SLOW_READ => {
                    tracked.slow_since.get_or_insert(since);
                }
                Probe::DueAt(_) | Probe::InProgress { .. } => {}
            }
        }
    }

    pub(super) const fn condition(&self) -> &Condition {
        &self.condition
    }

    /// What is wrong with reading from the disks, however recently that began.
    pub(super) fn read_problem(&self) -> Option<&str> {
        match &self.condition {
            Condition::Doubtful(problem) | Condition::Unreadable(problem) => Some(problem),
            _ => None,
        }
    }

    /// Describes a file system that is full or frozen. A failover would not help with either.
    pub(super) fn write_problem(&self) -> Option<&str> {
        match &self.condition {
            Condition::Full(problem) | Condition::Frozen(problem) => Some(problem),
            _ => None,
        }
    }

    /// Since when the reads of a disk have been failing or hanging.
    pub(super) fn failing_since(&self) -> Option<Instant> {
        let errors = self.disks.iter().filter_map(|tracked| Some(tracked.errors.as_ref()?.since));
        errors.chain(self.disks.iter().filter_map(|tracked| tracked.slow_since)).min()
    }

    pub(super) fn frozen_directories(&self) -> Vec<String> {
        let frozen =
            self.disks.iter().filter(|tracked| tracked.file_system == FileSystemState::Frozen);
        frozen.map(|tracked| tracked.disk.directory.clone()).collect()
    }

    pub(super) fn directories(&self) -> Vec<String> {
        self.disks.iter().map(|tracked| tracked.disk.directory.clone()).collect()
    }

    pub(super) const fn has_disks(&self) -> bool {
        !self.disks.is_empty()
    }

    pub(super) fn has_block_device(&self) -> bool {
        let mut devices = self.disks.iter().flat_map(|tracked| &tracked.disk.device);
        devices.any(|device| device.starts_with("/dev/"))
    }

    /// For how long the holder waits for a disk that cannot be read. `timeout` is the time for
    /// reads that hang rather than fail.
    pub(super) fn patience(&self, timeout: Duration) -> Duration {
        match self.read_problem() {
            None => Duration::ZERO,
            Some(_) if self.has_errors() => ERROR_TOLERANCE,
            Some(_) => timeout,
        }
    }

    /// Whether reads fail outright, rather than hang.
    pub(super) fn has_errors(&self) -> bool {
        self.disks.iter().any(|tracked| tracked.errors.is_some())
    }

    /// Whether a probe that [`Self::probe_now`] has asked for is still to report.
    pub(super) fn is_result_awaited(&self) -> bool {
        self.disks.iter().any(|tracked| tracked.is_result_awaited)
    }

    /// A warning for each file system that should be repaired.
    pub(super) fn repair_warnings(&self) -> impl Iterator<Item = String> {
        self.disks.iter().filter(|tracked| tracked.needs_repair).map(|tracked| {
            format!(
                "the file system on {} is marked as having errors; repair it with `fsck`, as \
                 cman-alarms(7) describes",
                tracked.disk.name()
            )
        })
    }
}

impl TrackedDisk {
    const fn new(disk: Disk) -> Self {
        Self {
            disk,
            probe: Probe::DueAt(Instant::ZERO),
            is_result_awaited: true,
            slow_since: None,
            errors: None,
            needs_no_activation: false,
            was_mounted: false,
            was_writable: false,
            file_system: FileSystemState::NotMounted,
            needs_repair: false,
        }
    }

    fn on_result(&mut self, now: Instant, result: Result<DiskState, String>) {
        let Probe::InProgress { since: began_at, is_in_use } = self.probe else { return };
        self.probe = Probe::DueAt(now + PROBE_INTERVAL);
        self.is_result_awaited = false;

        self.needs_no_activation |= !is_in_use && result.as_ref().is_ok_and(|state| state.was_read);
        let state = match result {
            Ok(state) => state,
            Err(_) if !self.must_be_readable() => DiskState::default(),
            Err(latest) => {
                let since = self.errors.as_ref().map_or(now, |errors| errors.since);
                self.errors = Some(ReadErrors { since, latest });
                return;
            }
        };

        self.errors = None;
        if now >= began_at + SLOW_READ {
            // A disk that always answers this late is of no use. Only a prompt answer shows that
            // the hang is over, so ask again at once.
            self.slow_since.get_or_insert(began_at);
            self.probe = Probe::DueAt(now);
        } else {
            self.slow_since = None;
        }

        self.needs_repair = state.needs_repair;
        self.was_mounted |= state.file_system != FileSystemState::NotMounted;
        self.was_writable |= matches!(
            state.file_system,
            FileSystemState::Writable | FileSystemState::Full | FileSystemState::Frozen
        );
        self.file_system = state.file_system;
    }

    /// Whether a failed read is a fault, rather than a sign that the device is not activated yet.
    const fn must_be_readable(&self) -> bool {
        !self.disk.may_be_inactive || self.needs_no_activation || self.was_mounted
    }

    fn condition(&self, now: Instant, timeout: Duration) -> Condition {
        if let Some(ReadErrors { since, latest }) = &self.errors {
            let problem = format!("cannot read {}: {latest}", self.disk.name());
            return if now >= *since + ERROR_TOLERANCE {
                Condition::Unreadable(problem)
            } else {
                Condition::Doubtful(problem)
            };
        }
        if let Some(since) = self.slow_since {
            let name = self.disk.name();
            return if now >= since + timeout {
                let seconds = timeout.as_secs();
                Condition::Unreadable(format!("reads from {name} have hung for over {seconds} s"))
            } else {
                Condition::Doubtful(format!("reads from {name} are hanging"))
            };
        }

        let text = |what| format!("the file system on {} {what}", self.disk.directory);
        match self.file_system {
            FileSystemState::ShutDown => Condition::Damaged(text("has shut down")),
            FileSystemState::ReadOnly if !self.was_writable => Condition::Healthy,
            FileSystemState::ReadOnly | FileSystemState::ForcedReadOnly => {
                Condition::Damaged(text("has become read-only"))
            }
            FileSystemState::Frozen => Condition::Frozen(text("is frozen")),
            FileSystemState::Full => Condition::Full(text("is full")),
            FileSystemState::NotMounted | FileSystemState::Writable => Condition::Healthy,
        }
    }
}
