//! The commands that work on the configuration.
//!
//! | module | what |
//! |---|---|
//! | [`options`] | the options of the commands |
//! | [`check`] | validates a file without a daemon |
//! | [`create`] | a new configuration |
//! | [`change`] | adds and removes nodes and fence devices |
//! | [`node_addresses`] | the addresses of nodes, which spare a boot the name server |
//! | [`wrong_options`] | the problems of a change, in the words of its command line |
//! | [`shell_commands`] | mistakes in the alert command and in the checks of services |
//! | [`obeyed_files`] | files that root obeys, and that another user can change |
//! | [`edit`] | a configuration that an operator wrote |
//! | [`apply`] | a file that states how the configuration should be |
//! | [`level`] | shows and raises the feature level |
//! | [`show`], [`query`], [`compare`] | show a configuration, a part of it, and differences |
//! | [`convert`] | from and to `corosync.conf` |
//! | [`explain`], [`survival`] | which losses and partitions the cluster survives |
//! | [`explain_distance`] | whether the token bears the round trips |
//! | [`explain_fencing`] | when nodes are fenced or reset |
//! | [`tolerance`], [`watchdog_timeout`] | which interruptions do no harm, and what that costs |
//! | [`pause_risk`] | the warning that a watchdog cannot fence a paused virtual machine |
//! | [`files`] | the files that commands name |

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod convert;
pub(crate) mod create;
pub(crate) mod edit;
pub(crate) mod explain;
mod explain_distance;
pub(crate) mod explain_fencing;
pub(crate) mod files;
pub(crate) mod level;
pub(crate) mod node_addresses;
pub(crate) mod obeyed_files;
pub(crate) mod options;
pub(crate) mod pause_risk;
pub(crate) mod query;
pub(crate) mod shell_commands;
mod shell_programs;
pub(crate) mod show;
mod survival;
pub(crate) mod tolerance;
pub(crate) mod watchdog_timeout;
pub(crate) mod wrong_options;
