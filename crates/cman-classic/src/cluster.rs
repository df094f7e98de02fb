//! Builds the C structures in which `libcman` tells programs about the cluster and the local
//! daemon.
//!
//! The first argument of each [`StructWriter`] call is the offset of a field. Programs receive
//! these bytes unchanged, so the layouts must match `libcman.h`.

use crate::{
    address::{STORAGE, sockaddr_bytes},
    c_struct::StructWriter,
    constants::{CLUSTER_NAME_MAX, PORTS_ROOM, VERSION, extra, state},
};
use cman_ipc::{
    StatusReply,
    reply::VersionReply,
    status::{Flag, LinkStatus, State},
};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The offset of the addresses in the result of [`extra_info`].
const ADDRESSES_AT: usize = 64;

/// `cman_version_t`.
#[must_use]
pub fn version(reply: &VersionReply) -> Vec<u8> {
    let config = u32::try_from(reply.config_version).unwrap_or(u32::MAX);
    let [major, minor, patch] = VERSION;
    let record = StructWriter::new(16).unsigned(0, major).unsigned(4, minor);
    record.unsigned(8, patch).unsigned(12, config).into_bytes()
}

/// `cman_cluster_t`. Its generation is the number of the current list of members (the *view*), or 0
/// before this node has one.
#[must_use]
pub fn cluster(status: &StatusReply) -> Vec<u8> {
    let generation = status.view.as_ref().map_or(0, |view| low_half(view.epoch.0));
    let record = StructWriter::new(24).text(0, CLUSTER_NAME_MAX + 1, status.cluster.as_bytes());
    let record = record.put(18, &status.cluster_id.to_ne_bytes());
    record.unsigned(20, generation).into_bytes()
}

/// `cman_extra_info_t`, followed by the addresses: first the multicast address of each network,
/// then this node's address on each. If they do not fit into `room`, the result has no addresses.
#[must_use]
pub fn extra_info(status: &StatusReply, room: usize) -> Vec<u8> {
    let addresses = addresses(&status.links);
    let do_addresses_fit = ADDRESSES_AT.saturating_add(addresses.len()) <= room;
    let (networks, addresses) = if do_addresses_fit {
        (status.links.len(), addresses)
    } else {
        (0, vec![0; size_of::<u32>()])
    };

    let members = status.view.as_ref().map_or(0, |view| view.members.len());
    StructWriter::new(ADDRESSES_AT + addresses.len())
        .int(0, state(status.state))
        .int(4, status.flags.iter().fold(0, |all, flag| all | bit(*flag)))
        .int(8, counted(status.node_votes))
        .int(12, counted(status.quorum.votes))
        .int(16, counted(status.quorum.expected_votes))
        .int(20, counted(status.quorum.needed))
        .int(24, shortened(members))
        .put(28, &ports(&status.ports_bound))
        .int(60, shortened(networks))
        .put(ADDRESSES_AT, &addresses)
        .into_bytes()
}

const fn state(state: State) -> i32 {
    match state {
        State::Starting | State::Joining => state::JOINING,
        State::Member => state::MEMBER,
        State::Leaving => state::LEAVING,
        State::Disallowed => state::DISALLOWED,
        State::Left => state::DEAD,
    }
}

const fn bit(flag: Flag) -> i32 {
    match flag {
        Flag::TwoNode => extra::TWO_NODE,
        Flag::Error => extra::ERROR,
        Flag::Shutdown => extra::SHUTDOWN,
        Flag::DisallowedNodes => extra::DISALLOWED,
        Flag::Dirty => extra::DIRTY,
        Flag::WaitForAll | Flag::Removed | Flag::AutoTieBreaker | Flag::LastManStanding => 0,
    }
}

/// One bit for each port. The bit of port 0, the daemon's own, is always set.
fn ports(bound: &[u8]) -> [u8; PORTS_ROOM] {
    let mut bits = [0; PORTS_ROOM];
    for port in bound.iter().chain([&0]) {
        if let Some(byte) = bits.get_mut(usize::from(port / 8)) {
            *byte |= 1 << (port % 8);
        }
    }
    bits
}

fn addresses(links: &[LinkStatus]) -> Vec<u8> {
    let multicast = links.iter().map(|link| link.multicast.unwrap_or(unspecified(link.address)));
    let own = links.iter().map(|link| link.address);
    let stored = |ip| StructWriter::new(STORAGE).put(0, &sockaddr_bytes(ip)).into_bytes();
    multicast.chain(own).flat_map(stored).collect()
}

/// The unspecified address of a family: it stands for "no address".
const fn unspecified(kind: IpAddr) -> IpAddr {
    match kind {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}

/// Programs have only 32 bits for a view number.
pub(crate) fn low_half(number: u64) -> u32 {
    u32::try_from(number & u64::from(u32::MAX)).unwrap_or(0)
}

/// A number, limited to the range of `int`.
#[must_use]
pub fn counted(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// A length, limited to the range of `int`.
#[must_use]
pub fn shortened(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}
