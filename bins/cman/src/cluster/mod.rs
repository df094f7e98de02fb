//! The commands that start, show and change the running cluster.
//!
//! | module | content |
//! |---|---|
//! | [`cman_tool`] | the program of this name |
//! | [`cli`], [`legacy_options`] | the command line |
//! | [`commands`] | one module for each verb |
//! | [`render`] | the daemon's replies as text and as JSON |
//! | [`invitation`] | how a new machine receives the configuration and the key from a member |
//! | [`report`] | the parts of the support archive |
//! | [`deadline`] | time limits |
//! | [`output`], [`progress`] | data on standard output, messages on standard error |

mod cli;
pub(crate) mod cman_tool;
mod commands;
mod deadline;
mod invitation;
mod legacy_options;
mod output;
mod progress;
mod render;
mod report;
