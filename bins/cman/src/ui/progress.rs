//! Shows progress on standard error if that is a terminal.

use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;

/// A spinner with the elapsed time and a text, which may need several lines. It disappears when
/// dropped.
#[derive(Debug)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// Starts the spinner, except with `--json`.
    pub(crate) fn new(json: bool) -> Self {
        // The library draws on standard error, and only if that is a terminal.
        let bar = if json { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
        if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed} {msg}") {
            bar.set_style(style);
        }
        bar.enable_steady_tick(Duration::from_millis(100));
        Self(bar)
    }

    /// Sets the text.
    pub(crate) fn set_message(&self, text: impl Into<String>) {
        self.0.set_message(text.into());
    }

    /// Prints a permanent line above the spinner.
    pub(crate) fn line(&self, text: &str) {
        self.0.suspend(|| super::output::message(text));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
