//! The fencing state of a node while it is a member of the cluster.
//!
//! The members keep three facts about each other: whether the node was fenced although it is still
//! in the view, whether it would stop its own programs if it were cut off, and whether it would be
//! able to fence the other nodes.

use super::AGENT_MAX;
use bytes::Bytes;
use cman_types::limits::NODES_MAX;
use cman_wire::{choice, field::Item, record};

/// What is known about one member. It starts out empty after each restart of the member's daemon.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Presence {
    /// Set if a client has reported that this member was fenced (FR-03).
    pub mark: Option<Mark>,
    /// The promise of the member's guard, if one is running (FR-09).
    pub guard: Option<GuardPromise>,
    /// The last report of the member's *fence service*, the program that fences lost nodes (FR-12).
    ///
    /// - `None` means that no fence service is running.
    /// - An empty text means that the service is ready.
    /// - Any other text describes a problem, such as a fence device that does not answer.
    pub service: Option<Bytes>,
}

record!(
    Presence { mark: Option<Mark>, guard: Option<GuardPromise>, service: Option<Bytes> },
    |presence| presence.service.as_ref().is_none_or(|problem| problem.len() <= AGENT_MAX)
);

impl Item<'_> for Presence {
    const LIST: &'static str = "members";
    const COUNT_MAX: usize = NODES_MAX;
}

/// Marks a node that is a member although it was reported as fenced.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Mark {
    /// It was fenced just now, and the others have not yet noticed that it is gone. When it drops
    /// out of the view, it need not be fenced again.
    Fenced,
    /// It has kept running in spite of the fencing. When it drops out of the view, it has to be
    /// fenced again.
    Survived,
}

choice!(Mark { 0 = Fenced, 1 = Survived });

/// The promise of a node's *guard*, a local program that stops the node's work when quorum is lost,
/// with a watchdog to back it up. The others can then fence the node just by waiting (FR-09).
/// Of two promises, the one with the longer time is the greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct GuardPromise {
    /// The work stops at most this long after the node's quorum lease has expired.
    pub within_ms: u32,
    /// A digest of the settings that the guard follows, if it reports one. The promise holds only
    /// as long as these settings are in force.
    pub settings: Option<u64>,
}

record!(GuardPromise { within_ms: u32, settings: Option<u64> });
