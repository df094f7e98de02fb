//! Collects the reasons that nodes give for their decisions, for the log of a run.
//!
//! The membership protocol (`cman-proto`) reports its reasons as debug events of `tracing`. They
//! are collected separately for each thread, because a thread runs one simulation at a time.

use std::{
    cell::RefCell,
    fmt::{Debug, Write},
};
use tracing::{
    Event, Metadata, Subscriber,
    field::{Field, Visit},
    span,
    subscriber::set_global_default,
};

thread_local! {
    /// `None` while this thread collects nothing.
    static REASONS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Installs the global `tracing` subscriber that collects the reasons. Only the first call has an
/// effect.
pub fn install() {
    // The only error is that this was done before.
    _ = set_global_default(Collector);
}

/// Turns the collection on or off for this thread, and discards what it has collected so far.
pub(crate) fn collect(on: bool) {
    REASONS.set(on.then(Vec::new));
}

/// Returns the reasons that this thread has collected since the last call.
pub(crate) fn take() -> Vec<String> {
    REASONS.with_borrow_mut(|reasons| reasons.as_mut().map(core::mem::take).unwrap_or_default())
}

struct Collector;

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("cman_proto") && REASONS.with_borrow(Option::is_some)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(String::new());
        event.record(&mut text);
        REASONS.with_borrow_mut(|reasons| {
            if let Some(reasons) = reasons {
                reasons.push(text.0);
            }
        });
    }

    // Spans are ignored.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Extracts the message of an event.
struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            // Writing to a string cannot fail.
            _ = write!(self.0, "{value:?}");
        }
    }
}
