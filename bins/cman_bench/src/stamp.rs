//! The time stamp at the start of each message, from which the benchmark computes its latency.
//!
//! A stamp has the sender's monotonic time. That means nothing on another machine, so the stamp
//! also has an id of the clock, and receivers ignore the stamps of other clocks.

use rustix::time::{ClockId, clock_gettime};
use std::{fs, time::Duration};

/// A stamp has eight bytes for the time, and eight for the id of the clock. Shorter messages have
/// none.
pub(crate) const STAMP_BYTES: usize = 16;

/// The clock of a machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Derived from the boot id of the machine: equal only for the same clock.
    boot: u64,
}

impl Clock {
    /// The clock of this machine.
    pub(crate) fn here() -> Self {
        let id = fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        Self { boot: crate::order_hash::of_bytes(&id) }
    }

    /// Writes a stamp if there is room for it.
    pub(crate) fn stamp(self, message: &mut [u8]) {
        let Some((stamp, _)) = message.split_first_chunk_mut::<STAMP_BYTES>() else { return };
        let (time, boot) = stamp.split_at_mut(8);
        time.copy_from_slice(&now().to_le_bytes());
        boot.copy_from_slice(&self.boot.to_le_bytes());
    }

    /// The age of a message, if it has a stamp of this machine.
    pub(crate) fn age(self, message: &[u8]) -> Option<Duration> {
        let (time, rest) = message.split_first_chunk()?;
        let (boot, _) = rest.split_first_chunk()?;
        let sent = u64::from_le_bytes(*time);
        if u64::from_le_bytes(*boot) != self.boot {
            return None;
        }
        now().checked_sub(sent).map(Duration::from_nanos)
    }
}

/// Nanoseconds of `CLOCK_MONOTONIC`.
fn now() -> u64 {
    let time = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_known_on_the_same_machine_only() {
        let here = Clock { boot: 1 };
        let elsewhere = Clock { boot: 2 };
        let mut message = [0; 20];
        here.stamp(&mut message);
        assert!(here.age(&message).is_some_and(|age| age < Duration::from_secs(10)));
        assert_eq!(elsewhere.age(&message), None);

        // A message that is shorter than a stamp has no age, and is not changed.
        assert_eq!(here.age(&message[..15]), None);
        let mut short = [7; 15];
        here.stamp(&mut short);
        assert_eq!(short, [7; 15]);
    }
}
