//! Times as people write them, in options and in the parameters of agents.

use core::time::Duration;
use jiff::{Span, SpanRelativeTo};

/// Reads a number of seconds, or a time with units: `90`, `0.5`, `5m`, `1h 30m` or `2d`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    let whole = text.parse().ok().map(Duration::from_secs);
    let fraction = || Duration::try_from_secs_f64(text.parse().ok()?).ok();
    let with_units = || {
        let span: Span = text.to_lowercase().parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    whole.or_else(fraction).or_else(with_units)
}
