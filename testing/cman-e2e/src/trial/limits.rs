//! What a fault or a command may cost when it comes alone: how long the client may have to wait,
//! and which machines may be reset. The figures are those of the manual.
//!
//! The *takeover* is the time after which cman promises that another machine may replace a silent
//! one.

use super::{
    action::{self, Action, Program, SHORT},
    plan::{Event, Role},
    storage::Storage,
    testbed::{DEFAULT_TOLERANCE, Settings},
};
use std::time::Duration;

/// The outages that the manual promises for a holder that is broken only in part: if it gets
/// errors, if its disk hangs, and if its database hangs and does not stop.
const OUTAGE_AFTER_ERRORS: Duration = Duration::from_secs(45);
const OUTAGE_AFTER_HANG: Duration = Duration::from_secs(120);
const OUTAGE_AFTER_ENDLESS_STOP: Duration = Duration::from_secs(150);
/// How long commits wait when the server of the standby has ended.
const OUTAGE_AFTER_STANDBY_STOPS: Duration = Duration::from_secs(1);
/// The time for booting all machines and forming the cluster, which nobody promises.
const COLD_START: Duration = Duration::from_secs(120);

/// What an action may cost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Limits {
    /// The outage, without the stop and the start of the database.
    pub(super) outage: Duration,
    pub(super) reboots: Reboots,
}

/// The machines that may be reset, switched off or rebooted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Reboots {
    #[default]
    None,
    /// The machine that the action hits.
    Target,
    Any,
}

impl Limits {
    pub(super) fn of(event: &Event, takeover: Duration, settings: &Settings) -> Self {
        match settings.storage {
            Storage::SharedDisk => with_shared_disk(event, takeover, settings),
            Storage::Copies => Self {
                outage: outage_with_copies(event, takeover, settings),
                // Nothing is fenced, so only the trial itself may restart a machine.
                reboots: match event.action {
                    Action::Blackout => Reboots::Any,
                    Action::PowerCut
                    | Action::PowerCutWithLag
                    | Action::DiskFails
                    | Action::Reboot
                    | Action::Replacement => Reboots::Target,
                    _ => Reboots::None,
                },
            },
        }
    }
}

/// The manual's times for partial failures hold for the default tolerance. A longer one adds this.
fn slowdown(settings: &Settings) -> Duration {
    2 * settings.tolerance.saturating_sub(DEFAULT_TOLERANCE)
}

fn with_shared_disk(event: &Event, takeover: Duration, settings: &Settings) -> Limits {
    let Event { action, length, .. } = *event;
    let hits_holder = event.role(settings.storage) == Role::Holder;
    let loss_of_node = |outage| Limits {
        outage: if hits_holder { outage } else { Duration::ZERO },
        reboots: Reboots::Target,
    };
    // A standby gains nothing by leaving, so only the holder may be reset.
    let partial_failure =
        |outage| if hits_holder { loss_of_node(outage) } else { Limits::default() };
    let slower = slowdown(settings);
    // A new cluster's watchdog has a timeout of one second more than the tolerance.
    let watchdog_timeout = settings.tolerance + Duration::from_secs(1);

    match action {
        Action::DiskFails => partial_failure(OUTAGE_AFTER_ERRORS + slower),
        Action::DiskHangs => partial_failure(OUTAGE_AFTER_HANG + slower),
        Action::EndlessStop => partial_failure(OUTAGE_AFTER_ENDLESS_STOP + slower),
        // A node that cannot store its state leaves when the others have to wait for it.
        Action::StateUnwritable => loss_of_node(OUTAGE_AFTER_ERRORS + slower),

        // The client waits for as long as these last, but nothing may be restarted.
        Action::Backup | Action::DataFull | Action::Rush | Action::Freeze(Program::Database) => {
            Limits { outage: length, reboots: Reboots::None }
        }
        Action::SwitchInterrupted | Action::PortInterrupted | Action::ShortPause => {
            Limits { outage: SHORT, reboots: Reboots::None }
        }

        Action::Kill(Program::Database | Program::Witness) | Action::Freeze(Program::Witness) => {
            Limits::default()
        }
        // Either node of a pair may win.
        Action::CutOff if settings.names.len() == 2 => {
            Limits { outage: takeover, reboots: Reboots::Any }
        }
        // The others begin to wait only when the reset has silenced the node.
        Action::Freeze(Program::Guard) | Action::Kill(Program::Guard) => {
            loss_of_node(watchdog_timeout + takeover)
        }
        Action::PowerCut
        | Action::Blackout
        | Action::PowerCutWithLag
        | Action::LongPause
        | Action::CutOff
        | Action::CablePulled
        | Action::Replacement
        | Action::Hang
        | Action::Freeze(_)
        | Action::Kill(_) => loss_of_node(takeover),

        Action::Reboot => loss_of_node(Duration::ZERO),
        Action::WitnessAway
        | Action::WitnessHangs
        | Action::StateFull
        | Action::Move
        | Action::Drain
        | Action::Maintenance
        | Action::KeyRotation => Limits::default(),
    }
}

