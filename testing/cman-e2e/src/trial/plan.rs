//! The events that a seed chooses.

use crate::machines::{interruptions::Interruption, watchdog};
use fastrand::Rng;
use std::{fmt, time::Duration};

/// Longer than a takeover, so that a successor that does not wait for the fencing would start.
const HANG_MIN: Duration = Duration::from_secs(15);

/// Most faults are repaired after a random time below this one.
pub(super) const USUAL_LENGTH_MAX: Duration = Duration::from_secs(25);

/// The outages that the manual promises for a holder that is broken only in part: if it gets
/// errors, and if it waits for something that never ends.
const OUTAGE_AFTER_ERRORS: Duration = Duration::from_secs(45);
const OUTAGE_AFTER_HANG: Duration = Duration::from_secs(120);
/// A program that hangs gets the storage timeout, and then a minute to stop.
const OUTAGE_AFTER_ENDLESS_STOP: Duration = Duration::from_secs(150);

/// Within the default tolerance, and too short for a pause to trigger the watchdog.
pub(super) const INTERRUPTION_MAX: Duration = Duration::from_secs(3);

/// What the cluster consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Shape {
    /// Three nodes
    Three,
    /// Two nodes, and a witness in a bucket of MinIO
    Bucket,
    /// Two nodes, and a witness on a disk
    Disk,
}

impl Shape {
    pub(super) const fn servers(self) -> usize {
        if matches!(self, Self::Three) { 3 } else { 2 }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// The processes that an event freezes or kills.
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
    /// From the other servers. The client still reaches the machine.
    CableCut,
    /// The machine has no carrier, but its disks still work.
    CablePulled,
    /// The machine's path to the shared disks answers with errors.
    DiskFails,
    DiskHangs,
    /// The state directory becomes unwritable, and a database on that machine crashes.
    StateUnwritable,
    /// The database freezes, and the stop command of its unit has no end and no time limit.
    EndlessStop,
    Freeze(Program),
    Kill(Program),
    /// The daemon and systemd are frozen, so only the reset unmounts the disk. The other faults end
    /// the old writer before a successor could start even without fencing.
    Hang,
    StoreAway,
    /// As `StoreAway`, but for minutes, and on a disk for only one server.
    StoreHangs,
    /// The file system of the state directory fills up.
    FullDisk,
    /// A backup freezes the file system of the database.
    Backup,
    /// The file system of the database fills up.
    FullDataDisk,
    /// Clients use up all connections.
    Rush,
    /// The network or the holder stops for a moment.
    Interruption(Interruption),
    Move,
    Drain,
    /// The servers lose each other during an announced outage.
    Maintenance,
    KeyRotation,
    Reboot,
    Replacement,
}

impl Action {
    /// Each action that this cluster knows, once.
    pub(super) fn all(shape: Shape) -> Vec<Self> {
        let mut all = vec![Self::PowerCut, Self::CableCut, Self::StoreAway, Self::FullDisk];
        let both = |program| [Self::Freeze(program), Self::Kill(program)];
        let parts = [Program::Daemon, Program::Keeper, Program::Guard, Program::Witness];
        all.extend(parts.into_iter().flat_map(both));
        all.extend([Self::Hang, Self::Kill(Program::AllOfCman)]);
        all.extend(both(Program::Database));
        all.extend([Self::Move, Self::Drain, Self::Maintenance, Self::KeyRotation]);
        all.extend([Self::Reboot, Self::Replacement]);
        all.extend([Self::CablePulled, Self::DiskFails, Self::DiskHangs]);
        all.extend([Self::StateUnwritable, Self::EndlessStop, Self::StoreHangs]);
        all.extend([Self::Backup, Self::FullDataDisk, Self::Rush]);
        all.extend(Interruption::ALL.map(Self::Interruption));
        let of_witness = [
            Self::StoreAway,
            Self::StoreHangs,
            Self::Freeze(Program::Witness),
            Self::Kill(Program::Witness),
        ];
        all.retain(|action| shape != Shape::Three || !of_witness.contains(action));
        all
    }

    /// How long the fault must last to have its effect.
    const fn length_min(self) -> Duration {
        match self {
            Self::Hang | Self::CablePulled | Self::DiskFails | Self::StateUnwritable => HANG_MIN,
            // Longer than the failed checks after which a service would be moved.
            Self::Backup | Self::FullDataDisk | Self::Rush => USUAL_LENGTH_MAX,
            // Longer than the default of `storage_timeout`, and than the limit of a failed stop.
            Self::DiskHangs | Self::EndlessStop => Duration::from_secs(70),
            Self::StoreHangs => Duration::from_secs(150),
            _ => Duration::ZERO,
        }
    }

    /// Whether a single server would sit this out, so that the database must not be restarted.
    pub(super) const fn is_harmless(self) -> bool {
        matches!(self, Self::Backup | Self::FullDataDisk | Self::Rush | Self::Interruption(_))
    }

    /// Whether the holder may go on serving the client after it has fallen silent. The other nodes
    /// cannot know that, so they date the outage back to its last heartbeat.
    pub(super) const fn hides_a_working_holder(self) -> bool {
        use Program::{AllOfCman, Daemon};
        matches!(
            self,
            Self::CableCut
                | Self::Hang
                | Self::Freeze(Daemon | AllOfCman)
                | Self::Kill(Daemon | AllOfCman)
        )
    }

