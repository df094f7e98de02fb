//! The result of a command, and how it is printed.

use cman_cli::{FAILED, Failure};
use serde_json::Value;
use std::io::ErrorKind;

/// The result of a command in both of its forms.
#[derive(Default, Debug)]
pub(crate) struct Answer {
    /// The result for `--json`; `None` if the text is printed then, too. The keys are documented in
    /// cman(8) and stay.
    pub(crate) json: Option<Value>,
    /// The result for standard output.
    pub(crate) text: Vec<u8>,
    /// The lines for standard error that follow the text.
    pub(crate) messages: Vec<String>,
    /// The exit status.
    pub(crate) status: u8,
}

impl Answer {
    /// A result that has no form in JSON.
    pub(crate) fn text(text: impl Into<Vec<u8>>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// A result in both forms.
    pub(crate) fn new(text: impl Into<Vec<u8>>, json: Value) -> Self {
        Self { json: Some(json), ..Self::text(text) }
    }

    /// Adds a key to the result for `--json`.
    pub(crate) fn with_key(mut self, key: &str, value: Value) -> Self {
        if let Some(json) = &mut self.json {
            json[key] = value;
        }
        self
    }

    /// Makes the exit status the answer to a question: 0 is yes.
    pub(crate) fn with_verdict(self, is_yes: bool) -> Self {
        Self { status: if is_yes { 0 } else { FAILED }, ..self }
    }

    /// Prints one of the forms, and returns the exit status.
    pub(crate) fn print(self, as_json: bool) -> Result<u8, Failure> {
        let (data, messages) = match self.json.filter(|_| as_json) {
            Some(json) => (format!("{json}\n").into_bytes(), Vec::new()),
            None => (self.text, self.messages),
        };
        cman_cli::print(data).map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => Failure::silent(0),
            _ => Failure::of(format!("cannot write to standard output: {error}")),
        })?;
        messages.iter().for_each(|message| cman_cli::message(message));
        Ok(self.status)
    }
}
