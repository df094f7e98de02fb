//! The commands that start, show and change the running cluster.
//!
//! | module | content |
//! |---|---|
//! | [`options`] | the options of the commands |
//! | [`commands`] | one module for each command |
//! | [`render`] | the daemon's replies as text and as JSON |
//! | [`invitation`] | how a new machine receives the configuration and the key from a member |
//! | [`backup_file`] | reads the file that `cman backup` writes |
//! | [`report`] | the parts of the support archive |

pub mod backup_file;
pub(crate) mod commands;
mod invitation;
pub(crate) mod options;
pub(crate) mod render;
mod report;
