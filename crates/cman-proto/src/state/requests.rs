//! What this node asks of the coordinator.

use cman_types::{Instant, MemberId, VoteChange};
use cman_wire::frame::{Configuration, Kill};

/// A request that is not settled yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Request {
    pub wanted: Wanted,
    pub resend_at: Instant,
    /// The node waits no longer than this.
    pub until: Instant,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Wanted {
    Departure(Departure),
    Votes(WantedVotes),
    Configuration(Configuration),
}

/// The departure of a member: of this node, or of another one that an administrator kills here.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Departure {
    pub member: MemberId,
    /// It gives up its votes.
    pub remove: bool,
    /// Set if it is killed.
    pub kill: Option<Kill>,
}

/// A change of votes that an administrator requested.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct WantedVotes {
    /// Identifies the client that waits.
    pub ticket: u64,
    pub change: VoteChange,
    /// Number of views that were installed before the request.
    pub views_before: u64,
    /// Whether the view could have quorum at that time. A request that was made with quorum does
    /// not apply to what is left after its loss.
    pub eligible: bool,
}
