//! This node's open requests to the coordinator.
//!
//! Only the coordinator of a view starts planned changes, so other nodes have to ask it. The module
//! `requests` repeats each request until it has an outcome.

use cman_types::{Instant, MemberId, VoteChange};
use cman_wire::frame::{Configuration, Kill};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Request {
    pub wanted: Wanted,
    pub resend_at: Instant,
    /// When the request times out.
    pub until: Instant,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Wanted {
    Departure(Departure),
    Votes(WantedVotes),
    Configuration(Configuration),
}

/// The departure of this node, or of another member that an administrator kills from this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Departure {
    pub member: MemberId,
    /// Whether the member also gives up its votes, so that quorum no longer expects them.
    pub remove: bool,
    /// Who kills the member and why, or `None` if it leaves by itself.
    pub kill: Option<Kill>,
}

impl Departure {
    pub(crate) const fn killed(member: MemberId, kill: Kill) -> Self {
        Self { member, remove: false, kill: Some(kill) }
    }
}

/// A change of votes that an administrator requested.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct WantedVotes {
    /// Identifies the client that waits for the outcome.
    pub ticket: u64,
    pub change: VoteChange,
    /// How many views this node had installed at the time of the request.
    pub views_before: u64,
    /// Whether the view had enough votes for quorum at that time. If so, the request fails when
    /// they are lost: applied to a minority, it could give that minority quorum.
    pub eligible: bool,
}
