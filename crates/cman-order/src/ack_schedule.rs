//! Decides when a member acknowledges to the coordinator what it holds. R-54o.

use crate::{backoff::Backoff, setup::Setup, stream_limits::WINDOW_BYTES};
use cman_types::Instant;
use core::time::Duration;

/// The acknowledgements of one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AckSchedule {
    /// How long an acknowledgement may be delayed. The delays differ, so that the members do not
    /// all send at once.
    delay: Duration,
    /// Least time between two acknowledgements.
    spacing: Duration,
    /// The sequence number acknowledged last, and when.
    acknowledged: u64,
    acknowledged_at: Option<Instant>,
    /// When progress beyond `acknowledged` began.
    since: Option<Instant>,
    /// Bytes received since the last acknowledgement.
    bytes: usize,
    /// Repeats the last acknowledgement until everything is stable.
    repeat: Backoff,
    due: Instant,
}

impl AckSchedule {
    pub(crate) fn new(setup: &Setup) -> Self {
        let members = u32::try_from(setup.members).unwrap_or(u32::MAX).max(1);
        let half = setup.ack_interval() / 2;
        Self {
            delay: half + half * u32::from(setup.me) / members,
            spacing: setup.ack_spacing(),
            acknowledged: 0,
            acknowledged_at: None,
            since: None,
            bytes: 0,
            repeat: Backoff::new(setup.ack_interval() * 2, setup.heartbeat_interval),
            due: Instant::FAR,
        }
    }

    /// Counts a received unit.
    pub(crate) fn on_unit(&mut self, size: usize) {
        self.bytes += size;
    }

    /// How often the last acknowledgement was repeated without effect.
    pub(crate) const fn repeated(&self) -> u32 {
        self.repeat.tries()
    }

    /// Updates the due time. `urgent` is the sequence number of a safe message that waits until all
    /// members hold it.
    pub(crate) fn update(&mut self, now: Instant, held: u64, stable: u64, urgent: Option<u64>) {
        self.due = if held > self.acknowledged {
            let since = *self.since.get_or_insert(now);
            let is_urgent =
                urgent.is_some_and(|urgent| self.acknowledged < urgent && urgent <= held);
            if is_urgent || self.bytes >= WINDOW_BYTES / 4 {
                self.acknowledged_at.map_or(now, |at| at + self.spacing).min(since + self.delay)
            } else {
                since + self.delay
            }
        } else if held > stable {
            self.repeat.start(now);
            self.repeat.due()
        } else {
            self.repeat.stop();
            Instant::FAR
        };
    }

    /// When the next acknowledgement is due.
    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    /// Records that an acknowledgement was sent.
    pub(crate) fn sent(&mut self, now: Instant, held: u64) {
        if held > self.acknowledged {
            self.repeat.restart(now);
        } else {
            self.repeat.is_due(now);
        }
        (self.acknowledged, self.acknowledged_at, self.since, self.bytes) =
            (held, Some(now), None, 0);
        self.due = Instant::FAR;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn acks() -> AckSchedule {
        AckSchedule::new(&Setup {
            heartbeat_interval: 100 * MS,
            ..crate::stream::tests::setup(1, 4)
        })
    }

    fn due_ms(acks: &AckSchedule) -> u128 {
        acks.due().since(Instant::ZERO).as_micros()
    }

    /// R-54o: put off a little under load, at once after a quarter of the window.
    #[test]
    fn put_off_but_not_for_long() {
        let mut acks = acks();
        acks.update(Instant::ZERO, 5, 0, None);
        assert_eq!(due_ms(&acks), 1250);
        acks.update(Instant::ZERO + MS, 9, 0, None);
        assert_eq!(due_ms(&acks), 1250);
        acks.on_unit(WINDOW_BYTES / 4);
        acks.update(Instant::ZERO + MS, 9, 0, None);
        assert_eq!(acks.due(), Instant::ZERO + MS);
    }

    #[test]
    fn what_is_safe_is_urgent_but_not_twice() {
        let mut acks = acks();
        acks.update(Instant::ZERO, 5, 0, Some(5));
        assert_eq!(acks.due(), Instant::ZERO);
        acks.sent(Instant::ZERO, 5);
        acks.update(Instant::ZERO, 6, 0, Some(5));
        assert_eq!(due_ms(&acks), 1250);
        acks.update(Instant::ZERO, 6, 0, Some(6));
        assert_eq!(due_ms(&acks), 200);
    }

    #[test]
    fn repeated_until_all_is_stable() {
        let mut acks = acks();
        acks.sent(Instant::ZERO, 5);
        let mut times = Vec::new();
        for _ in 0..3 {
            acks.update(acks.due().min(Instant::ZERO), 5, 4, None);
            times.push(due_ms(&acks) / 1000);
            acks.sent(acks.due(), 5);
        }
        assert_eq!((times, acks.repeated()), (vec![4, 12, 28], 3));
        acks.update(Instant::ZERO, 5, 5, None);
        assert_eq!((acks.due(), acks.repeated()), (Instant::FAR, 0));
    }
}
