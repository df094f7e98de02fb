//! A deadline for a thread that waits in poll(2). Another thread can move the deadline without
//! waking the waiting one.

use cman_types::Instant;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::{io, os::fd::OwnedFd, sync::Arc, time::Duration};

/// A descriptor that is readable from a deadline on, by the clock of [`crate::clock::now`].
#[derive(Debug)]
pub struct Timer {
    descriptor: Arc<OwnedFd>,
    deadline: Option<Instant>,
}

impl Timer {
    /// Creates a timer without a deadline.
    ///
    /// # Errors
    /// Fails when the process has no descriptor left.
    pub fn new() -> io::Result<Self> {
        let descriptor = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
        Ok(Self { descriptor: Arc::new(descriptor), deadline: None })
    }

    /// The descriptor to poll.
    #[must_use]
    pub const fn descriptor(&self) -> &Arc<OwnedFd> {
        &self.descriptor
    }

    /// Makes the descriptor readable at `deadline` at the latest. An earlier deadline stays until
    /// it has passed: one needless wake-up costs less than a system call for each of many changes.
    pub fn set_at_latest(&mut self, now: Instant, deadline: Option<Instant>) {
        let is_early_enough = |set| now < set && deadline.is_none_or(|wanted| set <= wanted);
        if !self.deadline.is_some_and(is_early_enough) {
            self.set(deadline);
        }
    }

    /// Replaces the deadline.
    pub fn set(&mut self, deadline: Option<Instant>) {
        if std::mem::replace(&mut self.deadline, deadline) == deadline {
            return;
        }
        // A time of zero clears the timer.
        let at = Duration::from_nanos(deadline.map_or(0, |deadline| deadline.as_nanos().max(1)));
        let time = Itimerspec {
            it_interval: Timespec::default(),
            it_value: Timespec::try_from(at).unwrap_or_default(),
        };
        let _only_invalid_times_fail =
            timerfd_settime(&self.descriptor, TimerfdTimerFlags::ABSTIME, &time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;
    use rustix::event::{PollFd, PollFlags, poll};

    fn is_due_within(timer: &Timer, tv_sec: i64) -> bool {
        let mut polled = [PollFd::new(timer.descriptor(), PollFlags::IN)];
        poll(&mut polled, Some(&Timespec { tv_sec, tv_nsec: 0 })).unwrap() == 1
    }

    #[test]
    fn a_later_deadline_is_set_only_when_the_earlier_one_has_passed() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut timer = Timer::new().unwrap();
        // Each step is the present time and the wanted deadline, in seconds.
        let steps = [(1, Some(5)), (2, Some(9)), (2, None), (3, Some(4)), (4, Some(9)), (9, None)];
        let set = steps.map(|(now, wanted)| {
            timer.set_at_latest(at(now), wanted.map(at));
            timer.deadline
        });
        assert_eq!(
            set,
            [Some(5), Some(5), Some(5), Some(4), Some(9), None].map(|seconds| seconds.map(at))
        );
    }

    #[test]
    fn it_is_readable_from_the_deadline_until_that_changes() {
        let mut timer = Timer::new().unwrap();
        assert!(!is_due_within(&timer, 0));
        let deadline = clock::now() + Duration::from_millis(5);
        timer.set(Some(deadline));
        assert!(is_due_within(&timer, 60) && clock::now() >= deadline);
        timer.set(Some(deadline));
        assert!(is_due_within(&timer, 0));
        for later in [Some(deadline + Duration::from_secs(3600)), None] {
            timer.set(later);
            assert!(!is_due_within(&timer, 0));
            timer.set(Some(Instant::ZERO));
            assert!(is_due_within(&timer, 60));
        }
    }
}
