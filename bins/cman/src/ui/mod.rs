//! The user interface that all commands share: how they read from the operator, and how they print.
//!
//! | module | content |
//! |---|---|
//! | [`context`] | the options of every command, and the connection to the daemon |
//! | [`output`] | data on standard output, messages on standard error |
//! | [`answer`], [`json`] | a result as text and as JSON |
//! | [`messages`] | progress messages of fencing, which never block |
//! | [`duration`], [`deadline`] | times on the command line, and time limits |
//! | [`input`] | the values that a command line gives as `-` |
//! | [`progress`], [`terminal`] | the spinner; questions, secrets and keys |
//!
//! The error type, [`cman_tool_support::Failure`], and the layout of tables,
//! [`cman_overview::table`], are in other crates, because other programs use them too.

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
