//! The byte layouts of the types of `cman-types` that many messages contain: ids, names, addresses,
//! sets of nodes, and the state of the votes.
//!
//! `record!` encodes the fields of a struct in the order in which they are listed here, and
//! `choice!` gives each variant of an enum a one-byte number. `cargo xtask spec` compares these
//! lists with `docs/spec/frames.md`.

use crate::{
    choice,
    error::WireError,
    field::{Field, Item, Name, write_count},
    reader::Reader,
    record,
};
use cman_types::{
    BarrierName, ConfigId, Declaration, Epoch, ExpectedVotes, GroupName, Incarnation, Majority,
    Member, MemberId, NodeId, NodeSet, Salt, View, ViewId, VoteChange, VoteOverrides, VoteState,
    VoteVersion, limits::NODES_MAX, lock::LockName,
};
use core::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use std::collections::BTreeMap;

record!(Epoch(u64));
record!(Incarnation(u64));
record!(Salt([u8; 16]));
record!(MemberId { node: NodeId, incarnation: Incarnation, salt: Salt });
record!(Member { id: MemberId, address: SocketAddr });
record!(ViewId { epoch: Epoch, coordinator: MemberId });
record!(View { id: ViewId, members: Vec<Member> });
record!(VoteVersion { epoch: Epoch, proposer: Option<NodeId> });
record!(VoteOverrides {
    votes: BTreeMap<NodeId, u32>,
    expected: Option<ExpectedVotes>,
    uncounted: NodeSet,
});
record!(ExpectedVotes { votes: u32, total: u32 });
record!(Majority { needed: u32, nodes: BTreeMap<u32, NodeSet> });
choice!(VoteChange { 0 = Expected { votes }, 1 = Votes { node, votes } });
record!(ConfigId { version: u64, hash: u64 });

/// A vote state says how votes are counted. It can contain a [`Declaration`]: an administrator's
/// statement that the absent nodes are off. The declaration in turn can contain the vote state from
/// before it was made.
///
/// That inner state never has a declaration of its own. So the layout is written by hand, with just
/// one level of nesting, and no input can make the decoder recurse.
impl Field<'_> for VoteState {
    const SIZE_MIN: usize = VoteVersion::SIZE_MIN
        + 3 * NodeSet::SIZE_MIN
        + VoteOverrides::SIZE_MIN
        + Vec::<Majority>::SIZE_MIN
        + bool::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        write_votes(self, out);
        // `declared_in` is the declaration's `ballot`, or `None` if there is no declaration.
        self.declared_in().write(out);
        if let Some(declaration) = &self.declaration {
            declaration.before.is_some().write(out);
            if let Some(before) = &declaration.before {
                write_votes(before, out);
            }
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut state = read_votes(input)?;
        if let Some(ballot) = Option::<VoteVersion>::read(input)? {
            let before = if bool::read(input)? { Some(read_votes(input)?) } else { None };
            state.declaration = Some(Box::new(Declaration { ballot, before }));
        }
        Ok(state)
    }
}

/// Writes all fields except the declaration.
fn write_votes(state: &VoteState, out: &mut Vec<u8>) {
    state.version.write(out);
    state.removed.write(out);
    state.never_joined.write(out);
    state.overrides.write(out);
    state.majorities.write(out);
    state.deleted.write(out);
}

/// Reads all fields except the declaration.
fn read_votes(input: &mut Reader<'_>) -> Result<VoteState, WireError> {
    Ok(VoteState {
        version: Field::read(input)?,
        removed: Field::read(input)?,
        never_joined: Field::read(input)?,
        overrides: Field::read(input)?,
        majorities: Field::read(input)?,
        deleted: Field::read(input)?,
        declaration: None,
    })
}

impl Item<'_> for Member {
    const LIST: &'static str = "members";
    const COUNT_MAX: usize = NODES_MAX;

    /// The code that uses a member list relies on it being sorted by node id, without duplicates.
    fn in_order(members: &[Self]) -> bool {
        members.is_sorted_by(|a, b| a.id.node < b.id.node)
    }
}

/// Encodes each type as a [`Name`]. The type's constructor validates the received bytes.
macro_rules! name {
    ($($type:ident)+) => {$(
        impl Field<'_> for $type {
            const SIZE_MIN: usize = Name::SIZE_MIN;

            fn write(&self, out: &mut Vec<u8>) {
                Name(self.as_bytes()).write(out);
            }

            fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
                Self::new(Name::read(input)?.0).map_err(|_| WireError::Value("a name"))
            }
        }
    )+};
}

name!(GroupName BarrierName LockName);

/// Encoded in nanoseconds, so that no rounding occurs. It could lengthen a lease, which is the time
/// for which a node may act.
impl Field<'_> for Duration {
    const SIZE_MIN: usize = 8;

    fn write(&self, out: &mut Vec<u8>) {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX).write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        u64::read(input).map(Self::from_nanos)
    }
}

impl Field<'_> for NodeId {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        self.get().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Self::new(u32::read(input)?).ok_or(WireError::Value("a node id"))
    }
}

/// Encoded as the family (4 or 6), the address and the port. An IPv6 scope id is not sent, because
/// it has a meaning only on the sender's machine.
impl Field<'_> for SocketAddr {
    const SIZE_MIN: usize = 7;

    fn write(&self, out: &mut Vec<u8>) {
        match self.ip() {
            IpAddr::V4(ip) => (4_u8, ip.octets()).write(out),
            IpAddr::V6(ip) => (6_u8, ip.octets()).write(out),
        }
        self.port().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let ip = match input.byte()? {
            4 => IpAddr::V4(Ipv4Addr::from(input.array::<4>()?)),
            6 => IpAddr::V6(Ipv6Addr::from(input.array::<16>()?)),
            _ => return Err(WireError::Value("an address family")),
        };
        Ok(Self::new(ip, u16::read(input)?))
    }
}

/// Encoded as a list of inclusive ranges of ids. The ranges are in ascending order, and neither
/// overlap nor touch, so each set has only one encoding.
impl Field<'_> for NodeSet {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        if self.is_empty() {
            // A shortcut for the usual case.
            return write_count(0, out);
        }
        let ranges = self.ranges();
        write_count(ranges.len(), out);
        for range in ranges {
            range.write(out);
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let count = input.count("ranges of nodes", NODES_MAX, <(u32, u32)>::SIZE_MIN)?;

        let mut nodes = Self::new();
        let mut previous_end: Option<u32> = None;
        for _ in 0..count {
            let first = u32::read(input)?;
            let last = u32::read(input)?;
            let lacks_gap = previous_end.is_some_and(|end| first <= end.saturating_add(1));
            if first > last || lacks_gap {
                return Err(WireError::Unsorted("ranges of nodes"));
            }
            previous_end = Some(last);

            let width = usize::try_from(last - first).unwrap_or(usize::MAX).saturating_add(1);
            // A few bytes can name a huge range. So there is one limit for all sets of the message
            // together, and another for this set.
            input.spend_nodes(width)?;
            if width + nodes.len() > NODES_MAX {
                return Err(WireError::TooMany("nodes"));
            }

            let node = |id| NodeId::new(id).ok_or(WireError::Value("a node id"));
            if !nodes.append(node(first)?, node(last)?) {
                return Err(WireError::Unsorted("ranges of nodes"));
            }
        }
        Ok(nodes)
    }
}
