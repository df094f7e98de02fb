//! Limits the memory for the requests from a client, and for the events that wait for it.
//!
//! A client with too many pending requests is not read for a while. A client with too many unread
//! events is disconnected. The memory for events is shared by all clients, and is counted
//! separately for two *parties*: root, and all other users.
//!
//! The counters are atomic, because the thread that serves the clients and the thread that runs the
//! cluster protocol both update them.

use super::party::Party;
use bytes::Bytes;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};
use tokio::sync::Notify;

/// If more bytes of requests wait for the cluster protocol, the client's socket is not read.
pub(crate) const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The socket is read again when no more than this is left.
const REQUEST_BYTES_LOW: usize = REQUEST_BYTES_MAX / 2;
/// Bytes of events that may wait for a client that does not read. A client that exceeds this is
/// disconnected (PT-14). A client that reads may have more: when a node receives a missing
/// datagram, it delivers everything behind it at once.
pub(crate) const STALLED_CLIENT_BYTES_MAX: usize = 64 << 20;
/// Bytes of replies and events that may wait for a client without a *session*, that is, one that
/// uses no process group, port, barrier or lock. A client that exceeds this is disconnected.
pub(crate) const SESSIONLESS_CLIENT_BYTES_MAX: usize = 4 << 20;
/// Bytes of events that may wait for all clients together.
const ALL_CLIENTS_BYTES_MAX: usize = 256 << 20;
/// The part of that which the clients of all users other than root may have.
const USERS_BYTES_MAX: usize = ALL_CLIENTS_BYTES_MAX / 2;
/// Bytes that may always wait for a client, so that a client that reads can continue while others
/// use up all memory.
const CLIENT_BYTES_MIN: usize = 256 << 10;

/// The memory of the queues of all clients, as the clients of one party use it.
#[derive(Debug, Default)]
pub(crate) struct QueueMemory {
    party: Party,
    root_bytes: Arc<AtomicUsize>,
    users_bytes: Arc<AtomicUsize>,
}

impl QueueMemory {
    /// The same memory, for the clients of this party.
    pub(crate) fn for_party(&self, party: Party) -> Self {
        Self { party, root_bytes: self.root_bytes.clone(), users_bytes: self.users_bytes.clone() }
    }

    /// Counts these bytes until the last clone is dropped, that is, until the last recipient has
    /// received them.
    pub(crate) fn track(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        self.own_bytes().fetch_add(bytes.len(), Ordering::Relaxed);
        Bytes::from_owner(TrackedBytes { memory: self.clone(), bytes })
    }

    fn own_bytes(&self) -> &AtomicUsize {
        match self.party {
            Party::Root => &self.root_bytes,
            Party::Users => &self.users_bytes,
        }
    }

    fn free(&self) -> usize {
        // Users can exceed their half, because each client may always have a little. That must not
        // reduce root's half.
        let users_bytes = self.users_bytes.load(Ordering::Relaxed).min(USERS_BYTES_MAX);
        let root_bytes = self.root_bytes.load(Ordering::Relaxed);
        let free = (ALL_CLIENTS_BYTES_MAX - users_bytes).saturating_sub(root_bytes);
        match self.party {
            Party::Root => free,
            Party::Users => free.min(USERS_BYTES_MAX - users_bytes),
        }
    }
}

