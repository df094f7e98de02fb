//! The commands that work on the configuration.
//!
//! | module | what |
//! |---|---|
//! | [`ccs_tool`] | the program of this name |
//! | [`cli`] | the command line |
//! | [`check`] | validates a file without a daemon |
//! | [`validate`] | the same under the name `ccs_config_validate`, with the options it had |
//! | [`create`] | a new configuration |
//! | [`change`] | adds and removes nodes and fence devices |
//! | [`edit`] | a configuration that an operator wrote |
//! | [`apply`] | a file that states how the configuration should be |
//! | [`level`] | shows and raises the feature level |
//! | [`listing`], [`query`], [`compare`] | show a configuration, a part of it, and differences |
//! | [`convert`] | from and to `corosync.conf` |
//! | [`explain`], [`survival`] | which losses and partitions the cluster survives |
//! | [`explain_distance`] | whether the token bears the round trips |
//! | [`explain_fencing`] | when nodes are fenced or reset |
//! | [`files`], [`answer`] | the files that commands name, and their results |

pub(crate) mod answer;
pub(crate) mod apply;
pub(crate) mod ccs_tool;
pub(crate) mod change;
pub(crate) mod check;
pub(crate) mod cli;
pub(crate) mod compare;
pub(crate) mod convert;
pub(crate) mod create;
pub(crate) mod edit;
pub(crate) mod explain;
mod explain_distance;
mod explain_fencing;
pub(crate) mod files;
pub(crate) mod level;
mod listing;
pub(crate) mod query;
mod survival;
mod validate;
