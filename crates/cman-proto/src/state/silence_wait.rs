//! The state of a node that has lost too many members to have quorum, and waits for them to return
//! before it proposes a view without them.

use cman_types::{Instant, NodeSet};

/// Reasons for this node not to wait, because a view without the silent members would be useful.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ViewDemand {
    /// The votes that a quorum device, an extra voter, may give to such a view. With them the view
    /// might have quorum after all.
    pub device_votes: u32,
    /// A program needs the view to fence, or to stop its work.
    pub is_urgent: bool,
}

/// A wait for silent members. It is kept until the next view is installed, even after it has run
/// out, so that a node waits only once per view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct SilenceWait {
    /// When the wait began. Time in which this node did not run is not counted.
    pub since: Instant,
    /// When this node last put off a proposal.
    pub held_at: Instant,
    /// The members that were silent then.
    pub silent: NodeSet,
    /// An operator has ended the wait.
    pub is_cancelled: bool,
}

impl SilenceWait {
    pub(crate) fn new(now: Instant) -> Self {
        Self { since: now, held_at: now, silent: NodeSet::new(), is_cancelled: false }
    }
}