struct TrackedBytes {
    memory: Arc<QueueMemory>,
    bytes: Bytes,
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for TrackedBytes {
    fn drop(&mut self) {
        self.memory.own_bytes().fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// The counters of one client.
#[derive(Debug, Default)]
pub(crate) struct ClientQuota {
    memory: Arc<QueueMemory>,
    /// Bytes of requests that the thread of the cluster protocol has not handled.
    request_bytes: AtomicUsize,
    /// Bytes of replies and events that are not in the client's socket yet.
    queued_bytes: AtomicUsize,
    /// Notified when `request_bytes` is low again.
    requests_low: Notify,
    /// Bytes written to the client since it connected.
    written_total: AtomicU64,
    /// Whether the client has stopped reading.
    stalled: AtomicBool,
}

impl ClientQuota {
    pub(crate) fn new(memory: &Arc<QueueMemory>) -> Self {
        Self { memory: memory.clone(), ..Self::default() }
    }

    pub(crate) fn party(&self) -> Party {
        self.memory.party
    }

    pub(crate) fn reserve_requests(&self, bytes: usize) {
        self.request_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn release_requests(&self, bytes: usize) {
        let before = self.request_bytes.fetch_sub(bytes, Ordering::AcqRel);
        if before > REQUEST_BYTES_LOW && before.saturating_sub(bytes) <= REQUEST_BYTES_LOW {
            self.requests_low.notify_one();
        }
    }

    /// Waits until the client may send more requests.
    pub(crate) async fn requests_allowed(&self) {
        while self.request_bytes.load(Ordering::Acquire) > REQUEST_BYTES_MAX {
            self.requests_low.notified().await;
        }
    }

    /// Counts bytes that wait for the client. Returns false if they exceed the limit.
    pub(crate) fn reserve_events(&self, bytes: usize) -> bool {
        let event_bytes_max = self.event_bytes_max();
        let before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        // One event of any size is allowed if nothing else waits.
        before == 0 || before.saturating_add(bytes) <= event_bytes_max
    }

    /// The limit for this client: the memory that is free for all clients. The limit shrinks as
    /// queues grow, so clients that do not read reach it while some memory is still free. Clients
    /// that read then always have room (Choudhury and Hahne, Dynamic Queue Length Thresholds,
    /// 1998).
    fn event_bytes_max(&self) -> usize {
        let stalled = self.stalled.load(Ordering::Relaxed);
        let bytes_max = if stalled { STALLED_CLIENT_BYTES_MAX } else { ALL_CLIENTS_BYTES_MAX };
        self.memory.free().clamp(CLIENT_BYTES_MIN, bytes_max)
    }

    pub(crate) fn set_stalled(&self, stalled: bool) {
        self.stalled.store(stalled, Ordering::Relaxed);
    }

    pub(crate) fn on_written(&self, bytes: usize) {
        self.written_total.fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.set_stalled(false);
        self.release_events(bytes);
    }

    pub(crate) fn written_total(&self) -> u64 {
        self.written_total.load(Ordering::Relaxed)
    }

    /// The value of [`Self::written_total`] when everything that waits now is written.
    pub(crate) fn write_position(&self) -> u64 {
        self.written_total().saturating_add(u64::try_from(self.queued_bytes()).unwrap_or(u64::MAX))
    }

    /// Releases bytes that were written or dropped.
    pub(crate) fn release_events(&self, bytes: usize) {
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test(flavor = "current_thread")]
    async fn requests_wait_until_few_bytes_are_pending() {
        let quota = Arc::new(ClientQuota::default());
        quota.reserve_requests(REQUEST_BYTES_MAX);
        quota.requests_allowed().await;

        quota.reserve_requests(1);
        let waiting = tokio::spawn({
            let quota = quota.clone();
            async move { quota.requests_allowed().await }
        });
        tokio::task::yield_now().await;

        // The client is below the limit again, but much is still pending. The yield would let the
        // waiting task finish if this had woken it.
        quota.release_requests(10);
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "it continues when little is left, not after each release");

        quota.release_requests(REQUEST_BYTES_MAX - 20);
        timeout(Duration::from_secs(5), waiting).await.unwrap().unwrap();
    }

    #[test]
    fn stalled_clients_share_the_memory() {
        let memory = Arc::default();
        let quotas: Vec<_> = (0..100).map(|_| ClientQuota::new(&memory)).collect();

        // Queue events for all clients, until each has reached its limit.
        let mut waiting = Vec::new();
        let mut open: Vec<_> = quotas.iter().collect();
        while !open.is_empty() {
            open.retain(|quota| quota.reserve_events(8 << 10));
            waiting.extend(open.iter().map(|_| memory.track(Bytes::from(vec![0; 8 << 10]))));
        }

        // A client's limit is the free memory, so the 100 queues and the free memory each end up
        // with about 1/101 of the total, or 2.5 MiB. The bounds leave a margin of about half.
        assert!(memory.free() > 1 << 20, "other clients still have memory");
        let least = ALL_CLIENTS_BYTES_MAX / 200;
        assert!(quotas.iter().all(|quota| quota.queued_bytes() > least), "each has its share");
        drop(waiting);
        assert_eq!(memory.free(), ALL_CLIENTS_BYTES_MAX);
    }

    #[test]
    fn users_leave_half_of_the_memory_to_root() {
        let for_root = QueueMemory::default();
        let for_users = Arc::new(for_root.for_party(Party::Users));
        assert_eq!(for_users.free(), ALL_CLIENTS_BYTES_MAX / 2);

        let _waiting = for_users.track(Bytes::from(vec![0; ALL_CLIENTS_BYTES_MAX]));
        assert_eq!(for_users.free(), 0);
        assert_eq!(for_root.free(), ALL_CLIENTS_BYTES_MAX / 2);
    }

    #[test]
    fn shared_message_counts_once() {
        let memory: Arc<QueueMemory> = Arc::default();
        let message = memory.track(Bytes::from(vec![0; 4 << 20]));
        let waiting: Vec<_> = (0..80).map(|_| message.slice(1..)).collect();
        drop(message);
        assert_eq!(memory.free(), ALL_CLIENTS_BYTES_MAX - (4 << 20));
        drop(waiting);
        assert_eq!(memory.free(), ALL_CLIENTS_BYTES_MAX);
    }

    #[test]
    fn one_oversized_event_is_allowed_if_nothing_is_queued() {
        let quota = ClientQuota::default();
        quota.set_stalled(true);
        assert!(quota.reserve_events(STALLED_CLIENT_BYTES_MAX + 1));
        assert!(!quota.reserve_events(1));

        // Several events together must stay within the limit.
        quota.release_events(STALLED_CLIENT_BYTES_MAX + 2);
        assert!(quota.reserve_events(1));
        assert!(quota.reserve_events(STALLED_CLIENT_BYTES_MAX - 1));
        assert!(!quota.reserve_events(1));
    }

    #[test]
    fn reading_client_may_queue_more_than_a_stalled_one() {
        let quota = ClientQuota::default();
        assert!(quota.reserve_events(1) && quota.reserve_events(STALLED_CLIENT_BYTES_MAX));
        quota.set_stalled(true);
        assert!(!quota.reserve_events(1));
        quota.on_written(1);
        assert!(quota.reserve_events(1), "the client reads again");
    }
}