    pub(super) const fn is_command(self) -> bool {
        use Action::{Drain, KeyRotation, Maintenance, Move, Reboot, Replacement};
        matches!(self, Move | Drain | Maintenance | KeyRotation | Reboot | Replacement)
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
            Self::CableCut => "cut off",
            Self::CablePulled => "cable pulled",
            Self::DiskFails => "disk path fails",
            Self::DiskHangs => "disk path hangs",
            Self::StateUnwritable => "state unwritable",
            Self::EndlessStop => "endless stop",
            Self::StoreHangs => "store hangs",
            Self::Hang => "cmand, systemd frozen",
            Self::StoreAway => "store away",
            Self::FullDisk => "full disk",
            Self::Backup => "file system frozen",
            Self::FullDataDisk => "data disk full",
            Self::Rush => "rush of clients",
            Self::Interruption(Interruption::Switch) => "switch interrupted",
            Self::Interruption(Interruption::Port) => "port interrupted",
            Self::Interruption(Interruption::Pause) => "machine paused",
            Self::Move => "move",
            Self::Drain => "drain",
            Self::Maintenance => "maintenance",
            Self::KeyRotation => "key rotation",
            Self::Reboot => "reboot",
            Self::Replacement => "node replaced",
        })
    }
}

/// One action with its circumstances.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Event {
    pub(super) action: Action,
    /// The machine, counted from the one that runs the database.
    pub(super) offset: usize,
    /// The time until a fault is repaired. A partial failure also lasts until the client is served.
    pub(super) lasts: Duration,
    /// The time from the recovery from the last event.
    pub(super) after: Duration,
}

/// What an event may cost.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Limits {
    /// Without the stop and start of the database.
    pub(super) outage: Duration,
    /// The servers that their watchdogs may reset.
    pub(super) resets: Vec<usize>,
}

impl Event {
    /// `server` is the one that the event hits, and `takeover` is the time that
    /// `cman config explain` promises.
    pub(super) fn limits(&self, shape: Shape, server: usize, takeover: Duration) -> Limits {
        use Action::{Freeze, Kill};
        let loss = |outage| {
            let outage = if self.offset == 0 { outage } else { Duration::ZERO };
            Limits { outage, resets: vec![server] }
        };
        // A standby gains nothing by leaving, so only the holder may be reset.
        let partial_failure =
            |outage| if self.offset == 0 { loss(outage) } else { Limits::default() };
        match self.action {
            Action::DiskFails => partial_failure(OUTAGE_AFTER_ERRORS),
            Action::DiskHangs => partial_failure(OUTAGE_AFTER_HANG),
            Action::EndlessStop => partial_failure(OUTAGE_AFTER_ENDLESS_STOP),
            Action::Backup | Action::FullDataDisk | Action::Rush => {
                Limits { outage: self.lasts, resets: Vec::new() }
            }
            Action::Interruption(_) => Limits { outage: INTERRUPTION_MAX, resets: Vec::new() },
            // A node that cannot store its state leaves when the others have to wait for it.
            Action::StateUnwritable => loss(OUTAGE_AFTER_ERRORS),
            // It continues before the storage timeout is over.
            Freeze(Program::Database) => Limits { outage: self.lasts, resets: Vec::new() },
            Kill(Program::Database | Program::Witness) | Freeze(Program::Witness) => {
                Limits::default()
            }
            // Either node of a pair may win.
            Action::CableCut if shape != Shape::Three => {
                Limits { outage: takeover, resets: vec![1, 2] }
            }
            // The others begin to wait when the reset has silenced the node.
            Freeze(Program::Guard) | Kill(Program::Guard) => loss(watchdog::TIMEOUT + takeover),
            Action::PowerCut | Action::CableCut | Action::Replacement => loss(takeover),
            Action::CablePulled | Action::Hang | Freeze(_) | Kill(_) => loss(takeover),
            Action::StoreAway | Action::StoreHangs => Limits::default(),
            Action::FullDisk | Action::Maintenance => Limits::default(),
            Action::Move | Action::Drain | Action::KeyRotation | Action::Reboot => {
                Limits::default()
            }
        }
    }
}

/// The endless events of a seed. Each round has all actions, in an order of its own.
pub(super) fn events(shape: Shape, seed: u64) -> impl Iterator<Item = Event> {
    let (mut random, mut round) = (Rng::with_seed(seed), Vec::new());
    std::iter::from_fn(move || {
        if round.is_empty() {
            round = Action::all(shape);
            random.shuffle(&mut round);
        }
        let action = round.pop()?;
        let is_of_database =
            matches!(action, Action::Freeze(Program::Database) | Action::Kill(Program::Database));
        let needs_holder = is_of_database
            || action.is_harmless()
            || matches!(action, Action::Hang | Action::EndlessStop);
        let hits_holder = random.u8(..3) != 0 || needs_holder;
        Some(Event {
            action,
            offset: if hits_holder { 0 } else { random.usize(1..shape.servers()) },
            lasts: Duration::from_millis(random.u64(500..1000 * USUAL_LENGTH_MAX.as_secs()))
                .max(action.length_min()),
            after: Duration::from_millis(random.u64(..5_000)),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_events_and_leaves_no_action_out() {
        for (shape, count) in [(Shape::Three, 30), (Shape::Disk, 34)] {
            let round = |seed| events(shape, seed).take(count).collect::<Vec<_>>();
            assert_eq!(round(1), round(1));
            assert_ne!(round(1), round(2));
            let all = Action::all(shape);
            assert_eq!(all.len(), count);
            assert!(all.iter().all(|action| round(1).iter().any(|event| event.action == *action)));
            let hang = round(1).into_iter().find(|event| event.action == Action::Hang).unwrap();
            assert!(hang.offset == 0 && hang.lasts >= HANG_MIN, "it alone needs the fencing");
        }
    }
}
