//! The start and the stop of a service whose only step is a replicated PostgreSQL (PG-05, PG-06).
//!
//! The server runs on both nodes all the time. To start the service is to *promote* the standby,
//! and to stop it is to *demote* the primary. [`crate::postgresql`] does both by itself, according
//! to whether the service is active. This file lets the service follow the results.

use super::{Service, back_off::Severity, phase::Phase};
use crate::{copies::Replica, postgresql};
use cman_reports::Reason;
use cman_types::Instant;
use core::time::Duration;

/// After this time, the lock is released even if the server has not stopped. That is safe, because
/// a former primary can commit nothing that the next one lacks.
const DEMOTION_TIME_MAX: Duration = Duration::from_secs(25);
/// The same for a service that has failed, or has lost its lock.
const URGENT_DEMOTION_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Demotion {
    pub(super) reason: Reason,
    pub(super) began_at: Instant,
}

impl Service {
    pub(super) const fn database(&self) -> Option<&postgresql::Replica> {
        if let Some(Replica::Postgresql(database)) = &self.replica { Some(database) } else { None }
    }

    /// Notices that the promotion or the demotion is complete, or that the primary has gone.
    pub(super) fn follow_database(&mut self, now: Instant) {
        let is_urgent = self.standing().is_stop_urgent;
        let Some(Replica::Postgresql(database)) = &self.replica else { return };

        match &mut self.phase {
            Phase::Active(health) => {
                if database.is_primary() {
                    health.on_promoted(now);
                } else if let Some(problem) = database.failure() {
                    health.has_new_crash |= health.is_up();
                    self.fail(problem.into(), Severity::Ended);
                }
            }
            // The address stays until the end, so that clients see their connections close.
            Phase::Demoting(Demotion { began_at, .. }) => {
                let limit = if is_urgent { URGENT_DEMOTION_TIME_MAX } else { DEMOTION_TIME_MAX };
                if !database.may_be_primary() || now >= *began_at + limit {
                    self.finish_stop();
                }
            }
            Phase::Idle | Phase::Stopping(_) => {}
        }
    }

    /// Whether a holder that restarts the service is waiting for its server to be a current standby
    /// again.
    pub(super) fn awaits_database(&self) -> bool {
        self.database().is_some_and(postgresql::Replica::is_coming_back)
            && self.back_off.obstacle().is_none()
    }
}
