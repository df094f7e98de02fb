//! Records when work begins and ends under the locks of this node.
//!
//! If this node is separated from others, or paused, a lock may be granted on both sides. When the
//! nodes meet again, they compare these records to find out whether two of them have run the same
//! work at once (LK-11, LK-18).

use super::{Locks, Phase};
use crate::locks::{LockKind, LockName};
use cman_types::lock::STOP_TIME;
use core::time::Duration;

impl Locks {
    /// Records that a client of this node gets a lock, with this fencing token.
    pub(super) fn record_grant(&mut self, name: &LockName, token: u64) {
        self.issued_tokens.record(name, token);
        // The time matters only if some absent node could be holding the lock too. A node that only
        // votes runs no service, but may run a job.
        if !self.gate.possible_holders.is_empty() || self.gate.fencing.has_lost_node {
            self.takeovers.record_grant(name, token, self.gate.lost_at);
        }
    }

    /// Records by when the work of a holder must have ended, now that it has lost its lock.
    pub(super) fn record_loss(&mut self, number: u64) {
        let Some(terms) = self.own.get(&number).map(|own| &own.terms) else { return };
        let longer_stop_time = self.gate.rules.stop_times.get(&terms.name).map(|time| time.0);
        let stop_time = match terms.kind {
            // An IP address is removed when the lease ends. A *fenced unit*, a service that relies
            // on fencing, does not promise to stop within any time, so only the end of its
            // addresses is recorded here.
            LockKind::Address | LockKind::FencedUnit => Duration::ZERO,
            LockKind::Process | LockKind::Unit => longer_stop_time.unwrap_or(STOP_TIME),
        };

        // A daemon that has stalled notices the loss late. But the client checks the lease by
        // itself, so it has begun to stop when the lease ended, at the latest.
        let lost_at = self.takeovers.now().min(self.gate.leased_until);
        self.takeovers.record_end(&terms.name, lost_at + stop_time);
    }

    /// Records that the work of a request has ended by now. Call this before the release is sent.
    pub(super) fn record_release(&mut self, number: u64) {
        let Some(own) = self.own.get(&number) else { return };
        match own.phase {
            Phase::Holding { .. } => {
                self.takeovers.record_end(&own.terms.name, self.takeovers.now());
            }
            // The lock was lost before, or its client is gone.
            Phase::Ending { .. } => self.takeovers.record_release_of_lost(&own.terms.name),
            _ => {}
        }
    }
}
