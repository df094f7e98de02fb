//! Reads the fencing [`Memory`] that releases before 0.8.0 have stored.
//!
//! That format lacks `seen_in`, the last view in which a node is known to have been a member. It
//! does have the node's last *period* of membership, whose number is the epoch of the view that
//! began the period. The node was a member of that view, so the upgrade uses it as `seen_in`.

use super::{Memory, NodeRecord};
use crate::fencing::{AbsentState, FenceRecord, GuardPromise, writers::Writers};
use bytes::Bytes;
use cman_types::{Epoch, MemberId, NodeId, limits::NODES_MAX};
use cman_wire::{
    Field,
    field::{Item, read_all},
    record,
};
use std::collections::BTreeMap;

/// The old format had no field for [`Memory::streak`], and stored that value in a fake record of a
/// fencing. Such a record has this label as its `agent`, and the value in `at`.
const STREAK_LABEL: &str = "witness streak";

struct OldMemory {
    machine: u64,
    is_complete: bool,
    nodes: BTreeMap<NodeId, OldRecord>,
    writers: Writers,
}

record!(OldMemory {
    machine: u64,
    is_complete: bool,
    nodes: BTreeMap<NodeId, OldRecord>,
    writers: Writers,
});

struct OldRecord {
    period: u64,
    last: Option<MemberId>,
    state: AbsentState,
    guard: Option<GuardPromise>,
    last_fencing: Option<OldFencing>,
}

record!(OldRecord {
    period: u64,
    last: Option<MemberId>,
    state: AbsentState,
    guard: Option<GuardPromise>,
    last_fencing: Option<OldFencing>,
});

impl Item<'_> for OldRecord {
    const LIST: &'static str = NodeRecord::LIST;
    const COUNT_MAX: usize = NODES_MAX;
}

struct OldFencing {
    at: u64,
    agent: Bytes,
    fenced: bool,
}

record!(OldFencing { at: u64, agent: Bytes, fenced: bool });

/// Converts a stored memory from format 1 to the present one; `None` if it is damaged.
#[must_use]
pub fn upgrade_memory(stored: &[u8]) -> Option<Vec<u8>> {
    let OldMemory { machine, is_complete, nodes, writers } = read_all(stored).ok()?;
    let mut memory = Memory { machine, is_complete, writers, ..Memory::default() };

    for (node, OldRecord { period, last, state, guard, mut last_fencing }) in nodes {
        if let Some(streak) = last_fencing.take_if(|fencing| fencing.agent == STREAK_LABEL) {
            memory.streak = Some(streak.at);
        }
        let seen_in = Epoch(period);
        let last_fencing = last_fencing.map(|OldFencing { at, agent, fenced }| FenceRecord {
            seen_in,
            at,
            agent,
            fenced,
        });
        memory.nodes.insert(node, NodeRecord { period, seen_in, last, state, guard, last_fencing });
    }

    let mut upgraded = Vec::new();
    memory.write(&mut upgraded);
    Some(upgraded)
}
