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
//! | [`listing`], [`query`], [`compare`] | show a configuration, a part of it, and differences |
//! | [`convert`] | from and to `corosync.conf` |
//! | [`explain`], [`survival`] | which losses and partitions the cluster survives |
//! | [`explain_fencing`] | when nodes are fenced or reset |
//! | [`files`], [`answer`] | the files that commands name, and their results |

mod answer;
pub(crate) mod ccs_tool;
mod change;
mod check;
mod cli;
mod compare;
mod convert;
mod create;
mod edit;
mod explain;
mod explain_fencing;
mod files;
mod listing;
mod query;
mod survival;
mod validate;
