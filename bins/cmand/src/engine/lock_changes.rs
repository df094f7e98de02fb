//! Tells waiting clients that the table of locks has changed (LK-20).
//!
//! The engine thread only counts the changes. A client names the count that it has seen, and gets
//! its reply when the count differs. So no change is missed, and nothing is queued for a client
//! that is slow.

use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct LockChanges {
    /// The changes that concern services.
    pub(crate) of_services: Counter,
    /// All changes. Programs may take thousands of locks in a second, which must not wake those
    /// who wait for services.
    pub(crate) of_all: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Counter {
    changes: AtomicU64,
    waiters: Notify,
}

impl Counter {
    /// Call this after the change has become visible to clients.
    pub(crate) fn announce(&self) {
        self.changes.fetch_add(1, Ordering::SeqCst);
        self.waiters.notify_waiters();
    }

    /// Returns the count as soon as it differs from `seen`. It is never 0.
    pub(crate) async fn differs_from(&self, seen: u64) -> u64 {
        loop {
            // This is created first, so that it catches a change right after the reading.
            let next_change = self.waiters.notified();
            let count = self.changes.load(Ordering::SeqCst) + 1;
            if count != seen {
                return count;
            }
            next_change.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    /// LK-20
    #[test]
    fn a_client_waits_only_if_it_has_seen_the_latest_change() {
        let counter = Counter::default();
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(pin!(counter.differs_from(0)).poll(&mut context), Poll::Ready(1));

        let mut waiting = pin!(counter.differs_from(1));
        assert_eq!(waiting.as_mut().poll(&mut context), Poll::Pending);

        counter.announce();
        counter.announce();
        assert_eq!(waiting.poll(&mut context), Poll::Ready(3));
    }
}
