//! Decides when to run `drbdadm connect` for a DRBD resource that is disconnected (DR-10).
//!
//! DRBD stops looking for its peer after `drbdadm disconnect`, after a split brain, and when its
//! address disappears. It calls that state `StandAlone`, and never leaves it by itself.

use super::{DiskState, ResourceState};
use cman_ipc::copies::CopyLink;
use cman_types::Instant;
use core::time::Duration;

/// An operator who disconnects a resource has this long to type the next command.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct Reconnection {
    /// When the resource was found disconnected, or when the last attempt was made. `None` while no
    /// attempt is needed: DRBD has a connection or is looking for its peer, or the node is a
    /// secondary without a disk.
    idle_since: Option<Instant>,
    /// The time from `idle_since` to the next attempt.
    pause: Duration,
}

impl Reconnection {
    pub(super) const fn new() -> Self {
        Self { idle_since: None, pause: PAUSE_MIN }
    }

    /// `state` is `None` if the resource is down, or could not be read.
    pub(super) fn on_reading(&mut self, now: Instant, state: Option<&ResourceState>) {
        // A secondary without a disk is disconnected on purpose, and has to stay so (DR-02).
        let Some(state) =
            state.filter(|state| state.is_primary || state.disk != DiskState::Missing)
        else {
            self.idle_since = None;
            return;
        };
        match state.link {
            CopyLink::StandAlone => {
                self.idle_since.get_or_insert(now);
            }
            CopyLink::Connected => *self = Self::new(),
            // After a split brain, DRBD connects, gives up again, and calls a handler that may send
            // a mail. So the pause doubles with each attempt, until a connection succeeds.
            CopyLink::Connecting => {
                if self.idle_since.take().is_some() {
                    self.pause = (self.pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Returns true if the caller has to connect now. The next pause then begins.
    pub(super) fn begin_attempt_if_due(&mut self, now: Instant) -> bool {
        let is_due = self.idle_since.is_some_and(|since| now >= since + self.pause);
        if is_due {
            self.idle_since = Some(now);
        }
        is_due
    }
}
