//! Notes when work begins and ends under the locks of this node, so that the next merge can show
//! whether two nodes have worked at once (LK-11, LK-18).

use super::{Locks, Phase};
use crate::locks::{LockKind, LockName};
use cman_types::lock::STOP_TIME;
use core::time::Duration;

impl Locks {
    /// A client of this node receives a grant.
    pub(super) fn note_grant(&mut self, name: &LockName, token: u64) {
        self.issued_tokens.note(name, token);
        // Only an absent node can be holding the lock too.
        if !self.gate.possible_holders.is_empty() {
            self.takeovers.note_grant(name, token, self.gate.lost_at);
        }
    }

    /// A holder has lost its lock. Its work ends within the time that its kind promises.
    pub(super) fn note_loss(&mut self, number: u64) {
        let Some(terms) = self.own.get(&number).map(|own| &own.terms) else { return };
        let longer_stop_time = self.gate.rules.stop_times.get(&terms.name).map(|time| time.0);
        let stop_time = match terms.kind {
            // A fenced unit promises no time, but its addresses end with the lease.
            LockKind::Address | LockKind::FencedUnit => Duration::ZERO,
            LockKind::Process | LockKind::Unit => longer_stop_time.unwrap_or(STOP_TIME),
        };
        // A daemon that has stalled notices the loss late, but the keeper reads the lease itself.
        let lost_at = self.takeovers.now().min(self.gate.leased_until);
        self.takeovers.note_end(&terms.name, lost_at + stop_time);
    }

    /// A request is about to be released.
    pub(super) fn note_release(&mut self, number: u64) {
        let Some(own) = self.own.get(&number) else { return };
        match own.phase {
            Phase::Holding { .. } => {
                self.takeovers.note_end(&own.terms.name, self.takeovers.now());
            }
            Phase::Ending { .. } => self.takeovers.note_release_of_lost(&own.terms.name),
            _ => {}
        }
    }
}
