//! Makes sure that a standby can replay all the WAL that it has confirmed (PG-05).
//!
//! PostgreSQL takes a missing or damaged record for the end of the WAL. A promotion would silently
//! drop the commits that follow it, and the repair of the former primary would then delete them
//! there too.

use super::{Reading, Role};
use cman_types::Instant;
use core::time::Duration;

/// A replay that has waited for this long in front of WAL that it should have will not go on.
const GAP_TIME: Duration = Duration::from_secs(5);

pub(super) const GAP: &str = "a part of its WAL is missing or damaged";

/// Whether a standby has yet to replay a record that it has received whole.
pub(super) fn is_behind(reading: &Reading) -> bool {
    let (Some(end), Some(replayed)) = (reading.position, reading.replayed) else { return false };
    reading.role == Role::Standby && replayed < end && !reading.ends_in_partial_record
}

#[derive(Debug, Default)]
pub(super) struct GapWatch {
    /// The position at which the replay is waiting, and since when.
    waiting: Option<(Option<u64>, Instant)>,
    pub(super) has_gap: bool,
}

impl GapWatch {
    pub(super) fn on_reading(&mut self, now: Instant, reading: Option<&Reading>) {
        let Some(reading) = reading.filter(|reading| reading.awaits_wal && is_behind(reading))
        else {
            return *self = Self::default();
        };
        self.waiting.take_if(|(position, _)| *position != reading.replayed);
        let (_, since) = self.waiting.get_or_insert((reading.replayed, now));
        self.has_gap = now >= *since + GAP_TIME;
    }
}
