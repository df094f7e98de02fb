//! The commands that work on the configuration.
//!
//! | module | what |
//! |---|---|
//! | [`options`] | the options of the commands |
//! | [`check`] | validates a file without a daemon |
//! | [`create`] | a new configuration |
//! | [`change`] | the steps that all changes share: read, edit, check and write |
//! | [`node_addresses`] | the addresses of nodes, which let them boot without a name server |
//! | [`wrong_options`] | reports an invalid change in terms of its command line |
//! | [`shell_commands`] | mistakes in the alert command and in the checks of services |
//! | [`unknown_names`] | mistyped elements and attributes |
//! | [`shell_programs`] | the programs that such a command runs |
//! | [`obeyed_files`] | files that root runs or trusts, and that another user can change |
//! | [`unsafe_changes`] | changes that are refused, because they are unsafe or have no effect |
//! | [`edit`] | changes the configuration in an editor, or replaces it with a newer version |
//! | [`apply`] | makes the configuration match a file |
//! | [`level`] | the constant answer of `cman config level` |
//! | [`show`], [`query`], [`compare`] | show a configuration, a part of it, and differences |
//! | [`convert`] | from and to `corosync.conf` |
//! | [`explain`], [`explain_question`] | which failures the cluster survives |
//! | [`explain_quorum`], [`survival`] | which nodes keep quorum after a failure |
//! | [`explain_distance`] | whether the nodes are too far apart for the timeouts |
//! | [`explain_fencing`] | when nodes are fenced or reset |
//! | [`failover_times`] | how long the stages of a failover take |
//! | [`tolerance`], [`watchdog_timeout`] | which interruptions do no harm, and what that costs |
//! | [`files`], [`node_names`] | the files and the nodes that commands name |

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod convert;
pub(crate) mod create;
pub(crate) mod edit;
pub(crate) mod explain;
mod explain_distance;
mod explain_fencing;
mod explain_question;
mod explain_quorum;
pub(crate) mod failover_times;
pub(crate) mod files;
pub(crate) mod level;
pub(crate) mod node_addresses;
pub(crate) mod node_names;
pub(crate) mod obeyed_files;
pub(crate) mod options;
pub(crate) mod query;
pub(crate) mod shell_commands;
mod shell_programs;
pub(crate) mod show;
mod survival;
pub(crate) mod tolerance;
mod unknown_names;
mod unsafe_changes;
pub(crate) mod watchdog_timeout;
pub(crate) mod wrong_options;
