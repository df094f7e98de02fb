//! Whether another node could take a service over, and what the node that holds the service's lock
//! does after a failure (KP-17, KP-27). `remedy.rs` decides whether a service that is *impaired*,
//! which means that it is still active but works badly, is given up.
//!
//! A node is a *candidate* while it offers to take the service, and withdraws that offer if it has
//! a fault itself. The holder hands the service over only to a *successor*: a node that has been a
//! candidate for a while. So a cause that all nodes share, such as a dead disk array, neither moves
//! the service nor gets a node fenced. Any other lasting fault must end with the service on a
//! healthy node (INV-SERVED).

use super::{
    Peers, Service,
    back_off::{Failure, Severity},
    phase::Phase,
    request::RequestState,
    storage::{Condition, Disk},
};
use cman_reports::{HolderState, Reason};
use cman_types::Instant;
use core::time::Duration;

/// How long another node must have been a candidate before an impaired service is given up for it.
/// A fault that all nodes share may reach them this far apart, and a move would not help (KP-17).
const SUCCESSOR_AGE_MIN: Duration = Duration::from_secs(1);
/// Replaces [`SUCCESSOR_AGE_MIN`] while this node cannot read its disks. It is longer for two
/// reasons. When an array comes back, a standby may notice that one probe earlier than the holder.
/// And a standby that has just started is a candidate until its first read has hung for 5 s.
const SUCCESSOR_AGE_WITHOUT_STORAGE: Duration = Duration::from_secs(8);

/// Whether another node could take the service over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Successor {
    /// This is not known. The reports of the other nodes are read only while a decision depends
    /// on them, and there has been no such *reading* yet.
    Unknown,
    /// The latest reading has shown no other candidate.
    None,
    /// Each reading from `first` to `last` has shown a candidate.
    Seen {
        first: Instant,
        last: Instant,
        /// Whether an earlier reading has shown no candidate. All nodes may then have had the
        /// fault.
        was_missing: bool,
    },
}

impl Successor {
    const fn update(&mut self, now: Instant, has_candidate: bool) {
        *self = match *self {
            _ if !has_candidate => Self::None,
            Self::Seen { first, was_missing, .. } => Self::Seen { first, last: now, was_missing },
            Self::Unknown => Self::Seen { first: now, last: now, was_missing: false },
            Self::None => Self::Seen { first: now, last: now, was_missing: true },
        };
    }

    fn has_lasted(self, time: Duration) -> bool {
        matches!(self, Self::Seen { first, last, .. } if last >= first + time)
    }

    /// Whether the holder has waited long enough for its own fault to go away.
    ///
    /// If there was a candidate all along, the fault is the holder's own, and there is no reason to
    /// wait. Otherwise all nodes may have shared the fault, and the holder may just be the last one
    /// to recover. It then waits for `patience` from the moment when a candidate has appeared
    /// (KP-27).
    pub(super) fn has_outlasted(self, patience: Duration) -> bool {
        matches!(self, Self::Seen { was_missing: false, .. }) || self.has_lasted(patience)
    }
}

/// What a holder does once its failed service has stopped.
#[derive(Debug)]
enum Recovery {
    /// It keeps the lock until it knows the state of its disks and of the other nodes.
    Undecided,
    RestartHere,
    /// It releases the lock, and is not a candidate for a while.
    BackOff,
}

impl Service {
    /// Whether another node has been a candidate for long enough to be given the service. How long
    /// that is depends on this node's disks. A disk is `Doubtful` when its reads have just begun to
    /// fail or hang, and `Unreadable` when that has lasted. `is_responsible` says that the service
    /// may still be running here, and so may be using the disk.
    pub(super) fn has_successor(&self) -> bool {
        match self.storage.condition() {
            // The disk may come back, which is worth waiting for while the service is using it.
            Condition::Doubtful(_) if self.is_responsible() => false,
            // If all nodes had lost the disk, the holder gets time to see it come back too.
            Condition::Unreadable(_) if self.is_responsible() => {
                self.successor.has_lasted(SUCCESSOR_AGE_WITHOUT_STORAGE)
                    && self
                        .successor
                        .has_outlasted(self.storage.patience(self.limits.storage_timeout))
            }
            // Nothing runs here, so there is no reason to wait for the disk.
            Condition::Doubtful(_) | Condition::Unreadable(_) => {
                self.successor.has_lasted(SUCCESSOR_AGE_WITHOUT_STORAGE)
            }
            Condition::Healthy
            | Condition::Full(_)
            | Condition::Frozen(_)
            | Condition::Damaged(_) => self.successor.has_lasted(SUCCESSOR_AGE_MIN),
        }
    }

