//! `cman node show` and `cman_tool status`, which show the state of this node. The *classic* text
//! is that of the original `cman_tool`, which scripts parse.

use super::wait::{missing, why_inquorate};
use crate::{
    cluster::render,
    ui::{Common, output},
};
use cman_client::{
    Connection, Error,
    ipc::{StatusReply, status::State},
};
use cman_overview::troubles::troubles;
use cman_tool_support::Failure;

/// Shows the state of this node and its cluster; unless `is_long`, only the classic lines.
pub(crate) fn run(common: &Common, is_long: bool) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let mut status = daemon.status()?;
    if common.json {
        return output::json_line(&render::json::status(&status));
    }

    hide_dead_device(&mut daemon, &mut status)?;
    let mut text = render::classic::status(&status);
    if is_long {
        text.push_str(&render::long::status(&status));
    } else {
        warn(&status);
        if status.state == State::Member && !status.quorum.quorate {
            let absent_nodes = missing(&mut daemon, status.node);
            let why = why_inquorate(&status, &absent_nodes);
            output::remark(&format!("warning: no quorum: {why}"));
        }
    }
    output::text(&text)
}

/// Hides the votes of a quorum device (a voter that is not a node) unless it is alive. Init scripts
/// wait until the line "Quorum device votes" appears, and then rely on the device.
fn hide_dead_device(daemon: &mut Connection, status: &mut StatusReply) -> Result<(), Error> {
    if status.quorum_device_votes.is_some() {
        let device = daemon.quorum_device()?.filter(|device| device.alive);
        status.quorum_device_votes = device.map(|device| device.votes);
    }
    Ok(())
}

/// Problems go to standard error, because programs parse the classic text.
fn warn(status: &StatusReply) {
    for trouble in troubles(status) {
        output::remark(&format!("warning: {trouble}"));
    }
}
