//! Describes the votes and the state of nodes in the structures of `votequorum.h`, as
//! `corosync-quorumtool` prints them.

use super::{
    Votequorum,
    device::{self, ShownDevice},
    layouts::{DEVICE_NAME_SIZE, Info, Node},
    registered_device,
};
use crate::{
    connection::Connection,
    error::{Error, Result},
    handle::Handle,
    pointer::padded,
};
use cman_client::ipc::{NodeStatus, StatusReply, nodes::NodeState, status::Flag};
use cman_types::NodeId;

/// `VOTEQUORUM_NODESTATE_MEMBER`
pub(super) const MEMBER: u32 = 1;
/// `VOTEQUORUM_NODESTATE_DEAD`
const DEAD: u32 = 2;
/// `VOTEQUORUM_NODESTATE_LEAVING`
const LEAVING: u32 = 3;

/// The flags of `struct votequorum_info`. Those of devices are in
/// [`device_flag`](cman_client::ipc::corosync::device_flag).
mod flag {
    pub(super) const TWO_NODE: u32 = 1;
    pub(super) const QUORATE: u32 = 2;
    pub(super) const WAIT_FOR_ALL: u32 = 4;
    pub(super) const LAST_MAN_STANDING: u32 = 8;
    pub(super) const AUTO_TIE_BREAKER: u32 = 16;
}

/// The state of a node for the program; `None` if it never was a member. The own node counts as one
/// from the beginning.
fn state_of(node: &NodeStatus, own: NodeId) -> Option<u32> {
    match node.state {
        NodeState::NeverSeen if node.id == own => Some(MEMBER),
        NodeState::Member => Some(MEMBER),
        NodeState::Dead | NodeState::Disallowed => Some(DEAD),
        NodeState::Leaving => Some(LEAVING),
        NodeState::NeverSeen => None,
    }
}

/// All nodes that have been members, ascending, and the quorum device as node 0 at the end.
pub(super) fn known_nodes(connection: &Connection) -> Result<Vec<Node>> {
    let own = connection.node()?;
    let nodes = connection
        .nodes()?
        .into_iter()
        .filter_map(|node| Some(Node { nodeid: node.id.get(), state: state_of(&node, own)? }));
    let device = registered_device(connection)?;
    let device =
        device.map(|device| Node { nodeid: 0, state: if device.alive { MEMBER } else { DEAD } });
    Ok(nodes.chain(device).collect())
}

impl Handle<Votequorum> {
    /// The votes of a node that has been a member; of this one if the number is 0.
    pub(super) fn info(&self, number: u32) -> Result<Info> {
        let connection = &self.connection;
        let own = connection.node()?;
        let number = if number == 0 { own.get() } else { number };
        let nodes = connection.nodes()?;
        let node = nodes.iter().find(|node| node.id.get() == number).ok_or(Error::NOT_EXIST)?;
        let node_state = state_of(node, own).ok_or(Error::NOT_EXIST)?;

        let status = connection.status()?;
        let device = device::of_node(connection, node.id)?;
        let own_device = device::of_node(connection, own)?;
        let votes_of = |device: Option<&ShownDevice>| device.map_or(0, ShownDevice::present_votes);
        let without_device = status.quorum.votes.saturating_sub(votes_of(own_device.as_ref()));
        // With `two_node`, cman reports one expected vote, but corosync reports those of both
        // nodes.
        let expected = if status.flags.contains(&Flag::TwoNode) {
            nodes.iter().map(|node| node.votes).sum()
        } else {
            status.quorum.expected_votes
        };

        let mut info = Info {
            node_id: number,
            node_state,
            node_votes: node.votes,
            node_expected_votes: expected,
            highest_expected: expected,
            total_votes: without_device.saturating_add(votes_of(device.as_ref())),
            quorum: status.quorum.needed,
            flags: self.cluster_flags(&status)?,
            qdevice_votes: 0,
            qdevice_name: [0; DEVICE_NAME_SIZE],
        };
        info.flags |= device.as_ref().map_or(0, |device| device.flags);
        // For a node without a device, corosync reports the name and the votes of the local one.
        if let Some(device) = device.or(own_device) {
            info.qdevice_votes = device.votes;
            info.qdevice_name = padded(&device.name);
        }
        Ok(info)
    }

    fn cluster_flags(&self, status: &StatusReply) -> Result<u32> {
        let waits_for_all = self.connection.key("quorum.wait_for_all")?;
        let flags = [
            (flag::TWO_NODE, status.flags.contains(&Flag::TwoNode)),
            (flag::QUORATE, status.quorum.quorate),
            (flag::WAIT_FOR_ALL, waits_for_all.is_some_and(|value| value.bytes == [1])),
            (flag::LAST_MAN_STANDING, status.flags.contains(&Flag::LastManStanding)),
            (flag::AUTO_TIE_BREAKER, status.flags.contains(&Flag::AutoTieBreaker)),
        ];
        Ok(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum())
    }
}
