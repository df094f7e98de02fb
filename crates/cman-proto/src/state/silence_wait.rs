//! The wait of a side without quorum for its silent members.

use cman_types::{Instant, NodeSet};

/// What the programs of a node gain by a view without silent members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ViewDemand {
    /// The votes that a registered quorum device may give to such a view.
    pub device_votes: u32,
    /// A program needs the view to fence, or to stop its work.
    pub is_urgent: bool,
}

/// It lasts until the next install, so a node waits only once for each view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct SilenceWait {
    /// When it began. Shifted after an own stall.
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
