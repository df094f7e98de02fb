//! The messages that members multicast to keep their replicated state equal, and their encoding.
//!
//! The state has several parts, which are called *services*. The first byte of a message names the
//! service, and the rest is an *operation* on it. The exception is [`Snapshots`], with which
//! members that come from different views exchange their states.
//!
//! The macros `choice!` and `record!` derive the encoding of an enum and of a struct. Changing an
//! encoding needs a new wire version. Each service's page in `docs/spec` specifies its encoding.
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
use cman_types::{BarrierName, Epoch, GroupName, NodeId, ViewId};
use cman_wire::{
    Field, Reader, WireError, choice,
    field::{Item, Name, Rest, Varint},
    record,
    tagged::{Tagged, write_tagged},
};
use std::collections::BTreeMap;

/// The most bytes that a message to a group has besides the group's name and the payload: two tags,
/// the length of the name, the process id, and the number of the message.
const GROUP_HEADER_SIZE_MAX: usize = 2 + 1 + 4 + 10;

/// How many memberships in groups the clients of one node may have. The limit ensures that the
/// node's snapshot fits into one message, even if all groups have the longest name.
pub(crate) const MEMBERSHIPS_MAX: usize = 16_384;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Message<'a> {
    Snapshots(Box<Snapshots>),
    Group(GroupOperation<'a>),
    Port(PortOperation<'a>),
    Barrier(BarrierOperation),
    Fence(FenceOperation),
    Announcement(Rest<'a>),
    Lock(LockOperation),
    /// Concerns what the members store on their disks about fencing.
    Memory(fencing::MemoryOperation),
    /// The groups and ports in which the sender has a client that reads too slowly.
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

/// What the process `pid` does in a group.
///
/// The process is always on the sender's node, so a member cannot act for the processes of another
/// (G-08). The name is borrowed, because the receiver usually knows the group and needs no copy.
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

/// A client of the sender has bound or closed a port, or sends a message to a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PortOperation<'a> {
    Open {
        port: u8,
    },
    Close {
        port: u8,
    },
    Message {
        /// The receiving node, or `None` for all members.
        to: Option<NodeId>,
        port: u8,
        /// The port of the sending client, or 0 if it has none.
        from: u8,
        payload: Rest<'a>,
    },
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

/// A step in the fencing of a node, which a client of the sender has requested or reported.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FenceOperation {
    /// Identifies the request at its sender.
    pub(crate) number: u64,
    pub(crate) request: FenceRequest,
}

// An operation whose text is too long does not decode.
record!(FenceOperation { number: u64, request: FenceRequest }, |operation| {
    operation.request.step.text_bytes() <= AGENT_MAX
});

/// The snapshots of the members of a view.
pub(crate) type AllSnapshots = BTreeMap<NodeId, Snapshots>;

/// What one member reports when members exchange their states: a snapshot of what each service
/// stores about that member (G-21).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Snapshots {
    /// The view for which the snapshots were taken. They are ignored in a later view.
    pub(crate) view: ViewId,
    pub(crate) barriers: NodeRegistrations,
    /// Unlike the other parts, this is about all nodes, because an absent node cannot report that
    /// it was lost or fenced.
    pub(crate) fencing: fencing::Snapshot,
    pub(crate) groups: Vec<Membership>,
    pub(crate) ports: PortSet,
    pub(crate) announcement: Bytes,
    pub(crate) locks: Vec<locks::Entry>,
    /// The last synced view in which the sender's daemon had quorum; 0 if there is none.
    pub(crate) quorate_in: Epoch,
    /// What the sender stores on its disk about fencing.
    pub(crate) memory: fencing::Memory,
    /// The latest fencing tokens of the sender's locks.
    pub(crate) issued_tokens: locks::IssuedTokens,
    /// How long ago the sender took locks over from absent nodes.
    pub(crate) aged_grants: locks::AgedGrants,
}

/// The tags of the parts of [`Snapshots`]. If a service has operations, its tag is the byte with
/// which they begin.
mod tag {
    pub(super) const GROUPS: u8 = 1;
    pub(super) const PORTS: u8 = 2;
    pub(super) const BARRIERS: u8 = 3;
    pub(super) const FENCING: u8 = 4;
    pub(super) const ANNOUNCEMENT: u8 = 6;
    pub(super) const LOCKS: u8 = 7;
    pub(super) const QUORATE_IN: u8 = 8;
    pub(super) const MEMORY: u8 = 9;
    pub(super) const ISSUED_TOKENS: u8 = 10;
    pub(super) const AGED_GRANTS: u8 = 11;
}

/// The encoding is the view, followed by the tagged parts. A reader skips the tags that it does not
/// know, and takes a missing part as empty (G-27).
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
            quorate_in,
            memory,
            issued_tokens,
            aged_grants,
        } = self;

        view.write(out);
        write_tagged(tag::GROUPS, groups, out);
        write_tagged(tag::PORTS, ports, out);
        write_tagged(tag::BARRIERS, barriers, out);
        write_tagged(tag::FENCING, fencing, out);
        write_tagged(tag::ANNOUNCEMENT, &Rest(announcement), out);

        // Parts that are often empty are then left out.
        if !locks.is_empty() {
            write_tagged(tag::LOCKS, locks, out);
        }
        write_tagged(tag::QUORATE_IN, quorate_in, out);
        write_tagged(tag::MEMORY, memory, out);
        if !issued_tokens.is_empty() {
            write_tagged(tag::ISSUED_TOKENS, issued_tokens, out);
        }
        if !aged_grants.is_empty() {
            write_tagged(tag::AGED_GRANTS, aged_grants, out);
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let view = ViewId::read(input)?;
        let parts = Tagged::read(input)?;

        let Rest(announcement) = parts.get(tag::ANNOUNCEMENT)?.unwrap_or(Rest(&[]));
        if announcement.len() > VALUE_MAX {
            return Err(WireError::Value("Snapshots"));
        }

        Ok(Self {
            view,
            groups: parts.get(tag::GROUPS)?.unwrap_or_default(),
            ports: parts.get(tag::PORTS)?.unwrap_or_default(),
            barriers: parts.get(tag::BARRIERS)?.unwrap_or_default(),
            fencing: parts.get(tag::FENCING)?.unwrap_or_default(),
            announcement: Bytes::copy_from_slice(announcement),
            locks: parts.get(tag::LOCKS)?.unwrap_or_default(),
            quorate_in: parts.get(tag::QUORATE_IN)?.unwrap_or_default(),
            memory: parts.get(tag::MEMORY)?.unwrap_or_default(),
            issued_tokens: parts.get(tag::ISSUED_TOKENS)?.unwrap_or_default(),
            aged_grants: parts.get(tag::AGED_GRANTS)?.unwrap_or_default(),
        })
    }
}

/// An item of the groups' snapshot: a process on the sender's node is a member of a group.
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
    /// Encodes the message. The payloads of clients can be large, so the buffer is sized for them
    /// in advance.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let variable_size = match self {
            Self::Group(GroupOperation::Message { group: Name(group), payload, .. }) => {
                group.len() + payload.0.len()
            }
            Self::Port(PortOperation::Message { payload, .. }) => payload.0.len(),
            _ => 0,
        };
        let mut bytes = Vec::with_capacity(GROUP_HEADER_SIZE_MAX + variable_size);
        self.write(&mut bytes);
        bytes.into()
    }
}
