//! The part of `cman why` that describes the last network outage, and advises how to announce the
//! next planned one, so that services keep running.

use crate::maintenance::OUTAGES;
use cman_client::ipc::diagnosis::Outage;
use cman_overview::time;
use cman_types::Span;
use core::time::Duration;

/// Nodes and services return within this time after an outage. Like all timestamps here, it is in
/// nanoseconds.
const RECOVERY_NS: u64 = 60 * 1_000_000_000;
/// The advised length of an outage is rounded up to a multiple of this many seconds.
const ROUNDING_S: u64 = 10;

/// Describes an `outage` that this node, whose name is `own`, has measured.
///
/// `changed_at` is when the node or the service in question last changed. If that was long after
/// the outage, the outage does not explain it, and the result is empty.
pub(crate) fn sentences(own: &str, outage: Outage, changed_at: u64) -> Vec<String> {
    if changed_at > outage.ended_at.saturating_add(RECOVERY_NS) {
        return Vec::new();
    }

    let length = Duration::from_millis(outage.length_ms);
    let fact = format!(
        "The last network outage lasted {}: {own} could not reach any other node until {}.",
        Span(length),
        time::local(outage.ended_at)
    );
    if length > *OUTAGES.end() {
        // Such a long outage cannot be announced.
        return vec![fact];
    }

    // Advise twice the length, because the next outage may take longer.
    let seconds = (length * 2).as_secs().next_multiple_of(ROUNDING_S);
    let seconds = seconds.clamp(OUTAGES.start().as_secs(), OUTAGES.end().as_secs());
    let advice = format!(
        "Before planned network work, run `cman maintenance begin --outage {seconds}` so that \
         services keep running."
    );
    vec![fact, advice]
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTAGE_END: u64 = 5;
    const SOON_AFTER: u64 = OUTAGE_END + 4;

    fn describe(length_ms: u64, changed_at: u64) -> Vec<String> {
        sentences("n1", Outage { ended_at: OUTAGE_END, length_ms }, changed_at)
    }

    #[test]
    fn the_advised_length_is_doubled_rounded_and_within_the_limits() {
        // An outage of 10 s to 600 s can be announced.
        for (length_ms, seconds) in [(900, 10), (21_000, 50), (500_000, 600)] {
            let advice = &describe(length_ms, SOON_AFTER)[1];
            assert!(advice.contains(&format!("--outage {seconds}`")));
        }
    }

    #[test]
    fn an_outage_that_is_too_long_to_announce_gets_no_advice() {
        assert_eq!(describe(601_000, SOON_AFTER).len(), 1);
    }

    #[test]
    fn an_outage_long_before_the_last_change_is_not_mentioned() {
        assert_eq!(describe(900, 2 * RECOVERY_NS).len(), 0);
    }
}
