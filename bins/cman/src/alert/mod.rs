//! Tells the operator about failures, by running the alert command of the configuration. The rules
//! for what is sent when, and by which node, are in [`cman_verdict::alerts`].
//!
//! | module | content |
//! |---|---|
//! | [`watch`] | follows the daemon and its configuration, as a thread of `cman notify --alerts` |
//! | [`sender`] | what that thread does while an alert is configured |
//! | [`failed_start`] | reports a daemon that cannot start |
//! | [`board`] | the notices that the nodes exchange |
//! | [`message`] | the text and the JSON of a message |
//! | [`delivery`] | runs the alert command |
//! | [`trial`] | `cman alert test` |

mod board;
mod delivery;
mod failed_start;
mod message;
mod sender;
pub(crate) mod trial;
pub(crate) mod watch;

use cman_client::Connection;
use cman_config::Config;
use cman_tool_support::Failure;

/// The configuration in force, with its secrets.
fn configuration(daemon: &mut Connection) -> Result<Config, Failure> {
    Ok(cman_config::parse("cluster.conf", &daemon.configuration()?)?.config)
}
