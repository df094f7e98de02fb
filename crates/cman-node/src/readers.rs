//! Decides for which clients the senders of messages have to wait.
//!
//! The daemon queues messages for each client until the client reads them. If a client reads more
//! slowly than others send, its queue would grow without limit. So such a client is marked as
//! *slow*, which pauses the senders on all nodes. A client that does not read at all is marked as
//! *stopped* instead. Nobody waits for it, because it could block the cluster for ever.
//!
//! The daemon and the simulator report the queues to [`Readers::observe`], and pass the result to
//! [`Command::SetSlowReaders`].

#[cfg(doc)]
use crate::Command;
use cman_replicated::Session;
use cman_types::Instant;
use core::time::Duration;
use std::collections::BTreeMap;

/// A client becomes slow when it has more unread bytes than this.
const SLOW_BYTES: usize = 8 << 20;

/// If many clients have unread bytes, each one's limit is lowered to an equal share of this total.
const SLOW_TOTAL_BYTES: usize = 64 << 20;

/// A client has stopped if it has read nothing for this long.
const STOPPED_AFTER: Duration = Duration::from_secs(1);

/// That time grows by this much for each client with unread bytes, because they all compete for the
/// processors.
const STOPPED_AFTER_PER_CLIENT: Duration = Duration::from_millis(10);

/// A client is named to the operator when senders have waited this long for it, and it has not
/// emptied its queue in between.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// The queue of a client that has something to read.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    pub session: Session,
    /// What it has left to read.
    pub unread_bytes: usize,
    /// What it has read since it connected.
    pub read_bytes: u64,
}

/// The clients of one node that have something to read.
#[derive(Debug, Default)]
pub struct Readers(BTreeMap<Session, Reader>);

#[derive(Clone, Copy, Debug)]
struct Reader {
    pace: Pace,
    read_bytes: u64,
    /// When `read_bytes` was last seen to grow.
    read_at: Instant,
    observed_at: Instant,
    /// The total time for which it has been slow.
    slow_for: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pace {
    KeepsUp,
    Slow,
    Stopped,
}

impl Readers {
    /// Takes the backlogs of all clients that have unread bytes, and forgets the other clients.
    /// Returns the list of slow clients if it has changed.
    ///
    /// Call it whenever messages are queued, and regularly while any client is slow.
    pub fn observe(&mut self, now: Instant, backlogs: &[Backlog]) -> Option<Vec<Session>> {
        let slow_bytes = SLOW_BYTES.min(SLOW_TOTAL_BYTES / backlogs.len().max(1));
        let count = u32::try_from(backlogs.len()).unwrap_or(u32::MAX);
        let stopped_after = STOPPED_AFTER + STOPPED_AFTER_PER_CLIENT * count;

        let before = core::mem::take(self);
        for backlog in backlogs {
            let mut reader = before.0.get(&backlog.session).copied().unwrap_or(Reader::new(now));
            reader.note_progress(now, backlog.read_bytes);

            // A slow client stays slow until it is down to three quarters of the limit. Otherwise
            // the senders would be paused and resumed with every message.
            let limit = if reader.pace == Pace::Slow { slow_bytes / 4 * 3 } else { slow_bytes };
            reader.pace = if now - reader.read_at >= stopped_after {
                Pace::Stopped
            } else if backlog.unread_bytes > limit {
                Pace::Slow
            } else {
                Pace::KeepsUp
            };
            self.0.insert(backlog.session, reader);
        }

        let has_changed = self.slow().ne(before.slow());
        has_changed.then(|| self.slow().collect())
    }

    /// The clients for which senders have to wait.
    pub fn slow(&self) -> impl Iterator<Item = Session> {
        self.0.iter().filter(|(_, reader)| reader.pace == Pace::Slow).map(|(session, _)| *session)
    }

    /// Whether a client has stopped reading.
    #[must_use]
    pub fn has_stopped(&self, session: Session) -> bool {
        self.0.get(&session).is_some_and(|reader| reader.pace == Pace::Stopped)
    }

    /// Returns a slow client that has been holding senders back for a while.
    #[must_use]
    pub fn bottleneck(&self) -> Option<Session> {
        self.slow().find(|session| self.0[session].slow_for >= REPORT_AFTER)
    }
}

impl Reader {
    const fn new(now: Instant) -> Self {
        Self {
            pace: Pace::KeepsUp,
            read_bytes: 0,
            read_at: now,
            observed_at: now,
            slow_for: Duration::ZERO,
        }
    }

    fn note_progress(&mut self, now: Instant, read_bytes: u64) {
        if read_bytes != self.read_bytes {
            self.read_bytes = read_bytes;
            self.read_at = now;
        }
        if self.pace == Pace::Slow {
            self.slow_for += now - self.observed_at;
        }
        self.observed_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(session: u64, unread_mib: usize, read_bytes: u64) -> Backlog {
        Backlog { session: Session(session), unread_bytes: unread_mib << 20, read_bytes }
    }

    /// The client becomes slow above 8 MiB, and stays so above 6 MiB.
    #[test]
    fn senders_wait_until_a_client_has_caught_up_or_stopped() {
        let mut readers = Readers::default();
        let mut observe = |seconds, unread_mib, read_bytes| {
            let now = Instant::ZERO + Duration::from_secs(seconds);
            readers.observe(now, &[backlog(1, unread_mib, read_bytes)])
        };

        // The arguments are the second, the unread MiB, and the bytes that were read so far.
        assert_eq!(observe(0, 7, 1), None, "it is below the limit");
        assert_eq!(observe(1, 9, 2), Some(vec![Session(1)]), "it has become slow");
        assert_eq!(observe(2, 7, 3), None, "it is still slow");
        assert_eq!(observe(4, 7, 3), Some(vec![]), "it has stopped");
        assert_eq!(observe(5, 30, 4), Some(vec![Session(1)]), "it reads again");
        assert_eq!(observe(6, 6, 5), Some(vec![]), "it has caught up");
    }

    /// With 1 MiB each, 30 clients stay below the shared limit, but 100 do not.
    #[test]
    fn many_short_queues_are_slow_together() {
        let backlogs: Vec<_> = (0..100).map(|session| backlog(session, 1, 0)).collect();
        let mut readers = Readers::default();

        assert_eq!(readers.observe(Instant::ZERO, &backlogs[..30]), None);
        assert_eq!(readers.observe(Instant::ZERO, &backlogs).map(|slow| slow.len()), Some(100));
        assert_eq!(readers.observe(Instant::ZERO, &[]), Some(vec![]), "they have disconnected");
    }
}
