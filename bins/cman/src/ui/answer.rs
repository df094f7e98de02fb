//! The result of a command, and how it is printed.
//!
//! A command prints text for people, or with `--json` one JSON object for scripts. Many commands
//! build both forms in an [`Answer`], and leave it to their caller to print one of them.

use super::{json, output};
use cman_tool_support::{FAILED, Failure};
use serde::Serialize;
use serde_json::Value;

/// The result of a command in both of its forms.
#[derive(Default, Debug)]
pub(crate) struct Answer {
    /// The result for `--json`. If it is `None`, the text is printed in spite of that option. The
    /// keys are a stable interface, documented in cman-json(7).
    pub(crate) json: Option<Value>,
    /// The result for standard output.
    pub(crate) text: Vec<u8>,
    /// The lines for standard error that follow the text.
    pub(crate) messages: Vec<String>,
    /// The exit status of the program.
    pub(crate) status: u8,
}

impl Answer {
    /// Creates a result that has only a text form.
    pub(crate) fn text(text: impl Into<Vec<u8>>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Creates a result that has both forms.
    pub(crate) fn new(text: impl Into<Vec<u8>>, json: impl Serialize) -> Self {
        Self { json: Some(json::value(json)), ..Self::text(text) }
    }

    /// Sets the exit status of a command that answers a yes-or-no question. 0 means yes.
    pub(crate) fn with_verdict(self, is_yes: bool) -> Self {
        Self { status: if is_yes { 0 } else { FAILED }, ..self }
    }

    /// Adds the fields of a struct to the result for `--json`.
    pub(crate) fn with_fields(mut self, fields: impl Serialize) -> Self {
        if let (Some(Value::Object(all)), Value::Object(more)) =
            (&mut self.json, json::value(fields))
        {
            all.extend(more);
        }
        self
    }

    /// Adds a message to both forms, for news that a script must not miss.
    pub(crate) fn add_message(&mut self, message: String) {
        let in_json = self.json.as_mut().and_then(|json| json.get_mut("messages"));
        if let Some(Value::Array(messages)) = in_json {
            messages.push(message.as_str().into());
        }
        self.messages.push(message);
    }

    /// Prints one of the forms. If the exit status is not 0, returns a failure that carries the
    /// status and prints nothing more.
    pub(crate) fn print(self, as_json: bool) -> Result<(), Failure> {
        if as_json && let Some(json) = self.json {
            output::json_line(&json)?;
        } else {
            output::text(&self.text)?;
            for message in &self.messages {
                output::message(message);
            }
        }
        if self.status == 0 { Ok(()) } else { Err(Failure::silent(self.status)) }
    }
}
