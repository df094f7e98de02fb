//! The messages that members multicast: "Encoding" on the page of each service in `docs/spec`.

#[cfg(test)]
pub(crate) mod release_tests;
#[cfg(test)]
mod tests;

use crate::{
    announcements::VALUE_MAX,
    barriers::{NodeRegistrations, RegistrationOp},
    fencing::{self, AGENT_MAX, FenceRequest},
    locks::{self, LockOperation},
    pauses::Channel,
    ports::PortSet,
};
use bytes::Bytes;
use cman_types::{BarrierName, GroupName, NodeId, ViewId};
use cman_wire::{
    Field, Reader, WireError, choice,
    field::{Item, Name, Rest, Varint},
    record,
    tagged::{Tagged, write_tagged},
};
use std::collections::BTreeMap;

/// The most bytes of a message to a group besides the name and the payload.
const HEAD_SIZE_MAX: usize = 2 + 1 + 4 + 10;

/// How many memberships the clients of one node have at most: with the longest names the node's
/// snapshot still fits well into one message of the stream.
pub(crate) const MEMBERSHIPS_MAX: usize = 16_384;

/// A message: an operation of a service, or the state of its sender.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Message<'a> {
    Snapshots(Box<Snapshots>),
    Group(GroupOperation<'a>),
    Port(PortOperation<'a>),
    Barrier(BarrierOperation),
    Fence(FenceOperation),
    Announcement(Rest<'a>),
    Lock(LockOperation),
    Memory(fencing::MemoryOperation),
    Pauses(Vec<Channel>),
}

choice!(Message<'a> {
    0 = Snapshots(snapshots),
    1 = Group(operation),
    2 = Port(operation),
    3 = Barrier(operation),
    4 = Fence(operation),
    6 = Announcement(value),
    7 = Lock(operation),
    9 = Memory(operation),
    16 = Pauses(channels),
});

/// An operation of a process. Its node is that of the sender, so a member cannot send for processes
/// of another (G-08). It borrows the name, because most operations are for known groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GroupOperation<'a> {
    Join { group: Name<'a>, pid: u32 },
    Leave { group: Name<'a>, pid: u32 },
    Died { group: Name<'a>, pid: u32 },
    Message { group: Name<'a>, pid: u32, number: Varint, payload: Rest<'a> },
}

choice!(GroupOperation<'a> {
    1 = Join { group, pid },
    2 = Leave { group, pid },
    3 = Died { group, pid },
    4 = Message { group, pid, number, payload },
});

/// A port of the sender was bound or closed, or a message goes `to` one node or to all. `from` is
/// the port of the sending client; 0 if it has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortOperation<'a> {
    Open { port: u8 },
    Close { port: u8 },
    Message { to: Option<NodeId>, port: u8, from: u8, payload: Rest<'a> },
}

choice!(PortOperation<'a> {
    1 = Open { port },
    2 = Close { port },
    3 = Message { to, port, from, payload },
});

/// A change of the sender's registration of a barrier.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BarrierOperation {
    /// Identifies the operation at its sender.
    pub(crate) number: u64,
    pub(crate) name: BarrierName,
    pub(crate) op: RegistrationOp,
}

record!(BarrierOperation { number: u64, name: BarrierName, op: RegistrationOp });

/// The request of a client of the sender to the fencing record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FenceOperation {
    /// Identifies the request at its sender.
    pub(crate) number: u64,
    pub(crate) request: FenceRequest,
}

record!(FenceOperation { number: u64, request: FenceRequest }, |it| {
    it.request.step.text_bytes() <= AGENT_MAX
});

/// The snapshots of the members of a view.
pub(crate) type AllSnapshots = BTreeMap<NodeId, Snapshots>;

/// What the services store about one member (G-21).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Snapshots {
    /// The view of the sync. A message of an earlier view is ignored.
    pub(crate) view: ViewId,
    pub(crate) barriers: NodeRegistrations,
    /// About all nodes, because the fenced ones cannot send their own.
    pub(crate) fencing: fencing::Snapshot,
    pub(crate) groups: Vec<Membership>,
    pub(crate) ports: PortSet,
    pub(crate) announcement: Bytes,
    pub(crate) locks: Vec<locks::Entry>,
    /// From feature level 2 on.
    pub(crate) view_history: Option<fencing::ViewHistory>,
    /// From feature level 3 on.
    pub(crate) memory: Option<fencing::Memory>,
    /// Releases up to 0.5.0 neither send nor read this. It changes no replicated state.
    pub(crate) issued_tokens: locks::IssuedTokens,
    /// The same holds for this, up to release 0.6.0.
    pub(crate) aged_grants: locks::AgedGrants,
}

/// The view, then the snapshot of each service, tagged with the first byte of its operations. A
/// service that the sender's release does not have is empty (G-27).
impl<'a> Field<'a> for Snapshots {
    const SIZE_MIN: usize = ViewId::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        let Self {
            view,
            barriers,
            fencing,
            groups,
            ports,
            announcement,
            locks,
            view_history,
            memory,
            issued_tokens,
            aged_grants,
        } = self;
        view.write(out);
        write_tagged(1, groups, out);
        write_tagged(2, ports, out);
        write_tagged(3, barriers, out);
        write_tagged(4, fencing, out);
        write_tagged(6, &Rest(announcement), out);
        // So a cluster without locks sends what release 0.2.0 sends.
        if !locks.is_empty() {
            write_tagged(7, locks, out);
        }
        if let Some(view_history) = view_history {
            write_tagged(8, view_history, out);
        }
        if let Some(memory) = memory {
            write_tagged(9, memory, out);
        }
        if !issued_tokens.is_empty() {
            write_tagged(10, issued_tokens, out);
        }
        if !aged_grants.is_empty() {
            write_tagged(11, aged_grants, out);
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let (view, services) = (ViewId::read(input)?, Tagged::read(input)?);
        let Rest(announcement) = services.get(6)?.unwrap_or(Rest(&[]));
        if announcement.len() > VALUE_MAX {
            return Err(WireError::Value("Snapshots"));
        }
        Ok(Self {
            view,
            groups: services.get(1)?.unwrap_or_default(),
            ports: services.get(2)?.unwrap_or_default(),
            barriers: services.get(3)?.unwrap_or_default(),
            fencing: services.get(4)?.unwrap_or_default(),
            announcement: Bytes::copy_from_slice(announcement),
            locks: services.get(7)?.unwrap_or_default(),
            view_history: services.get(8)?,
            memory: services.get(9)?,
            issued_tokens: services.get(10)?.unwrap_or_default(),
            aged_grants: services.get(11)?.unwrap_or_default(),
        })
    }
}

/// A process of the node that sends its snapshot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Membership {
    pub(crate) group: GroupName,
    pub(crate) pid: u32,
}

record!(Membership { group: GroupName, pid: u32 });

impl Item<'_> for Membership {
    const LIST: &'static str = "memberships";
    const COUNT_MAX: usize = MEMBERSHIPS_MAX;

    fn in_order(memberships: &[Self]) -> bool {
        memberships.is_sorted_by(|a, b| a < b)
    }
}

impl Message<'_> {
    /// The message as bytes. Those of clients are written into one buffer of the right size.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let size = match self {
            Self::Group(GroupOperation::Message { group: Name(group), payload, .. }) => {
                group.len() + payload.0.len()
            }
            Self::Port(PortOperation::Message { payload, .. }) => payload.0.len(),
            _ => 0,
        };
        let mut bytes = Vec::with_capacity(HEAD_SIZE_MAX + size);
        self.write(&mut bytes);
        bytes.into()
    }
}
