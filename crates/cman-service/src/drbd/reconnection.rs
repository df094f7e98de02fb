//! When the keeper reconnects a resource that has given up its connection (DR-10).

use super::{DiskState, ResourceState};
use cman_ipc::copies::CopyLink;
use cman_types::Instant;
use core::time::Duration;

/// An operator who disconnects a resource has this long to type the next command.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct Reconnection {
    /// Since when the resource has been left alone, or the last attempt. `None` while DRBD has a
    /// connection or is looking for its peer, and for a secondary without a disk.
    idle_since: Option<Instant>,
    pause: Duration,
}

impl Reconnection {
    pub(super) const fn new() -> Self {
        Self { idle_since: None, pause: PAUSE_MIN }
    }

    /// `state` is `None` if the resource is down, or could not be read.
    pub(super) fn on_reading(&mut self, now: Instant, state: Option<&ResourceState>) {
        let Some(state) =
            state.filter(|state| state.is_primary || state.disk != DiskState::Missing)
        else {
            self.idle_since = None;
            return;
        };
        match state.link {
            CopyLink::StandAlone => _ = self.idle_since.get_or_insert(now),
            CopyLink::Connected => *self = Self::new(),
            // After a split brain, DRBD refuses each attempt again, and calls a handler that may
            // send a mail. So an attempt that DRBD has taken up makes the next one wait longer.
            CopyLink::Connecting => {
                if self.idle_since.take().is_some() {
                    self.pause = (self.pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Whether to make an attempt now.
    pub(super) fn take_turn(&mut self, now: Instant) -> bool {
        let is_due = self.idle_since.is_some_and(|since| now >= since + self.pause);
        if is_due {
            self.idle_since = Some(now);
        }
        is_due
    }
}
