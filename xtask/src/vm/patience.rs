//! Timeouts for virtual machines, the *guests*, that compete with other programs for the processors
//! of the host.
//!
//! A guest makes no progress while it waits for a processor, so that time is not counted against
//! the timeout. A busy host therefore causes no false timeouts, and the limits need not be so long
//! that a hanging guest is noticed late.

use super::power::Power;
use std::{
    collections::BTreeMap,
    fs,
    time::{Duration, Instant},
};

/// A timeout whose clock stops while a guest waits for a processor.
#[derive(Debug)]
pub(super) struct Patience {
    left: Duration,
    checked_at: Instant,
    /// How long each guest had waited for a processor at `checked_at`, by the process id of its
    /// QEMU.
    waited: BTreeMap<u32, Duration>,
}

impl Patience {
    /// Starts the timeout. `power` knows the processes of the guests.
    pub(super) fn new(limit: Duration, power: &Power) -> Self {
        Self { left: limit, checked_at: Instant::now(), waited: waited(power) }
    }

    /// Deducts the time since the last call, and returns whether the timeout has expired.
    pub(super) fn has_ended(&mut self, power: &Power) -> bool {
        let now = Instant::now();
        let waited = waited(power);

        // The guests depend on each other, so the one that has waited longest counts.
        let mut lost = Duration::ZERO;
        for (process, total) in &waited {
            if let Some(earlier_total) = self.waited.get(process) {
                lost = lost.max(total.saturating_sub(*earlier_total));
            }
        }

        let passed = now.saturating_duration_since(self.checked_at);
        self.left = self.left.saturating_sub(passed.saturating_sub(lost));
        self.checked_at = now;
        self.waited = waited;
        self.left.is_zero()
    }
}

/// Returns how long each running guest has waited for a processor since its start.
fn waited(power: &Power) -> BTreeMap<u32, Duration> {
    power.processes().into_iter().map(|process| (process, waited_by(process))).collect()
}

/// Returns the longest time that any thread of a process has waited for a processor. In QEMU, that
/// is the thread of the emulated processor.
fn waited_by(process: u32) -> Duration {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let waited = threads.filter_map(|thread| {
        // The second field is the time that the thread has spent in the run queue, in nanoseconds.
        let statistics = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        statistics.split(' ').nth(1)?.parse().ok()
    });
    Duration::from_nanos(waited.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_ends_without_guests() {
        let power = Power::default();
        assert!(!Patience::new(Duration::from_secs(60), &power).has_ended(&power));
        assert!(Patience::new(Duration::ZERO, &power).has_ended(&power));
    }

    #[test]
    fn the_kernel_counts_the_time_without_a_processor() {
        assert!(waited_by(std::process::id()) > Duration::ZERO);
    }
}
