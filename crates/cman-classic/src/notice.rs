//! Converts the daemon's notices into the events that `libcman` passes to a program's callback.

use crate::{
    constants::{reason, shutdown},
    nodes::number,
};
use cman_ipc::Notice;

/// Converts a notice into the reason and argument of an event. `None` for messages and new lists
/// of members, which have callbacks of their own.
#[must_use]
pub fn event(notice: &Notice) -> Option<(i32, i32)> {
    Some(match notice {
        Notice::State { quorate } => (reason::STATECHANGE, (*quorate).into()),
        Notice::TryShutdown { anyway, remove } => {
            let anyway = if *anyway { shutdown::ANYWAY } else { 0 };
            let remove = if *remove { shutdown::REMOVED } else { 0 };
            (reason::TRY_SHUTDOWN, anyway | remove)
        }
        Notice::Config { version } => {
            (reason::CONFIG_UPDATE, i32::try_from(*version).unwrap_or(i32::MAX))
        }
        Notice::PortOpened { node } => (reason::PORTOPENED, number(*node)),
        Notice::PortClosed { node } => (reason::PORTCLOSED, number(*node)),
        _ => return None,
    })
}
