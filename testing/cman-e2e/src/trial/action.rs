//! The faults and the commands of a trial.
//!
//! The *holder* is the machine that serves the clients when an episode begins. The *takeover* is
//! the time after which cman promises that another machine may replace a silent one.

use super::{
    storage::Storage,
    testbed::{Operation, Settings},
};
use std::{fmt, time::Duration};

/// A short interruption is within the default tolerance, and too short to trigger the watchdog.
pub(super) const SHORT: Duration = Duration::from_secs(3);
/// This is longer than the failed checks after which a service would be moved, and shorter than the
/// storage timeout.
const STRAIN: Duration = Duration::from_secs(25);
/// This is longer than the storage timeout, and than the limit of a failed stop.
const BEYOND_STORAGE_TIMEOUT: Duration = Duration::from_secs(70);
const MINUTES: Duration = Duration::from_secs(150);

/// For how long the standby gets nothing before [`Action::PowerCutWithLag`] cuts the power. The
/// primary must not have begun to go on alone by then.
pub(super) fn lag(settings: &Settings) -> Duration {
    settings.tolerance / 5
}

/// The processes that an action freezes or kills.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Program {
    Daemon,
    Keeper,
    Guard,
    Witness,
    AllOfCman,
    Database,
}

impl Program {
    /// A pattern for the names of the processes.
    pub(super) const fn pattern(self) -> &'static str {
        match self {
            Self::Daemon => "cmand",
            Self::Keeper => "cman-services",
            Self::Guard => "cman-guard",
            Self::Witness => "cman-witness",
            Self::AllOfCman => "cmand|cman-.*",
            Self::Database => "postgres",
        }
    }
}

/// A fault, or a command of the administrator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    PowerCut,
    /// Both machines with a copy lose their power at once, together with the one that is hit.
    Blackout,
    /// The primary stops sending its log to the standby, and loses its power a moment later.
    PowerCutWithLag,
    /// The machine is paused for up to minutes.
    LongPause,
    /// A firewall separates the machine from the other nodes. The client still reaches it.
    CutOff,
    /// The machine has no carrier, but its disks may still work.
    CablePulled,
    /// The machine's path to the disk of the database answers with errors.
    DiskFails,
    DiskHangs,
    /// The witness hangs for all machines.
    WitnessAway,
    /// The witness hangs for one machine, for minutes.
    WitnessHangs,
    /// cman's state directory becomes unwritable, and a database on that machine crashes.
    StateUnwritable,
    /// The file system of that directory fills up.
    StateFull,
    /// The database freezes, and the stop command of its unit never ends.
    EndlessStop,
    Freeze(Program),
    Kill(Program),
    /// The daemon and systemd are frozen, so only a fencing makes the machine let go of the disk.
    Hang,
    /// A backup freezes the file system of the database.
    Backup,
    /// The file system of the database fills up.
    DataFull,
    /// Clients use up all connections.
    Rush,
    /// All machines lose their carrier for a moment, as when their switch restarts.
    SwitchInterrupted,
    /// One machine does.
    PortInterrupted,
    ShortPause,
    Move,
    Drain,
    /// The nodes lose each other during an announced outage.
    Maintenance,
    KeyRotation,
    Reboot,
    /// The machine loses its power, its configuration and its state, and joins as a new one.
    Replacement,
}

impl Action {
    /// All actions that make sense in this cluster.
    pub(super) fn all(settings: &Settings) -> Vec<Self> {
        let mut all = vec![Self::PowerCut, Self::LongPause, Self::CutOff, Self::CablePulled];
        all.extend([Self::DiskFails, Self::DiskHangs, Self::StateUnwritable, Self::StateFull]);
        all.extend([Self::EndlessStop, Self::Hang, Self::Kill(Program::AllOfCman)]);
        all.extend([Self::Backup, Self::DataFull, Self::Rush]);
        all.extend([Self::SwitchInterrupted, Self::PortInterrupted, Self::ShortPause]);
        all.extend([
            Self::Move,
            Self::Drain,
            Self::Maintenance,
            Self::KeyRotation,
            Self::Reboot,
            Self::Replacement,
        ]);

        if settings.storage == Storage::Copies {
            all.extend([Self::Blackout, Self::PowerCutWithLag]);
        }

        let mut programs =
            vec![Program::Daemon, Program::Keeper, Program::Guard, Program::Database];
        if settings.names.len() == 2 {
            all.extend([Self::WitnessAway, Self::WitnessHangs]);
            programs.push(Program::Witness);
        }
        all.extend(
            programs.into_iter().flat_map(|program| [Self::Freeze(program), Self::Kill(program)]),
        );
        all
    }

    /// The operation from the outside that causes this fault. The others are caused by scripts.
    pub(super) const fn operation(self) -> Option<Operation> {
        match self {
            Self::PowerCut | Self::Blackout | Self::PowerCutWithLag | Self::Replacement => {
                Some(Operation::PowerOff)
            }
            Self::LongPause | Self::ShortPause => Some(Operation::Pause),
            Self::CablePulled | Self::SwitchInterrupted | Self::PortInterrupted => {
                Some(Operation::Unplug)
            }
            Self::DiskFails => Some(Operation::FailDisk),
            Self::DiskHangs => Some(Operation::HangDisk),
            Self::WitnessAway | Self::WitnessHangs => Some(Operation::HangWitness),
            _ => None,
        }
    }

