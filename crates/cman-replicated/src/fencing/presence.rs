//! What the members know about the fencing of a member.

use super::AGENT_MAX;
use bytes::Bytes;
use cman_types::limits::NODES_MAX;
use cman_wire::{choice, field::Item, record};

/// The state of one incarnation while it is a member.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Presence {
    /// Set if it was fenced (FR-03).
    pub mark: Option<Mark>,
    /// Its guard (FR-09).
    pub guard: Option<GuardPromise>,
    /// Why its fence service could not fence: empty if it could, `None` if none runs (FR-12).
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

/// Marks a node that is a member although it was fenced.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Mark {
    /// It was fenced just now. When it drops out of the view, it need not be fenced again.
    Fenced,
    /// It has kept running. When it drops out of the view, it has to be fenced again.
    Survived,
}

choice!(Mark { 0 = Fenced, 1 = Survived });

/// What the guard of a node has promised (FR-09).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct GuardPromise {
    /// The protected programs end at most this time after the quorum lease.
    pub within_ms: u32,
    /// A digest of the settings that the guard follows, if it reports one.
    pub settings: Option<u64>,
}

record!(GuardPromise { within_ms: u32, settings: Option<u64> });
