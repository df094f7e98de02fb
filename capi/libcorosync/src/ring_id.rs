//! The id of a *ring*, which is corosync's term for one membership of the cluster. cman fills it
//! with the coordinator and the number (epoch) of its own membership. Three headers declare this
//! structure, each under its own name.

use cman_client::ipc::corosync::Ring;
use cman_types::{Epoch, NodeId};
use std::mem::offset_of;

/// `struct cpg_ring_id`, `struct quorum_ring_id` and `votequorum_ring_id_t`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C)]
pub(crate) struct RingId {
    nodeid: u32,
    seq: u64,
}

impl RingId {
    pub(crate) fn of(ring: &Ring) -> Self {
        Self { nodeid: ring.coordinator.map_or(0, NodeId::get), seq: ring.epoch.0 }
    }

    /// The ring with this id, without its members.
    pub(crate) fn to_ring(self) -> Ring {
        Ring { coordinator: NodeId::new(self.nodeid), epoch: Epoch(self.seq), members: Vec::new() }
    }
}

/// Node ids for a callback, and how many they are.
pub(crate) fn node_list(nodes: &[NodeId]) -> (u32, Vec<u32>) {
    (u32::try_from(nodes.len()).unwrap_or(u32::MAX), nodes.iter().map(|node| node.get()).collect())
}

const _: () = assert!(size_of::<RingId>() == 16 && offset_of!(RingId, seq) == 8);
