//! Builds events and states of a node, and queues of clients, for unit tests.
//!
//! A *view* is an agreed list of members. It is identified by its number, the *epoch*, and by its
//! *coordinator*, which is the node that proposed it.

use crate::clients::queue::ClientQueue;
use cman_crypto::Plain;
use cman_ipc::{Decoder, Message};
use cman_node as node;
use cman_replicated::fencing::{FencingStatus, Presence};
use cman_types::{Epoch, Incarnation, Instant, Member, MemberId, NodeId, Salt, View, ViewId};
use std::sync::Arc;
use std::time::Duration;

/// A member. Its incarnation changes when its daemon restarts.
pub(crate) fn id(node: u32, incarnation: u64) -> MemberId {
    let node = NodeId::new(node).unwrap();
    MemberId { node, incarnation: Incarnation(incarnation), salt: Salt::default() }
}

/// The event of a new view, whose first member is the coordinator. `stayed` lists the nodes that
/// come from the previous view together with this node.
pub(crate) fn view(epoch: u64, members: &[MemberId], stayed: &[u32]) -> node::Event {
    let address = "10.0.0.1:5405".parse().unwrap();
    let id = ViewId { epoch: Epoch(epoch), coordinator: members[0] };
    node::Event::View(node::ViewEvent {
        ring: id,
        view: View { id, members: members.iter().map(|id| Member { id: *id, address }).collect() },
        transitional: stayed.iter().filter_map(|id| NodeId::new(*id)).collect(),
        joined: Vec::new(),
        left: Vec::new(),
        reasons: Vec::new(),
        vote_change: None,
        configuration: None,
        text: String::new(),
    })
}

/// A view that contains only node 1.
pub(crate) fn view_of_one(epoch: u64) -> node::Event {
    view(epoch, &[id(1, 1)], &[1])
}

/// The status of node 1 of a cluster of three, alone in the view `epoch`, with this number of
/// votes.
pub(crate) fn status(epoch: u64, votes: u32) -> node::Status {
    let cluster = node::ClusterConfig::plain(3, Duration::from_secs(2));
    let config = node::NodeConfig { multicast: false, ..node::NodeConfig::plain(cluster) };
    let setup = node::Setup::plain(NodeId::MIN, config);
    let node = node::Node::new(Instant::ZERO, setup, Box::new(Plain::new("alpha")));
    let node::Event::View(event) = view(epoch, &[id(1, 1)], &[1]) else {
        panic!("no view");
    };

    let why_quorate = format!("{votes} of 3");
    node::Status {
        witness_question: None,
        fencing: FencingStatus {
            node: NodeId::new(1).unwrap(),
            epoch,
            quorate: false,
            expected_votes: votes,
            is_synced: true,
            is_settled: true,
            nodes: Vec::new(),
        },
        guard_waits: Vec::new(),
        shown_epoch: Some(event.view.id.epoch),
        view: Some(event.view),
        working: true,
        votes,
        why_quorate,
        ..node.status(Instant::ZERO)
    }
}

/// A member that is directly reachable.
pub(crate) fn peer(status: &node::Status, node: u32) -> node::NodeStatus {
    let id = NodeId::new(node).unwrap();
    node::NodeStatus {
        id,
        votes: 1,
        member: Some(MemberId { node: id, ..status.me }),
        incarnation: None,
        address: None,
        joined_at: None,
        leaving: false,
        stall_delay: Duration::ZERO,
        relayed: false,
        multicast: Some(true),
        size_limit: None,
        rejoin_delayed_until: None,
        disallowed: false,
        last_evidence: None,
        fenced: None,
        fencing: None,
        fencing_failure: None,
        presence: Presence::default(),
        paths: Vec::new(),
    }
}

/// The queue of a client with this name.
pub(crate) fn client(program: &str) -> Arc<ClientQueue> {
    let queue = ClientQueue::new(&Arc::default());
    queue.set_program(program);
    queue
}

/// The messages for a client since the last call.
pub(crate) fn received(queue: &ClientQueue) -> Vec<Message> {
    let mut decoder = Decoder::new();
    decoder.feed(&queue.take().concat());
    std::iter::from_fn(|| decoder.next_message().unwrap()).collect()
}
