//! Writes the events of `tracing` to the log.
//!
//! This subscriber only writes a line for each event. It needs no spans, and allocates nothing for
//! messages that are not logged.

use crate::log::{Log, debug};
use std::fmt::{Debug, Write};
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
    subscriber::{SetGlobalDefaultError, set_global_default},
};

/// Sends all messages up to `level`, from all threads, to `log`. Debug messages are also sent for
/// the parts of the daemon that the debug filter of `log` enables.
pub(crate) fn install(log: Log, level: Level) -> Result<(), SetGlobalDefaultError> {
    set_global_default(LogSubscriber { log, level })
}

struct LogSubscriber {
    log: Log,
    level: Level,
}

impl Subscriber for LogSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let (level, target) = (*metadata.level(), metadata.target());
        // Only warnings and errors of libraries are logged.
        let most_verbose =
            if debug::is_ours(target) { self.level } else { self.level.min(Level::WARN) };
        // In `tracing`, a more verbose level is greater.
        level <= most_verbose || (level <= Level::DEBUG && self.log.debug_filter().enables(target))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        if self.log.debug_filter().is_enabled() {
            Some(self.level.max(Level::DEBUG).into())
        } else {
            Some(self.level.into())
        }
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line::default();
        event.record(&mut line);
        self.log.line(*event.metadata().level(), line.message + &line.fields);
    }

    // The trait requires these methods. Spans are ignored, so all get the same id.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// The message, followed by ` name=value` for each field.
#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // Writing to a string cannot fail.
        let _never = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::classic::debug;
    use tracing::subscriber::with_default;

    fn logged(level: Level, action: impl FnOnce(&Log)) -> Vec<String> {
        let log = Log::start().unwrap();
        with_default(LogSubscriber { log: log.clone(), level }, || action(&log));
        log.flush();
        log.recent()
    }

    #[test]
    fn fields_follow_the_message_and_lower_levels_are_dropped() {
        let recent = logged(Level::INFO, |_| {
            tracing::info!(target: "cman_test", node = 3, "heard by multicast");
            tracing::debug!(target: "cman_test", "too verbose");
            tracing::info!(target: "library", "not ours");
        });
        assert_eq!(recent.len(), 1, "{recent:?}");
        assert!(recent[0].ends_with(" info: heard by multicast node=3"), "{recent:?}");
    }

    #[test]
    fn debug_messages_can_be_switched_at_run_time() {
        let recent = logged(Level::INFO, |log| {
            // The message belongs to the part `DAEMON`, so only the second mask enables it.
            for (mask, number) in [(0, 1), (debug::DAEMON, 2), (debug::BARRIER, 3), (0, 4)] {
                log.debug_filter().set(mask);
                tracing::debug!(target: "cmand::test", "detail {number}");
            }
        });
        assert_eq!(recent.len(), 1, "{recent:?}");
        assert!(recent[0].ends_with(" debug: detail 2"), "{recent:?}");
    }
}