    /// How long the action lasts. `share` is a random number from 0 to 1.
    pub(super) fn length(self, share: f64, takeover: Duration) -> Duration {
        // Most faults end at any stage of a failover, or soon after it.
        let usual = takeover.mul_f64(1.5 * share);
        // These last until a successor would have started.
        let beyond_takeover = usual.max(takeover.mul_f64(1.2));
        match self {
            Self::SwitchInterrupted | Self::PortInterrupted | Self::ShortPause => usual.min(SHORT),
            Self::Freeze(Program::Database) | Self::Maintenance => usual.min(STRAIN),
            Self::Backup | Self::DataFull | Self::Rush => STRAIN,
            Self::Hang | Self::CablePulled | Self::DiskFails | Self::StateUnwritable => {
                beyond_takeover
            }
            // The reset belongs to this action, although the cluster looks healthy until then.
            Self::Kill(Program::Guard) => beyond_takeover,
            Self::DiskHangs | Self::EndlessStop => BEYOND_STORAGE_TIMEOUT,
            Self::LongPause => takeover + MINUTES.mul_f64(share),
            Self::WitnessHangs => MINUTES,
            Self::Move | Self::KeyRotation | Self::Reboot => Duration::ZERO,
            _ => usual,
        }
    }

    /// Whether it has an effect only on the holder.
    pub(super) const fn needs_holder(self, storage: Storage) -> bool {
        match storage {
            Storage::SharedDisk => {
                self.is_harmless()
                    || matches!(
                        self,
                        Self::Hang
                            | Self::EndlessStop
                            | Self::Freeze(Program::Database)
                            | Self::Kill(Program::Database)
                    )
            }
            // The standby runs PostgreSQL too, and each commit depends on it.
            Storage::Copies => matches!(self, Self::Rush | Self::PowerCutWithLag),
        }
    }

    /// Whether it has no effect on a machine that only votes.
    pub(super) const fn needs_database(self) -> bool {
        matches!(
            self,
            Self::PowerCutWithLag
                | Self::DiskFails
                | Self::DiskHangs
                | Self::EndlessStop
                | Self::Freeze(Program::Database)
                | Self::Kill(Program::Database)
                | Self::Backup
                | Self::DataFull
                | Self::Drain
        )
    }

    /// Whether a single server would sit this out, so that an open session must survive it.
    pub(super) const fn is_harmless(self) -> bool {
        self.is_short_interruption() || matches!(self, Self::Backup | Self::DataFull | Self::Rush)
    }

    pub(super) const fn is_short_interruption(self) -> bool {
        matches!(self, Self::SwitchInterrupted | Self::PortInterrupted | Self::ShortPause)
    }

    /// Whether the machine is broken only in part. If such a fault comes alone, it is not repaired
    /// before the client writes again, so that only the cluster can end the outage.
    pub(super) const fn is_partial_failure(self) -> bool {
        matches!(
            self,
            Self::CablePulled
                | Self::DiskFails
                | Self::DiskHangs
                | Self::StateUnwritable
                | Self::EndlessStop
        )
    }

    /// Whether a client must notice this when it hits the holder. If it does not, the command from
    /// the outside has not done its job.
    pub(super) const fn must_interrupt(self) -> bool {
        matches!(self, Self::LongPause | Self::CablePulled | Self::DiskFails | Self::DiskHangs)
    }

    /// Whether this gives the cluster a reason to fence a node.
    pub(super) const fn may_cause_fencing(self) -> bool {
        !self.is_command() && !self.is_harmless()
    }

    /// Whether other actions may run at the same time.
    pub(super) const fn may_overlap(self, storage: Storage) -> bool {
        match self {
            // Nobody could thaw the file system once it has been unmounted, or its container has
            // ended. A replacement needs a cluster that accepts a new member.
            Self::Backup | Self::Replacement => false,
            // A shared disk may have left the machine that is to remove the filler.
            Self::DataFull => matches!(storage, Storage::Copies),
            _ => true,
        }
    }

    pub(super) const fn is_command(self) -> bool {
        matches!(
            self,
            Self::Move
                | Self::Drain
                | Self::Maintenance
                | Self::KeyRotation
                | Self::Reboot
                | Self::Replacement
        )
    }
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |program| match program {
            Program::AllOfCman => "all of cman",
            other => other.pattern(),
        };
        out.write_str(match *self {
            Self::Freeze(program) => return write!(out, "{} frozen", name(program)),
            Self::Kill(program) => return write!(out, "{} killed", name(program)),
            Self::PowerCut => "power cut",
            Self::Blackout => "power cut of both",
            Self::PowerCutWithLag => "power cut with a lagging standby",
            Self::LongPause => "long pause",
            Self::CutOff => "cut off",
            Self::CablePulled => "cable pulled",
            Self::DiskFails => "disk path fails",
            Self::DiskHangs => "disk path hangs",
            Self::WitnessAway => "witness away",
            Self::WitnessHangs => "witness hangs",
            Self::StateUnwritable => "state unwritable",
            Self::StateFull => "state disk full",
            Self::EndlessStop => "endless stop",
            Self::Hang => "cmand and systemd frozen",
            Self::Backup => "file system frozen",
            Self::DataFull => "data disk full",
            Self::Rush => "rush of clients",
            Self::SwitchInterrupted => "switch interrupted",
            Self::PortInterrupted => "port interrupted",
            Self::ShortPause => "short pause",
            Self::Move => "move",
            Self::Drain => "drain",
            Self::Maintenance => "maintenance",
            Self::KeyRotation => "key rotation",
            Self::Reboot => "reboot",
            Self::Replacement => "node replaced",
        })
    }
}
