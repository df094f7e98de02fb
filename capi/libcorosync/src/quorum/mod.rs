//! `libquorum`: whether this node has quorum, and the members of the cluster.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `layouts` | the C structures |

mod entry;
mod layouts;

use crate::{
    handle::{Handle, Library},
    handle_table::Table,
    ring_id::{RingId, node_list},
    tracking::Tracking,
};
use cman_client::ipc::{CorosyncEvent, Message, corosync::Ring};
use cman_types::NodeId;
use layouts::{NodelistNotify, QuorumNotify, QuorumNotifyV0};

static HANDLES: Table<Handle<Quorum>> = Table::new();

/// The part of a handle that only this library has.
#[derive(Debug)]
pub(crate) struct Quorum {
    callbacks: Callbacks,
    tracking: Tracking,
}

/// The callbacks of the program. corosync has two versions of them, which it calls models.
#[derive(Clone, Copy, Debug)]
enum Callbacks {
    V0(Option<QuorumNotifyV0>),
    V1 { quorum: Option<QuorumNotify>, nodes: Option<NodelistNotify> },
}

impl Library for Quorum {
    fn table() -> &'static Table<Handle<Self>> {
        &HANDLES
    }

    fn deliver(&self, id: u64, message: Message) {
        match message {
            Message::Corosync(CorosyncEvent::Quorum { quorate, ring }) => {
                self.callbacks.quorum(id, quorate, &ring);
            }
            Message::Corosync(CorosyncEvent::Nodes { ring, joined, left }) => {
                self.callbacks.nodes(id, &ring, &joined, &left);
            }
            _ => {}
        }
    }
}

impl Callbacks {
    fn quorum(self, id: u64, quorate: bool, ring: &Ring) {
        let (count, mut members) = node_list(&ring.members);
        let quorate = quorate.into();
        match self {
            Self::V0(Some(notify)) => {
                // SAFETY: the program gave the function with this signature. The list has `count`
                // entries; it is a copy, so the program may write to it.
                unsafe { notify(id, quorate, ring.epoch.0, count, members.as_mut_ptr()) }
            }
            Self::V1 { quorum: Some(notify), .. } => {
                // SAFETY: as above.
                unsafe { notify(id, quorate, RingId::of(ring), count, members.as_ptr()) }
            }
            Self::V0(None) | Self::V1 { quorum: None, .. } => {}
        }
    }

    fn nodes(self, id: u64, ring: &Ring, joined: &[NodeId], left: &[NodeId]) {
        let Self::V1 { nodes: Some(notify), .. } = self else { return };
        let [(member_count, members), (joined_count, joined), (left_count, left)] =
            [ring.members.as_slice(), joined, left].map(node_list);
        // SAFETY: as above.
        unsafe {
            notify(
                id,
                RingId::of(ring),
                member_count,
                members.as_ptr(),
                joined_count,
                joined.as_ptr(),
                left_count,
                left.as_ptr(),
            );
        }
    }
}
