//! `cman debug`, which changes how much the running daemon logs.

use crate::ui::Common;
use cman_tool_support::Failure;

/// Each bit of `mask` enables the debug messages of one part of the daemon.
pub(crate) fn run(common: &Common, mask: u32) -> Result<(), Failure> {
    common.connect_admin()?.set_debug(mask)?;
    common.done(match mask {
        0 => "The daemon is back to the logging that it was started with.",
        _ => "Debug logging is on for these parts of the daemon.",
    })
}
