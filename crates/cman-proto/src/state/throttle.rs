//! A limit on how often something is sent or said.

use cman_types::Instant;
use core::time::Duration;

/// What must not happen again yet, and until when. Few entries are alive at a time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Throttle<K>(Vec<(K, Instant)>);

impl<K> Default for Throttle<K> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: PartialEq> Throttle<K> {
    /// Whether `key` may happen now. If so, it may not happen again for `pause`.
    pub(crate) fn allows(&mut self, now: Instant, key: K, pause: Duration) -> bool {
        self.0.retain(|(_, until)| now < *until);
        let allows = self.0.iter().all(|(other, _)| *other != key);
        if allows {
            self.0.push((key, now + pause));
        }
        allows
    }
}
