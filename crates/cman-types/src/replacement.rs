//! What the programs of a machine need to know to find out that the cluster has replaced it.
//!
//! The other nodes count a lost node as fenced once its watchdog must have fired. If the machine
//! was paused, its watchdog was paused too, and its work is still running when it resumes. The
//! daemon soon learns of the fencing, but it does not know which work is running. So it publishes a
//! [`FencedNotice`]. The programs that run the services and feed the watchdog compare that notice
//! with their own work (FR-22).

use crate::Instant;

/// Says that the other nodes have counted this node as fenced while it was away.
///
/// Usually that is harmless, because the node has stopped its work in time. Work that has begun
/// after the node's return is harmless too. The notice helps to recognize work that is neither.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FencedNotice {
    /// Each grant of a lock has a *fencing token*, a number that only grows. Locks with a token
    /// below this one were granted before the fencing.
    pub first_valid_token: u64,
    /// When this node's quorum was last renewed before the fencing. Programs that were running by
    /// then should have ended. It is [`Instant::ZERO`] if the daemon has not had quorum yet.
    pub last_contact: Instant,
}

impl FencedNotice {
    /// Whether work that was started with this fencing token should have ended.
    #[must_use]
    pub const fn covers(self, token: u64) -> bool {
        token < self.first_valid_token
    }
}

/// The latest run, on this machine, of a service that is protected by fencing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceRun {
    /// The name of the service.
    pub service: String,
    /// The fencing token under which it was started.
    pub token: u64,
    /// When the service was seen to have stopped completely, or `None` if it may still be running.
    pub ended_at: Option<Instant>,
}

impl ServiceRun {
    /// Whether the service may have been running after `time`.
    #[must_use]
    pub fn has_outlasted(&self, time: Instant) -> bool {
        self.ended_at.is_none_or(|ended_at| ended_at > time)
    }

    /// Whether the service is still running, although the notice says that it should have ended.
    #[must_use]
    pub const fn is_replaced(&self, notice: FencedNotice) -> bool {
        self.ended_at.is_none() && notice.covers(self.token)
    }
}
