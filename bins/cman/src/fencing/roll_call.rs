//! Shows, without relying on a clock, that the other members have not gone on without this node.
//!
//! A *view* is a list of members that the nodes have agreed on, and its *epoch* is its number. This
//! node sends a *safe* message, which is delivered only when all members have received it, or else
//! when the view ends (P4). So if the view is still the same after the delivery, every member has
//! received the message in that view, and had not yet gone on without this node.

use super::claim;
use cman_client::{
    Groups,
    groups::{GroupName, Incoming},
    ipc::GroupEvent,
};
use std::{
    path::Path,
    process,
    time::{Duration, Instant},
};

const GROUP: &[u8] = b"cman-fence-roll-call";

/// How long the members may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the epoch of this node's view, if all members confirm that they are still in that view.
pub(super) fn confirmed_epoch(run_dir: &Path) -> Option<u64> {
    let epoch = claim::status(run_dir)?.epoch;

    let group = GroupName::new(GROUP).ok()?;
    let mut groups = Groups::open_within(run_dir, "fence_node", process::id(), TIMEOUT).ok()?;
    let is_safe = true;
    groups.join(&group).ok()?;
    groups.send(&group, b"", is_safe).ok()?;

    let deadline = Instant::now() + TIMEOUT;
    loop {
        let time_left = deadline.checked_duration_since(Instant::now())?;
        let event = groups.receive(Some(time_left)).ok()??;
        if let Incoming::Group(GroupEvent::Message(message)) = event
            && message.sender == groups.own_process()
        {
            break;
        }
    }

    (claim::status(run_dir)?.epoch == epoch).then_some(epoch)
}
