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

pub(crate) mod cli;
pub(crate) mod cman_tool;
pub(crate) mod commands;
pub(crate) mod deadline;
mod invitation;
pub(crate) mod legacy_options;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod render;
mod report;
