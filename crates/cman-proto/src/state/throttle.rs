//! A rate limit for frames and log messages.

use cman_types::Instant;
use core::time::Duration;

/// The keys that are blocked at present, each with the end of its pause. There are only a few at a
/// time, so a list is fast enough.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Throttle<K>(Vec<(K, Instant)>);

impl<K> Default for Throttle<K> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: PartialEq> Throttle<K> {
    /// Returns whether the action for `key` is allowed now. If it is, blocks `key` for `pause`.
    pub(crate) fn allows(&mut self, now: Instant, key: K, pause: Duration) -> bool {
        self.0.retain(|(_, until)| now < *until);
        let allows = self.0.iter().all(|(other, _)| *other != key);
        if allows {
            self.0.push((key, now + pause));
        }
        allows
    }
}