/// Each commit needs the standby, so a fault there makes the client wait too, until the primary
/// goes on alone.
fn outage_with_copies(event: &Event, takeover: Duration, settings: &Settings) -> Duration {
    let Event { action, length, .. } = *event;
    let role = event.role(settings.storage);
    let by_role = |on_holder, on_standby| match role {
        Role::Holder => on_holder,
        Role::Standby => on_standby,
        Role::Voter => Duration::ZERO,
    };
    let slower = slowdown(settings);

    match action {
        Action::Blackout => length + COLD_START,
        Action::PowerCutWithLag => action::lag(settings) + takeover,
        Action::SwitchInterrupted => SHORT,
        Action::PortInterrupted | Action::ShortPause => by_role(SHORT, SHORT),
        // The outage also cuts the replication, and the primary needs the network to go on alone.
        Action::Maintenance => length.max(takeover),

        Action::DiskFails => by_role(OUTAGE_AFTER_ERRORS + slower, takeover),
        Action::DiskHangs => by_role(OUTAGE_AFTER_HANG + slower, takeover),
        Action::EndlessStop => by_role(OUTAGE_AFTER_ENDLESS_STOP + slower, takeover),
        Action::StateUnwritable => {
            by_role(OUTAGE_AFTER_ERRORS + slower, OUTAGE_AFTER_ERRORS + slower)
        }
        Action::Backup | Action::DataFull | Action::Rush | Action::Freeze(Program::Database) => {
            by_role(length, takeover)
        }
        Action::Kill(Program::Database) | Action::Reboot | Action::Drain => {
            by_role(Duration::ZERO, OUTAGE_AFTER_STANDBY_STOPS)
        }

        // Without a watchdog, the guard has nothing to do.
        Action::Freeze(Program::Guard | Program::Witness)
        | Action::Kill(Program::Guard | Program::Witness)
        | Action::WitnessAway
        | Action::WitnessHangs
        | Action::StateFull
        | Action::Move
        | Action::KeyRotation => Duration::ZERO,

        Action::PowerCut
        | Action::LongPause
        | Action::CutOff
        | Action::CablePulled
        | Action::Replacement
        | Action::Hang
        | Action::Freeze(_)
        | Action::Kill(_) => by_role(takeover, takeover),
    }
}

/// Whether an open session has to survive the event.
pub(super) fn keeps_sessions(event: &Event, settings: &Settings) -> bool {
    // A copy on another disk is neither frozen nor full, so the guide promises a failover.
    let is_cured_by_failover = settings.storage == Storage::Copies
        && event.role(settings.storage) == Role::Holder
        && matches!(event.action, Action::Backup | Action::DataFull);
    event.action.is_harmless() && !is_cured_by_failover
}
