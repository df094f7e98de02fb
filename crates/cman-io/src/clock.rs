//! The two clocks of the daemon.
//!
//! Protocol decisions use the boot-time clock: it never steps and continues during a suspend, so a
//! resumed node knows that its lease has expired. The wall clock is only used for log lines, and
//! for the incarnation, the number that tells one start of a daemon from the next.

use crate::process_stat::ProcessStat;
use cman_types::Instant;
use rustix::{
    param::clock_ticks_per_second,
    time::{ClockId, clock_gettime},
};
use std::{
    fs, io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The boot-time clock: nanoseconds since this machine booted, including suspends.
#[must_use]
pub fn now() -> Instant {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    Instant::from_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// The wall clock since 1970; zero if the clock is set before that.
#[must_use]
pub fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The id of this boot of the machine, which changes only with a reboot.
///
/// # Errors
/// The system does not provide it.
pub fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// When this machine or container started, which is the start of its first process. `None` if the
/// system hides that process.
#[must_use]
pub fn system_start() -> Option<Instant> {
    process_start(ProcessStat::read(1)?.start_ticks)
}

/// Converts the start time of a process from the clock ticks in `/proc/PID/stat`. The kernel rounds
/// down, so one tick is added, and the result is never too early.
#[must_use]
pub fn process_start(ticks: u64) -> Option<Instant> {
    let per_second = u32::try_from(clock_ticks_per_second()).ok()?;
    Some(Instant::ZERO + Duration::from_secs(ticks.checked_add(1)?).checked_div(per_second)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_has_started_in_the_past() {
        assert!(system_start().is_some_and(|start| start <= now()));
    }

    #[test]
    fn the_boot_time_clock_advances() {
        let before = now();
        std::thread::sleep(Duration::from_millis(2));
        assert!(now().since(before) >= Duration::from_millis(2));
    }

    #[test]
    fn wall_clock_is_after_this_was_written() {
        assert!(wall() > Duration::from_secs(1_700_000_000));
    }
}
