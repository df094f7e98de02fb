//! `cman debug`.

use crate::ui::Common;
use cman_tool_support::Failure;

/// Enables or disables debug messages in the daemon's log.
pub(crate) fn run(common: &Common, mask: u32) -> Result<(), Failure> {
    common.connect_admin()?.set_debug(mask)?;
    common.done(match mask {
        0 => "The daemon is back to the logging that it was started with.",
        _ => "Debug logging is on for these parts of the daemon.",
    })
}