    pub(super) fn track_successor(&mut self, now: Instant, peers: &Peers) {
        self.successor.update(now, peers.has_candidate);
        if self.storage.read_problem().is_some() && !peers.has_candidate {
            self.storage.was_outage_shared = true;
        }
    }

    /// Records a failure, so that the next call of [`Self::advance`] stops the service. The first
    /// failure is kept, because later ones are probably its consequences.
    pub(super) fn fail(&mut self, problem: Reason, severity: Severity) {
        // A service that is stopping anyway, or is left to the operator during a maintenance, has
        // no failure to react to.
        if self.is_active() && self.holds_lock() && !self.maintenance.is_hands_off() {
            let is_unready = severity != Severity::Ended && self.readiness.problem().is_some();
            self.failure.get_or_insert(Failure {
                problem,
                severity,
                // A node whose readiness check fails never reports the service as running, even if
                // its start has succeeded. That must not count as a failed start.
                had_run: self.has_run_since_start() || is_unready,
                is_visible_on_standby: self.network_problem.is_some() || is_unready,
                is_restart: severity != Severity::Ended && self.successor == Successor::None,
            });
        }
    }

    /// Whether the service has come up since the keeper, systemd or an operator last started it.
    pub(super) const fn has_run_since_start(&self) -> bool {
        self.has_run && !matches!(&self.phase, Phase::Active(health) if health.is_restarting)
    }

    /// Updates the list of disks to probe. They are probed as long as the service may start on this
    /// node, or has not stopped here yet.
    pub(super) fn update_disks(&mut self) {
        let is_needed = self.assignment.enabled_plan().is_some() || self.is_responsible();
        let disks =
            if is_needed { Disk::all(&self.work.steps, self.units.last()) } else { Vec::new() };
        self.storage.set_disks(disks);
    }

    /// Probes the disks, and reacts to their condition.
    pub(super) fn advance_storage(&mut self, now: Instant) {
        let had_read_problem = self.storage.read_problem().is_some();
        let had_write_problem = self.storage.write_problem().is_some();
        let is_in_use = self.is_responsible();
        self.storage.advance(now, self.limits.storage_timeout, is_in_use, &mut self.actions);

        match self.storage.read_problem().map(str::to_owned) {
            Some(problem) if !had_read_problem => self.log(problem),
            None if had_read_problem => self.on_disks_readable(now),
            _ => {}
        }

        let is_healthy = *self.storage.condition() == Condition::Healthy;
        match self.storage.write_problem().map(str::to_owned) {
            Some(problem) if !had_write_problem => self.log(problem),
            None if had_write_problem && is_in_use && is_healthy => self.on_disks_writable(now),
            _ => {}
        }

        // A damaged file system has to be mounted anew. So the service counts as ended, and is
        // stopped even if no other node can take over.
        if let Condition::Damaged(problem) = self.storage.condition() {
            self.fail(problem.as_str().into(), Severity::Ended);
        }

        // If the service has survived an outage of the disks, that outage explains no later
        // failure.
        let has_survived = self.is_active()
            && self.failure.is_none()
            && self.reported == HolderState::Running
            && is_healthy;
        if has_survived {
            self.storage.was_outage_shared = false;
        }
    }

