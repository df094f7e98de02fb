//! The verb `receive`: joins a process group, and measures the messages that others send to it.

use crate::{
    Failure,
    cli::{Common, Until},
    member::Member,
    report::{Measurement, Report},
};
use cman_types::Span;
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// Receives for the given time, or until the given number of messages has arrived. In the second
/// case, it fails if no message arrives for the time of `--patience`.
pub(crate) fn run(run_dir: &Path, common: &Common) -> Result<Report, Failure> {
    let Until { seconds, count } = common.until;
    let mut member = Member::join(run_dir, common)?;
    let end = seconds.map(|seconds| Instant::now() + seconds);
    // Without a start time, the measurement begins with the first message.
    let mut measured = Measurement::new(None);

    while count.is_none_or(|count| measured.messages < count) {
        let left = end.map(|end| end.saturating_duration_since(Instant::now()));
        if left == Some(Duration::ZERO) {
            break;
        }
        let timeout = left.map_or(common.patience, |left| left.min(common.patience));
        match member.next(Some(timeout))? {
            Some(message) => measured.add(&message.payload),
            None if count.is_some() && measured.last.elapsed() >= common.patience => {
                return Err(Failure::of(format!(
                    "{} messages came, and then none for {}",
                    measured.messages,
                    Span(common.patience)
                )));
            }
            None => {}
        }
    }
    let sent = None;
    Ok(measured.report(sent, &member))
}
