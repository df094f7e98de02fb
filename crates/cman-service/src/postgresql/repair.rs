//! Keeps the server of a standby running, and repairs a copy that cannot follow the primary
//! (PG-07).
//!
//! PostgreSQL does not say why a standby fails to follow. So the remedies are tried from the
//! mildest to the most expensive: a start, a *rewind* to the point at which the two copies have
//! diverged, and a new copy. The last two need a *source*: a partner that has been running the
//! service alone, and therefore has every commit.

use super::{Reading, Role, Task};
use crate::copies::ServiceStanding;
use cman_types::Instant;
use core::time::Duration;

/// The pause between two starts grows by this much with each one, up to the maximum.
const START_PAUSE: Duration = Duration::from_secs(1);
const START_PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this many starts without a running server, the operator is told.
const STARTS_MAX: u32 = 5;
/// A running standby that has made no progress for this long, or for the tolerance, is rewound.
const REWIND_AFTER: Duration = Duration::from_secs(4);
/// The longer wait before a server that has not come up is rewound, and before a copy that has been
/// rewound in vain is replaced.
const PATIENCE: Duration = Duration::from_secs(20);
/// A copy that cannot follow although it is new has another problem. Copying it again loads the
/// primary, so that is done only this often.
const COPY_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// For this long after it has come up, a standby counts as connecting to its partner.
const CONNECT_TIME: Duration = Duration::from_secs(4);
/// For this long after the keeper has stopped the server, it counts as coming back.
const RESTART_TIME_MAX: Duration = Duration::from_secs(30);

/// The strongest remedy that has been tried since the copy was last current.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Remedy {
    #[default]
    Start,
    Rewind,
    Copy(Instant),
}

#[derive(Debug, Default)]
pub(super) struct Repair {
    now: Instant,
    remedy: Remedy,
    /// How often the server was started since it last answered.
    starts: u32,
    start_at: Instant,
    /// Whether the server is down because the keeper has stopped it, and not an operator.
    owes_start: bool,
    /// Since when the server has been on its way to becoming a standby again.
    restarting_since: Option<Instant>,
    /// Since when the server has been answering.
    up_since: Option<Instant>,
    furthest_replayed: Option<u64>,
    /// How far a server that has not come up yet has replayed, and since when.
    early_replay: Option<(u64, Instant)>,
    /// Since when the copy has had a source, and has made no progress. `None` without a source.
    stuck_since: Option<Instant>,
    /// Whether the copy has been current since the data directory was last replaced.
    may_delete_replaced: bool,
    has_deleted_replaced: bool,
}

impl Repair {
    pub(super) fn advance(&mut self, now: Instant, has_source: bool, is_current: bool) {
        self.now = now;
        if has_source && !is_current {
            self.stuck_since.get_or_insert(now);
        } else {
            self.stuck_since = None;
        }
        self.may_delete_replaced = is_current;
        if is_current && self.up_since.is_some() {
            self.remedy = Remedy::Start;
            self.restarting_since = None;
        }
    }

    pub(super) fn on_task_done(&mut self, now: Instant, task: Task, has_succeeded: bool) {
        match task {
            Task::Start => {
                self.starts += 1;
                self.start_at = now + (START_PAUSE * self.starts).min(START_PAUSE_MAX);
                return;
            }
            Task::DeleteReplaced => return self.has_deleted_replaced = true,
            Task::Rewind if has_succeeded => self.remedy = Remedy::Rewind,
            Task::Copy if has_succeeded => {
                self.remedy = Remedy::Copy(now);
                self.has_deleted_replaced = false;
            }
            Task::Adopt | Task::Stop { .. } if has_succeeded => {}
            _ => return,
        }

        // The server begins anew, perhaps with other data.
        self.owes_start = true;
        self.restarting_since = Some(now);
        self.starts = 0;
        self.start_at = now;
        self.furthest_replayed = None;
        self.stuck_since = None;
    }

