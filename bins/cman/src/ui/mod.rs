//! What lies below all commands: how they read from the operator, and how they print.
//!
//! | module | content |
//! |---|---|
//! | [`context`] | the options of every command, and the connection to the daemon |
//! | [`output`] | data on standard output, messages on standard error |
//! | [`answer`], [`json`] | a result as text and as JSON |
//! | [`messages`] | messages of work that a blocked reader must not delay |
//! | [`duration`], [`deadline`] | times on the command line, and time limits |
//! | [`input`] | the values that a command line gives as `-` |
//! | [`progress`], [`terminal`] | the spinner; questions, secrets and keys |
//!
//! Other programs share the error, [`cman_tool_support::Failure`], and the table,
//! [`cman_overview::table`].

mod answer;
mod context;
pub(crate) mod deadline;
pub(crate) mod duration;
pub(crate) mod input;
pub(crate) mod json;
pub(crate) mod messages;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod terminal;

pub(crate) use answer::Answer;
pub(crate) use context::{Common, Dialect};