    /// The disks explain why checks have failed meanwhile, so those failures must not move the
    /// service just when it is recovering. But if a disk keeps failing on this node alone, the
    /// failures are not discarded a second time until a check has passed. Otherwise such a disk
    /// would keep the service here for ever.
    fn on_disks_readable(&mut self, now: Instant) {
        self.log("its disks can be read again");
        if let Phase::Active(health) = &mut self.phase
            && (self.storage.was_outage_shared || !health.checks.is_recovering)
        {
            health.begin_recovery(now, &mut self.actions);
        }
    }

    /// An interface or the readiness check works again. Its outage explains why checks have failed
    /// meanwhile, so a holder without a standby must not restart the service for them. As with a
    /// disk, they are discarded only once until a check has passed.
    pub(super) fn on_node_sound_again(&mut self, now: Instant) {
        if let Phase::Active(health) = &mut self.phase
            && self.successor == Successor::None
            && !health.checks.is_recovering
        {
            health.begin_recovery(now, &mut self.actions);
        }
    }

    /// A file system is no longer full or frozen. It explains why checks have failed meanwhile, so
    /// those failures are discarded.
    fn on_disks_writable(&mut self, now: Instant) {
        self.log("its file systems accept writes again");
        if let Phase::Active(health) = &mut self.phase {
            health.begin_recovery(now, &mut self.actions);
            self.readiness.forget_failures(&mut self.actions);
        }
    }

    /// Whether a holder that runs nothing should keep the lock and wait for its disks. It does so
    /// while they are being probed, or while they cannot be read and there is no successor.
    pub(super) fn awaits_storage(&self) -> bool {
        match self.storage.read_problem() {
            Some(_) => !self.has_successor(),
            None => self.storage.is_result_awaited(),
        }
    }

    /// Once a failed service has stopped, decides between a restart on this node and a back-off.
    /// The failure stays pending if it is too early to decide.
    pub(super) fn settle_failure(&mut self, now: Instant) {
        let Some(failure) = self.failure.take() else { return };
        match self.recovery_from(&failure, now) {
            Recovery::Undecided => {
                self.failure = Some(failure);
                return;
            }
            Recovery::RestartHere => {
                self.log("restarting here, because no healthier node is available");
                if failure.is_restart {
                    self.back_off.lengthen(now);
                } else {
                    self.back_off.record_failure(now);
                }
            }
            Recovery::BackOff => {
                self.back_off.begin(now, failure, &mut self.actions);
                let has_failback = self.assignment.plan().is_some_and(|plan| plan.failback);
                if has_failback && self.back_off.is_repair_unproven {
                    self.log("will not fail back to this node until you run `cman service start`");
                }
            }
        }
        self.storage.was_outage_shared = false;
        self.maintenance.on_failure();
    }

    fn recovery_from(&self, failure: &Failure, now: Instant) -> Recovery {
        let is_wanted_here = matches!(self.request, RequestState::Held { .. })
            && self.assignment.enabled_plan().is_some_and(|plan| plan.obstacle.is_none());
        if is_wanted_here && failure.is_restart && self.successor == Successor::None {
            return Recovery::RestartHere;
        }
        // An impaired service was stopped for the very purpose of handing it over.
        if !is_wanted_here || failure.severity != Severity::Ended {
            return Recovery::BackOff;
        }

        // A program often crashes before a probe notices that its disk is gone.
        if self.awaits_storage() {
            return Recovery::Undecided;
        }
        // The disk cannot be read. There is a successor, because otherwise the holder would wait.
        if self.storage.read_problem().is_some() {
            return Recovery::BackOff;
        }
        // The disks have come back after an outage on all nodes, so this node is not to blame.
        if self.storage.was_outage_shared {
            return Recovery::RestartHere;
        }

        // An immediate restart cures neither a failed start nor a repeated failure.
        if !failure.had_run || self.back_off.has_failed_recently(now) {
            return Recovery::BackOff;
        }
        // This is the first failure for a while. The service restarts here only if no other node
        // would take it.
        match self.successor {
            Successor::Unknown => Recovery::Undecided,
            Successor::None => Recovery::RestartHere,
            Successor::Seen { .. } => Recovery::BackOff,
        }
    }
}