    pub(super) fn on_reading(&mut self, now: Instant, reading: Option<&Reading>) {
        let Some(reading) = reading else { return };
        if matches!(reading.role, Role::Standby | Role::Primary) {
            self.up_since.get_or_insert(now);
            self.starts = 0;
            self.owes_start = false;
        } else if self.up_since.take().is_some() {
            self.restarting_since = Some(now);
        }

        self.early_replay = match (reading.role, reading.replayed, self.early_replay) {
            (Role::Starting, Some(new), Some((old, since))) if new == old => Some((old, since)),
            (Role::Starting, Some(new), _) => Some((new, now)),
            _ => None,
        };

        if reading.is_streaming {
            // If the server crashes later, its replay begins at an earlier point. That has to count
            // as progress, so the furthest point is forgotten.
            self.furthest_replayed = None;
            self.stuck_since = None;
        } else if reading.replayed > self.furthest_replayed {
            self.furthest_replayed = reading.replayed;
            self.stuck_since = None;
        }
    }

    /// An operator may have removed the cause, so each remedy may be tried again at once.
    pub(super) const fn retry(&mut self) {
        self.starts = 0;
        self.start_at = Instant::ZERO;
        if let Remedy::Copy(_) = self.remedy {
            self.remedy = Remedy::Rewind;
        }
    }

    /// The next task for a copy with a usable record, whose service is not active.
    pub(super) fn task(
        &self,
        now: Instant,
        reading: &Reading,
        service: ServiceStanding,
    ) -> Option<Task> {
        // During a maintenance, the operator may have stopped the server to work on it.
        if reading.role == Role::Down && service.is_in_maintenance && !self.owes_start {
            return None;
        }
        if self.is_stuck(now, reading, service.tolerance) {
            match self.remedy {
                Remedy::Start => return Some(Task::Rewind),
                Remedy::Copy(copied_at) if now < copied_at + COPY_INTERVAL => {}
                Remedy::Rewind | Remedy::Copy(_) => return Some(Task::Copy),
            }
        }

        if reading.role == Role::Down {
            (now >= self.start_at).then_some(Task::Start)
        } else {
            (self.may_delete_replaced && !self.has_deleted_replaced).then_some(Task::DeleteReplaced)
        }
    }

    fn is_stuck(&self, now: Instant, reading: &Reading, tolerance: Duration) -> bool {
        let patience = match reading.role {
            // Before its replay, a server syncs all its files, which may take any time. And no
            // remedy here helps one that hangs, or whose settings are wrong.
            Role::Starting if reading.replayed.is_none() => return false,
            Role::Silent | Role::Primary => return false,
            Role::Standby if reading.problem.is_some() => return false,
            Role::Standby if self.remedy == Remedy::Start => REWIND_AFTER,
            Role::Standby | Role::Starting | Role::Down => PATIENCE,
        };
        self.stuck_since.is_some_and(|since| now >= since + patience.max(tolerance))
    }

    /// Whether a server that has not come up yet has begun its replay, and gets no further.
    pub(super) fn is_replay_stalled(&self) -> bool {
        self.early_replay.is_some_and(|(_, since)| self.now >= since + PATIENCE)
    }

    pub(super) const fn keeps_failing_to_start(&self) -> bool {
        self.starts >= STARTS_MAX
    }

    /// Whether the server is starting, or has had no time to connect to its partner yet.
    pub(super) fn is_coming_up(&self) -> bool {
        match self.up_since {
            Some(since) => self.now < since + CONNECT_TIME,
            None => !self.keeps_failing_to_start() && (self.starts > 0 || self.is_restarting()),
        }
    }

    /// Whether the server was stopped a moment ago, and has not been current since.
    pub(super) fn is_restarting(&self) -> bool {
        self.restarting_since.is_some_and(|since| self.now < since + RESTART_TIME_MAX)
    }
}
