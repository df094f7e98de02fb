//! Tells of the last outage of the network, and how to announce the next one.

use crate::maintenance::OUTAGES;
use cman_client::ipc::diagnosis::Outage;
use cman_overview::time;
use cman_types::Span;
use core::time::Duration;

/// Nodes and services return within this time after an outage.
const RECOVERY_NS: u64 = 60 * 1_000_000_000;

/// `own` has measured the outage. It explains nothing about a subject that has `changed_at` a much
/// later time.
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
    // The next one may take longer.
    let seconds = (length * 2).as_secs().next_multiple_of(10);
    let seconds = seconds.clamp(OUTAGES.start().as_secs(), OUTAGES.end().as_secs());
    let advice = format!(
        "Before planned network work, run `cman maintenance begin --outage {seconds}` so that \
         services keep running."
    );
    [fact].into_iter().chain((length <= *OUTAGES.end()).then_some(advice)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_is_a_command_that_works() {
        let told =
            |length_ms, changed_at| sentences("n1", Outage { ended_at: 5, length_ms }, changed_at);
        for (length_ms, seconds) in [(900, 10), (21_000, 50), (500_000, 600)] {
            assert!(told(length_ms, 9)[1].contains(&format!("--outage {seconds}`")));
        }
        assert_eq!((told(601_000, 9).len(), told(900, 2 * RECOVERY_NS).len()), (1, 0));
    }
}
